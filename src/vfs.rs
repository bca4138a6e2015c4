//! The file system interface of the engine.
//!
//! [`os`] is the real file system and the only user of `std::fs`; [`sim`] is a simulated disk in
//! memory that tracks what is durable; [`fault`] wraps another file system and injects errors.

#[cfg(not(unix))]
mod errno;
#[cfg(not(target_family = "wasm"))]
pub mod fault;
pub(crate) mod file_slot;
#[cfg(target_family = "wasm")]
pub mod host;
#[cfg(unix)]
pub mod os;
#[cfg(all(feature = "server", unix))]
pub(crate) mod progress;
pub mod sim;
#[cfg(windows)]
#[doc(hidden)]
pub mod windows;

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use crate::error::{Error, Result};
#[cfg(not(unix))]
use errno::Errno;
#[cfg(target_family = "wasm")]
pub use host as os;
#[cfg(unix)]
use rustix::io::Errno;
#[cfg(windows)]
#[doc(inline)]
pub use windows as os;

/// The name that `network_name` returns for a file system that cannot sync directories.
const CANNOT_SYNC: &str = "no directory fsync";

/// How [`Vfs::open`] opens an existing file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Read only. Does not even update the access time, where the system supports that.
    Read,
    /// Read and write.
    ReadWrite,
}

/// How [`File::allocate`] fills a file's new bytes. In both cases they read as zeros.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fill {
    /// Only reserves space, so that later writes cannot run out of it. Cheap.
    Reserve,
    /// Writes actual zeros (in 4 KiB writes), so that overwriting them later changes no file
    /// metadata. The allocation is slower, but each later sync costs half as much.
    Zeros,
}

/// How a file will be read, for [`File::advise`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Advice {
    /// Random access: disables readahead from now on.
    Scattered,
    /// This range will be read next, and may be prefetched.
    Next {
        /// The offset of the range.
        offset: u64,
        /// The size of the range in bytes.
        size: u64,
    },
    /// The file will not be read again soon. Its cached pages may be dropped, so that the next read
    /// comes from disk.
    Done,
}

/// An open file. All methods take `&self` and may be called from several threads.
///
/// Errors are [`crate::Error::Io`] and carry the file's path.
pub trait File: Send + Sync + fmt::Debug {
    /// Returns the path with which the file was opened.
    fn path(&self) -> &Path;

    /// Reads at `offset` until `buffer` is full or the file ends; returns the bytes read. Fewer
    /// than requested means the end of the file, never an error.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<usize>;

    /// Reads without blocking: copies the leading bytes of the range that are in the page cache,
    /// and returns their number. It may start to read the rest from disk, but does not wait. Errors
    /// are left to [`File::read_at`].
    fn read_at_once(&self, _buffer: &mut [u8], _offset: u64) -> usize {
        0
    }

    /// Writes all of `bytes` at `offset`, extending the file if necessary. After an error, some of
    /// the bytes may have been written. If the error's kind is `StorageFull`, `QuotaExceeded` or
    /// `FileTooLarge`, nothing was written.
    fn write_at(&self, bytes: &[u8], offset: u64) -> Result<()>;

    /// Like [`File::write_at`], for bytes in several buffers (a vectored write).
    fn write_parts_at(&self, parts: &[&[u8]], offset: u64) -> Result<()> {
        self.write_at(&parts.concat(), offset)
    }

    /// Extends the file with zeros to `size` bytes; does nothing if it is already that large.
    ///
    /// # Errors
    /// When the disk is full; the file then still has its old content, and at least its old size.
    fn allocate(&self, size: u64, fill: Fill) -> Result<()>;

    /// Makes the content and the size durable (`fdatasync`). After an error, everything written
    /// since the last sync counts as lost, even if a later sync succeeds.
    fn sync(&self) -> Result<()>;

    /// Starts writing dirty pages to disk, so that the next [`File::sync`] has little left to do. Only that sync
    /// reports errors.
    fn write_back(&self) {}

    /// The file's size in bytes.
    fn size(&self) -> Result<u64>;

    /// Frees up to `size` bytes at the end of a removed file, and returns its remaining size.
    /// Freeing a large file all at once would block other I/O.
    ///
    /// # Errors
    /// If the file still has a name, or is open elsewhere.
    fn shrink_removed(&self, _size: u64) -> Result<u64> {
        Ok(0)
    }

    /// Truncates the file to `size`, if it is not open elsewhere and has no other hard link. This
    /// only saves space, so it may do nothing.
    fn trim_unshared(&self, _size: u64) {}

