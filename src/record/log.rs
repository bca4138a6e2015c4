//! Scans a WAL or manifest for recovery.

#[cfg(test)]
mod tests;

use super::reader::{ScanItem, Scanner};
use super::window::FileWindow;
use crate::error::{Error, Result};
use crate::format::frame::{self, ClosePayload, FRAME_HEADER_SIZE, FrameKind, WalRecord};
use crate::format::header::{FileKind, HEADER_SIZE, Header, HeaderError};
use crate::types::{FileId, FileNumber};
use crate::vfs::File;

/// The result of scanning a WAL or manifest. The caller decides whether a bad region is a torn tail
/// or corruption.
///
/// The *gapless prefix* consists of the frames from the header up to the first bytes that are not a
/// valid frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogScan {
    /// The file's header.
    pub header: Header,
    /// Size of the whole file, in bytes.
    pub size: u64,
    /// The offset after the last frame of the gapless prefix.
    pub valid_end: u64,
    /// Number of frames in the gapless prefix.
    pub records: u64,
    /// The largest synced offset of this file that any of its intact frames records. Frames after a
    /// bad region count too.
    pub promised: u64,
    /// The newest manifest that any sync mark frame or close frame names, and the largest synced
    /// offset that these frames record for that manifest.
    pub manifest_promise: Option<(FileNumber, u64)>,
    /// The payload of the close frames, if the file was closed cleanly: its valid frames end with
    /// an intact pair of close frames, and only zeros follow.
    pub closed: Option<ClosePayload>,
    /// Whether the gapless prefix ends with an end frame.
    pub ended: bool,
    /// The first region that is neither valid frames nor trailing zeros.
    pub first_bad: Option<BadRegion>,
}

/// The first unreadable region of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadRegion {
    /// The offset of the region, where a frame should begin.
    pub offset: u64,
    /// What was found and what was expected.
    pub detail: String,
    /// The single flipped bit that explains the error, if any: (offset in the file, bit).
    pub flipped: Option<(u64, u8)>,
    /// Number of intact frames after the region.
    pub frames_after: u64,
    /// Number of bytes from `offset` up to the last nonzero byte, including any intact frames after
    /// the region.
    pub bytes: u64,
}

impl LogScan {
    /// Whether the file has any intact frame, even after a bad region.
    pub(crate) fn has_frames(&self) -> bool {
        self.valid_end > HEADER_SIZE as u64
            || self.first_bad.as_ref().is_some_and(|bad| bad.frames_after > 0)
    }
}

/// Callback of [`scan_log`] for each frame of the gapless prefix: offset, kind, payload.
pub type OnFrame<'a> = dyn FnMut(u64, FrameKind, &[u8]) -> Result<()> + 'a;

/// Scans a whole file after its header, and passes the frames of the gapless prefix to `on_frame`.
///
/// `limit` is the logical end of the file, if it is known to end earlier.
///
/// # Errors
/// Any error from reading the file or from `on_frame`, and [`Error::Corruption`] for an intact
/// frame with invalid content.
pub fn scan_log(
    file: &dyn File,
    header: &Header,
    limit: Option<u64>,
    on_frame: &mut OnFrame<'_>,
) -> Result<LogScan> {
    let start = HEADER_SIZE as u64;
    let mut scan = LogScan {
        header: *header,
        size: file.size()?,
        valid_end: start,
        records: 0,
        promised: 0,
        manifest_promise: None,
        closed: None,
        ended: false,
        first_bad: None,
    };

    // The previous frame, if it is the first of a pair of close frames.
    let mut half_closed = None;
    let end = scan.size.min(limit.unwrap_or(u64::MAX));
    let mut scanner = Scanner::between(file, header.id, start, end);
    while let Some(item) = scanner.next()? {
        match item {
            ScanItem::Frame { offset, kind, synced_upto, payload, size } => {
                // Decode all frames except batches, edits and gaps, which are left to `on_frame`.
                let record = match kind {
                    FrameKind::Batch | FrameKind::Edit | FrameKind::Gap => None,
                    _ => {
                        let decoded = WalRecord::decode(kind, offset, payload);
                        Some(decoded.map_err(|why| Error::corruption(file.path(), offset, why))?)
                    }
                };

                // A frame after a bad region is not replayed, but its synced offsets count.
                let manifest_promise = record.and_then(|record| record.manifest_promise());
                scan.promised = scan.promised.max(synced_upto);
                scan.manifest_promise = scan.manifest_promise.max(manifest_promise);
                if let Some(bad) = &mut scan.first_bad {
                    bad.frames_after += 1;
                    bad.bytes = offset + size - bad.offset;
                    continue;
                }

                on_frame(offset, kind, payload)?;
                scan.records += 1;
                scan.valid_end = offset + size;
                scan.ended = kind == FrameKind::End;

                let first_half = half_closed.take();
                scan.closed = None;
                if let Some(WalRecord::Close(close)) = record {
                    if close.wal_end == offset {
                        half_closed = Some(close);
                    } else if first_half == Some(close) {
                        // The second close frame must have the same payload as the first. Equal
                        // payloads have the same `wal_end`, which proves that this frame directly
                        // follows the first.
                        scan.closed = Some(close);
                    }
                }
            }
            ScanItem::Bad { offset, data_end, detail, flipped, .. } => {
                let bytes = data_end - offset;
                match &mut scan.first_bad {
                    Some(bad) => bad.bytes = bad.bytes.max(data_end - bad.offset),
                    None => {
                        scan.first_bad =
                            Some(BadRegion { offset, detail, flipped, frames_after: 0, bytes });
                    }
                }
            }
            ScanItem::Zeros { .. } => {}
        }
    }

    if scan.first_bad.is_some() {
        scan.closed = None;
    }
    Ok(scan)
}

