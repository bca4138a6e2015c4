//! The size of a store follows its live data, and the work of reclaiming space has limits.

use std::sync::Arc;

use beachdb::Attributes;
use beachdb::runtime::Runtime;

use super::machine::{Machine, TABLE_SIZE, put, size};
use super::*;
use crate::support::noise;

/// Compares the store's size with the size that a full compaction leaves.
fn assert_is_small(db: &Db, case: &str) {
    let before = size(db);
    db.compact_all().expect("compact");
    let after = size(db);
    assert!(before <= after * 3 / 2 + TABLE_SIZE / 32, "{before} bytes for {after}: {case}");
}

/// Three of four values become garbage in one of four ways. The store is then reopened, and gets
/// no call that would flush or compact it.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn an_idle_store_takes_little_more_than_its_live_data() {
    let sizes: [(usize, u64); 4] = [(10, 20_000), (1000, 1000), (64 << 10, 48), (3 << 20, 4)];
    for (value_size, count) in sizes.into_iter().skip(by_tier(1, 0)).take(by_tier(1, 4)) {
        for strategy in [Strategy::Hybrid, Strategy::Leveled] {
            for way in ["delete", "shrink", "delete a range", "expire"] {
                let machine = Machine::new();
                let db = machine.open(strategy);
                let is_doomed = |number: &u64| !number.is_multiple_of(4);
                let soon = Attributes::expiring(machine.runtime.now_ms() + 3_600_000);
                for number in 0..count {
                    let mut batch = WriteBatch::new();
                    let key = number.to_be_bytes();
                    if way == "expire" && is_doomed(&number) {
                        batch.put_with(key, noise(number, value_size), soon);
                    } else {
                        batch.put(key, noise(number, value_size));
                    }
                    db.write(batch, Durability::Buffered).expect("write");
                }
                db.compact_all().expect("compact");

                match way {
                    "expire" => machine.runtime.sleep_us(3_600_000_000),
                    "delete a range" => {
                        db.delete_range((count / 4).to_be_bytes()..).expect("delete");
                    }
                    _ => {
                        for number in (0..count).filter(is_doomed) {
                            if way == "shrink" {
                                put(&db, number, 0);
                            } else {
                                db.delete_buffered(number.to_be_bytes()).expect("delete");
                            }
                        }
                    }
                }
                drop(db);

                let db = machine.open(strategy);
                machine.idle_for_minutes(3);
                let live = if way == "shrink" { count } else { count / 4 };
                assert_eq!(db.iter().count() as u64, live);
                assert_is_small(&db, &format!("{way}, {value_size} bytes, {strategy:?}"));
            }
        }
    }
}

/// Real threads let the writer keep the compaction worker busy, which the inline runtime cannot do.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_queue_stays_bounded_while_compactions_are_always_due() {
    let options = Options::new().vfs(Arc::new(SimVfs::new())).old_logs_size(0);
    let options = options.memtable_size(2 * TABLE_SIZE).table_size(TABLE_SIZE);
    let db = options.open(DIR).expect("a store");
    let mut peak = 0;
    for number in 0..40_000u64 {
        put(&db, number, 4096);
        if number >= 2000 {
            db.delete_buffered((number - 2000).to_be_bytes()).expect("delete");
        }
        if number % 100 == 0 {
            peak = peak.max(size(&db));
        }
    }
    assert!(peak < 10 * 2000 * 4096, "the store grew to {peak} bytes");
}

#[test]
fn range_tombstones_that_delete_nothing_are_reclaimed() {
    for strategy in [Strategy::Hybrid, Strategy::Leveled] {
        let machine = Machine::new();
        let db = machine.open(strategy);
        for number in 0..2000 {
            put(&db, number, 100);
        }
        db.compact_all().expect("compact");
        let live = size(&db);

        // Each prefix sorts between two keys.
        let mut batch = WriteBatch::new();
        for number in 0..300u64 {
            batch.delete_prefix([&number.to_be_bytes()[..], &noise(number, 60)].concat());
        }
        db.write(batch, Durability::Buffered).expect("write");
        db.flush().expect("flush");
        db.wait_for_compactions().expect("compactions");

        assert!(size(&db) < live + live / 50, "{} bytes for {live}: {strategy:?}", size(&db));
        assert_eq!(db.iter().count(), 2000);
    }
}

