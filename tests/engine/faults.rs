//! Every file system call fails once, and then permanently, in every possible way.
//!
//! A failure is reported by the API call that hit it or, if it happened in the background, by the
//! next write. A rejected write leaves no trace, and an unknown outcome stops all writing. Reads
//! continue and are correct. The store is not marked as cleanly closed, and every acknowledged
//! write survives a kill.

mod compaction;
mod sweep;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use beachdb::runtime::Runtime;
use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::Vfs;
use beachdb::vfs::fault::{Fault, FaultError, FaultVfs, OpKind, Times};
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::{Db, Durability, Error, Result, SeqNo, WriteBatch};

use crate::stores::history::{DIR, Dice, content_of, errors_of, tiny};

fn fault(op: OpKind, path: &str, times: Times, error: FaultError) -> Fault {
    Fault { op, path_contains: path.to_owned(), after: 0, times, error }
}

/// A store on a simulated disk that fails on demand.
struct FaultyStore {
    sim: SimVfs,
    vfs: FaultVfs,
    runtime: InlineRuntime,
    db: Db,
}

impl FaultyStore {
    fn new() -> FaultyStore {
        let sim = SimVfs::new();
        let vfs = FaultVfs::over_sim(sim.clone());
        let runtime = InlineRuntime::new(1);
        let db = tiny(vfs.clone(), &runtime).open(DIR).expect("a store");
        FaultyStore { sim, vfs, runtime, db }
    }

    fn put(&self, key: &str, size: usize, durability: Durability) -> Result<SeqNo> {
        let mut batch = WriteBatch::new();
        batch.put(key, vec![b'v'; size]);
        self.db.write(batch, durability)
    }

    /// Returns the keys in the store, read with gets and with scans in both directions.
    fn keys(&self) -> Vec<String> {
        keys_of(&self.db)
    }

    /// Simulates a kill, and opens the store that it leaves.
    fn after_kill(self) -> (SimVfs, Db) {
        let left = self.sim.kill();
        drop(self.db);
        let db = tiny(left.clone(), &self.runtime).open(DIR).expect("what a kill left");
        (left, db)
    }
}

fn keys_of(db: &Db) -> Vec<String> {
    content_of(db).into_keys().map(|key| String::from_utf8(key).expect("text")).collect()
}

fn assert_poisoned<T: std::fmt::Debug>(result: Result<T>) {
    assert!(matches!(result, Err(Error::Poisoned(_))), "{result:?}");
}

/// A WAL append or sync fails once. That write fails and is invisible. All later writes fail with
/// `Poisoned`, although the disk works again, and the WAL gets no further I/O. Reads continue.
/// After reopening, every acknowledged write is present, and the write of unknown outcome is either
/// complete or absent.
#[test]
fn a_failed_append_or_sync_poisons_the_store() {
    for op in [OpKind::Write, OpKind::Sync] {
        for error in [FaultError::Eio, FaultError::Enospc, FaultError::Short] {
            if (op, error) == (OpKind::Write, FaultError::Enospc) {
                // This fault writes nothing and does not poison the store. The next test covers it.
                continue;
            }
            let store = FaultyStore::new();
            store.put("a", 10, Durability::Sync).expect("put");
            store.put("b", 10, Durability::Buffered).expect("put");
            store.vfs.add(fault(op, ".wal", Times::Once, error));
            let failed = store.put("c", 300, Durability::Sync).expect_err("the fault");
            assert!(matches!(failed, Error::Io { .. }), "{failed}");
            assert_eq!(store.vfs.injected(), 1);

            let calls = store.vfs.op_log();
            assert_poisoned(store.put("d", 10, Durability::Sync));
            assert_poisoned(store.put("d", 10, Durability::Buffered));
            assert_poisoned(store.put("d", 9000, Durability::Buffered));
            assert_poisoned(store.db.write(WriteBatch::new(), Durability::Buffered));
            assert_poisoned(store.db.sync());
            assert_poisoned(store.db.flush());
            store.runtime.run_until_idle();
            assert_eq!(store.keys(), ["a", "b"], "what failed is not seen, the rest is");
            assert_eq!(store.vfs.op_log(), calls, "nothing is written behind a failure");

            let lost = store.sim.crash(&CrashPlan::LOSE_ALL);
            let runtime = store.runtime.clone();
            let (_, db) = store.after_kill();
            assert!(!db.recovery().clean, "marked clean after {op:?} {error:?}");
            let keys = keys_of(&db);
            assert!(keys == ["a", "b"] || keys == ["a", "b", "c"], "{keys:?}");
            db.put("d", "works again").expect("put");

            let db = tiny(lost, &runtime).open(DIR).expect("what a power loss left");
            assert!(keys_of(&db).contains(&"a".to_owned()));
        }
    }
}

