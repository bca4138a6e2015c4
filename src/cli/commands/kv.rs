//! `put`, `incr`, `get`, `ttl`, `del`, `scan`.
#![cfg_attr(not(feature = "server"), allow(unused_variables, reason = "no store is served"))]

use std::ffi::{OsStr, OsString};
use std::path::Path;

use super::foreign::PairReader;
use super::key_writer::{IfMissing, KeyWriter};
use super::pairs::PairSource;
use super::store_kind::StoreKind;
use super::{input, range, store};
use crate::cli::args::{DelArgs, GetArgs, PutArgs, ScanArgs};
#[cfg(feature = "server")]
use crate::cli::raft_log;
use crate::cli::{
    Args, ByteString, CliResult, CommandError, Encoding, Output, Status, bulk, encode, fields,
};
use crate::inspect::diff::LeftOut;
use crate::inspect::utc;
use crate::inspect::versions::KeyRange;
use crate::text::{expiry, glob};
use crate::{Attributes, Options, VALUE_SIZE_MAX, Value};

/// Returns the value for `put`, from the command line, a file or standard input.
pub(super) fn read_value(args: &Args, options: &PutArgs) -> CliResult<Vec<u8>> {
    match (&options.value, &options.value_file) {
        (_, Some(file)) => input::read(file, VALUE_SIZE_MAX),
        (Some(dash), _) if dash == "-" => input::read(Path::new("-"), VALUE_SIZE_MAX),
        (Some(value), _) => args.common.decode("VALUE", value),
        (None, None) => Err(CommandError::Usage("no value given".to_owned())),
    }
}

/// Stores a value.
pub(super) fn put(
    args: &Args,
    options: &PutArgs,
    value: &[u8],
    kind: StoreKind,
    out: &mut Output,
) -> CliResult {
    let key = args.common.decode("KEY", &options.key)?;
    bulk::check_sizes(&key, value).map_err(CommandError::Usage)?;
    let old = options.if_equals.as_ref().map(|old| args.common.decode("OLD", old)).transpose()?;
    let is_conditional = options.if_absent || old.is_some();
    let mut writer = KeyWriter::open(args, kind, IfMissing::Create, options.no_sync, out)?;
    if is_conditional {
        let had_value = old.is_some();
        let written = writer.put_if(&key, old, value, options.ttl)?;
        return end_conditional(writer, &key, had_value, written, out);
    }
    writer.put(&key, value, options.ttl)?;
    out.end(Status::Done, fields!(seq: writer.close()?))
}

/// Closes the store after a compare-and-swap, and reports whether the swap took place.
fn end_conditional(
    mut writer: KeyWriter<'_>,
    key: &[u8],
    had_value: bool,
    written: bool,
    out: &mut Output,
) -> CliResult {
    if !written {
        writer.hint_if_unknown_keyspace(out);
    }
    let seq = writer.close()?;
    if !written {
        let why = if had_value { "does not have that value" } else { "already exists" };
        out.hint(format_args!("nothing changed: {} {why}", out.user_key(key)));
    }
    out.end(if written { Status::Done } else { Status::Negative }, fields!(seq, written))
}

/// Adds to a number.
pub(super) fn incr(
    args: &Args,
    key: &OsStr,
    by: i64,
    kind: StoreKind,
    out: &mut Output,
) -> CliResult {
    let key = args.common.decode("KEY", key)?;
    let mut writer = KeyWriter::open(args, kind, IfMissing::Create, false, out)?;
    let value = writer.increment(&key, by)?;
    let seq = writer.close()?;
    out.line(value)?;
    out.end(Status::Done, fields!(seq, value))
}