#[test]
fn short_lived_processes_reclaim_space() {
    let machine = Machine::new();
    let db = machine.open(Strategy::Hybrid);
    for number in 0..200 {
        put(&db, number, 4096);
    }
    db.compact_all().expect("compact");
    let before = size(&db);
    db.close().expect("close");

    for number in 0..200u64 {
        let db = machine.open(Strategy::Hybrid);
        db.delete(number.to_be_bytes()).expect("delete");
        db.close().expect("close");
    }

    let after = size(&machine.open(Strategy::Hybrid));
    assert!(after < before / 4, "{after} of {before} bytes are left");
}

#[test]
fn a_snapshot_does_not_keep_expired_values_that_it_cannot_see() {
    let machine = Machine::new();
    let db = machine.open(Strategy::Hybrid);
    let snapshot = db.snapshot();
    let soon = Attributes::expiring(machine.runtime.now_ms() + 60_000);
    db.put_with("session", noise(1, 50_000), soon).expect("put");
    db.flush().expect("flush");

    machine.idle_for_minutes(3);

    assert_eq!((size(&db), snapshot.iter().count()), (0, 0));
}

/// The memtable has more bytes than the SSTables, but they are all deleted too.
#[test]
fn a_store_that_was_filled_and_emptied_becomes_small() {
    let machine = Machine::new();
    let db = machine.open(Strategy::Hybrid);
    for number in 0..100 {
        put(&db, number, 2000);
        if number == 30 {
            db.flush().expect("flush");
        }
    }
    for number in 0..100u64 {
        db.delete_buffered(number.to_be_bytes()).expect("delete");
    }

    machine.idle_for_minutes(2);

    assert_is_small(&db, "emptied");
}

/// The few large values share their blocks with many small ones, so no average predicts their size.
#[test]
fn a_quiet_memtable_is_flushed_if_it_deletes_the_largest_values() {
    let machine = Machine::new();
    let db = machine.open(Strategy::Hybrid);
    for number in 0..2000 {
        put(&db, number, if number % 20 == 0 { 3000 } else { 10 });
    }
    db.compact_all().expect("compact");
    machine.idle_for_minutes(2);

    for number in (0..2000u64).step_by(20) {
        db.delete_buffered(number.to_be_bytes()).expect("delete");
    }
    machine.idle_for_minutes(1);

    assert_is_small(&db, "mixed sizes");
}

#[test]
fn a_small_write_frees_the_values_that_expired_while_the_store_was_closed() {
    let machine = Machine::new();
    let db = machine.open(Strategy::Hybrid);
    let soon = Attributes::expiring(machine.runtime.now_ms() + 3_600_000);
    db.put_with("session", noise(1, 500_000), soon).expect("put");
    db.close().expect("close");
    machine.runtime.sleep_us(7_200_000_000);

    let db = machine.open(Strategy::Hybrid);
    put(&db, 1, 10);
    db.close().expect("close");

    assert_eq!(size(&machine.open(Strategy::Hybrid)), 0);
}

#[test]
fn fifo_keeps_its_newest_sstable_and_does_not_count_its_own_records() {
    let machine = Machine::new();
    let db = machine.open(Strategy::Fifo { size_max: 90_000 });
    let mut kept = Vec::new();
    for round in 0..20 {
        for wal in 0..100 {
            let prefix = format!("{}:", noise(100 * round + wal, 16).escape_ascii());
            let append =
                |tx: &mut beachdb::Transaction| tx.append(&prefix, "line", Attributes::default());
            db.transaction_with(Durability::Buffered, append).expect("append");
        }
        db.flush().expect("flush");
        db.wait_for_compactions().expect("compactions");
        kept.push(db.iter().count());
    }
    assert!(kept[19] > 100 && kept[19] + 100 >= kept[5], "{kept:?}");

    put(&db, 1, 100_000);
    db.flush().expect("flush");
    db.wait_for_compactions().expect("compactions");
    assert!(db.get(1u64.to_be_bytes()).expect("get").is_some());
}

