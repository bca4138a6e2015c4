//! Strings: set, read, and modify.

use super::expiry::{ExpiryOption, MS, S, TimeUnit};
use super::*;
use crate::server::execution::prefetch::prefetch_more;
use crate::server::request_error::check_memory;

const STRING: Family = Family { group: "string", flags: 0, keys: ONE_KEY };

/// The commands of this group.
#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    STRING.command(READ | FAST | VALUES, "get", "key", get, "Returns a value"),
    STRING.command(READ | SLOW | NO_MULTI | NO_SCRIPT, "explain", "key", explain, "Returns each step of reading the key, as JSON"),
    STRING.command(WRITE | GROWS, "set", "key value [NX | XX | IFEQ old-value] [GET] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]", set, "Stores a value, perhaps only if the key is absent or present, and perhaps for a time"),
    STRING.command(WRITE | GROWS | FAST, "setnx", "key value", set_if_absent, "Stores a value if the key is absent"),
    STRING.command(WRITE | GROWS, "setex", "key seconds value", |call| set_with_ttl(call, S), "Stores a value for a time in seconds"),
    STRING.command(WRITE | GROWS, "psetex", "key milliseconds value", |call| set_with_ttl(call, MS), "Stores a value for a time in milliseconds"),
    STRING.command(WRITE | GROWS | FAST | VALUES, "getset", "key value", get_and_set, "Stores a value and returns the old one"),
    STRING.command(WRITE | FAST | VALUES, "getdel", "key", get_and_delete, "Returns a value and deletes the key"),
    STRING.command(WRITE | FAST, "delifeq", "key value", delete_if_equal, "Deletes a key if it has this value. Returns 1 if the key was deleted, and 0 otherwise"),
    STRING.command(WRITE | FAST | VALUES, "getex", "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]", get_and_expire, "Returns a value and changes when it expires"),
    STRING.with_keys(ALL_KEYS).command(READ | FAST | VALUES, "mget", "key [key ...]", get_many, "Returns the values of several keys, as of one moment"),
    STRING.with_keys(PAIRS).command(WRITE | GROWS, "mset", "key value [key value ...]", set_many, "Stores several pairs, all or none"),
    STRING.with_keys(PAIRS).command(WRITE | GROWS, "msetnx", "key value [key value ...]", set_many_if_absent, "Stores several pairs if all keys are absent"),
    STRING.command(WRITE | GROWS | FAST, "append", "key value", append, "Adds to the end of a string and returns its length"),
    STRING.command(WRITE | GROWS | FAST, "logadd", "prefix value [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds]", add_to_log, "Adds a value to an append log, and returns the key that it was given"),
    STRING.command(READ | FAST, "strlen", "key", length, "Returns the length of a string"),
    STRING.command(READ | VALUES, "getrange", "key start end", get_range, "Returns a part of a string"),
    STRING.command(READ | VALUES, "substr", "key start end", get_range, "Returns a part of a string; the older name of GETRANGE"),
    STRING.command(WRITE | GROWS, "setrange", "key offset value", set_range, "Writes over a part of a string, from an offset on"),
    STRING.with_keys(TWO_KEYS).command(READ | SLOW, "lcs", "key1 key2 [LEN] [IDX] [MINMATCHLEN min-match-len] [WITHMATCHLEN]", common_subsequence, "Finds the longest sequence of bytes that two strings have in common"),
];

fn get(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let found = call.string(1)?;
    call.data.count_read(found.is_some());
    call.reply.bulk_or_null(found).finish()
}

fn explain(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let steps = call.data.explain(call.session.database, call.arg(1))?;
    call.reply.bulk(steps).finish()
}

fn get_many(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let count = call.args.count() - 1;
    call.reply.array(count);
    for index in 1..=count {
        if call.data.may_block
            && let Some(later) = call.args.get(index + crate::Db::READS_AHEAD)
        {
            call.data.prefetch(call.session.database, later);
        }
        if index > 1 && (index - 1).is_multiple_of(crate::Db::STAGED_KEYS) {
            prefetch_more(call.data, call.session.database, call.args.from(index));
        }

        let found = call.lookup(index)?.filter(is_string);
        call.data.count_read(found.is_some());
        call.reply.reserve(0)?.bulk_or_null(found);
    }
    Ok(())
}

