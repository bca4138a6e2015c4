//! `put`, `incr`, `get`, `exists`, `ttl`, `expire`, `rename`, `scan`.
#![cfg_attr(
    not(all(feature = "server", unix)),
    allow(unused_variables, reason = "no store is served")
)]

use std::ffi::{OsStr, OsString};
use std::path::Path;

use crate::cli::args::{ExpireArgs, GetArgs, IncrArgs, PutArgs, RenameArgs, ScanArgs};
#[cfg(all(feature = "server", unix))]
use crate::cli::raft_log;
use crate::cli::records::RecordView;
use crate::cli::store::foreign::PairReader;
use crate::cli::store::key_writer::{IfMissing, KeyWriter, RenameOutcome};
use crate::cli::store::kind::StoreKind;
use crate::cli::store::pairs::PairSource;
use crate::cli::{
    Args, ByteString, CliResult, CommandError, Encoding, Output, Status, bulk, encode, fields,
};
use crate::cli::{input, range, store};
use crate::inspect::diff::LeftOut;
use crate::inspect::utc;
use crate::text::{expiry, glob};
use crate::{Attributes, Error, Options, VALUE_SIZE_MAX, Value};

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
pub(super) fn end_conditional(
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
        out.hint(format_args!("nothing changed: {} {why}", out.data.user_key(key)));
    }
    out.end(if written { Status::Done } else { Status::Negative }, fields!(seq, written))
}

/// Adds to a number.
pub(super) fn incr(
    args: &Args,
    options: &IncrArgs,
    kind: StoreKind,
    out: &mut Output,
) -> CliResult {
    let key = args.common.decode("KEY", &options.key)?;
    let mut writer = KeyWriter::open(args, kind, IfMissing::Create, options.no_sync, out)?;
    let value = writer.increment(&key, options.by)?;
    let seq = writer.close()?;
    out.line(value)?;
    out.end(Status::Done, fields!(seq, value))
}

/// Prints how long until a key expires, in the form that `expire` takes.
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

/// Sets or removes the TTL of a key.
pub(super) fn expire(
    args: &Args,
    options: &ExpireArgs,
    kind: StoreKind,
    out: &mut Output,
) -> CliResult {
    let key = key_to_write(args, "KEY", &options.key)?;
    let mut writer = KeyWriter::open(args, kind, IfMissing::Fail, false, out)?;
    match writer.expire(&key, options.ttl.0)? {
        true => out.end(Status::Done, fields!(seq: writer.close()?, written: true)),
        false => end_absent(writer, &key, out),
    }
}

/// Moves a value and its attributes to another key.
pub(super) fn rename(
    args: &Args,
    options: &RenameArgs,
    kind: StoreKind,
    out: &mut Output,
) -> CliResult {
    let old = key_to_write(args, "OLD", &options.old)?;
    let new = key_to_write(args, "NEW", &options.new)?;
    let mut writer = KeyWriter::open(args, kind, IfMissing::Fail, false, out)?;
    match writer.rename(&old, &new, options.if_absent)? {
        RenameOutcome::OldIsAbsent => end_absent(writer, &old, out),
        outcome => end_conditional(writer, &new, false, outcome == RenameOutcome::Renamed, out),
    }
}

/// Decodes a key argument and checks its size. `name` is the argument's name in the help text.
pub(super) fn key_to_write(args: &Args, name: &str, argument: &OsStr) -> CliResult<Vec<u8>> {
    let key = args.common.decode(name, argument)?;
    bulk::check_sizes(&key, b"").map_err(CommandError::Usage)?;
    Ok(key)
}

/// Closes the store and reports that the key to be changed is absent.
fn end_absent(mut writer: KeyWriter<'_>, key: &[u8], out: &mut Output) -> CliResult {
    writer.hint_if_unknown_keyspace(out);
    let seq = writer.close()?;
    print_absent(key, out)?;
    out.end(Status::Negative, fields!(seq, written: false))
}

/// Prints values. Without `--default`, an absent key leads to [`Status::Negative`].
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
/// passed. Returns [`Status::Negative`] if any key is absent and there is no default.
fn look_up(
    args: &Args,
    keys: &[OsString],
    get: Option<&GetArgs>,
    kind: StoreKind,
    out: &mut Output,
) -> CliResult {
    let decode = |key: &OsString| args.common.decode("KEY", key);
    let keys = keys.iter().map(decode).collect::<CliResult<Vec<_>>>()?;
    let default = get.and_then(|get| get.default.as_ref());
    let default = default.map(|value| args.common.decode("--default", value)).transpose()?;
    let default = default.map(|value| (value, Attributes::default()));
    let mut reader = PairReader::open(args, &kind, out)?;
    let values = match &reader {
        Some(_) => Vec::new(),
        None if default.is_some() && !args.store.no_create => {
            read_if_created(args, &keys, kind, out)?
        }
        None => read(args, &keys, kind, out)?.0,
    };
    let mut values = values.into_iter();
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
        absent += u64::from(value.is_none());
        match (value.as_ref().or(default.as_ref()), get) {
            (Some(shown), Some(get)) => {
                print_value(args, get.raw, key, shown, value.is_none(), out)?
            }
            (Some(_), None) => {}
            (None, _) => print_absent(key, out)?,
        }
    }
    if absent > 0 && reader.is_some() {
        hint_at_other_families(args, out);
    }
    let status = reader.map_or(Ok(Status::Done), |reader| reader.end(out))?;
    let found = keys.len() as u64 - absent;
    let answer = if absent == 0 || default.is_some() { Status::Done } else { Status::Negative };
    out.end(status.combine(answer), fields!(found, absent))
}

