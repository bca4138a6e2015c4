//! `scan` and `keys`: list pairs in key order.

use super::kv::hint_at_other_families;
use crate::Attributes;
use crate::cli::args::ScanArgs;
#[cfg(all(feature = "server", unix))]
use crate::cli::raft_log;
use crate::cli::records::RecordView;
use crate::cli::store::kind::StoreKind;
use crate::cli::store::pairs::PairSource;
use crate::cli::{Args, ByteString, CliResult, CommandError, Encoding, Output, fields, range};
use crate::inspect::diff::LeftOut;
use crate::inspect::utc;
use crate::text::glob;

/// Lists pairs in key order.
pub(super) fn scan(
    args: &Args,
    options: &ScanArgs,
    kind: StoreKind,
    out: &mut Output,
) -> CliResult {
    let pattern = range::pattern(args, options.pattern.as_ref(), out)?;
    let needs_rows = options.ttl || options.range.from.is_some() || options.range.to.is_some();
    if let Some(view) = RecordView::open(args, kind, (options.records, needs_rows), out)? {
        return view.scan(args, options, out);
    }
    let range = range::of(args, &options.range, options.prefix.as_ref())?;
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
    // A program that reads only values from a pipe probably expects them unchanged.
    let mut hints_at_escapes = options.values_only
        && !(options.null || out.is_terminal() || out.is_json())
        && args.common.enc.is_none()
        && args.common.decode.is_none();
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
            if hints_at_escapes && out.line_buffer != value {
                hints_at_escapes = false;
                out.hint("backslashes and special bytes in values are escaped; to print JSON unchanged, add --decode json, and for the exact bytes, add -0");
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
