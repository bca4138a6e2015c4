//! Options for opening a store: few settings, with defaults that fit most uses.

use std::sync::Arc;

use super::compaction::Strategy;
use super::events::{Events, Listener};
use super::settings::{BLOCK_SIZES, Settings};
use crate::format::BottomCompression;
use crate::format::table::BlockSettings;
use crate::runtime::probe::Probe;
use crate::runtime::threads::ThreadRuntime;
use crate::runtime::{Runtime, cgroup};
use crate::table::{Compression, WriterOptions};
use crate::vfs::Vfs;
use crate::vfs::os::OsVfs;

/// The default memory budget, in bytes, unless the process has a low memory limit.
const MEMORY_SIZE: u64 = 256 << 20;

/// Returns the memtable size for a memory budget, in bytes.
fn default_memtable_size(memory_size: u64) -> u64 {
    (memory_size / 4).clamp(1 << 20, 64 << 20)
}

/// Returns the target size of an SSTable for a memory budget, in bytes. A compaction holds a hash of
/// each key of its current output, which for tiny entries is about as large as that output.
fn default_table_size(memory_size: u64) -> u64 {
    (memory_size / 8).clamp(2 << 20, 32 << 20)
}

/// How a store is opened. Each open may choose differently. The only option that an open saves is
/// [`bottom_compression`](Options::bottom_compression).
///
/// An option that you do not set comes from the store's saved [`Settings`], if they have it. Otherwise
/// it has the default that its method names.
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
#[doc(alias("Config", "Builder", "settings", "tuning"))]
pub struct Options {
    pub(crate) create: bool,
    /// The settings that the program has chosen, and after opening also the store's saved settings.
    /// Methods such as [`Options::table_size_max`] supply the defaults.
    pub(crate) settings: Settings,
    pub(crate) memory_size: u64,
    /// The limit that a chosen memory budget puts on a saved memtable size.
    saved_memtable_max: u64,
    pub(crate) cache_size: Option<u64>,
    pub(crate) open_files_max: usize,
    pub(crate) filters: bool,
    /// Whether a read-only handle opens all its SSTables at once, before a writer can remove them. A
    /// caller that repeats its reads after [`Error::Moved`](crate::Error::Moved) does not need that.
    pub(crate) pins_tables: bool,
    pub(crate) manifest_size: u64,
    pub(crate) log_size: u64,
    /// The limit on retained WALs if `old_logs_size` is not set. It follows a chosen memtable size,
    /// but not the memory budget, which must not shorten a store's history.
    pub(crate) default_old_logs_size: u64,
    /// The size from which the strategies derive the sizes of the levels. `None` means the memtable
    /// size.
    pub(crate) level_unit: Option<u64>,
    /// Whether the store may rewrite SSTables only to save space.
    may_reclaim_space: bool,
    /// Whether the process closes the store after one command.
    pub(crate) is_short_lived: bool,
    /// Whether `vfs` is the private disk of an in-memory store.
    pub(crate) is_in_memory: bool,
    pub(crate) clock: Clock,
    pub(crate) events: Events,
    pub(crate) vfs: Arc<dyn Vfs>,
    pub(crate) runtime: Arc<dyn Runtime>,
}

impl Default for Options {
    fn default() -> Options {
        Options::with_memory(Options::default_memory_size())
    }
}

/// # Settings
impl Options {
    /// The defaults for this memory budget, in bytes. This does not look up a container's limit.
    pub(crate) fn with_memory(memory_size: u64) -> Options {
        Options {
            create: true,
            settings: Settings::default(),
            memory_size,
            saved_memtable_max: u64::MAX,
            cache_size: None,
            open_files_max: 1000,
            filters: true,
            pins_tables: true,
            manifest_size: 64 << 10,
            log_size: 64 << 10,
            default_old_logs_size: MEMORY_SIZE / 4,
            level_unit: None,
            may_reclaim_space: true,
            is_short_lived: false,
            is_in_memory: false,
            clock: Clock::System,
            events: Events::default(),
            vfs: Arc::new(OsVfs),
            runtime: Arc::new(ThreadRuntime::default()),
        }
    }

