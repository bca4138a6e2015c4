//! Reads a file of frames from end to end: the common part of WAL and manifest reports.
//!
//! The file is read twice: first for its promises (`synced_upto` in any whole frame, even after a
//! bad place), then part by part, judging each bad place by them. So memory does not grow with the
//! file.
//!
//! A bad place is damage if a promise says that it was synced, if one flipped bit explains it, or
//! if it follows the end of a finished log. Anything else can be left by a crash.

mod header;
mod layout;

use std::path::PathBuf;

use serde::Serialize;

use super::finding::{Code, Finding};
use crate::error::{Error, Result};
use crate::format::coding::{ByteReader, crc32, mix};
use crate::format::frame::{self, FRAME_HEADER_SIZE, FrameKind, MAGIC, TERMINATOR};
use crate::format::header::{FileKind, HEADER_SIZE, Header};
use crate::record::{Item, Scanner};
use crate::types::{FileId, SeqNo};
use crate::vfs::File;

pub(super) use header::read_header;
pub use layout::{layout, region_at, regions_at};

/// How many bad places per file are read again, in case a writer was active there.
const DOUBTS_MAX: u32 = 8;

/// What other files (the manifest) say about a file; by default nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Expect {
    /// Its identity.
    pub id: Option<FileId>,
    /// Its minimum size in bytes.
    pub size: u64,
    /// Everything before this offset was synced.
    pub promised: u64,
    /// Where recovery found its end; bytes after that are dead.
    pub end: Option<u64>,
    /// The sequence number of its first operation.
    pub first_seqno: Option<SeqNo>,
}

/// The start of a report: the file and its header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileHeader {
    /// The path it was opened by.
    pub path: PathBuf,
    /// WAL or manifest.
    pub kind: FileKind,
    /// Size of the file in bytes.
    pub size: u64,
    /// The header; none if it cannot be read even after flipping one bit back.
    pub header: Option<Header>,
    /// What is wrong with it, or with the whole file.
    pub damage: Option<Finding>,
    /// The id for checking frames; without a header, one that works as well.
    pub(super) id: Option<FileId>,
}

/// A place without frames that is more than unused space.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hole {
    /// Where it begins, and a frame should.
    pub offset: u64,
    /// Bytes up to the next frame, or to the last one that is not zero.
    pub size: u64,
    /// What it looks like.
    pub class: HoleClass,
    /// What was found and expected, and whether a crash explains it.
    pub finding: Finding,
    /// The one flipped bit that explains it: (offset in the file, bit).
    pub flipped: Option<(u64, u8)>,
    /// In a log, the last sequence number before it.
    pub seqno_before: Option<SeqNo>,
    /// In a log, the first sequence number after it.
    pub seqno_after: Option<SeqNo>,
}

impl Hole {
    /// Whether no crash explains it.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        self.finding.is_damage()
    }

    /// How many operations are missing here, if the file shows it.
    #[must_use]
    pub fn ops_missing(&self) -> Option<u64> {
        between((self.seqno_before, self.seqno_after))
    }
}

/// The number of operations between two sequence numbers.
pub(super) fn between((before, after): (Option<SeqNo>, Option<SeqNo>)) -> Option<u64> {
    after?.0.checked_sub(before?.0.checked_add(1)?)
}

/// What a [`Hole`] looks like.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum HoleClass {
    /// No whole frame follows it.
    #[strum(to_string = "torn tail")]
    TornTail,
    /// Whole frames follow it.
    #[strum(to_string = "hole")]
    Hole,
    /// It is all zeros, with more after it.
    #[strum(to_string = "zero-filled")]
    ZeroFilled,
    /// A frame with one flipped bit.
    #[strum(to_string = "one flipped bit")]
    FlippedBit,
    /// A whole frame from another file: foreign, or stale.
    #[strum(to_string = "foreign or stale frame")]
    Foreign,
    /// A whole frame from another offset of this file.
    #[strum(to_string = "misplaced frame")]
    Misplaced,
}

