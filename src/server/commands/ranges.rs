//! Commands on many keys: scanning, counting, deleting.

use std::sync::atomic::Ordering;

use super::*;
use crate::format::range_tombstone;
use crate::server::limits::PAIR_SIZE;
use crate::text::glob;

const RANGE: Family = Family { group: "generic", flags: 0, keys: NO_KEY };
const WHOLE: Family = Family { group: "server", flags: 0, keys: NO_KEY };

/// The commands of this group.
#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    RANGE.command(READ | SLOW, "scan", "cursor [MATCH pattern] [COUNT count] [TYPE type]", scan, "Returns some keys, in order, and a cursor to continue with"),
    RANGE.command(READ | SLOW, "keys", "pattern", all_matching, "Returns all keys that match a pattern"),
    RANGE.command(READ | SLOW | VALUES, "range", "from to [PREFIX prefix] [LIMIT count] [SIZE bytes] [REV] [KEYSONLY] [COUNT]", range, "Returns the keys and values in a range, in key order, or their number with COUNT. The range excludes `to`, and an empty bound means no limit"),
    RANGE.command(READ | SLOW, "randomkey", "", random, "Returns some key"),
    RANGE.with_keys(TWO_KEYS).command(WRITE, "delrange", "from to [PREFIX prefix]", delete_range, "Deletes all keys in a range of any size. The range excludes `to`, and an empty bound means no limit"),
    WHOLE.command(READ | SLOW, "dbsize", "", count_all, "Returns the number of keys"),
    WHOLE.command(WRITE | DANGEROUS, "flushdb", "[ASYNC | SYNC]", flush_one, "Deletes all keys of the database, however many"),
    WHOLE.command(WRITE | DANGEROUS, "flushall", "[ASYNC | SYNC]", flush_all, "Deletes all keys of all databases and keyspaces, however many"),
];

/// Returns the key range that contains all matches of a pattern: the keys that start with its
/// literal prefix.
fn matching_range(pattern: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let head = glob::literal_prefix(pattern);
    let end = range_tombstone::after_prefix(&head).unwrap_or_default();
    (head, end)
}

fn scan(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let cursor = str::from_utf8(call.arg(1)).ok().and_then(|text| text.parse::<u64>().ok());
    let Some(cursor) = cursor else { return refuse("ERR invalid cursor") };

    let mut pattern = None;
    let mut count = 10;
    let mut of_type = true;
    let mut index = 2;
    while index < call.args.count() {
        let Some(value) = call.args.get(index + 1) else { return refuse(SYNTAX_ERROR) };
        if call.args.is(index, "MATCH") {
            pattern = Some(value);
        } else if call.args.is(index, "COUNT") {
            count = call.integer(index + 1)?;
        } else if call.args.is(index, "TYPE") {
            of_type = call.args.is(index + 1, "string");
        } else {
            return refuse(SYNTAX_ERROR);
        }
        if count < 1 {
            return refuse(SYNTAX_ERROR);
        }
        index += 2;
    }

    let from = match cursor {
        0 => Vec::new(),
        _ => match call.server().cursors.lock().key(cursor) {
            Some(key) => key.to_vec(),
            // Fail instead of restarting the scan, which would make some clients loop forever.
            None => return refuse("ERR unknown cursor; restart the scan with cursor 0"),
        },
    };

    let (first, end) = matching_range(pattern.unwrap_or_default());
    let from = from.as_slice().max(&first);
    // The cursor may come from a scan with another pattern, and lie past all matches.
    let from = if end.is_empty() { from } else { from.min(&end) };

    let begin = call.reply.size();
    let mut found_count = 0;
    let mut next = None;
    let pairs = call.data.range(call.session.database, from, &end);
    for pair in pairs.take(usize::try_from(count).unwrap_or(usize::MAX)) {
        let (key, value) = pair?;
        count -= 1;
        let is_wanted =
            of_type && is_string(&value) && pattern.is_none_or(|it| glob::matches(it, &key));
        if count == 0 {
            // The smallest key after this one.
            next = Some([&key[..], b"\0"].concat());
        }
        if is_wanted {
            call.reply.reserve(key.len())?.bulk(key);
            found_count += 1;
        }
    }

    let cursor = match next {
        Some(key) => call.server().cursors.lock().insert(key),
        None => 0,
    };
    call.reply
        .insert(begin, |reply| reply.array(2).bulk(cursor.to_string()).array(found_count))
        .finish()
}

fn all_matching(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let pattern = call.arg(1);
    let begin = call.reply.size();
    let mut count = 0;
    let (first, end) = matching_range(pattern);
    for pair in call.data.range(call.session.database, &first, &end) {
        let (key, _) = pair?;
        if glob::matches(pattern, &key) {
            call.reply.reserve(key.len())?.bulk(key);
            count += 1;
        }
    }
    call.reply.insert(begin, |reply| reply.array(count)).finish()
}

/// Returns the bounds of `RANGE` or `DELRANGE`, narrowed to its `PREFIX`. Permission checks use
/// these bounds too.
pub(crate) fn range_bounds(args: Arguments<'_>) -> (&[u8], Vec<u8>) {
    let arg = |index| args.get(index).unwrap_or_default();
    let option = (3..args.count()).find(|index| args.is(*index, "PREFIX"));
    range_tombstone::within_prefix(arg(1), arg(2), option.map_or(&[], |index| arg(index + 1)))
}

