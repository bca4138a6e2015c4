//! The browser's replacement for `os`: the files that the user has given to the page. They are
//! read-only, and `web_ui/page/site/worker.js` reads them in slices.
#![expect(unsafe_code, reason = "calls of the script around the module")]

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use HostVfs as OsVfs;

use crate::error::{Error, Result};
use crate::vfs::{Access, File, Fill, Lock, Vfs};

#[link(wasm_import_module = "host")]
unsafe extern "C" {
    /// Returns the handle (`number`) of the file or directory at this path, or a negative value if
    /// there is none.
    fn find(path: *const u8, size: usize) -> i32;
    safe fn is_dir(number: i32) -> bool;
    /// Returns the size of the content. A directory's content is the names of its entries, each
    /// followed by a slash.
    safe fn size(number: i32) -> f64;
    /// Fills the buffer, which must not extend past the end of the file. Returns whether the read
    /// succeeded.
    fn read(number: i32, into: *mut u8, size: usize, offset: f64) -> bool;
}

/// The message for a failed read. Browsers give no details, so it states the usual cause.
const CHANGED: &str = "the file was changed or removed after it was selected; close the program that uses it, or copy its folder, \
    and select it again";

/// The files that the user has given to the page.
#[derive(Clone, Debug, Default)]
pub struct HostVfs;

#[derive(Debug)]
struct HostFile {
    path: PathBuf,
    number: i32,
}

impl HostFile {
    fn at(path: &Path) -> Option<HostFile> {
        let bytes = path.as_os_str().as_encoded_bytes();
        // SAFETY: the script reads these bytes, and keeps no reference to them.
        let number = unsafe { find(bytes.as_ptr(), bytes.len()) };
        (number >= 0).then(|| HostFile { path: path.to_owned(), number })
    }

    /// Looks up a file, or a directory if `wants_dir` is set. `action` is the verb for the error
    /// message.
    fn of_kind(action: &'static str, path: &Path, wants_dir: bool) -> Result<HostFile> {
        let kind = match HostFile::at(path) {
            Some(found) if is_dir(found.number) == wants_dir => return Ok(found),
            Some(_) if wants_dir => ErrorKind::NotADirectory,
            Some(_) => ErrorKind::IsADirectory,
            None => {
                let error = io::Error::new(ErrorKind::NotFound, "no such file or directory");
                return Err(Error::io(action, path, error));
            }
        };
        Err(Error::io(action, path, kind.into()))
    }
}

fn refused<T>(path: &Path) -> Result<T> {
    let error = io::Error::new(ErrorKind::ReadOnlyFilesystem, "files are read-only in the browser");
    Err(Error::io("write", path, error))
}

impl HostVfs {
    /// # Errors
    /// Always: nothing can be written.
    pub fn check_writable(dir: &Path) -> Result<()> {
        refused(dir)
    }

    pub(crate) fn remove_tree(_: &Path) -> io::Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    /// No writer can open a store in a browser.
    pub(crate) fn lock_without_writing(&self, _: &Path) -> Result<()> {
        Ok(())
    }

    pub(crate) fn hand_over_store(_: &Path, _: &Path) {}

    /// Returns `None`, because a browser has no hard links.
    pub(crate) fn identity_of(_: &Path) -> Option<(u64, u128)> {
        None
    }
}

impl File for HostFile {
    fn path(&self) -> &Path {
        &self.path
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<usize> {
        let wanted = self.size()?.saturating_sub(offset).min(buffer.len() as u64) as usize;
        if wanted == 0 {
            return Ok(0);
        }
        // SAFETY: the script writes `wanted` bytes, and the buffer is at least that long.
        let has_read = unsafe { read(self.number, buffer.as_mut_ptr(), wanted, offset as f64) };
        if !has_read {
            return Err(Error::io("read", &self.path, io::Error::other(CHANGED)));
        }
        Ok(wanted)
    }

    fn write_at(&self, _: &[u8], _: u64) -> Result<()> {
        refused(&self.path)
    }

    fn allocate(&self, _: u64, _: Fill) -> Result<()> {
        refused(&self.path)
    }

    fn sync(&self) -> Result<()> {
        refused(&self.path)
    }

    fn size(&self) -> Result<u64> {
        Ok(size(self.number) as u64)
    }
}

impl Vfs for HostVfs {
    fn hold_dir(&self, dir: &Path) -> Result<Arc<dyn Vfs>> {
        HostFile::of_kind("open", dir, /* wants_dir */ true).map(|_| Arc::new(HostVfs) as _)
    }

    fn open(&self, path: &Path, access: Access) -> Result<Arc<dyn File>> {
        match access {
            Access::Read => {
                Ok(Arc::new(HostFile::of_kind("open", path, /* wants_dir */ false)?))
            }
            Access::ReadWrite => refused(path),
        }
    }

    fn exists(&self, path: &Path) -> Result<bool> {
        Ok(HostFile::at(path).is_some())
    }

    fn list(&self, dir: &Path) -> Result<Vec<String>> {
        let all =
            super::read_all(&HostFile::of_kind("list", dir, /* wants_dir */ true)?, u64::MAX)?;
        let mut names: Vec<_> =
            String::from_utf8_lossy(&all).split_terminator('/').map(str::to_owned).collect();
        names.sort_unstable();
        Ok(names)
    }

    fn create(&self, path: &Path) -> Result<Arc<dyn File>> {
        refused(path)
    }

    fn rename(&self, from: &Path, _: &Path) -> Result<()> {
        refused(from)
    }

    fn link(&self, _: &Path, to: &Path) -> Result<()> {
        refused(to)
    }

    fn remove(&self, path: &Path) -> Result<()> {
        refused(path)
    }

    fn create_dir_all(&self, path: &Path) -> Result<bool> {
        refused(path)
    }

    fn sync_dir(&self, path: &Path) -> Result<()> {
        refused(path)
    }

    fn lock(&self, path: &Path, _: &[u8]) -> Result<Box<dyn Lock>> {
        refused(path)
    }
}

/// Fails, because the page cannot write files.
#[allow(dead_code, reason = "only the programs open files of their own")]
pub(crate) fn sync_file(_: &impl io::Write) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}
