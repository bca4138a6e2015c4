//! Statistics of a store, for its users.

use std::path::PathBuf;

use serde::Serialize;

use super::compaction::entry_counts::DroppedEntries;
use crate::format::edit;
use crate::format::table::TableMeta;
use crate::types::{FileNumber, Level, SeqNo};

/// Totals over the SSTables of one level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct LevelStats {
    /// Number of SSTables.
    pub tables: u64,
    /// Total size of the SSTable files, in bytes.
    pub bytes: u64,
    /// Number of entries, tombstones included.
    pub entries: u64,
    /// Number of tombstones.
    pub tombstones: u64,
    /// Bytes of keys and values before compression.
    pub raw_bytes: u64,
}

impl LevelStats {
    /// Adds an SSTable. Saturates, because a corrupt manifest may contain arbitrary numbers.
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
        for table in tables {
            sums.add(table);
        }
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

/// Write stalls by reason, each as (count, total time in microseconds).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct StallStats {
    /// Delays because compaction is behind. Most are shorter than a millisecond.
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
    /// The total memory budget.
    pub budget: u64,
    /// Memory used by the memtable and by immutable memtables.
    pub memtable_bytes: u64,
    /// The memtable size that triggers a flush.
    pub memtable_size: u64,
    /// Size of the block cache.
    pub block_cache_bytes: u64,
    /// The block cache's current capacity.
    pub block_cache_capacity: u64,
    /// Memory used by the indexes of open SSTables.
    pub index_bytes: u64,
    /// Memory used by the Bloom filters of open SSTables.
    pub filter_bytes: u64,
    /// Number of open SSTables.
    pub open_tables: u64,
}

/// Statistics of SSTable reads since the store was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ReadStats {
    /// Bloom filter checks by point reads.
    pub filter_checked: u64,
    /// Checks in which the Bloom filter ruled the key out.
    pub filter_negative: u64,
    /// Checks in which the Bloom filter matched, but the key was absent.
    pub filter_false_positive: u64,
    /// Data blocks found in the block cache.
    pub cache_hits: u64,
    /// Data blocks not found in the block cache.
    pub cache_misses: u64,
    /// Data blocks added to the cache.
    pub cache_inserted: u64,
    /// Data blocks evicted from the cache to make room.
    pub cache_evicted: u64,
    /// Data blocks read from files.
    pub blocks_read: u64,
    /// On-disk size of the data blocks read, in bytes.
    pub block_bytes_read: u64,
}

/// Statistics of a store at one point in time.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
#[doc(alias("metrics", "statistics"))]
pub struct Stats {
    /// The levels, L0 first.
    pub levels: [LevelStats; Level::COUNT],
    /// The last sequence number visible to reads.
    pub last_seqno: SeqNo,
    /// Entries in the memtable and in immutable memtables.
    pub memtable_entries: u64,
    /// Size of all memtables, in bytes.
    pub memtable_bytes: u64,
    /// Immutable memtables, which wait to be flushed.
    pub immutable_memtables: u64,
    /// The number of live WALs and their preallocated size in bytes. `None` on a read-only handle.
    pub logs: Option<(u64, u64)>,
    /// The manifest's file number and its synced size in bytes. `None` on a read-only handle.
    pub manifest: Option<(FileNumber, u64)>,
    /// Size of the block cache in bytes.
    pub cache_bytes: u64,
    /// Memory use in detail.
    pub memory: MemoryStats,
    /// Statistics of SSTable reads.
    pub reads: ReadStats,
    /// Operations written through this handle.
    pub writes: u64,
    /// Bytes appended to WALs by this handle.
    pub wal_bytes: u64,
    /// WAL fsyncs by this handle.
    pub syncs: u64,
    /// Total time spent in WAL fsyncs, in microseconds.
    pub sync_us: u64,
    /// Latency percentiles of WAL fsyncs.
    pub sync_times: SyncTimes,
    /// Memtables flushed by this handle.
    pub flushes: u64,
    /// Compactions run by this handle, not counting trivial moves.
    pub compactions: u64,
    /// SSTables moved to another level without being rewritten.
    pub moves: u64,
    /// SSTable bytes read by compactions of this handle.
    pub compacted_bytes_in: u64,
    /// SSTable bytes written by compactions of this handle.
    pub compacted_bytes_out: u64,
    /// Values that this handle's flushes and compactions dropped, for any reason.
    pub dropped_shadowed: u64,
    /// Tombstones that they dropped, because those had nothing left to hide.
    pub dropped_tombstones: u64,
    /// The entries that they dropped, by reason.
    pub dropped: DroppedEntries,
    /// Expired values that they wrote as tombstones, because older versions may have remained.
    pub expired_to_tombstones: u64,
    /// Entries that this handle's flushes read. Overlapping range deletes count by their pieces.
    pub flushed_entries: u64,
    /// Blocks that compactions copied unchanged.
    pub blocks_copied: u64,
    /// Bytes read so far by the running compaction. The other counters do not include them yet.
    pub compacting_bytes: u64,
    /// Sorted runs that a single get may have to search.
    pub read_amplification: u64,
    /// The SSTables' size, divided by [`Stats::needed_bytes_estimate`]. This estimate is no bound. It is
    /// capped at 1000, and is `None` without SSTables.
    pub space_amplification: Option<f64>,
    /// An estimate of the SSTables' size after a full compaction, from their metadata. It assumes that
    /// every entry outside the largest sorted run replaces or deletes an average entry in that run.
    pub needed_bytes_estimate: u64,
    /// The compaction debt: an estimate of the bytes that compactions must read to catch up.
    pub debt_bytes: u64,
    /// Write stalls by reason.
    pub stalls: StallStats,
    /// Totals over the store's lifetime, as of its last version edit. Data that is only in the WALs
    /// is not included.
    pub lifetime: edit::Counters,
    /// Background jobs of this handle that failed.
    pub background_errors: u64,
    /// The error of the last failed background job, if no write has returned it yet.
    pub background_error: Option<String>,
    /// Number of live snapshots.
    pub snapshots: u64,
    /// The sequence number of the oldest live snapshot.
    pub oldest_snapshot: Option<SeqNo>,
}

