//! The table cache: opens the SSTables of the tree when they are read.
//!
//! An SSTable's Bloom filter and index stay in memory while there is room for them. Its file can be
//! closed independently, because the process may open only a limited number of files.
//!
//! Invariants:
//! - An SSTable's file is removed only when it is obsolete, no version references it, and its last
//!   reader is gone.
//! - A closed SSTable or file is reopened by its next reader.
//! - A read-only handle opens its SSTable files up front and keeps them open, because the writer
//!   may remove them. Together, the read-only handles of a process use at most three quarters of
//!   its limit on open files. Further SSTables are opened when they are read. If the writer has
//!   removed one by then, the read fails with [`Error::Moved`].

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::Guard;
use parking_lot::Mutex;

use super::eviction::{Closable, OnDemand};
use super::files::FileManager;
use super::memory_budget::MemoryBudget;
use crate::engine::options::Options;
use crate::error::{Error, Result};
use crate::format::filename;
use crate::format::table::{Properties, TableMeta};
use crate::runtime::{Worker, limits};
use crate::table::{self, Table, TablePart};
use crate::types::FileNumber;
use crate::vfs::file_slot::FileSlot;
use crate::vfs::{Access, Advice, File, Fill, Vfs};

/// Opens SSTables within the limits on memory and open files.
#[derive(Debug)]
pub(crate) struct TableCache {
    pub(crate) vfs: Arc<dyn Vfs>,
    pub(crate) dir: PathBuf,
    /// The store's memory budget and its limit on open SSTables.
    pub(crate) budget: MemoryBudget,
    /// Whether the handle is read-only. If so, a missing SSTable means that the writing process
    /// removed it. Otherwise a missing SSTable is corruption.
    pub(crate) read_only: bool,
    /// How many files all read-only handles of this process may keep open together.
    pinned_files_max: u64,
    /// Whether to read the Bloom filters of SSTables.
    filters: bool,
    /// Obsolete SSTables that have no readers left, so their files can be removed.
    pub(super) garbage: Mutex<Vec<FileNumber>>,
    /// The worker that removes the files in `garbage`.
    pub(crate) collector: OnceLock<Weak<dyn Worker>>,
}

impl TableCache {
    pub(crate) fn new(options: &Options, files: &FileManager, read_only: bool) -> TableCache {
        let open_files_max = limits::open_files_max();
        TableCache {
            vfs: Arc::clone(&files.vfs),
            dir: files.dir.clone(),
            budget: MemoryBudget::new(options, read_only, open_files_max),
            read_only,
            pinned_files_max: if options.pins_tables { open_files_max / 4 * 3 } else { 0 },
            filters: options.filters,
            garbage: Mutex::default(),
            collector: OnceLock::new(),
        }
    }
}

/// A file that a read-only handle keeps open.
#[derive(Debug)]
struct PinnedFile {
    file: Arc<dyn File>,
    _slot: Option<FileSlot>,
}

impl PinnedFile {
    /// Opens a file and keeps it open. Returns `None` if too many files are already pinned.
    fn open(disk: &TableOnDisk) -> Result<Option<PinnedFile>> {
        let Some(slot) = FileSlot::take(disk.table_cache.pinned_files_max) else { return Ok(None) };
        let file = disk.open()?;
        let slot = file.has_descriptor().then_some(slot);
        Ok(Some(PinnedFile { file, _slot: slot }))
    }
}

/// The file of an SSTable. It is not removed while this value exists.
#[derive(Debug)]
struct TableOnDisk {
    meta: Arc<TableMeta>,
    table_cache: Arc<TableCache>,
    obsolete: AtomicBool,
}

impl Drop for TableOnDisk {
    fn drop(&mut self) {
        if !*self.obsolete.get_mut() {
            return;
        }
        self.table_cache.garbage.lock().push(self.meta.number);
        // Removing a large file is slow, so wake a background worker to do it instead of delaying
        // the last reader.
        if let Some(collector) = self.table_cache.collector.get().and_then(Weak::upgrade) {
            collector.wake();
        }
    }
}

