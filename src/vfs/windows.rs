//! The real file system on Windows. The rest of the crate uses this module under the name `os`.
//!
//! - Files are opened with all three share modes, so that a reader can hold a file that the writer
//!   appends to, renames or removes. Only the lock file differs: see `lock`.
//! - A call is retried while another program, such as a virus scanner, briefly holds the file.
//! - A held directory ([`Vfs::hold_dir`]) is an absolute path. Windows itself refuses to rename a
//!   directory while a file in it is open.
//! - New files inherit the access control list of their directory.
#![expect(clippy::disallowed_methods, reason = "this module is what the others go through")]

mod calls;
mod file;
mod lock;
mod removal;
mod retry;

use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::windows::fs::OpenOptionsExt;
use std::path::{self, Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use windows_sys::Win32::Foundation::{
    ERROR_INVALID_FUNCTION, ERROR_INVALID_PARAMETER, ERROR_NOT_SUPPORTED, ERROR_SHARING_VIOLATION,
    WIN32_ERROR,
};
use windows_sys::Win32::Storage::FileSystem::{FILE_ADD_FILE, FILE_FLAG_BACKUP_SEMANTICS};

use super::{Access, CANNOT_SYNC, File, Lock, Vfs, dir_or_current};
use crate::error::{Error, Result};
use file::OsFile;
use retry::retry;

/// The operating system's file system, with any directories that `Vfs::hold_dir` has resolved.
#[derive(Clone, Debug, Default)]
pub struct OsVfs {
    held: Option<Arc<HeldDir>>,
}

/// The operating system's file system, without held directories.
#[expect(non_upper_case_globals, reason = "it is written like its type, as a unit struct is")]
pub const OsVfs: OsVfs = OsVfs { held: None };

#[derive(Debug)]
struct HeldDir {
    /// The path prefix that refers to this directory.
    path: PathBuf,
    absolute: PathBuf,
    /// Set when a sync failed because the file system cannot sync directories.
    cannot_sync: AtomicBool,
    /// The directories held earlier.
    others: OsVfs,
}

impl OsVfs {
    /// Keeps all writers out of the store with the lock file `path`. It changes no file, so it needs only
    /// the permission to read. Without that file, no writer has the store open, and nothing is locked.
    #[cfg(feature = "cli")]
    pub(crate) fn lock_without_writing(&self, path: &Path) -> Result<Option<impl Sized + use<>>> {
        match self.at("lock", path, |absolute| lock::lock_file(std::fs::File::open(absolute)?)) {
            Ok(Ok(lock)) => Ok(Some(lock)),
            Ok(Err(pid)) => Err(Error::Locked { path: path.to_owned(), pid }),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Checks that this process may create files in a directory.
    ///
    /// # Errors
    /// [`Error::Io`] with the reason.
    pub fn check_writable(dir: &Path) -> Result<()> {
        let opened = open_any(dir_or_current(dir), FILE_ADD_FILE);
        opened.map(drop).map_err(|error| Error::io("write into", dir, error))
    }

    /// Removes a directory with all its content.
    pub(crate) fn remove_tree(dir: &Path) -> io::Result<()> {
        retry(|| fs::remove_dir_all(dir))
    }

    /// Does nothing, because new files inherit their access rights from their directory.
    #[cfg(feature = "cli")]
    pub(crate) fn hand_over_store(_dir: &Path, _source: &Path) {}

    /// Returns a value that all hard links to a file share, or `None` if there is no such file.
    pub(crate) fn identity_of(file: &Path) -> Option<(u64, u128)> {
        calls::identity(&open_any(file, 0).ok()?).ok()
    }

    /// Makes a path absolute, using the most recently held directory that contains the path.
    fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        let Some(held) = &self.held else { return path::absolute(dir_or_current(path)) };
        match path.strip_prefix(&held.path) {
            Ok(name) => Ok(held.absolute.join(name)),
            Err(_) => held.others.resolve(path),
        }
    }

    /// Runs `call` on the resolved path, and names `action` and `path` in its error.
    fn at<T>(
        &self,
        action: &'static str,
        path: &Path,
        call: impl FnOnce(&Path) -> io::Result<T>,
    ) -> Result<T> {
        let done = self.resolve(path).and_then(|it| call(&it).map_err(|error| explain(&it, error)));
        done.map_err(|error| Error::io(action, path, error))
    }
}

impl Vfs for OsVfs {
    fn hold_dir(&self, dir: &Path) -> Result<Arc<dyn Vfs>> {
        let absolute = OsVfs.at("open", dir, |dir| check_dir(dir).map(|()| dir.to_owned()))?;
        let held = HeldDir {
            path: dir.to_owned(),
            absolute,
            cannot_sync: AtomicBool::new(false),
            others: self.clone(),
        };
        Ok(Arc::new(OsVfs { held: Some(Arc::new(held)) }))
    }

    fn create(&self, path: &Path) -> Result<Arc<dyn File>> {
        Ok(Arc::new(self.at("create", path, |absolute| OsFile::create(path, absolute))?))
    }

    fn open(&self, path: &Path, access: Access) -> Result<Arc<dyn File>> {
        Ok(Arc::new(self.at("open", path, |absolute| OsFile::open(path, absolute, access))?))
    }

    fn exists(&self, path: &Path) -> Result<bool> {
        match self.at("open", path, |path| retry(|| fs::metadata(path))) {
            Err(error) if error.is_not_found() => Ok(false),
            found => found.map(|_| true),
        }
    }

    fn list(&self, dir: &Path) -> Result<Vec<String>> {
        self.at("list", dir, |dir| {
            check_dir(dir)?;
            let mut names = Vec::new();
            for entry in fs::read_dir(dir)? {
                // A name that is not valid Unicode is not one of ours.
                if let Ok(name) = entry?.file_name().into_string()
                    && !removal::is_removed(&name)
                {
                    names.push(name);
                }
            }
            names.sort_unstable();
            Ok(names)
        })
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.at("rename", from, |from| {
            let to = self.resolve(to)?;
            retry(|| fs::rename(from, &to))
        })
    }

    fn link(&self, from: &Path, to: &Path) -> Result<()> {
        self.at("link", from, |from| {
            let to = self.resolve(to)?;
            match retry(|| fs::hard_link(from, &to)) {
                // FAT has no hard links, and `cannot_link` needs this kind of error.
                Err(error) if is_unsupported(&error) => Err(ErrorKind::Unsupported.into()),
                linked => linked,
            }
        })
    }

    fn remove(&self, path: &Path) -> Result<()> {
        self.at("remove", path, removal::remove)
    }

    fn create_dir_all(&self, path: &Path) -> Result<bool> {
        OsVfs.at("create", path, |path| {
            let is_new = !path.is_dir();
            fs::create_dir_all(path).map(|()| is_new)
        })
    }

    fn sync_dir(&self, path: &Path) -> Result<()> {
        // `FlushFileBuffers` needs write access, which a user may lack for a store's parent.
        let open =
            |dir: &Path| match OpenOptions::new().write(true).custom_flags(ANY_KIND).open(dir) {
                Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(None),
                opened => opened.map(Some),
            };
        self.at("sync", path, |dir| {
            let Some(dir) = retry(|| open(dir))? else { return Ok(()) };
            match dir.sync_all() {
                Err(error) if is_unsupported(&error) => {
                    if let Some(held) = &self.held {
                        held.cannot_sync.store(true, Ordering::Relaxed);
                    }
                    Ok(())
                }
                synced => synced,
            }
        })
    }

    fn network_name(&self, dir: &Path) -> Option<&'static str> {
        if calls::is_remote(&self.resolve(dir).ok()?) {
            return Some("network drive");
        }
        self.held.as_ref()?.cannot_sync.load(Ordering::Relaxed).then_some(CANNOT_SYNC)
    }

    fn space(&self, dir: &Path) -> Option<(u64, u64)> {
        calls::space(&self.resolve(dir).ok()?)
    }

    fn device(&self, dir: &Path) -> Option<u64> {
        OsVfs::identity_of(&self.resolve(dir).ok()?).map(|(volume, _)| volume)
    }

    fn lock(&self, path: &Path, content: &[u8]) -> Result<Box<dyn Lock>> {
        match self.at("lock", path, |absolute| lock::take(absolute, content))? {
            Ok(lock) => Ok(Box::new(lock)),
            Err(pid) => Err(Error::Locked { path: path.to_owned(), pid }),
        }
    }
}

/// The flag with which `CreateFile` opens directories as well as files.
const ANY_KIND: u32 = FILE_FLAG_BACKUP_SEMANTICS;

/// Opens a file or a directory with exactly these access rights.
fn open_any(path: &Path, rights: u32) -> io::Result<fs::File> {
    OpenOptions::new().access_mode(rights).custom_flags(ANY_KIND).open(path)
}

fn check_dir(path: &Path) -> io::Result<()> {
    if fs::metadata(path)?.is_dir() { Ok(()) } else { Err(ErrorKind::NotADirectory.into()) }
}

/// Rewrites two errors of Windows.
///
/// - A file that is not shared gets advice. A running LevelDB holds its WAL and manifest like that.
/// - A path that leads through a file is reported as not found. Callers treat "not found" as an
///   absent store, so that error becomes the one that Unix gives.
fn explain(path: &Path, error: io::Error) -> io::Error {
    if has_code(&error, &[ERROR_SHARING_VIOLATION]) {
        let advice = "another program has it open and does not share it; close that program";
        return io::Error::new(ErrorKind::ResourceBusy, advice);
    }
    let nearest_parent = || path.ancestors().skip(1).find_map(|it| fs::metadata(it).ok());
    if error.kind() == ErrorKind::NotFound && nearest_parent().is_some_and(|it| it.is_file()) {
        return ErrorKind::NotADirectory.into();
    }
    error
}

fn has_code(error: &io::Error, codes: &[WIN32_ERROR]) -> bool {
    error.raw_os_error().is_some_and(|code| codes.contains(&code.cast_unsigned()))
}

/// Whether the file system does not implement a call.
fn is_unsupported(error: &io::Error) -> bool {
    has_code(error, &[ERROR_INVALID_FUNCTION, ERROR_INVALID_PARAMETER, ERROR_NOT_SUPPORTED])
}

/// Syncs a file that is open for writing.
#[allow(dead_code, reason = "only the programs open files of their own")]
pub(crate) fn sync_file(file: &fs::File) -> io::Result<()> {
    file.sync_data()
}

#[cfg(test)]
mod tests;
