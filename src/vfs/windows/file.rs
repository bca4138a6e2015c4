//! An open file. Every read and write names its offset, so threads can share the handle.

use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::windows::fs::FileExt;
use std::path::{Path, PathBuf};

use super::{calls, open_any, retry};
use crate::error::{Error, Result};
use crate::vfs::{Access, File, Fill, partial_write_error};

/// The size of each write that fills a file with zeros.
const ZEROS_SIZE: usize = 64 << 10;

#[derive(Debug)]
pub(super) struct OsFile {
    path: PathBuf,
    absolute: PathBuf,
    file: fs::File,
    access: Access,
}

impl OsFile {
    pub(super) fn create(path: &Path, absolute: &Path) -> io::Result<OsFile> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create_new(true);
        let file = retry(|| open_file(&options, absolute, ErrorKind::AlreadyExists))?;
        Ok(OsFile { path: path.into(), absolute: absolute.into(), file, access: Access::ReadWrite })
    }

    pub(super) fn open(path: &Path, absolute: &Path, access: Access) -> io::Result<OsFile> {
        let mut options = OpenOptions::new();
        options.read(true).write(access == Access::ReadWrite);
        let file = retry(|| open_file(&options, absolute, ErrorKind::IsADirectory))?;
        Ok(OsFile { path: path.into(), absolute: absolute.into(), file, access })
    }

    fn failed(&self, action: &'static str) -> impl FnOnce(io::Error) -> Error + '_ {
        move |error| Error::io(action, &self.path, error)
    }

    /// Writes all bytes. [`crate::vfs::is_refusal`] is true for an error only if nothing was written.
    fn write_full(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut done = 0;
        while done < bytes.len() {
            match self.file.seek_write(&bytes[done..], offset + done as u64) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(size) => done += size,
                Err(error) if done > 0 || calls::is_remote(&self.absolute) => {
                    return Err(partial_write_error(error));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn grow(&self, from: u64, to: u64, fill: Fill) -> io::Result<()> {
        match fill {
            // Windows allocates the space when a file that is not sparse is extended.
            Fill::Reserve => self.file.set_len(to),
            Fill::Zeros => {
                for at in (from..to).step_by(ZEROS_SIZE) {
                    let size = (to - at).min(ZEROS_SIZE as u64) as usize;
                    self.write_full(&[0; ZEROS_SIZE][..size], at)?;
                }
                Ok(())
            }
        }
    }
}

/// Opens a file. Windows reports a directory at that path as "access denied", which would be
/// retried, so this function reports `if_dir` instead.
fn open_file(options: &OpenOptions, path: &Path, if_dir: ErrorKind) -> io::Result<fs::File> {
    options.open(path).map_err(|error| if path.is_dir() { if_dir.into() } else { error })
}

impl File for OsFile {
    fn path(&self) -> &Path {
        &self.path
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<usize> {
        let mut done = 0;
        while done < buffer.len() {
            let read = retry(|| self.file.seek_read(&mut buffer[done..], offset + done as u64));
            match read.map_err(self.failed("read"))? {
                0 => break,
                size => done += size,
            }
        }
        Ok(done)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> Result<()> {
        self.write_full(bytes, offset).map_err(self.failed("write"))
    }

    fn allocate(&self, size: u64, fill: Fill) -> Result<()> {
        let old = self.size()?;
        if size <= old {
            return Ok(());
        }
        self.grow(old, size, fill).map_err(|error| {
            // If freeing the space fails too, the file has extra zeros, which callers cope with.
            let _ = self.file.set_len(old);
            self.failed("extend")(error)
        })
    }

    fn sync(&self) -> Result<()> {
        // `FlushFileBuffers` needs a handle with write access.
        let synced = match self.access {
            Access::ReadWrite => self.file.sync_data(),
            Access::Read => {
                retry(|| calls::reopen_for_writing(&self.file)).and_then(|it| it.sync_data())
            }
        };
        synced.map_err(self.failed("sync"))
    }

    fn size(&self) -> Result<u64> {
        Ok(self.file.metadata().map_err(self.failed("read"))?.len())
    }

    fn has_other_links(&self) -> Result<bool> {
        Ok(calls::information(&self.file).map_err(self.failed("read"))?.nNumberOfLinks > 1)
    }

    fn is_in_place(&self) -> Result<bool> {
        let is_same = match retry(|| open_any(&self.absolute, 0)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            found => found.and_then(|it| Ok(calls::identity(&it)? == calls::identity(&self.file)?)),
        };
        is_same.map_err(self.failed("read"))
    }
}
