//! Reads the frames of a file that is still being written, and can resume where it stopped.
//!
//! Unlike [`crate::record::Scanner`], this reader never searches past the first bytes that are not
//! a frame. In a live WAL, that would scan megabytes of zeros on every poll.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use super::durable::replaced;
use crate::engine::tree::files::{FIRST_FRAME, FileManager};
use crate::error::Result;
use crate::format::filename;
use crate::format::frame::{self, Decoded, FRAME_HEADER_SIZE, FrameKind, Head};
use crate::format::header::FileKind;
use crate::record;
use crate::types::{FileId, FileNumber};
use crate::vfs::{File, Vfs, open_if_exists};

/// The minimum size of a read, in bytes.
const READ_SIZE: usize = 16 << 10;

/// A [`Trail`] covers the frames that start at most this many bytes before its last frame.
pub(super) const TRAIL_SIZE: u64 = 32 << 10;

/// A fingerprint of the last frames read from a file. It detects that the file has been replaced or
/// rewritten since, for example by a restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Trail {
    /// The offsets of the first and the last frame; 0 if there is none.
    pub(super) first: u64,
    pub(super) last: u64,
    /// The sum of the frames' header checksums. Each checksum covers a frame's payload, offset and
    /// file id.
    pub(super) checksum: u32,
}

/// The directory that a change feed reads.
#[derive(Debug)]
pub(super) struct FeedDir {
    pub(super) files: Arc<FileManager>,
    /// A file system that looks up the directory by path on every access. Set if this handle does
    /// not hold the store's lock, because the directory may then be replaced while it is open.
    pub(super) by_path: Option<Arc<dyn Vfs>>,
}

impl FeedDir {
    pub(super) fn vfs(&self) -> &dyn Vfs {
        let exists = |vfs: &&dyn Vfs| vfs.exists(&self.files.dir).unwrap_or(false);
        self.by_path.as_deref().filter(exists).unwrap_or(&*self.files.vfs)
    }

    /// Opens a live or retained WAL. If the file is gone, the reader yields no frames.
    pub(super) fn log(&self, number: FileNumber) -> Result<FrameTail> {
        let live = self.open(number, &self.files.log_path(number), FileKind::Wal)?;
        match live.file {
            None => self.open(number, &self.files.path(filename::old_log(number)), FileKind::Wal),
            Some(_) => Ok(live),
        }
    }

    /// Opens a WAL again by its name. Returns `None` if it is gone.
    ///
    /// # Errors
    /// [`crate::Error::BeginAgain`] if that file does not have the frames that were read last.
    pub(super) fn reopen(&self, log: &FrameTail) -> Result<Option<Arc<dyn File>>> {
        let mut again = self.log(log.number)?;
        let is_same = again.file.is_none()
            || log.file.is_none()
            || again.id == log.id && again.seek_past(log.trail())?;
        if is_same { Ok(again.file) } else { Err(replaced()) }
    }

    pub(super) fn manifest(&self, number: FileNumber) -> Result<FrameTail> {
        self.open(number, &self.files.path(filename::manifest(number)), FileKind::Manifest)
    }

    fn open(&self, number: FileNumber, path: &Path, kind: FileKind) -> Result<FrameTail> {
        let mut tail = FrameTail { number, offset: FIRST_FRAME, ..FrameTail::default() };
        if let Some(file) = open_if_exists(self.vfs(), path)?
            && let Some(header) = record::none_if_damaged(record::read_header(&*file, kind))?
            && header.store == self.files.store
        {
            (tail.file, tail.id) = (Some(file), header.id);
        }
        Ok(tail)
    }
}

/// A read position in a WAL or manifest that may still be growing.
#[derive(Debug, Default)]
pub(super) struct FrameTail {
    pub(super) number: FileNumber,
    pub(super) file: Option<Arc<dyn File>>,
    pub(super) id: FileId,
    pub(super) offset: u64,
    /// A cached copy of the file's bytes from offset `start` on.
    buffer: Vec<u8>,
    start: u64,
    /// The offset and header checksum of each recently read frame, for the `Trail` fingerprint.
    /// `recent_sum` is the sum of those checksums.
    recent: VecDeque<(u64, u32)>,
    recent_sum: u32,
}

