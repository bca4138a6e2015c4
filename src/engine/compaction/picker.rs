//! The compaction picker: pure functions that choose the next job from the shape of the tree.
//!
//! The picker keeps no state between calls and reads no clock, so the same shape gives the same
//! job. Each strategy has its own module.

mod common;
mod delete_only;
pub(crate) mod fifo;
pub(crate) mod garbage;
mod hybrid;
mod leveled;
pub(super) mod manual;
mod slice;
mod small_tables;
#[cfg(test)]
mod tests;
pub(crate) mod tiered;
mod tombstones;

use std::collections::BTreeSet;

use super::{Debt, Job, PickerInputs, Strategy, TreeShape};
use crate::types::{FileNumber, Level};
use garbage::GarbageEstimates;
use manual::ManualTarget;
use slice::KeySpan;

/// Maximum number of SSTables in one step of the garbage scan.
const SCAN_TABLES_MAX: usize = 100;

/// What the compaction worker does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Pick {
    Job(Job),
    /// Estimate how much space a compaction of each of these SSTables would free.
    EstimateGarbage(BTreeSet<FileNumber>),
}

/// Returns the most urgent job, or `None` if no job is due.
pub(crate) fn pick(
    strategy: Strategy,
    shape: &TreeShape<'_>,
    limits: &PickerInputs,
) -> Option<Job> {
    delete_only::pick(shape, limits).or_else(|| match strategy {
        Strategy::Hybrid => hybrid::pick(shape, limits),
        Strategy::Leveled => leveled::pick(shape, limits),
        Strategy::SizeTiered => tiered::pick(shape, limits),
        Strategy::Fifo { size_max } => fifo::pick(shape, size_max),
    })
}

/// Picks optional work for when no job is due. This work saves space and files, but is not urgent.
pub(crate) fn pick_optional(
    strategy: Strategy,
    shape: &TreeShape<'_>,
    limits: &PickerInputs,
    estimates: &GarbageEstimates,
) -> Option<Pick> {
    let joined =
        || small_tables::pick(shape, limits, small_tables::GROWTH, |_| true).map(Pick::Job);
    let garbage = || garbage::pick(shape, limits, estimates).map(Pick::Job);
    let unknown = || garbage_scan(garbage::tables_to_scan(shape, limits, estimates));
    let recompression = || {
        let job = garbage::pick_recompression(shape, estimates, |_| true).map(Pick::Job);
        job.or_else(|| garbage_scan(garbage::tables_to_scan_within(shape, estimates, |_| true)))
    };
    match strategy {
        Strategy::Hybrid | Strategy::Leveled => {
            joined().or_else(garbage).or_else(unknown).or_else(recompression)
        }
        Strategy::SizeTiered => joined(),
        Strategy::Fifo { .. } => None,
    }
}

/// Picks the next step of a manual compaction, or returns `None` when it is complete.
///
/// Call this until it returns `None`. All entries of the target's key range up to `upto` are then
/// in one run in the bottom level, without obsolete tombstones or shadowed versions. SSTables that
/// have only newer entries are left alone.
pub(crate) fn pick_range(
    shape: &TreeShape<'_>,
    limits: &PickerInputs,
    estimates: &GarbageEstimates,
    target: ManualTarget<'_>,
) -> Option<Pick> {
    let job =
        delete_only::pick(shape, limits).or_else(|| manual::pick(shape, limits, estimates, target));
    let unknown =
        || garbage::tables_to_scan_within(shape, estimates, |table| target.includes(table));
    job.map(Pick::Job).or_else(|| garbage_scan(unknown()))
}

fn garbage_scan(tables: impl Iterator<Item = FileNumber>) -> Option<Pick> {
    let tables: BTreeSet<_> = tables.take(SCAN_TABLES_MAX).collect();
    (!tables.is_empty()).then_some(Pick::EstimateGarbage(tables))
}

/// Returns whether a flush of the keys `from..=to` should be compressed. Compaction output always
/// is.
///
/// A flushed SSTable is usually compacted soon, so compressing it costs more time than the saved
/// space is worth. There are two exceptions: an SSTable that overlaps no other moves to the bottom
/// level without a rewrite, and FIFO compaction never rewrites SSTables.
pub(crate) fn flush_compresses(
    strategy: Strategy,
    shape: &TreeShape<'_>,
    from: &[u8],
    to: &[u8],
) -> bool {
    let span = KeySpan { from, to };
    let is_alone = !shape.levels[0].iter().any(|table| KeySpan::of(table).overlaps(&span))
        && shape.is_clear(1..Level::COUNT, &span);
    match strategy {
        Strategy::Hybrid | Strategy::Leveled => is_alone,
        Strategy::SizeTiered => false,
        Strategy::Fifo { .. } => true,
    }
}

/// The compaction debt.
pub(crate) fn debt(strategy: Strategy, shape: &TreeShape<'_>, limits: &PickerInputs) -> Debt {
    match strategy {
        Strategy::Hybrid => hybrid::debt(shape, limits),
        Strategy::Leveled => leveled::debt(shape, limits),
        Strategy::SizeTiered => tiered::debt(shape, limits),
        Strategy::Fifo { .. } => Debt { bytes: 0, limit: 1 },
    }
}
