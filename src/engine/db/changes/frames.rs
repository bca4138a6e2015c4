//! Reads the frames of a file that is still being written, and goes on later where it stopped.
//!
//! Unlike [`crate::record::Scanner`] it never looks beyond the first place that is not a frame: in a live log that would be
//! megabytes of zeros at every look.

use std::path::Path;
use std::sync::Arc;

use crate::engine::tree::files::{FIRST_FRAME, Files};
use crate::error::Result;
use crate::format::frame::{self, Decoded, FRAME_HEADER_SIZE, Head};
use crate::format::header::FileKind;
use crate::format::names;
use crate::record;
use crate::types::{FileId, FileNumber};
use crate::vfs::{File, Vfs, open_if_there};

/// Bytes read at once.
const READ_SIZE: usize = 16 << 10;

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

    /// The checksum of that frame's header, which covers its payload, its place and its file.
    pub(super) fn checksum(&self) -> u32 {
        let bytes = self.rest().get(FRAME_HEADER_SIZE - 4..).and_then(<[u8]>::first_chunk);
        bytes.map_or(0, |bytes| u32::from_le_bytes(*bytes))
    }

    /// Moves past the frame at `offset`, if it has this checksum.
    pub(super) fn find(&mut self, (offset, checksum): (u64, u32)) -> Result<bool> {
        self.offset = offset;
        let head = self.head()?.filter(|_| self.checksum() == checksum);
        Ok(head.map(|head| self.pass(&head)).is_some())
    }

    /// Moves past the frame here.
    pub(super) fn pass(&mut self, head: &Head) {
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
