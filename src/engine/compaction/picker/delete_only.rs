//! Delete-only compaction: drops SSTables that range tombstones delete entirely, without reading
//! them.

use super::garbage::newest_pending_range_tombstone;
use crate::engine::compaction::{Action, Cause, Job, PickerInputs, TreeShape};
use crate::format::table::TableMeta;
use crate::types::Level;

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
    Some(Job { cause: Cause::Deleted, action: Action::Drop, inputs, output: Level(0) })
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
pub(super) fn has_range_garbage(
    shape: &TreeShape<'_>,
    limits: &PickerInputs,
    table: &TableMeta,
) -> bool {
    newest_pending_range_tombstone(shape, limits, table).is_some()
        || obsolete_tombstones(shape, limits, table) > 0
}