/// Prints a hint if another engine's store has several column families and none was selected.
fn hint_at_other_families(args: &Args, out: &mut Output) {
    if args.store.keyspace.is_none() && out.data.keyspaces.len() > 1 {
        out.hint("this is the default column family; `keyspaces` lists the others, for --in");
    }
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
    #[cfg(all(feature = "server", unix))]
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

/// Like [`read`], but all keys are absent if the store has not been created yet.
fn read_if_created(
    args: &Args,
    keys: &[Vec<u8>],
    kind: StoreKind,
    out: &mut Output,
) -> CliResult<Vec<FoundValue>> {
    match read(args, keys, kind, out) {
        Err(CommandError::Engine(Error::NoStore { .. })) => {}
        other => return Ok(other?.0),
    }
    if store::awaits_creation(args.store.dir()?) {
        return Ok(vec![None; keys.len()]);
    }
    // Another process may have just finished creating the store. Otherwise this fails again.
    Ok(read(args, keys, StoreKind::Local, out)?.0)
}

fn print_value(
    args: &Args,
    raw: bool,
    key: &[u8],
    (value, attributes): &(Vec<u8>, Attributes),
    is_default: bool,
    out: &mut Output,
) -> CliResult<()> {
    if out.is_json() {
        let decoded = fields!(decoded_key: out.data.decoded_key(key), decoded: out.data.decoded_of(key, value));
        let (key, value) = (ByteString(key), ByteString(value));
        let (attributes, is_default) = (*attributes, is_default.then_some(true));
        return out.report(fields!("value", key, value, ..decoded, ..attributes, is_default));
    }
    if raw {
        return out.bytes(value);
    }
    if args.common.decode.is_some() {
        return out.line(out.data.value_of(key, value));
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
        out.hint(format_args!("not found: {}", out.data.user_key(key)));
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
    let needs_rows = options.ttl || options.range.from.is_some() || options.range.to.is_some();
    if let Some(view) = RecordView::open(args, kind, (options.records, needs_rows), out)? {
        return view.scan(args, options, out);
    }
    let range = range::of(args, &options.range, options.prefix.as_ref())?;
    let pattern =
        options.pattern.as_ref().map(|it| args.common.decode("--match", it)).transpose()?;
    let raw_pattern = pattern.as_deref().filter(|_| out.data.key_decoder().is_none());
    let range = range::intersect(range, raw_pattern.map(range::of_pattern).unwrap_or_default());
    let limit = options.limit.unwrap_or(u64::MAX);
    let is_match = |key: &[u8], out: &Output| {
        pattern
            .as_ref()
            .is_none_or(|pattern| glob::matches_key(pattern, key, out.data.key_decoder()))
    };
    let mut source = PairSource::open(args, kind, out)?;
    if kind.is_foreign() {
        hint_at_other_families(args, out);
    }
    #[cfg(all(feature = "server", unix))]
    // Decode the entries of a Raft log, unless an option requests only a count, the keys, the values
    // or the raw bytes.
    let shows_entries = matches!(&source, PairSource::Native(db, _) if crate::cluster::is_raft_log(db))
        && !(options.count
            || options.keys_only
            || options.values_only
            || options.null
            || args.common.enc.is_some());
    let mut count = 0;
    let range = (source.selected_keyspace(args)?, range);
    source.for_each(range, options.reverse, out, |key, value, attributes, out| {
        if count < limit && is_match(key, out) {
            count += 1;
            #[cfg(all(feature = "server", unix))]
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
    out.end(status, fields!(records: count, ..left_out, undecoded: out.data.undecoded_count()))
}

fn print_pair(
    args: &Args,
    options: &ScanArgs,
    key: &[u8],
    (value, attributes): (&[u8], Attributes),
    out: &mut Output,
) -> CliResult<()> {
    let value = (!options.keys_only).then_some(value);
    let shown_key = (!options.values_only).then_some(key);
    if out.is_json() {
        let decoded = value.and_then(|value| out.data.decoded_of(key, value));
        let decoded_key = shown_key.and_then(|key| out.data.decoded_key(key));
        let (key, value) = (shown_key.map(ByteString), value.map(ByteString));
        return out.report(fields!("entry", key, value, decoded_key, decoded, ..attributes));
    }
    let is_plain = options.null && args.common.enc.is_none();
    let mut line = std::mem::take(&mut out.line_buffer);
    line.clear();
    if let Some(key) = shown_key {
        if is_plain { line.extend(key) } else { out.data.user_key_into(&mut line, key) }
    }
    let is_pair = shown_key.is_some() && value.is_some();
    if is_pair {
        line.push(b'\t');
    }
    if let Some(value) = value {
        if is_plain { line.extend(value) } else { out.data.value_of_into(&mut line, key, value) }
    }
    if options.null && !is_unambiguous(&line, is_pair) {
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
fn is_unambiguous(line: &[u8], is_pair: bool) -> bool {
    let tabs = line.iter().filter(|byte| **byte == b'\t').count();
    !line.contains(&0) && (!is_pair || tabs == 1)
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
