//! The memory budget of a store: memtables and open tables come first, and the block cache gets the rest.
//!
//! Invariants: open tables hold filters and indexes up to half of the budget; what they need above that, and open files
//! above their limit, are given up by closing the least recently read ones. The block cache gets what
//! memtables and open tables leave, but at least a sixteenth.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::on_demand::OpenQueue;
use super::superversion::SuperVersion;
use super::tables::{ClosableFile, TableFile};
use crate::engine::options::Options;
use crate::engine::stats::{MemoryStats, ReadStats};
use crate::runtime::limits;
use crate::table::{BlockCache, Count, TableStats};

/// Divides the memory of a store between its users.
#[derive(Debug)]
pub(crate) struct Budget {
    // Constant after open.
    memory_size: u64,
    /// The maximum size of a memtable; 0 on a read-only handle.
    memtable_size: u64,
    cache_size: Option<u64>,

    pub(crate) cache: Arc<BlockCache>,
    pub(crate) stats: Arc<TableStats>,
    memtable_bytes: AtomicU64,
    /// Memory used by the range tombstones of tables.
    range_bytes: AtomicU64,
    /// Memory reserved for the program itself.
    left_bytes: AtomicU64,
    tables: OpenQueue<TableFile>,
    files: OpenQueue<ClosableFile>,
    files_max: usize,
}

impl Budget {
    pub(crate) fn new(options: &Options, read_only: bool) -> Budget {
        // The system's limit is shared with the program, and with the files that read-only handles keep open.
        let share = limits::open_files_max() / if read_only { 8 } else { 4 };
        let files_max = usize::try_from(share).unwrap_or(usize::MAX);
        Budget {
            memory_size: options.memory_size,
            memtable_size: if read_only { 0 } else { options.memtable_size },
            cache_size: options.cache_size,
            cache: Arc::new(BlockCache::new(0)),
            stats: Arc::default(),
            memtable_bytes: AtomicU64::new(0),
            range_bytes: AtomicU64::new(0),
            left_bytes: AtomicU64::new(0),
            tables: OpenQueue::default(),
            files: OpenQueue::default(),
            files_max: options.open_files_max.min(files_max),
        }
    }

    /// Reserves memory for the memtables of a view: the actual size of the immutable ones, and the
    /// maximum size of the active one, or what it takes with the bytes that are `coming`. If it fits, memory for one
    /// immutable memtable is always reserved, so that flushes do not evict blocks from the cache each time.
    pub(crate) fn share_with_memtables(&self, view: &SuperVersion, coming: u64) {
        let waiting = view.immutables.iter().map(|waiting| waiting.memtable.allocated_bytes());
        let active = (view.memtable.allocated_bytes() + coming).max(self.memtable_size);
        let bytes = waiting.fold(active, u64::saturating_add);
        let usual = self.memtable_size.saturating_mul(2).min(self.memory_size / 2);
        self.memtable_bytes.store(bytes.max(usual), Ordering::Relaxed);
        let range_bytes = view.version.ranges_size.load(Ordering::Relaxed);
        self.range_bytes.store(range_bytes, Ordering::Relaxed);
        self.share_out();
    }

    /// Reserves memory for the program itself.
    pub(crate) fn leave(&self, bytes: u64) {
        if self.left_bytes.swap(bytes, Ordering::Relaxed) != bytes {
            self.share_out();
        }
    }

    /// Gives the block cache what the others leave over.
    fn share_out(&self) {
        let memtables = self.memtable_bytes.load(Ordering::Relaxed);
        let left = self.left_bytes.load(Ordering::Relaxed);
        let ranges = self.range_bytes.load(Ordering::Relaxed);
        let taken = [ranges, left].into_iter().fold(memtables, u64::saturating_add);
        let rest = self.memory_size.saturating_sub(taken);
        let most = self.cache_size.unwrap_or(u64::MAX);
        self.cache.set_limits(rest, (self.memory_size / 16, most), self.memory_size / 2);
    }

    /// Registers an open table, and closes others if what they need takes too much memory.
    pub(crate) fn opened(&self, table: &Arc<TableFile>) {
        self.tables.add(table, |_| self.cache.needed() > self.memory_size / 2);
    }

    /// Registers the open file of a table, and closes others if there are too many.
    pub(super) fn opened_file(&self, file: &Arc<ClosableFile>) {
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

    /// Cost of table reads.
    pub(crate) fn reads(&self) -> ReadStats {
        let count = |what| self.stats.get(what);
        let cache = self.cache.counts();
        let (negative, passed) = (count(Count::FilterNegative), count(Count::FilterPassed));
        ReadStats {
            filter_checked: negative + passed,
            filter_negative: negative,
            filter_false_positive: count(Count::FilterFalsePositive),
            cache_hits: count(Count::CacheHit),
            cache_misses: count(Count::CacheMiss),
            cache_inserted: cache.inserted,
            cache_evicted: cache.evicted,
            blocks_read: count(Count::BlockRead),
            block_bytes_read: count(Count::BlockBytesRead),
        }
    }
}
