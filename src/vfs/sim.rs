//! A simulated disk in memory that tracks what is durable.
//!
//! A write is visible at once and durable after [`File::sync`]. A directory entry is durable after
//! [`Vfs::sync_dir`] on its directory, whether or not the file's content is.
//!
//! At any time, [`SimVfs::crash`] returns the disk that a power loss would leave, according to a
//! [`CrashPlan`]. [`SimVfs::kill`] returns the disk that a killed process would leave. Neither
//! changes the original, so the same state can be crashed in many ways. An observer
//! ([`SimVfs::set_observer`]) is called at every operation, so that a test can crash at each.
//!
//! Fully deterministic: no clock, no randomness. Images share their pages, so taking one is cheap.
//!
//! Lock order: the observer lock, then the state lock. The observer runs without the state lock.

mod content;
mod crash;
mod disk;
#[cfg(test)]
mod ext4_tests;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, ReentrantMutex};

use crate::error::{Error, Result};
use crate::vfs::{Access, Errno, File, Fill, Lock, Vfs};

#[cfg(all(feature = "cli", target_os = "linux"))]
pub(crate) use content::FileContent;
pub use crash::{CrashPlan, DataPlan, DirPlan};
use disk::{Disk, Inode};

/// A callback for [`SimVfs::set_observer`], called with the number of operations completed so far.
pub type Observer = Box<dyn FnMut(u64, &SimVfs) + Send>;

/// A disk in memory. Clones refer to the same disk; [`SimVfs::crash`] and [`SimVfs::kill`] create new ones.
///
/// All paths are relative to the root: `db` is `/db`.
#[derive(Clone, Default)]
pub struct SimVfs {
    shared: Arc<SharedDisk>,
}

#[derive(Default)]
struct SharedDisk {
    state: Mutex<DiskState>,
    /// Reentrant, so that an observer can change the disk without a deadlock.
    observer: ReentrantMutex<RefCell<Option<Observer>>>,
}

#[derive(Default)]
struct DiskState {
    disk: Disk,
    /// Number of open handles of each file.
    handles: BTreeMap<Inode, usize>,
    locked: BTreeSet<Inode>,
    op_count: u64,
    sync_count: u64,
}

impl DiskState {
    /// Locks the file, writes `content` to it, and returns its inode; fails with "would block" if it is already locked.
    fn lock(&mut self, path: &Path, content: &[u8]) -> io::Result<Inode> {
        let inode = match self.disk.find_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.disk.create(path)?,
            found => found?,
        };
        if !self.locked.insert(inode) {
            return Err(Errno::WOULDBLOCK.into());
        }
        self.disk.write(inode, content, 0)?;
        self.disk.set_size(inode, content.len() as u64)?;
        Ok(inode)
    }
}

impl SimVfs {
    /// An empty disk.
    #[must_use]
    pub fn new() -> SimVfs {
        SimVfs::default()
    }

    /// An empty disk that is never crashed, for a store in memory. It keeps only the visible
    /// content of each file, so a sync costs nothing and no byte is held twice.
    pub(crate) fn volatile() -> SimVfs {
        let mut disk = Disk::default();
        disk.is_volatile = true;
        SimVfs::with_disk(disk)
    }

    /// Returns the disk as a power loss would leave it now: all synced data, and the unsynced data
    /// that the plan keeps. The new disk has no pending changes, locks or observer, and its counts
    /// start at 0.
    #[must_use]
    pub fn crash(&self, plan: &CrashPlan) -> SimVfs {
        let disk = self.shared.state.lock().disk.clone();
        SimVfs::with_disk(crash::image(&disk, plan))
    }

    /// Returns the disk as killing the process would leave it now. All written data is visible, but
    /// unsynced data is still not durable, so a later power loss may undo it. Locks are released.
    #[must_use]
    pub fn kill(&self) -> SimVfs {
        let mut disk = self.shared.state.lock().disk.clone();
        disk.sweep(|_| false);
        SimVfs::with_disk(disk)
    }

    fn with_disk(disk: Disk) -> SimVfs {
        let state = Mutex::new(DiskState { disk, ..DiskState::default() });
        SimVfs { shared: Arc::new(SharedDisk { state, ..SharedDisk::default() }) }
    }

    /// Number of operations that changed the disk: create, write, allocate, sync, rename, link,
    /// remove, mkdir, directory sync, lock. Failed ones do not count.
    #[must_use]
    pub fn op_count(&self) -> u64 {
        self.shared.state.lock().op_count
    }

    /// Number of successful syncs of files and directories.
    #[must_use]
    pub fn sync_count(&self) -> u64 {
        self.shared.state.lock().sync_count
    }

    /// The number of changes to file contents and directory entries that are not durable yet.
    #[must_use]
    pub fn pending_count(&self) -> usize {
        self.shared.state.lock().disk.pending_count()
    }

