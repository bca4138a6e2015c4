//! Tests with real threads: group commit, batch atomicity, readers during flushes, and a failed
//! sync that affects many writers.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Barrier};
use std::thread;

use parking_lot::Mutex;

use beachdb::runtime::Runtime;
use beachdb::runtime::threads::ThreadRuntime;
use beachdb::vfs::fault::{Fault, FaultError, FaultVfs, OpKind, Times};
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::{Db, Durability, Error, Options, Snapshot, WriteBatch};

use crate::stores::history::DIR;
use crate::support::by_tier;

const WRITERS: u64 = 8;

/// The keys that every batch of a writer sets to the same number.
const KEYS: [&str; 5] = ["k/1", "k/2", "k/3", "k/4", "k/5"];

/// A disk with slow syncs, so that other writers queue up.
fn slow_syncs() -> SimVfs {
    let sim = SimVfs::new();
    let (syncs, last) = (AtomicU64::new(0), AtomicU64::new(u64::MAX));
    sim.set_observer(Box::new(move |count, _| {
        // Before a sync, the observer is called again with the count of the previous operation.
        if last.swap(count, Ordering::Relaxed) == count {
            syncs.fetch_add(1, Ordering::Relaxed);
            for _ in 0..50 {
                thread::yield_now();
            }
        }
    }));
    sim
}

fn put(db: &Db, key: &str, value: &str, durability: Durability) -> beachdb::Result<u64> {
    let mut batch = WriteBatch::new();
    batch.put(key, value);
    db.write(batch, durability).map(|seqno| seqno.0)
}

/// Eight threads make durable writes at once. The sequence numbers are unique, have no gaps, and
/// ascend within each thread. Every write is present, and the writers share syncs.
#[test]
fn writers_that_wait_share_a_sync() {
    let sim = slow_syncs();
    let db = Options::new().vfs(Arc::new(sim.clone())).open(DIR).expect("a store");

    let begin = Barrier::new(WRITERS as usize);
    let write = |writer: u64| {
        begin.wait();
        let numbers: Vec<u64> = (0..100)
            .map(|n| put(&db, &format!("{writer}/{n}"), "v", Durability::Sync).expect("put"))
            .collect();
        assert!(numbers.is_sorted(), "a writer's own writes are in its order");
        numbers
    };

    let mut numbers: Vec<u64> = thread::scope(|scope| {
        let writers: Vec<_> = (0..WRITERS).map(|w| scope.spawn(move || write(w))).collect();
        writers.into_iter().flat_map(|writer| writer.join().expect("a writer")).collect()
    });
    numbers.sort_unstable();
    assert!(numbers.into_iter().eq(1..=WRITERS * 100));

    let stats = db.stats();
    assert!(stats.syncs < stats.writes / 2, "{} syncs, {} writes", stats.syncs, stats.writes);
    assert_eq!(db.iter().count(), 800);

    sim.clear_observer();
    let lost = sim.crash(&CrashPlan::LOSE_ALL);
    let db = Options::new().vfs(Arc::new(lost)).open(DIR).expect("what a power loss left");
    assert_eq!(db.iter().count(), 800);
}

/// Returns the number that a snapshot shows under all keys, and asserts that `multi_get` and both
/// scan directions agree.
fn read_number(snapshot: &Snapshot) -> u64 {
    let number =
        |value: &[u8]| -> u64 { String::from_utf8_lossy(value).trim().parse().expect("a number") };
    let values = snapshot.multi_get(KEYS).expect("reads");
    let first = number(values[0].as_ref().expect("a value"));
    assert!(values.iter().all(|value| number(value.as_ref().expect("a value")) == first));
    for backwards in [false, true] {
        let iter = snapshot.prefix("k/");
        let items: Vec<_> = if backwards { iter.rev().collect() } else { iter.collect() };
        assert_eq!(items.len(), KEYS.len());
        for item in items {
            assert_eq!(number(&item.expect("a pair").1), first, "a torn batch");
        }
    }
    first
}

