//! Reads a WAL frame by frame.
//!
//! Sequence numbers increase by one per operation. So the numbers on both sides of a hole (an
//! unreadable region) show how many operations are missing, and a batch that does not continue the
//! previous batch is corruption.

use std::path::{Path, PathBuf};

use serde::Serialize;

use super::finding::{Code, Finding};
use super::frames::{self, FileExpectation, FilePart, FrameReport, RawFrame, RawPart};
use crate::error::{Error, Result};
use crate::format::frame::{BatchPayload, FrameKind, GapPayload};
use crate::format::header::{FileKind, HEADER_SIZE};

use crate::format::timeline::Period;
use crate::record::{ScanItem, Scanner, WalEnding};
use crate::types::{FileId, SeqNo};
use crate::vfs::File;

pub use crate::format::frame::WalRecord;

/// A part of a WAL.
pub type WalItem<'a> = FilePart<'a, WalFrame<'a>>;

/// A frame of a WAL.
#[derive(Debug)]
pub struct WalFrame<'a> {
    /// The frame's offset.
    pub offset: u64,
    /// Its size in bytes.
    pub size: u64,
    /// Its kind.
    pub kind: FrameKind,
    /// The offset up to which the file was synced when this frame was written; 0 if the frame does
    /// not record one.
    pub synced_upto: u64,
    /// Its content.
    pub content: WalRecord<'a>,
    /// For a batch: when it was written, if a preceding time frame records that.
    pub written: Option<Period>,
    /// For a gap frame: the sequence numbers of the last operation before the gap and of the first
    /// operation after it.
    pub sides: (Option<SeqNo>, Option<SeqNo>),
    /// A problem with the content of this intact frame. For a gap frame, a description of the gap.
    pub finding: Option<Finding>,
}

impl FrameReport for WalFrame<'_> {
    fn extent(&self) -> (u64, u64) {
        (self.offset, self.size)
    }

    fn finding(&self) -> Option<&Finding> {
        self.finding.as_ref()
    }
}

impl WalFrame<'_> {
    /// Returns the finding about the frame's content, if it is corruption.
    #[must_use]
    pub fn corruption(&self) -> Option<&Finding> {
        self.finding.as_ref().filter(|finding| finding.is_corruption())
    }

    /// The number of operations missing in a gap, if the sequence numbers on both sides are known.
    #[must_use]
    pub fn ops_missing(&self) -> Option<u64> {
        let (before, after) = self.sides;
        frames::between(before, after)
    }
}

/// The result of reading a WAL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct WalTotals {
    /// The number of intact frames.
    pub frames: u64,
    /// The number of batch frames.
    pub batches: u64,
    /// The number of operations in the batches.
    pub ops: u64,
    /// Operations missing between batches.
    pub ops_missing: u64,
    /// The number of unreadable regions that a crash explains.
    pub torn: u64,
    /// The number of gap frames. A gap frame marks a place where a salvage omitted data.
    pub gaps: u64,
    /// The number of corrupt regions, frames and headers.
    #[serde(rename = "damaged")]
    pub corrupt: u64,
    /// The sequence number of the first operation found.
    #[serde(skip)]
    pub first_seqno: Option<SeqNo>,
    /// The sequence number of the last operation found.
    #[serde(skip)]
    pub last_seqno: Option<SeqNo>,
    /// The highest offset that any frame records as synced.
    #[serde(skip)]
    pub promised: u64,
    /// Whether the last frame marks the end of the WAL.
    #[serde(skip)]
    pub is_ended: bool,
    /// The frames before the first unreadable region.
    #[serde(skip)]
    pub prefix: WalPrefix,
}

impl WalTotals {
    /// Returns how the WAL ends. `expect` must be the same value that was used to read the WAL.
    pub(crate) fn ending(&self, expect: &FileExpectation) -> WalEnding {
        let WalPrefix { end: valid_end, is_ended, is_broken, .. } = self.prefix;
        WalEnding {
            recorded_end: expect.end,
            valid_end,
            is_ended,
            is_broken,
            promised: self.promised,
        }
    }
}

/// The frames of a WAL before its first unreadable region.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WalPrefix {
    /// The offset after the last of these frames.
    pub end: u64,
    /// The first and last sequence numbers of the batches in the prefix, followed by the (offset,
    /// size) of the first batch frame.
    pub seqnos: Option<(SeqNo, SeqNo, (u64, u64))>,
    /// Whether the prefix ends with the WAL's end frame.
    pub is_ended: bool,
    /// Whether an unreadable region follows the prefix.
    pub is_broken: bool,
}

