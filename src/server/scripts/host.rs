//! The `redis` library, through which a script runs commands in the context of its request.
#![allow(
    unsafe_code,
    reason = "functions that live as long as an interpreter borrow each request in turn"
)]

use std::cell::Cell;
use std::ptr::NonNull;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use mlua::{IntoLua, Lua, Table, Value};

use super::interpreter::{Interpreter, MEMORY_MAX};
use super::replies::{ReplyWriter, read_reply};
use super::{LuaScript, name_of};
use crate::server::commands::{
    self, ADMIN, Command, CommandContext, LOCAL, LookupError, NO_SCRIPT, READ, REDIS_VERSION, SLOW,
    WRITE,
};
use crate::server::execution::dispatch::check_allowed;
use crate::server::lua::{Exhausted, NativeCall, NativeError, ScriptBudget, native};
use crate::server::request_error::{RequestError, TRANSACTION_TOO_LARGE};
use crate::server::resp::parser::Arguments;
use crate::server::resp::reply::Reply;

/// The maximum number of lines that one script may log.
const LOGGED_MAX: usize = 10;
/// The maximum size of a logged line, in bytes.
const LINE_SIZE_MAX: usize = 1000;
/// An error message shows at most this many bytes of an unknown command's name.
const SHOWN_NAME_SIZE_MAX: usize = 128;

/// The request context of a running script.
struct ScriptHost<'h, 'a, 'd> {
    call: &'h mut CommandContext<'a, 'd>,
    interpreter: &'h Interpreter,
    may_write: bool,
    /// Whether the script gets its replies in RESP3.
    is_resp3: bool,
    /// The limit on the transaction's total written bytes while this script runs.
    written_max: usize,
    logged: usize,
    /// The reply to the script's last command.
    output: Vec<u8>,
    /// The error that makes the script roll back.
    error: Option<RequestError>,
}

thread_local! {
    /// The host of the script that runs on this thread. It is `None` while a library function
    /// borrows the host.
    static HOST: Cell<Option<NonNull<()>>> = const { Cell::new(None) };
}

/// Makes `host`, the script's request context, available to [`with_host`] while `work` runs.
fn lend<T>(host: &mut ScriptHost<'_, '_, '_>, work: impl FnOnce() -> T) -> T {
    struct Lent;
    impl Drop for Lent {
        fn drop(&mut self) {
            HOST.set(None);
        }
    }
    HOST.set(Some(NonNull::from(host).cast()));
    let _lent = Lent;
    work()
}

/// Calls `work`, a function of the `redis` library, with the host of the script that runs on this
/// thread.
fn with_host(call: &NativeCall<'_>, work: HostFunction) -> Result<Value, NativeError> {
    let host = HOST.take().ok_or("no script is running")?;
    // SAFETY: the pointer is set only while `lend` holds the host's borrow, and no other code can
    // get it while it is taken. `work` must accept any lifetimes, so it can neither keep a
    // reference from the host nor store one in it.
    let done = work(unsafe { host.cast().as_mut() }, call);
    HOST.set(Some(host));
    done
}

type HostFunction = fn(&mut ScriptHost<'_, '_, '_>, &NativeCall<'_>) -> Result<Value, NativeError>;

/// An element of `KEYS` or `ARGV`. Its conversion to a Lua string is charged to the budget.
struct ScriptArgument<'a> {
    bytes: &'a [u8],
    budget: &'a ScriptBudget,
}

impl IntoLua for ScriptArgument<'_> {
    fn into_lua(self, lua: &Lua) -> mlua::Result<Value> {
        self.budget.spend_on_string(self.bytes.len()).map_err(mlua::Error::external)?;
        lua.create_string(self.bytes).map(Value::String)
    }
}

