//! Reads frames in bounded memory, skipping bad regions.

use super::window::FileWindow;
use crate::error::Result;
use crate::format::frame::{
    self, Decoded, FRAME_HEADER_SIZE, FrameKind, MAGIC, MEND_SIZE_MAX, frame_size,
};
use crate::types::FileId;
use crate::vfs::File;

/// The unit that a disk writes atomically.
const SECTOR_SIZE: u64 = 512;

/// The number of bytes passed to [`frame::decode`], unless the file ends first. It covers every
/// byte that the search for a flipped bit may read, so the result does not depend on the window's
/// position.
const DECODE_SIZE: usize = frame_size(MEND_SIZE_MAX);

/// An item found by a [`Scanner`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScanItem<'a> {
    /// A whole, intact frame.
    Frame {
        /// The frame's offset.
        offset: u64,
        /// The kind of the payload.
        kind: FrameKind,
        /// All bytes before this offset were on stable storage when the frame was written. It is 0
        /// if no bytes were known to be synced.
        synced_upto: u64,
        /// The payload.
        payload: &'a [u8],
        /// Size of the whole frame, in bytes.
        size: u64,
    },
    /// A bad region: bytes that are neither valid frames nor trailing zeros.
    Bad {
        /// The offset of the region, where a frame should begin.
        offset: u64,
        /// The offset of the next intact frame, or the end of the file.
        end: u64,
        /// The offset after the region's last nonzero byte.
        data_end: u64,
        /// What was found and what was expected.
        detail: String,
        /// The single flipped bit that explains the whole region: (offset in the file, bit). Either
        /// undoing the flip gives an intact frame, or this is the only set bit from the region's
        /// start to the end of the file.
        ///
        /// `None` if a crash could also explain the region, because a single sector may have been
        /// lost or may have been the only sector to reach the disk.
        flipped: Option<(u64, u8)>,
    },
    /// Zeros up to the end of the file: unused space.
    Zeros {
        /// The offset at which the zeros begin.
        offset: u64,
        /// The file's end.
        end: u64,
    },
}

/// Reads the frames of a file one after another.
///
/// After a bad region, the scanner continues at the next intact frame. A frame with an intact
/// header but a corrupt payload is skipped as a whole, because anything inside it that looks like a
/// frame is part of a user's value. Memory use is bounded by the largest frame with an intact
/// header.
#[derive(Debug)]
pub struct Scanner<'f> {
    window: FileWindow<&'f dyn File>,
    id: FileId,
    offset: u64,
    /// Whether the last frame was a close or end frame. Only zeros or another frame may follow such
    /// a frame.
    is_after_end: bool,
}

