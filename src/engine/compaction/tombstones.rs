//! Compacts SSTables with many tombstones even when no level is full, because tombstones slow down
//! scans. SSTables in which half of the values have expired are treated the same way.

use super::slice::{BOTTOM, Slice};
use super::steps::JOB_TABLES;
use super::{Action, Cause, Job, Limits, TreeShape};
use crate::format::table::TableMeta;
use crate::types::{Level, SeqNo};

/// The number of tombstones from which an SSTable can slow down scans.
const MIN: u64 = 1000;

/// Maximum number of entries to rewrite for each entry dropped.
pub(super) const ENTRIES: u64 = 4;

/// Returns whether a third of the SSTable's entries are tombstones, or half have expired.
fn is_dense(table: &TableMeta, now_ms: u64) -> bool {
    let tombstones = point_tombstones(table);
    tombstones >= MIN && tombstones >= table.entries / 3 || is_half_expired(table, now_ms)
}

fn is_half_expired(table: &TableMeta, now_ms: u64) -> bool {
    table.expiry.half_ms <= now_ms
}

/// Estimates the number of tombstones and expired entries, which scans have to skip.
fn dead(table: &TableMeta, now_ms: u64) -> u64 {
    table.tombstones + if is_half_expired(table, now_ms) { table.entries.div_ceil(2) } else { 0 }
}

/// Returns the number of point tombstones. Range tombstones are not counted: they may have to stay,
/// and a scan never meets many of them.
pub(super) fn point_tombstones(table: &TableMeta) -> u64 {
    table.tombstones.saturating_sub(table.ranges.tombstones.len() as u64)
}

/// Returns whether every snapshot sees the newest versions in this SSTable. In the bottom level,
/// where no older data exists, a rewrite then drops all its tombstones.
pub(super) fn is_free(table: &TableMeta, oldest_snapshot: SeqNo) -> bool {
    table.max_seqno <= oldest_snapshot
}

/// Merges a tombstone-dense SSTable into the bottom level, or rewrites one that is already there.
///
/// The job must drop at least one tombstone per [`REWRITE_RATIO_MAX`] entries rewritten. Otherwise
/// a few tombstones spread over all keys could cause a rewrite of the whole bottom level.
pub(super) fn pick(shape: &TreeShape<'_>, limits: &Limits) -> Option<Job> {
    carry(shape, limits).or_else(|| clean(shape, limits))
}

fn carry(shape: &TreeShape<'_>, limits: &Limits) -> Option<Job> {
    let now_ms = limits.now_ms;
    let worthwhile = |slice: &Slice<'_, '_>| {
        let dead: u64 = slice.above().map(|table| dead(table, now_ms)).sum();
        let entries: u64 = slice.below().map(|table| table.entries).sum();
        entries <= dead.saturating_mul(ENTRIES)
            && slice.size() <= limits.table_size.saturating_mul(JOB_TABLES)
    };
    let dense = (shape.places())
        .filter(|&(level, at)| level < BOTTOM && is_dense(shape.levels[level][at], now_ms));
    let slice = dense.map(|(level, at)| Slice::to_bottom(shape, level, at)).find(worthwhile)?;
    Some(slice.job(Cause::Tombstones))
}

fn clean(shape: &TreeShape<'_>, limits: &Limits) -> Option<Job> {
    let tables = || shape.levels[BOTTOM].iter();
    // Values that have expired for all readers can be dropped regardless of snapshots.
    if let Some(table) = tables().find(|table| is_half_expired(table, limits.now_ms)) {
        return Some(rewrite(table, Cause::Expired));
    }
    let is_clean = |table: &&&TableMeta| {
        is_dense(table, limits.now_ms) && is_free(table, limits.oldest_snapshot)
    };
    Some(rewrite(tables().find(is_clean)?, Cause::Tombstones))
}

/// Returns a job that rewrites a single SSTable of the bottom level.
pub(super) fn rewrite(table: &TableMeta, cause: Cause) -> Job {
    let level = Level(BOTTOM as u8);
    Job { cause, action: Action::Merge, inputs: vec![(level, table.number)], output: level }
}
