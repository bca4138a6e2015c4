//! Space that no reader needs is reclaimed without further writes. This covers deleted ranges, and
//! old values that a dropped snapshot kept alive.

use beachdb::Keyspace;
use beachdb::runtime::Runtime;

use super::*;
use crate::support::noise;

/// Writes the keys `log 000000` and so on, in a keyspace, with values of a kilobyte that do not compress.
fn fill_in(db: &Db, keyspace: Keyspace, numbers: std::ops::Range<u64>, round: u64) {
    for n in numbers {
        let value = noise(n << 8 | round, 1024);
        let mut batch = WriteBatch::new();
        batch.put(keyspace.key(format!("log {n:06}")), value);
        db.write(batch, Durability::Buffered).expect("write");
    }
}

/// Calls `fill_in` for the default keyspace.
fn fill(db: &Db, numbers: std::ops::Range<u64>, round: u64) {
    fill_in(db, Keyspace::DEFAULT, numbers, round);
}

fn store() -> Store {
    Store::with(Thresholds { memtable_size: 4 << 20, table_size: 2 << 20, ..TINY }, |options| {
        options
    })
}

/// Returns the total size of all SSTables in bytes.
fn size(db: &Db) -> u64 {
    db.stats().levels.iter().map(|level| level.bytes).sum()
}

/// The undo of a range delete ends after ten minutes, and the next check comes within one more.
const UNTIL_FREED: u64 = 662;

/// Leaves the store idle for `seconds` of simulated time, while its workers run.
fn idle_for(store: &Store, seconds: u64) {
    for _ in 0..10 * seconds {
        store.runtime.sleep_us(100_000);
        store.runtime.run_until_idle();
    }
}

/// All keys are overwritten and compacted while a snapshot needs the old values. The old values
/// stay as long as the snapshot lives, and are not compacted repeatedly. Afterwards they are
/// removed automatically, by a manual compaction, or by a manual compaction after reopening.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn overwritten_values_are_reclaimed_after_their_snapshot_is_dropped() {
    for way in ["by itself", "compact", "compact after reopening"] {
        let mut store = store();
        fill(&store.db, 0..4000, 1);
        let snapshot = store.db.snapshot();
        fill(&store.db, 0..4000, 2);

        compact_all(&store.db);
        idle_for(&store, 10);
        let (both, merges) = (size(&store.db), store.db.stats().compactions);
        assert!(both > 8_000_000, "{both} bytes");

        idle_for(&store, 30);
        compact_all(&store.db);
        assert_eq!((size(&store.db), store.db.stats().compactions), (both, merges), "{way}");
        assert_eq!(snapshot.iter().count(), 4000);

        drop(snapshot);
        match way {
            "by itself" => idle_for(&store, 70),
            "compact" => compact_all(&store.db),
            _ => {
                store.db.close().expect("close");
                let shape = Thresholds { memtable_size: 4 << 20, table_size: 2 << 20, ..TINY };
                let options = shape.on(store.sim.clone(), &store.runtime);
                store.db = options.open(DIR).expect("a store");
                compact_all(&store.db);
            }
        }

        // The automatic reclaiming ends when about a fifth of the store is garbage.
        let (entries_max, tenths_max) = if way == "by itself" { (5200, 7) } else { (4000, 6) };
        assert!((4000..=entries_max).contains(&entries(&store.db)), "{way}");
        assert!(
            size(&store.db) < both * tenths_max / 10,
            "{} of {both} bytes, {way}",
            size(&store.db)
        );
    }
}

/// One old value among a thousand keys is not worth an automatic compaction, but a manual
/// compaction removes it.
#[test]
fn a_manual_compaction_removes_even_a_single_old_value() {
    let store = store();
    fill(&store.db, 0..1000, 1);
    let snapshot = store.db.snapshot();
    fill(&store.db, 7..8, 2);
    compact_all(&store.db);
    drop(snapshot);
    idle_for(&store, 10);
    assert_eq!(entries(&store.db), 1001);
    compact_all(&store.db);
    assert_eq!(entries(&store.db), 1000);
    let merges = store.db.stats().compactions;
    compact_all(&store.db);
    assert_eq!(store.db.stats().compactions, merges, "there is nothing left to do");
}

/// A range delete covers most of an SSTable, but not all of it. The space is soon freed without
/// further writes.
#[test]
fn a_deleted_range_leaves_no_space_behind() {
    for in_keyspace in [false, true] {
        let store = store();
        let db = &store.db;
        db.put("config", "stays").expect("put");
        let wals = db.keyspace(if in_keyspace { "logs" } else { "default" }).expect("a keyspace");
        fill_in(db, wals, 0..5000, 1);
        db.flush().expect("flush");
        idle_for(&store, 1);
        assert!(size(db) > 5_000_000, "{} bytes", size(db));
        db.delete_prefix(wals.key("log ")).expect("delete");
        idle_for(&store, UNTIL_FREED);
        assert!(size(db) < 10_000, "{} bytes are left", size(db));
        assert_eq!(db.iter().count(), 1);
    }
}

/// The space is freed without a call to `flush`. The deleted data is only in the WAL, or the store
/// is closed right after the delete, or it is dropped and reopened.
#[test]
fn a_deleted_range_is_flushed_by_itself() {
    for way in ["in the log", "closed", "dropped"] {
        let mut store = store();
        fill(&store.db, 0..3000, 1);
        if way != "in the log" {
            store.db.flush().expect("flush");
        }
        store.db.delete_prefix("log ").expect("delete");
        if way != "in the log" {
            if way == "closed" {
                store.db.close().expect("close")
            } else {
                drop(store.db)
            }
            let shape = Thresholds { memtable_size: 4 << 20, table_size: 2 << 20, ..TINY };
            store.db = shape.on(store.sim.clone(), &store.runtime).open(DIR).expect("a store");
        }
        idle_for(&store, UNTIL_FREED);
        let taken = size(&store.db) + store.db.stats().logs.expect("logs").1;
        assert!(taken < 500_000, "{taken} bytes are left, {way}");
        assert_eq!(store.db.iter().count(), 0);
    }
}

/// Range deletes that free little are no reason for a flush.
#[test]
fn small_deleted_ranges_wait_for_the_next_flush() {
    let store = store();
    fill(&store.db, 0..3000, 1);
    store.db.flush().expect("flush");
    for n in (0..3000).step_by(5) {
        store.db.delete_prefix(format!("log {n:06}")).expect("delete");
    }
    idle_for(&store, UNTIL_FREED);
    assert_eq!(store.db.stats().flushes, 1);
}

/// Range deletes that cover little of each SSTable are not worth rewriting all the SSTables.
#[test]
fn small_deleted_ranges_wait_for_the_next_compaction() {
    let store = store();
    fill(&store.db, 0..4000, 1);
    compact_all(&store.db);
    let written = store.db.stats().compacted_bytes_out;
    for n in (0..4000).step_by(20) {
        store.db.delete_prefix(format!("log {n:06}")).expect("delete");
    }
    store.db.flush().expect("flush");
    idle_for(&store, UNTIL_FREED);
    assert!(store.db.stats().compacted_bytes_out < written + 100_000);
    assert_eq!(store.db.iter().count(), 3800);
}
