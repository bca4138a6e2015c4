//! Statistics of a store, for its users.

use std::sync::Arc;

use serde::Serialize;

use super::Db;
use super::core::Core;
use super::files::FIRST_FRAME;
use super::superversion::SuperVersion;
use super::tables::TableFile;
use super::version::Tables;
use crate::error::Result;
use crate::format::edit;
use crate::format::key::Trailer;
use crate::format::ranges::RangeTombstones;
use crate::format::table::TableMeta;
use crate::types::{FileNumber, Level, SeqNo};

/// Deleted ranges that an estimate looks at, per table of ranges.
const SPANS_MAX: usize = 100;

/// Totals over the tables of one level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct LevelStats {
    /// Number of tables.
    pub tables: u64,
    /// Total size of their files, in bytes.
    pub bytes: u64,
    /// Number of entries, tombstones included.
    pub entries: u64,
    /// Number of tombstones.
    pub tombstones: u64,
    /// Bytes of keys and values before compression.
    pub raw_bytes: u64,
}

impl LevelStats {
    /// Adds a table. Saturates, since a damaged manifest may contain any numbers.
    pub(crate) fn add(&mut self, table: &TableMeta) {
        self.tables += 1;
        self.bytes = self.bytes.saturating_add(table.size);
        self.entries = self.entries.saturating_add(table.entries);
        self.tombstones = self.tombstones.saturating_add(table.tombstones);
        self.raw_bytes = self.raw_bytes.saturating_add(table.raw_bytes);
    }
}

/// Latency percentiles in microseconds, accurate to about 1 %.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SyncTimes {
    /// The median.
    pub p50_us: u64,
    /// The 99th percentile.
    pub p99_us: u64,
    /// The maximum.
    pub max_us: u64,
}

/// Write stalls by reason: how many, and their total time in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct StallStats {
    /// Delays of less than a millisecond because compaction is behind.
    pub debt: (u64, u64),
    /// Delays of less than a millisecond because memtables are waiting to be flushed.
    pub memory: (u64, u64),
    /// Waits for a flush because the maximum number of memtables is reached.
    pub stop: (u64, u64),
}

/// Where a store's memory goes, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct MemoryStats {
    /// The budget for everything below.
    pub budget: u64,
    /// Memory used by the memtable and by immutable memtables.
    pub memtable_bytes: u64,
    /// The memtable size that triggers a flush.
    pub memtable_size: u64,
    /// Size of the block cache.
    pub block_cache_bytes: u64,
    /// The block cache's current capacity.
    pub block_cache_capacity: u64,
    /// Indexes of open tables.
    pub index_bytes: u64,
    /// Filters of open tables.
    pub filter_bytes: u64,
    /// Open tables.
    pub open_tables: u64,
}

/// Cost of table reads since the store was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ReadStats {
    /// Point reads that checked a table's filter.
    pub filter_checked: u64,
    /// Of those, the ones that the filter ruled out.
    pub filter_negative: u64,
    /// Of those, the false positives: the filter let them pass, but the key was absent.
    pub filter_false_positive: u64,
    /// Data blocks found in the block cache.
    pub cache_hits: u64,
    /// Data blocks not found there.
    pub cache_misses: u64,
    /// Data blocks added to the cache.
    pub cache_inserted: u64,
    /// Data blocks evicted from the cache to make room.
    pub cache_evicted: u64,
    /// Data blocks read from files.
    pub blocks_read: u64,
    /// Their size in the files, in bytes.
    pub block_bytes_read: u64,
}

