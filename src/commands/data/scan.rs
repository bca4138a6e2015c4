//! `scan` and `keys`: list pairs in key order.

mod level;

use super::kv::hint_at_other_families;
use super::records::RecordView;
use crate::cli::range::KeyFilter;
use crate::cli::{ByteString, CliResult, CommandError, Encoding, Output, Status, fields, range};
#[cfg(all(feature = "server", unix))]
use crate::cluster::record::RaftRecord;
use crate::commands::args::{Args, ScanArgs};
#[cfg(all(feature = "server", unix))]
use crate::dump::raft_log;
use crate::inspect::diff::LeftOut;
use crate::inspect::utc;
use crate::session::foreign::ForeignFiles;
use crate::session::native::{ListedPairs, NativeStore};
use crate::session::pairs::PairSource;
use crate::session::{Session, Store};
use crate::text::{expiry, glob};
use crate::{Attributes, Cursor, KeyInterval, Listing};
use level::Level;

/// The keys that show whether a store is a Raft log.
const RAFT_LOG_KEYS: &[&[u8]] = &[
    #[cfg(all(feature = "server", unix))]
    crate::cluster::RAFT_LOG_KEY.as_bytes(),
];

/// Lists pairs in key order.
pub(crate) fn scan(
    args: &Args,
    options: &ScanArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    let filter = KeyFilter::new(&args.common, &options.keys)?;
    range::hint_if_empty(&filter.range, out);
    let level = Level::of(&args.common, options)?;
    let mut printer = Printer::new(args, options, filter, level);
    let scanned = match session.store() {
        Store::Native(store) => scan_native(store, &mut printer, out),
        Store::Foreign(files) => scan_foreign(files, &mut printer, out),
    };

    // `load` must not take the pairs so far for a selection. The scan's own error says more than that of this write.
    if scanned.is_err() && printer.count > 0 {
        let _ = out.report(fields!("summary", records: printer.count, complete: false));
    }
    scanned
}

fn scan_native(store: NativeStore<'_>, printer: &mut Printer<'_>, out: &mut Output) -> CliResult {
    let Printer { args, options, .. } = *printer;
    RecordView::refuse(args, store, options.records, out)?;

    // With a pattern, any number of pairs may come before the last match.
    let count = options
        .limit
        .filter(|_| printer.filter.is_only_a_range())
        .and_then(|it| it.try_into().ok());
    let range = printer.filter.range.clone();
    let is_export =
        count.is_none() && range == KeyInterval::default() && args.store.keyspace.is_none();
    if !is_export && printer.level.is_none() && !range::is_empty(&range) {
        let listing = range::listing(&range, count.unwrap_or(usize::MAX), options.reverse);
        return scan_listing(store, listing, printer, out);
    }

    let mut pairs = store.pairs(out)?;
    #[cfg(all(feature = "server", unix))]
    if printer.may_show_entries() {
        printer.shows_entries = crate::cluster::is_raft_log(&pairs.db);
    }
    if printer.level.is_some() && !range::is_empty(&range) {
        let cursor =
            Level::start(&pairs.snapshot, pairs.selected_keyspace()?, &range, options.reverse)?;
        printer.print_level(cursor, pairs.db.ahead_ms(), out)?;
    } else {
        printer.print_range(&mut pairs, out)?;
    }
    printer.end(Status::Done, LeftOut::default(), out)
}

/// Lists one range of a BeachDB store, without replaying all of its WAL.
fn scan_listing(
    store: NativeStore<'_>,
    listing: Listing<'_>,
    printer: &mut Printer<'_>,
    out: &mut Output,
) -> CliResult {
    match store.list(listing, RAFT_LOG_KEYS, out)? {
        ListedPairs::Received(pairs) => {
            for pair in pairs {
                printer.print(&pair.key, &pair.value, pair.attributes, out)?;
            }
        }
        ListedPairs::Planned(store) => {
            #[cfg(all(feature = "server", unix))]
            if printer.may_show_entries()
                && let Ok(Some(owner)) = store.get(crate::Keyspace::DEFAULT, RAFT_LOG_KEYS[0])
            {
                printer.shows_entries = crate::cluster::is_raft_log_owner(&owner);
            }

            let ahead_ms = store.ahead_ms();
            store.list(|pair| {
                let attributes = expiry::to_system_clock(pair.attributes(), ahead_ms);
                printer.print(pair.key(), pair.value(), attributes, out)
            })?;
        }
    }
    printer.end(Status::Done, LeftOut::default(), out)
}