impl TableOnDisk {
    fn path(&self) -> PathBuf {
        self.table_cache.dir.join(filename::table(self.meta.number))
    }

    /// Opens the SSTable's file by name.
    fn open(&self) -> Result<Arc<dyn File>> {
        let path = self.path();
        let table_cache = &self.table_cache;
        match table_cache.vfs.open(&path, Access::Read) {
            Err(error) if error.is_not_found() => {}
            opened => return opened,
        }

        // The file may have been renamed as obsolete in the meantime.
        let obsolete_path = table_cache.dir.join(filename::table_obsolete(self.meta.number));
        if let Ok(file) = table_cache.vfs.open(&obsolete_path, Access::Read) {
            return Ok(file);
        }

        if table_cache.read_only {
            Err(Error::Moved { path })
        } else {
            Err(Error::corruption(path, None, "the SSTable is missing"))
        }
    }

    fn checked(&self, file: Arc<dyn File>) -> Result<Arc<dyn File>> {
        Table::check_file(&*file, &self.meta)?;
        Ok(file)
    }
}

/// The file of an open SSTable. It is closed between reads when too many other files are open.
#[derive(Debug)]
pub(crate) struct ClosableFile {
    disk: Arc<TableOnDisk>,
    path: PathBuf,
    file: OnDemand<Arc<dyn File>>,
}

impl Closable for ClosableFile {
    type Opened = Arc<dyn File>;

    fn on_demand(&self) -> &OnDemand<Arc<dyn File>> {
        &self.file
    }
}

impl ClosableFile {
    fn new(disk: &Arc<TableOnDisk>) -> Arc<ClosableFile> {
        Arc::new(ClosableFile {
            disk: Arc::clone(disk),
            path: disk.path(),
            file: OnDemand::closed(),
        })
    }

    fn with<T>(self: &Arc<Self>, work: impl FnOnce(&dyn File) -> Result<T>) -> Result<T> {
        let open = || {
            let file = self.disk.checked(self.disk.open()?)?;
            // Gets and seeks read single blocks, and scans request readahead themselves.
            file.advise(Advice::Scattered);
            Ok(file)
        };
        let opened = self.file.get(open, || self.disk.table_cache.budget.register_file(self))?;
        match opened.as_ref() {
            Some(file) => work(&***file),
            // Unreachable: the file was just opened.
            None => self.disk.open().and_then(|file| work(&*file)),
        }
    }
}