    /// Sets an observer. It is called after every operation that changes the disk, and also just
    /// before each sync takes effect. Its argument is the number of operations completed so far.
    ///
    /// The observer may crash, kill and read this disk. Its own changes are not observed. Other
    /// threads that change the disk wait for the observer, so it must not wait for them. It must
    /// not set an observer.
    pub fn set_observer(&self, observer: Observer) {
        *self.shared.observer.lock().borrow_mut() = Some(observer);
    }

    /// Removes and drops the observer.
    pub fn clear_observer(&self) {
        *self.shared.observer.lock().borrow_mut() = None;
    }

    /// A hash of all visible names and bytes: equal for disks that look the same.
    #[must_use]
    pub fn image_hash(&self) -> u64 {
        self.image_hash_but("")
    }

    /// Like [`SimVfs::image_hash`], but ignores files with this name.
    #[must_use]
    pub fn image_hash_but(&self, name: &str) -> u64 {
        let disk = self.shared.state.lock().disk.clone();
        disk.hash(name)
    }

    /// All files with their visible content, by absolute path.
    #[must_use]
    pub fn dump(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let disk = self.shared.state.lock().disk.clone();
        disk.live_files().map(|(path, file)| (path, file.live.to_vec())).collect()
    }

    /// A file's visible content.
    ///
    /// # Errors
    /// [`Error::Io`] if there is no such file.
    pub fn read_file(&self, path: impl AsRef<Path>) -> Result<Vec<u8>> {
        let path = path.as_ref();
        self.with_state("read", path, |disk| Ok(disk.file(disk.find_file(path)?)?.live.to_vec()))
    }

    /// Creates a file, or replaces its content (even under open handles). Content and name are
    /// durable. Creates missing directories. Does not count as an operation.
    ///
    /// # Errors
    /// [`Error::Io`] if the path is a directory, or one of its ancestors is a file.
    pub fn install(&self, path: impl AsRef<Path>, bytes: &[u8]) -> Result<()> {
        let path = path.as_ref();
        let installed = self.shared.state.lock().disk.install(path, bytes);
        installed.map_err(|error| Error::io("write", path, error))
    }

    /// Corrupts a file: `change` may modify its visible content, and the result is durable. Does
    /// not count as an operation.
    ///
    /// # Errors
    /// [`Error::Io`] if there is no such file.
    pub fn corrupt(&self, path: impl AsRef<Path>, change: impl FnOnce(&mut Vec<u8>)) -> Result<()> {
        let mut bytes = self.read_file(&path)?;
        change(&mut bytes);
        self.install(path, &bytes)
    }

    /// Simulates a failed sync: the file's writes since its last sync stay visible, but never
    /// become durable, even if a later sync succeeds.
    ///
    /// # Errors
    /// [`Error::Io`] if there is no such file.
    pub fn lose_pending(&self, path: impl AsRef<Path>) -> Result<()> {
        let path = path.as_ref();
        let disk = &mut self.shared.state.lock().disk;
        let lost = disk.find_file(path).and_then(|inode| disk.lose_pending(inode));
        lost.map_err(|error| Error::io("sync", path, error))
    }

    /// Reads the disk.
    fn with_state<T>(
        &self,
        action: &'static str,
        path: &Path,
        read: impl FnOnce(&Disk) -> io::Result<T>,
    ) -> Result<T> {
        read(&self.shared.state.lock().disk).map_err(|error| Error::io(action, path, error))
    }

    /// Applies `change` to the disk. If it succeeds, counts it as one operation and calls the
    /// observer.
    fn change<T>(
        &self,
        action: &'static str,
        path: &Path,
        change: impl FnOnce(&mut DiskState) -> io::Result<T>,
    ) -> Result<T> {
        let mut state = self.shared.state.lock();
        let result = change(&mut state).map_err(|error| Error::io(action, path, error))?;
        state.op_count += 1;
        let op_count = state.op_count;
        drop(state);
        self.observe(op_count);
        Ok(result)
    }

    /// Performs a sync, which is also observed before it takes effect.
    fn sync(&self, path: &Path, sync: impl FnOnce(&mut Disk) -> io::Result<()>) -> Result<()> {
        self.observe(self.op_count());
        self.change("sync", path, |state| {
            sync(&mut state.disk)?;
            state.sync_count += 1;
            Ok(())
        })
    }

    fn observe(&self, op_count: u64) {
        let observer = self.shared.observer.lock();
        // If the observer is already borrowed, it made this change itself and is not called again.
        if let Ok(mut observer) = observer.try_borrow_mut()
            && let Some(observer) = observer.as_mut()
        {
            observer(op_count, self);
        }
    }

    fn handle(&self, path: &Path, inode: Inode, access: Access) -> Arc<dyn File> {
        Arc::new(SimFile { path: path.to_owned(), inode, access, disk: self.clone() })
    }
}

impl fmt::Debug for SimVfs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.shared.state.lock();
        f.debug_struct("SimVfs")
            .field("files", &state.disk.files.len())
            .field("op_count", &state.op_count)
            .finish_non_exhaustive()
    }
}

