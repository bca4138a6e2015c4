//! A frame in a WAL of any engine, without its operations, as the views get it.

use std::fmt;

use crate::cli::dump::finding_text::verdict;
use crate::cli::dump::foreign_log::{print_record_json, print_record_text};
use crate::cli::dump::part::Part;
use crate::cli::{CliResult, Dump, fields, finding, plural};
use crate::foreign::store::records::ForeignRecord;
use crate::inspect::wal::{LogFrame, LogRecord};
use crate::inspect::{Finding, utc};

pub(super) trait FramePart: Part {
    fn finding(&self) -> Option<&Finding>;

    /// Whether the frame stands for writes that a salvage has left out.
    fn is_gap(&self) -> bool {
        false
    }

    /// Whether its engine skips the frame, because corruption comes before it.
    fn is_skipped(&self) -> bool {
        false
    }
}

pub(super) struct Frame<'a> {
    pub(super) frame: &'a LogFrame<'a>,
    /// Whether the dump leaves out other frames.
    pub(super) is_filtered: bool,
}

pub(super) struct ForeignFrame<'a> {
    pub(super) record: &'a ForeignRecord<'a>,
    pub(super) content: ForeignContent<'a>,
}

/// The content of a record in another engine's WAL.
#[derive(Clone, Copy)]
pub(super) enum ForeignContent<'a> {
    Batch {
        seqno: u64,
        ops: u64,
    },
    /// A record that describes the WAL itself.
    Control {
        kind: &'static str,
        detail: &'a str,
    },
    Unreadable(&'a Finding),
}

impl Part for Frame<'_> {
    fn print_json(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        let frame = self.frame;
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

    fn print_text(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        dump.out.line(fmt::from_fn(|line| write_frame(line, self.frame, self.is_filtered)))
    }
}

impl FramePart for Frame<'_> {
    fn finding(&self) -> Option<&Finding> {
        self.frame.finding.as_ref()
    }

    fn is_gap(&self) -> bool {
        matches!(self.frame.content, LogRecord::Gap(_))
    }
}

impl Part for ForeignFrame<'_> {
    fn print_json(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        let ForeignFrame { record, content } = *self;
        match content {
            ForeignContent::Batch { seqno, ops } => {
                print_record_json(dump, "frame", record, fields!(kind: "batch", seqno, ops), None)
            }
            ForeignContent::Control { kind, detail } => {
                print_record_json(dump, "frame", record, fields!(kind, detail), None)
            }
            ForeignContent::Unreadable(found) => {
                print_record_json(dump, "frame", record, fields!(kind: "batch"), Some(found))
            }
        }
    }

    fn print_text(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        let ForeignFrame { record, content } = *self;
        let mut print =
            |text: fmt::Arguments<'_>, damage| print_record_text(dump, record, text, damage);
        match content {
            ForeignContent::Batch { seqno, ops } => {
                print(format_args!("batch ok  seqno {seqno}, {}", plural(ops, "op")), None)
            }
            ForeignContent::Control { kind, detail } => {
                print(format_args!("{kind:<5} ok  {detail}"), None)
            }
            ForeignContent::Unreadable(found) => print(format_args!("batch"), Some(found)),
        }
    }
}

impl FramePart for ForeignFrame<'_> {
    fn finding(&self) -> Option<&Finding> {
        let ForeignContent::Unreadable(found) = self.content else { return None };
        Some(found)
    }

    fn is_skipped(&self) -> bool {
        self.record.is_skipped
    }
}

/// Formats a frame. If a filter is active, a batch's line includes its write time,
/// because the frame that records that time may be far earlier in the WAL.
fn write_frame(
    line: &mut fmt::Formatter<'_>,
    frame: &LogFrame<'_>,
    is_filtered: bool,
) -> fmt::Result {
    let LogFrame { offset, size, kind, synced_upto, .. } = frame;
    // Convert to a string first, because the kind's `Display` ignores the padding width.
    write!(line, "{offset:#010x} {size:>8} {:<5} ok  ", kind.to_string())?;

    match &frame.content {
        LogRecord::Batch(payload, count) => {
            let noun = if *count == 1 { "op" } else { "ops" };
            write!(line, "seqno {}, {count} {noun}, ", payload.first)?;
            if is_filtered && let Some(period) = frame.written {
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
