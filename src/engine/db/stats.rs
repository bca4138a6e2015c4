//! Collects the statistics of an open store.

use std::ops::RangeBounds;
use std::sync::Arc;

use super::Db;
use super::space_estimate::needed_bytes;
#[cfg(feature = "cli")]
use crate::engine::compaction::{Rule, picker};
use crate::engine::read::reader::StoreReader;
use crate::engine::stats::Stats;
use crate::engine::tree::table_cache::TableFile;
use crate::engine::write::writer::StoreWriter;
use crate::error::Result;
use crate::format::key::Trailer;
use crate::format::keyspace::{Key, KeyBounds};
use crate::format::table::TableMeta;
use crate::types::Level;

/// # Statistics
impl Db {
    /// Returns statistics on levels, memory, WALs and syncs. In a forked child, where nothing can
    /// be read, all values are 0.
    #[must_use]
    pub fn stats(&self) -> Stats {
        if self.reader.is_in_forked_child() {
            return Stats::default();
        }
        let mut stats = self.reader.stats();
        if let Some(writer) = &self.writer {
            writer.add_stats(&mut stats);
        }
        stats
    }

    /// Whether a flush or a compaction has failed. Unlike [`Stats::background_errors`], this ignores
    /// failed warm-ups of the block cache, which change no file.
    #[cfg(feature = "lab")]
    pub(crate) fn has_failed_job(&self) -> bool {
        self.reader.counters.background_errors.get() > 0
    }

    /// Returns the approximate size in bytes of the keys in `range` in the SSTables; `..` is the
    /// whole store. Counts whole blocks, including old versions and tombstones, but not the
    /// memtables.
    ///
    /// Plain bytes are a key of the keyspace `default`. For another keyspace, use
    /// [`KeyspaceHandle::approximate_size`](crate::KeyspaceHandle::approximate_size).
    ///
    /// # Errors
    /// As [`Db::get`], when the index of an SSTable at the edge of the range cannot be read.
    pub fn approximate_size<K: Key, R: RangeBounds<K>>(&self, range: R) -> Result<u64> {
        let bounds = KeyBounds::range_or_everything(range);
        self.reader.check_origin(bounds.origin)?;
        let (from, to) = bounds.outer();
        let superversion = self.reader.superversion.load_full();
        size_between(superversion.version.tables(), from.as_deref(), to.as_deref())
    }

    /// Returns the live SSTables: L0 newest first, then level by level in key order.
    #[must_use]
    pub fn tables(&self) -> Vec<(Level, TableMeta)> {
        let superversion = self.reader.superversion.load();
        let mut tables = Vec::new();
        for (level, files) in (0u8..).map(Level).zip(&superversion.version.levels) {
            for file in files.iter() {
                tables.push((level, TableMeta::clone(&file.meta)));
            }
        }
        tables
    }

    /// Returns the rules by which the strategy starts a job, with the figures of the current tree.
    #[cfg(feature = "cli")]
    pub(crate) fn compaction_rules(&self) -> Vec<Rule> {
        let superversion = self.reader.superversion.load_full();
        let strategy = self.reader.options.compaction_strategy();
        picker::rules(strategy, &superversion.version.shape(), &self.reader.picker_inputs())
    }

    /// Free and total space, in bytes, of the file system that holds the store, if the system reports them.
    #[must_use]
    pub fn disk_space(&self) -> Option<(u64, u64)> {
        self.reader.files.vfs.space(&self.reader.files.dir)
    }

    /// Returns a histogram of WAL sync times: the number of syncs in each bucket. `bounds_us` are
    /// the buckets' inclusive upper bounds in microseconds. The last count is for syncs that
    /// exceeded all bounds.
    #[must_use]
    pub fn sync_counts(&self, bounds_us: &[u64]) -> Vec<u64> {
        self.reader.counters.sync_counts(bounds_us)
    }

    /// Reserves part of [`memory_size`](crate::Options::memory_size) for the program itself, at the expense of the block cache.
    #[doc(hidden)]
    pub fn leave_memory(&self, bytes: u64) {
        self.reader.tables.budget.reserve(bytes);
    }
}