impl Vfs for SimVfs {
    /// The simulated disk resolves all paths from its root, so this only checks that the directory
    /// exists.
    fn hold_dir(&self, dir: &Path) -> Result<Arc<dyn Vfs>> {
        self.with_state("open", dir, |disk| disk.list(dir))?;
        Ok(Arc::new(self.clone()))
    }

    fn create(&self, path: &Path) -> Result<Arc<dyn File>> {
        let inode = self.change("create", path, |state| {
            let inode = state.disk.create(path)?;
            *state.handles.entry(inode).or_default() += 1;
            Ok(inode)
        })?;
        Ok(self.handle(path, inode, Access::ReadWrite))
    }

    fn open(&self, path: &Path, access: Access) -> Result<Arc<dyn File>> {
        let mut state = self.shared.state.lock();
        let found = state.disk.find_file(path);
        let inode = found.map_err(|error| Error::io("open", path, error))?;
        *state.handles.entry(inode).or_default() += 1;
        drop(state);
        Ok(self.handle(path, inode, access))
    }

    fn exists(&self, path: &Path) -> Result<bool> {
        Ok(self.with_state("open", path, |disk| disk.find(path)).is_ok())
    }

    fn list(&self, dir: &Path) -> Result<Vec<String>> {
        self.with_state("list", dir, |disk| disk.list(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.change("rename", from, |state| state.disk.rename(from, to))
    }

    fn link(&self, from: &Path, to: &Path) -> Result<()> {
        self.change("link", from, |state| state.disk.link(from, to))
    }

    fn remove(&self, path: &Path) -> Result<()> {
        self.change("remove", path, |state| state.disk.remove(path))
    }

    fn create_dir_all(&self, path: &Path) -> Result<bool> {
        let missing = self.with_state("create", path, |disk| disk::missing_dirs(disk, path))?;
        for dir in &missing {
            self.change("create", dir, |state| state.disk.create_dir(dir))?;
        }
        Ok(!missing.is_empty())
    }

    fn sync_dir(&self, path: &Path) -> Result<()> {
        self.sync(path, |disk| disk.sync_dir(path))?;
        let DiskState { disk, handles, .. } = &mut *self.shared.state.lock();
        disk.sweep(|inode| handles.contains_key(&inode));
        Ok(())
    }

    fn lock(&self, path: &Path, content: &[u8]) -> Result<Box<dyn Lock>> {
        match self.change("lock", path, |state| state.lock(path, content)) {
            Ok(inode) => Ok(Box::new(SimLock { inode, disk: self.clone() })),
            Err(error) if error.io_kind() == Some(io::ErrorKind::WouldBlock) => {
                let text = self.read_file(path).unwrap_or_default();
                Err(Error::Locked { path: path.to_owned(), pid: super::pid_in(&text) })
            }
            Err(error) => Err(error),
        }
    }
}

#[derive(Debug)]
struct SimFile {
    path: PathBuf,
    inode: Inode,
    access: Access,
    disk: SimVfs,
}

impl SimFile {
    fn change(
        &self,
        action: &'static str,
        change: impl FnOnce(&mut Disk) -> io::Result<()>,
    ) -> Result<()> {
        self.disk.change(action, &self.path, |state| match self.access {
            Access::ReadWrite => change(&mut state.disk),
            Access::Read => Err(Errno::BADF.into()),
        })
    }
}

impl File for SimFile {
    fn has_descriptor(&self) -> bool {
        false
    }

    fn path(&self) -> &Path {
        &self.path
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<usize> {
        self.disk.with_state("read", &self.path, |disk| {
            Ok(disk.file(self.inode)?.live.read_at(buffer, offset))
        })
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> Result<()> {
        self.change("write", |disk| disk.write(self.inode, bytes, offset))
    }

    /// On the simulated disk, `Fill::Reserve` and `Fill::Zeros` both just change the file's size.
    fn allocate(&self, size: u64, _fill: Fill) -> Result<()> {
        if size <= self.size()? {
            return Ok(());
        }
        self.change("extend", |disk| disk.set_size(self.inode, size))
    }

    fn sync(&self) -> Result<()> {
        self.disk.sync(&self.path, |disk| disk.sync(self.inode))
    }

    fn size(&self) -> Result<u64> {
        self.disk.with_state("read", &self.path, |disk| Ok(disk.file(self.inode)?.live.size()))
    }

    fn is_in_place(&self) -> Result<bool> {
        let found = self.disk.with_state("read", &self.path, |disk| disk.find_file(&self.path));
        Ok(found.is_ok_and(|inode| inode == self.inode))
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        let handles = &mut self.disk.shared.state.lock().handles;
        if let Some(count) = handles.get_mut(&self.inode) {
            *count -= 1;
            if *count == 0 {
                handles.remove(&self.inode);
            }
        }
    }
}

#[derive(Debug)]
struct SimLock {
    inode: Inode,
    disk: SimVfs,
}

impl Lock for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        self.disk.shared.state.lock().locked.remove(&self.inode);
    }
}

#[cfg(test)]
mod tests;