/// Statistics of a store at one point in time.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Stats {
    /// The levels, L0 first.
    pub levels: [LevelStats; Level::COUNT],
    /// The last sequence number visible to reads.
    pub last_seqno: SeqNo,
    /// Entries in the memtable and in immutable memtables.
    pub memtable_entries: u64,
    /// Their size in bytes.
    pub memtable_bytes: u64,
    /// Immutable memtables, which wait to be flushed.
    pub immutable_memtables: u64,
    /// Logs that the store needs, and their preallocated size in bytes; only on a writing handle.
    pub logs: Option<(u64, u64)>,
    /// The manifest and its synced size in bytes; only on a writing handle.
    pub manifest: Option<(FileNumber, u64)>,
    /// Size of the block cache in bytes.
    pub cache_bytes: u64,
    /// Memory use in detail.
    pub memory: MemoryStats,
    /// Cost of table reads.
    pub reads: ReadStats,
    /// Operations written through this handle.
    pub writes: u64,
    /// Bytes appended to logs by this handle.
    pub wal_bytes: u64,
    /// Log syncs by this handle.
    pub syncs: u64,
    /// Total time spent in them, in microseconds.
    pub sync_us: u64,
    /// Their latencies.
    pub sync_times: SyncTimes,
    /// Memtables flushed by this handle.
    pub flushes: u64,
    /// Compactions run by this handle, not counting trivial moves.
    pub compactions: u64,
    /// Tables moved to another level without being rewritten.
    pub moves: u64,
    /// Table bytes read by compactions of this handle.
    pub compacted_bytes_in: u64,
    /// Table bytes written by them.
    pub compacted_bytes_out: u64,
    /// Versions dropped by them because a newer one hides them from every reader.
    pub dropped_shadowed: u64,
    /// Tombstones dropped by them because nothing older was left.
    pub dropped_tombstones: u64,
    /// Blocks copied by them unchanged.
    pub blocks_copied: u64,
    /// Bytes read so far by the running compaction, which the counters above do not include yet.
    pub compacting_bytes: u64,
    /// Sorted runs that a single get may have to search.
    pub read_amplification: u64,
    /// Table bytes for each byte that a full compaction would keep, estimated from the tables' metadata. It assumes that
    /// every entry outside the largest sorted run replaces or deletes one in it. At most 1000; None without tables.
    pub space_amplification: Option<f64>,
    /// Bytes that compactions still have to read until none is due.
    pub debt_bytes: u64,
    /// Write stalls by reason.
    pub stalls: StallStats,
    /// Totals over the store's lifetime, as of its last version edit: data that is only in the logs is not included.
    pub lifetime: edit::Counters,
    /// Background jobs of this handle that failed.
    pub background_errors: u64,
    /// The error of the last one, if no write has reported it yet.
    pub background_error: Option<String>,
    /// Number of live snapshots.
    pub snapshots: u64,
    /// The sequence number of the oldest one.
    pub oldest_snapshot: Option<SeqNo>,
}

impl Stats {
    /// Table bytes written over the store's lifetime for each byte of keys and values flushed; `None`
    /// before the first flush. Does not include the log, to which every byte is written once.
    #[must_use]
    pub fn write_amplification(&self) -> Option<f64> {
        let written = self.lifetime.flushed_bytes.saturating_add(self.lifetime.compacted_bytes_out);
        let users = self.lifetime.user_bytes;
        (users > 0).then(|| written as f64 / users as f64)
    }
}

impl Db {
    /// Free and total space, in bytes, of the file system that holds the store, if the system reports them.
    #[must_use]
    pub fn disk_space(&self) -> Option<(u64, u64)> {
        self.core.files.vfs.space(&self.core.files.dir)
    }

    /// A histogram of log sync times: the number of syncs in each bucket, given the buckets' inclusive upper bounds in
    /// microseconds. The last count is for those beyond all bounds.
    #[must_use]
    pub fn sync_counts(&self, bounds_us: &[u64]) -> Vec<u64> {
        self.core.counters.sync_counts(bounds_us)
    }

    /// How many expired values the merges of this handle have removed.
    #[cfg(feature = "server")]
    pub(crate) fn expired_count(&self) -> u64 {
        self.core.counters.expired.get()
    }

    /// Reserves part of [`memory_size`](crate::Options::memory_size) for the program itself, at the expense of the block cache.
    pub fn leave_memory(&self, bytes: u64) {
        self.core.tables.budget.leave(bytes);
    }
}

impl Core {
    pub(super) fn stats(&self) -> Stats {
        let view = self.superversion.load();
        let mut stats = Stats {
            last_seqno: self.seqno_of(&view),
            immutable_memtables: view.immutables.len() as u64,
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
            dropped_shadowed: self.counters.dropped_shadowed.get(),
            dropped_tombstones: self.counters.dropped_tombstones.get(),
            blocks_copied: self.counters.blocks_copied.get(),
            debt_bytes: self.debt(&view.version).bytes,
            read_amplification: view.version.runs().len() as u64,
            space_amplification: self.space_amplification(&view),
            background_errors: self.counters.background_errors.get(),
            lifetime: *self.lifetime.lock(),
            ..Stats::default()
        };
        let mut memtables = 0;
        for memtable in view.memtables() {
            memtables += memtable.allocated_bytes();
            stats.memtable_entries += memtable.entries();
            stats.memtable_bytes += memtable.size_bytes();
        }
        stats.memory = self.tables.budget.memory(memtables);
        for (level, tables) in stats.levels.iter_mut().zip(&view.version.levels) {
            tables.iter().for_each(|table| level.add(&table.meta));
        }
        let (snapshots, oldest) = self.snapshots.summary();
        (stats.snapshots, stats.oldest_snapshot) = (snapshots as u64, oldest);
        self.writer_stats(&mut stats);
        stats
    }

