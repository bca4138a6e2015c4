//! Merges small adjacent SSTables of one level.
//!
//! Frequent ingests, or flushes of ascending keys, leave many such SSTables. They overlap nothing,
//! so no other job would ever merge them.

use super::slice::{BOTTOM, KeySpan, Slice, bytes};
use crate::engine::compaction::output_splitter::OVERLAP_MAX;
use crate::engine::compaction::{Cause, Job, PickerInputs, Rule, TreeShape};
use crate::format::table::TableMeta;

/// Background compaction merges small SSTables only if the result is at least this many times as
/// large as each input. A byte is therefore rewritten only a few times, however many SSTables are
/// added one by one.
pub(super) const GROWTH: u64 = 8;

/// Like [`GROWTH`], but for a manual compaction, which should leave few SSTables.
pub(super) const GROWTH_MANUAL: u64 = 2;

/// Maximum number of SSTables in one job. They are all open at the same time.
const TABLES_MAX: usize = 64;

/// Picks the first group of adjacent SSTables that can be merged into a single SSTable without
/// exceeding the target size.
pub(crate) fn pick(
    shape: &TreeShape<'_>,
    limits: &PickerInputs,
    growth: u64,
    is_wanted: impl Fn(&TableMeta) -> bool,
) -> Option<Job> {
    for level in 1..=BOTTOM {
        for start in 0..shape.levels[level].len() {
            let count = count(shape, limits, growth, level, start, &is_wanted);
            if count > 1 {
                let slice = Slice::of_run(shape, level, start..start + count, level);
                let largest = slice.below().map(|table| table.size).max().unwrap_or(0);
                let rule = growth_rule(slice.size(), largest, growth);
                return Some(slice.job(Cause::SmallTables).because(rule));
            }
        }
    }
    None
}

fn growth_rule(bytes: u64, largest: u64, growth: u64) -> Rule {
    Rule::SmallTables { bytes, needed: largest.saturating_mul(growth) }
}

/// Returns how many SSTables to merge, starting at index `start` of the level.
fn count(
    shape: &TreeShape<'_>,
    limits: &PickerInputs,
    growth: u64,
    level: usize,
    start: usize,
    is_wanted: impl Fn(&TableMeta) -> bool,
) -> usize {
    let tables = &shape.levels[level][start..];
    let mut count = 0;
    let mut size = 0;
    let mut largest = 0;

    for (at, table) in (1..=TABLES_MAX).zip(tables) {
        size += table.size;
        largest = largest.max(table.size);
        if size > limits.table_size
            || !is_wanted(table)
            || !fits(shape, limits, level, &tables[..at])
        {
            break;
        }
        if growth_rule(size, largest, growth).fires() {
            count = at;
        }
    }
    count
}

/// Returns whether one SSTable with the key span of `tables` could later be compacted into the
/// lower levels at a bounded cost, and would not be in the way of a series.
fn fits(shape: &TreeShape<'_>, limits: &PickerInputs, level: usize, tables: &[&TableMeta]) -> bool {
    let ends = tables.first().into_iter().chain(tables.last()).copied();
    let Some(span) = KeySpan::around(ends) else { return true };
    if shape.spans_growing_end(&span) {
        return false;
    }
    let overlap = |below: usize| bytes(&shape.levels[below][shape.overlapping(below, &span)]);
    let most = limits.table_size.saturating_mul(OVERLAP_MAX);
    (level + 1..=BOTTOM).all(|below| overlap(below) <= most)
}
