//! The command table. It defines each command's handler and arity, the output of `COMMAND`, and the
//! command list in `docs/server/redis.md`.

mod admin;
mod apply;
mod bits;
mod cluster;
mod connection;
mod describe;
mod expiry;
mod keys;
mod numbers;
mod ranges;
mod scripts;
mod strings;
pub(super) mod syntax;
mod transactions;

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::LazyLock;

pub(crate) use apply::{ANY, DEL_MATCH, DEL_RANGE, SCAN};
pub(crate) use connection::REDIS_VERSION;
pub(crate) use ranges::range_bounds;
pub(crate) use transactions::{EXEC, UNDONE, UNMET};

use super::clients::client::{ClientSession, QueuedRequests};
use super::limits::{NAME_SIZE_MAX, STRING_SIZE_MAX};
use super::number::parse_integer;
use super::request_error::{RequestError, WRONG_TYPE, over_limit, refuse};
use super::resp::parser::Arguments;
use super::resp::reply::Reply;
use super::state::ServerState;
use super::store::databases::DATABASES;
use super::store::dataset::Dataset;
use crate::runtime::Runtime;
use crate::{Attributes, Db, Value};

/// Command flags, under the names that `COMMAND` uses.
pub(crate) const FLAGS: &[(u32, &str)] = &[
    (WRITE, "write"),
    (READ, "readonly"),
    (GROWS, "denyoom"),
    (ADMIN, "admin"),
    (NO_SCRIPT, "noscript"),
    (LOADING, "loading"),
    (STALE, "stale"),
    (FAST, "fast"),
    (NO_AUTH, "no_auth"),
    (NO_MULTI, "no_multi"),
    (SCRIPTED, "movablekeys"),
];
/// May change keys, so it needs a transaction.
pub(crate) const WRITE: u32 = 1;
/// Reads keys and changes none.
pub(crate) const READ: u32 = 1 << 1;
/// May make the store larger.
pub(crate) const GROWS: u32 = 1 << 2;
pub(crate) const ADMIN: u32 = 1 << 3;
pub(crate) const NO_SCRIPT: u32 = 1 << 4;
pub(crate) const LOADING: u32 = 1 << 5;
pub(crate) const STALE: u32 = 1 << 6;
/// Takes constant time, however large the data.
pub(crate) const FAST: u32 = 1 << 7;
/// Allowed before authentication.
pub(crate) const NO_AUTH: u32 = 1 << 8;
/// Not allowed between `MULTI` and `EXEC`.
pub(crate) const NO_MULTI: u32 = 1 << 9;
/// Reads many keys or computes for a long time, so it runs on a thread for slow commands.
pub(crate) const SLOW: u32 = 1 << 10;
/// Runs at once between `MULTI` and `EXEC`, instead of being queued.
pub(crate) const IMMEDIATE: u32 = 1 << 11;
/// The command must see the writes that are being committed, so it runs in a transaction.
pub(crate) const ORDERED: u32 = 1 << 13;
/// Runs on this server, even if another server is the cluster's leader.
pub(crate) const LOCAL: u32 = 1 << 14;
/// Only the cluster's leader runs the command.
pub(crate) const LEADER: u32 = 1 << 15;
/// The reply may contain stored values.
pub(crate) const VALUES: u32 = 1 << 16;
/// Runs a script, whose reads and writes are known only as it executes.
pub(crate) const SCRIPTED: u32 = 1 << 20;
/// Potentially harmful: in the ACL category `@dangerous`.
pub(crate) const DANGEROUS: u32 = 1 << 12;

/// The function that runs a command.
pub(crate) type RunCommand = fn(&mut CommandContext<'_, '_>) -> Result<(), RequestError>;