/// The options of `SET`.
#[derive(Default)]
struct SetOptions<'a> {
    /// For `IFEQ`: the key is set only if its current value equals this.
    if_equal: Option<&'a [u8]>,
    /// `Some(true)` for `XX` (the key must exist), `Some(false)` for `NX` (it must not).
    if_exists: Option<bool>,
    returns_old: bool,
    expiry: ExpiryOption,
}

fn set_options<'a>(call: &CommandContext<'a, '_>) -> Result<SetOptions<'a>, RequestError> {
    let mut options = SetOptions::default();
    let mut index = 3;
    while index < call.args.count() {
        if call.args.is(index, "NX") && options.if_exists != Some(true) {
            options.if_exists = Some(false);
        } else if call.args.is(index, "XX") && options.if_exists != Some(false) {
            options.if_exists = Some(true);
        } else if call.args.is(index, "GET") {
            options.returns_old = true;
        } else if call.args.is(index, "IFEQ")
            && index + 1 < call.args.count()
            && options.if_exists != Some(false)
        {
            index += 1;
            options.if_equal = call.args.get(index);
            options.if_exists = Some(true);
        } else {
            index += options.expiry.parse(call.args, index, "KEEPTTL")?;
        }
        index += 1;
    }
    Ok(options)
}

fn set(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let SetOptions { if_equal, if_exists, returns_old, expiry } = match call.args.count() {
        3 => SetOptions::default(),
        _ => set_options(call)?,
    };
    let deadline = expiry.expires_ms(call)?;

    let needs_old =
        returns_old || if_exists.is_some() || matches!(expiry, ExpiryOption::WithoutTime);
    let old = if needs_old { call.lookup(1)? } else { None };
    if returns_old && old.as_ref().is_some_and(|old| !is_string(old)) {
        return refuse(WRONG_TYPE);
    }

    let is_equal = if_equal.is_none_or(|expected| old.as_deref() == Some(expected));
    let is_done = is_equal && if_exists.is_none_or(|expected| expected == old.is_some());
    if is_done {
        let old_expires_ms = attributes_of(old.as_ref()).expires_ms;
        let expires_ms =
            if matches!(expiry, ExpiryOption::WithoutTime) { old_expires_ms } else { deadline };
        call.put(1, call.arg(2), Attributes { expires_ms, tag: 0 })?;
    }

    match (returns_old, is_done) {
        (true, _) => call.reply.bulk_or_null(old).finish(),
        (false, true) => call.reply.ok().finish(),
        (false, false) => call.reply.null().finish(),
    }
}

fn add_to_log(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let mut expiry = ExpiryOption::Unspecified;
    if call.args.count() > 3 && (call.args.count() != 5 || expiry.parse(call.args, 3, "")? == 0) {
        return refuse(SYNTAX_ERROR);
    }
    let attributes = Attributes { expires_ms: expiry.expires_ms(call)?, tag: 0 };
    check_size(call.arg(2).len())?;
    let key = call.data.append(call.session.database, call.arg(1), call.arg(2), attributes)?;
    call.reply.bulk(key).finish()
}

fn set_if_absent(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let is_absent = call.lookup(1)?.is_none();
    if is_absent {
        call.put(1, call.arg(2), Attributes::default())?;
    }
    call.reply.flag(is_absent).finish()
}

fn set_with_ttl(call: &mut CommandContext<'_, '_>, unit: TimeUnit) -> Result<(), RequestError> {
    let expires_ms = ExpiryOption::Until(unit, 2).expires_ms(call)?;
    call.put(1, call.arg(3), Attributes { expires_ms, tag: 0 })?;
    call.reply.ok().finish()
}

fn get_and_set(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let old = call.string(1)?;
    call.put(1, call.arg(2), Attributes::default())?;
    call.reply.bulk_or_null(old).finish()
}

