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
use crate::engine::compaction::{Action, Cause, Debt, Job, PickerInputs, TreeShape};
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
    let tables = (0..runs.len()).find_map(|start| longest_group(&runs[start..]))?;
    Some(Job {
        cause: Cause::Runs,
        action: Action::Merge,
        inputs: tables.iter().map(|table| (Level(0), table.number)).collect(),
        output: Level(0),
    })
}

/// Returns the SSTables of the longest group at the start of `runs` that is worth a merge. A shorter
/// group could strand a small run between two large runs.
fn longest_group<'a>(runs: &[&[&'a TableMeta]]) -> Option<Vec<&'a TableMeta>> {
    let mut longest = None;
    let mut size = 0;
    let mut largest = 0;
    for (count, run) in (1..=RUNS_MAX).zip(runs) {
        size += bytes(run);
        largest = largest.max(bytes(run));
        if size > RUN_SIZE_MAX {
            break;
        }
        if count >= RUNS && size >= largest * GROWTH {
            longest = Some(count);
        }
    }
    Some(runs[..longest?].concat())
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
