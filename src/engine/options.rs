//! Options for opening a store: few settings, with defaults that fit most uses.

use std::sync::Arc;

use super::compaction::Strategy;
use super::events::{Events, Listener};
use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;
use crate::table::Compression;
use crate::vfs::Vfs;
use crate::vfs::os::OsVfs;

/// Settings of an open store. None of them is stored on disk: each open may choose differently.
///
/// ```
/// # fn main() -> beachdb::Result<()> {
/// # let dir = tempfile::tempdir().unwrap();
/// # let sand = dir.path().join("sand");
/// let db = beachdb::Options::new().memtable_size(8 << 20).open(&sand)?;
/// db.put(b"tide", b"low")?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Options {
    pub(crate) create: bool,
    pub(crate) memtable_size: u64,
    pub(crate) memory_size: u64,
    pub(crate) cache_size: Option<u64>,
    pub(crate) open_files_max: usize,
    pub(crate) compression: Compression,
    pub(crate) strategy: Strategy,
    pub(crate) table_size: u64,
    pub(crate) filters: bool,
    pub(crate) manifest_size: u64,
    pub(crate) log_size: u64,
    pub(crate) old_logs_size: Option<u64>,
    pub(crate) clock: Clock,
    pub(crate) events: Events,
    pub(crate) vfs: Arc<dyn Vfs>,
    pub(crate) runtime: Arc<dyn Runtime>,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            create: true,
            memtable_size: 64 << 20,
            memory_size: 256 << 20,
            cache_size: None,
            open_files_max: 1000,
            compression: Compression::Lz4,
            strategy: Strategy::default(),
            table_size: 32 << 20,
            filters: true,
            manifest_size: 1 << 20,
            log_size: 64 << 10,
            old_logs_size: None,
            clock: Clock::System,
            events: Events::default(),
            vfs: Arc::new(OsVfs),
            runtime: Arc::new(ThreadRuntime::default()),
        }
    }
}

impl Options {
    /// The defaults.
    #[must_use]
    pub fn new() -> Options {
        Options::default()
    }

    /// Whether opening a missing or empty directory creates a store there. Default: yes.
    #[must_use]
    pub fn create(mut self, create: bool) -> Options {
        self.create = create;
        self
    }

    /// Memtable size, in bytes, that triggers a flush. Default 64 MiB.
    ///
    /// Larger: fewer, bigger L0 tables, and a longer replay after a crash. Up to three memtables
    /// are in memory: one being filled, and two that wait to be flushed.
    #[must_use]
    pub fn memtable_size(mut self, bytes: u64) -> Options {
        self.memtable_size = bytes.max(1);
        self
    }

    /// Memory budget, in bytes, for everything that grows: memtables, filters and indexes of open
    /// tables, and the block cache with what remains. Default 256 MiB.
    ///
    /// The memtables come first: with less than about four times
    /// [`memtable_size`](Options::memtable_size), little is left for reads. This does not limit the
    /// memtables themselves.
    #[must_use]
    pub fn memory_size(mut self, bytes: u64) -> Options {
        self.memory_size = bytes;
        self
    }

    /// Maximum size of the block cache, in bytes of uncompressed blocks, within
    /// [`memory_size`](Options::memory_size). Default: what remains of that; 0 disables the cache.
    #[must_use]
    pub fn cache_size(mut self, bytes: u64) -> Options {
        self.cache_size = Some(bytes);
        self
    }

    /// Maximum number of tables whose files are open. Default 1000; at least 16. A store never uses more than a quarter of
    /// the process's limit (`ulimit -n`) for them.
    ///
    /// Beyond that, the least recently read files are closed, and reopened when needed; what a table has in memory
    /// stays. A read-only handle keeps the files open as far as the system's limit allows, since the writer may remove
    /// them.
    #[must_use]
    pub fn open_files_max(mut self, count: usize) -> Options {
        self.open_files_max = count.max(16);
        self
    }

