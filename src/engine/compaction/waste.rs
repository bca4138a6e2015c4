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
use super::tombstones::{ENTRIES, is_free};
use super::{Cause, Job, Limits, TreeShape};
use crate::format::table::TableMeta;
use crate::types::{FileNumber, SeqNo};

/// The garbage that a scan found in one SSTable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TableWaste {
    /// A lower bound on the number of entries shadowed by a newer version of the same key.
    pub(crate) older: u64,
    /// Bytes deleted by range tombstones.
    pub(crate) deleted: u64,
    /// The sequence number of the newest range tombstone that the scan considered.
    pub(crate) ranges_upto: SeqNo,
}

/// The garbage estimates of the SSTables that have been scanned.
pub(crate) type KnownWaste = BTreeMap<FileNumber, TableWaste>;

/// Merges an SSTable into the bottom level, or rewrites it there, if the job frees at least a
/// quarter of the bytes that it reads.
pub(crate) fn pick(shape: &TreeShape<'_>, limits: &Limits, known: &KnownWaste) -> Option<Job> {
    let wasted = |table: &TableMeta| {
        let older = u128::from(table.size) * u128::from(older(table, limits, known));
        let deleted = known.get(&table.number).map_or(0, |found| found.deleted);
        deleted + (older / u128::from(table.entries.max(1))) as u64
    };
    let wasteful = shape.places().filter(|&(level, at)| wasted(shape.levels[level][at]) > 0);
    let mut slices = wasteful.map(|(level, at)| Slice::to_bottom(shape, level, at));
    let slice = slices.find(|slice| {
        let freed: u64 = slice.above().chain(slice.below()).map(wasted).sum();
        freed.saturating_mul(ENTRIES) >= slice.size()
    });
    Some(slice?.job(Cause::Deleted))
}

/// Returns the number of shadowed versions that a compaction of this SSTable is known to drop.
pub(crate) fn older(table: &TableMeta, limits: &Limits, known: &KnownWaste) -> u64 {
    let found = known.get(&table.number).filter(|_| is_free(table, limits.oldest_snapshot));
    found.map_or(0, |found| found.older)
}

/// Returns the SSTables whose garbage estimate is missing or out of date.
pub(crate) fn unknown(
    shape: &TreeShape<'_>,
    limits: &Limits,
    known: &KnownWaste,
) -> impl Iterator<Item = FileNumber> {
    let is_unknown = move |table: &&&TableMeta| {
        let found = known.get(&table.number);
        found.is_none() && may_have_older(table)
            || newest_range(shape, limits, table)
                .is_some_and(|newest| found.is_none_or(|found| found.ranges_upto < newest))
    };
    shape.levels.iter().flatten().filter(is_unknown).map(|table| table.number)
}

/// Returns the SSTables that must be scanned for shadowed versions before a manual compaction is
/// complete.
pub(super) fn unknown_within(
    shape: &TreeShape<'_>,
    known: &KnownWaste,
    concerns: impl Fn(&TableMeta) -> bool,
) -> impl Iterator<Item = FileNumber> {
    let is_unknown = move |table: &&&TableMeta| {
        concerns(table) && may_have_older(table) && !known.contains_key(&table.number)
    };
    shape.levels[BOTTOM].iter().filter(is_unknown).map(|table| table.number)
}

/// Returns whether the SSTable may have two versions of a key, which requires two different
/// sequence numbers.
fn may_have_older(table: &TableMeta) -> bool {
    table.min_seqno < table.max_seqno
}

/// Returns the sequence number of the newest range tombstone that a rewrite of this SSTable would
/// apply, if any.
pub(crate) fn newest_range(
    shape: &TreeShape<'_>,
    limits: &Limits,
    table: &TableMeta,
) -> Option<SeqNo> {
    let (smallest, largest) = (&table.smallest.user, &table.largest.user);
    let newest = shape.ranges?.newest_within(smallest, largest, limits.oldest_snapshot);
    (newest > table.ranges.applied_upto.max(table.min_seqno)).then_some(newest)
}
