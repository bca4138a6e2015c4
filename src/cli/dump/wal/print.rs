//! Prints the parts of a WAL file as text or NDJSON.

use std::path::Path;

use super::window::LogWindow;
use crate::Keyspace;
use crate::SeqNo;
use crate::cli::dump::verdict;
#[cfg(all(feature = "server", unix))]
use crate::cli::raft_log;
use crate::cli::{CliResult, Dump, fields, finding, plural};
use crate::inspect::table::EntryReport;
use crate::inspect::wal::{LogFrame, LogItem, LogRecord, LogTotals};
use crate::inspect::{Op, Period, Trailer, utc};

/// Prints one item of a WAL file. In NDJSON mode, also prints the item's finding, if it has one.
pub(super) fn item(
    dump: &mut Dump<'_>,
    item: &LogItem<'_>,
    filter: &mut RecordFilter,
) -> CliResult<()> {
    match item {
        LogItem::Header(header) => dump.header(header)?,
        LogItem::Hole(hole) => dump.hole(hole)?,
        LogItem::Unused { offset, size } => dump.unused(*offset, *size)?,
        LogItem::Frame(frame) if filter.shows(frame) => {
            match dump.out.is_json() {
                true => report_frame(dump, frame)?,
                false => dump.out.line(frame_line(frame, filter.shown().is_some()))?,
            }
            let ops = frame.content.ops().filter(|_| filter.with_ops);
            for (seqno, op) in ops.filter(|(seqno, op)| filter.shows_op(*seqno, op)) {
                print_op(dump, seqno, op)?;
                #[cfg(all(feature = "server", unix))]
                print_raft_entry(dump, op)?;
            }
        }
        LogItem::Frame(_) => {}
    }
    dump.finding(item.finding())
}

/// Prints the summary line for a WAL file.
pub(super) fn end_of_file(dump: &mut Dump<'_>, path: &Path, totals: &LogTotals) -> CliResult<()> {
    let range = match (totals.first_seqno, totals.last_seqno) {
        (Some(first), Some(last)) => format!(" (seqno {first}..{last})"),
        _ => String::new(),
    };
    let some = |count, word, rest| match count {
        0 => String::new(),
        _ => format!(", {}{rest}", plural(count, word)),
    };
    let missing = some(totals.ops_missing, "operation", " missing");
    let gaps = some(totals.gaps, "gap", "");
    let (frames, batches) = (plural(totals.frames, "frame"), plural(totals.batches, "batch"));
    let ops = plural(totals.ops, "operation");
    let counts = format!("{frames}, {batches}, {ops}{range}{missing}{gaps}");
    dump.end_of_file(path, &counts, totals.damaged)
}

fn print_op(dump: &mut Dump<'_>, seqno: SeqNo, op: Op<'_>) -> CliResult<()> {
    if dump.out.is_json() {
        let op = dump.out.data.op_fields(op);
        return dump.out.report(fields!("op", seqno, ..op));
    }
    let (mut line, trailer) = (b"    ".to_vec(), Trailer::new(seqno, op.kind()));
    dump.entry_into(&mut line, &EntryReport { key: op.key(), trailer, value: op.value() });
    dump.out.buffered_line(&line)
}

/// If this operation stores a Raft log entry, prints the writes in that entry.
#[cfg(all(feature = "server", unix))]
fn print_raft_entry(dump: &mut Dump<'_>, op: Op<'_>) -> CliResult<()> {
    let Op::Put { key, value } = op else { return Ok(()) };
    match crate::cluster::ShownEntry::read(key, value) {
        None => Ok(()),
        Some(entry) if dump.out.is_json() => raft_log::report(&entry, dump.out),
        Some(entry) => dump.out.line(format!("        {}", raft_log::line(&entry, dump.out))),
    }
}

/// Formats a frame. If a filter is active (`is_selected`), a batch's line includes its write time,
/// because the frame that records that time may be far earlier in the WAL.
fn frame_line(frame: &LogFrame<'_>, is_selected: bool) -> String {
    let LogFrame { offset, size, kind, synced_upto, .. } = frame;
    let content = match &frame.content {
        LogRecord::Batch(payload, count) => {
            let time = frame.written.filter(|_| is_selected).map(|it| format!("{it}, "));
            format!(
                "seqno {}, {}, {}",
                payload.first,
                plural(*count, "op"),
                time.unwrap_or_default()
            )
        }
        LogRecord::Mark(mark) => {
            format!("manifest {} is synced to {:#x}, ", mark.manifest, mark.manifest_synced)
        }
        LogRecord::Close(close) => format!(
            "log ends at {:#x}, manifest {} is synced to {:#x}, ",
            close.log_end, close.manifest, close.manifest_synced
        ),
        LogRecord::End(end) => format!("log ends at {:#x}, ", end.log_end),
        LogRecord::Time(time) => format!("{} from seqno {} on, ", utc(time.time_ms), time.first),
        LogRecord::Gap(_) | LogRecord::Nonsense => String::new(),
    };
    // Convert to a string first, because the kind's `Display` ignores the padding width.
    let kind = kind.to_string();
    let mut line =
        format!("{offset:#010x} {size:>8} {kind:<5} ok  {content}synced_upto {synced_upto:#x}");
    if let Some(finding) = &frame.finding {
        line += &format!("  {}", verdict(finding));
    }
    line
}

