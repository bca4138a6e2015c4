//! Reads a log while it is being written.
//!
//! Invariant: an incomplete frame is not yet damage. At the end of the log, the reader waits for
//! it. With whole frames after it, it is a hole only if it is still there at a later look, because
//! a writer may have been between the two.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::frames::{self, Expect, Piece};
use super::store;
use super::wal::{LogItem, LogReader, LogTotals};
use crate::error::{Error, Result};
use crate::format::frame::FrameKind;
use crate::format::header::{FileKind, HEADER_SIZE};
use crate::format::names::{self, FileName};
use crate::record;
use crate::types::FileId;
use crate::vfs::{Access, File, Vfs};

/// Reads what was appended to a log since the last look.
#[derive(Debug)]
pub struct Follower<'f> {
    file: &'f dyn File,
    reading: LogReader<'f>,
    id: Option<FileId>,
    at: u64,
    /// A bad place that was already there at the last look.
    doubt: Option<u64>,
    is_ended: bool,
}

type LogVisitor<'v, E> = dyn FnMut(LogItem<'_>) -> Result<(), E> + 'v;

impl<'f> Follower<'f> {
    /// Starts before the file's header.
    #[must_use]
    pub fn begin(file: &'f dyn File, expect: &Expect) -> Follower<'f> {
        let reading = LogReader::begin(file, expect);
        Follower { file, reading, id: None, at: 0, doubt: None, is_ended: false }
    }

    /// Whether the last frame says that another log follows.
    #[must_use]
    pub fn is_ended(&self) -> bool {
        self.is_ended
    }

    /// Whether the log's name refers to another file, as after a restore: this one will not grow.
    #[must_use]
    pub fn is_replaced(&self, vfs: &dyn Vfs) -> bool {
        let file = vfs.open(self.file.path(), Access::Read);
        let header = file.and_then(|file| record::read_header(&*file, FileKind::Wal));
        self.id.is_some_and(|id| header.is_ok_and(|header| header.id != id))
    }

    /// The totals so far.
    #[must_use]
    pub fn totals(&self) -> LogTotals {
        self.reading.totals
    }

    /// Visits frames completed since the last look, and returns whether there were any.
    ///
    /// # Errors
    /// As [`super::wal::read_log`], and [`Error::Moved`] when the file was truncated.
    pub fn look<E: From<Error>>(&mut self, visit: &mut LogVisitor<'_, E>) -> Result<bool, E> {
        let Some(id) = self.header(visit)? else { return Ok(false) };
        let begin = self.at;
        if self.file.size()? < begin {
            return Err(Error::Moved { path: self.file.path().to_owned() }.into());
        }
        self.reading.look_again();
        let (mut hole, mut is_over) = (None, false);
        frames::walk_from(self.file, FileKind::Wal, id, begin, &mut |piece| {
            match piece {
                _ if is_over => {}
                Piece::Hole(found) if self.doubt == Some(found.offset) => hole = Some(found),
                Piece::Hole(found) => (self.doubt, is_over) = (Some(found.offset), true),
                Piece::Frame(frame) => {
                    if let Some(hole) = hole.take() {
                        visit(self.reading.take(Piece::Hole(hole))?)?;
                    }
                    self.is_ended = frame.kind == FrameKind::End;
                    self.at = frame.offset + frame.size;
                    visit(self.reading.take(Piece::Frame(frame))?)?;
                }
                Piece::Header(_) | Piece::Unused { .. } => {}
            }
            Ok::<(), E>(())
        })?;
        Ok(self.at > begin)
    }

    /// Visits the rest, including torn and unused space: the log is no longer being written.
    pub fn finish<E: From<Error>>(&mut self, visit: &mut LogVisitor<'_, E>) -> Result<(), E> {
        let Some(id) = self.header(visit)? else { return Ok(()) };
        self.reading.look_again();
        let reading = &mut self.reading;
        frames::walk_from(self.file, FileKind::Wal, id, self.at, &mut |piece| {
            let item = reading.take(piece)?;
            visit(item)
        })
    }

    /// The id of the frames; none until there is a header.
    fn header<E: From<Error>>(
        &mut self,
        visit: &mut LogVisitor<'_, E>,
    ) -> Result<Option<FileId>, E> {
        if self.at > 0 {
            return Ok(self.id);
        }
        let mut bytes = [0; HEADER_SIZE];
        let read = self.file.read_at(&mut bytes, 0)?;
        if read < HEADER_SIZE || bytes == [0; HEADER_SIZE] {
            return Ok(None);
        }
        let header = frames::read_header(self.file, FileKind::Wal, &Expect::default())?;
        visit(self.reading.take(Piece::Header(&header))?)?;
        (self.id, self.at) = (header.id, HEADER_SIZE as u64);
        Ok(self.id)
    }
}

/// Whether a log has a frame, which means that its predecessor is no longer written.
pub fn has_frame(file: &dyn File) -> Result<bool> {
    let header = frames::read_header(file, FileKind::Wal, &Expect::default());
    let Some(id) = header.ok().and_then(|header| header.id) else { return Ok(false) };
    record::has_frame(file, id)
}

/// Opens a log, also if a flush has made it an old one meanwhile.
///
/// # Errors
/// [`Error::Io`].
pub fn open_log(vfs: &dyn Vfs, path: &Path) -> Result<Arc<dyn File>> {
    vfs.open(path, Access::Read).or_else(|error| match store::name_of(path) {
        FileName::Log(number) if error.is_not_found() => {
            vfs.open(&path.with_file_name(names::old_log(number)), Access::Read).map_err(|_| error)
        }
        _ => Err(error),
    })
}

/// The store's next log after this one, by name; it may be an old one by now.
///
/// # Errors
/// Those of listing the directory.
pub fn next_log(vfs: &dyn Vfs, dir: &Path, log: &Path) -> Result<Option<PathBuf>> {
    let number = |name| match name {
        FileName::Log(number) | FileName::OldLog(number) => Some(number),
        _ => None,
    };
    let Some(this) = number(store::name_of(log)) else { return Ok(None) };
    let logs =
        vfs.list(dir)?.into_iter().filter_map(|name| Some((number(names::parse(&name))?, name)));
    Ok(logs.filter(|(other, _)| *other > this).min().map(|(_, name)| dir.join(name)))
}