/// Counts the blocks that one poll of a queue reads, however many jobs were removed before it.
#[test]
fn a_queue_is_linear_however_its_jobs_are_removed() {
    for keys_per_job in [2, 7] {
        for way in ["point deletes", "prefix"] {
            let machine = Machine::new();
            let db = machine.options().open(DIR).expect("a store");
            let mut batch = WriteBatch::new();
            for job in 0..1000 {
                for key in 0..keys_per_job {
                    batch.put(format!("{job:04}/{key}"), [7; 200]);
                }
            }
            db.write(batch, Durability::Buffered).expect("write");
            db.compact_all().expect("compact");

            let blocks = || db.stats().reads.cache_hits + db.stats().reads.cache_misses;
            let before = blocks();
            for job in 0..1000 {
                let (first, _) = db.iter().next().expect("a job").expect("a job");
                assert_eq!(first, format!("{job:04}/0").as_bytes());
                let mut batch = WriteBatch::new();
                if way == "prefix" {
                    batch.delete_prefix(format!("{job:04}/"));
                } else {
                    for key in 0..keys_per_job {
                        batch.delete(format!("{job:04}/{key}"));
                    }
                }
                db.write(batch, Durability::Buffered).expect("write");
            }
            let per_poll = (blocks() - before) / 1000;
            assert!(per_poll <= 12, "{per_poll} blocks: {keys_per_job} keys, {way}");
        }
    }
}

#[test]
fn the_memtable_follows_the_memory_budget_unless_it_is_set() {
    let memtable_size = |set: fn(Options) -> Options| {
        let db = set(Machine::new().options()).open(DIR).expect("a store");
        db.stats().memory.memtable_size
    };
    assert_eq!(memtable_size(|it| it.memory_size(16 << 20)), 4 << 20);
    assert_eq!(memtable_size(|it| it.memory_size(1 << 20)), 1 << 20);
    assert_eq!(memtable_size(|it| it.memory_size(1 << 30)), 64 << 20);
    assert_eq!(memtable_size(|it| it.memtable_size(5000).memory_size(16 << 20)), 5000);
}

#[test]
fn a_chosen_memory_budget_caps_a_saved_memtable_size() {
    let machine = Machine::new();
    let open = |options: Options| options.open(DIR).expect("a store");
    open(machine.options()).save_settings(|it| it.memtable_size = Some(256 << 20)).expect("save");

    let memtable_size = |options| open(options).stats().memory.memtable_size;
    assert_eq!(memtable_size(machine.options()), 256 << 20);
    assert_eq!(memtable_size(machine.options().memory_size(32 << 20)), 8 << 20);
    assert_eq!(memtable_size(machine.options().memory_size(2 << 30)), 256 << 20);
}

#[test]
fn a_small_memory_budget_makes_smaller_sstables() {
    let db = Machine::new().options().memory_size(16 << 20).open(DIR).expect("a store");
    for number in 0..60 {
        put(&db, number * 7 % 60, 100_000);
    }
    db.compact_all().expect("compact");
    assert_eq!(db.tables().len(), 3);
}

#[test]
fn a_manual_compaction_applies_changed_settings_once() {
    let machine = Machine::new();
    let compact_with = |change: fn(&mut beachdb::Settings)| {
        machine.options().open(DIR).expect("a store").save_settings(change).expect("save");
        let db = machine.options().open(DIR).expect("a store");
        db.compact_all().expect("compact");
        let tables = db.tables();
        db.compact_all().expect("compact");
        assert_eq!(db.tables(), tables);
        tables
    };
    let db = machine.options().open(DIR).expect("a store");
    for number in 0..400 {
        put(&db, number, if number == 399 { 200_000 } else { 1000 });
    }
    drop(db);

    assert_eq!(compact_with(|_| {}).len(), 1);
    assert_eq!(compact_with(|it| it.table_size = Some(64 << 10)).len(), 6);
    assert!(compact_with(|it| it.bloom_bits = Some(0)).iter().all(|(_, it)| it.filter.size < 64));
    assert_eq!(compact_with(|it| it.table_size = None).len(), 1);
}