impl WalPrefix {
    fn add(&mut self, offset: u64, size: u64, content: &WalRecord<'_>) {
        if self.is_broken {
            return;
        }
        self.end = offset + size;
        self.is_ended = matches!(content, WalRecord::End(_));
        if let WalRecord::Batch(BatchPayload { first, .. }, count) = *content {
            let last = SeqNo((first.0 + count).saturating_sub(1));
            let (first, _, place) = self.seqnos.unwrap_or((first, last, (offset, size)));
            self.seqnos = Some((first, last, place));
        }
    }
}

/// Reads a WAL, calling `visit` with each part of it.
pub fn read_wal<E: From<Error>>(
    file: &dyn File,
    expect: &FileExpectation,
    visit: &mut dyn FnMut(WalItem<'_>) -> Result<(), E>,
) -> Result<WalTotals, E> {
    let mut reader = WalReader::begin(file, expect);
    frames::walk(file, FileKind::Wal, expect, &mut |part| {
        let item = reader.decode(part)?;
        visit(item)
    })?;
    Ok(reader.totals)
}

#[derive(Debug)]
pub(super) struct WalReader<'f> {
    path: PathBuf,
    /// The last sequence number so far. The next operation should have the number after it.
    last_seqno: Option<SeqNo>,
    /// Whether an unreadable region or a gap frame was found since the last batch.
    broken: bool,
    /// When the current batches were written, according to the latest time frame (a WAL frame with
    /// timestamps). `None` if a newer time frame may have been lost.
    written: Option<Period>,
    ahead: BatchSearch<'f>,
    pub(super) totals: WalTotals,
}

impl<'f> WalReader<'f> {
    pub(super) fn begin(file: &'f dyn File, expect: &FileExpectation) -> WalReader<'f> {
        let before = |first: SeqNo| SeqNo(first.0.saturating_sub(1));
        WalReader {
            path: file.path().to_owned(),
            last_seqno: expect.first_seqno.map(before),
            broken: false,
            written: None,
            ahead: BatchSearch { file, end: expect.end, id: None, scanner: None, found: None },
            totals: WalTotals::default(),
        }
    }

    /// Discards the cached search for the next batch, because the file may have grown.
    pub(super) fn reset_lookahead(&mut self) {
        self.ahead.scanner = None;
        self.ahead.found = None;
    }

    pub(super) fn decode<'a>(&mut self, part: RawPart<'a>) -> Result<WalItem<'a>> {
        let item = match part {
            RawPart::Header(header) => {
                self.ahead.id = header.id;
                self.totals.prefix.end = HEADER_SIZE as u64;
                WalItem::Header(header)
            }
            RawPart::Frame(RawFrame { offset, size, kind, synced_upto, payload }) => {
                let (content, corruption) = match WalRecord::decode(kind, offset, payload) {
                    Ok(content) => (
                        content,
                        self.check_sequence(&content).map(|why| (Code::RecordOutOfOrder, why)),
                    ),
                    Err(reason) => (WalRecord::Nonsense, Some((Code::RecordUnreadable, reason))),
                };

                self.totals.frames += 1;
                self.totals.promised = self.totals.promised.max(synced_upto);
                self.totals.prefix.add(offset, size, &content);
                self.totals.is_ended = matches!(content, WalRecord::End(_));
                match content {
                    WalRecord::Time(time) => self.written = Some(Period::of_mark(time.time_ms)),
                    WalRecord::Gap(_) | WalRecord::Nonsense => self.written = None,
                    _ => {}
                }

                let mut sides = (None, None);
                let finding = match (corruption, &content) {
                    (Some((code, what)), _) => Some(Finding::new(code, &self.path, what)),
                    (None, WalRecord::Gap(gap)) => {
                        let before = self.last_seqno;
                        let after = self.ahead.next_batch(offset + size)?;
                        sides = (before, after);
                        Some(gap_finding(&self.path, gap, before, after))
                    }
                    (None, _) => None,
                };
                let finding = finding.map(|finding| finding.at(offset, size));

                let written = if kind == FrameKind::Batch { self.written } else { None };
                WalItem::Frame(WalFrame {
                    offset,
                    size,
                    kind,
                    synced_upto,
                    content,
                    written,
                    sides,
                    finding,
                })
            }
            RawPart::Hole(mut hole) => {
                self.broken = true;
                self.totals.prefix.is_broken = true;
                self.written = None;
                self.totals.torn += u64::from(!hole.is_corruption());
                hole.seqno_before = self.last_seqno;
                hole.seqno_after = self.ahead.next_batch(hole.offset + hole.size)?;
                WalItem::Hole(hole)
            }
            RawPart::Unused { offset, size } => WalItem::Unused { offset, size },
        };
        self.totals.corrupt += u64::from(item.finding().is_some_and(Finding::is_corruption));
        Ok(item)
    }

    /// Adds a frame to the totals. Returns an error message if its sequence number does not follow
    /// the earlier frames.
    fn check_sequence(&mut self, content: &WalRecord<'_>) -> Option<String> {
        let WalRecord::Batch(payload, count) = *content else {
            let is_gap = matches!(content, WalRecord::Gap(_));
            self.broken |= is_gap;
            self.totals.gaps += u64::from(is_gap);
            return None;
        };

        let totals = &mut self.totals;
        let first = payload.first;
        let expected = self.last_seqno.map_or(first, |last| last.plus(1));
        let broken = std::mem::take(&mut self.broken);
        // The WAL's first batch may start at a higher sequence number than expected, because an
        // ingest may have used a sequence number in the meantime. For that batch, the skipped
        // numbers count as missing operations only if an unreadable region or a gap frame precedes
        // it. A separate check, which can reread the files, verifies that the WALs and SSTables are
        // consistent.
        let is_placed = totals.batches > 0 || broken;
        let corruption = (first < expected || (first > expected && !broken && is_placed))
            .then(|| format!("it begins with seqno {first}, expected {expected}"));

        totals.batches += 1;
        totals.ops += count;
        if is_placed {
            totals.ops_missing += first.0.saturating_sub(expected.0);
        }
        totals.first_seqno.get_or_insert(first);
        self.last_seqno = Some(SeqNo((first.0 + count).saturating_sub(1)));
        totals.last_seqno = self.last_seqno;
        corruption
    }
}

