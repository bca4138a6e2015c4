//! The compaction picker: pure functions that choose the next job from the shape of the tree.
//!
//! The picker keeps no state between calls and reads no clock, so the same shape gives the same
//! job. Each strategy has its own module.

pub(crate) mod bottom;
mod common;
pub(crate) mod delete_only;
pub(crate) mod fifo;
mod hybrid;
mod leveled;
pub(crate) mod manual;
pub(crate) mod reclaim;
pub(crate) mod rule;
mod slice;
mod small_tables;
#[cfg(test)]
mod tests;
mod tiered;

use std::collections::BTreeSet;

use super::{Action, Debt, Job, PickerInputs, Strategy, TreeShape};
use crate::format::table::TableMeta;
use crate::types::{FileNumber, Level};
use bottom::KnownFacts;
pub(crate) use common::compressed_size;
use manual::ManualTarget;
pub(crate) use slice::KeySpan;

/// Maximum number of SSTables whose properties one step of the worker reads.
const STEP_TABLES_MAX: usize = 100;

/// What the compaction worker does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Pick {
    Job(Job),
    /// Read the properties of these SSTables.
    ReadProperties(BTreeSet<FileNumber>),
    /// Find out whether the store has too much garbage.
    CheckGarbage,
    /// Find the SSTables whose rewrite frees space on a full disk.
    SurveyFullDisk,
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
        Strategy::SizeTiered => tiered::pick(shape),
        Strategy::Fifo { size_max } => fifo::pick(shape, size_max),
    })
}

/// Returns the strategy's rules that apply to this tree, whether or not they fire.
#[cfg(feature = "cli")]
pub(crate) fn rules(
    strategy: Strategy,
    shape: &TreeShape<'_>,
    limits: &PickerInputs,
) -> Vec<rule::Rule> {
    match strategy {
        Strategy::Hybrid => hybrid::rules(shape, limits),
        Strategy::Leveled => leveled::rules(shape, limits),
        Strategy::SizeTiered => Vec::from_iter(tiered::nearest_rule(shape)),
        Strategy::Fifo { size_max } => vec![fifo::size_rule(shape, size_max)],
    }
}

/// Returns the size of the SSTables that a job merges. A move or a drop merges none.
pub(crate) fn merged_bytes(shape: &TreeShape<'_>, job: &Job) -> u64 {
    if job.action != Action::Merge {
        return 0;
    }
    let inputs: BTreeSet<_> = job.inputs.iter().map(|(_, number)| *number).collect();
    let tables = shape.levels.iter().flatten();
    tables.filter(|table| inputs.contains(&table.number)).map(|table| table.size).sum()
}

/// Picks an optional job that joins small SSTables.
pub(crate) fn pick_join(
    strategy: Strategy,
    shape: &TreeShape<'_>,
    limits: &PickerInputs,
    is_wanted: impl Fn(&TableMeta) -> bool,
) -> Option<Job> {
    if strategy.is_fifo() {
        return None;
    }
    small_tables::pick(shape, limits, small_tables::GROWTH, is_wanted)
}

/// Picks the next step towards giving the whole bottom level its wanted compression.
pub(crate) fn pick_recompression(shape: &TreeShape<'_>, facts: &KnownFacts) -> Option<Pick> {
    let job = bottom::pick_recompression(shape, facts, |_| true).map(Pick::Job);
    job.or_else(|| read_properties(bottom::tables_without_facts(shape, facts, |_| true)))
}

/// Picks the next step of a manual compaction, or returns `None` when it is complete.
///
/// Call this until it returns `None`. All entries of the target's key range up to `upto` are then
/// in one run in the bottom level, without obsolete tombstones or shadowed versions. SSTables that
/// have only newer entries are left alone.
pub(crate) fn pick_range(
    shape: &TreeShape<'_>,
    limits: &PickerInputs,
    facts: &KnownFacts,
    target: ManualTarget<'_>,
) -> Option<Pick> {
    let job = delete_only::pick(shape, &target.without_later_deletes(limits))
        .or_else(|| manual::pick(shape, limits, facts, target));
    let unknown = || bottom::tables_without_facts(shape, facts, |table| target.includes(table));
    job.map(Pick::Job).or_else(|| read_properties(unknown()))
}

fn read_properties(tables: impl Iterator<Item = FileNumber>) -> Option<Pick> {
    let tables: BTreeSet<_> = tables.take(STEP_TABLES_MAX).collect();
    (!tables.is_empty()).then_some(Pick::ReadProperties(tables))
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
        Strategy::Fifo { .. } => Debt::NONE,
    }
}