/// Prints how long until a key expires, in the form that `put --ttl` takes.
pub(super) fn ttl(args: &Args, key: &OsStr, kind: StoreKind, out: &mut Output) -> CliResult {
    let key = args.common.decode("KEY", key)?;
    let (found, now_ms) = read(args, std::slice::from_ref(&key), kind, out)?;
    let Some((_, attributes)) = found.into_iter().next().flatten() else {
        print_absent(&key, out)?;
        return out.end(Status::Negative, fields!(found: false));
    };
    let left_ms = attributes.expires_ms.map(|at| at.saturating_sub(now_ms));
    out.line(left_ms.map_or("never".to_owned(), |left| format!("{}s", left as f64 / 1000.0)))?;
    out.end(Status::Done, fields!(found: true, left_ms, expires_ms: attributes.expires_ms))
}

/// Removes keys, and a range of keys.
pub(super) fn del(args: &Args, options: &DelArgs, kind: StoreKind, out: &mut Output) -> CliResult {
    let mut keys = Vec::new();
    for key in &options.keys {
        let key = args.common.decode("KEY", key)?;
        bulk::check_sizes(&key, b"").map_err(CommandError::Usage)?;
        keys.push(key);
    }
    if let Some(old) = &options.if_equals {
        return del_if(args, &keys, &args.common.decode("OLD", old)?, kind, out);
    }
    let ends = [&options.prefix, &options.range.from, &options.range.to];
    if ends.into_iter().flatten().any(|end| end.is_empty()) {
        let what = "--prefix, --from or --to is empty, which would select every key or none";
        return Err(CommandError::Usage(what.to_owned()));
    }
    let range = range::of(args, &options.range, options.prefix.as_ref())?;
    let mut writer = KeyWriter::open(args, kind, IfMissing::Fail, options.no_sync, out)?;
    writer.delete(&keys, Some(range).filter(|range| *range != KeyRange::default()))?;
    writer.hint_if_unknown_keyspace(out);
    out.end(Status::Done, fields!(seq: writer.close()?))
}

/// Removes a key only if its current value equals `old`.
fn del_if(
    args: &Args,
    keys: &[Vec<u8>],
    old: &[u8],
    kind: StoreKind,
    out: &mut Output,
) -> CliResult {
    let [key] = keys else {
        return Err(CommandError::Usage("--if-equals takes one key".to_owned()));
    };
    let mut writer = KeyWriter::open(args, kind, IfMissing::Fail, false, out)?;
    let written = writer.delete_if(key, old)?;
    end_conditional(writer, key, true, written, out)
}

/// Prints values; an absent key leads to [`Status::Negative`].
pub(super) fn get(args: &Args, options: &GetArgs, kind: StoreKind, out: &mut Output) -> CliResult {
    if options.raw && args.common.json {
        return Err(CommandError::Usage("--raw cannot be used with --json".to_owned()));
    }
    look_up(args, &options.keys, Some(options), kind, out)
}

/// Checks whether keys exist.
pub(super) fn exists(
    args: &Args,
    keys: &[OsString],
    kind: StoreKind,
    out: &mut Output,
) -> CliResult {
    look_up(args, keys, None, kind, out)
}

/// Looks up keys for the `get` and `exists` commands. Prints the values if the options of `get` are
/// passed. Returns [`Status::Negative`] if any key is absent.
fn look_up(
    args: &Args,
    keys: &[OsString],
    get: Option<&GetArgs>,
    kind: StoreKind,
    out: &mut Output,
) -> CliResult {
    let decode = |key: &OsString| args.common.decode("KEY", key);
    let keys = keys.iter().map(decode).collect::<CliResult<Vec<_>>>()?;
    let mut reader = PairReader::open(args, &kind, out)?;
    let mut values =
        if reader.is_none() { read(args, &keys, kind, out)?.0 } else { Vec::new() }.into_iter();
    let mut absent = 0;
    for key in &keys {
        let value = match &mut reader {
            Some(reader) => match reader.get(key, out)? {
                (value, false) => value.map(|it| (it, Attributes::default())),
                (_, true) => {
                    get.map_or(Ok(()), |get| reader.print_operands(key, get.raw, out))?;
                    continue;
                }
            },
            None => values.next().flatten(),
        };
        if let Some(value) = value {
            get.map_or(Ok(()), |get| print_value(args, get.raw, key, &value, out))?;
        } else {
            absent += 1;
            print_absent(key, out)?;
        }
    }
    let status = reader.map_or(Ok(Status::Done), |reader| reader.end(out))?;
    let found = keys.len() as u64 - absent;
    let answer = if absent == 0 { Status::Done } else { Status::Negative };
    out.end(status.combine(answer), fields!(found, absent))
}

