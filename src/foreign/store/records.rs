//! Reads the records of a foreign WAL or manifest, and continues past corruption. After a bad
//! fragment, it searches for the next offset with a valid header and checksum.
//!
//! If a WAL's fragments carry its log number, the file may be recycled: the WAL's records may be
//! followed by the remains of an older WAL. In such a file, bad bytes are reported as corruption
//! only if they cannot be such remains.
//!
//! A running engine overwrites a recycled or preallocated file in place, which can imitate corruption
//! in two ways. Both are ruled out before corruption is reported:
//!
//! - The writer overtakes the scan, which then sees old bytes followed by new records. The scan ends
//!   at the old bytes, so it returns the WAL as it was at that moment.
//! - The engine renames the open file and reuses it for a newer WAL. That is [`Error::Moved`].

use std::ops::Range;

use super::{ForeignNotes, finding, none_if_malformed};
use crate::error::{Error, Result};
use crate::foreign::format::content::ForeignDecodeError;
use crate::foreign::format::dialect::Dialect;
use crate::foreign::format::record::{self, BLOCK_SIZE, HEADER_SIZE, PieceRole, RecordPiece};
use crate::foreign::format::table::SIZE_MAX;
use crate::foreign::format::table::unpack::Unpacker;
use crate::inspect::bytes::ByteUse;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::frames::{Hole, HoleClass};
use crate::vfs::File;

/// The maximum number of findings per file. One more finding summarises the rest.
const FINDINGS_MAX: usize = 10_000;

/// The maximum number of unsuccessful searches for a flipped bit in one block.
const SEARCHES_MAX: usize = 16;

/// Describes a WAL or manifest, so that its records can be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordFile {
    /// The engine that wrote the file.
    pub dialect: Dialect,
    /// True for a WAL, false for a manifest.
    pub is_wal: bool,
    /// The WAL's number. If it is unknown, the number in the first fragment is used.
    pub number: Option<u64>,
}

/// An intact record.
#[derive(Clone, Copy, Debug)]
pub struct ForeignRecord<'a> {
    /// The record's content, decompressed.
    pub bytes: &'a [u8],
    /// The offset of the record's first fragment.
    pub offset: u64,
    /// The record's size in the file, including the fragment headers. The content may be larger if
    /// it is compressed.
    pub size: u64,
    /// Whether the engine would skip this record. After corruption, LevelDB skips the rest of the
    /// block, and the other engines skip the rest of the file.
    pub is_skipped: bool,
    /// The low 32 bits of the WAL's number, if the fragments carry it.
    pub wal: Option<u32>,
}