    /// Adds a store's saved settings, except for those that the program has chosen itself.
    pub(crate) fn with_saved(mut self, mut saved: Settings) -> Options {
        if saved != Settings::default() {
            Probe::UsedSavedSettings.hit();
        }
        saved.memtable_size = saved.memtable_size.map(|size| size.min(self.saved_memtable_max));
        self.settings = self.settings.or(saved);
        self
    }

    /// Returns the value that each setting has if it is neither saved nor chosen.
    #[cfg(feature = "cli")]
    pub(crate) fn default_settings() -> Settings {
        let options = Options::default();
        Settings {
            strategy: Some(options.compaction_strategy()),
            memtable_size: Some(options.memtable_size_max()),
            table_size: Some(options.table_size_max()),
            bloom_bits: Some(options.bloom_bits()),
            bottom_compression: Some(BottomCompression::default()),
            old_logs_size: Some(options.default_old_logs_size),
            auto_compact: Some(options.auto_compacts()),
            block_size: Some(options.block_size_max()),
            compression: Some(options.block_compression()),
        }
    }

    /// The smallest default memory budget, in bytes. With less, a store would flush constantly.
    pub(crate) const MEMORY_SIZE_MIN: u64 = 4 << 20;

    /// Returns the default memory budget, in whole MiB. It takes at most a quarter of the process's
    /// limit, which leaves room for the rest of the program and for the page cache.
    pub(crate) fn default_memory_size() -> u64 {
        let limit = cgroup::memory_limit();
        #[cfg(unix)]
        let limit = limit.into_iter().chain(crate::runtime::limits::memory_size_max()).min();
        let quarter = limit.map_or(MEMORY_SIZE, |limit| limit / 4);
        (quarter - quarter % (1 << 20)).clamp(Options::MEMORY_SIZE_MIN, MEMORY_SIZE)
    }

    /// The defaults.
    #[must_use]
    pub fn new() -> Options {
        Options::default()
    }

    /// Whether opening a missing or empty directory creates a store there. Default: yes.
    #[must_use]
    #[doc(alias("create_if_missing"))]
    pub fn create(mut self, create: bool) -> Options {
        self.create = create;
        self
    }

    /// Memtable size, in bytes, that triggers a flush. Default: a quarter of
    /// [`memory_size`](Options::memory_size), at least 1 MiB and at most 64 MiB.
    ///
    /// A larger memtable gives fewer, bigger L0 SSTables and a longer replay after a crash. Up to
    /// three memtables are in memory: one being filled, and two waiting to be flushed.
    #[must_use]
    #[doc(alias("write_buffer_size"))]
    pub fn memtable_size(mut self, bytes: u64) -> Options {
        self.settings.memtable_size = Some(bytes.max(1));
        self.default_old_logs_size = bytes.max(1);
        self
    }

    /// Memory budget, in bytes, for the memtables, the Bloom filters and indexes of open SSTables,
    /// and the block cache, which gets the remainder. Default 256 MiB, or a quarter of the
    /// container's memory limit on Linux if that is less.
    ///
    /// The memtable gets a quarter of the budget, unless you set
    /// [`memtable_size`](Options::memtable_size). A larger memtable leaves little memory for reads.
    /// A memtable size in the saved [`Settings`] is capped at that quarter.
    #[must_use]
    pub fn memory_size(mut self, bytes: u64) -> Options {
        self.memory_size = bytes;
        self.saved_memtable_max = default_memtable_size(bytes).max(bytes / 4);
        self
    }

    /// Maximum size of the block cache, in bytes of uncompressed blocks. The cache is part of
    /// [`memory_size`](Options::memory_size), and by default gets all that remains of that budget.
    /// 0 disables the cache.
    #[must_use]
    #[doc(alias("block_cache", "cache_capacity"))]
    pub fn cache_size(mut self, bytes: u64) -> Options {
        self.cache_size = Some(bytes);
        self
    }