/// With at most this many keys, loading the Bloom filters costs more time than it saves.
const FEW_KEYS: usize = 20;

/// A value and its attributes, or `None` if the key is absent.
type FoundValue = Option<(Vec<u8>, Attributes)>;

/// The values of keys, and the current time.
fn read(
    args: &Args,
    keys: &[Vec<u8>],
    kind: StoreKind,
    out: &mut Output,
) -> CliResult<(Vec<FoundValue>, u64)> {
    #[cfg(feature = "server")]
    if let StoreKind::Served(mut server) = kind {
        let values = keys.iter().map(|key| server.get(key)).collect::<CliResult<Vec<_>>>()?;
        if values.iter().all(Option::is_none) {
            server.hint_if_unknown_keyspace(args, out);
        }
        return Ok((values, server.now_ms()?));
    }
    let options = Options::new().filters(keys.len() > FEW_KEYS);
    store::read_with(args, out, &options, |db| {
        let keyspace = store::existing_keyspace(args, &db)?;
        let values = db.multi_get(keys.iter().map(|key| keyspace.key(key)))?;
        let ahead_ms = db.ahead_ms();
        let owned = |it: Value| (it.to_vec(), expiry::to_system_clock(it.attributes(), ahead_ms));
        let now_ms = db.now_ms().saturating_sub(ahead_ms);
        Ok((values.into_iter().map(|value| value.map(owned)).collect(), now_ms))
    })
}

fn print_value(
    args: &Args,
    raw: bool,
    key: &[u8],
    (value, attributes): &(Vec<u8>, Attributes),
    out: &mut Output,
) -> CliResult<()> {
    if out.is_json() {
        let decoded = fields!(decoded_key: out.decoded_key(key), decoded: out.decoded(value));
        let (key, value) = (ByteString(key), ByteString(value));
        return out.report(fields!("value", key, value, ..decoded, ..attributes: *attributes));
    }
    if raw {
        return out.bytes(value);
    }
    if args.common.decode.is_some() {
        return out.line(out.value(value));
    }
    let unreadable = out.is_terminal() && !encode::is_text(value);
    match args.common.enc.or(unreadable.then_some(Encoding::Escape)) {
        Some(encoding) => out.line(encoding.encode(value)),
        None => {
            out.bytes(value)?;
            out.bytes(b"\n")
        }
    }
}

fn print_absent(key: &[u8], out: &mut Output) -> CliResult<()> {
    if !out.is_json() {
        out.hint(format_args!("not found: {}", out.user_key(key)));
    }
    out.report(fields!("absent", key: ByteString(key)))
}

