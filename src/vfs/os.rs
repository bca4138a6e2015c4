//! The real file system, and the only user of `std::fs` in the engine.
//!
//! - Every positioned read and write is a `pread` or `pwrite`, or behaves like one, so handles can
//!   be shared freely.
//! - Opening for reading does not even update the access time, if the system allows that.
//! - A held directory ([`Vfs::hold_dir`]) is accessed through its descriptor, even if the process
//!   changes its current directory or the directory is renamed.
//! - Files opened before a `fork` cannot be changed by the child.
//! - A file that root creates is given to the owner of its directory, so that a service can still
//!   use its store after root has compacted it.
#![expect(clippy::disallowed_methods, reason = "this module is what the others go through")]

mod allocate;
mod fork;
mod lock;
#[cfg(target_os = "linux")]
mod map;
mod network;
mod permissions;
mod pipes;
#[cfg(all(target_os = "linux", feature = "cli"))]
pub(crate) mod read_watch;
#[cfg(target_os = "linux")]
mod shrink;
mod space;

use std::fs;
use std::io::{self, ErrorKind};
#[cfg(any(target_os = "linux", target_os = "android"))]
use std::num::NonZeroU64;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use rustix::fs::{AtFlags, CWD, Dev, Dir, Gid, Mode, OFlags, Uid, fstat, statat};
use rustix::io::Errno;

use crate::error::{Error, Result};
use crate::vfs::{Access, CANNOT_SYNC, File, Fill, Lock, Vfs, dir_or_current, partial_write_error};
use allocate::{reserve, write_zeros};
use fork::Process;
use network::network;
use permissions::Template;

/// The operating system's file system, with any directories that `Vfs::hold_dir` keeps open.
#[derive(Clone, Debug, Default)]
pub struct OsVfs {
    held: Option<Arc<HeldDir>>,
    /// See [`Vfs::with_permissions_of`].
    template: Option<Arc<Template>>,
    /// The directory lock that the next [`Vfs::lock`] uses.
    awaited_lock: Option<Arc<lock::AwaitedLock>>,
}

/// The operating system's file system, without held directories.
#[expect(
    non_upper_case_globals,
    reason = "a value that is written like its type, as a unit struct is"
)]
pub const OsVfs: OsVfs = OsVfs { held: None, template: None, awaited_lock: None };

#[derive(Debug)]
struct HeldDir {
    /// The path prefix that refers to this directory.
    path: PathBuf,
    dir: OwnedFd,
    process: Process,
    /// Set when a sync failed because the file system cannot sync directories.
    cannot_sync: AtomicBool,
    /// The directories held earlier.
    others: OsVfs,
}

impl OsVfs {
    /// Checks that this process may create and remove files in a directory.
    ///
    /// # Errors
    /// [`Error::Io`] with the reason.
    pub fn check_writable(dir: &Path) -> Result<()> {
        use rustix::fs::Access;
        let allowed = rustix::fs::access(dir_or_current(dir), Access::WRITE_OK | Access::EXEC_OK);
        allowed.map_err(|errno| Error::io("write into", dir, errno.into()))
    }

    /// Whether a file lies on a read-only mount.
    #[cfg(feature = "server")]
    pub(crate) fn is_mounted_read_only(path: &Path) -> bool {
        let flag = rustix::fs::StatVfsMountFlags::RDONLY;
        rustix::fs::statvfs(path).is_ok_and(|mount| mount.f_flag.contains(flag))
    }

    /// Removes a directory with all its content.
    pub(crate) fn remove_tree(dir: &Path) -> std::io::Result<()> {
        std::fs::remove_dir_all(dir)
    }

    /// Returns a value that all hard links to a file share, or `None` if there is no such file.
    pub(crate) fn identity_of(file: &Path) -> Option<(u64, u128)> {
        fs::metadata(file).ok().map(|found| (found.dev(), found.ino().into()))
    }

