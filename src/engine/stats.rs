//! Statistics of a store, for its users.

use std::path::PathBuf;

use serde::Serialize;

use crate::format::edit;
use crate::format::table::TableMeta;
use crate::types::{FileNumber, Level, SeqNo};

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

impl<'a> std::iter::Sum<&'a TableMeta> for LevelStats {
    fn sum<I: Iterator<Item = &'a TableMeta>>(tables: I) -> LevelStats {
        let mut sums = LevelStats::default();
        tables.for_each(|table| sums.add(table));
        sums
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
    /// What merges have done so far, by the names that `beach compact` reports.
    #[cfg(feature = "cli")]
    pub(crate) fn merge_figures(&self) -> [(&'static str, u64); 6] {
        [
            ("dropped_shadowed", self.dropped_shadowed),
            ("dropped_tombstones", self.dropped_tombstones),
            ("compactions", self.compactions),
            ("moves", self.moves),
            ("read_bytes", self.compacted_bytes_in),
            ("written_bytes", self.compacted_bytes_out),
        ]
    }

    /// Table bytes written over the store's lifetime for each byte of keys and values flushed; `None`
    /// before the first flush. Does not include the log, to which every byte is written once.
    #[must_use]
    pub fn write_amplification(&self) -> Option<f64> {
        let written = self.lifetime.flushed_bytes.saturating_add(self.lifetime.compacted_bytes_out);
        let users = self.lifetime.user_bytes;
        (users > 0).then(|| written as f64 / users as f64)
    }
}

/// What recovery found when the store was opened.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Recovery {
    /// Whether this call created the store.
    pub created: bool,
    /// Whether the last writer closed the store cleanly; true for a store that was just created.
    pub clean: bool,
    /// The last sequence number found.
    pub last_seqno: SeqNo,
    /// Number of logs read.
    pub logs: u64,
    /// Log bytes replayed into the memtable.
    pub replayed_bytes: u64,
    /// Unsynced tails that were dropped after a crash; they held nothing acknowledged as durable.
    pub dropped: Vec<DroppedTail>,
    /// The network file system that holds the store, if any. Locks and syncs may be weaker there: a second writer
    /// may get in, and a power loss may take acknowledged writes. Prefer a local disk.
    pub network: Option<&'static str>,
}

/// An unsynced tail that was dropped after a crash; it held nothing acknowledged as durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DroppedTail {
    /// The log or manifest.
    pub path: PathBuf,
    /// Where its valid content ends.
    pub offset: u64,
    /// Number of bytes dropped, from there to the end of the file.
    pub bytes: u64,
    /// Why they were dropped.
    pub reason: String,
}
