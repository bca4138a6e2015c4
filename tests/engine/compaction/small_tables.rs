//! Small SSTables that overlap nothing do not pile up, and merging them costs little.

use super::*;
use crate::support::by_tier;

/// Ingests one key as its own SSTable.
fn ingest(db: &Db, key: &str) {
    let mut writer = db.ingest_writer().expect("a writer");
    writer.put(key, "value").expect("put");
    writer.commit().expect("commit");
}

/// Writes ten keys that sort after all others, and flushes them.
fn append(db: &Db, round: u32) {
    write_keys(db, (0..10).map(|n| format!("event {round:06} {n}")));
    db.flush().expect("flush");
}

fn write_keys(db: &Db, keys: impl Iterator<Item = String>) {
    let mut batch = WriteBatch::new();
    for key in keys {
        batch.put(key, "something happened");
    }
    db.write(batch, Durability::Buffered).expect("write");
}

fn store() -> Store {
    Store::with(Thresholds { memtable_size: 1 << 20, table_size: 1 << 20, ..TINY }, |options| {
        options
    })
}

/// Adds two thousand small SSTables, either as one-key ingests in scattered order or as flushes of
/// ascending keys. At most a few dozen exist at any time, and a handful after a manual compaction.
/// Each byte is rewritten only a few times.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn many_small_tables_become_a_few() {
    let count: u32 = by_tier(200, 2000);
    for ingests in [true, false] {
        let store = store();
        let db = &store.db;

        let (mut most, mut added) = (0, 0);
        for n in 0..count {
            if ingests {
                ingest(db, &format!("{:08x}", n.wrapping_mul(0x9e37_79b9)));
            } else {
                append(db, n);
            }
            added += db.tables().iter().map(|(_, table)| table.size).min().expect("a table");
            store.runtime.run_until_idle();
            most = most.max(db.tables().len());
        }

        let stats = db.stats();
        println!("{most} tables, {} bytes written for {added}", stats.compacted_bytes_out);
        assert!(most < 60, "{most} tables");
        assert!(stats.compacted_bytes_out < 6 * added, "{stats:?}");

        compact_all(db);
        assert!(db.tables().len() < 5, "{} tables", db.tables().len());
        assert_eq!(db.iter().count(), count as usize * if ingests { 1 } else { 10 });
    }
}

/// L0 stays bounded, although the compaction worker runs only while a caller waits for it.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn tiny_ingests_do_not_outrun_compactions() {
    let store = store();
    let db = &store.db;
    write_keys(db, ["0", "g"].into_iter().map(str::to_owned));
    db.flush().expect("flush");
    for n in 0..1500u32 {
        ingest(db, &format!("{:08x}", (n % 100).wrapping_mul(0x9e37_79b9)));
        assert!(db.stats().levels[0].tables <= 128, "after {n} ingests");
    }
    assert_eq!(db.iter().count(), 102);
}

/// The store opens with a thousand small SSTables on both sides of a large one. A manual compaction
/// or a later flush causes the small SSTables to be merged. The large SSTable is not rewritten.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_store_that_has_many_small_tables_gets_rid_of_them() {
    for requested in [true, false] {
        let (sim, runtime) = (SimVfs::new(), InlineRuntime::new(1));
        let shape = Thresholds { memtable_size: 1 << 20, table_size: 1 << 20, ..TINY };
        let open = || shape.on(sim.clone(), &runtime).open(DIR).expect("a store");

        // Nothing is compacted until the workers run.
        let db = open();
        let mut writer = db.ingest_writer().expect("a writer");
        for n in 0..20_000u32 {
            writer.put(format!("m{n:08}"), n.wrapping_mul(0x9e37_79b9).to_be_bytes()).expect("put");
        }
        writer.commit().expect("commit");
        let large: BTreeSet<u64> = live_tables(&db);

        for n in 0..1000 {
            ingest(&db, &format!("{}{n:04}", if n % 2 == 0 { "a" } else { "z" }));
        }
        assert_eq!(db.tables().len(), 1000 + large.len());
        db.close().expect("close");

        let db = open();
        if requested {
            compact_all(&db);
        } else {
            db.put("n", "1").expect("put");
            db.flush().expect("flush");
            runtime.run_until_idle();
        }

        let after = live_tables(&db);
        assert!(after.len() < 20, "{} tables", after.len());
        assert!(large.is_subset(&after), "{large:?}, {after:?}");
        assert_eq!(db.iter().count(), 21_000 + usize::from(!requested));
    }
}