fn write_number(db: &Db, number: u64, durability: Durability) -> u64 {
    let mut batch = WriteBatch::new();
    for key in KEYS {
        batch.put(key, format!("{number:200}"));
    }
    db.write(batch, durability).expect("write").0
}

/// Each batch sets five keys to the same number. Some batches are synced and some are buffered,
/// while memtables fill up and are flushed. Readers see the same number under all five keys,
/// through snapshots, iterators and `multi_get`. A writer sees its own write, and never an older
/// state afterwards.
#[test]
fn batches_are_atomic_for_every_reader() {
    let count: u64 = by_tier(80, 400);
    let dir = tempfile::tempdir().expect("a directory");
    let db = Options::new()
        .memtable_size(40_000)
        .log_size(16_384)
        .cache_size(100_000)
        .open(dir.path().join("sand"))
        .expect("a store");
    write_number(&db, 0, Durability::Buffered);

    let done = AtomicBool::new(false);
    let looks = AtomicU64::new(0);
    thread::scope(|scope| {
        let writers: Vec<_> = (0..4)
            .map(|writer| {
                let (db, looks) = (&db, &looks);
                scope.spawn(move || {
                    for n in 0..count {
                        if n % 100 == 50 {
                            wait_for_increase(looks);
                        }

                        let synced = n % 40 == writer;
                        let durability =
                            if synced { Durability::Sync } else { Durability::Buffered };
                        let seqno = write_number(db, n * 4 + writer, durability);
                        let snapshot = db.snapshot();
                        assert!(snapshot.seqno().0 >= seqno, "its own write is not seen");

                        put(db, &format!("own/{writer}"), &n.to_string(), Durability::Buffered)
                            .expect("put");
                        let own = db.get(format!("own/{writer}")).expect("get").expect("a value");
                        assert_eq!(own.as_ref(), n.to_string().as_bytes());
                    }
                })
            })
            .collect();

        for _ in 0..3 {
            scope.spawn(|| {
                let mut last = 0;
                let mut held = Vec::new();
                while !done.load(Ordering::Acquire) {
                    let snapshot = db.snapshot();
                    assert!(snapshot.seqno().0 >= last, "the store went back");
                    last = snapshot.seqno().0;
                    let number = read_number(&snapshot);
                    assert_eq!(read_number(&snapshot), number, "a snapshot moved");
                    looks.fetch_add(1, Ordering::Relaxed);

                    held.push((snapshot, number));
                    if held.len() > 8 {
                        let (oldest, number) = held.remove(0);
                        assert_eq!(read_number(&oldest), number, "a held snapshot moved");
                    }
                }
            });
        }

        let results: Vec<_> = writers.into_iter().map(thread::ScopedJoinHandle::join).collect();
        done.store(true, Ordering::Release);
        assert!(results.iter().all(Result::is_ok), "a writer failed");
    });

    let stats = db.stats();
    println!("{} looks, {} flushes", looks.into_inner(), stats.flushes);
    assert!(stats.flushes >= by_tier(2, 10), "{} flushes", stats.flushes);
    assert_eq!(stats.last_seqno.0, 5 + 4 * count * 6);

    db.close().expect("close");
    let db = Db::open(dir.path().join("sand")).expect("open");
    read_number(&db.snapshot());
}