/// A part of a WAL or manifest.
#[derive(Debug)]
pub enum ForeignPart<'a> {
    /// A batch or an edit.
    Record(ForeignRecord<'a>),
    /// A control record, which describes the WAL itself.
    Remark(PieceRole, ForeignRecord<'a>),
    /// Bytes that are not a valid record. Also reports a fragment with a flipped bit, just before
    /// the corrected record.
    Hole(Box<Hole>),
    /// The remains of an older WAL in a recycled file: offset, size, and the older WAL's number if
    /// a whole fragment is left.
    Remains(u64, u64, Option<u32>),
    /// Trailing zeros, as (offset, size).
    Unused(u64, u64),
}

impl RecordFile {
    pub(super) fn wal(dialect: Dialect, number: u64) -> RecordFile {
        RecordFile { dialect, is_wal: true, number: Some(number) }
    }

    pub(super) fn manifest(dialect: Dialect) -> RecordFile {
        RecordFile { dialect, is_wal: false, number: None }
    }

    /// The finding for a record that is intact but malformed.
    #[must_use]
    pub fn unreadable(self, file: &dyn File, record: &ForeignRecord<'_>) -> Finding {
        let code = if self.is_wal { Code::RecordUnreadable } else { Code::EditUnreadable };
        let what = "an intact record has invalid content";
        finding(code, file.path(), what).at(record.offset, record.size)
    }

    /// Visits the parts in the first `size` bytes of the file, in their order.
    ///
    /// # Errors
    /// The errors of `visit`; [`Error::Unsupported`]; [`Error::Io`]; [`Error::Moved`] if a running
    /// engine has reused the file for a newer WAL.
    pub fn walk<E: From<Error>>(
        self,
        file: &dyn File,
        size: u64,
        visit: &mut dyn FnMut(ForeignPart<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let wal = self.number.map(|number| number as u32);
        let at = WalkState { wal, header: HEADER_SIZE, ..WalkState::default() };
        let mut walk = RecordWalk { file, source: self, size, visit, at };
        for start in (0..size).step_by(BLOCK_SIZE) {
            walk.block(start)?;
            if walk.at.is_overtaken {
                return Ok(());
            }
        }
        walk.end()
    }
}

/// Visits each intact record. All bytes outside the records that `visit` accepts are counted as
/// overhead in `notes`.
pub(super) fn read(
    file: &dyn File,
    source: RecordFile,
    notes: &mut ForeignNotes,
    visit: &mut dyn FnMut(ForeignRecord<'_>) -> Result<(), ForeignDecodeError>,
) -> Result<()> {
    let size = file.size()?;
    let limit = notes.findings.len() + FINDINGS_MAX;
    let mut counted = 0;
    source.walk::<Error>(file, size, &mut |part| {
        let (what, size, found) = match part {
            ForeignPart::Record(record) if none_if_malformed(file, visit(record))?.is_some() => {
                counted += record.size;
                return Ok(());
            }
            ForeignPart::Record(record) => {
                (ByteUse::Corrupt, record.size, Some(source.unreadable(file, &record)))
            }
            ForeignPart::Remark(..) => return Ok(()),
            ForeignPart::Hole(hole) => match hole.class {
                HoleClass::FlippedBit => (ByteUse::Corrupt, 0, Some(hole.finding)),
                HoleClass::TornTail => (ByteUse::WalDead, hole.size, Some(hole.finding)),
                _ => (ByteUse::Corrupt, hole.size, Some(hole.finding)),
            },
            ForeignPart::Remains(_, size, _) => (ByteUse::WalDead, size, None),
            ForeignPart::Unused(_, size) => (ByteUse::WalUnused, size, None),
        };

        counted += size;
        notes.overhead.add(what, size, 0);
        match found {
            Some(found) if notes.findings.len() < limit => notes.findings.push(found),
            Some(Finding { code, offset, .. }) if notes.findings.len() == limit => {
                let what = "too many problems to list from this offset on";
                notes.findings.push(Finding { offset, ..finding(code, file.path(), what) });
            }
            _ => {}
        }
        Ok(())
    })?;

    notes.overhead.add(ByteUse::WalOverhead, size - counted, 0);
    Ok(())
}

struct RecordWalk<'w, E> {
    file: &'w dyn File,
    source: RecordFile,
    size: u64,
    visit: &'w mut dyn FnMut(ForeignPart<'_>) -> Result<(), E>,
    at: WalkState,
}

/// The state of a scan over a file's records.
#[derive(Default)]
struct WalkState {
    wal: Option<u32>,
    /// The size of the largest fragment header seen so far. A header larger than LevelDB's means
    /// that the file may be a recycled WAL.
    header: usize,
    /// Whether the records carry no log number. If so, bytes that look like a fragment with a log
    /// number are just part of a user's value.
    is_plain: bool,
    is_compressed: bool,
    is_skipped: bool,
    /// The end offset of the last complete record.
    done: u64,
    /// The end offset of the data, excluding preallocated zeros.
    used: u64,
    /// The end offset of this WAL's own data, excluding the remains of an older WAL in a recycled
    /// file.
    own: u64,
    /// The most severe anomaly since the last complete record.
    anomaly: WalkAnomaly,
    /// The first offset since the last complete record at which a fragment of this WAL was expected
    /// but not found.
    gap: Option<u64>,
    /// Whether a running writer has filled `gap` since it was read, which ends the scan.
    is_overtaken: bool,
    /// Whether a fragment of a newer WAL was seen.
    has_newer: bool,
    /// The log number in the first fragment of an older WAL that was seen since the last complete
    /// record.
    older: Option<u32>,
    /// The record being assembled.
    begun: Option<BegunRecord>,
    /// The content of the record being assembled.
    bytes: Vec<u8>,
    /// The bit flips that were corrected in the record being assembled.
    flips: Vec<Hole>,
    has_record: bool,
    unpacker: Unpacker,
    unpacked: Vec<u8>,
}

#[derive(Clone, Copy)]
struct BegunRecord {
    offset: u64,
    /// Whether the engine would skip the record.
    is_skipped: bool,
}

/// An intact fragment of a record.
#[derive(Clone, Copy)]
struct Fragment<'a> {
    offset: u64,
    role: PieceRole,
    /// The size of the fragment's header.
    header: usize,
    wal: Option<u32>,
    data: &'a [u8],
}

