//! Tests how ingests interact with compactions and with each other.

use beachdb::runtime::inline::InlineRuntime;
use beachdb::table::Compression;
use beachdb::vfs::sim::SimVfs;
use beachdb::{Durability, Level, Result, Strategy, WriteBatch};

use super::{ingest, open, value};
use crate::stores::history::{DIR, content_of, tiny};

/// An ingest of four SSTables, the last one large, covers an older SSTable with the same keys, all
/// in L0. A size-tiered compaction then merges the older SSTable with three of the four. The output
/// has the same highest sequence number as the fourth SSTable, yet holds older versions of its
/// keys. So a get must read the fourth SSTable first, as a scan does, before and after reopening.
#[test]
fn a_table_of_an_ingest_is_read_before_older_versions_merged_with_its_siblings() -> Result<()> {
    let sim = SimVfs::new();
    let options = |strategy| {
        let options = tiny(sim.clone(), &InlineRuntime::new(4)).strategy(strategy);
        options.table_size(2000).manifest_size(1 << 20).compression(Compression::None)
    };

    let db = options(Strategy::Hybrid).open(DIR)?;
    let mut batch = WriteBatch::new();
    for n in 0..64 {
        batch.put(format!("key{n:02}"), [b'o'; 30]);
    }
    db.write(batch, Durability::Buffered)?;
    db.flush()?;

    let mut writer = db.ingest_writer()?;
    for n in 0..64 {
        writer.put(format!("key{n:02}"), vec![b'n'; if n == 63 { 20_000 } else { 90 }])?;
    }
    writer.commit()?;

    let sizes: Vec<u64> = db.tables().iter().map(|(_, table)| table.size).collect();
    let (last, others) = sizes.split_first().expect("tables");
    assert!(others.len() == 4 && others.iter().all(|size| *last > 2 * size), "{sizes:?}");
    assert!(db.tables().iter().all(|(level, _)| *level == Level(0)));
    let expected = content_of(&db);
    drop(db);

    for round in 0..2 {
        let db = options(Strategy::SizeTiered).open(DIR)?;
        db.wait_for_compactions()?;
        assert_eq!(db.tables().len(), 2, "three tables of the ingest and the older one are one");
        for (key, value) in &expected {
            assert_eq!(db.get(key)?.as_deref(), Some(value.as_slice()), "round {round}");
        }
        assert_eq!(content_of(&db), expected);
    }
    Ok(())
}

/// Returns how many bytes the WALs extend beyond their preallocated size, which is a multiple of 4
/// KiB.
fn beyond_allocation(sim: &SimVfs) -> u64 {
    let dump = sim.dump();
    let wals = dump.keys().filter(|path| path.extension() == Some("wal".as_ref()));
    let sizes = wals.map(|path| sim.read_file(path).expect("a log").len() as u64);
    sizes.map(|size| size % 4096).sum()
}

/// Each ingest appends a sync mark to the WAL and each close appends its frames, even without
/// writes in between. The test runs three hundred ingests on one handle, then as many with a close
/// after each. A WAL that is full of marks is extended, and the manifest must record that. Nothing
/// is written beyond the preallocated size, because on a full disk such a mark would fail after the
/// ingest is already durable.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn marks_of_many_ingests_stay_within_the_wal() -> Result<()> {
    let sim = SimVfs::new();
    let db = open(sim.clone());
    for n in 0..300 {
        ingest(&db, &["a"], &format!("{n}"))?;
        assert_eq!(beyond_allocation(&sim), 0, "ingest {n}");
    }
    db.close()?;
    for n in 300..600 {
        let db = open(sim.clone());
        assert!(db.recovery().clean && value(&db, "a") == Some(format!("{}", n - 1)), "{n}");
        ingest(&db, &["a"], &format!("{n}"))?;
        db.close()?;
        assert_eq!(beyond_allocation(&sim), 0, "ingest {n} and a close");
    }
    assert_eq!(value(&open(sim.kill()), "a").as_deref(), Some("599"));
    Ok(())
}