impl File for Arc<ClosableFile> {
    fn path(&self) -> &Path {
        &self.path
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<usize> {
        self.with(|file| file.read_at(buffer, offset))
    }

    fn read_at_once(&self, buffer: &mut [u8], offset: u64) -> usize {
        // Read nothing if the file is closed, because opening it would block on the disk.
        let Ok(opened) = self.file.get(|| Err(Error::NotInMemory), || ()) else { return 0 };
        match opened.as_ref() {
            Some(file) => file.read_at_once(buffer, offset),
            None => 0,
        }
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> Result<()> {
        self.with(|file| file.write_at(bytes, offset))
    }

    fn allocate(&self, size: u64, fill: Fill) -> Result<()> {
        self.with(|file| file.allocate(size, fill))
    }

    fn sync(&self) -> Result<()> {
        self.with(|file| file.sync())
    }

    fn size(&self) -> Result<u64> {
        self.with(|file| file.size())
    }

    fn advise(&self, advice: Advice) {
        // Ignore errors: the next read reports them.
        let _ = self.with(|file| {
            file.advise(advice);
            Ok(())
        });
    }
}

/// An SSTable of the tree, opened on demand.
#[derive(Debug)]
pub(crate) struct TableFile {
    pub(crate) meta: Arc<TableMeta>,
    disk: Arc<TableOnDisk>,
    /// On a read-only handle, the SSTable's file, if it could be opened up front.
    pinned: Option<PinnedFile>,
    table: OnDemand<Table>,
}

/// An open SSTable, held for the duration of one read.
pub(crate) type TableGuard = Guard<Option<Arc<Table>>>;

impl Closable for TableFile {
    type Opened = Table;

    fn on_demand(&self) -> &OnDemand<Table> {
        &self.table
    }
}

impl TableFile {
    /// # Errors
    /// [`Error::Moved`] if the file is gone, on a read-only handle.
    pub(crate) fn new(meta: TableMeta, table_cache: Arc<TableCache>) -> Result<TableFile> {
        let meta = Arc::new(meta);
        let disk =
            TableOnDisk { meta: Arc::clone(&meta), table_cache, obsolete: AtomicBool::new(false) };
        let mut pinned = None;
        if disk.table_cache.read_only {
            match PinnedFile::open(&disk) {
                Ok(file) => pinned = file,
                Err(error @ Error::Moved { .. }) => return Err(error),
                // The open may have failed because too many files are open. The file is opened
                // again when the SSTable is read.
                Err(_) => {}
            }
        }
        Ok(TableFile { meta, disk: Arc::new(disk), pinned, table: OnDemand::closed() })
    }

    /// Opens the file and checks that it is the SSTable that the manifest describes. A file that a
    /// read-only handle keeps open (a pinned file) stays usable even if its path was removed or now
    /// refers to another file.
    pub(crate) fn open_file(&self) -> Result<Arc<dyn File>> {
        let disk = &self.disk;
        let by_name = || disk.open().and_then(|file| disk.checked(file));
        let Some(PinnedFile { file: pinned, .. }) = &self.pinned else { return by_name() };
        // If the file was pinned while the store was being restored, it may be a different SSTable
        // with the same name. In that case, try the file that the path refers to now.
        disk.checked(Arc::clone(pinned)).or_else(|error| by_name().map_err(|_| error))
    }

    /// Reads the properties, without opening the SSTable for other reads.
    pub(crate) fn properties(&self) -> Result<Properties> {
        table::read_properties(&*self.open_file()?, self.meta.id, self.meta.properties)
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.disk.path()
    }

    /// Returns whether the SSTable is currently open for reading.
    pub(crate) fn is_open(&self) -> bool {
        self.table.is_open()
    }

    /// Records that the SSTable was durably dropped from the tree. Its file is removed once its
    /// last reader is gone.
    pub(super) fn mark_obsolete(&self) {
        // Rule 10: a file is removed only when no version references it.
        self.disk.obsolete.store(true, Ordering::Release);
    }

    /// Returns the open SSTable, which stays open while the caller holds it.
    pub(crate) fn table(self: &Arc<Self>) -> Result<Arc<Table>> {
        match Guard::into_inner(self.table_guard()?) {
            Some(table) => Ok(table),
            // Unreachable: the SSTable was just opened.
            None => self.open().map(Arc::new),
        }
    }

    /// Returns the open SSTable in a short-lived guard, which is cheaper than an `Arc`. The guard
    /// is never empty.
    #[inline]
    pub(crate) fn table_guard(self: &Arc<Self>) -> Result<TableGuard> {
        self.table.get(|| self.open(), || self.disk.table_cache.budget.register_table(self))
    }

    /// Like [`TableFile::table_guard`], but the guard is empty if the SSTable is closed.
    #[inline]
    pub(crate) fn table_if_open(&self) -> TableGuard {
        self.table.get_if_open()
    }

    /// Opens the SSTable for reading.
    fn open(&self) -> Result<Table> {
        table::may_read(self.meta.id, TablePart::Root)?;
        let table_cache = &self.disk.table_cache;
        let file: Arc<dyn File> = match &self.pinned {
            Some(_) => {
                let file = self.open_file()?;
                file.advise(Advice::Scattered);
                file
            }
            None => Arc::new(ClosableFile::new(&self.disk)),
        };

        let cache = Some(Arc::clone(&table_cache.budget.cache));
        let table = Table::open_in(file, TableMeta::clone(&self.meta), cache, table_cache.filters)?;
        Ok(table.with_stats(Arc::clone(&table_cache.budget.stats)))
    }

    /// Returns whether `key` is within the SSTable's key range.
    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        self.meta.smallest.user.as_slice() <= key && key <= self.meta.largest.user.as_slice()
    }
}