    /// Resolves a path to a directory descriptor and a relative path. Uses the most recent
    /// directory that `hold_dir` opened and that contains the path. If there is none, uses the
    /// current directory.
    fn resolve<'p>(&'p self, path: &'p Path) -> (BorrowedFd<'p>, &'p Path) {
        let Some(held) = &self.held else { return (CWD, dir_or_current(path)) };
        match path.strip_prefix(&held.path) {
            Ok(name) => (held.dir.as_fd(), dir_or_current(name)),
            Err(_) => held.others.resolve(path),
        }
    }

    /// Like [`OsVfs::resolve`], for operations that modify a directory. Fails in a forked child of
    /// the process that held the directory.
    fn resolve_for_write<'p>(&'p self, path: &'p Path) -> io::Result<(BorrowedFd<'p>, &'p Path)> {
        if let Some(held) = &self.held {
            held.process.check()?;
        }
        Ok(self.resolve(path))
    }

    fn open_at(&self, path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
        let (dir, name) = self.resolve(path);
        let open = |flags| rustix::fs::openat(dir, name, flags, Mode::empty());
        pipes::open_without_waiting(flags | OFlags::CLOEXEC, open)
    }

    fn create_at(&self, path: &Path) -> io::Result<OwnedFd> {
        let allowed = self.template.as_ref().and_then(|template| template.for_file(path));
        let mode = allowed.map_or(Mode::from_raw_mode(0o666), |allowed| allowed.mode);
        let (dir, name) = self.resolve(path);
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let created = rustix::fs::openat(dir, name, flags, mode)?;
        self.inherit_owner(path, &created);
        if let Some(allowed) = allowed {
            allowed.impose_on(&created);
        }
        Ok(created)
    }

    /// When running as root, gives a new file or directory to the owner of its parent directory.
    fn inherit_owner(&self, path: &Path, new: &OwnedFd) {
        if !rustix::process::geteuid().is_root() {
            return;
        }
        let (dir, name) = self.resolve(path.parent().unwrap_or(Path::new("")));
        if let Ok(found) = statat(dir, name, AtFlags::empty())
            && found.st_uid != 0
        {
            let owner = Uid::from_raw(found.st_uid);
            let group = Gid::from_raw(found.st_gid);
            // If root may not change the owner, the file keeps the owner that it was created with.
            let _ = rustix::fs::fchown(new, Some(owner), Some(group));
        }
    }

    /// When running as root, gives a new directory to the owner of its parent.
    pub(crate) fn give_to_owner_of_parent(dir: &Path) {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW;
        if let Ok(new) = OsVfs.open_at(dir, flags) {
            OsVfs.inherit_owner(dir, &new);
        }
    }

    /// When running as root, gives the new root-owned store in `dir` to the owner of the `source`
    /// store.
    #[cfg(feature = "cli")]
    pub(crate) fn hand_over_store(dir: &Path, source: &Path) {
        let Ok(from) = rustix::fs::stat(source) else { return };
        let Ok(made) = rustix::fs::stat(dir) else { return };
        if !rustix::process::geteuid().is_root() || made.st_uid != 0 || from.st_uid == 0 {
            return;
        }

        let owner = Uid::from_raw(from.st_uid);
        let group = Gid::from_raw(from.st_gid);
        // Change the directory last, because its new owner could then replace the files in it.
        let files = OsVfs.names(dir).unwrap_or_default().into_iter().map(|name| dir.join(name));
        for path in files.chain([dir.to_owned()]) {
            // If root may not change the owner, the file keeps the owner that it was created with.
            let _ = rustix::fs::chownat(
                CWD,
                &path,
                Some(owner),
                Some(group),
                AtFlags::SYMLINK_NOFOLLOW,
            );
        }
    }

    fn open_dir(&self, path: &Path) -> io::Result<OwnedFd> {
        self.open_at(path, OFlags::RDONLY | OFlags::DIRECTORY)
    }

    /// Opens without updating the access time on reads, which only the file's owner may request.
    fn open_noatime(&self, path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
        #[cfg(any(target_os = "linux", target_os = "android"))]
        match self.open_at(path, flags | OFlags::NOATIME) {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {}
            opened => return opened,
        }
        self.open_at(path, flags)
    }

    /// The names in a directory, sorted. A name that is not UTF-8 is not one of ours and is left out.
    fn names(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        let mut entries = Dir::new(self.open_dir(dir)?)?;
        while let Some(entry) = entries.read() {
            let entry = entry?;
            match entry.file_name().to_str() {
                Ok("." | "..") | Err(_) => {}
                // Named pipes and the Unix socket of a running server have no contents.
                Ok(_) if pipes::is_pipe_or_socket(&entries, &entry) => {}
                Ok(name) => names.push(name.to_owned()),
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn wrap(&self, path: &Path, file: OwnedFd) -> Arc<dyn File> {
        Arc::new(OsFile {
            path: path.to_owned(),
            file: file.into(),
            vfs: self.clone(),
            process: Process::current(),
            identity: OnceLock::new(),
            #[cfg(target_os = "linux")]
            mapped: map::Mapped::default(),
        })
    }
}

impl Vfs for OsVfs {
    fn hold_dir(&self, dir: &Path) -> Result<Arc<dyn Vfs>> {
        // Open `dir` relative to the current directory, because it may lie outside the directories
        // that are already held open.
        let opened = OsVfs.open_dir(dir).map_err(|error| Error::io("open", dir, error))?;
        let held = HeldDir {
            path: dir.to_owned(),
            dir: opened,
            process: Process::current(),
            cannot_sync: AtomicBool::new(false),
            others: self.clone(),
        };
        Ok(Arc::new(OsVfs { held: Some(Arc::new(held)), ..self.clone() }))
    }

    fn with_permissions_of(&self, file: &Path) -> Option<Arc<dyn Vfs>> {
        let new = || Arc::new(Template { vfs: self.clone(), file: file.to_owned() });
        let template = Some(self.template.clone().unwrap_or_else(new));
        Some(Arc::new(OsVfs { template, ..self.clone() }))
    }

    fn create(&self, path: &Path) -> Result<Arc<dyn File>> {
        let created = self.resolve_for_write(path).and_then(|_| self.create_at(path));
        let created = created.map_err(|error| Error::io("create", path, error))?;
        // Set `O_NOATIME` only after creating the file. On a file system that gives new files
        // another owner, the open would otherwise create the file and then fail.
        #[cfg(any(target_os = "linux", target_os = "android"))]
        let _ = rustix::fs::fcntl_setfl(&created, OFlags::NOATIME);
        Ok(self.wrap(path, created))
    }

    fn open(&self, path: &Path, access: Access) -> Result<Arc<dyn File>> {
        let opened = match access {
            Access::Read => self.open_noatime(path, OFlags::RDONLY),
            Access::ReadWrite => self.open_noatime(path, OFlags::RDWR),
        };
        Ok(self.wrap(path, opened.map_err(|error| Error::io("open", path, error))?))
    }

    fn exists(&self, path: &Path) -> Result<bool> {
        let (dir, name) = self.resolve(path);
        match statat(dir, name, AtFlags::empty()) {
            Ok(_) => Ok(true),
            Err(Errno::NOENT) => Ok(false),
            Err(errno) => Err(Error::io("open", path, errno.into())),
        }
    }

    fn list(&self, dir: &Path) -> Result<Vec<String>> {
        self.names(dir).map_err(|error| Error::io("list", dir, error))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        let renamed = self.resolve_for_write(from).and_then(|(from_dir, from)| {
            let (to_dir, to) = self.resolve(to);
            Ok(rustix::fs::renameat(from_dir, from, to_dir, to)?)
        });
        renamed.map_err(|error| Error::io("rename", from, error))
    }

    fn link(&self, from: &Path, to: &Path) -> Result<()> {
        let linked = self.resolve_for_write(from).and_then(|(from_dir, from)| {
            let (to_dir, to) = self.resolve(to);
            match rustix::fs::linkat(from_dir, from, to_dir, to, AtFlags::empty()) {
                // `cannot_link` needs `ErrorKind::Unsupported`, which macOS's `ENOTSUP` may not get.
                Err(Errno::NOTSUP) => Err(Errno::OPNOTSUPP.into()),
                linked => linked.map_err(io::Error::from),
            }
        });
        linked.map_err(|error| Error::io("link", from, error))
    }

    fn remove(&self, path: &Path) -> Result<()> {
        let removed = self
            .resolve_for_write(path)
            .and_then(|(dir, name)| Ok(rustix::fs::unlinkat(dir, name, AtFlags::empty())?));
        removed.map_err(|error| Error::io("remove", path, error))
    }

    #[cfg(target_os = "linux")]
    fn remove_open(&self, path: &Path) -> Result<Option<Arc<dyn File>>> {
        // If the file cannot be opened, removing it frees its space all at once.
        let file = self.open(path, Access::ReadWrite).ok();
        self.remove(path)?;
        Ok(file)
    }

    fn create_dir_all(&self, path: &Path) -> Result<bool> {
        let is_new = !dir_or_current(path).is_dir();
        let missing = path.ancestors().take_while(|dir| !dir_or_current(dir).exists());
        let missing: Vec<&Path> = missing.collect();
        fs::create_dir_all(path).map_err(|error| Error::io("create", path, error))?;

        // Outermost first, so that each directory inherits the owner of its parent.
        for dir in missing.into_iter().rev() {
            OsVfs::give_to_owner_of_parent(dir);
        }

        if let Some(allowed) = self.template.as_ref().and_then(|template| template.for_dir(path))
            && let Ok(dir) = OsVfs.open_dir(path)
        {
            allowed.impose_on(&dir);
        }
        Ok(is_new)
    }

    fn sync_dir(&self, path: &Path) -> Result<()> {
        let failed = |error| Error::io("sync", path, error);
        match sync_dir_fd(&self.open_dir(path).map_err(failed)?) {
            // Some file systems cannot sync directories. That is not an error, but `network_name`
            // reports it, so that the user gets the same warning as for a network file system.
            Err(errno) if is_unavailable(errno) => {
                if let Some(held) = &self.held {
                    held.cannot_sync.store(true, Ordering::Relaxed);
                }
                Ok(())
            }
            synced => synced.map_err(|errno| failed(errno.into())),
        }
    }

    #[cfg(any(target_os = "linux", target_os = "android", target_vendor = "apple"))]
    fn network_name(&self, dir: &Path) -> Option<&'static str> {
        if let Some(name) = network(self.open_dir(dir).ok()?) {
            return Some(name);
        }
        self.held.as_ref()?.cannot_sync.load(Ordering::Relaxed).then_some(CANNOT_SYNC)
    }

    fn space(&self, dir: &Path) -> Option<(u64, u64)> {
        space::of(self.open_dir(dir).ok()?)
    }

    #[cfg(target_os = "linux")]
    fn sync_space(&self, dir: &Path) {
        if let Ok(dir) = self.open_dir(dir) {
            let _ = rustix::fs::syncfs(dir);
        }
    }

    fn device(&self, dir: &Path) -> Option<u64> {
        Some(fs::File::from(self.open_dir(dir).ok()?).metadata().ok()?.dev())
    }

    fn lock(&self, path: &Path, content: &[u8]) -> Result<Box<dyn Lock>> {
        lock::take(self, path, content)
    }
}

/// Whether the system or the file system does not implement a call. `ENOTSUP` and `EOPNOTSUPP` are
/// the same number on Linux, but differ on macOS.
fn is_unsupported(errno: Errno) -> bool {
    [Errno::NOTSUP, Errno::OPNOTSUPP, Errno::NOSYS].contains(&errno)
}

/// Whether `flock` or `fsync` failed only because the file system does not offer that call for this
/// kind of file. Some file systems report that as an invalid argument or a bad descriptor.
fn is_unavailable(errno: Errno) -> bool {
    is_unsupported(errno) || matches!(errno, Errno::INVAL | Errno::BADF)
}

/// Reads until the buffer is full or the file ends.
fn read_full(file: &fs::File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut done = 0;
    while done < buffer.len() {
        match file.read_at(&mut buffer[done..], offset + done as u64) {
            Ok(0) => break,
            Ok(size) => done += size,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(pipes::explain(error)),
        }
    }
    Ok(done)
}

/// Writes all parts. [`super::is_refusal`] is true for an error only if nothing was written.
fn write_full(file: &fs::File, mut parts: &mut [io::IoSlice<'_>], offset: u64) -> io::Result<()> {
    let mut done = 0;
    while parts.iter().any(|part| !part.is_empty()) {
        let written = match &*parts {
            [bytes] => file.write_at(bytes, offset + done),
            parts => rustix::io::pwritev(file, parts, offset + done).map_err(io::Error::from),
        };
        match written {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(size) => {
                io::IoSlice::advance_slices(&mut parts, size);
                done += size as u64;
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            // On a network file system, always treat the write as partial. There, the error may
            // refer to an earlier write that was lost, even though this write was accepted.
            Err(error) if done > 0 || network(file).is_some() => {
                return Err(partial_write_error(error));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Syncs a file. On macOS, `sync_data` requests a flush of the drive's cache. SMB and some other
/// file systems do not support that, so this falls back to `fsync`.
pub(crate) fn sync_file(file: &fs::File) -> io::Result<()> {
    let is_unknown = |error: &io::Error| {
        matches!(Errno::from_io_error(error), Some(Errno::NOTSUP | Errno::NOTTY | Errno::INVAL))
    };
    match file.sync_data() {
        Err(error) if cfg!(target_vendor = "apple") && is_unknown(&error) => {
            Ok(rustix::fs::fsync(file)?)
        }
        synced => synced,
    }
}

/// Syncs a directory. On macOS, `fsync` would leave it in the drive's cache, so this tries
/// `F_FULLFSYNC` first, as `File::sync_data` does for files.
fn sync_dir_fd(dir: &OwnedFd) -> rustix::io::Result<()> {
    #[cfg(target_vendor = "apple")]
    if rustix::fs::fcntl_fullfsync(dir).is_ok() {
        return Ok(());
    }
    rustix::fs::fsync(dir)
}

/// Returns the device and inode of a file, or of the descriptor itself if `path` is empty.
fn identity(dir: impl AsFd, path: &Path) -> rustix::io::Result<(Dev, u64)> {
    let empty = path.as_os_str().is_empty();
    // Request only the inode. On Linux 6.13 and later, querying a file's timestamps forces the next
    // write to update them, which makes each fsync of a WAL take 50% longer.
    #[cfg(any(target_os = "linux", target_os = "android"))]
    {
        use rustix::fs::{StatxFlags, makedev, statx};
        let flags = if empty { AtFlags::EMPTY_PATH } else { AtFlags::empty() };
        match statx(&dir, path, flags, StatxFlags::INO) {
            // Linux before 4.11, or a container that does not allow `statx`.
            Err(Errno::NOSYS | Errno::PERM) => {}
            found => {
                let found = found?;
                return Ok((makedev(found.stx_dev_major, found.stx_dev_minor), found.stx_ino));
            }
        }
    }
    let found = if empty { fstat(dir) } else { statat(dir, path, AtFlags::empty()) };
    found.map(|found| (found.st_dev as Dev, found.st_ino))
}

#[derive(Debug)]
struct OsFile {
    path: PathBuf,
    file: fs::File,
    /// The file system in which `path` is resolved.
    vfs: OsVfs,
    process: Process,
    /// The file's device and inode, cached at first use.
    identity: OnceLock<(Dev, u64)>,
    #[cfg(target_os = "linux")]
    mapped: map::Mapped,
}

impl OsFile {
    fn failed(&self, action: &'static str) -> impl FnOnce(io::Error) -> Error + '_ {
        move |error| Error::io(action, &self.path, error)
    }

    fn grow(&self, from: u64, to: u64, fill: Fill) -> io::Result<()> {
        match fill {
            Fill::Reserve => reserve(&self.file, from, to),
            Fill::Zeros => write_zeros(&self.file, from, to),
        }
    }
}

impl File for OsFile {
    fn path(&self) -> &Path {
        &self.path
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<usize> {
        read_full(&self.file, buffer, offset).map_err(self.failed("read"))
    }

    #[cfg(target_os = "linux")]
    fn read_at_once(&self, buffer: &mut [u8], offset: u64) -> usize {
        use rustix::io::{ReadWriteFlags, preadv2};
        // From Linux 5.9 on, this also starts to read the uncached pages.
        let buffers = &mut [io::IoSliceMut::new(buffer)];
        preadv2(&self.file, buffers, offset, ReadWriteFlags::NOWAIT).unwrap_or(0)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> Result<()> {
        self.process.check().map_err(self.failed("write"))?;
        #[cfg(target_os = "linux")]
        if self.mapped.write(&self.file, bytes, offset) {
            return Ok(());
        }
        write_full(&self.file, &mut [io::IoSlice::new(bytes)], offset).map_err(self.failed("write"))
    }

    fn write_parts_at(&self, parts: &[&[u8]], offset: u64) -> Result<()> {
        self.process.check().map_err(self.failed("write"))?;
        let mut parts: Vec<_> = parts.iter().map(|part| io::IoSlice::new(part)).collect();
        write_full(&self.file, &mut parts, offset).map_err(self.failed("write"))
    }

    fn allocate(&self, size: u64, fill: Fill) -> Result<()> {
        self.process.check().map_err(self.failed("extend"))?;
        // Block writes through the memory mapping, because a failure below truncates the file to
        // its old size.
        #[cfg(target_os = "linux")]
        let _mapping_guard = self.mapped.hold();
        let old = self.size()?;
        if size <= old {
            return Ok(());
        }
        self.grow(old, size, fill).map_err(|error| {
            // Free the space again, so that the attempt does not make a full disk worse. If this
            // fails too, the file has extra zeros, which callers have to cope with anyway.
            let _ = self.file.set_len(old);
            Error::io("extend", &self.path, error)
        })
    }

    fn sync(&self) -> Result<()> {
        #[cfg(target_os = "linux")]
        self.mapped.before_sync();
        sync_file(&self.file).map_err(self.failed("sync"))
    }

    #[cfg(target_os = "linux")]
    fn write_back(&self) {
        // Use a separate descriptor. The kernel reports a write error once per descriptor, and the
        // next real sync must still see it.
        use std::os::fd::AsRawFd;
        let path = format!("/proc/self/fd/{}", self.file.as_raw_fd());
        let _ = fs::File::open(path).and_then(|file| file.sync_data());
    }

    #[cfg(target_os = "linux")]
    fn shrink_removed(&self, size: u64) -> Result<u64> {
        self.process.check().map_err(self.failed("truncate"))?;
        shrink::shrink(&self.file, size).map_err(self.failed("truncate"))
    }

    #[cfg(target_os = "linux")]
    fn trim_unshared(&self, size: u64) {
        if self.process.check().is_ok() {
            let _ = shrink::truncate_unshared(&self.file, size, 1);
        }
    }

    fn size(&self) -> Result<u64> {
        Ok(self.file.metadata().map_err(self.failed("read"))?.len())
    }

    #[cfg(any(target_os = "linux", target_os = "android"))]
    fn advise(&self, advice: crate::vfs::Advice) {
        use crate::vfs::Advice;
        use rustix::fs::{Advice as Kind, fadvise};
        let (offset, size, kind) = match advice {
            Advice::Scattered => (0, 0, Kind::Random),
            Advice::Next { offset, size } => (offset, size, Kind::WillNeed),
            Advice::Done => (0, 0, Kind::DontNeed),
        };
        // Ignore errors: a file system that does not support the advice reads as usual.
        let _ = fadvise(&self.file, offset, NonZeroU64::new(size), kind);
    }

    fn has_other_links(&self) -> Result<bool> {
        Ok(self.file.metadata().map_err(self.failed("read"))?.nlink() > 1)
    }

    fn is_in_place(&self) -> Result<bool> {
        let (dir, name) = self.vfs.resolve(&self.path);
        let at_path = identity(dir, name);
        if at_path.is_ok_and(|at_path| self.identity.get() == Some(&at_path)) {
            return Ok(true);
        }
        match (identity(&self.file, Path::new("")), at_path) {
            (Ok(own), Ok(at_path)) => {
                let _ = self.identity.set(own);
                Ok(own == at_path)
            }
            (_, Err(Errno::NOENT)) => Ok(false),
            (Err(errno), _) | (_, Err(errno)) => Err(self.failed("read")(errno.into())),
        }
    }
}

#[cfg(test)]
mod tests;
