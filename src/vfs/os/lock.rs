//! The lock of a store. It consists of a lock on the directory itself and a lock on the file `LOCK`
//! in it.
//!
//! The directory lock is needed because the file lock is lost if `LOCK` is removed: another process
//! could then create and lock a new file. The file lock is needed because, on a network file
//! system, other machines see only file locks. The file system needs to support only one of the
//! two.
//!
//! Both are advisory `flock`s on their own descriptors: they exclude other handles in this process as well as other
//! processes, and the system releases them when the process ends. The file also holds the owner's process id, for users and
//! for the error message.
//!
//! A process that wants to wait blocks on the directory lock: see [`OsVfs::wait_for_lock`].

use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Mutex;
use std::{fmt, fs};

use rustix::fs::FlockOperation::NonBlockingLockExclusive;
use rustix::fs::{FlockOperation, OFlags, flock, ftruncate, major, minor};
use rustix::io::Errno;

use super::fork::{self, Process};
use super::{OsVfs, identity, is_unavailable, network, read_full};
use crate::error::{Error, Result};
use crate::vfs::Lock;

/// Number of bytes of a lock file to read for its holder's pid.
const TEXT_SIZE: usize = 32;

/// Locks `path` and the directory that it is in, and writes `content` into `path`.
pub(super) fn take(vfs: &OsVfs, path: &Path, content: &[u8]) -> Result<Box<dyn Lock>> {
    let locks = vfs.resolve_for_write(path).and_then(|_| {
        let dir = lock_dir(vfs, dir_of(path))?;
        let text = FileLock::on(open_lock_file(vfs, path)?, NonBlockingLockExclusive)?;
        if !dir.is_supported && !text.is_supported {
            return Err(Errno::NOLCK.into());
        }
        write_lock_file(&text, content)?;
        Ok(OsLock { _text: text, dir })
    });
    match locks {
        Ok(lock) => Ok(Box::new(lock)),
        Err(error) => Err(lock_error(vfs, path, error)),
    }
}

fn lock_error(vfs: &OsVfs, path: &Path, error: io::Error) -> Error {
    match error.kind() {
        ErrorKind::WouldBlock => Error::Locked { path: path.to_owned(), pid: holder(vfs, path) },
        _ => Error::io("lock", path, error),
    }
}

/// Locks a directory without waiting, unless `vfs` has already waited for that lock.
fn lock_dir(vfs: &OsVfs, dir: &Path) -> io::Result<FileLock> {
    let opened = vfs.open_dir(dir)?;
    // The directory may have been replaced while this process waited for its lock.
    if let Some(lock) = vfs.awaited_lock.as_ref().and_then(|awaited| awaited.take())
        && lock.is_on(&opened)
    {
        return Ok(lock);
    }
    Ok(FileLock::on(opened, NonBlockingLockExclusive)?)
}

/// A directory lock that a process has waited for, until [`take`] uses it.
pub(super) struct AwaitedLock(Mutex<Option<FileLock>>);

impl AwaitedLock {
    fn take(&self) -> Option<FileLock> {
        self.0.lock().ok()?.take()
    }
}

#[cfg(feature = "cli")]
impl OsVfs {
    /// Blocks until the directory of the lock file `path` is locked. Returns a file system whose
    /// next [`Vfs::lock`](crate::vfs::Vfs::lock) uses that lock, so that no other process can take
    /// it in between.
    ///
    /// A process that is suspended during this call stops waiting until it continues, so it does not
    /// get the lock meanwhile.
    pub(crate) fn wait_for_lock(path: &Path) -> io::Result<OsVfs> {
        let dir = OsVfs.open_dir(dir_of(path))?;
        let lock = FileLock::on(dir, FlockOperation::LockExclusive)?;
        let awaited = AwaitedLock(Mutex::new(Some(lock)));
        Ok(OsVfs { awaited_lock: Some(awaited.into()), ..OsVfs })
    }

    /// Keeps all writers out of the store with the lock file `path`. It changes no file, so it
    /// needs only the permission to read.
    #[cfg(feature = "cli")]
    pub(crate) fn lock_without_writing(&self, path: &Path) -> Result<impl Sized + use<>> {
        lock_dir(self, dir_of(path)).map_err(|error| lock_error(self, path, error))
    }

    /// Returns the process that holds the lock file `path`, if that process is visible from here.
    #[cfg(target_os = "linux")]
    pub(crate) fn lock_holder(path: &Path) -> Option<u32> {
        holder(&OsVfs, path)
    }
}

fn dir_of(path: &Path) -> &Path {
    path.parent().unwrap_or(Path::new(""))
}

/// Opens without truncating, so that concurrent readers always find a pid.
fn open_lock_file(vfs: &OsVfs, path: &Path) -> io::Result<OwnedFd> {
    let open = || vfs.open_at(path, OFlags::RDWR);
    match open() {
        Err(error) if error.kind() == ErrorKind::NotFound => match vfs.create_at(path) {
            // Another process created the file first.
            Err(error) if error.kind() == ErrorKind::AlreadyExists => open(),
            created => created,
        },
        opened => opened,
    }
}

