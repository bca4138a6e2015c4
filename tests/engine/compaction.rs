//! Tests compaction from the user's point of view: which data it keeps, how much space it frees,
//! and when files are deleted.

mod corruption;
mod garbage;
mod lives;
pub(super) mod lost_manifest;
mod machine;
mod series;
mod small_tables;
mod space;
mod tombstones;
mod undo;
mod upkeep;

use std::collections::BTreeSet;
use std::path::Path;

use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::sim::SimVfs;
use beachdb::vfs::{Access, Vfs};
use beachdb::{Db, Durability, Options, Strategy, WriteBatch};

use crate::stores::history::{
    Content, DIR, TINY, Thresholds, content_of, content_of_snapshot, live_tables, table_files,
};
use crate::support::by_tier;

/// All keys.
const ALL: std::ops::RangeFull = ..;

fn compact_all(db: &Db) {
    db.compact::<&[u8], _>(ALL).expect("compact");
}

/// Returns the number of entries in all SSTables, including older versions and tombstones.
fn entries(db: &Db) -> u64 {
    db.stats().levels.iter().map(|level| level.entries).sum()
}

/// Writes the keys with these numbers (`key000` and so on) in one batch. Deletes them if `value` is
/// `None`.
fn write(db: &Db, numbers: impl IntoIterator<Item = u32>, value: Option<&str>) {
    let mut batch = WriteBatch::new();
    for n in numbers {
        let key = format!("key{n:03}");
        match value {
            Some(value) => batch.put(key, value),
            None => batch.delete(key),
        };
    }
    db.write(batch, Durability::Buffered).expect("write");
}

/// A store whose background jobs run only when the test drives its runtime.
struct Store {
    sim: SimVfs,
    runtime: InlineRuntime,
    db: Db,
}

impl Store {
    fn new(shape: Thresholds) -> Store {
        Store::with(shape, |options| options)
    }

    fn with(shape: Thresholds, set: impl FnOnce(Options) -> Options) -> Store {
        let (sim, runtime) = (SimVfs::new(), InlineRuntime::new(1));
        let db = set(shape.on(sim.clone(), &runtime)).open(DIR).expect("a store");
        Store { sim, runtime, db }
    }

    /// Runs all pending jobs, and returns the numbers of the SSTable files that are not live.
    fn obsolete_files(&self) -> BTreeSet<u64> {
        self.runtime.run_until_idle();
        table_files(&self.sim).difference(&live_tables(&self.db)).copied().collect()
    }
}

fn trees() -> impl Iterator<Item = Thresholds> {
    let shape = |strategy| {
        move |table_size| Thresholds { strategy, table_size, memtable_size: 1 << 20, ..TINY }
    };
    (0..3).flat_map(move |strategy| [1, 2000, 32 << 20].map(shape(strategy)))
}

/// Takes four snapshots, then overwrites or deletes every key, and runs full and partial
/// compactions repeatedly. Each snapshot still reads exactly its own state. Once a snapshot is
/// dropped, compaction frees the versions that only it could see. In the end there is one entry per
/// key.
#[test]
fn a_snapshot_reads_its_state_through_compactions_of_everything() {
    for tree in trees().step_by(by_tier(4, 1)) {
        let store = Store::new(tree);
        let db = &store.db;

        let mut held = Vec::new();
        for (n, value) in ["one", "two", "three", "four"].into_iter().enumerate() {
            write(db, (0..60).filter(|key| key % (n as u32 + 1) == 0), Some(value));
            write(db, (n as u32 * 10)..(n as u32 * 10 + 5), None);
            held.push((db.snapshot(), content_of(db)));
            db.compact(format!("key{:03}", n * 10)..).expect("compact");
        }

        write(db, 0..60, Some("last"));
        write(db, 20..40, None);
        let last = content_of(db);

        let mut before = u64::MAX;
        while !held.is_empty() {
            compact_all(db);
            db.compact("key010".."key030").expect("compact");
            for (snapshot, content) in &held {
                assert_eq!(&content_of_snapshot(snapshot), content, "{tree:?}");
            }
            assert_eq!(content_of(db), last, "{tree:?}");
            assert!(entries(db) < before, "{} entries, {before} before: {tree:?}", entries(db));
            before = entries(db);

            held.remove(0);
            // SSTables that a snapshot does not see completely are compacted again only together
            // with overlapping data, so write some.
            write(db, 0..20, Some("last"));
            write(db, 40..60, Some("last"));
            write(db, 20..40, None);
        }

        compact_all(db);
        assert_eq!(content_of(db), last);
        assert_eq!(entries(db), 40, "{tree:?}");
        assert!(db.stats().dropped_shadowed > 0 && db.stats().dropped_tombstones > 0);
    }
}