/// Runs a compiled script and writes its reply. A script error becomes an error reply, and the
/// script's earlier writes are kept.
pub(super) fn run(
    call: &mut CommandContext<'_, '_>,
    interpreter: &Interpreter,
    script: &LuaScript,
    key_count: usize,
) -> Result<(), RequestError> {
    let lua = &interpreter.lua;
    let budget = &*interpreter.budget;
    let args = call.args;

    // Create `KEYS` and `ARGV`.
    let size = args.from(3).map(|argument| argument.len() + 1).sum();
    let strings = |from, count| {
        lua.create_sequence_from(
            args.from(from).take(count).map(|bytes| ScriptArgument { bytes, budget }),
        )
    };
    let both = || mlua::Result::Ok((strings(3, key_count)?, strings(3 + key_count, usize::MAX)?));
    let (keys, others) = interpreter.checked(interpreter.with_relaxed_limit(size, both))?;

    let database = call.session.database;
    let mut host = ScriptHost {
        may_write: !call.command.is(READ) && script.writes != Some(false),
        written_max: call.data.written_size + MEMORY_MAX,
        call,
        interpreter,
        is_resp3: false,
        logged: 0,
        output: Vec::with_capacity(256),
        error: None,
    };
    let result = lend(&mut host, || interpreter.run(script, keys, others));
    let ScriptHost { error, is_resp3: has_booleans, .. } = host;
    call.session.database = database;
    if let Some(error) = error {
        return Err(error);
    }
    let result = interpreter.checked(result)?;

    let begin = call.reply.size();
    let mut writer =
        ReplyWriter { reply: &mut call.reply, interpreter, has_booleans, begin, refusal: None };
    let written = writer.write(&result, 0);
    if let Some(error) = writer.refusal {
        return Err(error);
    }
    interpreter.checked(written)?;
    if let [b'-', why @ ..] = &call.reply.output()[begin..] {
        // The error statistics group errors by their first word. A script can choose that word
        // freely, so count any unknown code as `ERR`.
        let code = ["NOPERM", "WRONGTYPE"].into_iter().find(|it| why.starts_with(it.as_bytes()));
        call.data.count_error(code.unwrap_or("ERR").into());
    }
    Ok(())
}

/// Builds the `redis` table.
pub(super) fn library(lua: &Lua, budget: &Arc<ScriptBudget>) -> mlua::Result<Table> {
    let functions: [(&str, HostFunction); _] = [
        ("call", |host, call| host.command(call)),
        ("pcall", |host, call| match host.command(call) {
            Err(NativeError::Value(error)) => Ok(error),
            other => other,
        }),
        ("acl_check_cmd", |host, call| host.is_allowed(call)),
        ("setresp", |host, call| host.choose_protocol(call)),
        ("log", |host, call| host.log(call)),
        ("error_reply", |_, call| special_reply(call, "err")),
        ("status_reply", |_, call| special_reply(call, "ok")),
        ("sha1hex", |_, call| sha1(call)),
        ("set_repl", |_, call| choose_replication(call)),
        ("replicate_commands", |_, _| Ok(Value::Boolean(true))),
        ("breakpoint", |_, _| Ok(Value::Boolean(false))),
        ("debug", |_, _| Ok(Value::Nil)),
    ];
    let redis = lua.create_table()?;
    for (name, work) in functions {
        redis.raw_set(name, native(lua, budget, move |call| with_host(call, work))?)?;
    }

    let levels = ["LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"].into_iter().zip(0..);
    let targets = ["REPL_NONE", "REPL_AOF", "REPL_REPLICA", "REPL_ALL"].into_iter().zip(0..);
    let version = REDIS_VERSION.split('.').fold(0, |sum, it| sum << 8 | it.parse().unwrap_or(0));
    let others = [("REPL_SLAVE", 2), ("REDIS_VERSION_NUM", version)];
    for (name, number) in levels.chain(targets).chain(others) {
        redis.raw_set(name, number)?;
    }
    redis.raw_set("REDIS_VERSION", REDIS_VERSION)?;
    Ok(redis)
}

/// Raises an error as Redis does: a table with the message in `err`.
fn failure<T>(call: &NativeCall<'_>, text: &str) -> Result<T, NativeError> {
    Err(NativeError::Value(Value::Table(call.lua.create_table_from([("err", text)])?)))
}

