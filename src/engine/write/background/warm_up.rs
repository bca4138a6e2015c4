//! Keeps the block cache warm when flushes and compactions move data into new SSTables.
//!
//! - A compaction replaces the cached blocks of its inputs, if readers have asked for them.
//! - While no compaction is due, the compaction worker loads new SSTables into the free part of the
//!   cache. It does so only for a handle that serves reads, so a bulk load does not pay for it.
//!
//! Neither step evicts a block. Both are optional, so an error never fails a write or `close`. An
//! I/O error is counted and logged, and corruption is left to the reads of that block.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::engine::events::Event;
use crate::engine::tree::table_cache::TableFile;
use crate::engine::write::writer::StoreWriter;
use crate::error::{Error, Result};
use crate::runtime::{Step, heap};
use crate::table::TableCounter;
use crate::types::FileNumber;

/// The number of blocks that one step of the worker loads. A due compaction waits for one step.
const STEP_BLOCKS: usize = 256;

/// A handle serves reads once it has read this many data blocks from the cache or into it.
const READS_MIN: u64 = 256;

/// Until a server has served reads, it skips SSTables with fewer bytes of data than this. Readers
/// load such an SSTable within a millisecond or two.
const TABLE_SIZE_MIN: u64 = 1 << 20;

/// Free pages go back to the system when a compaction has removed this many bytes from the cache.
/// They may belong to an arena of the allocator that the next reader does not use.
const RELEASE_SIZE_MIN: u64 = 8 << 20;

/// The new SSTables that wait to be loaded.
#[derive(Debug, Default)]
pub(crate) struct WarmUpQueue {
    /// The newest SSTable is first.
    tables: Mutex<VecDeque<QueuedTable>>,
    /// Whether the handle belongs to a server, which expects reads before it has seen any.
    pub(crate) expects_reads: AtomicBool,
}

#[derive(Debug)]
struct QueuedTable {
    file: Weak<TableFile>,
    /// The index of the first block that has not been loaded yet.
    next_block: usize,
}

impl StoreWriter {
    /// Returns the live SSTables with these numbers.
    fn live_tables(&self, numbers: &[FileNumber]) -> Vec<Arc<TableFile>> {
        let superversion = self.reader.superversion.load();
        let tables = superversion.version.tables();
        tables.filter(|file| numbers.contains(&file.meta.number)).cloned().collect()
    }

    /// Returns how many data blocks readers have asked for.
    fn block_reads(&self) -> u64 {
        let stats = &self.reader.tables.budget.stats;
        stats.get(TableCounter::CacheHit) + stats.get(TableCounter::CacheMiss)
    }

    fn report_io_error(&self, result: Result<()>) {
        if let Err(error @ Error::Io { .. }) = result {
            self.reader.counters.warm_up_errors.add(1);
            self.reader.report(&Event::JobFailed { error: format!("cache warm-up: {error}") });
        }
    }

    /// Queues new SSTables to be loaded into the cache, if this handle serves reads.
    pub(super) fn queue_warm_up(&self, numbers: &[FileNumber]) {
        let size_min = if self.block_reads() >= READS_MIN {
            0
        } else if self.warm_up.expects_reads.load(Ordering::Relaxed) {
            TABLE_SIZE_MIN
        } else {
            return;
        };

        let files = self.live_tables(numbers);
        let mut queue = self.warm_up.tables.lock();
        queue.retain(|queued| queued.file.strong_count() > 0);
        for file in files.iter().filter(|file| file.meta.raw_bytes >= size_min) {
            queue.push_front(QueuedTable { file: Arc::downgrade(file), next_block: 0 });
        }
        drop(queue);
        self.wake_compactor();
    }

    /// Loads some blocks of the newest queued SSTable. Returns `None` if the queue is empty.
    pub(super) fn warm_up_step(&self) -> Option<Step> {
        let queued = self.warm_up.tables.lock().pop_front()?;
        self.report_io_error(self.load_blocks(queued));
        Some(Step::Worked)
    }

    /// Loads the next blocks of an SSTable, and queues it again if there is more to load.
    fn load_blocks(&self, queued: QueuedTable) -> Result<()> {
        let budget = &self.reader.tables.budget;
        let size_max = budget.warm_up_limit();
        let Some(file) = queued.file.upgrade() else { return Ok(()) };
        let first = queued.next_block;
        // It is unknown which blocks will be read, so an SSTable is loaded only if all of it fits.
        if first == 0 && budget.cache.size().saturating_add(file.meta.raw_bytes) > size_max {
            return Ok(());
        }

        let table = file.table()?;
        let end = table.block_count().min(first + STEP_BLOCKS);
        if table.warm_up(first..end, size_max)? && end < table.block_count() {
            self.warm_up.tables.lock().push_front(QueuedTable { next_block: end, ..queued });
        }
        Ok(())
    }

    /// Replaces the cached blocks of a compaction's inputs with the blocks of its outputs that hold
    /// the same keys.
    pub(super) fn replace_cached_blocks(&self, inputs: &[Arc<TableFile>], outputs: &[FileNumber]) {
        let cache = &self.reader.tables.budget.cache;
        let size_before = cache.size();
        if size_before == 0 {
            return;
        }

        let inputs: Vec<_> =
            inputs.iter().filter_map(|file| file.table_if_open().as_ref().cloned()).collect();
        let mut hot: Vec<_> = inputs.iter().flat_map(|table| table.hot_blocks()).collect();
        hot.sort_unstable_by(|one, other| one.key.cmp(&other.key));
        for file in self.live_tables(outputs) {
            let start = hot.partition_point(|block| block.key < file.meta.smallest.user);
            let end = hot.partition_point(|block| block.key <= file.meta.largest.user);
            if start < end && !self.compactions.is_cancelled() {
                let replaced = file.table().and_then(|it| it.replace_cached(&hot[start..end]));
                self.report_io_error(replaced);
            }
        }

        for table in &inputs {
            table.forget_blocks();
        }
        if size_before.saturating_sub(cache.size()) >= RELEASE_SIZE_MIN {
            heap::release_free_pages();
        }
    }
}

#[cfg(test)]
mod tests;