impl WalkState {
    /// The log number that this WAL's fragments carry, if they carry any.
    fn own_wal(&self) -> Option<u32> {
        if self.header > HEADER_SIZE { self.wal } else { None }
    }

    /// Records that no intact fragment of this WAL follows the fragment that ends at `end`.
    fn note_gap(&mut self, end: u64) {
        let next_block = end.next_multiple_of(BLOCK_SIZE as u64);
        let header_fits = next_block - end >= self.header as u64;
        self.gap.get_or_insert(if header_fits { end } else { next_block });
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum WalkAnomaly {
    #[default]
    None,
    /// The file ends inside a fragment.
    Truncated,
    /// Bytes that are not a fragment of this WAL.
    Invalid,
    /// Corruption that neither a crash nor an older WAL explains.
    Corruption,
}

impl<E: From<Error>> RecordWalk<'_, E> {
    fn block(&mut self, start: u64) -> Result<(), E> {
        let mut block = super::read(self.file, start, (self.size - start).min(BLOCK_SIZE as u64))?;
        let filled = block.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        self.at.is_skipped &= self.source.dialect != Dialect::LevelDb;

        // `is_due` is true if a fragment must start at `at`, and false while searching for the next
        // fragment.
        let mut is_due = true;
        let mut at = 0;
        let mut searches = 0;
        while at < filled && at + self.at.header <= BLOCK_SIZE && !self.at.is_overtaken {
            let offset = start + at as u64;
            let rest = &mut block[at..];
            let found = if is_due { record::any_piece(rest) } else { record::piece(rest) };
            if let RecordPiece::Intact { role, header, wal, data } = found {
                self.add_fragment(Fragment { offset, role, header, wal, data }, None)?;
                at += header + data.len();
                is_due = true;
                continue;
            }

            if is_due {
                is_due = false;
                let is_truncated =
                    matches!(found, RecordPiece::Cut(size) if at + size <= BLOCK_SIZE);
                if searches < SEARCHES_MAX
                    && let Some((byte, bit)) = record::repair_bit_flip(rest)
                    && let RecordPiece::Intact { role, header, wal, data } = record::piece(rest)
                {
                    let flipped = Some((offset + byte as u64, bit));
                    self.add_fragment(Fragment { offset, role, header, wal, data }, flipped)?;
                    at += header + data.len();
                    is_due = true;
                    continue;
                }
                searches += 1;
                self.note_bad_fragment(offset, rest, is_truncated, start + filled as u64);
            }
            at += 1;
        }
        Ok(())
    }

    /// Records that there is no valid fragment at an offset where one must start. The block
    /// contains only zeros from `filled` on.
    fn note_bad_fragment(&mut self, offset: u64, rest: &[u8], is_truncated: bool, filled: u64) {
        let at = &mut self.at;
        at.note_gap(at.used);

        let claimed = at.wal.and_then(|wal| record::claimed_size(rest, wal));
        let end = claimed.map(|size| offset + (at.header + size) as u64);
        let anomaly = match end {
            _ if is_truncated => WalkAnomaly::Truncated,
            // The next two cases cannot be the remains of an older WAL in a recycled file. In the
            // first case, an older WAL would have left data after this fragment. In the second, it
            // would have left a fragment at the start of the block.
            Some(end) if end == self.size => WalkAnomaly::Corruption,
            None if at.older.is_none() && offset.is_multiple_of(BLOCK_SIZE as u64) => {
                WalkAnomaly::Corruption
            }
            _ => WalkAnomaly::Invalid,
        };

        if end.is_some() || anomaly == WalkAnomaly::Corruption {
            at.own = end.unwrap_or(filled).min(filled);
        }
        at.anomaly = at.anomaly.max(anomaly);
        at.used = filled;
        at.begun = None;
        at.is_skipped = true;
    }

    fn add_fragment(
        &mut self,
        fragment: Fragment<'_>,
        flipped: Option<(u64, u8)>,
    ) -> Result<(), E> {
        let Fragment { offset, role, header, wal, data } = fragment;
        let part = if let PieceRole::Part { is_first, is_last } = role {
            Some((is_first, is_last))
        } else {
            None
        };
        if self.source.dialect == Dialect::LevelDb && (part.is_none() || wal.is_some()) {
            return self.unsupported("a RocksDB or Pebble record".into());
        }

        let at = &mut self.at;
        let size = header + data.len();
        if !at.is_plain {
            at.wal = at.wal.or(wal);
            at.header = at.header.max(header);
            at.is_plain = part.is_some() && at.header == HEADER_SIZE;
        }

        // The most padding that can precede this fragment. A control record cannot be split, so it
        // moves to the next block if it does not fit.
        let padding = at.header.max(if part.is_some() { 0 } else { size }) as u64;
        let follows = at.used == offset
            || (offset.is_multiple_of(BLOCK_SIZE as u64) && offset - at.used < padding);
        if !follows || flipped.is_some() || wal != at.own_wal() {
            at.note_gap(at.used);
        }
        at.used = offset + size as u64;

        // The fragment belongs to another WAL that used the same file.
        if wal != at.own_wal() {
            at.has_newer |= wal > at.wal;
            at.anomaly = at.anomaly.max(WalkAnomaly::Invalid);
            at.older = at.older.or(wal);
            at.begun = None;
            at.is_skipped = true;
            return Ok(());
        }

        let (is_first, is_last) = part.unwrap_or((true, true));
        // Early versions of LevelDB could leave an empty first fragment before a record.
        let is_lost =
            if is_first { at.begun.is_some() && !at.bytes.is_empty() } else { at.begun.is_none() };
        if is_lost || !follows || (at.anomaly > WalkAnomaly::None && is_first) {
            at.anomaly = WalkAnomaly::Corruption;
            at.begun = None;
            at.is_skipped |= self.source.dialect != Dialect::LevelDb;
        }
        at.own = at.used;

        if is_first {
            at.bytes.clear();
            at.flips.clear();
            at.begun = Some(BegunRecord { offset, is_skipped: at.is_skipped });
        } else if at.begun.is_none() {
            return Ok(());
        } else if at.bytes.len() > SIZE_MAX {
            return self.unsupported(format!("a record of more than {} MiB", SIZE_MAX >> 20));
        }
        at.bytes.extend_from_slice(data);
        if flipped.is_some() {
            let hole = self.hole(HoleClass::FlippedBit, offset..self.at.used, flipped);
            self.at.flips.push(hole);
        }

        if is_last && let Some(begun) = self.at.begun.take() {
            self.finish_record(role, begun)?;
        }
        Ok(())
    }

    /// Visits the record that was just completed, after reporting any corruption before it or
    /// inside it.
    fn finish_record(&mut self, role: PieceRole, begun: BegunRecord) -> Result<(), E> {
        let BegunRecord { offset, is_skipped } = begun;
        if self.is_overtaken()? {
            self.at.is_overtaken = true;
            return Ok(());
        }

        let is_after_corruption = std::mem::take(&mut self.at.anomaly) > WalkAnomaly::None;
        if is_after_corruption {
            self.report(HoleClass::Hole, self.at.done..offset)?;
        }
        let RecordWalk { file, source, visit, at, .. } = self;
        for hole in at.flips.drain(..) {
            visit(ForeignPart::Hole(Box::new(hole)))?;
        }

        let is_first = !std::mem::replace(&mut at.has_record, true);
        at.done = at.used;
        at.older = None;
        let wal = at.own_wal();
        let record =
            ForeignRecord { bytes: &at.bytes, offset, size: at.used - offset, is_skipped, wal };

        match role {
            PieceRole::Part { .. } => {
                // After corruption, try decompressing the first record anyway: the control record
                // that enables compression may have been lost.
                let may_be_packed =
                    is_first && is_after_corruption && source.dialect == Dialect::RocksDb;
                let is_unpacked = (at.is_compressed || may_be_packed)
                    && at.unpacker.zstd(record.bytes, &mut at.unpacked).is_some();
                at.is_compressed |= is_unpacked;
                let bytes = if is_unpacked {
                    &at.unpacked
                } else if at.is_compressed {
                    // Decompression failed. An empty batch is invalid, so the visitor treats it as
                    // malformed.
                    &[][..]
                } else {
                    record.bytes
                };
                return visit(ForeignPart::Record(ForeignRecord { bytes, ..record }));
            }
            PieceRole::Compression => {
                at.is_compressed =
                    none_if_malformed(*file, record::is_packed(record.bytes))?.unwrap_or(true)
            }
            PieceRole::Unknown(kind @ ..128) => {
                return self.unsupported(format!("a record of type {kind}"));
            }
            _ => {}
        }
        visit(ForeignPart::Remark(role, record))
    }

    fn end(mut self) -> Result<(), E> {
        let WalkState { done, used, own, anomaly, older, header, .. } = self.at;
        let (own, is_corrupt) = match header {
            HEADER_SIZE => (used, anomaly > WalkAnomaly::Truncated),
            _ => (own.clamp(done, used), anomaly == WalkAnomaly::Corruption),
        };
        if (is_corrupt || self.at.has_newer) && self.is_overtaken()? {
            return Ok(());
        }

        if own > done {
            let class = if is_corrupt { HoleClass::Hole } else { HoleClass::TornTail };
            self.report(class, done..own)?;
        }
        if used > own {
            (self.visit)(ForeignPart::Remains(own, used - own, older))?;
        }
        if self.size > used {
            (self.visit)(ForeignPart::Unused(used, self.size - used))?;
        }
        Ok(())
    }

    /// Reads the pending gap again, and returns whether it now holds a fragment of this WAL.
    ///
    /// # Errors
    /// [`Error::Moved`] if the file may have been reused for a newer WAL.
    fn is_overtaken(&mut self) -> Result<bool> {
        let Some(offset) = self.at.gap.take() else { return Ok(false) };
        let header = super::read(self.file, offset, HEADER_SIZE as u64)?;
        let size = record::claimed_header(&header).map_or(0, |it| it.fragment_size as u64);
        let room = BLOCK_SIZE as u64 - offset % BLOCK_SIZE as u64;
        let bytes = super::read(self.file, offset, size.min(room))?;
        let own = self.at.own_wal();
        if matches!(record::piece(&bytes), RecordPiece::Intact { wal, .. } if wal == own) {
            return Ok(true);
        }
        if own.is_some() && !self.file.is_in_place()? {
            return Err(Error::Moved { path: self.file.path().to_owned() });
        }
        Ok(false)
    }

    fn report(&mut self, class: HoleClass, extent: Range<u64>) -> Result<(), E> {
        let hole = Box::new(self.hole(class, extent, None));
        (self.visit)(ForeignPart::Hole(hole))
    }

    fn hole(&self, class: HoleClass, extent: Range<u64>, flipped: Option<(u64, u8)>) -> Hole {
        let ([manifest_code, wal_code], what) = match class {
            HoleClass::FlippedBit => ([Code::ManifestFlip, Code::WalFlip], "checksum mismatch"),
            HoleClass::TornTail => {
                ([Code::ManifestTorn, Code::WalTorn], "it ends inside a record, as after a crash")
            }
            _ => ([Code::ManifestHole, Code::WalHole], "no intact record at this offset"),
        };
        let why = flipped.map_or(String::new(), |(offset, bit)| {
            format!("one flipped bit explains it (bit {bit} at {offset:#x}), so nothing is lost; test the memory and the disk")
        });

        let code = if self.source.is_wal { wal_code } else { manifest_code };
        let offset = extent.start;
        let size = extent.end - offset;
        let finding = finding(code, self.file.path(), what).at(offset, size).because(why);
        Hole { offset, size, class, finding, flipped, seqno_before: None, seqno_after: None }
    }

    fn unsupported(&self, what: String) -> Result<(), E> {
        Err(Error::Unsupported { path: self.file.path().into(), what }.into())
    }
}