fn range(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let mut limit = i64::MAX;
    let mut size_max = i64::MAX;
    let mut is_reversed = false;
    let mut only_keys = false;
    let mut only_count = false;
    let mut has_prefix = false;
    let mut index = 3;
    while index < call.args.count() {
        if call.args.is(index, "REV") {
            is_reversed = true;
        } else if call.args.is(index, "KEYSONLY") {
            only_keys = true;
        } else if call.args.is(index, "COUNT") {
            only_count = true;
        } else if call.args.is(index, "PREFIX") && index + 1 < call.args.count() && !has_prefix {
            has_prefix = true;
            index += 1;
        } else if call.args.is(index, "LIMIT") && index + 1 < call.args.count() {
            index += 1;
            limit = call.integer(index)?;
        } else if call.args.is(index, "SIZE") && index + 1 < call.args.count() {
            index += 1;
            size_max = call.integer(index)?;
        } else {
            return refuse(SYNTAX_ERROR);
        }
        index += 1;
    }
    let Ok(limit) = usize::try_from(limit) else { return refuse("ERR LIMIT must not be negative") };

    let (from, to) = range_bounds(call.args);
    let pairs = call.data.range(call.session.database, from, &to);
    if only_count {
        return call.reply.count(count(pairs.take(limit))?).finish();
    }

    let pairs: Box<dyn Iterator<Item = _>> =
        if is_reversed { Box::new(pairs.rev()) } else { Box::new(pairs) };

    // Reply with nested pairs in RESP3 and with a flat list in RESP2, as Redis does for the members
    // and scores of a sorted set.
    let is_nested = call.reply.is_resp3 && !only_keys;
    let elements_per_pair = if only_keys || is_nested { 1 } else { 2 };
    let begin = call.reply.size();
    let mut count = 0;
    let mut size = 0;
    for pair in pairs.take(limit) {
        let (key, value) = pair?;
        let value_size = if only_keys { 0 } else { value.len() };
        size += key.len() + PAIR_SIZE + value_size;
        call.data.count_value(value_size)?;

        call.reply.reserve(key.len() + value_size)?;
        if is_nested {
            call.reply.array(2);
        }
        call.reply.bulk(key);
        if !only_keys {
            call.reply.bulk(value);
        }
        count += elements_per_pair;
        if size as i64 >= size_max {
            break;
        }
    }
    call.reply.insert(begin, |reply| reply.array(count)).finish()
}

/// `RANDOMKEY` counts up to this many keys in each half of a range.
const WEIGHT_MAX: usize = 64;

/// `RANDOMKEY`: halves the range of all keys until one key is left. Each half is chosen in proportion to its
/// keys, of which only the first are counted. Every key therefore has a chance, and in a small database all
/// have the same.
fn random(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let database = call.session.database;
    let server = call.server();
    if !call.data.is_writable() {
        call.data.snapshot.get_or_insert_with(|| server.db.snapshot());
    }

    let mut from = Vec::new();
    let mut to = Vec::new();
    loop {
        let mut ends = call.data.range(database, &from, &to);
        let Some((first, _)) = ends.next().transpose()? else { return call.reply.null().finish() };
        let Some((last, _)) = ends.next_back().transpose()? else {
            return call.reply.bulk(first).finish();
        };

        let middle = key_between(&first, &last);
        let below = count(call.data.range(database, &from, &middle).take(WEIGHT_MAX))?;
        let above = count(call.data.range(database, &middle, &to).take(WEIGHT_MAX))?;
        if server.runtime.random_u64() % ((below + above) as u64) < below as u64 {
            to = middle;
        } else {
            from = middle;
        }
    }
}

/// Returns a key that is greater than `first`, and not greater than `last`.
fn key_between(first: &[u8], last: &[u8]) -> Vec<u8> {
    let common = first.iter().zip(last).take_while(|(a, b)| a == b).count();
    let lowest = first.get(common).map_or(0, |byte| byte + 1);
    [&last[..common], &[lowest.midpoint(last[common])]].concat()
}

fn count<T>(
    mut pairs: impl Iterator<Item = Result<T, RequestError>>,
) -> Result<usize, RequestError> {
    pairs.try_fold(0, |count, pair| pair.map(|_| count + 1))
}

fn delete_range(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    if call.args.count() > 3 && (call.args.count() != 5 || !call.args.is(3, "PREFIX")) {
        return refuse(SYNTAX_ERROR);
    }
    let (from, to) = range_bounds(call.args);
    let to = &to[..];
    if from.is_empty() && to.is_empty() {
        return refuse(
            "ERR the range has neither a start nor an end; use FLUSHDB to delete all keys",
        );
    }
    if to.is_empty() || from < to {
        call.data.delete_range(call.session.database, from, to)?;
    }
    call.reply.ok().finish()
}

fn count_all(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    // A count has no bound, so it must not run on the thread that answers the readers.
    if call.data.is_inline {
        return Err(RequestError::TooExpensive);
    }
    let count = count(call.data.range(call.session.database, b"", b""))?;
    call.reply.count(count).finish()
}

fn check_flush(call: &CommandContext<'_, '_>) -> Result<(), RequestError> {
    let is_known = call.args.is(1, "ASYNC") || call.args.is(1, "SYNC");
    match call.args.count() {
        1 => Ok(()),
        2 if is_known => Ok(()),
        _ => refuse(SYNTAX_ERROR),
    }
}

fn flush_one(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    check_flush(call)?;
    call.data.delete_range(call.session.database, b"", b"")?;
    call.server().wants_flush.store(true, Ordering::Release);
    call.reply.ok().finish()
}

fn flush_all(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    check_flush(call)?;
    for database in call.data.used_databases() {
        call.data.delete_range(database, b"", b"")?;
    }
    call.server().wants_flush.store(true, Ordering::Release);
    call.reply.ok().finish()
}
