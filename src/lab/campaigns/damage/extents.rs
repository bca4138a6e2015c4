//! Destroys half of an SSTable that has a Zstandard dictionary. The entries in the other half must
//! stay readable, so no single region may hold every copy of the dictionary.

use std::path::{Path, PathBuf};

use super::kinds::{CorruptFile, CorruptionKind};
use crate::format::table::{FOOTER_SIZE, Footer};
use crate::lab::model::history::{HistoryStep, KeyChange, LARGE, TestCase, Thresholds};
use crate::lab::model::oracle::{Violation, ensure};
use crate::lab::model::runner::StoreFiles;

const KEYS: usize = 2400;

/// With this size, a sixth of the data trains the dictionary. No other history uses it.
const TABLE_SIZE: u64 = 240_000;

/// For one seed in twenty, returns a history that leaves one SSTable with a dictionary.
#[cfg_attr(not(feature = "cli"), allow(dead_code, reason = "only `beach-crash` uses it"))]
pub(crate) fn history(seed: u64) -> Option<TestCase> {
    // These seeds select Zstandard.
    if !cfg!(feature = "zstd") || seed % 20 != 2 {
        return None;
    }

    let put =
        |number| KeyChange::new(format!("k{number:04}"), Some(140 + (seed + number as u64) % 20));
    let write = |first| HistoryStep::Write {
        changes: (first..KEYS).step_by(2).map(put).collect(),
        sync: true,
    };
    let shape =
        Thresholds { memtable_size: LARGE, table_size: TABLE_SIZE, ..Thresholds::default() };
    let steps = vec![write(0), HistoryStep::Flush, write(1), HistoryStep::COMPACT_ALL];
    Some(TestCase { seed, shape, steps })
}

/// Whether [`history`] has generated this test case.
pub(crate) fn is_own(setup: &TestCase) -> bool {
    setup.shape.table_size == TABLE_SIZE
}

/// Returns cases that zero the first, the middle and the last half of the data blocks of the only
/// SSTable. With `with_index`, the last case reaches to the end of the file.
pub(crate) fn cases(files: &StoreFiles, with_index: bool) -> Vec<CorruptFile> {
    let is_table = |path: &Path| path.extension().is_some_and(|it| it == "sst");
    let tables: Vec<(&PathBuf, &Vec<u8>)> =
        files.iter().filter(|(path, _)| is_table(path)).collect();
    let [(path, bytes)] = tables[..] else { return Vec::new() };
    let offset = bytes.len().saturating_sub(FOOTER_SIZE);
    let Ok(footer) = Footer::decode(&bytes[offset..], offset as u64) else { return Vec::new() };

    let half = footer.filter.offset as usize / 2;
    let last_size = if with_index { bytes.len() } else { half };
    let case = |at, size| CorruptFile {
        path: path.clone(),
        kind: CorruptionKind::Fill { at, size, byte: 0 },
    };
    vec![case(0, half), case(half / 2, half), case(half, last_size)]
}

/// Checks that the entries outside the destroyed half have survived. The margin allows for the
/// blocks at its edges, and for the space that the dictionaries take.
pub(crate) fn check_survivors(count: usize) -> Result<(), Violation> {
    let expected =
        format_args!("at least {} of {KEYS} keys to survive in half an SSTable", KEYS / 4);
    ensure(count >= KEYS / 4, expected, count)
}