/// Threads make synced and buffered writes at once, and then power fails. The surviving writes are
/// a prefix by sequence number, and include every write acknowledged as durable.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_power_loss_leaves_a_prefix_of_concurrent_writes() {
    for round in 0..by_tier(1, 8) {
        let sim = slow_syncs();
        let options =
            || Options::new().memtable_size(6000).log_size(4096).vfs(Arc::new(sim.clone()));
        let db = options().open(DIR).expect("a store");
        let acknowledged = Mutex::new(BTreeMap::new());
        let durable = AtomicU64::new(0);
        let images = Mutex::new(Vec::new());

        thread::scope(|scope| {
            for writer in 0..WRITERS {
                let (db, acknowledged, durable, images, sim) =
                    (&db, &acknowledged, &durable, &images, &sim);
                scope.spawn(move || {
                    for n in 0..30 {
                        let durability = match (n + writer) % 5 {
                            0 => Durability::Sync,
                            _ => Durability::Buffered,
                        };
                        let (key, value) = (format!("key{}", n % 7), format!("{writer}-{n:0100}"));
                        let seqno = put(db, &key, &value, durability).expect("put");
                        acknowledged.lock().insert(seqno, (key, value));

                        if durability == Durability::Sync {
                            durable.fetch_max(seqno, Ordering::AcqRel);
                        }
                        if writer == 0 && n % 10 == round {
                            let floor = durable.load(Ordering::Acquire);
                            let plans = CrashPlan::all(n).step_by(5);
                            images.lock().extend(plans.map(|plan| (floor, sim.crash(&plan))));
                        }
                    }
                });
            }
        });

        let acknowledged = acknowledged.into_inner();
        assert!(acknowledged.keys().copied().eq(1..=WRITERS * 30));

        for (floor, image) in images.into_inner() {
            let db = Options::new().vfs(Arc::new(image)).open(DIR).expect("what was left");
            let last = db.recovery().last_seqno.0;
            assert!(last >= floor, "{last} left of {floor}");

            let expected: BTreeMap<_, _> =
                acknowledged.range(..=last).map(|(_, pair)| pair.clone()).collect();
            let found: BTreeMap<_, _> = db
                .iter()
                .map(|item| item.expect("a pair"))
                .map(|(key, value)| {
                    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("text");
                    (text(&key), text(&value))
                })
                .collect();
            assert_eq!(found, expected);
        }
    }
}

/// A `sync` call waits while a write's fsync fails. That failure loses data that both calls should
/// make durable, so `sync` fails too, although a second fsync would report success.
#[test]
fn a_sync_that_waited_for_a_failed_one_fails_too() {
    let faulty = FaultVfs::over_sim(SimVfs::new());
    let (armed, begun) = (Arc::new(AtomicBool::new(false)), Arc::new(Barrier::new(2)));
    let (is_due, go) = (Arc::clone(&armed), Arc::clone(&begun));
    let vfs = FaultVfs::watched(Arc::new(faulty.clone()), move |op, path, _| {
        if op == OpKind::Sync
            && path.ends_with("000001.wal")
            && is_due.swap(false, Ordering::SeqCst)
        {
            go.wait();
            ThreadRuntime::default().sleep_us(50_000);
        }
        Ok(())
    });

    let db = Options::new().vfs(Arc::new(vfs)).open(DIR).expect("a store");
    let (times, error) = (Times::Once, FaultError::Eio);
    faulty.add(Fault {
        op: OpKind::Sync,
        path_contains: ".wal".to_owned(),
        after: 0,
        times,
        error,
    });
    armed.store(true, Ordering::SeqCst);

    thread::scope(|scope| {
        let write = scope.spawn(|| db.put("a", "1"));
        begun.wait();
        let synced = db.sync();
        assert!(matches!(write.join().expect("a writer"), Err(Error::Io { .. })));
        assert!(matches!(synced, Err(Error::Poisoned(_))), "{synced:?}");
    });
}