/// A command, or a group of subcommands.
#[derive(Debug)]
pub(crate) struct Command {
    /// The name in lower case. A subcommand's name includes its parent command, as in `config|get`.
    pub(crate) name: &'static str,
    /// The arguments after the name, in the notation of the Redis manual.
    pub(crate) syntax: &'static str,
    /// The number of arguments, including the name; if negative, the minimum.
    pub(crate) arity: i64,
    pub(crate) group: &'static str,
    pub(crate) flags: u32,
    pub(crate) keys: KeyArguments,
    pub(crate) summary: &'static str,
    pub(crate) run: RunCommand,
    pub(crate) subcommands: &'static [Command],
}

/// The positions of a command's key arguments. Negative positions count from the end.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyArguments {
    first: i32,
    last: i32,
    /// The distance from one key to the next.
    step: i32,
}

/// The value of `Command::keys` for a command without keys.
const NO_KEY: KeyArguments = KeyArguments { first: 0, last: 0, step: 0 };
/// The first argument is a key.
const ONE_KEY: KeyArguments = KeyArguments { first: 1, last: 1, step: 1 };
/// The second argument is a key. The first is a subcommand.
const SUBCOMMAND_KEY: KeyArguments = KeyArguments { first: 2, last: 2, step: 1 };
/// The first two arguments are keys.
const TWO_KEYS: KeyArguments = KeyArguments { first: 1, last: 2, step: 1 };
/// The two arguments after a subcommand are keys.
const TWO_SUBCOMMAND_KEYS: KeyArguments = KeyArguments { first: 2, last: 3, step: 1 };
/// All arguments are keys.
const ALL_KEYS: KeyArguments = KeyArguments { first: 1, last: -1, step: 1 };
/// The arguments are key-value pairs.
const PAIRS: KeyArguments = KeyArguments { first: 1, last: -1, step: 2 };

/// The properties shared by a family of similar commands.
#[derive(Clone, Copy, Debug)]
struct Family {
    group: &'static str,
    flags: u32,
    keys: KeyArguments,
}

impl Family {
    /// Returns this family with different key positions.
    const fn with_keys(self, keys: KeyArguments) -> Family {
        Family { keys, ..self }
    }

    /// Defines a command of this family, with additional flags.
    const fn command(
        self,
        flags: u32,
        name: &'static str,
        syntax: &'static str,
        run: RunCommand,
        summary: &'static str,
    ) -> Command {
        Command {
            name,
            syntax,
            arity: syntax::arity(name, syntax),
            group: self.group,
            flags: self.flags | flags,
            keys: self.keys,
            summary,
            run,
            subcommands: &[],
        }
    }
}

impl Command {
    /// Defines a group of subcommands. The second word of a request selects the subcommand.
    const fn group_of(
        group: &'static str,
        name: &'static str,
        summary: &'static str,
        subcommands: &'static [Command],
    ) -> Command {
        let run = |_: &mut CommandContext<'_, '_>| refuse(SYNTAX_ERROR);
        let syntax = "subcommand [argument ...]";
        Command {
            name,
            syntax,
            arity: -2,
            group,
            flags: 0,
            keys: NO_KEY,
            summary,
            run,
            subcommands,
        }
    }

    /// Whether the command has any of these flags.
    #[inline]
    pub(crate) fn is(&self, flags: u32) -> bool {
        self.flags & flags != 0
    }

    /// Whether only a cluster's leader can run the command, for example because it accesses keys or
    /// starts a transaction.
    #[inline]
    pub(crate) fn needs_leader(&self) -> bool {
        self.is(READ | WRITE | ORDERED | IMMEDIATE | LEADER) && !self.is(LOCAL)
    }

    /// Whether the command runs a script from the cache, which it names by its SHA-1.
    pub(crate) fn uses_script_cache(&self) -> bool {
        self.name.starts_with("evalsha")
    }