fn get_and_delete(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let old = call.string(1)?;
    if old.is_some() {
        call.delete(1);
    }
    call.reply.bulk_or_null(old).finish()
}

fn delete_if_equal(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let is_equal = call.lookup(1)?.as_deref() == Some(call.arg(2));
    if is_equal {
        call.delete(1);
    }
    call.reply.flag(is_equal).finish()
}

fn get_and_expire(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let mut expiry = ExpiryOption::default();
    let mut index = 2;
    while index < call.args.count() {
        index += 1 + expiry.parse(call.args, index, "PERSIST")?;
    }

    let Some(value) = call.string(1)? else {
        return call.reply.null().finish();
    };
    let deadline = expiry.expires_ms(call)?;
    let old = value.attributes();
    let new = Attributes { expires_ms: deadline, ..old };
    if deadline.is_some_and(|at| at <= call.data.now_ms()) {
        call.delete(1);
    } else if !matches!(expiry, ExpiryOption::Unspecified) && (new != old || deadline.is_some()) {
        call.put(1, &value, new)?;
    }
    call.reply.bulk(value).finish()
}

fn set_many(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    put_pairs(call)?;
    call.reply.ok().finish()
}

fn set_many_if_absent(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    check_pairs(call)?;
    for index in (1..call.args.count()).step_by(2) {
        if call.lookup(index)?.is_some() {
            return call.reply.flag(false).finish();
        }
    }
    put_pairs(call)?;
    call.reply.flag(true).finish()
}

fn check_pairs(call: &CommandContext<'_, '_>) -> Result<(), RequestError> {
    let name = call.command.name;
    match call.args.count() % 2 {
        0 => refuse(format!("ERR wrong number of arguments for '{name}' command")),
        _ => Ok(()),
    }
}

fn put_pairs(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    check_pairs(call)?;
    for index in (1..call.args.count()).step_by(2) {
        call.put(index, call.arg(index + 1), Attributes::default())?;
    }
    Ok(())
}

fn append(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let old = call.string(1)?;
    let new = [old.as_deref().unwrap_or_default(), call.arg(2)].concat();
    call.put(1, &new, attributes_of(old.as_ref()))?;
    call.reply.count(new.len()).finish()
}

fn length(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let size = call.string(1)?.map_or(0, |value| value.len());
    call.reply.count(size).finish()
}

/// Converts the inclusive positions `start` and `end` to a range within `count` items. Negative
/// positions count from the end.
pub(super) fn clamp_range(start: i64, end: i64, count: usize) -> std::ops::Range<usize> {
    let count = i64::try_from(count).unwrap_or(i64::MAX);
    let from_end = |at: i64| if at < 0 { at.saturating_add(count).max(0) } else { at };
    let start = from_end(start);
    let end = from_end(end).min(count - 1);
    if start <= end { start as usize..end as usize + 1 } else { 0..0 }
}

/// Whether a range is empty for a string of any length, so that the string need not be read.
pub(super) fn is_backwards(start: i64, end: i64) -> bool {
    start < 0 && end < 0 && start > end
}

fn get_range(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let start = call.integer(2)?;
    let end = call.integer(3)?;
    let value = call.string(1)?;
    let value = value.as_deref().unwrap_or_default();
    let range = if is_backwards(start, end) { 0..0 } else { clamp_range(start, end, value.len()) };
    call.reply.bulk(&value[range]).finish()
}

fn set_range(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let offset = call.integer(2)?;
    let part = call.arg(3);
    let Ok(offset) = usize::try_from(offset) else { return refuse("ERR offset is out of range") };
    let old = call.string(1)?;
    if part.is_empty() {
        return call.reply.count(old.map_or(0, |old| old.len())).finish();
    }

    let end = offset.saturating_add(part.len());
    check_size(end)?;
    check_memory(2 * end)?;
    let mut new = old.as_deref().unwrap_or_default().to_vec();
    new.resize(new.len().max(end), 0);
    new[offset..end].copy_from_slice(part);
    call.put(1, &new, attributes_of(old.as_ref()))?;
    call.reply.count(new.len()).finish()
}