    /// Whether the file has another hard link, which would see every write to this file.
    fn has_other_links(&self) -> Result<bool> {
        Ok(false)
    }

    /// Whether the file counts against the process's limit on open files.
    fn has_descriptor(&self) -> bool {
        true
    }

    /// Tells the system how the file will be read. Only a hint for speed, which may be ignored.
    fn advise(&self, _advice: Advice) {}

    /// Whether the path still refers to this file, that is, the file was not removed, moved or
    /// replaced.
    fn is_in_place(&self) -> Result<bool> {
        Ok(true)
    }
}

/// A held advisory lock; released when dropped, and by the system when its process dies.
pub trait Lock: Send + Sync + fmt::Debug {
    /// Whether this process holds the lock; `false` in a child that was forked since.
    fn is_held(&self) -> bool {
        true
    }
}

/// A directory of files: create, open, list, rename, link, remove, lock, sync.
///
/// As on a real disk, a name that was created, linked, renamed or removed is durable only after
/// [`Vfs::sync_dir`] on its directory, and content only after [`File::sync`].
pub trait Vfs: Send + Sync + fmt::Debug {
    /// Returns this file system with a directory held open. Paths that begin with `dir` keep
    /// referring to that directory, even if the process changes its current directory or the
    /// directory is renamed. Other paths work as before.
    fn hold_dir(&self, dir: &Path) -> Result<Arc<dyn Vfs>>;

    /// Returns a view of this file system that limits the permissions of new files and directories.
    /// A new file gets no wider permissions than `file`. [`Vfs::create_dir_all`] gives its
    /// directory no wider permissions than the directory of `file` has, even if its directory
    /// already exists. If a limit is already set, that limit stays in force.
    ///
    /// Returns `None` if the file system has no permissions.
    fn with_permissions_of(&self, _file: &Path) -> Option<Arc<dyn Vfs>> {
        None
    }

    /// Creates a new, empty file for reading and writing; it must not exist.
    fn create(&self, path: &Path) -> Result<Arc<dyn File>>;

    /// Opens an existing file.
    fn open(&self, path: &Path, access: Access) -> Result<Arc<dyn File>>;

    /// Whether the file or directory exists. Only "not found" gives `false`; other errors are
    /// returned.
    fn exists(&self, path: &Path) -> Result<bool>;

    /// The names in a directory, in byte order (without `.` and `..`).
    fn list(&self, dir: &Path) -> Result<Vec<String>>;

    /// Renames a file, replacing the target.
    fn rename(&self, from: &Path, to: &Path) -> Result<()>;

    /// Creates a hard link, whose name must not exist yet. Both names share the content, which
    /// exists until both are removed.
    ///
    /// # Errors
    /// If linking fails. The store makes a copy instead if the error's kind is `CrossesDevices`,
    /// `PermissionDenied`, `TooManyLinks` or `Unsupported`.
    fn link(&self, from: &Path, to: &Path) -> Result<()>;

    /// Removes a file.
    fn remove(&self, path: &Path) -> Result<()>;

    /// Removes a large file. If freeing its space all at once would block other I/O, returns an
    /// open handle, so that the caller can free it in steps with [`File::shrink_removed`].
    fn remove_open(&self, path: &Path) -> Result<Option<Arc<dyn File>>> {
        self.remove(path).map(|()| None)
    }

    /// Creates a directory and its missing parents; returns `true` if it did not exist.
    fn create_dir_all(&self, path: &Path) -> Result<bool>;

    /// Makes the directory's entries durable (fsync on the directory).
    fn sync_dir(&self, path: &Path) -> Result<()>;

    /// Returns the name of the directory's file system, if it is a network file system or another
    /// kind whose locks and syncs may be weaker.
    fn network_name(&self, _dir: &Path) -> Option<&'static str> {
        None
    }

    /// Free and total space, in bytes, of the file system that holds the directory, if known.
    fn space(&self, _dir: &Path) -> Option<(u64, u64)> {
        None
    }

    /// Brings [`Vfs::space`] up to date. Btrfs counts a removed file as free only after its next commit.
    #[doc(hidden)]
    fn sync_space(&self, _dir: &Path) {}

    /// The number of the device that holds the directory, if known.
    #[doc(hidden)]
    fn device(&self, _dir: &Path) -> Option<u64> {
        None
    }

    /// Takes the exclusive lock on the directory of `path` without waiting, then writes `content` into `path` (creating
    /// the file if necessary). Removing the file does not release the lock.
    ///
    /// # Errors
    /// [`crate::Error::Locked`] with the pid found in the file when the lock is held by another handle,
    /// of this process or another.
    fn lock(&self, path: &Path, content: &[u8]) -> Result<Box<dyn Lock>>;
}

