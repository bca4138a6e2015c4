//! A file that is opened for each read, for stores with more SSTables than the process may keep open.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::vfs::{Access, File, Fill, Vfs};

/// An SSTable that holds no file descriptor. If a writer removes it, reads fail with [`Error::Moved`].
#[derive(Debug)]
pub(super) struct ReopenedFile {
    vfs: Arc<dyn Vfs>,
    path: PathBuf,
    size: u64,
}

impl ReopenedFile {
    /// Closes `file` and returns a handle that reopens it through `vfs` for each read.
    pub(super) fn of(vfs: &Arc<dyn Vfs>, file: Arc<dyn File>) -> Result<ReopenedFile> {
        Ok(ReopenedFile { vfs: Arc::clone(vfs), path: file.path().to_owned(), size: file.size()? })
    }

    fn reject_write(&self) -> Result<()> {
        Err(Error::io("write", &self.path, io::ErrorKind::PermissionDenied.into()))
    }
}

impl File for ReopenedFile {
    fn path(&self) -> &Path {
        &self.path
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<usize> {
        match self.vfs.open(&self.path, Access::Read) {
            Err(error) if error.is_not_found() => Err(Error::Moved { path: self.path.clone() }),
            opened => opened?.read_at(buffer, offset),
        }
    }

    fn write_at(&self, _: &[u8], _: u64) -> Result<()> {
        self.reject_write()
    }

    fn allocate(&self, _: u64, _: Fill) -> Result<()> {
        self.reject_write()
    }

    fn sync(&self) -> Result<()> {
        self.reject_write()
    }

    fn size(&self) -> Result<u64> {
        Ok(self.size)
    }
}
