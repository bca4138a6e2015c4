//! A file system that works like another one, but describes itself differently.

use std::path::Path;
use std::sync::Arc;

use beachdb::Result;
use beachdb::vfs::{Access, File, Lock, Vfs};

#[derive(Debug)]
pub(super) struct DisguisedVfs {
    pub(super) inner: Arc<dyn Vfs>,
    /// The free bytes that it reports, out of 1 GiB.
    pub(super) free_size: Option<u64>,
    pub(super) network_name: Option<&'static str>,
}

impl Vfs for DisguisedVfs {
    fn space(&self, _: &Path) -> Option<(u64, u64)> {
        self.free_size.map(|free| (free, 1 << 30))
    }

    fn network_name(&self, _: &Path) -> Option<&'static str> {
        self.network_name
    }

    fn hold_dir(&self, dir: &Path) -> Result<Arc<dyn Vfs>> {
        Ok(Arc::new(DisguisedVfs { inner: self.inner.hold_dir(dir)?, ..*self }))
    }

    fn create(&self, path: &Path) -> Result<Arc<dyn File>> {
        self.inner.create(path)
    }

    fn open(&self, path: &Path, access: Access) -> Result<Arc<dyn File>> {
        self.inner.open(path, access)
    }

    fn exists(&self, path: &Path) -> Result<bool> {
        self.inner.exists(path)
    }

    fn list(&self, dir: &Path) -> Result<Vec<String>> {
        self.inner.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.inner.rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> Result<()> {
        self.inner.link(from, to)
    }

    fn remove(&self, path: &Path) -> Result<()> {
        self.inner.remove(path)
    }

    fn create_dir_all(&self, path: &Path) -> Result<bool> {
        self.inner.create_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> Result<()> {
        self.inner.sync_dir(path)
    }

    fn lock(&self, path: &Path, content: &[u8]) -> Result<Box<dyn Lock>> {
        self.inner.lock(path, content)
    }
}