impl<'f> Scanner<'f> {
    /// Reads from `start` to `limit` or the end of the file, whichever comes first.
    ///
    /// # Errors
    /// Any error from reading the file's size.
    pub fn new(
        file: &'f dyn File,
        id: FileId,
        start: u64,
        limit: Option<u64>,
    ) -> Result<Scanner<'f>> {
        let end = file.size()?.min(limit.unwrap_or(u64::MAX));
        Ok(Scanner::between(file, id, start, end))
    }

    /// Reads from `start` to `end`, which must not be beyond the end of the file.
    pub(super) fn between(file: &'f dyn File, id: FileId, start: u64, end: u64) -> Scanner<'f> {
        Scanner { window: FileWindow::new(file, end), id, offset: start, is_after_end: false }
    }

    /// Where the next item begins.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the next item, or `None` at the end.
    ///
    /// # Errors
    /// Any error from reading the file. The scanner does not advance, so the call can be retried.
    #[allow(clippy::should_implement_trait, reason = "an item borrows from the scanner")]
    pub fn next(&mut self) -> Result<Option<ScanItem<'_>>> {
        let offset = self.offset;
        if offset >= self.window.end() {
            return Ok(None);
        }

        let mut read_size = DECODE_SIZE;
        loop {
            let bytes = self.window.from(offset, read_size)?;
            let item = match frame::decode(bytes, self.id, offset) {
                Decoded::Frame { kind, synced_upto, payload, size } => {
                    let payload_size = payload.len();
                    self.frame(kind, synced_upto, payload_size, size)?
                }
                Decoded::Zeros => self.zeros()?,
                Decoded::Torn { size: Some(size) } => {
                    if self.fits(offset, size) {
                        // The file has the whole frame, so decode it again with more bytes.
                        read_size = size;
                        continue;
                    }
                    let detail =
                        format!("a frame of {size} bytes extends past the end of the file");
                    self.bad_region(detail, None)?
                }
                Decoded::Torn { size: None } => {
                    self.bad_region("the file ends inside a frame's header".to_owned(), None)?
                }
                Decoded::Damaged { detail, flipped } => self.bad_region(detail, flipped)?,
            };
            return Ok(Some(item));
        }
    }

    fn fits(&self, offset: u64, size: usize) -> bool {
        offset + size as u64 <= self.window.end()
    }

    /// Returns the intact frame of `size` bytes at the current offset and advances past it. The
    /// frame must be entirely in the window.
    fn frame(
        &mut self,
        kind: FrameKind,
        synced_upto: u64,
        payload_size: usize,
        size: usize,
    ) -> Result<ScanItem<'_>> {
        let offset = self.offset;
        self.offset += size as u64;
        self.is_after_end = matches!(kind, FrameKind::Close | FrameKind::End);
        let bytes = self.window.from(offset, size)?;
        let payload = &bytes[FRAME_HEADER_SIZE..][..payload_size];
        Ok(ScanItem::Frame { offset, kind, synced_upto, payload, size: size as u64 })
    }

    fn zeros(&mut self) -> Result<ScanItem<'_>> {
        let end = self.window.end();
        match self.window.first_nonzero(self.offset, end)? {
            None => {
                let offset = std::mem::replace(&mut self.offset, end);
                Ok(ScanItem::Zeros { offset, end })
            }
            Some(data) => self.bad_region(format!("zeros, and then data at {data:#x}"), None),
        }
    }

    /// Finds the end of the bad region at the current offset, and checks whether one flipped bit
    /// explains it.
    fn bad_region(
        &mut self,
        mut detail: String,
        flipped: Option<(usize, u8)>,
    ) -> Result<ScanItem<'_>> {
        let offset = self.offset;
        let end = self.next_frame(offset)?;
        let content = self.measure(offset, end)?;

        let mut flipped = flipped.map(|(byte, bit)| (offset + byte as u64, bit));
        if let Some((at, _)) = flipped
            && self.is_lost_sector(at)?
        {
            flipped = None;
        }
        if let Some((at, bit)) = flipped {
            detail.push_str(&format!("; one flipped bit explains it: bit {bit} at {at:#x}"));
        } else if end == self.window.end()
            && let Some((at, bit)) = content.only_bit
            && (self.is_after_end || at / SECTOR_SIZE == offset / SECTOR_SIZE)
        {
            detail = format!(
                "only zeros up to the end of the file, except for one flipped bit: bit {bit} at {at:#x}"
            );
            flipped = content.only_bit;
        }

        self.offset = end;
        self.is_after_end = false;
        Ok(ScanItem::Bad { offset, end, data_end: content.data_end, detail, flipped })
    }

    /// Whether the sector that contains `at` is all zeros. Such a sector inside a frame is treated
    /// as lost in a crash, even if one flipped bit could also explain the zeros.
    fn is_lost_sector(&mut self, at: u64) -> Result<bool> {
        let start = at / SECTOR_SIZE * SECTOR_SIZE;
        let end = start + SECTOR_SIZE;
        Ok(start >= self.offset && self.window.first_nonzero(start, end)?.is_none())
    }

    /// The offset of the first intact frame after the bad region at `offset`, or the end of the
    /// file.
    fn next_frame(&mut self, offset: u64) -> Result<u64> {
        let id = self.id;
        let mut at = offset;
        loop {
            let bytes = self.window.from(at, FRAME_HEADER_SIZE)?;
            if bytes.is_empty() {
                return Ok(self.window.end());
            }
            let Some(head) = frame::head(bytes, id, at) else {
                at = self.next_magic(at + 1)?;
                continue;
            };
            if !self.fits(at, head.size()) {
                return Ok(self.window.end());
            }
            if at != offset && head.is_whole(self.window.from(at, head.size())?) {
                return Ok(at);
            }
            at += head.size() as u64;
        }
    }

    /// The first offset at or after `from` where the frame magic occurs, or the end of the file.
    fn next_magic(&mut self, mut from: u64) -> Result<u64> {
        loop {
            let bytes = self.window.from(from, MAGIC.len())?;
            if bytes.len() < MAGIC.len() {
                return Ok(self.window.end());
            }
            if let Some(index) = bytes.windows(MAGIC.len()).position(|pair| pair == MAGIC) {
                return Ok(from + index as u64);
            }
            from += (bytes.len() - (MAGIC.len() - 1)) as u64;
        }
    }

    fn measure(&mut self, offset: u64, end: u64) -> Result<BadBytes> {
        let mut content = BadBytes { data_end: offset, only_bit: None };
        let mut bits = 0;
        let mut from = offset;
        while let Some(at) = self.window.first_nonzero(from, end)? {
            let bytes = self.window.chunk(at, end)?;
            let run = &bytes[..bytes.len().min(4096)];
            bits += run.iter().map(|byte| u64::from(byte.count_ones())).sum::<u64>();
            content.only_bit = (bits == 1).then(|| (at, run[0].trailing_zeros() as u8));
            let last = run.iter().rposition(|&byte| byte != 0).unwrap_or_default();
            from = at + run.len() as u64;
            content.data_end = at + last as u64 + 1;
        }
        Ok(content)
    }
}

/// Summary of the bytes in a bad region.
struct BadBytes {
    /// The offset after the last byte that is not zero.
    data_end: u64,
    /// The only bit that is set, if there is exactly one.
    only_bit: Option<(u64, u8)>,
}
