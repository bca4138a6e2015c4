//! `APPLY`: the operations of the command line and of `POST /v1/batch`, one per command.

use super::*;
use crate::operation::{BatchTransaction, Executed, Keys, execute};
use crate::server::batch::failure::{Failure, FailureKind};
use crate::server::batch::{KEPT, WRITTEN};
use crate::server::limits::PAIR_SIZE;
use crate::text::expiry;
use crate::{Error, Listing};

const OPERATION: Family = Family { group: "generic", flags: 0, keys: SUBCOMMAND_KEY };

/// The commands of this group.
#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    Command::group_of("generic", "apply", "The operations of the command line", &[
        OPERATION.command(WRITE | GROWS, "apply|put", "key value [TAG tag] [PX milliseconds | PXAT unix-time-milliseconds]", apply, "Runs the operation put"),
        OPERATION.command(WRITE | GROWS, "apply|put_if_absent", "key value [TAG tag] [PX milliseconds | PXAT unix-time-milliseconds]", apply, "Runs the operation put_if_absent"),
        OPERATION.command(WRITE | GROWS, "apply|append", "prefix value [TAG tag] [PX milliseconds | PXAT unix-time-milliseconds]", apply, "Runs the operation append"),
        OPERATION.command(WRITE | GROWS, "apply|incr", "key increment [TAG tag] [PX milliseconds | PXAT unix-time-milliseconds]", apply, "Runs the operation incr"),
        OPERATION.command(READ, "apply|expect", "key [value]", apply, "Runs the operation expect"),
        OPERATION.command(WRITE, "apply|del", "key", apply, "Runs the operation del"),
        OPERATION.with_keys(TWO_SUBCOMMAND_KEYS).command(WRITE, DEL_RANGE, "from [to]", apply, "Runs the operation del_range"),
        OPERATION.command(WRITE | GROWS, "apply|reserve", "prefix number", apply, "Makes an append log continue after this number, or a higher one"),
        OPERATION.command(WRITE, "apply|expire", "key [milliseconds]", apply, "Sets or removes the TTL of a key, as beach expire does"),
        OPERATION.with_keys(TWO_SUBCOMMAND_KEYS).command(WRITE, "apply|rename", "key newkey [NX]", apply, "Renames a key, as beach rename does"),
        OPERATION.command(WRITE, DEL_MATCH, "pattern", apply, "Deletes the keys that match a pattern, and returns their number"),
        OPERATION.with_keys(TWO_SUBCOMMAND_KEYS).command(READ | ORDERED, ANY, "from [to]", apply, "Returns whether a range has a key"),
        OPERATION.with_keys(KeyArguments { first: 3, ..ALL_KEYS }).command(READ | VALUES | NO_MULTI | NO_SCRIPT, "apply|get", "keyspace key [key ...]", get, "Returns values of any tag from one snapshot, with their expiry times and tags"),
        OPERATION.with_keys(NO_KEY).command(READ | SLOW | LOCAL | VALUES | NO_MULTI | NO_SCRIPT, SCAN, "keyspace from to count [REV]", scan, "Returns a short range of this server's own data, with expiry times and tags"),
        OPERATION.with_keys(NO_KEY).command(0, BEGIN, "", |call| call.reply.ok().finish(), "Inside MULTI, works like ATOMIC, but makes EXEC describe a failure in JSON"),
        OPERATION.with_keys(NO_KEY).command(LOADING | STALE, "apply|help", "", help, "Lists these commands"),
    ]),
];

/// The command that deletes a range of keys.
pub(crate) const DEL_RANGE: &str = "apply|del_range";
/// The command that checks a range of keys.
pub(crate) const ANY: &str = "apply|any";
/// The command whose argument is a pattern.
pub(crate) const DEL_MATCH: &str = "apply|del_match";
/// The command that lists a range of keys.
pub(crate) const SCAN: &str = "apply|scan";
/// The command that makes a transaction atomic, and its error typed.
pub(super) const BEGIN: &str = "apply|begin";

fn apply(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let name = call.command.name.trim_start_matches("apply|");
    let arguments: Vec<&[u8]> = call.args.from(2).collect();
    match execute(call, name.as_bytes(), &arguments) {
        Ok(Executed::Done) => call.reply.ok().finish(),
        Ok(Executed::Unmet) => refuse(UNMET),
        Ok(Executed::Key(key)) => call.reply.bulk(key).finish(),
        Ok(Executed::Number(number)) => call.reply.integer(number).finish(),
        Ok(Executed::Written(is_written)) => {
            call.reply.simple(if is_written { WRITTEN } else { KEPT }).finish()
        }
        Err(RequestError::Store(Error::InvalidArgument(why))) => Err(RequestError::plain(why)),
        Err(other) => Err(other),
    }
}

