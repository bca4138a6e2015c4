//! Finds the rows of an input that have the same key as an earlier row.
//!
//! Each row becomes one number: 88 bits of its key's hash, followed by 40 bits of its line number.
//! Sorting those numbers puts the rows of a key next to each other. A long input is sorted in runs,
//! which wait in a temporary file, so the memory does not grow with the input.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::path::Path;

use xxhash_rust::xxh3::{xxh3_64, xxh3_128_with_seed};

use super::Record;
use crate::Result;
use crate::runtime::scratch::ScratchFile;

/// The number of rows in a sorted run. They take 4 MiB.
const RUN_COUNT: usize = if cfg!(test) { 1 << 10 } else { 1 << 18 };

/// The number of rows that are written or read at once.
const BLOCK_COUNT: usize = 256;

const BLOCK_SIZE: usize = BLOCK_COUNT * size_of::<u128>();
const LINE_BITS: u32 = 40;
const LINE_MASK: u128 = (1 << LINE_BITS) - 1;

/// The rows that have replaced an earlier row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Repeats {
    pub(crate) count: u64,
    /// The line of the first such row.
    pub(crate) first_line: u64,
    /// The line of the row that it has replaced.
    pub(crate) replaced_line: u64,
}

/// Collects the keys of an input.
pub(crate) struct RepeatFinder {
    /// The rows that are in no run yet.
    rows: Vec<u128>,
    runs: ScratchFile,
    run_count: usize,
}

impl RepeatFinder {
    /// The runs go into the store's directory. The system's temporary directory may be missing, as
    /// in a container, or may be in memory.
    pub(crate) fn new(store_dir: &Path) -> RepeatFinder {
        RepeatFinder { rows: Vec::new(), runs: ScratchFile::in_dir(store_dir), run_count: 0 }
    }

    /// Adds the record that starts in this line.
    pub(crate) fn add(&mut self, record: &Record, line: u64) -> Result<()> {
        if self.rows.len() == RUN_COUNT {
            self.write_run()?;
        }
        let seed = record.keyspace.as_ref().map_or(0, |name| xxh3_64(name.as_bytes()));
        let hash = xxh3_128_with_seed(&record.key, seed);
        self.rows.push(hash << LINE_BITS | u128::from(line) & LINE_MASK);
        Ok(())
    }

    fn write_run(&mut self) -> Result<()> {
        self.rows.sort_unstable();
        for block in self.rows.chunks(BLOCK_COUNT) {
            let bytes: Vec<_> = block.iter().map(|row| row.to_le_bytes()).collect();
            self.runs.append(bytes.as_flattened())?;
        }
        self.rows.clear();
        self.run_count += 1;
        Ok(())
    }

    /// Returns `None` if all keys are different.
    pub(crate) fn finish(mut self) -> Result<Option<Repeats>> {
        self.rows.sort_unstable();
        let mut found: Option<Repeats> = None;
        let mut previous = None;
        self.merge(|row| {
            let Some(earlier) = previous.replace(row) else { return };
            if earlier >> LINE_BITS != row >> LINE_BITS {
                return;
            }
            let first_line = (row & LINE_MASK) as u64;
            let this =
                Repeats { count: 0, first_line, replaced_line: (earlier & LINE_MASK) as u64 };
            let all = found.get_or_insert(this);
            if first_line < all.first_line {
                *all = Repeats { count: all.count, ..this };
            }
            all.count += 1;
        })?;
        Ok(found)
    }

    /// Visits the rows of all runs and the remaining rows, in ascending order.
    fn merge(self, mut visit: impl FnMut(u128)) -> Result<()> {
        let mut runs = Vec::new();
        let mut heads = BinaryHeap::new();
        for index in 0..self.run_count {
            let mut run = RunReader::new(&self.runs, index);
            heads.extend(run.next()?.map(|row| Reverse((row, index))));
            runs.push(run);
        }

        let mut remaining = self.rows.into_iter().peekable();
        while let Some(Reverse((row, index))) = heads.pop() {
            while let Some(smaller) = remaining.next_if(|it| *it < row) {
                visit(smaller);
            }
            visit(row);
            heads.extend(runs[index].next()?.map(|row| Reverse((row, index))));
        }
        for row in remaining {
            visit(row);
        }
        Ok(())
    }
}

/// Reads one run from the temporary file.
struct RunReader<'a> {
    file: &'a ScratchFile,
    /// The offsets of the blocks that have not been read yet.
    offsets: std::iter::StepBy<std::ops::Range<u64>>,
    /// The rest of the current block, in descending order.
    block: Vec<u128>,
}

impl<'a> RunReader<'a> {
    fn new(file: &'a ScratchFile, index: usize) -> RunReader<'a> {
        let run_size = (RUN_COUNT * size_of::<u128>()) as u64;
        let start = index as u64 * run_size;
        RunReader {
            file,
            offsets: (start..start + run_size).step_by(BLOCK_SIZE),
            block: Vec::new(),
        }
    }

    fn next(&mut self) -> Result<Option<u128>> {
        if self.block.is_empty()
            && let Some(offset) = self.offsets.next()
        {
            let bytes = self.file.read(offset, BLOCK_SIZE)?;
            self.block.extend(bytes.as_chunks().0.iter().rev().map(|it| u128::from_le_bytes(*it)));
        }
        Ok(self.block.pop())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        /// Most inputs fill several runs. A map of all keys gives the expected result.
        #[test]
        fn repeats_are_found_within_and_across_runs(
            rows in prop::collection::vec((any::<bool>(), 0..1_000_000_u32), 0..5 * RUN_COUNT),
        ) {
            let mut finder = RepeatFinder::new(&std::env::temp_dir());
            let mut lines = HashMap::new();
            let mut expected: Option<Repeats> = None;
            for (line, row @ (is_named, number)) in (1..).zip(rows) {
                let keyspace = is_named.then(|| "users".to_owned());
                let key = number.to_le_bytes().to_vec();
                finder.add(&Record { keyspace, key, ..Record::default() }, line)?;
                if let Some(replaced_line) = lines.insert(row, line) {
                    let first = Repeats { count: 0, first_line: line, replaced_line };
                    expected.get_or_insert(first).count += 1;
                }
            }
            prop_assert_eq!(finder.finish()?, expected);
        }
    }
}