fn report_frame(dump: &mut Dump<'_>, frame: &LogFrame<'_>) -> CliResult<()> {
    let (mut seqno, mut ops, mut log_end, mut gap, mut time_ms) = (None, None, None, None, None);
    match &frame.content {
        LogRecord::Batch(payload, count) => (seqno, ops) = (Some(payload.first), Some(count)),
        LogRecord::Close(close) => log_end = Some(close.log_end),
        LogRecord::End(end) => log_end = Some(end.log_end),
        LogRecord::Gap(missing) => gap = Some(missing),
        LogRecord::Time(mark) => time_ms = Some(mark.time_ms),
        LogRecord::Mark(_) | LogRecord::Nonsense => {}
    }
    let manifest = frame.content.manifest_promise();
    dump.out.report(fields!(
        "frame",
        offset: frame.offset,
        size: frame.size,
        kind: frame.kind,
        synced_upto: frame.synced_upto,
        seqno,
        ops,
        written: frame.written,
        time_ms,
        time: time_ms.map(utc),
        log_end,
        manifest: manifest.map(|(number, _)| number),
        manifest_synced: manifest.map(|(_, synced)| synced),
        gap_offset: gap.map(|gap| gap.offset),
        gap_size: gap.map(|gap| gap.size),
        seqno_before: gap.and(frame.sides.0),
        seqno_after: gap.and(frame.sides.1),
        ops_missing: gap.and(frame.ops_missing()),
        ..damage: finding::damage(frame.damage()),
    ))
}

/// Whether an operation changes the key, in any keyspace.
fn affects_key(op: &Op<'_>, key: &[u8]) -> bool {
    let first = Keyspace::split(op.key()).1;
    match *op {
        Op::Put { .. } | Op::PutWith { .. } | Op::Delete { .. } => first == key,
        Op::DeleteRange { from, to } => {
            first <= key && Keyspace::split_end(from, to).is_none_or(|end| key < end)
        }
    }
}

/// Selects WAL records by a window of times and sequence numbers, by key, or by both. Corruption
/// and gaps are always shown.
#[derive(Debug)]
pub(super) struct RecordFilter {
    pub(super) window: LogWindow,
    pub(super) key: Option<Vec<u8>>,
    /// Whether the operations of a shown record are listed.
    pub(super) with_ops: bool,
    /// Whether the last record was in the window.
    is_in_window: bool,
    /// The number of batches shown.
    pub(super) shown: u64,
}

impl RecordFilter {
    pub(super) fn new(window: LogWindow, key: Option<Vec<u8>>, with_ops: bool) -> RecordFilter {
        let is_in_window = window.from_seq.is_none() && window.since.is_none();
        RecordFilter { window, key, with_ops, is_in_window, shown: 0 }
    }

    /// Returns the number of batches shown, or `None` if no filter is active.
    pub(super) fn shown(&self) -> Option<u64> {
        (self.window != LogWindow::default() || self.key.is_some()).then_some(self.shown)
    }

    /// Whether a frame is shown.
    pub(super) fn shows(&mut self, frame: &LogFrame<'_>) -> bool {
        let is_record = match &frame.content {
            LogRecord::Batch(payload, count) => {
                let last = SeqNo((payload.first.0 + count).saturating_sub(1));
                self.is_in_window = self.window.overlaps(payload.first, last, frame.written);
                self.is_in_window && self.has_key(frame)
            }
            LogRecord::Time(mark) => {
                let period = Some(Period::of_mark(mark.time_ms));
                self.key.is_none() && self.window.overlaps(mark.first, mark.first, period)
            }
            LogRecord::Gap(_) => return true,
            _ => self.is_in_window && self.key.is_none(),
        };
        let shown = is_record || frame.finding.is_some();
        self.shown += u64::from(shown && matches!(frame.content, LogRecord::Batch(..)));
        shown
    }

    /// Whether to show this operation of a batch that passed the filter.
    pub(super) fn shows_op(&self, seqno: SeqNo, op: &Op<'_>) -> bool {
        self.window.overlaps_seqnos(seqno, seqno)
            && self.key.as_deref().is_none_or(|key| affects_key(op, key))
    }

    fn has_key(&self, frame: &LogFrame<'_>) -> bool {
        self.key.is_none() || frame.content.ops().any(|(seqno, op)| self.shows_op(seqno, &op))
    }
}