/// Whether a call failed for lack of space: the disk is full, a quota is used up, or the file would
/// become larger than allowed. A [`File::write_at`] that failed like this has changed nothing.
#[must_use]
#[doc(hidden)]
pub fn is_refusal(error: &Error) -> bool {
    use ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.io_kind(), Some(StorageFull | QuotaExceeded | FileTooLarge))
}

/// Like [`is_refusal`], but also true for a write that filled the disk part of the way through a
/// temporary file. The content of such a file does not matter.
pub(crate) fn is_lack_of_space(error: &Error) -> bool {
    let Error::Io { path, .. } = error else { return false };
    let is_temporary = path.extension().is_some_and(|extension| extension == "tmp");
    is_refusal(error) || (is_temporary && is_full_disk(error))
}

/// Whether a call failed for lack of space, even if it was a write that has changed its file.
pub(crate) fn is_full_disk(error: &Error) -> bool {
    use ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    let Error::Io { source, .. } = error else { return false };
    let cause = source.get_ref().and_then(|inner| inner.downcast_ref::<io::Error>());
    let kind = cause.map_or(source.kind(), io::Error::kind);
    matches!(kind, StorageFull | QuotaExceeded | FileTooLarge)
}

/// Wraps the error of a write that may have written some bytes, so that [`is_refusal`] is false for
/// it.
fn partial_write_error(error: io::Error) -> io::Error {
    io::Error::new(ErrorKind::WriteZero, error)
}

/// Whether a failed [`Vfs::link`] means that links are not possible here, rather than that
/// something went wrong.
#[must_use]
#[doc(hidden)]
pub fn cannot_link(error: &Error) -> bool {
    use ErrorKind::{CrossesDevices, PermissionDenied, TooManyLinks, Unsupported};
    let kind = error.io_kind();
    kind.is_some_and(|kind| {
        matches!(kind, CrossesDevices | PermissionDenied | TooManyLinks | Unsupported)
    })
}

/// Whether this is a metadata file that Finder or Explorer leaves behind. A directory with only
/// such files counts as empty, and they do not prevent the removal of a backup.
pub(crate) fn is_desktop_metadata(name: &str) -> bool {
    let is_known = |known: &&str| name.eq_ignore_ascii_case(known);
    name.starts_with("._") || [".DS_Store", "Thumbs.db", "desktop.ini"].iter().any(is_known)
}

/// Fails if the parent directory of a new output is missing. Creating it would hide a misspelt path
/// or a disk that is not mounted.
pub(crate) fn expect_parent(path: &Path) -> Result<()> {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() && !parent.exists() => {
            let why = format!("there is no directory {}", parent.display());
            Err(Error::io("create", path, io::Error::new(io::ErrorKind::NotFound, why)))
        }
        _ => Ok(()),
    }
}

/// Opens a file for reading. Returns `None` if it does not exist, for example because a writer has
/// just removed it.
pub(crate) fn open_if_exists(vfs: &dyn Vfs, path: &Path) -> Result<Option<Arc<dyn File>>> {
    match vfs.open(path, Access::Read) {
        Ok(file) => Ok(Some(file)),
        Err(error) if error.is_not_found() => Ok(None),
        Err(error) => Err(error),
    }
}

/// Reads a whole file, at most `size_max` bytes of it.
///
/// # Errors
/// The errors of [`File::size`] and [`File::read_at`].
pub fn read_all(file: &dyn File, size_max: u64) -> Result<Vec<u8>> {
    let size = file.size()?.min(size_max);
    let mut bytes = vec![0; usize::try_from(size).unwrap_or(usize::MAX)];
    let read = file.read_at(&mut bytes, 0)?;
    bytes.truncate(read);
    Ok(bytes)
}

/// Parses the holder's pid from the beginning of a lock file.
fn pid_in(text: &[u8]) -> Option<u32> {
    let digits = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    std::str::from_utf8(&text[..digits]).ok()?.parse().ok()
}

/// Replaces an empty path, which `Path::parent` returns for a bare name, by the current directory.
fn dir_or_current(path: &Path) -> &Path {
    if path.as_os_str().is_empty() { Path::new(".") } else { path }
}