/// A file system may need new space even to overwrite the preallocated part of a WAL. If there is
/// no space, the write is rejected and leaves no trace. A sync still succeeds, although its mark
/// cannot be written. Once there is space, the same handle accepts writes again.
#[test]
fn a_wal_that_cannot_be_overwritten_refuses_the_write() {
    let store = FaultyStore::new();
    store.put("a", 10, Durability::Sync).expect("put");
    store.put("b", 10, Durability::Buffered).expect("put");
    store.vfs.add(fault(OpKind::Write, ".wal", Times::Always, FaultError::Enospc));
    for durability in [Durability::Sync, Durability::Buffered] {
        let refused = store.put("c", 10, durability).expect_err("no space");
        assert_eq!(refused.io_kind(), Some(ErrorKind::StorageFull), "{refused}");
        store.db.sync().expect("it needs no space");
        assert_eq!(store.keys(), ["a", "b"]);
    }
    let lost = store.sim.crash(&CrashPlan::LOSE_ALL);
    assert_eq!(keys_of(&tiny(lost, &store.runtime).open(DIR).expect("open")), ["a", "b"]);
    store.vfs.clear();
    assert_eq!(store.put("c", 10, Durability::Sync).expect("space"), SeqNo(3));
    let (_, db) = store.after_kill();
    assert_eq!(keys_of(&db), ["a", "b", "c"]);
}

/// A durable write costs one sync of the WAL and no other sync. A buffered write costs none, and
/// neither does reopening a closed store.
#[test]
fn a_durable_write_costs_one_sync() {
    let store = FaultyStore::new();
    let syncs = || {
        let calls = store.vfs.op_log();
        [OpKind::Sync, OpKind::SyncDir].map(|op| calls.get(&op).copied().unwrap_or_default())
    };
    let [files, dirs] = syncs();
    for n in 0..4 {
        store.put("a", 10, Durability::Sync).expect("put");
        store.put("b", 10, Durability::Buffered).expect("put");
        assert_eq!(syncs(), [files + n + 1, dirs]);
    }
    store.db.sync().expect("sync");
    assert_eq!(syncs(), [files + 5, dirs]);
    drop(store.db);
    let db = tiny(store.vfs.clone(), &store.runtime).open(DIR).expect("open");
    assert!(db.recovery().clean);
    assert_eq!(syncs(), [files + 5, dirs]);
}

/// Closing a poisoned store reports the failure. Neither closing nor dropping it marks the WAL as
/// closed.
#[test]
fn a_poisoned_store_is_never_marked_clean() {
    for close in [true, false] {
        let store = FaultyStore::new();
        store.put("a", 10, Durability::Sync).expect("put");
        store.vfs.add(fault(OpKind::Sync, ".wal", Times::Once, FaultError::Eio));
        store.put("b", 10, Durability::Sync).expect_err("the fault");
        if close {
            assert_poisoned(store.db.close());
        } else {
            drop(store.db);
        }
        let db = tiny(store.sim, &store.runtime).open(DIR).expect("open");
        assert!(!db.recovery().clean);
    }
}

