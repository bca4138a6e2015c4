//! Opens any number of immutable files within the process's budget of open files.
//!
//! A file stays open, so that it is still readable after a writer removes it. Once the readers of the
//! process hold a third of its limit, further files are opened for each read. If a writer removes
//! such a file, reads fail with [`Error::Moved`].

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::runtime::limits;
use crate::vfs::file_slot::FileSlot;
use crate::vfs::{Advice, File, Fill, Vfs, open_if_exists};

/// Opens the files of one directory.
pub(crate) struct FileOpener<'a> {
    vfs: &'a dyn Vfs,
    dir: &'a Path,
    /// The directory, once a file has to be reopened through it.
    held_dir: Option<Arc<dyn Vfs>>,
}

impl<'a> FileOpener<'a> {
    pub(crate) fn new(vfs: &'a dyn Vfs, dir: &'a Path) -> FileOpener<'a> {
        FileOpener { vfs, dir, held_dir: None }
    }

    /// Opens a file for reading. Returns `None` if it does not exist.
    pub(crate) fn open(&mut self, path: &Path) -> Result<Option<Arc<dyn File>>> {
        open_if_exists(self.vfs, path)?.map(|file| self.adopt(file)).transpose()
    }

    /// Puts a file that is already open under the budget.
    pub(crate) fn adopt(&mut self, file: Arc<dyn File>) -> Result<Arc<dyn File>> {
        if !file.has_descriptor() {
            return Ok(file);
        }
        if let Some(slot) = FileSlot::take(limits::open_files_max() / 3) {
            return Ok(Arc::new(BudgetedFile::Open { file, _slot: slot }));
        }
        let vfs = match &self.held_dir {
            Some(held) => Arc::clone(held),
            None => Arc::clone(self.held_dir.insert(self.vfs.hold_dir(self.dir)?)),
        };
        Ok(Arc::new(BudgetedFile::Closed { vfs, path: file.path().to_owned(), size: file.size()? }))
    }
}

#[derive(Debug)]
enum BudgetedFile {
    Open { file: Arc<dyn File>, _slot: FileSlot },
    Closed { vfs: Arc<dyn Vfs>, path: PathBuf, size: u64 },
}

impl File for BudgetedFile {
    fn path(&self) -> &Path {
        match self {
            BudgetedFile::Open { file, .. } => file.path(),
            BudgetedFile::Closed { path, .. } => path,
        }
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<usize> {
        match self {
            BudgetedFile::Open { file, .. } => file.read_at(buffer, offset),
            BudgetedFile::Closed { vfs, path, .. } => match open_if_exists(&**vfs, path)? {
                Some(file) => file.read_at(buffer, offset),
                None => Err(Error::Moved { path: path.clone() }),
            },
        }
    }

    fn size(&self) -> Result<u64> {
        match self {
            BudgetedFile::Open { file, .. } => file.size(),
            BudgetedFile::Closed { size, .. } => Ok(*size),
        }
    }

    fn advise(&self, advice: Advice) {
        if let BudgetedFile::Open { file, .. } = self {
            file.advise(advice);
        }
    }

    fn write_at(&self, _: &[u8], _: u64) -> Result<()> {
        Err(Error::ReadOnly)
    }

    fn allocate(&self, _: u64, _: Fill) -> Result<()> {
        Err(Error::ReadOnly)
    }

    fn sync(&self) -> Result<()> {
        Err(Error::ReadOnly)
    }
}