    fn space_amplification(&self, view: &SuperVersion) -> Option<f64> {
        let version = &view.version;
        let size = |run: &Tables| run.iter().map(|file| file.meta.size).sum::<u64>();
        let largest = version.runs().iter().max_by_key(|run| size(run))?;
        let all = version.tables().map(|file| file.meta.size).sum::<u64>() as f64;
        let entries = largest.iter().map(|file| file.meta.entries).sum::<u64>().max(1);
        let tombstones = version.tables().map(|file| file.meta.tombstones).sum::<u64>();
        let kept = entries.saturating_sub(tombstones) as f64 / entries as f64;
        // Copied first: a writer waits for a memtable's lock, and the size may need the index of a table that is not open yet.
        let copied = |ranges: &RangeTombstones| {
            let spans = ranges.spans().take(SPANS_MAX);
            spans.map(|it| (it.from.to_vec(), it.to.to_vec(), it.seqno)).collect::<Vec<_>>()
        };
        let mut spans = version.ranges().map(copied).unwrap_or_default();
        for ranges in view.memtables().filter_map(|memtable| memtable.ranges()) {
            spans.extend(copied(&ranges.read()));
        }
        let mut deleted = 0;
        for (from, to, seqno) in &spans {
            let to = (!to.is_empty()).then_some(&to[..]);
            let older = largest.iter().filter(|file| file.meta.max_seqno < *seqno);
            // An unreadable table fails where it is read.
            deleted += size_between(older, Some(from), to).unwrap_or(0);
        }
        let kept = size(largest).saturating_sub(deleted) as f64 * kept;
        Some(all / kept.max(all / 1000.0))
    }

    fn writer_stats(&self, stats: &mut Stats) {
        let Some(side) = &self.writer else { return };
        stats.background_error =
            side.background_error.lock().as_ref().map(|error| error.to_string());
        stats.stalls = side.throttle.stats();
        stats.compacting_bytes = side.compactions.progress();
        let manifest = side.manifest.lock();
        let logs = manifest.state().logs.values();
        stats.logs = Some((
            logs.len() as u64,
            logs.map(|log| log.end.map_or(log.meta.size, |end| end.max(FIRST_FRAME))).sum(),
        ));
        stats.manifest = Some(manifest.position());
        stats.lifetime = manifest.state().counters;
    }
}

impl Core {
    /// Size, in bytes, of the data blocks that may hold keys from `from` (inclusive) to `to` (exclusive).
    pub(super) fn approximate_size(&self, from: Option<&[u8]>, to: Option<&[u8]>) -> Result<u64> {
        size_between(self.superversion.load_full().version.tables(), from, to)
    }
}

/// The same for some of the tables.
fn size_between<'a>(
    files: impl Iterator<Item = &'a Arc<TableFile>>,
    from: Option<&[u8]>,
    to: Option<&[u8]>,
) -> Result<u64> {
    let mut size = 0;
    for file in files {
        let (smallest, largest) = (&file.meta.smallest.user, &file.meta.largest.user);
        let begins = from.is_none_or(|from| from <= smallest.as_slice());
        let ends = to.is_none_or(|to| largest.as_slice() < to);
        if begins && ends {
            size += file.meta.size;
            continue;
        }
        if from.is_some_and(|from| largest.as_slice() < from)
            || to.is_some_and(|to| smallest.as_slice() >= to)
        {
            continue;
        }
        let table = file.table()?;
        let place = |user: &[u8]| table.place_of(user, Trailer::FIRST);
        let start = from.map_or(Ok(0), |from| place(from).map(|place| place.start))?;
        let end = to.map_or(Ok(file.meta.filter.offset), |to| place(to).map(|place| place.end))?;
        size += end.saturating_sub(start);
    }
    Ok(size)
}