/// An fsync failure is reported by `sync` and by `close`, as it is by a write.
#[test]
fn a_failed_sync_is_never_acknowledged() {
    let store = FaultyStore::new();
    store.put("a", 10, Durability::Buffered).expect("put");
    store.vfs.add(fault(OpKind::Sync, ".wal", Times::Once, FaultError::Eio));
    assert!(matches!(store.db.sync(), Err(Error::Io { .. })));
    assert_poisoned(store.db.sync());

    let store = FaultyStore::new();
    store.put("a", 10, Durability::Buffered).expect("put");
    store.vfs.add(fault(OpKind::Sync, ".wal", Times::Once, FaultError::Eio));
    let lost = store.sim.clone();
    assert!(matches!(store.db.close(), Err(Error::Io { .. })));
    let db = tiny(lost, &store.runtime).open(DIR).expect("open");
    assert!(!db.recovery().clean, "marked clean after a failed sync");
}

/// The WAL cannot grow because the disk is full. That write is rejected and leaves no trace, but
/// smaller writes that still fit succeed. Once there is space, the rejected write succeeds without
/// reopening.
#[test]
fn a_full_disk_refuses_the_write_that_does_not_fit() {
    for error in [FaultError::Enospc, FaultError::Short] {
        let store = FaultyStore::new();
        store.put("a", 10, Durability::Sync).expect("put");
        store.vfs.add(fault(OpKind::Allocate, ".wal", Times::Always, error));
        for _ in 0..3 {
            let refused = store.put("big", 9000, Durability::Sync).expect_err("no space");
            assert_eq!(refused.io_kind(), Some(ErrorKind::StorageFull), "{refused}");
            assert_eq!(store.keys(), ["a"]);
        }
        assert_eq!(store.put("b", 10, Durability::Sync).expect("it fits"), SeqNo(2));
        store.vfs.clear();
        assert_eq!(store.put("big", 9000, Durability::Sync).expect("space"), SeqNo(3));
        assert_eq!(store.keys(), ["a", "b", "big"]);
        let (_, db) = store.after_kill();
        assert_eq!(keys_of(&db), ["a", "b", "big"]);
    }
}

/// The WAL tries to grow to four times its size, which exceeds the free space, the quota or the
/// file size limit. It then requests only the space that the write needs, and the write succeeds.
#[test]
fn a_nearly_full_disk_takes_the_write_that_fits() {
    for kind in [ErrorKind::StorageFull, ErrorKind::QuotaExceeded, ErrorKind::FileTooLarge] {
        let (runtime, calls) = (InlineRuntime::new(1), Arc::new(AtomicU32::new(0)));
        let counted = Arc::clone(&calls);
        let vfs = FaultVfs::watched(Arc::new(SimVfs::new()), move |op, path, _| {
            // The first call preallocates the new WAL.
            let is_refused = op == OpKind::Allocate && counted.fetch_add(1, Ordering::Relaxed) == 1;
            if is_refused { Err(Error::io("extend", path, kind.into())) } else { Ok(()) }
        });
        let db = tiny(vfs, &runtime).open(DIR).expect("a store");
        db.put("big", [b'v'; 9000]).expect("it fits");
        assert_eq!((calls.load(Ordering::Relaxed), keys_of(&db)), (3, vec!["big".to_owned()]));
    }
}

