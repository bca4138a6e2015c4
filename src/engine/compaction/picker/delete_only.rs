//! Delete-only compaction: drops SSTables that range tombstones delete entirely, without reading
//! them.

use crate::engine::compaction::{Action, Cause, Job, PickerInputs, TreeShape};
use crate::format::table::TableMeta;
use crate::table::ENTRY_OVERHEAD;
use crate::types::{Level, SeqNo};

/// Picks all SSTables that contain nothing visible to any reader.
pub(crate) fn pick(shape: &TreeShape<'_>, limits: &PickerInputs) -> Option<Job> {
    let mut inputs = Vec::new();
    for (level, at) in shape.positions() {
        let table = shape.levels[level][at];
        if has_only_obsolete_tombstones(shape, limits, table) || is_deleted(shape, limits, table) {
            inputs.push((Level(level as u8), table.number));
        }
    }
    if inputs.is_empty() {
        return None;
    }
    Some(Job { cause: Cause::Deleted, rule: None, action: Action::Drop, inputs, output: Level(0) })
}

/// Returns whether range tombstones delete every entry of the SSTable.
///
/// Any version that the SSTable shadows is even older, so the same tombstones delete it. An SSTable
/// that has range tombstones of its own does not qualify: it needs a merge, which keeps the
/// tombstones that are still needed.
fn is_deleted(shape: &TreeShape<'_>, limits: &PickerInputs, table: &TableMeta) -> bool {
    let smallest = &table.smallest.user;
    let largest = &table.largest.user;
    table.ranges.tombstones.is_empty()
        && shape.ranges.is_some_and(|ranges| {
            ranges.hide_range(smallest, largest, table.max_seqno, limits.oldest_snapshot)
        })
}

/// Returns whether the SSTable contains only obsolete range tombstones.
fn has_only_obsolete_tombstones(
    shape: &TreeShape<'_>,
    limits: &PickerInputs,
    table: &TableMeta,
) -> bool {
    let tombstones = &table.ranges.tombstones;
    !tombstones.is_empty()
        && tombstones.len() as u64 == table.entries
        && obsolete_tombstones(shape, limits, table) == tombstones.len()
}

/// Returns how many of the SSTable's range tombstones have nothing left to delete.
fn obsolete_tombstones(shape: &TreeShape<'_>, limits: &PickerInputs, table: &TableMeta) -> usize {
    let tombstones = table.ranges.tombstones.iter();
    let obsolete = tombstones.filter(|tombstone| {
        let found = shape.ranges.and_then(|ranges| ranges.over(&tombstone.from, tombstone.seqno));
        tombstone.seqno <= limits.oldest_snapshot
            && found.is_none_or(|found| found.seqno != tombstone.seqno)
    });
    obsolete.count()
}

/// Returns whether rewriting this SSTable alone would drop deleted entries or range tombstones.
pub(crate) fn has_range_garbage(
    shape: &TreeShape<'_>,
    limits: &PickerInputs,
    table: &TableMeta,
) -> bool {
    newest_pending_range_tombstone(shape, limits, table).is_some()
        || obsolete_tombstones(shape, limits, table) > 0
}

/// Returns the sequence number of the newest range tombstone that may delete entries of this
/// SSTable in a rewrite, or `None` if there is no such tombstone.
fn newest_pending_range_tombstone(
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

/// Returns the size of the range tombstones that must stay until this SSTable is rewritten. They may
/// delete nothing in it, but only a rewrite records that.
pub(crate) fn range_tombstones_kept_by(
    shape: &TreeShape<'_>,
    limits: &PickerInputs,
    table: &TableMeta,
) -> u64 {
    let applied_upto = table.ranges.applied_upto.max(table.min_seqno);
    let mut size = 0;
    for tombstone in shape.levels.iter().flatten().flat_map(|it| it.ranges.tombstones.iter()) {
        let is_pending =
            applied_upto < tombstone.seqno && tombstone.seqno <= limits.oldest_snapshot;
        if is_pending && tombstone.touches(&table.smallest.user, &table.largest.user) {
            size += tombstone.from.len() + tombstone.to.len() + ENTRY_OVERHEAD;
        }
    }
    size as u64
}