/// A part of a log or manifest; together, the parts cover the file.
#[derive(Debug)]
pub enum FilePart<'a, F> {
    /// The file and its header; always first.
    Header(&'a FileHeader),
    /// A whole, intact frame.
    Frame(F),
    /// Bytes that are not a frame.
    Hole(Box<Hole>),
    /// Unused space: zeros up to the end, or what recovery has abandoned.
    Unused {
        /// Where it begins.
        offset: u64,
        /// Its size in bytes.
        size: u64,
    },
}

/// What every kind of frame can report.
pub trait FrameReport {
    /// Its offset and size.
    fn extent(&self) -> (u64, u64);

    /// What is wrong or unusual about its content.
    fn finding(&self) -> Option<&Finding>;
}

impl<F: FrameReport> FilePart<'_, F> {
    /// Its offset and size.
    #[must_use]
    pub fn extent(&self) -> (u64, u64) {
        match self {
            FilePart::Header(header) => (0, header.size.min(HEADER_SIZE as u64)),
            FilePart::Frame(frame) => frame.extent(),
            FilePart::Hole(hole) => (hole.offset, hole.size),
            FilePart::Unused { offset, size } => (*offset, *size),
        }
    }

    /// What is wrong or unusual about this part.
    #[must_use]
    pub fn finding(&self) -> Option<&Finding> {
        match self {
            FilePart::Header(header) => header.damage.as_ref(),
            FilePart::Frame(frame) => frame.finding(),
            FilePart::Hole(hole) => Some(&hole.finding),
            FilePart::Unused { .. } => None,
        }
    }
}

/// A frame whose payload has not been decoded.
#[derive(Debug)]
pub(super) struct RawFrame<'a> {
    pub(super) offset: u64,
    pub(super) size: u64,
    pub(super) kind: FrameKind,
    pub(super) synced_upto: u64,
    pub(super) payload: &'a [u8],
}

impl FrameReport for RawFrame<'_> {
    fn extent(&self) -> (u64, u64) {
        (self.offset, self.size)
    }

    fn finding(&self) -> Option<&Finding> {
        None
    }
}

/// A part of a file as [`walk`] finds it.
pub(super) type Piece<'a> = FilePart<'a, RawFrame<'a>>;