    /// Maximum number of open SSTable files. Default 1000; at least 16. A store never uses more
    /// than a quarter of the process's limit (`ulimit -n`) for them.
    ///
    /// Beyond this number, the least recently read files are closed, and reopened when needed.
    /// Their Bloom filters and indexes stay in memory. A read-only handle keeps as many files open
    /// as the system's limit allows, because the writer may remove them.
    #[must_use]
    #[doc(alias("max_open_files"))]
    pub fn open_files_max(mut self, count: usize) -> Options {
        self.open_files_max = count.max(16);
        self
    }

    /// How the blocks of new SSTables are compressed. Default LZ4. A block that LZ4 does not shrink
    /// by at least an eighth is stored uncompressed. Existing SSTables can be read with any
    /// setting.
    #[must_use]
    pub fn compression(mut self, compression: Compression) -> Options {
        self.settings.compression = Some(compression);
        self
    }

    /// The size, in bytes, up to which the entries of new SSTables share a data block. Default 4 KiB; at
    /// most 1 MiB. A larger entry gets a block of its own, so 1 gives every entry its own block.
    ///
    /// Larger blocks compress better and need a smaller index, but a get reads a whole block.
    #[must_use]
    pub fn block_size(mut self, bytes: u64) -> Options {
        self.settings.block_size = Some(bytes.clamp(*BLOCK_SIZES.start(), *BLOCK_SIZES.end()));
        self
    }

    /// Whether the store compacts by itself. Default: yes.
    ///
    /// Without that, it still flushes, and never delays a writer for its compaction debt. Reads then get
    /// slower with each flush, until you call [`Db::compact_step`](crate::Db::compact_step),
    /// [`Db::compact_level`](crate::Db::compact_level) or [`Db::compact_all`](crate::Db::compact_all).
    /// Only a full disk still makes the store free the space of deleted data.
    #[must_use]
    #[doc(alias("disable_auto_compactions"))]
    pub fn auto_compact(mut self, is_on: bool) -> Options {
        self.settings.auto_compact = Some(is_on);
        self
    }

    /// How the bottom level is compressed. The store remembers this setting, so the default is the
    /// last choice. A new store starts with [`BottomCompression::Inherit`].
    ///
    /// After a change, the bottom level is rewritten in the background, or at once by
    /// [`Db::compact_all`](crate::Db::compact_all). Zstandard raises the store to format version 4.
    /// A build without the `zstd` feature reads Zstandard and keeps the setting, but writes new
    /// SSTables with [`compression`](Options::compression).
    #[must_use]
    #[doc(alias("bottommost_compression", "zstd", "zstandard"))]
    pub fn bottom_compression(mut self, compression: BottomCompression) -> Options {
        self.settings.bottom_compression = Some(compression);
        self
    }

    /// The compaction strategy. Default: [`Strategy::Hybrid`].
    #[must_use]
    pub fn strategy(mut self, strategy: Strategy) -> Options {
        self.settings.strategy = Some(strategy);
        self
    }

    /// Size, in bytes, at which a compaction starts its next output SSTable. Default: an eighth of
    /// [`memory_size`](Options::memory_size), at least 2 MiB and at most 32 MiB.
    ///
    /// A larger size gives fewer files, but longer compactions.
    #[must_use]
    pub fn table_size(mut self, bytes: u64) -> Options {
        self.settings.table_size = Some(bytes.max(1));
        self
    }

    /// The manifest size, in bytes, at which a new manifest is started. This happens only if half
    /// of the current manifest is obsolete. Default 64 KiB.
    ///
    /// With a smaller size, opening the store reads less, but the manifest is rewritten more often.
    #[must_use]
    pub fn manifest_size(mut self, bytes: u64) -> Options {
        self.manifest_size = bytes;
        self
    }

    /// Whether lookups use the Bloom filters of SSTables. Default: yes.
    ///
    /// Without them, no filter is read from disk, but a lookup of an absent key reads a data block.
    /// That suits a handle that looks up only a few keys, or only iterates.
    #[must_use]
    #[doc(alias("bloom filter"))]
    pub fn filters(mut self, filters: bool) -> Options {
        self.filters = filters;
        self
    }