/// A sync fails while eight threads write. Its whole commit group fails, and so does every later
/// write. Every acknowledged write survives a power failure.
#[test]
fn a_failed_sync_fails_its_whole_group() {
    let mut failures = 0;
    for after in 0..12 {
        let sim = slow_syncs();
        let vfs = FaultVfs::over_sim(sim.clone());
        let db = Options::new().vfs(Arc::new(vfs.clone())).open(DIR).expect("a store");
        let (times, error) = (Times::Once, FaultError::Eio);
        vfs.add(Fault { op: OpKind::Sync, path_contains: ".wal".to_owned(), after, times, error });

        let write = |writer: u64| {
            let mut acknowledged = Vec::new();
            for n in 0..20 {
                let key = format!("{writer}/{n}");
                match put(&db, &key, "v", Durability::Sync) {
                    Ok(_) => acknowledged.push(key),
                    Err(error) => {
                        let again = put(&db, &key, "v", Durability::Buffered);
                        assert!(matches!(again, Err(Error::Poisoned(_))), "{again:?}");
                        return (acknowledged, matches!(error, Error::Io { .. }));
                    }
                }
            }
            (acknowledged, false)
        };

        let results: Vec<_> = thread::scope(|scope| {
            let write = &write;
            let writers: Vec<_> = (0..WRITERS).map(|w| scope.spawn(move || write(w))).collect();
            writers.into_iter().map(|writer| writer.join().expect("a writer")).collect()
        });

        assert_eq!(vfs.injected(), 1);
        let group = results.iter().filter(|(_, io)| *io).count();
        assert!(group >= 1, "nobody was told the reason");
        failures += group;

        sim.clear_observer();
        let lost = sim.crash(&CrashPlan::LOSE_ALL);
        drop(db);
        let db = Options::new().vfs(Arc::new(lost)).open(DIR).expect("what was left");
        for key in results.iter().flat_map(|(acknowledged, _)| acknowledged) {
            assert!(db.get(key).expect("get").is_some(), "{key} was acknowledged");
        }
    }

    assert!(failures > 12, "no group had more than one writer: {failures}");
}

/// Readers open the store repeatedly while a writer rotates WALs, flushes and rolls over manifests.
/// Each reader sees whole batches from one point in time, never older than at its previous open. No
/// reader mistakes a write in progress for corruption.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_reader_never_mistakes_a_write_in_progress_for_corruption() {
    let dir = tempfile::tempdir().expect("a directory");
    let sand = dir.path().join("sand");
    let options = || Options::new().memtable_size(5000).log_size(4096).manifest_size(1500);
    let db = options().open(&sand).expect("a store");
    write_number(&db, 0, Durability::Sync);

    let done = AtomicBool::new(false);
    let (opened, moved) = (AtomicU64::new(0), AtomicU64::new(0));
    thread::scope(|scope| {
        let readers: Vec<_> = (0..2)
            .map(|_| {
                scope.spawn(|| {
                    let mut last = 0;
                    while !done.load(Ordering::Acquire) {
                        match options().open_read_only(&sand) {
                            Ok(reader) => {
                                let number = read_number(&reader.snapshot());
                                assert!(number >= last, "it went back from {last} to {number}");
                                last = number;
                                opened.fetch_add(1, Ordering::Relaxed);
                            }
                            Err(Error::Moved { .. }) => {
                                moved.fetch_add(1, Ordering::Relaxed);
                            }
                            Err(error) => panic!("{error}"),
                        }
                    }
                })
            })
            .collect();

        for number in 1..600 {
            let synced = number % 50 == 0;
            write_number(&db, number, if synced { Durability::Sync } else { Durability::Buffered });
            if readers.iter().any(thread::ScopedJoinHandle::is_finished) {
                break;
            }
        }
        done.store(true, Ordering::Release);
    });

    let (opened, moved) = (opened.into_inner(), moved.into_inner());
    println!("{opened} openings, {moved} moved, {} flushes", db.stats().flushes);
    assert!(opened > 10 && db.stats().flushes > 20, "{opened}, {}", db.stats().flushes);
}

/// Waits for up to a minute until another thread has increased the counter.
fn wait_for_increase(counter: &AtomicU64) {
    let (before, runtime) = (counter.load(Ordering::Relaxed), ThreadRuntime::default());
    let has_increased = (0..60_000).any(|_| {
        runtime.sleep_us(1000);
        counter.load(Ordering::Relaxed) > before
    });
    assert!(has_increased, "the readers make no progress");
}
