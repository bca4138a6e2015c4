//! Size-tiered compaction: all data stays in L0, where runs that are similar in size and adjacent
//! in age are merged four at a time.
//!
//! Each run is one SSTable. Runs do not grow beyond [`RUN_SIZE_MAX`], which limits the size of a
//! job. A store therefore has about one run per GiB, plus a few smaller runs.

use super::common::{RUNS, combine_debts, runs_debt};
use super::slice::bytes;
use crate::engine::compaction::{Action, Cause, Debt, Job, PickerInputs, TreeShape};
use crate::format::table::TableMeta;
use crate::types::Level;

/// Runs are similar if the largest is at most this many times as large as the smallest.
const SIZE_RATIO_MAX: u64 = 2;

/// Maximum size of a run, in bytes.
const RUN_SIZE_MAX: u64 = 1 << 30;

/// Merges four adjacent runs of similar size.
pub(crate) fn pick(shape: &TreeShape<'_>, limits: &PickerInputs) -> Option<Job> {
    merge_similar(shape, limits.memtable_size / 4, RUN_SIZE_MAX)
}

/// Picks an intra-L0 compaction of at most `size_max` bytes, for use with any strategy. It keeps
/// new SSTables from piling up while the jobs that are due are too large to run.
pub(crate) fn pick_small(shape: &TreeShape<'_>, size_max: u64) -> Option<Job> {
    merge_similar(shape, size_max / 16, size_max)
}

/// Picks four adjacent runs of similar size that total at most `size_max` bytes. All runs of up to
/// `small` bytes count as similar.
fn merge_similar(shape: &TreeShape<'_>, small: u64, size_max: u64) -> Option<Job> {
    let tables = &shape.levels[0];
    let can_merge = |first: &usize| {
        let four = &tables[*first..first + RUNS];
        let sizes = four.iter().map(|table| table.size.max(small));
        let min = sizes.clone().min().unwrap_or(0);
        let max = sizes.max().unwrap_or(0);
        let similar = max <= min.saturating_mul(SIZE_RATIO_MAX);
        similar && bytes(four) <= size_max && are_newer(&tables[..*first], four[0])
    };

    // Take the newest group of similar runs, because its merges are the cheapest. Within it, take
    // the oldest four. Otherwise an older run would be stranded between two larger runs for ever.
    let starts = 0..tables.windows(RUNS).len();
    let first = starts.skip_while(|first| !can_merge(first)).take_while(can_merge).last()?;
    let four = &tables[first..first + RUNS];
    Some(Job {
        cause: Cause::Runs,
        action: Action::Merge,
        inputs: four.iter().map(|table| (Level(0), table.number)).collect(),
        output: Level(0),
    })
}

/// Returns whether no entry of `tables` is older than an entry of `table`.
///
/// The SSTables of a split flush have interleaved sequence numbers. If one were merged with older
/// runs, and another later lost its newest entries, the older runs would be searched first.
fn are_newer(tables: &[&TableMeta], table: &TableMeta) -> bool {
    tables.iter().all(|newer| newer.min_seqno >= table.max_seqno)
}

/// Returns the compaction debt. Only the small L0 runs beyond the compaction trigger count as
/// debt. A run is small if it is at most twice the memtable size.
pub(crate) fn debt(shape: &TreeShape<'_>, limits: &PickerInputs) -> Debt {
    let is_small = |size: u64| size <= limits.memtable_size.saturating_mul(SIZE_RATIO_MAX);
    let sizes = shape.levels[0].iter().map(|table| table.size).filter(|size| is_small(*size));
    let runs = runs_debt(sizes.clone().count(), sizes.sum());
    combine_debts(runs, Debt::NONE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::compaction::retention::tests::table;
    use crate::types::{FileNumber, SeqNo};

    /// The first two SSTables are from one flush. The oldest four would separate them.
    #[test]
    fn a_part_of_a_flush_is_not_merged_with_older_runs() {
        let tables =
            [(40, 49), (41, 48), (30, 39), (20, 29), (10, 19)].map(|(min, max)| TableMeta {
                number: FileNumber(max),
                min_seqno: SeqNo(min),
                max_seqno: SeqNo(max),
                size: 1,
                ..table("a", "z")
            });
        let mut shape = TreeShape::default();
        shape.levels[0] = tables.iter().collect();

        let job = pick_small(&shape, 1000).expect("a job");
        assert_eq!(job.inputs[0], (Level(0), FileNumber(49)));
    }
}