/// An iterator, a snapshot's iterator and a read-only handle keep using SSTables that a compaction
/// has replaced. The files stay until the last iterator is dropped, and are then deleted.
#[test]
fn obsolete_tables_are_deleted_after_their_last_reader() {
    for tree in trees() {
        let store = Store::new(tree);
        let db = &store.db;
        write(db, 0..50, Some("old"));
        db.flush().expect("flush");
        write(db, 25..75, Some("new"));
        db.flush().expect("flush");
        let content = content_of(db);
        let inputs = live_tables(db);

        let mut iter = db.iter();
        let first = iter.next().expect("a pair").expect("a pair");
        let snapshot = db.snapshot();
        let later = snapshot.iter();
        drop(snapshot);
        let reader = tree.on(store.sim.clone(), &store.runtime).open_read_only(DIR);
        let reader = reader.expect("a reader");

        write(db, 0..75, None);
        compact_all(db);
        assert!(db.stats().compactions > 0 && content_of(db).is_empty());
        assert_eq!(store.obsolete_files(), inputs, "{tree:?}");

        let pairs = std::iter::once(first).chain(iter.map(|item| item.expect("a pair")));
        assert_eq!(pairs.map(|(key, value)| (key, value.to_vec())).collect::<Content>(), content);
        assert_eq!(store.obsolete_files(), inputs, "the other iterator still reads: {tree:?}");
        assert_eq!(later.rev().count(), content.len());
        assert_eq!(store.obsolete_files(), BTreeSet::new(), "{tree:?}");

        // A read-only handle acts like another process: it keeps the files open, but does not
        // prevent their deletion.
        assert_eq!(content_of(&reader), content);
        reader.refresh().expect("refresh");
        assert!(content_of(&reader).is_empty());
    }
}

/// After everything is deleted and compacted, no entry and no file is left, in any order of the workers.
#[test]
fn deleting_and_compacting_everything_leaves_no_tables() {
    for tree in trees() {
        let store = Store::new(tree);
        for round in 0..3 {
            write(&store.db, round * 10..round * 10 + 30, Some("value"));
            store.db.flush().expect("flush");
        }
        write(&store.db, 0..50, None);
        compact_all(&store.db);
        assert_eq!((entries(&store.db), live_tables(&store.db).len()), (0, 0), "{tree:?}");
        assert_eq!(store.obsolete_files(), BTreeSet::new());
    }
}

/// An SSTable that overlaps nothing below it moves down by a trivial move, and keeps its file and
/// number.
#[test]
fn a_table_without_overlap_is_moved_not_rewritten() {
    let tree = Thresholds { memtable_size: 1 << 20, ..TINY };
    let store = Store::new(tree);
    // This value compresses so well that rewriting the SSTable would gain nothing.
    let value = "v".repeat(500);
    for round in 0..3 {
        write(&store.db, round * 50..round * 50 + 50, Some(&value));
        store.db.flush().expect("flush");
    }
    let before = live_tables(&store.db);
    store.runtime.run_until_idle();
    let stats = store.db.stats();
    assert_eq!((stats.moves, stats.compactions), (3, 0), "{stats:?}");
    assert_eq!(live_tables(&store.db), before);
    assert!(stats.levels[0].tables == 0 && stats.levels[6].tables == 3);
    assert_eq!(store.obsolete_files(), BTreeSet::new());
    assert_eq!(content_of(&store.db).len(), 150);
}

