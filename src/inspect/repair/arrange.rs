//! Chooses levels for SSTables whose manifest is lost. Does no I/O.
//!
//! Invariants of the result:
//! - If two SSTables in different runs overlap, every entry in one is newer than every entry in the
//!   other. If neither is entirely newer, they are merged. The level that an SSTable was written to
//!   is ignored, since the SSTable may have moved.
//! - Each SSTable is placed as deep as possible, below all newer SSTables that overlap it.

use crate::format::table::TableMeta;
use crate::types::{Level, SeqNo};

/// Returns the sorted runs, each as its level and the indexes of its SSTables in `tables`.
pub(super) fn arrange(tables: &[&TableMeta]) -> Vec<(Level, Vec<usize>)> {
    place(tables, merge_conflicts(tables))
}

/// A run being built: its tables, and the keys and sequence numbers it spans.
#[derive(Clone, Debug)]
struct RunSpan<'t> {
    tables: Vec<usize>,
    smallest: &'t [u8],
    largest: &'t [u8],
    min_seqno: SeqNo,
    max_seqno: SeqNo,
}

impl<'t> RunSpan<'t> {
    fn shares_keys(&self, other: &RunSpan<'_>) -> bool {
        self.smallest <= other.largest && other.smallest <= self.largest
    }

    fn is_newer(&self, other: &RunSpan<'_>) -> bool {
        self.min_seqno > other.max_seqno
    }

    fn conflicts(&self, other: &RunSpan<'_>) -> bool {
        self.shares_keys(other) && !self.is_newer(other) && !other.is_newer(self)
    }

    fn join(&mut self, other: RunSpan<'t>) {
        self.tables.extend(other.tables);
        self.smallest = self.smallest.min(other.smallest);
        self.largest = self.largest.max(other.largest);
        self.min_seqno = self.min_seqno.min(other.min_seqno);
        self.max_seqno = self.max_seqno.max(other.max_seqno);
    }
}

/// Merges runs that overlap in both keys and sequence numbers, until no such pair is left. A merged
/// run has wider ranges, so it is checked again.
fn merge_conflicts<'t>(tables: &[&'t TableMeta]) -> Vec<RunSpan<'t>> {
    let mut joined: Vec<RunSpan<'_>> = Vec::new();
    for (index, table) in tables.iter().enumerate() {
        let mut run = RunSpan {
            tables: vec![index],
            smallest: &table.smallest.user,
            largest: &table.largest.user,
            min_seqno: table.min_seqno,
            max_seqno: table.max_seqno,
        };
        while let Some(at) = joined.iter().position(|other| run.conflicts(other)) {
            run.join(joined.swap_remove(at));
        }
        joined.push(run);
    }
    joined
}

/// Gives each run the deepest level that is above all older runs that it overlaps, or L0.
fn place(tables: &[&TableMeta], mut runs: Vec<RunSpan<'_>>) -> Vec<(Level, Vec<usize>)> {
    runs.sort_by_key(|run| (run.min_seqno, run.max_seqno, run.smallest.to_vec()));
    let mut levels: Vec<u8> = Vec::with_capacity(runs.len());
    for (index, run) in runs.iter().enumerate() {
        let below = (0..index).filter(|older| runs[*older].shares_keys(run));
        let deepest = below.map(|older| levels[older].saturating_sub(1)).min();
        levels.push(deepest.unwrap_or(Level::MAX.0));
    }
    for run in &mut runs {
        run.tables.sort_by_key(|index| tables[*index].number);
    }
    levels.into_iter().map(Level).zip(runs.into_iter().map(|run| run.tables)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::key::{InternalKey, Trailer};
    use crate::types::FileNumber;

    fn table(number: u64, keys: (&str, &str), seqnos: (u64, u64)) -> TableMeta {
        let key = |user: &str| InternalKey { user: user.into(), trailer: Trailer(0) };
        TableMeta {
            number: FileNumber(number),
            smallest: key(keys.0),
            largest: key(keys.1),
            min_seqno: SeqNo(seqnos.0),
            max_seqno: SeqNo(seqnos.1),
            ..TableMeta::default()
        }
    }

    /// Returns each run as its level and the numbers of the SSTables that are merged into it.
    fn arranged(tables: &[TableMeta]) -> Vec<(u8, Vec<u64>)> {
        let all: Vec<&TableMeta> = tables.iter().collect();
        let numbers = |(level, merged): (Level, Vec<usize>)| {
            (level.0, merged.iter().map(|index| tables[*index].number.0).collect())
        };
        arrange(&all).into_iter().map(numbers).collect()
    }

    /// Covers both disjoint and overlapping ranges of keys and sequence numbers.
    #[test]
    fn tables_that_cannot_be_ordered_are_merged() {
        let apart = [table(1, ("a", "c"), (1, 9)), table(2, ("d", "f"), (3, 5))];
        assert_eq!(arranged(&apart), [(6, vec![1]), (6, vec![2])]);
        let mixed = [table(1, ("a", "e"), (1, 9)), table(2, ("d", "f"), (3, 12))];
        assert_eq!(arranged(&mixed), [(6, vec![1, 2])]);
        // The merged run of 1 and 2 conflicts with 3, though neither of them does alone.
        let chain = [
            table(1, ("a", "e"), (1, 9)),
            table(3, ("a", "b"), (11, 11)),
            table(2, ("d", "f"), (3, 12)),
        ];
        assert_eq!(arranged(&chain), [(6, vec![1, 2, 3])]);
    }

    /// With more overlapping runs than levels, the newest runs all go to L0, which keeps them in
    /// order.
    #[test]
    fn newer_tables_are_placed_above_older_ones() {
        let tables: Vec<_> = (1..=10).map(|n| table(n, ("a", "z"), (n * 10, n * 10 + 9))).collect();
        let levels: Vec<u8> = arranged(&tables).into_iter().map(|(level, _)| level).collect();
        assert_eq!(levels, [6, 5, 4, 3, 2, 1, 0, 0, 0, 0]);
    }
}