/// Writes the lock file through the descriptor that holds the lock, because SMB rejects writes
/// through any other.
fn write_lock_file(text: &FileLock, content: &[u8]) -> io::Result<()> {
    let Some(text) = &text.file else { return Ok(()) };
    match rustix::io::pwrite(text, content, 0) {
        // Ignore a full disk. The pid is only informational, and the store must still open so that
        // keys can be deleted.
        Err(Errno::NOSPC | Errno::DQUOT) => return Ok(()),
        written => written?,
    };
    let size = content.len() as u64;
    // Checking the size is cheaper than truncating unconditionally.
    let is_longer = rustix::fs::fstat(text)?.st_size as u64 > size;
    if is_longer {
        ftruncate(text, size)?;
    }
    Ok(())
}

/// Returns the pid of the lock's holder, if the lock file contains a pid and the holder is visible
/// from this process.
fn holder(vfs: &OsVfs, path: &Path) -> Option<u32> {
    let mut text = [0; TEXT_SIZE];
    let size =
        read_full(&vfs.open_noatime(path, OFlags::RDONLY).ok()?.into(), &mut text, 0).ok()?;
    let written = crate::vfs::pid_in(&text[..size])?;

    // The pid in the file may be from another container or machine, so verify it with `/proc/locks`
    // if that exists.
    if fs::metadata("/proc/locks").is_err() {
        return Some(written);
    }
    let (dev, inode) = identity(vfs.open_dir(dir_of(path)).ok()?, Path::new("")).ok()?;
    let file_id = format!("{:02x}:{:02x}:{inode}", major(dev), minor(dev));
    let find = |locks: &str| {
        locks.lines().find_map(|lock| {
            let words: Vec<&str> = lock.split_whitespace().collect();
            let [_, "FLOCK", _, _, pid, locked, ..] = words[..] else { return None };
            let pid: u32 = pid.parse().ok()?;
            // On Btrfs, `/proc/locks` shows a different device number than `stat`, so also accept a
            // match on inode and pid.
            let is_same_inode = locked.rsplit(':').next() == file_id.rsplit(':').next();
            (locked == file_id || (is_same_inode && pid == written)).then_some(pid)
        })
    };

    // When other processes take many locks, the entry is sometimes not found at the first try. The
    // cause is unknown.
    (0..3).find_map(|_| find(&fs::read_to_string("/proc/locks").ok()?))
}

/// The lock of a store. It is released when dropped, or when the process ends.
struct OsLock {
    _text: FileLock,
    /// Released last, so that a process that gets the directory lock also finds the file unlocked.
    dir: FileLock,
}

impl Lock for OsLock {
    fn is_held(&self) -> bool {
        self.dir.process.is_current()
    }
}

/// An open file or directory, locked if its file system supports that.
struct FileLock {
    /// `Some` until the lock is dropped.
    file: Option<OwnedFd>,
    is_supported: bool,
    process: Process,
    fork_entry: &'static fork::HeldDescriptor,
}

impl FileLock {
    fn on(file: OwnedFd, operation: FlockOperation) -> rustix::io::Result<FileLock> {
        let process = Process::current();
        let fork_entry = fork::close_in_children(&file);
        let locked = flock(&file, operation);
        let locked = locked.map_err(|errno| match errno {
            // SMB reports a lock that is already held as `EACCES`.
            Errno::ACCESS if network(&file).is_some() => Errno::WOULDBLOCK,
            errno => errno,
        });
        let lock = FileLock { file: Some(file), is_supported: locked.is_ok(), process, fork_entry };
        match locked {
            Err(errno) if errno == Errno::NOLCK || is_unavailable(errno) => Ok(lock),
            locked => locked.map(|()| lock),
        }
    }

    /// Whether `other` is the file or directory that this lock is on.
    fn is_on(&self, other: &OwnedFd) -> bool {
        let id = |file: &OwnedFd| identity(file, Path::new("")).ok();
        self.file.as_ref().and_then(id).is_some_and(|own| Some(own) == id(other))
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        let file = self.file.take();
        if !self.process.is_current() {
            // This is a forked child, and the fork handler has already closed the descriptor. Its
            // number may now belong to another file, so do not close it again.
            std::mem::forget(file);
            return;
        }
        // Closing the descriptor is not enough. A child process that another thread is spawning
        // briefly has a copy, and would hold the lock for that long. If unlocking fails, closing is
        // the fallback.
        if let Some(file) = &file {
            let _ = flock(file, FlockOperation::Unlock);
        }
        self.fork_entry.clear();
    }
}

impl fmt::Debug for OsLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OsLock")
    }
}

impl fmt::Debug for AwaitedLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AwaitedLock")
    }
}