/// Reads a whole file, part by part.
pub(super) fn walk<E: From<Error>>(
    file: &dyn File,
    kind: FileKind,
    expect: &Expect,
    visit: &mut dyn FnMut(Piece<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let header = read_header(file, kind, expect)?;
    visit(Piece::Header(&header))?;
    let start = HEADER_SIZE as u64;
    let end = header.size.min(expect.end.unwrap_or(u64::MAX).max(start));
    match header.id {
        Some(id) => FrameWalk::begin(file, kind, id, (start, end), expect)?.run(start, visit)?,
        None if end > start => {
            let what = "no frame can be verified without the file's id";
            let hole = hole(file, kind, HoleClass::Hole, (start, end - start), what);
            visit(Piece::Hole(Box::new(hole)))?;
        }
        None => {}
    }
    if header.size > end {
        visit(Piece::Unused { offset: end, size: header.size - end })?;
    }
    Ok(())
}

/// Reads the rest of a file from `offset` on, where a frame ended.
pub(super) fn walk_from<E: From<Error>>(
    file: &dyn File,
    kind: FileKind,
    id: FileId,
    offset: u64,
    visit: &mut dyn FnMut(Piece<'_>) -> Result<(), E>,
) -> Result<(), E> {
    // A frame promises nothing beyond its own start.
    let extent = (offset, file.size()?);
    FrameWalk::begin(file, kind, id, extent, &Expect::default())?.run(offset, visit)
}

/// Builds a hole, as damage.
pub(super) fn hole(
    file: &dyn File,
    kind: FileKind,
    class: HoleClass,
    (offset, size): (u64, u64),
    what: impl Into<String>,
) -> Hole {
    let finding = Finding::new(code(kind, class), file.path(), what).at(offset, size);
    Hole { offset, size, class, finding, flipped: None, seqno_before: None, seqno_after: None }
}

fn code(kind: FileKind, class: HoleClass) -> Code {
    let (log, manifest) = match class {
        HoleClass::TornTail => (Code::LogCut, Code::ManifestCut),
        HoleClass::Hole => (Code::LogHole, Code::ManifestHole),
        HoleClass::ZeroFilled => (Code::LogZeros, Code::ManifestZeros),
        HoleClass::FlippedBit => (Code::LogFlip, Code::ManifestFlip),
        HoleClass::Foreign => (Code::LogForeign, Code::ManifestForeign),
        HoleClass::Misplaced => (Code::LogMisplaced, Code::ManifestMisplaced),
    };
    of_kind(kind, log, manifest)
}

pub(super) fn of_kind(kind: FileKind, log: Code, manifest: Code) -> Code {
    match kind {
        FileKind::Wal => log,
        FileKind::Manifest => manifest,
    }
}

/// The second pass.
struct FrameWalk<'f> {
    file: &'f dyn File,
    kind: FileKind,
    id: FileId,
    /// Where to treat the file as ended.
    end: u64,
    settled: bool,
    /// Everything before this offset was synced.
    promised: u64,
    /// The last frame marks the end of the log.
    finished: bool,
}

impl<'f> FrameWalk<'f> {
    fn begin(
        file: &'f dyn File,
        kind: FileKind,
        id: FileId,
        (start, end): (u64, u64),
        expect: &Expect,
    ) -> Result<FrameWalk<'f>> {
        let mut promised = expect.promised.min(end);
        let mut scanner = Scanner::new(file, id, start, Some(end))?;
        while let Some(item) = scanner.next()? {
            if let Item::Frame { synced_upto, .. } = item {
                promised = promised.max(synced_upto);
            }
        }
        let settled = expect.end.is_some();
        Ok(FrameWalk { file, kind, id, end, settled, promised, finished: false })
    }

    fn run<E: From<Error>>(
        mut self,
        start: u64,
        visit: &mut dyn FnMut(Piece<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut scanner = self.scanner(start)?;
        let mut doubts = DOUBTS_MAX;
        loop {
            let at = scanner.offset();
            let bad = match scanner.next()? {
                None => return Ok(()),
                Some(Item::Frame { offset, kind, synced_upto, payload, size }) => {
                    self.finished = kind == FrameKind::End;
                    visit(Piece::Frame(RawFrame { offset, size, kind, synced_upto, payload }))?;
                    continue;
                }
                Some(Item::Zeros { offset, end }) => {
                    visit(self.zeros(offset, end))?;
                    continue;
                }
                Some(bad @ Item::Bad { .. }) => bad,
            };
            if doubts > 0 {
                // A writer may have been in the middle of it; damage is still there at a second look.
                doubts -= 1;
                if !matches!(self.scanner(at)?.next()?, Some(Item::Bad { .. })) {
                    scanner = self.scanner(at)?;
                    continue;
                }
            }
            let Some(hole) = self.hole(bad)? else { continue };
            let offset = hole.offset + hole.size;
            visit(Piece::Hole(Box::new(hole)))?;
            if scanner.offset() > offset {
                visit(Piece::Unused { offset, size: scanner.offset() - offset })?;
            }
        }
    }

    fn scanner(&self, from: u64) -> Result<Scanner<'f>> {
        Scanner::new(self.file, self.id, from, Some(self.end))
    }

    /// Zeros up to the end: unused, unless a promise reaches further.
    fn zeros(&self, offset: u64, end: u64) -> Piece<'static> {
        if self.promised <= offset && !self.settled {
            return Piece::Unused { offset, size: end - offset };
        }
        let end_of = if self.settled { "its recovered end" } else { "the end of what was synced" };
        let mut hole =
            hole(self.file, self.kind, HoleClass::ZeroFilled, (offset, end - offset), "zeros");
        let upto = if self.settled { self.end } else { self.promised };
        hole.finding.why = format!("{end_of} is {upto:#x}");
        Piece::Hole(Box::new(hole))
    }

    /// Classifies a bad place, which ends at its last non-zero byte if nothing follows.
    fn hole(&mut self, bad: Item<'_>) -> Result<Option<Hole>> {
        let Item::Bad { offset, end, data_end, detail, flipped } = bad else { return Ok(None) };
        let is_last = end >= self.end;
        let class = if flipped.is_some() {
            HoleClass::FlippedBit
        } else if data_end <= offset {
            HoleClass::ZeroFilled
        } else if let Some(mixed) = foreign_mix(self.file, offset, end)? {
            // For a frame of this file, the mix reveals its own offset; for another file's, it is random.
            let own_offset = u64::from(mixed ^ mix(self.id, 0));
            let is_own = own_offset < self.end && own_offset >= HEADER_SIZE as u64;
            if is_own { HoleClass::Misplaced } else { HoleClass::Foreign }
        } else if is_last {
            HoleClass::TornTail
        } else {
            HoleClass::Hole
        };
        let mut why = Vec::new();
        if self.promised > offset {
            why.push(format!("everything before {:#x} was synced", self.promised));
        }
        if flipped.is_some() {
            why.push("a crash flips no bits".to_owned());
        }
        if self.finished {
            why.push("it lies after the end of a finished log".to_owned());
        }
        if self.settled {
            why.push(format!("recovery found the log whole up to {:#x}", self.end));
        }
        let end = if is_last { data_end.max(offset) } else { end };
        let mut hole = hole(self.file, self.kind, class, (offset, end - offset), detail);
        hole.flipped = flipped;
        if why.is_empty() {
            hole.finding.code = of_kind(self.kind, Code::LogTorn, Code::ManifestTorn);
            why.push("nobody promised that it was synced: a crash may leave this".to_owned());
        }
        hole.finding.why = why.join("; ");
        self.finished = false;
        Ok(Some(hole))
    }
}