    /// Initial size of a new WAL on disk, in bytes. Default 64 KiB; at least 4 KiB.
    ///
    /// Growing the WAL costs two fsyncs. A larger initial size makes that rarer, but a small store
    /// then takes more disk space.
    #[must_use]
    pub fn log_size(mut self, bytes: u64) -> Options {
        self.log_size = bytes.max(4096).next_multiple_of(4096);
        self
    }

    /// How many bytes of WALs are retained after their flush, for inspecting and recovering past
    /// writes. Default: 64 MiB, or [`memtable_size`](Options::memtable_size) if you set that. 0
    /// retains none.
    ///
    /// The WALs of the latest flush are retained even if they exceed this size. After each flush,
    /// retained WALs use at most a tenth of the free disk space. They are removed when the disk is
    /// full, and by [`Db::erase_history`](crate::Db::erase_history).
    #[must_use]
    #[doc(alias("wal_size_limit", "retained WAL"))]
    pub fn old_logs_size(mut self, bytes: u64) -> Options {
        self.settings.old_logs_size = Some(bytes);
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

    /// Declares that the process will close the store soon, so that it starts no optional work when
    /// it opens the store.
    #[cfg(feature = "cli")]
    pub(crate) fn short_lived(mut self) -> Options {
        self.is_short_lived = true;
        self
    }

    /// Derives the sizes of the levels from this many bytes instead of the memtable size.
    #[cfg(any(all(feature = "server", unix), feature = "browser"))]
    pub(crate) fn level_unit(mut self, bytes: u64) -> Options {
        self.level_unit = Some(bytes);
        self
    }

    /// Leaves hidden versions on disk until the strategy merges their SSTables.
    #[cfg(any(all(feature = "server", unix), feature = "browser"))]
    pub(crate) fn without_reclaiming(mut self) -> Options {
        self.may_reclaim_space = false;
        self
    }

    pub(crate) fn compaction_strategy(&self) -> Strategy {
        self.settings.strategy.unwrap_or_default()
    }

    /// The bytes of a memtable that trigger its flush.
    #[inline]
    pub(crate) fn memtable_size_max(&self) -> u64 {
        self.settings.memtable_size.unwrap_or_else(|| default_memtable_size(self.memory_size))
    }

    /// The size at which a compaction begins its next SSTable.
    pub(crate) fn table_size_max(&self) -> u64 {
        self.settings.table_size.unwrap_or_else(|| default_table_size(self.memory_size))
    }

    pub(crate) fn auto_compacts(&self) -> bool {
        self.settings.auto_compact.unwrap_or(true)
    }

    pub(crate) fn block_compression(&self) -> Compression {
        self.settings.compression.unwrap_or_default()
    }

    pub(crate) fn block_size_max(&self) -> u64 {
        self.settings.block_size.unwrap_or(BlockSettings::default().size)
    }

    pub(crate) fn block_settings(&self) -> BlockSettings {
        let is_compressed = self.block_compression() != Compression::None;
        BlockSettings { size: self.block_size_max(), is_compressed }
    }

    pub(crate) fn bloom_bits(&self) -> u32 {
        self.settings.bloom_bits.unwrap_or_else(|| WriterOptions::default().filter_bits_per_key)
    }

    /// Returns the limit on retained WALs, in bytes.
    pub(crate) fn retained_size(&self) -> u64 {
        self.settings.old_logs_size.unwrap_or(self.default_old_logs_size)
    }

    /// Whether the store rewrites SSTables only to save space.
    pub(crate) fn reclaims_space(&self) -> bool {
        self.may_reclaim_space && !self.compaction_strategy().is_fifo()
    }

    /// Gives a new store the same file permissions as the store in `dir`.
    #[cfg(all(feature = "server", unix))]
    pub(crate) fn permissions_of(mut self, dir: &std::path::Path) -> Options {
        let current = dir.join(crate::format::filename::CURRENT);
        self.vfs = self.vfs.with_permissions_of(&current).unwrap_or(self.vfs);
        self
    }

    /// The source of time, randomness and threads. Default: the operating system.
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
    /// The time last written with [`crate::WriteBatch::set_time`], or 0 if none was written yet.
    ///
    /// The store of a cluster member opens for writing only with this clock.
    Written,
}