fn gap_finding(
    path: &Path,
    gap: &GapPayload,
    before: Option<SeqNo>,
    after: Option<SeqNo>,
) -> Finding {
    let what = match gap.size {
        0 => format!("operations were missing at {:#x} of the corrupt WAL", gap.offset),
        size => format!("{size} bytes were left out at {:#x} of the corrupt WAL", gap.offset),
    };
    let why = match (frames::between(before, after), before, after) {
        (Some(missing), Some(before), Some(after)) => {
            format!("between seqno {before} and {after}, {missing} missing")
        }
        (_, Some(before), _) => format!("after seqno {before}"),
        (_, None, Some(after)) => format!("before seqno {after}"),
        _ => String::new(),
    };
    Finding::new(Code::WalGap, path, what).because(why)
}

/// Finds the next batch after a hole (an unreadable region).
///
/// Holes without a batch between them share one search, and all searches share one scanner. So a
/// WAL with a hole after every record is read only one extra time, not once per hole.
#[derive(Debug)]
struct BatchSearch<'f> {
    file: &'f dyn File,
    /// The offset at which recovery ended the WAL, if it did.
    end: Option<u64>,
    id: Option<FileId>,
    scanner: Option<Scanner<'f>>,
    /// The result of the last search: the offset and first sequence number of the next batch.
    found: Option<(u64, Option<SeqNo>)>,
}

impl BatchSearch<'_> {
    /// If the scanner is at least this many bytes before the search offset, creating a new scanner
    /// is faster than advancing it.
    const CATCH_UP_MAX: u64 = 64 << 10;

    /// The first sequence number of the first batch from `offset` on.
    fn next_batch(&mut self, offset: u64) -> Result<Option<SeqNo>> {
        if let Some((upto, found)) = self.found
            && offset <= upto
        {
            return Ok(found);
        }

        let Some(id) = self.id else { return Ok(None) };
        let is_near = |scanner: &Scanner<'_>| {
            offset.checked_sub(scanner.offset()).is_some_and(|gap| gap < Self::CATCH_UP_MAX)
        };
        let mut scanner = match self.scanner.take().filter(is_near) {
            Some(scanner) => scanner,
            None => Scanner::new(self.file, id, offset, self.end)?,
        };

        let mut upto = u64::MAX;
        let mut first = None;
        while let Some(item) = scanner.next()? {
            if let ScanItem::Frame { offset: at, kind: FrameKind::Batch, payload, .. } = item
                && at >= offset
                && let Ok(payload) = BatchPayload::decode(payload)
            {
                upto = at;
                first = Some(payload.first);
                break;
            }
        }

        self.scanner = Some(scanner);
        self.found = Some((upto, first));
        Ok(first)
    }
}
