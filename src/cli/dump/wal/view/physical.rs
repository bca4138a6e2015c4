//! Prints the parts of a WAL file as text or NDJSON.

use std::fmt;
use std::path::Path;

use super::filter::{RecordFilter, Shown};
use crate::SeqNo;
use crate::cli::dump::verdict;
#[cfg(all(feature = "server", unix))]
use crate::cli::raft_log;
use crate::cli::{CliResult, Dump, fields, finding, plural};
#[cfg(all(feature = "server", unix))]
use crate::cluster::record::{RaftEntry, RaftRecord};
use crate::inspect::ingests::Ingest;
use crate::inspect::table::EntryReport;
use crate::inspect::wal::{LogFrame, LogItem, LogRecord, LogTotals};
use crate::inspect::{Op, Trailer, utc};

/// Prints one item of a WAL file. In NDJSON mode, also prints the item's finding, if it has one.
pub(super) fn item(
    dump: &mut Dump<'_>,
    item: &LogItem<'_>,
    filter: &mut RecordFilter,
) -> CliResult<()> {
    let shown = filter.item(item);
    match item {
        LogItem::Header(header) => dump.header(header)?,
        LogItem::Hole(hole) => dump.hole(hole)?,
        LogItem::Unused { offset, size } => dump.unused(*offset, *size)?,
        LogItem::Frame(_) if shown == Shown::No => {}
        LogItem::Frame(frame) => {
            let mut is_announced = shown == Shown::Yes;
            if is_announced {
                announce(dump, frame, filter)?;
            }
            for (seqno, op) in frame.content.ops() {
                dump.extend_legend(op)?;
                if !filter.takes_op(seqno, &op) {
                    continue;
                }
                if !is_announced {
                    is_announced = true;
                    announce(dump, frame, filter)?;
                }
                if filter.with_ops {
                    dump.name_keyspace_of(op.key())?;
                    print_op(dump, seqno, op, filter)?;
                    #[cfg(all(feature = "server", unix))]
                    print_raft_entry(dump, op)?;
                }
            }
        }
    }
    dump.finding(item.finding())
}

/// Prints a frame without its operations.
fn announce(dump: &mut Dump<'_>, frame: &LogFrame<'_>, filter: &mut RecordFilter) -> CliResult<()> {
    filter.shown += u64::from(matches!(frame.content, LogRecord::Batch(..)));
    if dump.out.is_json() {
        return report_frame(dump, frame);
    }
    dump.out.line(fmt::from_fn(|line| write_frame(line, frame, filter.is_active())))
}

pub(super) fn ingest(dump: &mut Dump<'_>, ingest: &Ingest) -> CliResult<()> {
    let Ingest { time_ms, seqno, smallest, largest, .. } = ingest;
    let entries = ingest.sum(|it| it.entries);
    let size = ingest.sum(|it| it.size);
    let time = utc(*time_ms);
    let tables = ingest.tables.len() as u64;
    dump.out.report(
        fields!("ingest", seqno, time_ms, time: &time, tables, entries, size, smallest, largest),
    )?;

    let first = dump.quoted_key(&smallest.user);
    let last = dump.quoted_key(&largest.user);
    let entries = plural(entries, "entry");
    let tables = plural(tables, "SSTable");
    dump.out
        .line(format!("ingest  seqno {seqno}, {time}, {entries} in {tables}, {first} .. {last}"))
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
    let frames = plural(totals.frames, "frame");
    let batches = plural(totals.batches, "batch");
    let ops = plural(totals.ops, "operation");
    let counts = format!("{frames}, {batches}, {ops}{range}{missing}{gaps}");
    dump.end_of_file(path, &counts, totals.damaged)
}

fn print_op(
    dump: &mut Dump<'_>,
    seqno: SeqNo,
    op: Op<'_>,
    filter: &mut RecordFilter,
) -> CliResult<()> {
    if dump.out.is_json() {
        let raft = raft_record(op, filter);
        let op = dump.out.data.op_fields(op);
        return dump.out.report(fields!("op", seqno, ..op, raft));
    }
    let trailer = Trailer::new(seqno, op.kind());
    dump.entry_line(&EntryReport { key: op.key(), trailer, value: op.value() })
}

#[cfg(all(feature = "server", unix))]
fn raft_record(op: Op<'_>, filter: &mut RecordFilter) -> Option<RaftRecord> {
    if filter.names.is_of_raft_log(op) { RaftRecord::of(op) } else { None }
}

#[cfg(not(all(feature = "server", unix)))]
fn raft_record(_: Op<'_>, _: &mut RecordFilter) -> Option<()> {
    None
}

/// If this operation stores a Raft log entry, prints the writes in that entry.
#[cfg(all(feature = "server", unix))]
fn print_raft_entry(dump: &mut Dump<'_>, op: Op<'_>) -> CliResult<()> {
    let Op::Put { key, value } = op else { return Ok(()) };
    match RaftEntry::read(key, value) {
        None => Ok(()),
        Some(entry) if dump.out.is_json() => raft_log::report(&entry, dump.out),
        Some(entry) => dump.out.line(format!("        {}", raft_log::line(&entry, dump.out))),
    }
}

/// Formats a frame. If a filter is active (`is_selected`), a batch's line includes its write time,
/// because the frame that records that time may be far earlier in the WAL.
fn write_frame(
    line: &mut fmt::Formatter<'_>,
    frame: &LogFrame<'_>,
    is_selected: bool,
) -> fmt::Result {
    let LogFrame { offset, size, kind, synced_upto, .. } = frame;
    // Convert to a string first, because the kind's `Display` ignores the padding width.
    write!(line, "{offset:#010x} {size:>8} {:<5} ok  ", kind.to_string())?;

    match &frame.content {
        LogRecord::Batch(payload, count) => {
            let noun = if *count == 1 { "op" } else { "ops" };
            write!(line, "seqno {}, {count} {noun}, ", payload.first)?;
            if is_selected && let Some(period) = frame.written {
                write!(line, "{period}, ")?;
            }
        }
        LogRecord::Mark(mark) => {
            write!(line, "manifest {} is synced to {:#x}, ", mark.manifest, mark.manifest_synced)?
        }
        LogRecord::Close(close) => write!(
            line,
            "log ends at {:#x}, manifest {} is synced to {:#x}, ",
            close.log_end, close.manifest, close.manifest_synced
        )?,
        LogRecord::End(end) => write!(line, "log ends at {:#x}, ", end.log_end)?,
        LogRecord::Time(time) => {
            write!(line, "{} from seqno {} on, ", utc(time.time_ms), time.first)?
        }
        LogRecord::Gap(_) | LogRecord::Nonsense => {}
    }

    write!(line, "synced_upto {synced_upto:#x}")?;
    if let Some(finding) = &frame.finding {
        write!(line, "  {}", verdict(finding))?;
    }
    Ok(())
}

fn report_frame(dump: &mut Dump<'_>, frame: &LogFrame<'_>) -> CliResult<()> {
    let mut seqno = None;
    let mut ops = None;
    let mut log_end = None;
    let mut gap = None;
    let mut time_ms = None;
    match &frame.content {
        LogRecord::Batch(payload, count) => {
            seqno = Some(payload.first);
            ops = Some(count);
        }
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