/// Returns Redis's message for an unknown command, followed by the first words of the request.
fn unknown_command(args: Arguments<'_>, word_count: usize) -> String {
    let shorten =
        |word: &[u8]| word[..word.len().min(SHOWN_NAME_SIZE_MAX)].escape_ascii().to_string();
    let words: Vec<String> = args.from(0).take(word_count).map(shorten).collect();
    format!("ERR Unknown Redis command called from script: '{}'", words.join(" "))
}

impl ScriptHost<'_, '_, '_> {
    /// Converts the arguments of a Lua call such as `redis.call` into a request, and passes it to
    /// `work`.
    fn request(
        &mut self,
        call: &NativeCall<'_>,
        work: impl FnOnce(&mut Self, Arguments<'_>) -> Result<Value, NativeError>,
    ) -> Result<Value, NativeError> {
        if call.arguments.is_empty() {
            return failure(
                call,
                "ERR Please specify at least one argument for this redis lib call",
            );
        }

        let mut bytes = call.buffer();
        let mut spans = Vec::with_capacity(call.arguments.len());
        for argument in &call.arguments {
            let begin = bytes.len();
            match argument {
                Value::String(text) => bytes.push(text.as_bytes())?,
                Value::Integer(_) | Value::Number(_) => {
                    bytes.push(self.interpreter.fields.digits(argument)?)?;
                }
                _ => {
                    let why = "ERR Lua redis lib command arguments must be strings or integers";
                    return failure(call, why);
                }
            }
            spans.push((begin, bytes.len()));
        }
        work(self, Arguments::new(&bytes, &spans))
    }

    fn command(&mut self, call: &NativeCall<'_>) -> Result<Value, NativeError> {
        call.budget.check()?;
        self.request(call, |this, args| {
            let command = match commands::find(args, &mut None) {
                Ok(command) => command,
                Err(LookupError::UnknownCommand(_)) => {
                    return failure(call, &unknown_command(args, /* word_count */ 1));
                }
                Err(LookupError::UnknownSubcommand { .. }) => {
                    return failure(call, &unknown_command(args, /* word_count */ 2));
                }
                Err(LookupError::WrongArity(_)) => {
                    return failure(
                        call,
                        "ERR Wrong number of args calling Redis command from script",
                    );
                }
                Err(why @ LookupError::KeyTooLong) => {
                    return this.abort(call, RequestError::OverLimit(format!("ERR {why}").into()));
                }
            };

            match this.attempt(command, args) {
                Ok(()) if this.call.data.written_size > this.written_max => {
                    this.abort(call, RequestError::OverLimit(TRANSACTION_TOO_LARGE.into()))
                }
                Ok(()) if !this.interpreter.has_room_for(this.output.len()) => {
                    this.abort(call, RequestError::OutOfMemory)
                }
                Ok(()) => {
                    let read = || read_reply(call, &mut &this.output[..]);
                    this.interpreter.with_relaxed_limit(this.output.len(), read)
                }
                Err(RequestError::Error(why)) => failure(call, &why),
                // A limit or a store failure aborts the script, because scripts are not written to
                // handle such an error half-way.
                Err(error) => this.abort(call, error),
            }
        })
    }

    fn attempt(
        &mut self,
        command: &'static Command,
        args: Arguments<'_>,
    ) -> Result<(), RequestError> {
        let CommandContext { data, session, .. } = self.call;
        if command.is(NO_SCRIPT | LOCAL) {
            return Err(RequestError::plain(
                "This Redis command is not allowed from script".to_owned(),
            ));
        }
        if command.is(WRITE) && !self.may_write {
            let why = "Write commands are not allowed from read-only scripts.";
            return Err(RequestError::plain(why.to_owned()));
        }
        check_allowed(command, args, session, data.server)?;
        if command.is(SLOW) && data.blocks_other_clients() {
            return Err(RequestError::TooExpensive);
        }

        if !command.is(ADMIN) && data.server.monitors.load(Ordering::Acquire) > 0 {
            data.monitor(args, session.database, "lua");
        }
        self.output.clear();
        let reply = Reply::new(&mut self.output, self.is_resp3);
        let large_size = data.large_size;
        let done = CommandContext { args, data, session, reply, command }.attempt_nested();
        // Remove the large values that the command read from the request's total. From here on,
        // they count towards the interpreter's memory instead.
        data.large_size = large_size;
        done
    }

    /// Aborts the script, even if it catches the error.
    fn abort(&mut self, call: &NativeCall<'_>, error: RequestError) -> Result<Value, NativeError> {
        self.error = Some(error);
        Err(call.budget.exhaust(Exhausted::Refused).into())
    }

    fn is_allowed(&mut self, call: &NativeCall<'_>) -> Result<Value, NativeError> {
        self.request(call, |this, args| {
            let Ok(command) = commands::look_up(&args[0], args) else {
                return failure(call, "ERR Invalid command passed to redis.acl_check_cmd()");
            };
            let user = this.call.session.user.as_ref();
            Ok(Value::Boolean(user.is_none_or(|user| user.check(command, args).is_ok())))
        })
    }

    fn choose_protocol(&mut self, call: &NativeCall<'_>) -> Result<Value, NativeError> {
        self.is_resp3 = match (call.arguments.len(), call.integer_or(1, 0)) {
            (1, Ok(version @ 2..=3)) => version == 3,
            (1, _) => return failure(call, "ERR RESP version must be 2 or 3."),
            _ => return failure(call, "ERR redis.setresp() requires one argument."),
        };
        Ok(Value::Nil)
    }

    fn log(&mut self, call: &NativeCall<'_>) -> Result<Value, NativeError> {
        let level = match (call.arguments.len(), call.number(1).map(|level| level as i64)) {
            (..2, _) => return failure(call, "ERR redis.log() requires two arguments or more."),
            (_, Err(_)) => {
                return failure(call, "ERR First argument must be a number (log level).");
            }
            (_, Ok(level @ 0..=3)) => level,
            _ => return failure(call, "ERR Invalid debug level."),
        };

        if level >= 2 && self.logged < LOGGED_MAX {
            let words = (2..=call.arguments.len()).filter_map(|number| call.string(number).ok());
            let words = words.flat_map(|word| {
                word.as_bytes().iter().take(LINE_SIZE_MAX).chain(b" ").copied().collect::<Vec<_>>()
            });
            let line: Vec<u8> = words.take(LINE_SIZE_MAX).collect();
            self.call.data.log(String::from_utf8_lossy(line.trim_ascii_end()).into_owned());
            self.logged += 1;
        }
        Ok(Value::Nil)
    }
}