/// Above its size limit, a FIFO store drops its oldest SSTables completely and keeps the newest.
#[test]
fn fifo_drops_the_oldest_tables_first() {
    let strategy = Strategy::Fifo { size_max: 20_000 };
    let shape = Thresholds { memtable_size: 1, ..TINY };
    let store = Store::with(shape, |options| options.strategy(strategy));
    for n in 0..100 {
        write(&store.db, [n], Some(&"v".repeat(1000)));
        store.runtime.run_until_idle();
    }
    store.db.flush().expect("flush");
    store.db.wait_for_compactions().expect("wait");
    let bytes: u64 = store.db.stats().levels.iter().map(|level| level.bytes).sum();
    assert!(bytes <= 20_000, "{bytes} bytes");
    let keys: Vec<_> = content_of(&store.db).into_keys().collect();
    let kept = keys.len() as u32;
    assert!((10..60).contains(&kept), "{kept} kept");
    let newest: Vec<_> = (100 - kept..100).map(|n| format!("key{n:03}").into_bytes()).collect();
    assert_eq!(keys, newest);
    assert_eq!(store.obsolete_files(), BTreeSet::new());
}

/// A compaction moves a tombstone to the bottom level while a newer SSTable with the same key stays
/// in L0. The newer SSTable is no reason to keep the tombstone. So the tombstone is dropped, and a
/// manual compaction of its range terminates.
#[test]
fn a_newer_table_above_keeps_no_tombstone_alive() {
    let store = Store::new(Thresholds { memtable_size: 1, ..TINY });
    let db = &store.db;
    write(db, [0, 5], None);
    write(db, [0], None);
    write(db, [5], None);
    let mut batch = WriteBatch::new();
    batch.put("key000", "value").delete("key003");
    db.write(batch, Durability::Buffered).expect("write");
    db.flush().expect("flush");
    db.compact("key000".."key001").expect("compact");
    let levels = db.stats().levels;
    assert_eq!((levels[0].tables, levels[0].tombstones), (1, 1), "the newer one stays");
    assert_eq!((levels[6].entries, levels[6].tombstones), (1, 0));
    assert!(db.stats().compactions <= 2, "{} merges", db.stats().compactions);
    assert_eq!(content_of(db).len(), 1);
}

/// Interleaves flushes with the steps of a compaction, in every order of the two workers over
/// twelve steps. No order loses a write.
#[test]
fn tables_flushed_during_a_compaction_stay_above_its_output() {
    for order in (0..1u32 << 12).step_by(by_tier(173, 1)) {
        let tree = Thresholds { memtable_size: 1, table_size: 1, ..TINY };
        let store = Store::new(tree);
        let mut due = Content::new();
        for step in 0..12 {
            let key = format!("key{:03}", step % 3);
            let value = format!("{step}");
            write(&store.db, [step % 3], Some(&value));
            due.insert(key.into_bytes(), value.into_bytes());
            store.runtime.step_one((order >> step & 1) as usize);
            if order >> step & 3 == 3 {
                store.runtime.step_one(1);
            }
        }
        assert_eq!(content_of(&store.db), due, "order {order:b}");
        store.db.wait_for_compactions().expect("wait");
        assert_eq!(content_of(&store.db), due, "order {order:b}");
    }
}

