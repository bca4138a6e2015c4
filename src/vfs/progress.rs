//! Counts the calls that change a store's files, so that a server can notice a disk that hangs.
#![warn(clippy::missing_trait_methods, reason = "a wrapper must pass every call on")]

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::{Access, Advice, File, Fill, Lock, Vfs};
use crate::error::Result;

/// How many calls have begun, and how many have returned.
#[derive(Debug, Default)]
pub(crate) struct DiskCalls {
    begun: AtomicU64,
    returned: AtomicU64,
}

impl DiskCalls {
    /// Returns how many calls have returned, or `None` if no call is waiting. The disk makes no progress
    /// while the result stays the same number.
    pub(crate) fn progress(&self) -> Option<u64> {
        let returned = self.returned.load(Ordering::Relaxed);
        (self.begun.load(Ordering::Relaxed) > returned).then_some(returned)
    }

    fn count<T>(&self, call: impl FnOnce() -> T) -> T {
        self.begun.fetch_add(1, Ordering::Relaxed);
        let result = call();
        self.returned.fetch_add(1, Ordering::Relaxed);
        result
    }
}

/// Returns a file system that counts its calls, and the counts.
pub(crate) fn count_calls(inner: Arc<dyn Vfs>) -> (Arc<dyn Vfs>, Arc<DiskCalls>) {
    let calls = Arc::<DiskCalls>::default();
    (Arc::new(CountedVfs { inner, calls: Arc::clone(&calls) }), calls)
}

#[derive(Debug)]
struct CountedVfs {
    inner: Arc<dyn Vfs>,
    calls: Arc<DiskCalls>,
}

impl Vfs for CountedVfs {
    fn create(&self, path: &Path) -> Result<Arc<dyn File>> {
        let inner = self.calls.count(|| self.inner.create(path))?;
        Ok(Arc::new(CountedFile { inner, calls: Arc::clone(&self.calls) }))
    }

    fn open(&self, path: &Path, access: Access) -> Result<Arc<dyn File>> {
        let inner = self.inner.open(path, access)?;
        if access == Access::Read {
            return Ok(inner);
        }
        Ok(Arc::new(CountedFile { inner, calls: Arc::clone(&self.calls) }))
    }

    /// The result counts nothing, because the directory of a backup may be on another disk.
    fn hold_dir(&self, dir: &Path) -> Result<Arc<dyn Vfs>> {
        self.inner.hold_dir(dir)
    }

    fn with_permissions_of(&self, file: &Path) -> Option<Arc<dyn Vfs>> {
        self.inner.with_permissions_of(file)
    }

    fn exists(&self, path: &Path) -> Result<bool> {
        self.inner.exists(path)
    }

    fn list(&self, dir: &Path) -> Result<Vec<String>> {
        self.inner.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.calls.count(|| self.inner.rename(from, to))
    }

    fn link(&self, from: &Path, to: &Path) -> Result<()> {
        self.inner.link(from, to)
    }

    fn remove(&self, path: &Path) -> Result<()> {
        self.calls.count(|| self.inner.remove(path))
    }

    fn remove_open(&self, path: &Path) -> Result<Option<Arc<dyn File>>> {
        self.calls.count(|| self.inner.remove_open(path))
    }

    fn create_dir_all(&self, path: &Path) -> Result<bool> {
        self.inner.create_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> Result<()> {
        self.calls.count(|| self.inner.sync_dir(path))
    }

    fn network_name(&self, dir: &Path) -> Option<&'static str> {
        self.inner.network_name(dir)
    }

    fn space(&self, dir: &Path) -> Option<(u64, u64)> {
        self.inner.space(dir)
    }

    fn sync_space(&self, dir: &Path) {
        self.inner.sync_space(dir);
    }

    fn device(&self, dir: &Path) -> Option<u64> {
        self.inner.device(dir)
    }

    fn lock(&self, path: &Path, content: &[u8]) -> Result<Box<dyn Lock>> {
        self.inner.lock(path, content)
    }
}

#[derive(Debug)]
struct CountedFile {
    inner: Arc<dyn File>,
    calls: Arc<DiskCalls>,
}

impl File for CountedFile {
    fn has_descriptor(&self) -> bool {
        self.inner.has_descriptor()
    }

    fn path(&self) -> &Path {
        self.inner.path()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<usize> {
        self.inner.read_at(buffer, offset)
    }

    fn read_at_once(&self, buffer: &mut [u8], offset: u64) -> usize {
        self.inner.read_at_once(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> Result<()> {
        self.calls.count(|| self.inner.write_at(bytes, offset))
    }

    fn write_parts_at(&self, parts: &[&[u8]], offset: u64) -> Result<()> {
        self.calls.count(|| self.inner.write_parts_at(parts, offset))
    }

    fn allocate(&self, size: u64, fill: Fill) -> Result<()> {
        self.calls.count(|| self.inner.allocate(size, fill))
    }

    fn sync(&self) -> Result<()> {
        self.calls.count(|| self.inner.sync())
    }

    fn write_back(&self) {
        self.calls.count(|| self.inner.write_back())
    }

    fn size(&self) -> Result<u64> {
        self.inner.size()
    }

    fn shrink_removed(&self, size: u64) -> Result<u64> {
        self.inner.shrink_removed(size)
    }

    fn trim_unshared(&self, size: u64) {
        self.inner.trim_unshared(size)
    }

    fn advise(&self, advice: Advice) {
        self.inner.advise(advice)
    }

    fn has_other_links(&self) -> Result<bool> {
        self.inner.has_other_links()
    }

    fn is_in_place(&self) -> Result<bool> {
        self.inner.is_in_place()
    }
}
