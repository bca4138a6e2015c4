//! Runs random histories with open readers, and searches the bytes of all files after each erasure.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use crate::runtime::inline::InlineRuntime;
use crate::runtime::random::SplitMix64;
use crate::support::by_tier;
use crate::vfs::Vfs;
use crate::vfs::sim::SimVfs;
use crate::{Compression, Options, Result, Strategy};

const VALUE_START: &str = "value-";
const VALUE_SIZE: usize = VALUE_START.len() + 4;

/// Returns the values that occur in any file.
fn values_in_files(vfs: &SimVfs) -> Result<BTreeSet<String>> {
    let mut values = BTreeSet::new();
    for name in vfs.list(Path::new("s"))? {
        let bytes = vfs.read_file(Path::new("s").join(name))?;
        let found = bytes.windows(VALUE_SIZE).filter(|it| it.starts_with(VALUE_START.as_bytes()));
        values.extend(found.map(|it| String::from_utf8_lossy(it).into_owned()));
    }
    Ok(values)
}

/// Returns the numbers of complete and of incomplete erasures.
fn run(seed: u64) -> Result<[u64; 2]> {
    let strategy = if seed % 4 == 3 { Strategy::Leveled } else { Strategy::default() };
    let vfs = Arc::new(SimVfs::new());
    let options = Options::new().vfs(vfs.clone()).runtime(Arc::new(InlineRuntime::new(seed)));
    let db = options.compression(Compression::None).strategy(strategy).table_size(300).open("s")?;

    let mut random = SplitMix64::new(seed);
    let mut live = BTreeMap::new();
    let mut snapshots = Vec::new();
    let mut iterators = Vec::new();
    let mut counts = [0, 0];
    for step in 0..200 {
        let key = format!("k{:02}", random.below(30));
        match random.below(32) {
            0..4 => {
                db.delete(&key)?;
                live.remove(&key);
            }
            4 if key.as_str() < "k20" => {
                db.delete_range(key.as_str().."k20")?;
                live.retain(|it: &String, _| !(key.as_str().."k20").contains(&it.as_str()));
            }
            5..8 => db.flush()?,
            8 => snapshots.push(db.snapshot()),
            9 => iterators.push(db.iter()),
            10..13 => {
                snapshots.clear();
                iterators.clear();
            }
            13..15 => {
                let reason = db.erase_history_and_check()?;
                counts[usize::from(reason.is_some())] += 1;
                let has_readers = !snapshots.is_empty() || !iterators.is_empty();
                assert!(reason.is_none() || has_readers, "seed {seed}, step {step}: {reason:?}");
                if reason.is_none() {
                    let expected = live.values().cloned().collect();
                    assert_eq!(values_in_files(&vfs)?, expected, "seed {seed}, step {step}");
                }
            }
            _ => {
                let value = format!("{VALUE_START}{step:04}");
                db.put(&key, &value)?;
                live.insert(key, value);
            }
        }
    }
    Ok(counts)
}

#[test]
fn an_erasure_is_complete_only_if_no_file_has_an_old_value() -> Result<()> {
    let counts = (0..by_tier(12, 400)).map(run).collect::<Result<Vec<_>>>()?;
    assert!((0..2).all(|kind| counts.iter().any(|it| it[kind] > 0)), "{counts:?}");
    Ok(())
}

#[test]
fn an_erasure_cannot_remove_data_from_a_fifo_store() -> Result<()> {
    let db = Options::new().strategy(Strategy::Fifo { size_max: 1 << 30 }).open_in_memory()?;
    db.put("a", "1")?;
    assert_eq!(db.erase_history_and_check()?, None);

    db.delete("a")?;
    assert!(db.erase_history_and_check()?.is_some_and(|why| why.contains("never rewrites")));
    Ok(())
}