fn scan_foreign(files: ForeignFiles<'_>, printer: &mut Printer<'_>, out: &mut Output) -> CliResult {
    let Printer { args, options, .. } = *printer;
    let needs_rows =
        options.ttl || options.keys.range.from.is_some() || options.keys.range.to.is_some();
    if let Some(view) = RecordView::open(args, files, options.records, needs_rows, out)? {
        return view.scan(args, options, out);
    }

    let mut reader = files.open(out)?;
    hint_at_other_families(args, out);
    let has_expiry = reader.store.has_ttl(reader.keyspace);
    printer.shows_expiry |= has_expiry && out.is_terminal() && !options.null;
    printer.print_range(&mut reader, out)?;

    if options.keys_only || options.count {
        reader.left_out.wide = 0;
    }
    reader.hint_at_columns(out);
    let left_out = reader.left_out;
    printer.end(reader.end(out)?, left_out, out)
}

/// Selects, counts and prints the pairs of a scan.
struct Printer<'a> {
    args: &'a Args,
    options: &'a ScanArgs,
    filter: KeyFilter,
    level: Option<Level>,
    count: u64,
    /// Whether the pairs are printed as the entries of a Raft log.
    #[cfg(all(feature = "server", unix))]
    shows_entries: bool,
    shows_expiry: bool,
}

impl<'a> Printer<'a> {
    fn new(
        args: &'a Args,
        options: &'a ScanArgs,
        filter: KeyFilter,
        level: Option<Level>,
    ) -> Printer<'a> {
        Printer {
            args,
            options,
            filter,
            level,
            count: 0,
            #[cfg(all(feature = "server", unix))]
            shows_entries: false,
            shows_expiry: options.ttl,
        }
    }

    fn print_range(&mut self, source: &mut impl PairSource, out: &mut Output) -> CliResult<()> {
        let keyspace = source.selected_keyspace()?;
        let range = self.filter.range.clone();
        source.visit_pairs(
            keyspace,
            range,
            self.options.reverse,
            out,
            |key, value, attributes, out| self.print(key, value, attributes, out),
        )
    }

    /// Prints a pair if it is selected. Returns whether more pairs are wanted.
    fn print(
        &mut self,
        key: &[u8],
        value: &[u8],
        attributes: Attributes,
        out: &mut Output,
    ) -> CliResult<bool> {
        let limit = self.options.limit.unwrap_or(u64::MAX);
        let is_listed = self.level.as_ref().is_some_and(|it| it.listed_folder_of(key).is_some());
        if self.count < limit && !is_listed && self.filter.matches(key) {
            if let Some(folder) = self.level.as_mut().and_then(|level| level.enter(key)) {
                // The previous page of the listing has had a folder that sorts before `--from`.
                if self.filter.range.from.as_deref().is_none_or(|from| from <= folder) {
                    self.count += 1;
                    self.print_folder(folder, out)?;
                }
                return Ok(self.count < limit);
            }
            self.count += 1;
            #[cfg(all(feature = "server", unix))]
            if self.shows_entries && raft_log::print(key, value, out)? {
                return Ok(self.count < limit);
            }
            if !self.options.count {
                print_pair(self, key, value, attributes, out)?;
            }
        }
        Ok(self.count < limit)
    }

    /// Prints the keys and folders of `--delimiter`, without reading the keys inside the folders.
    fn print_level(
        &mut self,
        mut cursor: Cursor,
        ahead_ms: u64,
        out: &mut Output,
    ) -> CliResult<()> {
        let mut has_key = cursor.valid();
        while has_key {
            let attributes = expiry::to_system_clock(cursor.attributes(), ahead_ms);
            if !self.print(cursor.key(), cursor.value(), attributes, out)? {
                break;
            }
            let Some(level) = &self.level else { break };
            has_key = level.advance(&mut cursor, self.options.reverse)?;
        }
        Ok(())
    }

    fn print_folder(&self, folder: &[u8], out: &mut Output) -> CliResult<()> {
        if self.options.count {
            return Ok(());
        }
        if out.is_json() {
            return out.report(fields!("folder", prefix: ByteString(folder)));
        }
        print_line(self, folder, None, Attributes::default(), out)
    }

    #[cfg(all(feature = "server", unix))]
    fn raft_record(&self, key: &[u8], value: &[u8]) -> Option<RaftRecord> {
        if self.shows_entries {
            RaftRecord::of(crate::inspect::Op::Put { key, value })
        } else {
            None
        }
    }

    #[cfg(not(all(feature = "server", unix)))]
    fn raft_record(&self, _: &[u8], _: &[u8]) -> Option<()> {
        None
    }

    /// Whether the entries of a Raft log are decoded. They are not if an option requests only a
    /// count, the keys, the values or the raw bytes.
    #[cfg(all(feature = "server", unix))]
    fn may_show_entries(&self) -> bool {
        let options = self.options;
        let is_partial = options.count || options.keys_only || options.values_only;
        let is_raw = options.null || self.args.common.enc.is_some();
        !is_partial && !is_raw
    }

    /// Helps a user who has found nothing, and may have confused a prefix with a pattern.
    fn hint_at_selection(&self, out: &mut Output) {
        let keys = &self.options.keys;
        if let Some(prefix) = &keys.prefix
            && prefix.as_encoded_bytes().contains(&b'*')
        {
            let prefix = prefix.display();
            out.hint(format_args!(
                "found no keys with the prefix \"{prefix}\"; for a pattern, use --match"
            ));
        } else if let Some(pattern) = &keys.pattern
            && glob::literal_prefix(pattern.as_encoded_bytes()) == pattern.as_encoded_bytes()
        {
            let key = pattern.display();
            out.hint(format_args!(
                "found no key \"{key}\"; for a prefix, use --prefix, or end the pattern with *"
            ));
        }
    }

    fn end(&self, status: Status, left_out: LeftOut, out: &mut Output) -> CliResult {
        if self.count == 0 && self.options.limit != Some(0) {
            self.hint_at_selection(out);
        }
        if self.options.count {
            out.line(self.count)?;
        }
        out.end(
            status,
            fields!(records: self.count, ..left_out, undecoded: out.data.undecoded_count()),
        )
    }
}

