//! Finds the rows of an input that replace a different row with the same key.
//!
//! Each row becomes 24 bytes: 88 bits of its key's hash, 40 bits of its line number, and a hash of its content.
//! Sorting those bytes puts the rows of a key next to each other. A long input is sorted in runs,
//! which wait in a temporary file, so the memory does not grow with the input.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::path::Path;

use xxhash_rust::xxh3::{xxh3_64, xxh3_128_with_seed};

use super::InputRecord;
use crate::sys::scratch::ScratchFile;
use crate::{Attributes, Result};

/// The number of rows in a sorted run. They take 6 MiB.
const RUN_COUNT: usize = if cfg!(test) { 1 << 10 } else { 1 << 18 };

/// The number of rows that are written or read at once.
const BLOCK_COUNT: usize = 256;

const BLOCK_SIZE: usize = BLOCK_COUNT * size_of::<RowHash>();
const LINE_BITS: u32 = 40;
const LINE_MASK: u64 = (1 << LINE_BITS) - 1;

/// The hash of a row's key, with the line number in its last bits, and then the hash of the content.
type RowHash = [u64; 3];

/// The rows that have replaced a different row.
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
    rows: Vec<RowHash>,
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
    pub(crate) fn add(&mut self, input: &InputRecord, line: u64) -> Result<()> {
        if self.rows.len() == RUN_COUNT {
            self.write_run()?;
        }
        let InputRecord { record, ttl, key_breaks } = input;
        let seed = record.keyspace.as_ref().map_or(0, |name| xxh3_64(name.as_bytes()));
        let key = xxh3_128_with_seed(&record.key, seed);

        let mut content = xxh3_64(&record.value);
        if record.attributes != Attributes::default() || ttl.is_some() || !key_breaks.is_empty() {
            let details =
                (content, record.attributes.expires_ms, record.attributes.tag, ttl, key_breaks);
            content = BuildHasherDefault::<DefaultHasher>::new().hash_one(details);
        }
        self.rows.push([(key >> 64) as u64, (key as u64) << LINE_BITS | line & LINE_MASK, content]);
        Ok(())
    }

    fn write_run(&mut self) -> Result<()> {
        self.rows.sort_unstable();
        for block in self.rows.chunks(BLOCK_COUNT) {
            let bytes: Vec<_> = block.as_flattened().iter().map(|it| it.to_le_bytes()).collect();
            self.runs.append(bytes.as_flattened())?;
        }
        self.rows.clear();
        self.run_count += 1;
        Ok(())
    }

    /// Returns `None` if no row was lost.
    pub(crate) fn finish(&mut self) -> Result<Option<Repeats>> {
        self.rows.sort_unstable();
        let mut found: Option<Repeats> = None;
        let mut previous = None;
        self.merge(|row| {
            let Some(earlier) = previous.replace(row) else { return };
            let is_same_key =
                earlier[0] == row[0] && earlier[1] >> LINE_BITS == row[1] >> LINE_BITS;
            if !is_same_key || earlier[2] == row[2] {
                return;
            }
            let first_line = row[1] & LINE_MASK;
            let this = Repeats { count: 0, first_line, replaced_line: earlier[1] & LINE_MASK };
            let all = found.get_or_insert(this);
            if first_line < all.first_line {
                *all = Repeats { count: all.count, ..this };
            }
            all.count += 1;
        })?;
        Ok(found)
    }

    /// Visits the rows of all runs and the remaining rows, in ascending order.
    fn merge(&self, mut visit: impl FnMut(RowHash)) -> Result<()> {
        let mut runs = Vec::new();
        let mut heads = BinaryHeap::new();
        for index in 0..self.run_count {
            let mut run = RunReader::new(&self.runs, index);
            heads.extend(run.next()?.map(|row| Reverse((row, index))));
            runs.push(run);
        }

        let mut remaining = self.rows.iter().copied().peekable();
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
    block: Vec<RowHash>,
}

impl<'a> RunReader<'a> {
    fn new(file: &'a ScratchFile, index: usize) -> RunReader<'a> {
        let run_size = (RUN_COUNT * size_of::<RowHash>()) as u64;
        let start = index as u64 * run_size;
        RunReader {
            file,
            offsets: (start..start + run_size).step_by(BLOCK_SIZE),
            block: Vec::new(),
        }
    }

    fn next(&mut self) -> Result<Option<RowHash>> {
        if self.block.is_empty()
            && let Some(offset) = self.offsets.next()
        {
            let bytes = self.file.read(offset, BLOCK_SIZE)?;
            let rows = bytes.as_chunks().0.as_chunks().0.iter().rev();
            self.block.extend(rows.map(|row: &[_; 3]| row.map(u64::from_le_bytes)));
        }
        Ok(self.block.pop())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;
    use crate::operation::Record;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        /// Most inputs fill several runs. A map of all keys gives the expected result.
        #[test]
        fn repeats_are_found_within_and_across_runs(
            rows in prop::collection::vec((any::<bool>(), 0..1_000_000_u32, 0..2_u8), 0..5 * RUN_COUNT),
        ) {
            let mut finder = RepeatFinder::new(&std::env::temp_dir());
            let mut lines = HashMap::new();
            let mut expected: Option<Repeats> = None;
            for (line, (is_named, number, value)) in (1..).zip(rows) {
                let keyspace = is_named.then(|| "users".to_owned());
                let key = number.to_le_bytes().to_vec();
                let record = Record { keyspace, key, value: vec![value], ..Record::default() };
                finder.add(&InputRecord { record, ..InputRecord::default() }, line)?;
                if let Some((replaced_line, old)) = lines.insert((is_named, number), (line, value))
                    && old != value
                {
                    let first = Repeats { count: 0, first_line: line, replaced_line };
                    expected.get_or_insert(first).count += 1;
                }
            }
            prop_assert_eq!(finder.finish()?, expected);
        }
    }
}