/// `APPLY GET`. The reply is the time, whether the keyspace exists, and an element for each key:
/// null, or the value, its expiry time and its tag.
///
/// The keyspace is an argument, because `KEYSPACE` would wait for the running transaction.
fn get(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let database = call.data.databases.find(&call.text(2)).map_err(|_| not_served())?;
    let has_keyspace = database.is_some_and(|it| call.data.keyspace(it).is_some());

    let ahead_ms = call.data.ahead_ms();
    let now_ms = call.data.now_ms().saturating_sub(ahead_ms);
    let key_count = call.args.count() - 3;
    call.reply.array(2 + key_count).bulk(now_ms.to_string()).flag(has_keyspace);

    for key in call.args.from(3) {
        let found = match database.map_or(Ok(None), |it| call.data.get(it, key)) {
            Ok(found) => found,
            Err(RequestError::OutOfMemory) => return Err(not_served().into()),
            Err(error) => {
                call.server().note_error(&error);
                return Err(Failure::reply_for(error, None, call.session));
            }
        };
        let value_size = found.as_ref().map_or(0, |value| value.len());
        if call.reply.reserve(value_size).is_err() {
            return Err(not_served().into());
        }

        call.data.count_read(found.is_some());
        let Some(value) = found else {
            call.reply.null();
            continue;
        };
        let attributes = expiry::to_system_clock(value.attributes(), ahead_ms);
        call.reply.array(3);
        reply_with_value(call, value, attributes);
    }
    Ok(())
}

/// `APPLY SCAN`. The reply has an element for each pair: its key, value, expiry time and tag.
fn scan(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    /// The maximum size of the keys and values, in bytes. A client reads more from the store's files.
    const SIZE_MAX: usize = 4 << 20;

    let is_reverse = call.args.is(6, "REV");
    let Ok(count) = usize::try_from(call.integer(5)?) else { return refuse(SYNTAX_ERROR) };
    if call.args.count() != 6 + usize::from(is_reverse) {
        return refuse(SYNTAX_ERROR);
    }

    // The table of databases rejects reserved keyspaces, but only a leader keeps it up to date.
    call.data.databases.find(&call.text(2)).map_err(|_| not_served())?;
    let snapshot = call.server().db.snapshot();
    let keyspace = snapshot.keyspace(&call.text(2))?;
    let to = Some(call.arg(4)).filter(|to| !to.is_empty());

    let mut pairs = Vec::new();
    let mut size = 0;
    snapshot.list(keyspace, Listing { from: call.arg(3), to, count, is_reverse }, |pair| {
        size += pair.key().len() + pair.value().len() + PAIR_SIZE;
        call.data.count_value(pair.value().len())?;
        if let Some(value) = pair.value_pinned() {
            pairs.push((pair.key().to_vec(), value));
        }
        Ok::<_, RequestError>(size <= SIZE_MAX)
    })?;

    let is_expired =
        |value: &Value| value.attributes().expires_ms.is_some_and(|at| at <= call.data.now_ms());
    // A member's stored time may lag behind the clock, so leave such a listing to the client too.
    if size > SIZE_MAX || pairs.iter().any(|(_, value)| is_expired(value)) {
        return Err(not_served().into());
    }

    call.reply.reserve(size).map_err(|_| not_served())?.array(pairs.len());
    for (key, value) in pairs {
        let attributes = expiry::to_system_clock(value.attributes(), call.data.ahead_ms());
        call.reply.array(4).bulk(key);
        reply_with_value(call, value, attributes);
    }
    Ok(())
}

fn not_served() -> Failure {
    Failure { command: None, kind: FailureKind::NotServed }
}

fn reply_with_value(call: &mut CommandContext<'_, '_>, value: Value, attributes: Attributes) {
    let expires_ms = attributes.expires_ms.map(|ms| ms.to_string());
    call.reply.bulk(value).bulk_or_null(expires_ms).integer(attributes.tag.into());
}

impl BatchTransaction for CommandContext<'_, '_> {
    type Error = RequestError;

    fn get(&mut self, key: &[u8]) -> Result<Option<Value>, RequestError> {
        self.data.get(self.session.database, key)
    }

    fn put(
        &mut self,
        key: &[u8],
        value: &[u8],
        attributes: Attributes,
    ) -> Result<(), RequestError> {
        check_size(value.len())?;
        self.data.put(self.session.database, key, value, attributes)
    }

    fn delete(&mut self, key: &[u8]) -> Result<(), RequestError> {
        self.data.delete(self.session.database, key);
        Ok(())
    }

    fn delete_range(&mut self, from: &[u8], to: Option<&[u8]>) -> Result<(), RequestError> {
        self.data.delete_range(self.session.database, from, to.unwrap_or_default())
    }

    fn keys(&mut self, from: &[u8], to: Option<&[u8]>) -> Result<Keys, RequestError> {
        // A scan has no bound, so it must not run on the thread that answers the readers.
        if self.data.is_inline {
            return Err(RequestError::TooExpensive);
        }
        let pairs = self.data.stored_range(self.session.database, from, to.unwrap_or_default());
        // The scan reads from disk inside the transaction, so a dry run would only repeat its work.
        let count_max = if self.data.is_dry_run { 0 } else { usize::MAX };
        Ok(Box::new(pairs.take(count_max).map(|pair| Ok(pair?.0))))
    }

    fn check_room(&self) -> Result<(), RequestError> {
        self.data.check_room_for_deletes()
    }

    fn append(
        &mut self,
        prefix: &[u8],
        value: &[u8],
        attributes: Attributes,
    ) -> Result<Vec<u8>, RequestError> {
        check_size(value.len())?;
        self.data.append(self.session.database, prefix, value, attributes)
    }

    fn raise_append_counter(&mut self, prefix: &[u8], last: u64) -> Result<(), RequestError> {
        self.data.raise_append_counter(self.session.database, prefix, last)
    }

    fn now_ms(&self) -> u64 {
        self.data.now_ms()
    }

    fn ttl_start_ms(&self) -> u64 {
        self.data.ttl_start_ms()
    }

    fn ahead_ms(&self) -> u64 {
        self.data.ahead_ms()
    }
}