/// A flush hits a full disk or an I/O error, at each kind of call that creates an SSTable. The next
/// write fails with that error. Reads continue, and the WAL is kept. Once the fault is gone, the
/// same memtable is flushed. The store is not marked as cleanly closed afterwards.
#[test]
fn a_failed_flush_is_reported_and_retried() {
    let places = [
        (OpKind::Create, ".sst"),
        (OpKind::Write, ".sst"),
        (OpKind::Sync, ".sst"),
        (OpKind::SyncDir, ""),
        (OpKind::Write, "MANIFEST"),
        (OpKind::Sync, "MANIFEST"),
    ];
    for (op, path) in places {
        for error in [FaultError::Eio, FaultError::Enospc, FaultError::Short] {
            let store = FaultyStore::new();
            let mut n = 0;
            while store.db.stats().immutable_memtables == 0 {
                store.put(&format!("key{n}"), 300, Durability::Sync).expect("put");
                n += 1;
            }
            let keys = store.keys();
            let wals = store.db.stats().logs;
            store.vfs.add(fault(op, path, Times::Always, error));
            store.runtime.run_until_idle();
            assert!(store.vfs.injected() > 0, "{op:?} {path}");
            let stats = store.db.stats();
            assert_eq!((stats.background_errors, stats.flushes), (1, 0), "{op:?} {path}");
            assert!(stats.background_error.is_some());
            assert_eq!(stats.logs, wals, "the inputs stay");
            assert_eq!(store.keys(), keys, "reads go on");

            let reported = store.put("new", 10, Durability::Sync).expect_err("the fault");
            assert!(matches!(reported, Error::Io { .. }), "{reported}");
            assert!(store.db.stats().background_error.is_none(), "reported once");
            assert_eq!(store.keys(), keys, "a refused write leaves nothing");
            assert!(matches!(store.db.flush(), Err(Error::Io { .. })));
            store.vfs.clear();
            while store.db.flush().is_err() {}
            let stats = store.db.stats();
            assert_eq!(stats.immutable_memtables, 0);
            assert!(stats.flushes >= 1 && !store.db.tables().is_empty());
            assert_eq!(store.keys(), keys);
            store.put("new", 10, Durability::Sync).expect("put");
            let sim = store.sim.clone();
            store.db.close().expect("close");
            let db = tiny(sim, &store.runtime).open(DIR).expect("open");
            assert!(!db.recovery().clean, "clean after a failed flush");
            assert_eq!(keys_of(&db).len(), keys.len() + 1);
        }
    }
}

/// The disk is full during a flush, and later there is space. With no writes and no waiting
/// callers, the store retries by itself, infrequently, and still reports the failure.
#[test]
fn a_failed_flush_is_retried_without_further_writes() {
    let store = FaultyStore::new();
    while store.db.stats().immutable_memtables == 0 {
        store.put("key", 300, Durability::Sync).expect("put");
    }
    store.vfs.add(fault(OpKind::Create, ".sst", Times::Always, FaultError::Eio));
    store.runtime.run_until_idle();
    assert_eq!(store.db.stats().background_errors, 1);
    for _ in 0..600 {
        store.runtime.sleep_us(100_000);
        store.runtime.run_until_idle();
    }
    let errors = store.db.stats().background_errors;
    assert!((5..12).contains(&errors), "{errors} failures in a minute");
    store.vfs.clear();
    store.runtime.sleep_us(60_000_000);
    store.runtime.run_until_idle();
    let stats = store.db.stats();
    assert_eq!((stats.immutable_memtables, stats.flushes), (0, 1));
    assert_eq!(stats.background_errors, errors);
    assert!(stats.background_error.is_some(), "it is still to be reported");
    assert!(matches!(store.put("key", 1, Durability::Sync), Err(Error::Io { .. })));
    store.put("key", 1, Durability::Sync).expect("it is reported once");
}

/// A range delete that hides most of the memtable makes the store flush by itself. If the next WAL
/// cannot be created for that flush, the next write reports the error.
#[test]
fn a_flush_that_the_store_cannot_begin_is_reported() {
    let store = FaultyStore::new();
    let mut batch = WriteBatch::new();
    batch.put("key", vec![b'v'; 2 << 20]).delete_range("a".."z");
    store.db.write(batch, Durability::Sync).expect("write");
    store.runtime.run_until_idle();
    store.vfs.add(fault(OpKind::Write, ".wal", Times::Once, FaultError::Eio));

    // The deleted value is kept for ten minutes, so that the delete can be undone.
    store.runtime.sleep_us(700_000_000);
    store.runtime.run_until_idle();

    assert_eq!((store.vfs.injected(), store.db.stats().background_errors), (1, 1));
    assert!(matches!(store.put("key", 1, Durability::Sync), Err(Error::Io { .. })));
    store.put("key", 1, Durability::Sync).expect("it is reported once");
}

