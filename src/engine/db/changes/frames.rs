//! Opens the WALs and manifests that a change feed reads, and fingerprints the frames read so far.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use super::durable::replaced;
use crate::engine::tree::files::{FIRST_FRAME, FileManager};
use crate::error::Result;
use crate::format::filename;
use crate::format::frame::{FrameKind, Head};
use crate::format::header::FileKind;
use crate::record::{self, Tail};
use crate::types::FileNumber;
use crate::vfs::{File, Vfs, open_if_exists};

/// The maximum distance, in bytes, between the first and the last frame of a fingerprint
/// ([`Trail`]).
pub(super) const TRAIL_SIZE: u64 = 32 << 10;

/// A fingerprint of the last frames read from a file. It detects that the file has been replaced or
/// rewritten since, for example by a restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Trail {
    /// The offset of the first frame; 0 if there is none.
    pub(super) first: u64,
    /// The offset of the last frame; 0 if there is none.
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
        if let Some(vfs) = &self.by_path
            && vfs.exists(&self.files.dir).unwrap_or(false)
        {
            return &**vfs;
        }
        &*self.files.vfs
    }

    /// Opens a live or retained WAL. If the file is gone, the reader yields no frames.
    pub(super) fn wal(&self, number: FileNumber) -> Result<FeedFile> {
        let live = self.open(number, &self.files.wal_path(number), FileKind::Wal)?;
        if live.file.is_some() {
            return Ok(live);
        }
        self.open(number, &self.files.path(filename::old_wal(number)), FileKind::Wal)
    }

    /// Opens a WAL again by its name. Returns `None` if it is gone.
    ///
    /// # Errors
    /// [`crate::Error::BeginAgain`] if that file does not have the frames that were read last.
    pub(super) fn reopen(&self, wal: &FeedFile) -> Result<Option<Arc<dyn File>>> {
        let mut again = self.wal(wal.number)?;
        let is_same = again.file.is_none()
            || wal.file.is_none()
            || (again.tail.id == wal.tail.id && again.seek_past(wal.trail())?);
        if is_same { Ok(again.file) } else { Err(replaced()) }
    }

    pub(super) fn manifest(&self, number: FileNumber) -> Result<FeedFile> {
        self.open(number, &self.files.path(filename::manifest(number)), FileKind::Manifest)
    }

    fn open(&self, number: FileNumber, path: &Path, kind: FileKind) -> Result<FeedFile> {
        let mut opened = FeedFile { number, ..FeedFile::default() };
        opened.tail.offset = FIRST_FRAME;
        if let Some(file) = open_if_exists(self.vfs(), path)?
            && let Some(header) = record::none_if_corrupt(record::read_header(&*file, kind))?
            && header.store == self.files.store
        {
            opened.file = Some(file);
            opened.tail.id = header.id;
        }
        Ok(opened)
    }
}

/// A WAL or manifest that a change feed reads. `file` is `None` if the file is gone.
#[derive(Debug, Default)]
pub(super) struct FeedFile {
    pub(super) number: FileNumber,
    pub(super) file: Option<Arc<dyn File>>,
    pub(super) tail: Tail,
    /// The offset and checksum of each recently read frame, from which the fingerprint is built.
    recent: VecDeque<(u64, u32)>,
    /// The sum of the checksums in `recent`.
    recent_sum: u32,
}

impl FeedFile {
    /// Returns the header of the current frame, if it has been written yet.
    pub(super) fn head(&mut self) -> Result<Option<Head>> {
        let Some(file) = self.file.as_deref() else { return Ok(None) };
        self.tail.head(file)
    }

    /// Returns the payload of the current frame, if it has been written completely.
    pub(super) fn payload(&mut self, head: &Head) -> Result<Option<&[u8]>> {
        let Some(file) = self.file.as_deref() else { return Ok(None) };
        self.tail.payload(file, head)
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

    /// Checks whether the file contains the frames that the fingerprint `trail` describes. If so,
    /// moves past them and returns true. Otherwise moves to the offset `trail.last` and returns
    /// false.
    pub(super) fn seek_past(&mut self, trail: Trail) -> Result<bool> {
        if trail.last == 0 {
            return Ok(true);
        }

        self.restart_at(trail.first);
        while self.tail.offset <= trail.last
            && let Some(head) = self.head()?
        {
            self.advance(&head);
        }

        let is_found = self.trail() == trail;
        if !is_found {
            self.restart_at(trail.last);
        }
        Ok(is_found)
    }

    /// Moves to `offset`, and forgets the frames that were read so far.
    fn restart_at(&mut self, offset: u64) {
        self.tail.offset = offset;
        self.recent.clear();
        self.recent_sum = 0;
    }

    /// Whether this WAL's frames stop at or before `offset`, without an end frame.
    pub(super) fn ends_abruptly_by(mut self, offset: u64) -> Result<bool> {
        while self.tail.offset <= offset {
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
        let offset = self.tail.offset;
        let checksum = self.tail.advance(head);
        while let Some((_, old)) = self.recent.pop_front_if(|(at, _)| *at + TRAIL_SIZE < offset) {
            self.recent_sum = self.recent_sum.wrapping_sub(old);
        }
        self.recent.push_back((offset, checksum));
        self.recent_sum = self.recent_sum.wrapping_add(checksum);
    }
}