/// Lists pairs in key order.
pub(super) fn scan(
    args: &Args,
    options: &ScanArgs,
    kind: &StoreKind,
    out: &mut Output,
) -> CliResult {
    let range = range::of(args, &options.range, options.prefix.as_ref())?;
    let pattern =
        options.pattern.as_ref().map(|it| args.common.decode("--match", it)).transpose()?;
    let head = pattern.as_deref().map(glob::literal_prefix).filter(|head| !head.is_empty());
    let head = head.filter(|_| out.key_decoder().is_none());
    let range = range::intersect(range, head.as_deref().map(KeyRange::prefix).unwrap_or_default());
    let limit = options.limit.unwrap_or(u64::MAX);
    let is_match = |key: &[u8], out: &Output| {
        pattern.as_ref().is_none_or(|pattern| glob::matches_key(pattern, key, out.key_decoder()))
    };
    let mut source = PairSource::open(args, kind, out)?;
    if kind.is_foreign() && args.store.keyspace.is_none() && out.keyspaces.len() > 1 {
        out.hint("this is the default column family; `keyspaces` lists the others, for --in");
    }
    #[cfg(feature = "server")]
    // Decode the entries of a Raft log, unless an option requests only a count, the keys or the raw
    // bytes.
    let shows_entries = matches!(&source, PairSource::Native(db, _) if crate::cluster::is_raft_log(db))
        && !(options.count || options.keys_only || options.null || args.common.enc.is_some());
    let mut count = 0;
    let range = (source.selected_keyspace(args)?, range);
    source.for_each(range, options.reverse, out, |key, value, attributes, out| {
        if count < limit && is_match(key, out) {
            count += 1;
            #[cfg(feature = "server")]
            if shows_entries && raft_log::print(key, value, out)? {
                return Ok(count < limit);
            }
            if !options.count {
                print_pair(args, options, key, (value, attributes), out)?;
            }
        }
        Ok(count < limit)
    })?;
    let mut left_out = LeftOut::default();
    if let PairSource::Foreign(reader) = &mut source {
        // The foreign engine's own scan also shows only the default column, so wide columns need no
        // warning.
        reader.left_out.wide = 0;
        left_out = reader.left_out;
    }
    let status = source.end(out)?;
    if options.count {
        out.line(count)?;
    }
    out.end(status, fields!(records: count, ..left_out))
}

fn print_pair(
    args: &Args,
    options: &ScanArgs,
    key: &[u8],
    (value, attributes): (&[u8], Attributes),
    out: &mut Output,
) -> CliResult<()> {
    let value = (!options.keys_only).then_some(value);
    if out.is_json() {
        let decoded = value.and_then(|value| out.decoded(value));
        let decoded_key = out.decoded_key(key);
        let (key, value) = (ByteString(key), value.map(ByteString));
        return out.report(fields!("entry", key, value, decoded_key, decoded, ..attributes));
    }
    let is_plain = options.null && args.common.enc.is_none();
    let mut line = std::mem::take(&mut out.line_buffer);
    line.clear();
    if is_plain {
        line.extend(key)
    } else {
        out.user_key_into(&mut line, key)
    }
    if let Some(value) = value {
        line.push(b'\t');
        if is_plain { line.extend(value) } else { out.value_into(&mut line, value) }
    }
    if options.null && !is_unambiguous(&line, value.is_some()) {
        return Err(CommandError::Usage(format!(
            "key {} or its value contains a separator (tab or NUL); add --enc to print it",
            Encoding::Escape.encode(key)
        )));
    }
    out.bytes(&line)?;
    out.line_buffer = line;
    if options.ttl {
        let until = attributes.expires_ms.map_or("-".to_owned(), utc);
        out.bytes(format!("\t{until}").as_bytes())?;
    }
    out.bytes(if options.null { b"\0" } else { b"\n" })
}

/// Whether a reader can recover the pair from this line by splitting the output at NUL bytes, and
/// then at the first tab.
fn is_unambiguous(line: &[u8], has_value: bool) -> bool {
    let tabs = line.iter().filter(|byte| **byte == b'\t').count();
    !line.contains(&0) && (!has_value || tabs == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pairs that `xargs -0` could not split correctly.
    #[test]
    fn separators_within_a_pair_are_noticed() {
        assert!(is_unambiguous(b"key\tvalue", true));
        assert!(is_unambiguous(b"a\tkey", false));
        assert!(!is_unambiguous(b"k\tey\tvalue", true));
        assert!(!is_unambiguous(b"k\0ey", false));
    }
}
