//! Compacts SSTables with many tombstones even when no level is full, because tombstones slow down
//! scans. SSTables in which half of the values have expired are treated the same way.

use super::common::JOB_TABLES;
use super::slice::{BOTTOM, Slice};
use crate::engine::compaction::{Action, Cause, Job, PickerInputs, TreeShape};
use crate::format::table::TableMeta;
use crate::types::{Level, SeqNo};

/// An SSTable with fewer tombstones than this is not considered to slow down scans.
const TOMBSTONES_MIN: u64 = 1000;

/// Maximum number of entries to rewrite for each entry dropped.
pub(super) const REWRITE_RATIO_MAX: u64 = 4;

/// Returns whether a third of the SSTable's entries are tombstones, or half have expired.
fn is_dense(table: &TableMeta, now_ms: u64) -> bool {
    let tombstones = point_tombstones(table);
    let has_many_tombstones = tombstones >= TOMBSTONES_MIN && tombstones >= table.entries / 3;
    has_many_tombstones || is_half_expired(table, now_ms)
}

fn is_half_expired(table: &TableMeta, now_ms: u64) -> bool {
    table.expiry.half_ms <= now_ms
}

/// Estimates the number of tombstones and expired entries, which scans have to skip.
fn dead_entries(table: &TableMeta, now_ms: u64) -> u64 {
    table.tombstones + if is_half_expired(table, now_ms) { table.entries.div_ceil(2) } else { 0 }
}

/// Returns the number of point tombstones. Range tombstones are not counted: they may have to stay,
/// and a scan never meets many of them.
pub(super) fn point_tombstones(table: &TableMeta) -> u64 {
    table.tombstones.saturating_sub(table.ranges.tombstones.len() as u64)
}

/// Returns whether every snapshot sees the newest versions in this SSTable. In the bottom level,
/// where no older data exists, a rewrite then drops all its tombstones.
pub(super) fn predates_snapshots(table: &TableMeta, oldest_snapshot: SeqNo) -> bool {
    table.max_seqno <= oldest_snapshot
}

/// Merges a tombstone-dense SSTable into the bottom level, or rewrites one that is already there.
///
/// The job must drop at least one tombstone per [`REWRITE_RATIO_MAX`] entries rewritten. Otherwise
/// a few tombstones spread over all keys could cause a rewrite of the whole bottom level.
pub(crate) fn pick(shape: &TreeShape<'_>, limits: &PickerInputs) -> Option<Job> {
    merge_to_bottom(shape, limits).or_else(|| rewrite_bottom(shape, limits))
}

fn merge_to_bottom(shape: &TreeShape<'_>, limits: &PickerInputs) -> Option<Job> {
    let now_ms = limits.now_ms;
    let worthwhile = |slice: &Slice<'_, '_>| {
        let dead: u64 = slice.above().map(|table| dead_entries(table, now_ms)).sum();
        let entries: u64 = slice.below().map(|table| table.entries).sum();
        entries <= dead.saturating_mul(REWRITE_RATIO_MAX)
            && slice.size() <= limits.table_size.saturating_mul(JOB_TABLES)
    };

    for (level, at) in shape.positions() {
        if level < BOTTOM && is_dense(shape.levels[level][at], now_ms) {
            let slice = Slice::to_bottom(shape, level, at);
            if worthwhile(&slice) {
                return Some(slice.job(Cause::Tombstones));
            }
        }
    }
    None
}

fn rewrite_bottom(shape: &TreeShape<'_>, limits: &PickerInputs) -> Option<Job> {
    let tables = || shape.levels[BOTTOM].iter();
    // Values that have expired for all readers can be dropped regardless of snapshots.
    if let Some(table) = tables().find(|table| is_half_expired(table, limits.now_ms)) {
        return Some(rewrite(table, Cause::Expired));
    }
    let table = tables().find(|table| {
        is_dense(table, limits.now_ms) && predates_snapshots(table, limits.oldest_snapshot)
    })?;
    Some(rewrite(table, Cause::Tombstones))
}

/// Returns a job that rewrites a single SSTable of the bottom level.
pub(super) fn rewrite(table: &TableMeta, cause: Cause) -> Job {
    let level = Level(BOTTOM as u8);
    Job { cause, action: Action::Merge, inputs: vec![(level, table.number)], output: level }
}