/// The store opens with a thousand SSTables that are due for compaction, and gets no further
/// writes. The sync marks of all these jobs must fit in the preallocated WAL, because on a full
/// disk it could not grow.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_marks_of_many_jobs_fit_in_the_preallocated_wal() {
    let (sim, runtime) = (SimVfs::new(), InlineRuntime::new(1));
    let open = |strategy| {
        let shape = Thresholds { table_size: 1, memtable_size: 1 << 20, ..TINY };
        shape.on(sim.clone(), &runtime).strategy(strategy).open(DIR).expect("a store")
    };

    let db = open(Strategy::Fifo { size_max: u64::MAX });
    for n in 0..1000 {
        write(&db, [n % 10, 100 + n % 7], Some("value"));
        db.flush().expect("flush");
    }
    db.close().expect("close");

    let db = open(Strategy::Hybrid);
    db.delete("key000").expect("delete");
    let before = db.stats();
    db.wait_for_compactions().expect("settled");
    let after = db.stats();
    let jobs = after.compactions + after.moves - before.compactions - before.moves;
    assert!(jobs > 100, "{jobs} jobs");

    let wal = sim.list(Path::new(DIR)).expect("names").into_iter().find(|it| it.ends_with(".wal"));
    let path = Path::new(DIR).join(wal.expect("a log"));
    let size = sim.open(&path, Access::Read).and_then(|file| file.size()).expect("its size");
    assert_eq!(Some(size), after.logs.map(|(_, bytes)| bytes));

    db.close().expect("close");
    let size = sim.open(&path, Access::Read).and_then(|file| file.size()).expect("its size");
    assert_eq!(Some(size), after.logs.map(|(_, bytes)| bytes), "the closes had no room");
}

/// During writes, the upper levels may hold a quarter as many bytes as the bottom level. A pause merges
/// nothing, because a slow writer would pay for that. `wait_for_compactions` leaves only a tenth.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_wait_for_compactions_merges_more_than_a_pause() {
    use beachdb::runtime::Runtime;
    let store = Store::with(TINY, |it| it.memtable_size(16 << 10).table_size(32 << 10));
    let (mut dice, db) = (beachdb::runtime::random::SplitMix64::new(1), &store.db);

    let above = || {
        store.runtime.run_until_idle();
        let bytes = |is_bottom| {
            let tables = db.tables().into_iter().filter(|it| (it.0.0 == 6) == is_bottom);
            tables.map(|it| it.1.size).sum::<u64>() as f64
        };
        bytes(false) / bytes(true)
    };

    for round in 0.. {
        let mut batch = WriteBatch::new();
        for _ in 0..60 {
            batch.put(
                dice.next_u64().to_be_bytes(),
                [(); 12].map(|()| dice.next_u64().to_be_bytes()).concat(),
            );
        }
        db.write(batch, Durability::Buffered).expect("written");
        db.flush().expect("flushed");

        if above() > 0.2 && round > 200 {
            break;
        }
        assert!(round < 500, "it is merged as if it were at rest");
    }

    store.runtime.sleep_us(61_000_000);
    assert!(above() > 0.2, "{}", above());

    db.wait_for_compactions().expect("no failure");
    assert!(above() < 0.11, "{}", above());
}

/// FIFO merges nothing, so it builds the backlog that a fast writer would. If the newest four runs were
/// merged, the oldest one would lie below a larger run, and never find similar neighbours again.
#[test]
fn a_size_tiered_backlog_strands_no_run() -> beachdb::Result<()> {
    use beachdb::{Options, Strategy};

    let dir = tempfile::tempdir().expect("a directory");
    let db = Options::new().strategy(Strategy::Fifo { size_max: u64::MAX }).open(dir.path())?;
    for round in 0..5 {
        db.put(format!("key{round}"), "value")?;
        db.flush()?;
    }
    db.close()?;

    let db = Options::new().strategy(Strategy::SizeTiered).open(dir.path())?;
    db.wait_for_compactions()?;
    let newest_first: Vec<u64> = db.tables().iter().map(|(_, table)| table.entries).collect();
    assert_eq!(newest_first, [5]);
    Ok(())
}

/// Nearly every SSTable here is garbage. A job for each of them could not keep up with the flushes.
#[test]
fn a_backlog_in_l0_is_merged_before_its_garbage_is_reclaimed() {
    let sizes = |options: Options| options.memtable_size(1 << 20).table_size(64 << 10);
    let Store { db, .. } = Store::with(TINY, |options| sizes(options).strategy(Strategy::Hybrid));
    for round in 0..200 {
        write(&db, 0..30, Some(&format!("{round:0100}")));
        db.flush().expect("flush");
    }
    assert_eq!(db.tables().len(), 200);

    db.wait_for_compactions().expect("wait");
    let jobs = db.stats().lifetime.compactions;
    assert!(jobs < 60, "{jobs} jobs");
}
