//! The methods that open a store.

use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{Db, DbClones};
use crate::engine::open::{self, read_only};
use crate::engine::options::Options;
use crate::engine::read::reader::StoreReader;
use crate::engine::stats::Recovery;
use crate::engine::write::writer::StoreWriter;
use crate::error::Result;
use crate::format::origin::Origin;
use crate::vfs::sim::SimVfs;

/// # Opening a store
impl Options {
    /// Opens the store in `dir` for reading and writing, and recovers it if the last writer did not
    /// close it.
    ///
    /// # Errors
    /// [`crate::Error::Locked`] while another handle has it open for writing,
    /// [`crate::Error::NoStore`] if there is no store and none may be created,
    /// [`crate::Error::Corruption`] if a file is corrupt in a way that no crash explains. In all
    /// these cases nothing has been changed.
    pub fn open(self, dir: impl AsRef<Path>) -> Result<Db> {
        let writer = open::open(dir.as_ref(), self)?;
        let reader = Arc::clone(&writer.reader);
        Ok(Db::new(Some(writer), reader))
    }

    /// Creates an empty store in memory with these options; see [`Db::in_memory`].
    ///
    /// # Errors
    /// As [`Options::open`].
    pub fn open_in_memory(mut self) -> Result<Db> {
        self.is_in_memory = true;
        self.vfs(Arc::new(SimVfs::volatile())).create(true).open("memory")
    }

    /// Opens the store in `dir` read-only: takes no lock, writes nothing, works alongside a writer,
    /// and sees the store as of now.
    ///
    /// # Errors
    /// As [`Options::open`], and [`crate::Error::Moved`] if a writer keeps removing files faster
    /// than they can be opened.
    pub fn open_read_only(self, dir: impl AsRef<Path>) -> Result<Db> {
        let (reader, _) = read_only::open_read_only(dir.as_ref(), &self, None)?;
        Ok(Db::new(None, reader))
    }
}

/// # Opening a store
impl Db {
    pub(super) fn new(writer: Option<Arc<StoreWriter>>, reader: Arc<StoreReader>) -> Db {
        let clones = DbClones {
            writer: writer.clone(),
            last_loaded: Mutex::default(),
            closed: Mutex::default(),
        };
        Db { writer, reader, clones: Arc::new(clones) }
    }

    /// Opens the store in `dir` for reading and writing, creating it if the directory is missing or
    /// empty. To change settings, use [`Options`].
    ///
    /// # Errors
    /// As [`Options::open`].
    pub fn open(dir: impl AsRef<Path>) -> Result<Db> {
        Options::new().open(dir)
    }

    /// Creates an empty store that exists only in memory, for example for a test. It runs the same
    /// engine on a simulated disk, and its data is gone when the last handle is dropped. A
    /// [checkpoint](Db::checkpoint) saves it to the real disk.
    ///
    /// # Errors
    /// As [`Options::open`].
    #[doc(alias("temporary", "InMemoryBackend", "mem_env"))]
    pub fn in_memory() -> Result<Db> {
        Options::new().open_in_memory()
    }

    /// The identity that ties keyspace handles to this store.
    pub(crate) fn origin(&self) -> Origin {
        self.reader.origin
    }

    /// Opens the store in `dir` read-only: takes no lock, writes nothing, and works alongside a
    /// writer. The handle shows the store as of now until [`Db::refresh`].
    ///
    /// # Errors
    /// As [`Options::open_read_only`].
    pub fn open_read_only(dir: impl AsRef<Path>) -> Result<Db> {
        Options::new().open_read_only(dir)
    }

    /// Moves a read-only handle to the current state of the store. Its existing snapshots and
    /// iterators do not move. Does nothing on a writing handle, which always shows the latest
    /// state. A refresh is very cheap if nothing has changed.
    ///
    /// # Errors
    /// As [`Db::open_read_only`]; the handle then keeps its old state.
    pub fn refresh(&self) -> Result<()> {
        if self.writer.is_some() {
            return Ok(());
        }
        self.reader.refresh(&mut self.clones.last_loaded.lock())
    }

    /// Returns the report of the recovery that ran when the store was opened.
    #[must_use]
    pub fn recovery(&self) -> &Recovery {
        &self.reader.recovery
    }
}
