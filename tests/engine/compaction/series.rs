//! Keys that arrive in ascending order are written once, whatever else the store holds.

use std::path::Path;
use std::sync::Arc;

use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::Vfs;
use beachdb::vfs::fault::{Fault, FaultError, FaultVfs, OpKind, Times};
use beachdb::vfs::sim::SimVfs;
use beachdb::{Db, Durability, Level, Options, Strategy, WriteBatch};

use super::lost_manifest::{crashes_during, repair_without_manifests};
use super::{Store, compact_all};
use crate::stores::history::{DIR, content_of, table_files};
use crate::support::by_tier;

/// Each flush has this many readings. They fill about half of the memtable.
const READINGS: u64 = 400;

fn options(disk: &SimVfs, runtime: &InlineRuntime) -> Options {
    let sizes = Options::new().memtable_size(128 << 10).table_size(32 << 10);
    sizes.vfs(Arc::new(disk.clone())).runtime(Arc::new(runtime.clone()))
}

fn store(strategy: Strategy) -> Store {
    let sim = SimVfs::new();
    let runtime = InlineRuntime::new(1);
    let db = options(&sim, &runtime).strategy(strategy).open(DIR).expect("a store");
    Store { sim, runtime, db }
}

/// Returns a value that compresses to about half.
fn value(number: u64) -> String {
    let word =
        |index: u64| format!("{:016x}", (3 * number + index).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    [word(0), word(1), word(2)].concat().repeat(2)
}

/// Writes one round of readings, and rewrites a key on each side of them.
fn write_readings(db: &Db, devices: u64, round: u64) {
    let mut batch = WriteBatch::new();
    for number in round * READINGS..(round + 1) * READINGS {
        batch
            .put(format!("reading:{:04}:{:08}", number % devices, number / devices), value(number));
        if number % 50 == 0 {
            batch.put("checkpoint", number.to_string()).put("total", number.to_string());
        }
    }
    db.write(batch, Durability::Sync).expect("a write");
}

/// Flushes after each round. Returns the SSTable bytes written for each byte that the store grew by.
fn copies_written(db: &Db, rounds: std::ops::Range<u64>, write: impl Fn(u64)) -> f64 {
    let written = || db.stats().lifetime.flushed_bytes + db.stats().lifetime.compacted_bytes_out;
    let written_before = written();
    let size_before = size(db);
    for round in rounds {
        write(round);
        db.flush().expect("a flush");
        db.wait_for_compactions().expect("the compactions");
    }
    (written() - written_before) as f64 / (size(db) - size_before) as f64
}

fn size(db: &Db) -> u64 {
    db.tables().iter().map(|(_, table)| table.size).sum()
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn series_between_rewritten_keys_are_written_once() {
    for strategy in [Strategy::Hybrid, Strategy::Leveled] {
        for devices in [1, 4] {
            let Store { db, .. } = store(strategy);
            // While a store is tiny, a merge with all of it is cheap enough.
            copies_written(&db, 0..24, |round| write_readings(&db, devices, round));
            let copies = copies_written(&db, 24..48, |round| write_readings(&db, devices, round));
            assert!(copies < 1.3, "{strategy:?} wrote {copies} copies for {devices} devices");

            // A get of a reading has only one SSTable to search.
            let key = b"reading:0000:00003000".to_vec();
            let mut tables = db.tables();
            tables.retain(|(_, table)| table.smallest.user <= key && key <= table.largest.user);
            assert_eq!(tables.len(), 1);
        }
    }
}

/// The store's own record of the last number lies between the two keyspaces.
#[test]
fn append_logs_in_two_keyspaces_are_written_once() -> beachdb::Result<()> {
    let Store { db, .. } = store(Strategy::Hybrid);
    let audit = db.open_keyspace("audit")?;
    let copies = copies_written(&db, 0..16, |round| {
        for number in round * 100..(round + 1) * 100 {
            db.append("log:", value(number)).expect("an append");
            audit.append("log:", value(number)).expect("an append");
        }
    });
    assert!(copies < 1.3, "{copies} copies");
    Ok(())
}

/// Another strategy leaves SSTables that span the growing ends, as older versions did.
#[test]
fn compactions_make_room_for_the_series_of_an_existing_store() -> beachdb::Result<()> {
    let Store { sim, runtime, db } = store(Strategy::SizeTiered);
    copies_written(&db, 0..8, |round| write_readings(&db, 4, round));
    compact_all(&db);
    db.close()?;

    let db = options(&sim, &runtime).open(DIR)?;
    copies_written(&db, 8..16, |round| write_readings(&db, 4, round));
    let copies = copies_written(&db, 16..32, |round| write_readings(&db, 4, round));
    assert!(copies < 1.3, "{copies} copies");
    Ok(())
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn many_series_do_not_multiply_the_sstables() {
    for devices in [16, 100, 1000] {
        let Store { db, .. } = store(Strategy::Hybrid);
        copies_written(&db, 0..30, |round| write_readings(&db, devices, round));
        let count = db.tables().len() as u64;
        // Each large series may have a few small SSTables that wait to be joined.
        let waiting = if devices == 16 { 8 * devices } else { 8 };
        assert!(count <= size(&db) / (16 << 10) + waiting, "{count} for {devices} devices");
    }
}

/// The SSTables of one flush do not overlap, so they must not count as a backlog.
#[test]
fn a_split_flush_is_one_run_also_after_a_change_of_strategy() -> beachdb::Result<()> {
    let Store { sim, db, .. } = store(Strategy::Hybrid);
    write_readings(&db, 16, 0);
    db.flush()?;
    assert!(db.tables().iter().filter(|(level, _)| *level == Level(0)).count() >= 16);
    assert_eq!(db.stats().debt_bytes, 0);

    let reopen =
        |strategy| options(&sim.kill(), &InlineRuntime::new(2)).strategy(strategy).open(DIR);
    assert_eq!(reopen(Strategy::Hybrid)?.stats().debt_bytes, 0);

    // Three more runs of a similar size are merged with all the parts.
    let tiered = reopen(Strategy::SizeTiered)?;
    assert_eq!(tiered.stats().debt_bytes, 0);
    copies_written(&tiered, 1..4, |round| write_readings(&tiered, 16, round));
    assert_eq!(tiered.tables().len(), 1);
    Ok(())
}

/// Otherwise each retry would use up more of a nearly full disk.
#[test]
fn a_split_flush_that_fails_between_its_renames_leaves_no_file() -> beachdb::Result<()> {
    let sim = SimVfs::new();
    let faulty = FaultVfs::over_sim(sim.clone());
    let db = options(&sim, &InlineRuntime::new(1)).vfs(Arc::new(faulty.clone())).open(DIR)?;
    write_readings(&db, 4, 0);
    faulty.add(Fault {
        op: OpKind::Rename,
        path_contains: ".sst".to_owned(),
        after: 2,
        times: Times::Always,
        error: FaultError::Eio,
    });

    assert!(db.flush().is_err());
    let names = sim.list(Path::new(DIR))?;
    assert!(!names.iter().any(|name| name.contains(".sst")), "{names:?}");
    Ok(())
}

/// One SSTable of a split flush has high sequence numbers, but not all the writes before them. A
/// repair must not take it as proof that the WAL is obsolete. The second crash interrupts the open
/// that removes such SSTables.
#[test]
fn a_repair_without_the_manifest_ignores_a_part_of_a_flush() -> beachdb::Result<()> {
    let Store { sim, db, .. } = store(Strategy::Hybrid);
    write_readings(&db, 2, 0);
    let expected = content_of(&db);
    let plan_count = by_tier(0, usize::MAX);
    let mut images = crashes_during(&sim, plan_count, || db.flush().expect("a flush"));

    let table_count = |disk: &SimVfs| table_files(disk).len();
    let is_named = |disk: &&SimVfs| {
        let names = disk.list(Path::new(DIR)).expect("the files");
        names.iter().filter(|name| name.ends_with(".sst")).count() == table_count(&sim)
    };
    assert!(table_count(&sim) > 1);
    let uncommitted = images.iter().find(is_named).expect("a crash before the edit").kill();
    images.extend(crashes_during(&uncommitted, plan_count, || {
        let db = options(&uncommitted, &InlineRuntime::new(2)).open(DIR).expect("a recovery");
        assert!(db.tables().is_empty());
    }));

    for disk in images {
        let repaired = repair_without_manifests(&disk)?;
        assert!(content_of(&repaired) == expected, "{:?}", disk.list(Path::new(DIR)));
    }
    Ok(())
}