    /// The positions of keys among `count` arguments.
    pub(crate) fn key_positions(&self, count: usize) -> impl Iterator<Item = usize> + use<> {
        let KeyArguments { first, last, step } = self.keys;
        let last = if last < 0 { count as i64 + i64::from(last) } else { i64::from(last) };
        let last = if first == 0 { -1 } else { last.min(count as i64 - 1) };
        (i64::from(first)..=last).step_by(step.max(1) as usize).map(|position| position as usize)
    }
}

/// Commands by name. A command with subcommands has a single entry.
pub(crate) static COMMANDS: LazyLock<HashMap<&'static str, &'static Command>> =
    LazyLock::new(|| {
        let groups = [
            strings::COMMANDS,
            numbers::COMMANDS,
            bits::COMMANDS,
            keys::COMMANDS,
            expiry::COMMANDS,
            ranges::COMMANDS,
            transactions::COMMANDS,
            apply::COMMANDS,
            scripts::COMMANDS,
            connection::COMMANDS,
            admin::COMMANDS,
            describe::COMMANDS,
            cluster::COMMANDS,
        ];
        groups.into_iter().flatten().map(|command| (command.name, command)).collect()
    });

/// The maximum length of a command name, in bytes.
const COMMAND_NAME_SIZE_MAX: usize = 24;

/// Says why a request is no valid call of a command.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LookupError {
    #[error("{0}")]
    UnknownCommand(String),
    #[error("unknown subcommand '{requested}'. Try {group} HELP.")]
    UnknownSubcommand { requested: String, group: String },
    #[error("wrong number of arguments for '{0}' command")]
    WrongArity(&'static str),
    #[error("a key is longer than {NAME_SIZE_MAX} bytes")]
    KeyTooLong,
}

/// Looks up the command of a request, and checks its arity and key sizes. `last` caches the
/// previous command, which usually repeats.
///
/// # Errors
/// The error for the client.
pub(crate) fn find(
    args: Arguments<'_>,
    last: &mut Option<&'static Command>,
) -> Result<&'static Command, LookupError> {
    let name = args.get(0).unwrap_or_default();
    let command = match *last {
        Some(previous)
            if previous.subcommands.is_empty()
                && name.eq_ignore_ascii_case(previous.name.as_bytes()) =>
        {
            previous
        }
        _ => *last.insert(look_up(name, args)?),
    };

    let arity = command.arity;
    let count = args.count() as i64;
    if (arity > 0 && count != arity) || count < -arity {
        return Err(LookupError::WrongArity(command.name));
    }
    if command.key_positions(args.count()).any(|position| args[position].len() > NAME_SIZE_MAX) {
        return Err(LookupError::KeyTooLong);
    }
    Ok(command)
}

/// Looks up a command or subcommand by name, without checking its arguments.
pub(crate) fn look_up(
    requested: &[u8],
    args: Arguments<'_>,
) -> Result<&'static Command, LookupError> {
    let Some(command) = command_named(requested) else {
        return Err(LookupError::UnknownCommand(unknown_command(requested, args)));
    };
    if command.subcommands.is_empty() {
        return Ok(command);
    }
    let Some(requested) = args.get(1) else { return Ok(command) };

    let is_requested = |subcommand: &&Command| {
        let parts = subcommand.name.split_once('|');
        parts.is_some_and(|(_, name)| requested.eq_ignore_ascii_case(name.as_bytes()))
    };
    command.subcommands.iter().find(is_requested).ok_or_else(|| {
        let requested = String::from_utf8_lossy(&requested[..requested.len().min(128)]);
        let group = command.name.to_uppercase();
        LookupError::UnknownSubcommand { requested: requested.into_owned(), group }
    })
}

/// Finds a top-level command, ignoring case. Allocates no memory.
fn command_named(requested: &[u8]) -> Option<&'static Command> {
    let mut buffer = [0; COMMAND_NAME_SIZE_MAX];
    let name = buffer.get_mut(..requested.len())?;
    name.copy_from_slice(requested);
    name.make_ascii_lowercase();
    COMMANDS.get(str::from_utf8(name).ok()?).copied()
}

