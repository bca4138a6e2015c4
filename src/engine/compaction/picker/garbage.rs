//! Compaction to reclaim garbage that SSTable metadata does not show.
//!
//! There are two kinds: shadowed versions that a snapshot still needed when the SSTable was
//! written, and the parts of an SSTable that range tombstones delete.
//!
//! A background scan estimates the garbage. It runs once for each SSTable, and again whenever a
//! newer range tombstone overlaps that SSTable. This module picks the SSTables to scan and uses the
//! estimates to pick compactions.

use std::collections::BTreeMap;

use super::slice::{BOTTOM, Slice};
use super::tombstones::{REWRITE_RATIO_MAX, predates_snapshots, rewrite};
use crate::engine::compaction::{Cause, Job, PickerInputs, TreeShape};
use crate::format::table::TableMeta;
use crate::types::{FileNumber, SeqNo};

/// The garbage that a scan found in one SSTable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TableGarbage {
    /// A lower bound on the number of entries shadowed by a newer version of the same key.
    pub(crate) shadowed: u64,
    /// Bytes deleted by range tombstones.
    pub(crate) deleted: u64,
    /// The sequence number of the newest range tombstone that the scan considered.
    pub(crate) ranges_upto: SeqNo,
    /// Whether the SSTable lacks the compression that is set for the bottom level.
    pub(crate) has_other_compression: bool,
}

/// The garbage estimates of the SSTables that have been scanned.
pub(crate) type GarbageEstimates = BTreeMap<FileNumber, TableGarbage>;

/// Picks a job that merges an SSTable with garbage into the bottom level, or rewrites it if it is
/// already there. The job must free at least a quarter of the bytes that it reads.
pub(crate) fn pick(
    shape: &TreeShape<'_>,
    limits: &PickerInputs,
    estimates: &GarbageEstimates,
) -> Option<Job> {
    let garbage_bytes = |table: &TableMeta| {
        let older =
            u128::from(table.size) * u128::from(shadowed_versions(table, limits, estimates));
        let deleted = estimates.get(&table.number).map_or(0, |estimate| estimate.deleted);
        deleted + (older / u128::from(table.entries.max(1))) as u64
    };

    for (level, at) in shape.positions() {
        if garbage_bytes(shape.levels[level][at]) == 0 {
            continue;
        }
        let slice = Slice::to_bottom(shape, level, at);
        let freed: u64 = slice.above().chain(slice.below()).map(garbage_bytes).sum();
        if freed.saturating_mul(REWRITE_RATIO_MAX) >= slice.size() {
            return Some(slice.job(Cause::Deleted));
        }
    }
    None
}

/// Picks a job that rewrites an SSTable of the bottom level with that level's compression. Such an
/// SSTable was moved or ingested there, or was written before the setting changed.
pub(super) fn pick_recompression(
    shape: &TreeShape<'_>,
    estimates: &GarbageEstimates,
    is_included: impl Fn(&TableMeta) -> bool,
) -> Option<Job> {
    let table = shape.levels[BOTTOM].iter().find(|table| {
        is_included(table)
            && estimates.get(&table.number).is_some_and(|it| it.has_other_compression)
    })?;
    Some(rewrite(table, Cause::Recompression))
}

/// Returns the number of shadowed versions that a compaction of this SSTable is known to drop.
pub(crate) fn shadowed_versions(
    table: &TableMeta,
    limits: &PickerInputs,
    estimates: &GarbageEstimates,
) -> u64 {
    if !predates_snapshots(table, limits.oldest_snapshot) {
        return 0;
    }
    estimates.get(&table.number).map_or(0, |estimate| estimate.shadowed)
}

/// Returns the SSTables whose garbage estimate is missing or out of date.
pub(crate) fn tables_to_scan(
    shape: &TreeShape<'_>,
    limits: &PickerInputs,
    estimates: &GarbageEstimates,
) -> impl Iterator<Item = FileNumber> {
    let needs_scan = move |table: &&&TableMeta| {
        let estimate = estimates.get(&table.number);
        if estimate.is_none() && may_have_shadowed(table) {
            return true;
        }
        newest_pending_range_tombstone(shape, limits, table)
            .is_some_and(|newest| estimate.is_none_or(|estimate| estimate.ranges_upto < newest))
    };
    shape.levels.iter().flatten().filter(needs_scan).map(|table| table.number)
}

/// Returns the SSTables of the bottom level whose shadowed versions and compression are unknown.
pub(super) fn tables_to_scan_within(
    shape: &TreeShape<'_>,
    estimates: &GarbageEstimates,
    is_included: impl Fn(&TableMeta) -> bool,
) -> impl Iterator<Item = FileNumber> {
    let needs_scan =
        move |table: &&&TableMeta| is_included(table) && !estimates.contains_key(&table.number);
    shape.levels[BOTTOM].iter().filter(needs_scan).map(|table| table.number)
}

/// Returns whether the SSTable may have two versions of a key, which requires two different
/// sequence numbers.
fn may_have_shadowed(table: &TableMeta) -> bool {
    table.min_seqno < table.max_seqno
}

/// Returns the sequence number of the newest range tombstone that may delete entries of this
/// SSTable in a rewrite, or `None` if there is no such tombstone.
pub(crate) fn newest_pending_range_tombstone(
    shape: &TreeShape<'_>,
    limits: &PickerInputs,
    table: &TableMeta,
) -> Option<SeqNo> {
    let newest = shape.ranges?.newest_within(
        &table.smallest.user,
        &table.largest.user,
        limits.oldest_snapshot,
    );
    (newest > table.ranges.applied_upto.max(table.min_seqno)).then_some(newest)
}