fn print_pair(
    printer: &Printer<'_>,
    key: &[u8],
    value: &[u8],
    attributes: Attributes,
    out: &mut Output,
) -> CliResult<()> {
    let options = printer.options;
    let value = (!options.keys_only).then_some(value);
    let shown_key = (!options.values_only).then_some(key);
    if out.is_json() {
        let decoded = value.and_then(|value| out.data.decoded_of(key, value));
        let decoded_key = shown_key.and_then(|key| out.data.decoded_key(key));
        let raft = value.and_then(|value| printer.raft_record(key, value));
        let key = shown_key.map(ByteString);
        let value = value.map(ByteString);
        return out.report(fields!("entry", key, value, decoded_key, decoded, ..attributes, raft));
    }
    print_line(printer, key, value, attributes, out)
}

/// Prints a key and its value as text. A folder and a listing of keys have no value.
fn print_line(
    printer: &Printer<'_>,
    key: &[u8],
    value: Option<&[u8]>,
    attributes: Attributes,
    out: &mut Output,
) -> CliResult<()> {
    let Printer { args, options, shows_expiry, .. } = *printer;
    if !options.null && !shows_expiry {
        if options.keys_only {
            return out.key_line(key);
        }
        if options.values_only
            && args.common.decode.is_none()
            && let Some(value) = value
        {
            return out.list_item(value);
        }
    }

    let shown_key = (!options.values_only).then_some(key);
    let is_plain = options.null && args.common.enc.is_none();
    let is_pair = shown_key.is_some() && value.is_some();
    let mut line = std::mem::take(&mut out.line_buffer);
    line.clear();
    if let Some(key) = shown_key {
        if is_plain {
            line.extend_from_slice(&out.data.plain_key(key))
        } else {
            out.data.user_key_into(&mut line, key)
        }
    }
    if is_pair {
        line.push(b'\t');
    }
    if let Some(value) = value {
        if is_plain {
            line.extend_from_slice(&out.data.plain_value(key, value))
        } else {
            out.data.value_of_into(&mut line, key, value)
        }
    }
    if options.null && !is_unambiguous(&line, is_pair) {
        return Err(CommandError::Usage(format!(
            "key {} or its value contains a separator (tab or NUL); add --enc to print it",
            Encoding::Escape.encode(key)
        )));
    }

    if shows_expiry && (value.is_some() || options.keys_only) {
        line.push(b'\t');
        line.extend(attributes.expires_ms.map_or("-".to_owned(), utc).as_bytes());
    }
    line.push(if options.null { 0 } else { b'\n' });
    out.bytes(&line)?;
    out.line_buffer = line;
    Ok(())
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