/// A new WAL may use the reserve once the running jobs have ended. The check for garbage that asks for
/// the WAL must not count as such a job, or it would wait for itself while it blocks all writers.
#[test]
fn a_flush_that_the_store_begins_on_a_full_disk_uses_the_reserve() {
    let store = FaultyStore::new();
    let mut batch = WriteBatch::new();
    batch.put("key", vec![b'v'; 2 << 20]).delete_range("a".."z");
    store.db.write(batch, Durability::Sync).expect("write");
    store.runtime.run_until_idle();
    // The simulated disk has no capacity, so the store creates no reserve by itself.
    store.sim.create(&Path::new(DIR).join("RESERVE")).expect("a reserve");
    store.vfs.add(fault(OpKind::Write, ".wal", Times::Once, FaultError::Enospc));

    // The deleted value is kept for ten minutes, so that the delete can be undone.
    store.runtime.sleep_us(700_000_000);
    while store.vfs.injected() == 0 {
        assert!(store.runtime.step_one(0), "the store began no flush");
    }

    assert_eq!(store.db.stats().immutable_memtables, 1);
}

/// A delete during one attempt to free space needs a second attempt. An open store pauses for 100 ms
/// between them, which are 100 ticks of the simulated clock.
#[test]
fn closing_on_a_full_disk_does_not_pause_between_attempts_to_free_space() {
    let store = FaultyStore::new();
    while store.db.stats().immutable_memtables == 0 {
        store.put("key", 300, Durability::Sync).expect("put");
    }
    store.vfs.add(fault(OpKind::Write, ".sst", Times::Once, FaultError::Enospc));
    while store.vfs.injected() == 0 {
        assert!(store.runtime.step_one(0), "the store began no flush");
    }
    assert!(store.runtime.step_one(0), "the store began no attempt to free space");
    store.db.delete("key").expect("delete");

    let began = store.runtime.now_ms();
    drop(store.db);

    let ticks = store.runtime.now_ms() - began;
    assert!(ticks < 100, "{ticks} ticks");
}

/// The store forgets that a job lacked space once a retry has succeeded, but never that an fsync failed.
#[test]
fn a_failed_fsync_on_a_full_disk_is_reported_after_a_successful_retry() {
    for (op, is_reported) in [(OpKind::Write, false), (OpKind::Sync, true)] {
        let store = FaultyStore::new();
        while store.db.stats().immutable_memtables == 0 {
            store.put("key", 300, Durability::Sync).expect("put");
        }
        store.vfs.add(fault(op, ".sst", Times::Once, FaultError::Enospc));

        store.runtime.run_until_idle();
        store.runtime.sleep_us(1_000_000);
        store.runtime.run_until_idle();

        assert_eq!((store.vfs.injected(), store.db.stats().flushes), (1, 1), "{op:?}");
        assert_eq!(store.put("key", 1, Durability::Sync).is_err(), is_reported, "{op:?}");
    }
}

/// A failed fsync discards the dirty pages, and a later fsync on another handle succeeds without
/// them. So a store that is reopened without a reboot has data that is readable but may never
/// become durable. Writes that it acknowledges from then on must still survive a power failure.
#[test]
fn data_that_a_failed_sync_dropped_is_not_relied_on() {
    for path in [".wal", "MANIFEST"] {
        let store = FaultyStore::new();
        store.put("a", 10, Durability::Sync).expect("put");
        store.vfs.add(fault(OpKind::Sync, path, Times::Once, FaultError::Eio));
        let failed = store.put("b", 300, Durability::Sync).is_err();
        store.db.flush().expect_err("the fault, or that it was poisoned by it");
        assert!(failed || path == "MANIFEST");
        drop(store.db);
        for round in 0..2 {
            let db = tiny(store.vfs.clone(), &store.runtime).open(DIR).expect("open");
            assert_eq!(db.recovery().clean, round == 1);
            let before = keys_of(&db);
            db.put("c", "durable").expect("put");
            let lost = store.sim.crash(&CrashPlan::LOSE_ALL);
            let again = tiny(lost, &store.runtime).open(DIR).expect("what a power loss left");
            assert!(before.iter().all(|key| again.get(key).expect("get").is_some()), "{before:?}");
            assert!(again.get("c").expect("get").is_some());
        }
    }
}

