//! The memory budget of a store. Memtables and open SSTables come first, and the block cache gets
//! the rest.
//!
//! Invariants:
//! - Open SSTables hold Bloom filters and indexes up to half of the budget. If they need more than
//!   that, the least recently read SSTables are closed.
//! - If too many files are open, the least recently read files are closed.
//! - The block cache gets the memory that memtables and open SSTables leave, but at least a
//!   sixteenth of the budget.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::eviction::EvictionQueue;
use super::superversion::SuperVersion;
use super::table_cache::{ClosableFile, TableFile};
use crate::engine::options::Options;
use crate::engine::stats::{MemoryStats, ReadStats};
use crate::table::{BlockCache, TableCounter, TableStats};

/// Divides the memory of a store between memtables, open SSTables and the block cache.
#[derive(Debug)]
pub(crate) struct MemoryBudget {
    // Constant after open.
    memory_size: u64,
    /// The maximum size of a memtable; 0 on a read-only handle.
    memtable_size: u64,
    cache_size: Option<u64>,

    pub(crate) cache: Arc<BlockCache>,
    pub(crate) stats: Arc<TableStats>,
    memtable_bytes: AtomicU64,
    /// Memory used by the range tombstones of SSTables.
    range_bytes: AtomicU64,
    /// Memory that the allocator wastes on large values. It stays reserved once they have occurred.
    overhead_bytes: AtomicU64,
    /// Memory reserved for the application.
    reserved_bytes: AtomicU64,
    tables: EvictionQueue<TableFile>,
    files: EvictionQueue<ClosableFile>,
    files_max: usize,
}

impl MemoryBudget {
    /// `open_files_max` is the process's limit on open files.
    pub(crate) fn new(options: &Options, read_only: bool, open_files_max: u64) -> MemoryBudget {
        // Use only a fraction of the process's limit on open files. The application needs some too,
        // and so do the SSTables that read-only handles keep open.
        let share = open_files_max / if read_only { 8 } else { 4 };
        let files_max = usize::try_from(share).unwrap_or(usize::MAX);
        MemoryBudget {
            memory_size: options.memory_size,
            memtable_size: if read_only { 0 } else { options.memtable_size_max() },
            cache_size: options.cache_size,
            cache: Arc::new(BlockCache::new(0)),
            stats: Arc::default(),
            memtable_bytes: AtomicU64::new(0),
            range_bytes: AtomicU64::new(0),
            overhead_bytes: AtomicU64::new(0),
            reserved_bytes: AtomicU64::new(0),
            tables: EvictionQueue::default(),
            files: EvictionQueue::default(),
            files_max: options.open_files_max.min(files_max),
        }
    }

    /// Reserves memory for the memtables of a superversion.
    ///
    /// Immutable memtables count at their actual size. The active memtable counts at its maximum
    /// size, or at its size after `incoming` more bytes if that is larger. If the budget allows,
    /// memory for one immutable memtable is always reserved. Otherwise every flush would evict
    /// blocks from the cache.
    pub(crate) fn reserve_for_memtables(&self, superversion: &SuperVersion, incoming: u64) {
        let waiting =
            superversion.immutables.iter().map(|waiting| waiting.memtable.allocated_bytes());
        let active = superversion.memtable.allocated_bytes() + incoming;
        let bytes = waiting.fold(active.max(self.memtable_size), u64::saturating_add);
        let usual = self.memtable_size.saturating_mul(2).min(self.memory_size / 2);
        let reserved = bytes.max(usual);
        self.memtable_bytes.store(reserved, Ordering::Relaxed);

        if superversion.immutables.iter().any(|waiting| waiting.memtable.has_large_values()) {
            self.overhead_bytes.store(self.memory_size / 8, Ordering::Relaxed);
        }
        let range_bytes = superversion.version.ranges_size.load(Ordering::Relaxed);
        self.range_bytes.store(range_bytes, Ordering::Relaxed);
        self.resize_block_cache();
    }

    /// The size up to which the block cache may be filled with blocks that nobody has read. It
    /// leaves room for one more memtable, and for the blocks that readers ask for.
    pub(crate) fn warm_up_limit(&self) -> u64 {
        let left = self.unreserved().saturating_sub(self.cache.held());
        left.saturating_sub(self.memtable_size).min(self.cache.capacity()) / 8 * 7
    }

    /// Whether one more memtable fits without evicting blocks from the cache. Evicting them would not
    /// help: the allocator keeps most of their memory, and the process would exceed its budget.
    pub(crate) fn has_room_for_memtable(&self) -> bool {
        let left = self
            .unreserved()
            .saturating_sub(self.memtable_size)
            .saturating_sub(self.cache.needed());
        self.cache.size() <= left.max(self.memory_size / 16)
    }

    /// Reserves memory for the application.
    pub(crate) fn reserve(&self, bytes: u64) {
        if self.reserved_bytes.swap(bytes, Ordering::Relaxed) != bytes {
            self.resize_block_cache();
        }
    }

    /// The memory that is left for open SSTables and the block cache.
    fn unreserved(&self) -> u64 {
        let taken =
            [&self.memtable_bytes, &self.reserved_bytes, &self.range_bytes, &self.overhead_bytes];
        let taken = taken.map(|bytes| bytes.load(Ordering::Relaxed));
        taken.into_iter().fold(self.memory_size, u64::saturating_sub)
    }

    /// Gives the block cache the memory that is not otherwise reserved.
    fn resize_block_cache(&self) {
        let rest = self.unreserved();
        let cache_max = self.cache_size.unwrap_or(u64::MAX);
        self.cache.set_limits(rest, (self.memory_size / 16, cache_max), self.memory_size / 2);
    }

    /// Registers a newly opened SSTable, and closes others if the open SSTables need too much
    /// memory.
    pub(crate) fn register_table(&self, table: &Arc<TableFile>) {
        self.tables.add(table, |_| self.cache.needed() > self.memory_size / 2);
    }

    /// Registers a newly opened SSTable file, and closes others if too many are open.
    pub(super) fn register_file(&self, file: &Arc<ClosableFile>) {
        self.files.add(file, |count| count > self.files_max);
    }

    /// Memory use in detail.
    pub(crate) fn memory(&self, memtables: u64) -> MemoryStats {
        MemoryStats {
            budget: self.memory_size,
            memtable_bytes: memtables,
            memtable_size: self.memtable_size,
            block_cache_bytes: self.cache.size(),
            block_cache_capacity: self.cache.capacity(),
            index_bytes: self.stats.index_bytes(),
            filter_bytes: self.stats.filter_bytes(),
            open_tables: self.stats.open_tables(),
        }
    }

    /// Returns the statistics of SSTable reads.
    pub(crate) fn reads(&self) -> ReadStats {
        let count = |counter| self.stats.get(counter);
        let cache = self.cache.counts();
        let negative = count(TableCounter::FilterNegative);
        let passed = count(TableCounter::FilterPassed);
        ReadStats {
            filter_checked: negative + passed,
            filter_negative: negative,
            filter_false_positive: count(TableCounter::FilterFalsePositive),
            cache_hits: count(TableCounter::CacheHit),
            cache_misses: count(TableCounter::CacheMiss),
            cache_inserted: cache.inserted,
            cache_evicted: cache.evicted,
            blocks_read: count(TableCounter::BlockRead),
            block_bytes_read: count(TableCounter::BlockBytesRead),
        }
    }
}
