//! Size-tiered compaction: all data stays in L0, where runs that are similar in size and adjacent
//! in age are merged four at a time.
//!
//! A merge writes one SSTable. Runs do not grow beyond [`RUN_SIZE_MAX`], which limits the size of a
//! job. A store therefore has about one run per GiB, plus a few smaller runs.
//!
//! The parts of a split flush are merged only together. If one part were merged with older runs, and
//! another later lost its newest entries, reads would search the older runs first.

use super::common::{RUNS, combine_debts, runs_debt};
use super::slice::{bytes, l0_runs};
use crate::engine::compaction::{Action, Cause, Debt, Job, PickerInputs, TreeShape};
use crate::format::table::TableMeta;
use crate::types::Level;

/// Runs are similar if the largest is at most this many times as large as the smallest.
const SIZE_RATIO_MAX: u64 = 2;

/// Maximum size of a run, in bytes.
const RUN_SIZE_MAX: u64 = 1 << 30;

/// Merges four adjacent runs of similar size.
pub(crate) fn pick(shape: &TreeShape<'_>, limits: &PickerInputs) -> Option<Job> {
    // All runs up to this size count as similar.
    let small = limits.memtable_size / 4;
    let can_merge = |four: &[&[&TableMeta]]| {
        let sizes = four.iter().map(|run| bytes(run).max(small));
        let min = sizes.clone().min().unwrap_or(0);
        let max = sizes.max().unwrap_or(0);
        let similar = max <= min.saturating_mul(SIZE_RATIO_MAX);
        similar && bytes(&four.concat()) <= RUN_SIZE_MAX
    };

    // Take the newest group of similar runs, because its merges are the cheapest. Within it, take
    // the oldest four. Otherwise an older run would be stranded between two larger runs for ever.
    let runs = l0_runs(&shape.levels[0]);
    let windows = runs.windows(RUNS);
    let group = windows.skip_while(|four| !can_merge(four)).take_while(|four| can_merge(four));
    let four = group.last()?;
    Some(Job {
        cause: Cause::Runs,
        action: Action::Merge,
        inputs: four.concat().iter().map(|table| (Level(0), table.number)).collect(),
        output: Level(0),
    })
}

/// Returns the compaction debt. Only the small L0 runs beyond the compaction trigger count as
/// debt. A run is small if it is at most twice the memtable size.
pub(crate) fn debt(shape: &TreeShape<'_>, limits: &PickerInputs) -> Debt {
    let is_small = |size: u64| size <= limits.memtable_size.saturating_mul(SIZE_RATIO_MAX);
    let sizes = l0_runs(&shape.levels[0]).into_iter().map(bytes).filter(|size| is_small(*size));
    let runs = runs_debt(sizes.clone().count(), sizes.sum());
    combine_debts(runs, Debt::NONE)
}
