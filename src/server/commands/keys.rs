//! Commands that work on keys with any type of value: `DEL`, `EXISTS`, `RENAME`, `COPY` and others.

use std::sync::atomic::Ordering;

use super::*;

const GENERIC: Family = Family { group: "generic", flags: 0, keys: ONE_KEY };

/// The commands of this group.
#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    GENERIC.with_keys(ALL_KEYS).command(WRITE, "del", "key [key ...]", delete, "Deletes keys and returns how many there were"),
    GENERIC.with_keys(ALL_KEYS).command(WRITE | FAST, "unlink", "key [key ...]", delete, "Deletes keys and returns how many there were; the same as DEL"),
    GENERIC.with_keys(ALL_KEYS).command(READ | FAST, "exists", "key [key ...]", count_existing, "Returns how many of the keys are there"),
    GENERIC.with_keys(ALL_KEYS).command(READ | FAST, "touch", "key [key ...]", count_existing, "Returns how many of the keys are there"),
    GENERIC.command(READ | FAST, "type", "key", kind, "Returns the type of a value"),
    GENERIC.with_keys(TWO_KEYS).command(WRITE, "rename", "key newkey", rename, "Gives a value another key"),
    GENERIC.with_keys(TWO_KEYS).command(WRITE | FAST, "renamenx", "key newkey", rename_if_absent, "Gives a value another key if that is absent"),
    GENERIC.with_keys(TWO_KEYS).command(WRITE | GROWS, "copy", "source destination [DB destination-db] [REPLACE]", copy, "Copies a value to another key"),
    GENERIC.command(WRITE | FAST, "move", "key db", move_key, "Moves a key to another database"),
    Command::group_of("generic", "object", "What the server knows about a value", &[
        GENERIC.with_keys(SUBCOMMAND_KEY).command(READ, "object|encoding", "key", encoding, "Returns how Redis would keep the value"),
        GENERIC.with_keys(SUBCOMMAND_KEY).command(READ, "object|freq", "key", frequency, "Always fails: the server does not count how often a key is read"),
        GENERIC.with_keys(SUBCOMMAND_KEY).command(READ, "object|idletime", "key", idle, "Returns 0: the server does not record when a key was read"),
        GENERIC.with_keys(SUBCOMMAND_KEY).command(READ, "object|refcount", "key", references, "Returns 1"),
        GENERIC.with_keys(NO_KEY).command(LOADING | STALE, "object|help", "", help, "Lists these commands"),
    ]),
];

fn delete(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let mut count = 0;
    for index in 1..call.args.count() {
        let exists = call.lookup(index)?.is_some();
        if exists || call.data.server.deletes_absent_keys.load(Ordering::Relaxed) {
            call.delete(index);
        }
        count += i64::from(exists);
    }
    call.reply.integer(count).finish()
}

fn count_existing(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let mut count = 0;
    for index in 1..call.args.count() {
        count += i64::from(call.lookup(index)?.is_some());
    }
    call.reply.integer(count).finish()
}

fn kind(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let kind = match call.lookup(1)? {
        None => "none",
        Some(value) if is_string(&value) => "string",
        Some(_) => "unknown",
    };
    call.reply.simple(kind).finish()
}

fn rename(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    rename_to(call, /* if_absent */ false)?;
    call.reply.ok().finish()
}

fn rename_if_absent(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let is_done = rename_to(call, /* if_absent */ true)?;
    call.reply.flag(is_done).finish()
}

fn rename_to(call: &mut CommandContext<'_, '_>, if_absent: bool) -> Result<bool, RequestError> {
    let Some(value) = call.lookup(1)? else { return refuse("ERR no such key") };
    let is_same = call.arg(1) == call.arg(2);
    if if_absent && call.lookup(2)?.is_some() {
        return Ok(false);
    }
    if !is_same {
        call.put(2, &value, value.attributes())?;
        call.delete(1);
    }
    Ok(true)
}

const SAME_PLACE: &str = "ERR source and destination objects are the same";

fn copy(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let mut target = call.session.database;
    let mut replaces = false;
    let mut index = 3;
    while index < call.args.count() {
        if call.args.is(index, "REPLACE") {
            replaces = true;
        } else if call.args.is(index, "DB") && index + 1 < call.args.count() {
            index += 1;
            target = call.database_at(index)?;
        } else {
            return refuse(SYNTAX_ERROR);
        }
        index += 1;
    }

    if target == call.session.database && call.arg(1) == call.arg(2) {
        return refuse(SAME_PLACE);
    }
    let is_done = copy_to(call, target, 2, replaces)?;
    call.reply.flag(is_done).finish()
}

fn move_key(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let target = call.database_at(2)?;
    if target == call.session.database {
        return refuse(SAME_PLACE);
    }
    let is_done = copy_to(call, target, 1, /* replaces */ false)?;
    if is_done {
        call.delete(1);
    }
    call.reply.flag(is_done).finish()
}

/// Copies the value of the command's first key to a target key in `database`. `key` is the index of
/// the argument that names the target. Returns whether the value was copied.
fn copy_to(
    call: &mut CommandContext<'_, '_>,
    database: usize,
    key: usize,
    replaces: bool,
) -> Result<bool, RequestError> {
    let Some(value) = call.lookup(1)? else { return Ok(false) };
    let target = call.arg(key);
    if !replaces && call.data.get(database, target)?.is_some() {
        return Ok(false);
    }
    call.data.put(database, target, &value, value.attributes())?;
    Ok(true)
}

/// Replies with a property of the key's value, or with null if the key does not exist.
fn reply_with_property(
    call: &mut CommandContext<'_, '_>,
    answer: fn(&mut Reply<'_>, &Value) -> Result<(), RequestError>,
) -> Result<(), RequestError> {
    match call.lookup(2)? {
        Some(value) => answer(&mut call.reply, &value),
        None => call.reply.null().finish(),
    }
}

fn encoding(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    reply_with_property(call, |reply, value| {
        let kind = match value.len() {
            ..=20 if parse_integer(value).is_some() => "int",
            ..=44 => "embstr",
            _ => "raw",
        };
        reply.bulk(kind).finish()
    })
}

fn frequency(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    reply_with_property(call, |_, _| {
        refuse(
            "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.",
        )
    })
}

fn idle(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    reply_with_property(call, |reply, _| reply.integer(0).finish())
}

fn references(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    reply_with_property(call, |reply, _| reply.integer(1).finish())
}