/// How many bytes of a frame header its checksum covers.
const CHECKED_SIZE: usize = FRAME_HEADER_SIZE - 4;

/// How much of a payload is read at a time, since its recorded size cannot be trusted.
const CHUNK_SIZE: usize = 64 << 10;

/// The value mixed into the checksums of the frame at `offset`, if the frame is whole and ends by `end`.
///
/// It is derived from the header's own checksum, so any header fits; the proof is that the
/// payload's checksum was mixed with the same value. Callers that try one bad place after another
/// must pass its end, or a large size in each would make them read the file again and again.
pub(super) fn foreign_mix(file: &dyn File, offset: u64, end: u64) -> Result<Option<u32>> {
    let mut bytes = [0; FRAME_HEADER_SIZE];
    let read = file.read_at(&mut bytes, offset)?;
    if read < bytes.len() || !bytes.starts_with(&MAGIC) {
        return Ok(None);
    }
    let mut stored = ByteReader::new(&bytes[CHECKED_SIZE - 4..]);
    let (payload_crc, header_crc) =
        (stored.u32().unwrap_or_default(), stored.u32().unwrap_or_default());
    let mixed = crc32(&[&bytes[..CHECKED_SIZE]]) ^ header_crc;
    // An id that produces this mix at this offset.
    let id = FileId(u64::from(mixed ^ mix(FileId(0), offset)));
    let Some(head) = frame::head(&bytes, id, offset) else { return Ok(None) };
    let frame_end = offset.saturating_add(head.size() as u64);
    let payload = offset + FRAME_HEADER_SIZE as u64;
    let payload_end = payload + head.payload_size as u64;
    if frame_end > end || crc_of(file, payload, payload_end)? != Some(payload_crc ^ mixed) {
        return Ok(None);
    }
    let mut last = [0; frame::FRAME_ALIGN];
    let last = &mut last[..(frame_end - payload_end) as usize];
    let read = file.read_at(last, payload_end)?;
    let is_whole = read == last.len() && last.iter().all(|&byte| byte == TERMINATOR);
    Ok(is_whole.then_some(mixed))
}

/// The checksum of a part of a file; none if the file ends before that.
fn crc_of(file: &dyn File, mut from: u64, to: u64) -> Result<Option<u32>> {
    let mut buffer = vec![0; (to - from).min(CHUNK_SIZE as u64) as usize];
    let mut hasher = crc32fast::Hasher::new();
    while from < to {
        let size = (to - from).min(buffer.len() as u64) as usize;
        let read = file.read_at(&mut buffer[..size], from)?;
        if read < size {
            return Ok(None);
        }
        hasher.update(&buffer[..size]);
        from += size as u64;
    }
    Ok(Some(hasher.finalize()))
}
