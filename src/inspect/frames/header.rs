//! Reads the header of a WAL or manifest, with fallbacks for a corrupt header.

use super::{FileExpectation, FileHeader, foreign_mix, of_kind};
use crate::error::{Error, Result};
use crate::format::coding::mix;
use crate::format::frame::{FRAME_ALIGN, FrameKind, MAGIC};
use crate::format::header::{FileKind, HEADER_SIZE, Header, HeaderError};
use crate::format::identity;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::{FileType, identify, with_a_bit_flipped, wrong_kind};
use crate::record::identify::lookalike;
use crate::record::{FileWindow, ScanItem, Scanner};
use crate::types::FileId;
use crate::vfs::File;

/// The search for a whole frame ends after this many bytes, or this many failed attempts. A large file
/// of another kind is therefore refused quickly.
const SEARCH_SIZE_MAX: u64 = 16 << 20;
const ATTEMPTS_MAX: u32 = 256;

/// Reads the header. If it is corrupt, tries to correct a flipped bit or to derive the file id from
/// the frames.
pub(in crate::inspect) fn read_header(
    file: &dyn File,
    kind: FileKind,
    expect: &FileExpectation,
) -> Result<FileHeader> {
    let mut bytes = [0; HEADER_SIZE];
    let read = file.read_at(&mut bytes, 0)?;
    let bytes = &bytes[..read];
    let path = file.path().to_owned();
    let size = file.size()?;

    let (header, corruption) = match Header::decode(bytes, kind) {
        Ok(header) => (Some(header), None),
        Err(_) if lookalike(file)?.is_some() => return Err(wrong_kind(file, kind.name())?),
        Err(HeaderError::Newer(version)) => {
            return Err(Error::Unsupported { path, what: format!("format version {version}") });
        }
        Err(HeaderError::Corrupt(detail)) => {
            let decode = |bytes: &[u8]| Header::decode(bytes, kind).ok();
            let corrected = with_a_bit_flipped(bytes, Header::has_valid_checksum, decode);
            (corrected.map(|(header, _)| header), Some(detail))
        }
        Err(HeaderError::TooShort) if is_truncated_header(bytes, kind) => {
            let detail = format!("the file has {read} bytes, but its header needs {HEADER_SIZE}");
            (None, Some(detail))
        }
        Err(HeaderError::TooShort) => return Err(wrong_kind(file, kind.name())?),
        Err(HeaderError::NotOurs(_)) => {
            if identify(file)? != FileType::Unknown || guess_id(file, kind)?.is_none() {
                return Err(wrong_kind(file, kind.name())?);
            }
            (None, Some(format!("the header is not valid, but {kind} frames follow it")))
        }
    };

    let id = match (header, expect.id) {
        (Some(header), _) => Some(header.id),
        (None, Some(id)) => Some(id),
        (None, None) => guess_id(file, kind)?,
    };

    let corruption = corruption.map(|what| {
        let code = of_kind(kind, Code::WalHeader, Code::ManifestHeader);
        Finding::new(code, &path, what).at(0, size.min(HEADER_SIZE as u64))
    });
    let corruption = corruption.or_else(|| check_expectation(file, kind, header, size, expect));
    Ok(FileHeader { path, kind, size, header, corruption, id })
}

fn check_expectation(
    file: &dyn File,
    kind: FileKind,
    header: Option<Header>,
    size: u64,
    expect: &FileExpectation,
) -> Option<Finding> {
    if let Some(what) =
        header.and_then(|header| identity::header_mismatch(&header, None, expect.id, None))
    {
        let code = of_kind(kind, Code::WalStranger, Code::ManifestStranger);
        return Some(Finding::new(code, file.path(), what).at(0, HEADER_SIZE as u64));
    }
    let code = of_kind(kind, Code::WalCut, Code::ManifestCut);
    let what = identity::too_short(size, expect.size)?;
    Some(Finding::new(code, file.path(), what).at(size, 0))
}

/// Whether a file that is shorter than a header looks like a truncated header, or contains only
/// zeros.
fn is_truncated_header(bytes: &[u8], kind: FileKind) -> bool {
    let magic = kind.magic();
    let common = bytes.len().min(magic.len());
    bytes[..common] == magic[..common] || bytes.iter().all(|&byte| byte == 0)
}

/// Finds an id that verifies the frames of a file whose header is lost.
///
/// Checksums are mixed with 32 bits of the id, and those can be derived from any whole frame. If the
/// first frame is lost too, the next one may be a part of its value. All whole frames must then agree.
fn guess_id(file: &dyn File, kind: FileKind) -> Result<Option<FileId>> {
    let Some((start, id)) = next_whole_frame(file, HEADER_SIZE as u64, file.size()?)? else {
        return Ok(None);
    };
    let mut scanner = Scanner::new(file, id, start, None)?;
    let Some(ScanItem::Frame { kind: found, .. }) = scanner.next()? else { return Ok(None) };
    if (found == FrameKind::Edit) != (kind == FileKind::Manifest) {
        return Ok(None);
    }

    while start > HEADER_SIZE as u64
        && let Some(item) = scanner.next()?
    {
        if let ScanItem::Bad { offset, end, .. } = item
            && next_whole_frame(file, offset, end)?.is_some()
        {
            return Ok(None);
        }
    }
    Ok(Some(id))
}

/// Returns the first frame between two offsets that some id verifies, with that id.
fn next_whole_frame(file: &dyn File, from: u64, end: u64) -> Result<Option<(u64, FileId)>> {
    let mut window = FileWindow::growing(file, end);
    let mut attempts = 0;
    for offset in (from..end.min(from + SEARCH_SIZE_MAX)).step_by(FRAME_ALIGN) {
        if !window.get(offset, FRAME_ALIGN as u64)?.starts_with(&MAGIC) {
            continue;
        }
        if let Some(mixed) = foreign_mix(file, offset, end)? {
            return Ok(Some((offset, FileId(u64::from(mixed ^ mix(FileId(0), offset))))));
        }
        attempts += 1;
        if attempts == ATTEMPTS_MAX {
            break;
        }
    }
    Ok(None)
}