/// Reads and checks the header of a file.
///
/// # Errors
/// [`Error::Corruption`] if the header is corrupt or incomplete, [`Error::NotOurs`] if the file is
/// of another kind or not a BeachDB file, [`Error::Unsupported`] if it has a later format version,
/// and any error from reading the file.
pub fn read_header(file: &dyn File, kind: FileKind) -> Result<Header> {
    let mut bytes = [0; HEADER_SIZE];
    let read = file.read_at(&mut bytes, 0)?;
    Header::decode(&bytes[..read], kind).map_err(|error| match error {
        HeaderError::TooShort => {
            let detail =
                format!("the file has {read} bytes, but the header alone needs {HEADER_SIZE}");
            Error::corruption(file.path(), 0, detail)
        }
        HeaderError::Corrupt(detail) => Error::corruption(file.path(), 0, detail),
        HeaderError::NotOurs(magic) => Error::NotOurs {
            path: file.path().to_owned(),
            expected: kind.name(),
            detail: match FileKind::sniff(&magic) {
                Some(other) => format!("it is a {other}"),
                None => format!("it begins with \"{}\"", magic.escape_ascii()),
            },
        },
        HeaderError::Newer(version) => Error::Unsupported {
            path: file.path().to_owned(),
            what: format!("format version {version}"),
        },
    })
}

/// Turns every error except an I/O error into `None`. Examples of such errors are corruption and a
/// file of the wrong kind.
pub(crate) fn none_if_corrupt<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Err(error @ Error::Io { .. }) => Err(error),
        read => Ok(read.ok()),
    }
}

/// Passes the frame that directly follows the file header to `read`. Returns `None` if no intact
/// frame is there.
pub(crate) fn read_first_frame<T>(
    file: &dyn File,
    id: FileId,
    read: impl FnOnce(FrameKind, &[u8]) -> Option<T>,
) -> Result<Option<T>> {
    // A scanner would read ahead, which adds up over the hundreds of manifests of an old store.
    let offset = HEADER_SIZE as u64;
    let mut bytes = vec![0; FRAME_HEADER_SIZE];
    let size = file.read_at(&mut bytes, offset)?;
    let Some(head) = frame::head(&bytes[..size], id, offset) else { return Ok(None) };
    if offset + head.size() as u64 > file.size()? {
        return Ok(None);
    }

    bytes.resize(head.size(), 0);
    let size = file.read_at(&mut bytes, offset)?;
    if !head.is_whole(&bytes[..size]) {
        return Ok(None);
    }
    Ok(read(head.kind, &bytes[FRAME_HEADER_SIZE..][..head.payload_size]))
}

/// Whether the file with this id has any intact frame, even after a bad region.
pub(crate) fn has_frame(file: &dyn File, id: FileId) -> Result<bool> {
    let mut scanner = Scanner::new(file, id, HEADER_SIZE as u64, None)?;
    while let Some(item) = scanner.next()? {
        if matches!(item, ScanItem::Frame { .. }) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a WAL has no frames. Its header may be missing too.
pub(crate) fn is_blank(wal: &dyn File) -> Result<bool> {
    if let Some(header) = none_if_corrupt(read_header(wal, FileKind::Wal))? {
        return Ok(!has_frame(wal, header.id)?);
    }
    // Without a header, no frame can be verified. The WAL then counts as blank only if everything
    // after the header's bytes is zero.
    let size = wal.size()?;
    Ok(FileWindow::new(wal, size).first_nonzero(HEADER_SIZE as u64, size)?.is_none())
}
