//! A frame in a WAL of any engine, without its operations, as the views get it.

use std::cell::RefCell;
use std::fmt;
use std::io::{self, Write};

use serde_json::value::{RawValue, to_raw_value};

use crate::cli::output::push_number;
use crate::cli::{CliResult, fields, finding, plural};
use crate::dump::Dump;
use crate::dump::finding_text::verdict;
use crate::dump::foreign_log::{print_record_json, print_record_text};
use crate::dump::part::Part;
use crate::foreign::store::records::ForeignRecord;
use crate::inspect::wal::{WalFrame, WalRecord};
use crate::inspect::{Finding, FrameKind, Period, utc};
use crate::text::encode::printable;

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
    pub(super) frame: &'a WalFrame<'a>,
    /// Whether the dump leaves out other frames.
    pub(super) is_filtered: bool,
    pub(super) last_period: &'a LastPeriod,
}

/// The JSON of the last period in which a frame was written. All frames of one second have the same
/// period, and formatting it would take a third of their time.
#[derive(Default)]
pub(super) struct LastPeriod(RefCell<Option<(Period, Box<RawValue>)>>);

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
        let mut batch = None;
        let mut time = None;
        let mut wal_end = None;
        let mut gap = None;
        match &frame.content {
            WalRecord::Batch(payload, count) => {
                batch = Some(fields!(seqno: payload.first, ops: count))
            }
            WalRecord::Close(close) => wal_end = Some(close.wal_end),
            WalRecord::End(end) => wal_end = Some(end.wal_end),
            WalRecord::Gap(missing) => {
                gap = Some(fields!(
                    gap_offset: missing.offset,
                    gap_size: missing.size,
                    seqno_before: frame.sides.0,
                    seqno_after: frame.sides.1,
                    ops_missing: frame.ops_missing(),
                ));
            }
            WalRecord::Time(mark) => {
                time = Some(fields!(time_ms: mark.time_ms, time: utc(mark.time_ms)))
            }
            WalRecord::Mark(_) | WalRecord::Nonsense => {}
        }

        let mut last = self.last_period.0.borrow_mut();
        if frame.written != last.as_ref().map(|(period, _)| *period) {
            *last = frame.written.map(|it| (it, to_raw_value(&it).unwrap_or_default()));
        }

        let promise = frame.content.manifest_promise();
        dump.out.report(fields!(
            "frame",
            offset: frame.offset,
            size: frame.size,
            kind: frame.kind,
            synced_upto: frame.synced_upto,
            ..batch,
            written: last.as_ref().map(|(_, json)| json),
            ..time,
            ..end: wal_end.map(|wal_end| fields!(log_end: wal_end)),
            ..promise: promise.map(|(manifest, manifest_synced)| fields!(manifest, manifest_synced)),
            ..gap,
            ..corruption: finding::corruption(frame.corruption()),
        ))
    }

    fn print_text(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        // Writing to memory cannot fail.
        dump.out.encoded_line_with(|line, _| _ = write_frame(line, self.frame, self.is_filtered))
    }
}

impl FramePart for Frame<'_> {
    fn finding(&self) -> Option<&Finding> {
        self.frame.finding.as_ref()
    }

    fn is_gap(&self) -> bool {
        matches!(self.frame.content, WalRecord::Gap(_))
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
        let mut print = |text: fmt::Arguments<'_>, corruption| {
            print_record_text(dump, record, text, corruption)
        };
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
///
/// There may be millions of batches, so their line is built without `write!`, which is several times
/// slower.
fn write_frame(line: &mut Vec<u8>, frame: &WalFrame<'_>, is_filtered: bool) -> io::Result<()> {
    let WalFrame { offset, size, kind, synced_upto, .. } = frame;
    push_hex(line, *offset, 8);
    let digit_count = size.checked_ilog10().unwrap_or(0) as usize + 1;
    line.resize(line.len() + 1 + 8_usize.saturating_sub(digit_count), b' ');
    push_number(line, *size);
    if *kind == FrameKind::Batch {
        line.extend_from_slice(b" batch ok  ");
    } else {
        // Convert to a string first, because the kind's `Display` ignores the padding width.
        write!(line, " {:<5} ok  ", kind.to_string())?;
    }

    match &frame.content {
        WalRecord::Batch(payload, count) => {
            line.extend_from_slice(b"seqno ");
            push_number(line, payload.first.0);
            line.extend_from_slice(b", ");
            push_number(line, *count);
            line.extend_from_slice(if *count == 1 { b" op, " } else { b" ops, " });
            if is_filtered && let Some(period) = frame.written {
                write!(line, "{period}, ")?;
            }
        }
        WalRecord::Mark(mark) => {
            write!(line, "manifest {} is synced to {:#x}, ", mark.manifest, mark.manifest_synced)?
        }
        WalRecord::Close(close) => write!(
            line,
            "log ends at {:#x}, manifest {} is synced to {:#x}, ",
            close.wal_end, close.manifest, close.manifest_synced
        )?,
        WalRecord::End(end) => write!(line, "log ends at {:#x}, ", end.wal_end)?,
        WalRecord::Time(time) => {
            write!(line, "{} from seqno {} on, ", utc(time.time_ms), time.first)?
        }
        WalRecord::Gap(_) | WalRecord::Nonsense => {}
    }

    line.extend_from_slice(b"synced_upto ");
    push_hex(line, *synced_upto, 1);
    if let Some(finding) = &frame.finding {
        write!(line, "  {}", printable(&verdict(finding)))?;
    }
    Ok(())
}

/// Appends `0x` and at least `digits_min` hexadecimal digits.
fn push_hex(line: &mut Vec<u8>, number: u64, digits_min: usize) {
    let mut digits = [0; 16];
    // The array has exactly the size of the result.
    let _ = hex::encode_to_slice(number.to_be_bytes(), &mut digits);
    let zero_count = number.leading_zeros() as usize / 4;
    line.extend_from_slice(b"0x");
    line.extend_from_slice(&digits[zero_count.min(digits.len() - digits_min)..]);
}