impl StoreReader {
    fn stats(&self) -> Stats {
        let superversion = self.superversion.load();
        let counts = *self.counters.entries.lock();
        let stored = superversion.version.size() as f64;
        let needed = needed_bytes(&superversion);
        let mut stats = Stats {
            last_seqno: self.seqno_of(&superversion),
            immutable_memtables: superversion.immutables.len() as u64,
            cache_bytes: self.tables.budget.cache.size(),
            reads: self.tables.budget.reads(),
            writes: self.counters.writes.get(),
            wal_bytes: self.counters.wal_bytes.get(),
            syncs: self.counters.syncs.get(),
            sync_us: self.counters.sync_us.get(),
            flushes: self.counters.flushes.get(),
            sync_times: self.counters.sync_times(),
            compactions: self.counters.compactions.get(),
            moves: self.counters.moves.get(),
            compacted_bytes_in: self.counters.compacted_bytes_in.get(),
            compacted_bytes_out: self.counters.compacted_bytes_out.get(),
            dropped_shadowed: counts.dropped.values(),
            dropped_tombstones: counts.dropped.tombstones,
            dropped: counts.dropped,
            expired_to_tombstones: counts.expired_to_tombstones,
            flushed_entries: self.counters.flushed_entries.get(),
            blocks_copied: self.counters.blocks_copied.get(),
            debt_bytes: self.debt(&superversion.version).bytes,
            read_amplification: superversion.version.runs().len() as u64,
            space_amplification: needed.map(|it| stored / (it as f64).max(stored / 1000.0)),
            needed_bytes_estimate: needed.unwrap_or(0),
            background_errors: self.counters.background_errors.get()
                + self.counters.warm_up_errors.get(),
            lifetime: *self.lifetime.lock(),
            ..Stats::default()
        };

        let mut memtables = 0;
        for memtable in superversion.memtables() {
            memtables += memtable.allocated_bytes();
            stats.memtable_entries += memtable.entries();
            stats.memtable_bytes += memtable.size_bytes();
        }
        stats.memory = self.tables.budget.memory(memtables);

        for (level, tables) in stats.levels.iter_mut().zip(&superversion.version.levels) {
            for table in tables.iter() {
                level.add(&table.meta);
            }
        }

        let (snapshots, oldest) = self.snapshots.summary();
        stats.snapshots = snapshots as u64;
        stats.oldest_snapshot = oldest;
        stats
    }
}

impl StoreWriter {
    fn add_stats(&self, stats: &mut Stats) {
        stats.background_error =
            self.background_error.lock().as_ref().map(|error| error.to_string());
        stats.stalls = self.throttle.stats();
        stats.compacting_bytes = self.compactions.progress();

        let totals = *self.reader.files.manifest_totals.lock();
        stats.logs = Some((totals.wal_count, totals.wal_size));
        stats.manifest = Some(*self.reader.files.promises.manifest.lock());
        stats.lifetime = totals.lifetime;
    }
}

/// Size, in bytes, of the data blocks that may hold keys from `from` (inclusive) to `to` (exclusive).
pub(super) fn size_between<'a>(
    files: impl Iterator<Item = &'a Arc<TableFile>>,
    from: Option<&[u8]>,
    to: Option<&[u8]>,
) -> Result<u64> {
    let mut size = 0;
    for file in files {
        let smallest = file.meta.smallest.user.as_slice();
        let largest = file.meta.largest.user.as_slice();
        let is_inside =
            from.is_none_or(|from| from <= smallest) && to.is_none_or(|to| largest < to);
        if is_inside {
            size += file.meta.size;
            continue;
        }
        let is_outside =
            from.is_some_and(|from| largest < from) || to.is_some_and(|to| smallest >= to);
        if is_outside {
            continue;
        }

        // The range covers only a part of this SSTable, so look up the offsets in its index.
        let table = file.table()?;
        let start = match from {
            Some(from) => table.place_of(from, Trailer::FIRST)?.start,
            None => 0,
        };
        let end = match to {
            Some(to) => table.place_of(to, Trailer::FIRST)?.end,
            None => file.meta.filter.offset,
        };
        size += end.saturating_sub(start);
    }
    Ok(size)
}
