//! Size-tiered compaction: all data stays in L0, where runs that are adjacent in age are merged once
//! none of them is much larger than the others. Runs of equal size are merged four at a time.
//!
//! A merge writes one SSTable. Runs do not grow beyond [`RUN_SIZE_MAX`], which limits the size of a
//! job. The garbage in such runs is left to [`reclaim`](super::reclaim).
//!
//! The parts of a split flush are merged only together. If one part were merged with older runs, and
//! another later lost its newest entries, reads would search the older runs first.

use super::common::{RUNS, combine_debts, runs_debt};
use super::slice::{bytes, l0_runs};
use crate::engine::compaction::{Action, Cause, Debt, Job, PickerInputs, Rule, TreeShape};
use crate::format::table::TableMeta;
use crate::types::Level;

/// The inputs of a merge total at least this many times the largest of them. A byte is therefore
/// rewritten only a few times, whatever the sizes of the flushes are.
const GROWTH: u64 = 3;

/// Maximum number of runs in one job.
const RUNS_MAX: usize = 32;

/// Maximum size of a run, in bytes.
const RUN_SIZE_MAX: u64 = 1 << 30;

/// Merges the newest group of runs that is due, because its merge is the cheapest.
pub(crate) fn pick(shape: &TreeShape<'_>) -> Option<Job> {
    let runs = l0_runs(&shape.levels[0]);
    // A shorter group than the longest could strand a small run between two large runs.
    let longest = |start| groups(&runs[start..]).filter(|(_, rule)| rule.fires()).last();
    let (group, rule) = (0..runs.len()).find_map(longest)?;
    Some(Job {
        cause: Cause::Runs,
        rule: Some(rule),
        action: Action::Merge,
        inputs: group.concat().iter().map(|table| (Level(0), table.number)).collect(),
        output: Level(0),
    })
}

/// Returns the rule of the group that is nearest to a merge, or the number of runs if they are too few.
#[cfg(feature = "cli")]
pub(super) fn nearest_rule(shape: &TreeShape<'_>) -> Option<Rule> {
    let runs = l0_runs(&shape.levels[0]);
    if runs.len() < RUNS {
        return Some(super::common::runs_rule(runs.len()));
    }
    Rule::nearest((0..runs.len()).flat_map(|start| groups(&runs[start..])).map(|(_, rule)| rule))
}

/// The SSTables of one flush or merge.
type Run<'a> = &'a [&'a TableMeta];

/// Returns the groups at the start of `runs` that one job could merge, shortest first. Each comes with
/// the rule that says whether it is worth a merge.
fn groups<'s, 'a>(runs: &'s [Run<'a>]) -> impl Iterator<Item = (&'s [Run<'a>], Rule)> {
    let mut groups = Vec::new();
    let mut size = 0;
    let mut largest = 0;
    for (count, run) in (1..=RUNS_MAX).zip(runs) {
        size += bytes(run);
        largest = largest.max(bytes(run));
        if size > RUN_SIZE_MAX {
            break;
        }
        if count >= RUNS {
            groups.push((
                &runs[..count],
                Rule::SimilarRuns { bytes: size, needed: largest * GROWTH },
            ));
        }
    }
    groups.into_iter()
}

/// Returns the compaction debt. While a merge is due, the small L0 runs beyond the compaction trigger
/// count as debt. A run is small if it is at most twice the memtable size.
pub(crate) fn debt(shape: &TreeShape<'_>, limits: &PickerInputs) -> Debt {
    if pick(shape).is_none() {
        return Debt::NONE;
    }
    let is_small = |size: u64| size <= limits.memtable_size.saturating_mul(2);
    let sizes = l0_runs(&shape.levels[0]).into_iter().map(bytes).filter(|size| is_small(*size));
    let runs = runs_debt(sizes.clone().count(), sizes.sum());
    combine_debts(runs, Debt::NONE)
}