    /// How the blocks of new tables are compressed. Default LZ4; a block that LZ4 does not shrink
    /// by at least an eighth is stored uncompressed. Existing tables can be read with any setting.
    #[must_use]
    pub fn compression(mut self, compression: Compression) -> Options {
        self.compression = compression;
        self
    }

    /// The compaction strategy. Default: [`Strategy::Hybrid`].
    #[must_use]
    pub fn strategy(mut self, strategy: Strategy) -> Options {
        self.strategy = strategy;
        self
    }

    /// Size, in bytes, at which a compaction starts its next output table. Default 32 MiB.
    ///
    /// Larger: fewer files, but longer compactions.
    #[must_use]
    pub fn table_size(mut self, bytes: u64) -> Options {
        self.table_size = bytes.max(1);
        self
    }

    /// Manifest size, in bytes, at which a new one is started, once half of it is obsolete. Default
    /// 1 MiB.
    ///
    /// Smaller: opening reads less, but the manifest is rewritten more often.
    #[must_use]
    pub fn manifest_size(mut self, bytes: u64) -> Options {
        self.manifest_size = bytes;
        self
    }

    /// Whether lookups use the tables' filters. Default: yes.
    ///
    /// Without them, opening a table reads half as much, but looking for a key that is absent from it reads a block. That
    /// suits a handle that looks up only a few keys, or only iterates.
    #[must_use]
    pub fn filters(mut self, filters: bool) -> Options {
        self.filters = filters;
        self
    }

    /// Initial size of a new log on disk, in bytes. Default 64 KiB; at least 4 KiB.
    ///
    /// Larger: the log grows less often, which costs two syncs each time, but a small store takes more disk space.
    #[must_use]
    pub fn log_size(mut self, bytes: u64) -> Options {
        self.log_size = bytes.max(4096).next_multiple_of(4096);
        self
    }

    /// How many bytes of logs are kept after their flush, to see what was written and to bring it back. Default: as many as
    /// [`memtable_size`](Options::memtable_size); 0 keeps none.
    ///
    /// Those of the latest flush are kept even if they are larger. Each flush leaves at most a tenth of the space that is
    /// free to old logs. They are removed when the disk is full and when the whole store is compacted.
    #[must_use]
    pub fn old_logs_size(mut self, bytes: u64) -> Options {
        self.old_logs_size = Some(bytes);
        self
    }

    /// The clock that decides whether a value has expired. Default: the system clock.
    #[must_use]
    pub fn clock(mut self, clock: Clock) -> Options {
        self.clock = clock;
        self
    }

    /// A listener for flushes, compactions, stalls, rotations and recoveries. Default: none. Events
    /// also go to `tracing`, target `beachdb`.
    #[must_use]
    pub fn listener(mut self, listener: Arc<dyn Listener>) -> Options {
        self.events.listener = Some(listener);
        self
    }

    /// The file system. Default: the operating system's.
    #[must_use]
    pub fn vfs(mut self, vfs: Arc<dyn Vfs>) -> Options {
        self.vfs = vfs;
        self
    }

    /// Makes a new store as private as the store in `dir`.
    #[cfg(feature = "server")]
    pub(crate) fn permissions_of(mut self, dir: &std::path::Path) -> Options {
        let current = dir.join(crate::format::names::CURRENT);
        self.vfs = self.vfs.with_permissions_of(&current).unwrap_or(self.vfs);
        self
    }

    /// Clock, randomness, threads. Default: the operating system's.
    #[must_use]
    pub fn runtime(mut self, runtime: Arc<dyn Runtime>) -> Options {
        self.runtime = runtime;
        self
    }
}

/// The clock that decides whether a value has expired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Clock {
    /// The system clock, except that it never goes back.
    #[default]
    System,
    /// The time last written with [`crate::WriteBatch::set_time`]; 0 before the first.
    Written,
}
