//! Frees space that the tables' metadata does not show: older versions that a snapshot still needed when they were
//! written, and the deleted part of tables that range tombstones delete in part.
//!
//! How much a merge would free is found out by a look into the table, once for each table and whenever a newer range
//! tombstone reaches it. This module says which table to look into and, knowing that, what to merge.

use std::collections::BTreeMap;

use super::slice::{BOTTOM, Slice};
use super::tombstones::{ENTRIES, is_free};
use super::{Cause, Job, Limits, TreeShape};
use crate::format::table::TableMeta;
use crate::types::{FileNumber, SeqNo};

/// What a look into a table has found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TableWaste {
    /// Entries at least that a newer version of the same key hides.
    pub(crate) older: u64,
    /// Bytes deleted by range tombstones.
    pub(crate) deleted: u64,
    /// The newest of those that were considered.
    pub(crate) ranges_upto: SeqNo,
}

/// What is known of the tables.
pub(crate) type KnownWaste = BTreeMap<FileNumber, TableWaste>;

/// Merges a table into the bottom, or rewrites it there, if that frees at least a quarter of what it reads.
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

/// Number of older versions that a merge of this table would drop, as far as is known.
pub(crate) fn older(table: &TableMeta, limits: &Limits, known: &KnownWaste) -> u64 {
    let found = known.get(&table.number).filter(|_| is_free(table, limits.oldest_snapshot));
    found.map_or(0, |found| found.older)
}

/// The tables to look into.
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

/// The tables to look into for older versions before a key range counts as compacted.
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

/// Two versions of a key have different sequence numbers.
fn may_have_older(table: &TableMeta) -> bool {
    table.min_seqno < table.max_seqno
}

/// The newest range tombstone that a rewrite of this table would apply to it, if there is one.
pub(crate) fn newest_range(
    shape: &TreeShape<'_>,
    limits: &Limits,
    table: &TableMeta,
) -> Option<SeqNo> {
    let (smallest, largest) = (&table.smallest.user, &table.largest.user);
    let newest = shape.ranges?.newest_within(smallest, largest, limits.oldest_snapshot);
    (newest > table.ranges.applied_upto.max(table.min_seqno)).then_some(newest)
}
