//! The cost of scanning over expired keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use beachdb::runtime::Runtime;
use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::sim::SimVfs;
use beachdb::{Attributes, Db, Durability, Options, Result, Strategy, WriteBatch};

use crate::support::by_tier;

/// Opens a store that never compacts.
fn open_without_compactions(runtime: &InlineRuntime) -> Result<Db> {
    let options =
        Options::new().vfs(Arc::new(SimVfs::new())).strategy(Strategy::Fifo { size_max: u64::MAX });
    options.runtime(Arc::new(runtime.clone())).open("sand")
}

fn fill(db: &Db, keys: impl IntoIterator<Item = u32>, lifetime_ms: Option<u64>) -> Result<()> {
    let mut batch = WriteBatch::new();
    let expires_ms = lifetime_ms.map(|lifetime_ms| db.now_ms() + lifetime_ms);
    for n in keys {
        batch.put_with(n.to_be_bytes(), [7; 100], Attributes { expires_ms, tag: 0 });
    }
    db.write(batch, Durability::Buffered).map(drop)
}

/// A scan skips blocks whose entries have all expired, however many there are. That also holds if
/// an older SSTable has keys around them, and if the keys were rewritten in several SSTables.
#[test]
fn a_scan_skips_expired_blocks() -> Result<()> {
    let runtime = InlineRuntime::new(1);
    let db = open_without_compactions(&runtime)?;
    fill(&db, [0, 70_000, 200_000], None).and_then(|()| db.flush())?;
    for step in [2, 3, 5] {
        fill(&db, (50_001..100_000).step_by(step), Some(1_000)).and_then(|()| db.flush())?;
    }
    runtime.sleep_us(2_000_000);
    let read = || db.stats().reads.blocks_read;
    let before = read();
    assert_eq!(db.iter().count(), 3);
    assert!((1..40).contains(&(read() - before)), "{} blocks were read", read() - before);
    Ok(())
}

/// Writes overlapping key ranges with different TTLs to SSTables and the memtable, and compares a
/// scan with a map.
#[test]
fn skipped_expired_entries_hide_exactly_their_older_versions() -> Result<()> {
    for seed in 0..by_tier(4, 30) {
        let runtime = InlineRuntime::new(seed);
        let draw = |below: u32| (runtime.random_u64() % u64::from(below)) as u32;
        let (db, mut model, mut snapshots) =
            (open_without_compactions(&runtime)?, BTreeMap::new(), Vec::new());

        for _ in 0..10 {
            let (first, step) = (draw(1000), [1, 1, 2, 300][draw(4) as usize]);
            let keys = (first..first + draw(1000)).step_by(step);
            let lifetime_ms = [None, Some(1_000), Some(1_000), Some(60_000)][draw(4) as usize];
            model.extend(keys.clone().map(|key| (key, lifetime_ms != Some(1_000))));
            fill(&db, keys, lifetime_ms)?;

            // The snapshot makes an SSTable keep several versions of a key.
            snapshots.push(db.snapshot());
            if draw(3) > 0 {
                db.flush()?;
            }
        }

        runtime.sleep_us(2_000_000);
        let found = db.iter().map(|pair| Ok(pair?.0)).collect::<Result<Vec<_>>>()?;
        let expected = model.iter().filter(|(_, is_live)| **is_live);
        assert!(found.into_iter().eq(expected.map(|(key, _)| key.to_be_bytes())), "seed {seed}");
    }
    Ok(())
}