/// Returns Redis's message for an unknown command, which shows the first arguments.
fn unknown_command(requested: &[u8], args: Arguments<'_>) -> String {
    let mut quoted_arguments = String::new();
    for argument in args.from(1) {
        if quoted_arguments.len() >= 128 {
            break;
        }
        let size = argument.len().min(128 - quoted_arguments.len());
        quoted_arguments += &format!("'{}' ", String::from_utf8_lossy(&argument[..size]));
    }

    let name = String::from_utf8_lossy(&requested[..requested.len().min(128)]);
    format!("unknown command '{name}', with args beginning with: {quoted_arguments}")
}

/// The context of a running command.
#[derive(Debug)]
pub(crate) struct CommandContext<'a, 'd> {
    pub(crate) args: Arguments<'a>,
    pub(crate) data: &'a mut Dataset<'d>,
    pub(crate) session: &'a mut ClientSession,
    pub(crate) reply: Reply<'a>,
    pub(crate) command: &'static Command,
}

/// The error for invalid options.
const SYNTAX_ERROR: &str = "ERR syntax error";
const NO_INTEGER: &str = "ERR value is not an integer or out of range";

impl<'a, 'd> CommandContext<'a, 'd> {
    /// Returns an argument that the arity check guarantees to be present.
    fn arg(&self, index: usize) -> &'a [u8] {
        self.args.get(index).unwrap_or_default()
    }

    fn server(&self) -> &'d ServerState {
        self.data.server
    }

    /// An argument as text.
    fn text(&self, index: usize) -> Cow<'a, str> {
        String::from_utf8_lossy(self.arg(index))
    }

    /// Returns the value paired with the keyword at `index`, which must be one of `choices`.
    fn choice<T, const N: usize>(
        &self,
        index: usize,
        choices: [(&'static str, T); N],
    ) -> Result<T, RequestError> {
        self.args.choice(index, choices).ok_or(RequestError::Error(SYNTAX_ERROR.into()))
    }

    /// An argument that must be `ON` or `OFF`.
    fn switch(&self, index: usize) -> Result<bool, RequestError> {
        self.choice(index, [("ON", true), ("OFF", false)])
    }

    /// An argument that must be an integer.
    fn integer(&self, index: usize) -> Result<i64, RequestError> {
        parse_integer(self.arg(index)).ok_or(RequestError::Error(NO_INTEGER.into()))
    }

    /// Returns the database whose number is the argument at `index`.
    fn database_at(&mut self, index: usize) -> Result<usize, RequestError> {
        match usize::try_from(self.integer(index)?) {
            Ok(database @ ..DATABASES) => Ok(database),
            Ok(number) => self.database_named(&number.to_string()),
            Err(_) => refuse("ERR DB index is out of range"),
        }
    }

    /// Returns the database of a keyspace, and reserves it for this client.
    fn database_named(&mut self, name: &str) -> Result<usize, RequestError> {
        let mut shared = self.data.server.databases.write();
        self.data.databases.select(&mut shared, name, &mut self.session.held_databases)
    }

    /// Reads the key named by argument `index`, whatever the type of its value.
    fn lookup(&mut self, index: usize) -> Result<Option<Value>, RequestError> {
        let found = self.data.get(self.session.database, self.arg(index))?;
        if let Some(value) = &found
            && self.command.is(VALUES)
        {
            self.reply.reserve(value.len())?;
        }
        Ok(found)
    }

    /// Reads the key named by argument `index`, and fails if its value is not a string.
    fn string(&mut self, index: usize) -> Result<Option<Value>, RequestError> {
        let found = self.lookup(index)?;
        match &found {
            Some(value) if !is_string(value) => refuse(WRONG_TYPE),
            _ => Ok(found),
        }
    }

    fn put(
        &mut self,
        index: usize,
        value: &[u8],
        attributes: Attributes,
    ) -> Result<(), RequestError> {
        check_size(value.len())?;
        self.data.put(self.session.database, self.arg(index), value, attributes)
    }

    /// Writes a tombstone for a key.
    fn delete(&mut self, index: usize) {
        self.data.delete(self.session.database, self.arg(index));
    }
}

/// Runs a command and writes its reply, which may be an error.
///
/// # Errors
/// Fails only if the command must be retried later or on another thread. In that case nothing has
/// changed, and no reply has been written.
pub(crate) fn run(
    command: &'static Command,
    args: Arguments<'_>,
    data: &mut Dataset<'_>,
    session: &mut ClientSession,
    output: &mut Vec<u8>,
) -> Result<(), RequestError> {
    let reply = Reply::new(output, session.is_resp3);
    CommandContext { args, data, session, reply, command }.run_and_reply(CommandContext::attempt)
}

impl CommandContext<'_, '_> {
    /// Runs the command atomically: on failure, nothing changes and no reply is written.
    #[inline]
    fn attempt(&mut self) -> Result<(), RequestError> {
        let mark = self.data.savepoint();
        let begin = self.reply.size();
        let database = self.session.database;

        let mut done = if self.command.is(SLOW) && !self.data.may_block {
            Db::from_memory(|| (self.command.run)(self))
        } else {
            (self.command.run)(self)
        };
        if self.command.is(READ) {
            done = self.data.check_expiries().and(done);
        }
        if done.is_err() {
            self.data.undo_to(mark);
            self.reply.truncate(begin);
            self.session.database = database;
        }
        done
    }

    /// Like `attempt`, for a command inside an `EXEC` or a script, which may later be rolled back
    /// as a whole.
    pub(crate) fn attempt_nested(&mut self) -> Result<(), RequestError> {
        // These commands may change the connection or the server, which cannot be rolled back.
        if self.command.is(ADMIN | NO_SCRIPT) && !self.command.is(SCRIPTED) {
            if self.data.is_dry_run {
                return self.reply.null().finish();
            }
            self.data.make_irrevocable()?;
        }
        self.attempt()
    }

    /// Runs `attempt`. If it fails with an error for the client, writes that error as the reply.
    #[inline]
    fn run_and_reply(
        &mut self,
        attempt: impl FnOnce(&mut Self) -> Result<(), RequestError>,
    ) -> Result<(), RequestError> {
        if let Err(error) = attempt(self) {
            self.server().note_error(&error);
            let text = error.into_text()?;
            self.reply.error(&text);
            self.data.count_error(text);
        }
        Ok(())
    }
}

/// Whether a value is a Redis string, which has tag 0. Other tags are reserved for other types.
fn is_string(value: &Value) -> bool {
    value.attributes().tag == 0
}

fn check_size(size: usize) -> Result<(), RequestError> {
    if size > STRING_SIZE_MAX {
        return over_limit("ERR string exceeds maximum allowed size (proto-max-bulk-len)");
    }
    Ok(())
}

/// Returns a value's attributes, or the default attributes if there is no value.
fn attributes_of(value: Option<&Value>) -> Attributes {
    value.map(Value::attributes).unwrap_or_default()
}

/// Replies to `HELP` with the subcommands of a group.
fn help(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let group = call.command.name.split('|').next().unwrap_or_default();
    let commands = COMMANDS.get(group).map_or(&[][..], |group| group.subcommands);
    let subcommand_name =
        |it: &Command| it.name.split_once('|').map_or("", |(_, name)| name).to_uppercase();

    call.reply.array(2 * commands.len() + 1);
    let title = "<subcommand> [<arg> [value] [opt] ...]. Subcommands are:";
    call.reply.simple(&format!("{} {title}", group.to_uppercase()));
    for command in commands {
        call.reply.simple(format!("{} {}", subcommand_name(command), command.syntax).trim_end());
        call.reply.simple(&format!("    {}.", command.summary));
    }
    Ok(())
}