/// Builds the table that represents an error reply or a status reply.
fn special_reply(call: &NativeCall<'_>, field: &str) -> Result<Value, NativeError> {
    let (field, text) = match (call.arguments.len(), call.get(1)) {
        (1, Value::String(text)) if field == "ok" => (field, text.as_bytes().to_vec()),
        (1, Value::String(text)) => {
            let text = text.to_string_lossy();
            let text = text.strip_prefix('-').unwrap_or(&text);
            let (code, why) = text.split_once(' ').unwrap_or(("ERR", text));
            (field, format!("{code} {}", why.trim_matches(['\r', '\n'])).into_bytes())
        }
        _ => ("err", b"ERR wrong number or type of arguments".to_vec()),
    };
    Ok(Value::Table(call.lua.create_table_from([(field, mlua::BString::from(text))])?))
}

fn sha1(call: &NativeCall<'_>) -> Result<Value, NativeError> {
    if call.arguments.len() != 1 {
        return failure(call, "ERR wrong number of arguments");
    }
    call.budget.check()?;
    let name = call.string(1).map_or_else(|_| name_of(b""), |text| name_of(&text.as_bytes()));
    Ok(Value::String(call.lua.create_string(name)?))
}

/// `redis.set_repl`, which has no effect: every write is durable and replicated to all servers of a
/// cluster.
fn choose_replication(call: &NativeCall<'_>) -> Result<Value, NativeError> {
    match (call.arguments.len(), call.integer_or(1, 0).unwrap_or(0)) {
        (1, 0..=3) => Ok(Value::Nil),
        (1, _) => failure(
            call,
            "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        ),
        _ => failure(call, "ERR redis.set_repl() requires two arguments."),
    }
}