impl Stats {
    /// Returns the compaction counters, under the names that `beach compact` reports.
    #[cfg(feature = "cli")]
    pub(crate) fn compaction_counters(&self) -> [(&'static str, u64); 12] {
        [
            ("dropped_shadowed", self.dropped_shadowed),
            ("dropped_tombstones", self.dropped_tombstones),
            ("compactions", self.compactions),
            ("moves", self.moves),
            ("read_bytes", self.compacted_bytes_in),
            ("written_bytes", self.compacted_bytes_out),
            ("entries_flushed", self.flushed_entries),
            ("dropped_overwritten", self.dropped.overwritten),
            ("dropped_deleted", self.dropped.deleted),
            ("dropped_expired", self.dropped.expired),
            ("dropped_evicted", self.dropped.evicted),
            ("expired_to_tombstones", self.expired_to_tombstones),
        ]
    }

    /// Returns the write amplification over the store's lifetime: SSTable bytes written, divided by
    /// the bytes of keys and values flushed. Returns `None` before the first flush. Does not
    /// include the WAL, to which every byte is written once.
    #[must_use]
    pub fn write_amplification(&self) -> Option<f64> {
        let written = self.lifetime.flushed_bytes.saturating_add(self.lifetime.compacted_bytes_out);
        let user_bytes = self.lifetime.user_bytes;
        (user_bytes > 0).then(|| written as f64 / user_bytes as f64)
    }
}

/// What recovery found when the store was opened.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Recovery {
    /// Whether this open created the store.
    pub created: bool,
    /// Whether the last writer closed the store cleanly; true for a store that was just created.
    pub clean: bool,
    /// The last sequence number found.
    pub last_seqno: SeqNo,
    /// Number of WALs read.
    pub logs: u64,
    /// WAL bytes replayed into the memtable.
    pub replayed_bytes: u64,
    /// The torn tails that were dropped.
    pub dropped: Vec<DroppedTail>,
    /// The network file system that holds the store, if any. Locks and fsyncs may be weaker there:
    /// a second writer may be able to open the store, and a power loss may lose acknowledged
    /// writes. Prefer a local disk.
    pub network: Option<&'static str>,
}

/// A tail that was dropped, because it is invalid and no fsync is recorded for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DroppedTail {
    /// The path of the WAL or manifest.
    pub path: PathBuf,
    /// The offset at which the file's valid content ends.
    pub offset: u64,
    /// Number of bytes dropped, from `offset` to the end of the file.
    pub bytes: u64,
    /// Why the bytes were dropped.
    pub reason: String,
}

impl DroppedTail {
    /// The reason for which a whole WAL is dropped.
    pub(crate) const IGNORED_WAL: &str =
        "the previous WAL was never finished, as after an interrupted recovery or a power loss";
}