impl FrameTail {
    /// Returns the header of the current frame, if it has been written yet.
    pub(super) fn head(&mut self) -> Result<Option<Head>> {
        if frame::head(self.rest(), self.id, self.offset).is_none() {
            self.read(FRAME_HEADER_SIZE)?;
        }
        Ok(frame::head(self.rest(), self.id, self.offset))
    }

    /// Returns the payload of the current frame, if it has been written completely.
    pub(super) fn payload(&mut self, head: &Head) -> Result<Option<&[u8]>> {
        let is_whole = |tail: &FrameTail| {
            matches!(frame::decode(tail.rest(), tail.id, tail.offset), Decoded::Frame { .. })
        };
        if !is_whole(self) {
            self.read(head.size())?;
            if !is_whole(self) {
                return Ok(None);
            }
        }
        Ok(self.rest().get(FRAME_HEADER_SIZE..FRAME_HEADER_SIZE + head.payload_size))
    }

    /// Returns the fingerprint of the most recently read frames.
    pub(super) fn trail(&self) -> Trail {
        let offset = |frame: Option<&(u64, u32)>| frame.map_or(0, |(offset, _)| *offset);
        Trail {
            first: offset(self.recent.front()),
            last: offset(self.recent.back()),
            checksum: self.recent_sum,
        }
    }

    /// Moves past the frames of `trail` and returns true if the file contains them. Otherwise moves
    /// to the offset of the trail's last frame and returns false.
    pub(super) fn seek_past(&mut self, trail: Trail) -> Result<bool> {
        if trail.last == 0 {
            return Ok(true);
        }
        (self.offset, self.recent, self.recent_sum) = (trail.first, VecDeque::new(), 0);
        while self.offset <= trail.last
            && let Some(head) = self.head()?
        {
            self.advance(&head);
        }
        let is_found = self.trail() == trail;
        if !is_found {
            (self.offset, self.recent, self.recent_sum) = (trail.last, VecDeque::new(), 0);
        }
        Ok(is_found)
    }

    /// Whether this WAL's frames stop at or before `offset`, without an end frame.
    pub(super) fn is_truncated_by(mut self, offset: u64) -> Result<bool> {
        while self.offset <= offset {
            match self.head()? {
                None => return Ok(true),
                Some(head) if head.kind == FrameKind::End => break,
                Some(head) => self.advance(&head),
            }
        }
        Ok(false)
    }

    /// Moves past the current frame.
    pub(super) fn advance(&mut self, head: &Head) {
        let bytes = self.rest().get(FRAME_HEADER_SIZE - 4..).and_then(<[u8]>::first_chunk);
        let (offset, checksum) = (self.offset, bytes.map_or(0, |bytes| u32::from_le_bytes(*bytes)));
        while let Some((_, old)) = self.recent.pop_front_if(|(at, _)| *at + TRAIL_SIZE < offset) {
            self.recent_sum = self.recent_sum.wrapping_sub(old);
        }
        self.recent.push_back((offset, checksum));
        self.recent_sum = self.recent_sum.wrapping_add(checksum);
        self.offset += head.size() as u64;
        if self.rest().is_empty() {
            self.buffer = Vec::new();
        }
    }

    fn rest(&self) -> &[u8] {
        let from = self.offset.checked_sub(self.start).and_then(|it| usize::try_from(it).ok());
        from.and_then(|from| self.buffer.get(from..)).unwrap_or_default()
    }

    fn read(&mut self, size: usize) -> Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        let mut buffer = vec![0; size.max(READ_SIZE)];
        let read = file.read_at(&mut buffer, self.offset)?;
        buffer.truncate(read);
        (self.buffer, self.start) = (buffer, self.offset);
        Ok(())
    }
}