/// A failed fsync discards dirty pages, and nothing on disk shows the failure. The previous handle
/// closed the WAL with buffered records, and the handle whose sync failed wrote nothing. A later
/// sync must still make these records durable.
#[test]
fn buffered_records_that_a_failed_sync_dropped_are_not_relied_on() {
    let store = FaultyStore::new();
    store.put("a", 10, Durability::Buffered).expect("put");
    drop(store.db);
    let open = || tiny(store.vfs.clone(), &store.runtime).open(DIR).expect("open");
    let db = open();
    store.vfs.add(fault(OpKind::Sync, ".wal", Times::Once, FaultError::Eio));
    db.sync().expect_err("the fault");
    drop(db);
    let db = open();
    db.sync().expect("sync");
    let lost = store.sim.crash(&CrashPlan::LOSE_ALL);
    let again = tiny(lost, &store.runtime).open(DIR).expect("what a power loss left");
    assert_eq!(keys_of(&again), ["a"], "synced");
}

/// A failed read is reported as an error, during opening and afterwards. It is never treated as an
/// absent key, the end of a scan or the end of a WAL. Once reads work again, so does the store.
#[test]
fn a_failed_read_is_never_treated_as_the_end_of_the_data() {
    let store = FaultyStore::new();
    for n in 0..30 {
        store.put(&format!("key{n:02}"), 200, Durability::Sync).expect("put");
        store.runtime.run_until_idle();
    }
    let content = content_of(&store.db);
    assert!(store.db.stats().flushes >= 3);

    let left = store.sim.kill();
    drop(store.db);

    let (mut refused, mut failed) = (0, 0);
    for op in [OpKind::Read, OpKind::Open, OpKind::List] {
        for times in [Times::Once, Times::Always] {
            for after in 0.. {
                let vfs = FaultVfs::over_sim(left.kill());
                vfs.add(Fault { after, ..fault(op, "", times, FaultError::Eio) });
                match tiny(vfs.clone(), &store.runtime).open(Path::new(DIR)) {
                    Err(error) => {
                        assert!(matches!(error, Error::Io { .. }), "{op:?} {after}: {error}");
                        refused += 1;
                    }
                    Ok(db) => {
                        let errors = errors_of(&db, &content, &[]).expect("what was written");
                        assert!(errors.iter().all(|error| matches!(error, Error::Io { .. })));
                        failed += errors.len();
                        vfs.clear();
                        assert_eq!(content_of(&db), content, "{op:?} {after}");
                    }
                }

                if vfs.injected() == 0 {
                    break;
                }
            }
        }
    }

    println!("{refused} openings and {failed} reads failed");
    assert!(refused > 20 && failed > 20);
}

/// One block in the middle of an SSTable is unreadable. A forward scan returns every pair before
/// that block, and only then the error. A reverse scan withholds the last readable pair, since a
/// newer version of its key could be in the unreadable block.
#[test]
fn the_pair_before_an_unreadable_one_is_read() {
    let (sim, runtime) = (SimVfs::new(), InlineRuntime::new(1));
    let open = || tiny(sim.clone(), &runtime).memtable_size(1 << 20).open(DIR).expect("a store");
    let (db, mut dice) = (open(), Dice::new(3, 0));
    for n in 0..200 {
        let value: String = (0..20).map(|_| format!("{:08x}", dice.below(1 << 32))).collect();
        db.put(format!("key{n:03}"), value).expect("put");
    }
    db.flush().expect("flush");
    db.close().expect("close");
    let is_table = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "sst");
    let table = sim.dump().into_keys().find(is_table).expect("a table");
    sim.corrupt(&table, |bytes| *bytes.get_mut(9000).expect("three blocks") ^= 1).expect("a file");
    let db = open();
    let is_read = |n: &usize| db.get(format!("key{n:03}")).is_ok();
    let before = (0..200).take_while(is_read).count();
    let behind = (0..200).rev().take_while(is_read).count();
    assert!(before > 10 && behind > 10 && before + behind < 200, "{before} {behind}");
    assert_eq!(db.iter().take_while(Result::is_ok).count(), before);
    assert_eq!(db.iter().rev().take_while(Result::is_ok).count(), behind - 1);
}
