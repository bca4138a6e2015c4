//! Rewrites of single SSTables in the bottom level, for reasons that the manifest does not show.
//!
//! The compaction worker reads the properties of such an SSTable once. They say whether it has the
//! wanted settings, and how many older versions a manual compaction could drop.

use std::collections::BTreeMap;

use super::slice::BOTTOM;
use crate::engine::compaction::{Action, Cause, Job, PickerInputs, TreeShape};
use crate::format::table::TableMeta;
use crate::types::{FileNumber, Level, SeqNo};

/// The facts that the picker needs from the properties of one SSTable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TableFacts {
    /// A lower bound on the number of entries shadowed by a newer version of the same key.
    pub(crate) shadowed: u64,
    /// Whether the SSTable lacks the compression that is set for the bottom level.
    pub(crate) has_other_compression: bool,
    /// Whether a rewrite would split the SSTable, or give it other blocks or another Bloom filter.
    pub(crate) has_other_settings: bool,
}

/// The facts of the SSTables whose properties have been read.
pub(crate) type KnownFacts = BTreeMap<FileNumber, TableFacts>;

/// Picks a job that rewrites an SSTable of the bottom level with that level's compression. Such an
/// SSTable was moved or ingested there, or was written before the setting changed.
pub(super) fn pick_recompression(
    shape: &TreeShape<'_>,
    facts: &KnownFacts,
    is_included: impl Fn(&TableMeta) -> bool,
) -> Option<Job> {
    let table = shape.levels[BOTTOM].iter().find(|table| {
        is_included(table) && facts.get(&table.number).is_some_and(|it| it.has_other_compression)
    })?;
    Some(rewrite(table, Cause::Recompression))
}

/// Returns a job that rewrites a single SSTable of the bottom level.
pub(super) fn rewrite(table: &TableMeta, cause: Cause) -> Job {
    let level = Level(BOTTOM as u8);
    Job {
        cause,
        rule: None,
        action: Action::Merge,
        inputs: vec![(level, table.number)],
        output: level,
    }
}

/// Returns the number of shadowed versions that a compaction of this SSTable is known to drop.
pub(super) fn shadowed_versions(
    table: &TableMeta,
    limits: &PickerInputs,
    facts: &KnownFacts,
) -> u64 {
    if !predates_snapshots(table, limits.oldest_snapshot) {
        return 0;
    }
    facts.get(&table.number).map_or(0, |facts| facts.shadowed)
}

/// Returns whether every snapshot sees the newest versions in this SSTable. In the bottom level,
/// where no older data exists, a rewrite then drops all its tombstones.
pub(super) fn predates_snapshots(table: &TableMeta, oldest_snapshot: SeqNo) -> bool {
    table.max_seqno <= oldest_snapshot
}

/// Returns the SSTables of the bottom level whose properties have not been read.
pub(super) fn tables_without_facts(
    shape: &TreeShape<'_>,
    facts: &KnownFacts,
    is_included: impl Fn(&TableMeta) -> bool,
) -> impl Iterator<Item = FileNumber> {
    let is_unknown =
        move |table: &&&TableMeta| is_included(table) && !facts.contains_key(&table.number);
    shape.levels[BOTTOM].iter().filter(is_unknown).map(|table| table.number)
}
