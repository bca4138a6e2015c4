//! Reads the frames of a file that is still being written, and goes on later where it stopped.
//!
//! Unlike [`crate::record::Scanner`] it never looks beyond the first place that is not a frame: in a live log that would be
//! megabytes of zeros at every look.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use super::durable::replaced;
use crate::engine::tree::files::{FIRST_FRAME, Files};
use crate::error::Result;
use crate::format::frame::{self, Decoded, FRAME_HEADER_SIZE, FrameKind, Head};
use crate::format::header::FileKind;
use crate::format::names;
use crate::record;
use crate::types::{FileId, FileNumber};
use crate::vfs::{File, Vfs, open_if_there};

/// Bytes read at once.
const READ_SIZE: usize = 16 << 10;

/// A [`Trail`] covers the frames that start at most this many bytes before its last one.
pub(super) const TRAIL_SIZE: u64 = 32 << 10;

/// Identifies the last frames that were read in a file, so that another history in the same file is noticed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Trail {
    /// The offsets of the first and the last frame; 0 if there is none.
    pub(super) first: u64,
    pub(super) last: u64,
    /// The sum of their header checksums, each of which covers a frame's payload, its offset and its file.
    pub(super) checksum: u32,
}

/// The files of a store that is followed.
#[derive(Debug)]
pub(super) struct FollowedDir {
    pub(super) files: Arc<Files>,
    /// Without the store's lock another directory may take the place of the one that is held: this finds it.
    pub(super) by_path: Option<Arc<dyn Vfs>>,
}

impl FollowedDir {
    pub(super) fn vfs(&self) -> &dyn Vfs {
        let is_there = |vfs: &&dyn Vfs| vfs.exists(&self.files.dir).unwrap_or(false);
        self.by_path.as_deref().filter(is_there).unwrap_or(&*self.files.vfs)
    }

    /// A log, live or old; it has no frames if it is gone.
    pub(super) fn log(&self, number: FileNumber) -> Result<FrameTail> {
        let live = self.open(number, &self.files.log_path(number), FileKind::Wal)?;
        match live.file {
            None => self.open(number, &self.files.path(names::old_log(number)), FileKind::Wal),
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
            || again.id == log.id && again.find(log.trail())?;
        if is_same { Ok(again.file) } else { Err(replaced()) }
    }

    pub(super) fn manifest(&self, number: FileNumber) -> Result<FrameTail> {
        self.open(number, &self.files.path(names::manifest(number)), FileKind::Manifest)
    }

    fn open(&self, number: FileNumber, path: &Path, kind: FileKind) -> Result<FrameTail> {
        let mut tail = FrameTail { number, offset: FIRST_FRAME, ..FrameTail::default() };
        if let Some(file) = open_if_there(self.vfs(), path)?
            && let Some(header) = record::readable(record::read_header(&*file, kind))?
            && header.store == self.files.store
        {
            (tail.file, tail.id) = (Some(file), header.id);
        }
        Ok(tail)
    }
}

/// A place in a log or manifest.
#[derive(Debug, Default)]
pub(super) struct FrameTail {
    pub(super) number: FileNumber,
    pub(super) file: Option<Arc<dyn File>>,
    pub(super) id: FileId,
    pub(super) offset: u64,
    /// Bytes from `start` on, as they were when they were read.
    buffer: Vec<u8>,
    start: u64,
    /// The offsets and checksums of the frames in the trail, and the sum of those checksums.
    passed: VecDeque<(u64, u32)>,
    passed_sum: u32,
}

impl FrameTail {
    /// The header of the frame here, if there is one by now.
    pub(super) fn head(&mut self) -> Result<Option<Head>> {
        if frame::head(self.rest(), self.id, self.offset).is_none() {
            self.read(FRAME_HEADER_SIZE)?;
        }
        Ok(frame::head(self.rest(), self.id, self.offset))
    }

    /// The payload of that frame, if it is whole by now.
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

    /// The frames that were passed last.
    pub(super) fn trail(&self) -> Trail {
        let offset = |frame: Option<&(u64, u32)>| frame.map_or(0, |(offset, _)| *offset);
        Trail {
            first: offset(self.passed.front()),
            last: offset(self.passed.back()),
            checksum: self.passed_sum,
        }
    }

    /// Moves past the frames of a trail, if the file has them. Otherwise it moves to the offset of the trail's last frame.
    pub(super) fn find(&mut self, trail: Trail) -> Result<bool> {
        if trail.last == 0 {
            return Ok(true);
        }
        (self.offset, self.passed, self.passed_sum) = (trail.first, VecDeque::new(), 0);
        while self.offset <= trail.last
            && let Some(head) = self.head()?
        {
            self.pass(&head);
        }
        let is_found = self.trail() == trail;
        if !is_found {
            (self.offset, self.passed, self.passed_sum) = (trail.last, VecDeque::new(), 0);
        }
        Ok(is_found)
    }

    /// Whether the frames of this WAL stop at this offset or earlier, without the frame that ends a WAL.
    pub(super) fn breaks_off_by(mut self, offset: u64) -> Result<bool> {
        while self.offset <= offset {
            match self.head()? {
                None => return Ok(true),
                Some(head) if head.kind == FrameKind::End => break,
                Some(head) => self.pass(&head),
            }
        }
        Ok(false)
    }

    /// Moves past the frame here.
    pub(super) fn pass(&mut self, head: &Head) {
        let bytes = self.rest().get(FRAME_HEADER_SIZE - 4..).and_then(<[u8]>::first_chunk);
        let (offset, checksum) = (self.offset, bytes.map_or(0, |bytes| u32::from_le_bytes(*bytes)));
        while let Some((_, old)) = self.passed.pop_front_if(|(at, _)| *at + TRAIL_SIZE < offset) {
            self.passed_sum = self.passed_sum.wrapping_sub(old);
        }
        self.passed.push_back((offset, checksum));
        self.passed_sum = self.passed_sum.wrapping_add(checksum);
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