/// The maximum number of cells in the table that `LCS` builds. There is one four-byte cell for each
/// pair of positions in the two strings.
const LCS_CELLS_MAX: usize = 64 << 20;

fn common_subsequence(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let a = call.lookup(1)?;
    let b = call.lookup(2)?;
    if !a.iter().chain(&b).all(is_string) {
        return refuse("ERR The specified keys must contain string values");
    }
    let [a, b] = [&a, &b].map(|value| value.as_deref().unwrap_or_default());

    let mut only_length = false;
    let mut places = false;
    let mut least = 0;
    let mut with_length = false;
    let mut index = 3;
    while index < call.args.count() {
        if call.args.is(index, "LEN") {
            only_length = true;
        } else if call.args.is(index, "IDX") {
            places = true;
        } else if call.args.is(index, "WITHMATCHLEN") {
            with_length = true;
        } else if call.args.is(index, "MINMATCHLEN") && index + 1 < call.args.count() {
            index += 1;
            least = usize::try_from(call.integer(index)?).unwrap_or(0);
        } else {
            return refuse(SYNTAX_ERROR);
        }
        index += 1;
    }
    if only_length && places {
        return refuse("ERR If you want both the length and indexes, please just use IDX.");
    }
    if (a.len() + 1).saturating_mul(b.len() + 1) > LCS_CELLS_MAX {
        return over_limit(
            "ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len",
        );
    }

    check_memory((a.len() + 1) * (b.len() + 1) * size_of::<u32>())?;
    let (common, mut matches) = longest_common(a, b);
    if only_length {
        return call.reply.count(common.len()).finish();
    }
    if !places {
        return call.reply.bulk(common).finish();
    }

    matches.retain(|run| run.size >= least);
    call.reply.map(2).bulk("matches").array(matches.len());
    for CommonRun { in_a, in_b, size } in matches {
        call.reply.array(2 + usize::from(with_length));
        for begin in [in_a, in_b] {
            call.reply.array(2).count(begin).count(begin + size - 1);
        }
        if with_length {
            call.reply.count(size);
        }
    }
    call.reply.bulk("len").count(common.len()).finish()
}

/// A contiguous part of a common subsequence, with its start in each of the two strings.
struct CommonRun {
    in_a: usize,
    in_b: usize,
    size: usize,
}

/// Returns the longest common subsequence, and its contiguous parts, last part first.
fn longest_common(a: &[u8], b: &[u8]) -> (Vec<u8>, Vec<CommonRun>) {
    // Row `i` and column `j` hold the length of the result for `a[..i]` and `b[..j]`.
    let width = b.len() + 1;
    let mut lengths = vec![0u32; (a.len() + 1) * width];
    for (i, byte) in a.iter().enumerate() {
        for (j, other) in b.iter().enumerate() {
            let at = (i + 1) * width + j + 1;
            lengths[at] = if byte == other {
                lengths[at - width - 1] + 1
            } else {
                lengths[at - width].max(lengths[at - 1])
            };
        }
    }

    // Trace the result back from the ends of the strings.
    let mut i = a.len();
    let mut j = b.len();
    let mut common = Vec::new();
    let mut matches: Vec<CommonRun> = Vec::new();
    while i > 0 && j > 0 {
        if a[i - 1] == b[j - 1] {
            i -= 1;
            j -= 1;
            common.push(a[i]);
            match matches.last_mut() {
                Some(run) if run.in_a == i + 1 && run.in_b == j + 1 => {
                    *run = CommonRun { in_a: i, in_b: j, size: run.size + 1 };
                }
                _ => matches.push(CommonRun { in_a: i, in_b: j, size: 1 }),
            }
        } else if lengths[(i - 1) * width + j] > lengths[i * width + j - 1] {
            i -= 1;
        } else {
            j -= 1;
        }
    }
    common.reverse();
    (common, matches)
}
