//! Tests transactions: their reads, their isolation, and their behaviour on failure.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use proptest::prelude::*;

use beachdb::runtime::inline::InlineRuntime;
use beachdb::runtime::threads::ThreadRuntime;
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::{Db, Durability, Error, Result, Transaction};

use crate::stores::history::{DIR, tiny};

fn simulated() -> (SimVfs, Db) {
    let sim = SimVfs::new();
    let db = tiny(sim.clone(), &InlineRuntime::new(1)).open(Path::new(DIR)).expect("a store");
    (sim, db)
}

/// A transaction mixes its own writes with gets, range scans in both directions and prefix scans,
/// over data in an SSTable and in the memtable. Every read returns the same result as a map would.
#[test]
fn a_transaction_sees_the_store_and_its_own_writes() -> Result<()> {
    let (_, db) = simulated();
    for key in ["a", "b", "c"] {
        db.put(key, "table")?;
    }
    db.flush()?;
    db.put("b", "memory")?;
    let before = db.stats().last_seqno;

    let keys = |pairs: Vec<(Vec<u8>, beachdb::Value)>| -> String {
        let shown = |(key, value): &(Vec<u8>, beachdb::Value)| {
            format!("{}={} ", key.escape_ascii(), value.escape_ascii())
        };
        pairs.iter().map(shown).collect()
    };

    let seen = db.transact(move |tx| -> Result<Vec<String>> {
        let mut seen = vec![keys(tx.range::<&str, _>(..).collect::<Result<_>>()?)];
        tx.put("d", "own").delete("a");
        seen.push(keys(tx.range::<&str, _>(..).rev().collect::<Result<_>>()?));

        tx.put("b", "own");
        let old = tx.range::<&str, _>(.."c");
        tx.put("a", "again").put("a", "and again");
        seen.push(keys(tx.prefix("a").collect::<Result<_>>()?));
        seen.push(keys(old.collect::<Result<_>>()?));

        assert_eq!(tx.get("a")?.as_deref(), Some(&b"and again"[..]));
        assert_eq!(tx.get("x")?, None);
        Ok(seen)
    })?;

    assert_eq!(
        seen,
        ["a=table b=memory c=table ", "d=own c=table b=memory ", "a=and again ", "b=own "]
    );
    assert_eq!(db.stats().last_seqno, before.plus(5), "five operations, in one batch");
    assert_eq!(db.get("a")?.as_deref(), Some(&b"and again"[..]));
    Ok(())
}

/// The closure returns an error, writes an oversized key, or panics. In each case nothing is
/// written, and the store stays usable.
#[test]
fn a_transaction_that_fails_changes_nothing() -> Result<()> {
    let (_, db) = simulated();
    db.put("a", "1")?;
    let before = db.stats().last_seqno;
    let refused = db.transact(|tx| -> Result<()> {
        tx.put("a", "2");
        Err(Error::InvalidArgument("no".to_owned()))
    });
    assert!(matches!(refused, Err(Error::InvalidArgument(why)) if why == "no"));
    let limit = db.transact(|tx| -> Result<()> {
        tx.put("a", "2").put(vec![b'k'; 70_000], "");
        Ok(())
    });
    assert!(matches!(limit, Err(Error::InvalidArgument(_))), "{limit:?}");
    let panicked = catch_unwind(AssertUnwindSafe(|| {
        db.transact(|tx| -> Result<()> {
            tx.put("a", "2");
            panic!("in its turn")
        })
    }));
    assert!(panicked.is_err());
    assert_eq!((db.stats().last_seqno, db.get("a")?.as_deref()), (before, Some(&b"1"[..])));
    db.put("a", "3").map(drop)
}

/// A direct write to the store from inside a transaction would deadlock, so it is rejected.
#[test]
fn a_write_that_bypasses_the_transaction_is_refused() -> Result<()> {
    let home = tempfile::tempdir().expect("a directory");
    let db = Arc::new(Db::open(home.path())?);
    for call in [
        |db: &Db| db.put("x", "1").map(drop),
        |db: &Db| db.flush(),
        |db: &Db| db.sync(),
        |db: &Db| db.compact::<&str, _>(..),
        |db: &Db| db.increment("x", 1).map(drop),
        |db: &Db| db.ingest_writer().map(drop),
        |db: &Db| db.checkpoint("never made").map(drop),
    ] {
        let inner = Arc::clone(&db);
        let refused = db.transact(move |_| call(&inner));
        assert!(matches!(refused, Err(Error::InvalidArgument(_))), "{refused:?}");
    }
    assert_eq!(db.iter().count(), 0);
    db.put("x", "1").map(drop)
}

/// Iterators created during a transaction, each with the content that it must yield.
type Expected = Vec<(beachdb::Iter, BTreeMap<Vec<u8>, u8>)>;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Within a transaction, any sequence of puts, deletes, range deletes, marks, undos and reads
    /// behaves like a map. An iterator keeps the state from its creation, whatever is deleted
    /// afterwards.
    #[test]
    fn a_transaction_is_a_sorted_map(
        steps in prop::collection::vec((0..9u8, 0..12u8, 0..13u8), 1..60),
    ) {
        let (_, db) = simulated();
        for n in 0..12u8 {
            db.put([n], [100 + n])?;
            if n % 4 == 3 {
                db.flush()?;
            }
        }
        db.delete_range([2]..[4])?;
        let map = db.transact(move |tx| -> Result<_> {
            let mut map: BTreeMap<_, _> =
                (0..12u8).filter(|n| !(2..4).contains(n)).map(|n| (vec![n], 100 + n)).collect();
            let (mut held, mut marks) = (Expected::new(), vec![(tx.mark(), map.clone())]);
            for (at, &(what, a, b)) in (0..).zip(&steps) {
                match what {
                    0 | 1 => {
                        tx.put([a], [at]);
                        map.insert(vec![a], at);
                    }
                    2 => {
                        tx.delete([a]);
                        map.remove(&vec![a]);
                    }
                    3 => held.push((tx.range::<&[u8], _>(..), map.clone())),
                    4 | 5 => marks.push((tx.mark(), map.clone())),
                    6 => {
                        marks.truncate(marks.len().saturating_sub(usize::from(b / 5)).max(1));
                        let (mark, then) = marks.last().expect("the first");
                        // The undo also discards an invalid operation that would otherwise fail the
                        // batch.
                        tx.put([0; 70_000], "").undo_to(*mark);
                        map = then.clone();
                    }
                    _ => {
                        tx.delete_range([a]..[b]);
                        map.retain(|key, _| !(a..b.max(a)).contains(&key[0]));
                    }
                }
                if b % 3 > 0 {
                    assert_eq!(tx.get([a])?.map(|it| it[0]), map.get(&vec![a]).copied());
                }
            }
            held.push((tx.range::<&[u8], _>(..), map.clone()));
            for (found, expected) in held {
                let found = found.map(|pair| pair.map(|(key, value)| (key, value[0])));
                assert_eq!(found.collect::<Result<BTreeMap<_, _>>>()?, expected);
            }
            Ok(map)
        })?;
        let found = db.iter().map(|pair| pair.map(|(key, value)| (key, value[0])));
        assert_eq!(found.collect::<Result<BTreeMap<_, _>>>()?, map);
    }
}

/// Alternates range deletes and reads, on different ranges and on the same range. The cost of each
/// must not grow with the number of earlier deletes. Rebuilding the memtable for each read would
/// take minutes.
#[test]
#[allow(clippy::disallowed_methods, reason = "it measures")]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn range_deletes_in_a_transaction_do_not_take_quadratic_time() -> Result<()> {
    let (_, db) = simulated();
    let began = Instant::now();
    db.transact(|tx| -> Result<()> {
        for n in 0..20_000 {
            for prefix in [format!("job/{n:08}/"), "queue/".to_owned()] {
                tx.delete_prefix(&prefix).put(prefix.clone() + "state", "1");
                assert!(tx.get(prefix + "state")?.is_some());
            }
        }
        Ok(())
    })?;
    assert!(began.elapsed() < Duration::from_secs(20), "{:?}", began.elapsed());
    Ok(())
}

/// Repeated undos do not copy the writes from before their marks each time. After the first undo,
/// such a value keeps its address in memory.
#[test]
fn an_undo_leaves_earlier_writes_where_they_are() -> Result<()> {
    simulated().1.transact(|tx| {
        let mark = tx.put("early", "1").mark();
        let early = tx.put("late", "2").undo_to(mark).get("early")?.expect("a value");
        let mark = tx.put("later", "3").mark();
        assert!(tx.delete_prefix("e").get("early")?.is_none());
        assert_eq!(tx.undo_to(mark).get("early")?.expect("a value").as_ptr(), early.as_ptr());
        Ok(())
    })
}

/// The closure of a submitted transaction holds the last handle of the store. The closure runs, the
/// callback gets the result, and the store is closed.
#[test]
#[allow(clippy::disallowed_methods, reason = "it waits")]
fn a_submitted_transaction_may_hold_the_last_handle() -> Result<()> {
    let home = tempfile::tempdir().expect("a directory");
    let db = Arc::new(Db::open(home.path())?);
    db.put("x", "1")?;
    let (last, (tell, told)) = (Arc::clone(&db), mpsc::channel());
    let work = move |tx: &mut Transaction| -> Result<()> {
        let found = last.snapshot().get("x")?.expect("it is there");
        tx.put("y", found);
        Ok(())
    };
    db.submit(Durability::Sync, work, move |done| tell.send(done).expect("somebody listens"))?;
    drop(db);
    assert!(matches!(told.recv_timeout(Duration::from_secs(60)), Ok(Ok(()))));
    let began = Instant::now();
    let db = loop {
        match Db::open(home.path()) {
            Err(Error::Locked { .. }) if began.elapsed() < Duration::from_secs(60) => {}
            opened => break opened?,
        }
    };
    assert!(db.recovery().clean);
    assert_eq!(db.get("y")?.as_deref(), Some(&b"1"[..]));
    Ok(())
}

/// Twenty thousand transactions queue up behind a blocked one. They are committed in several
/// groups, so that the first need not wait for the last.
#[test]
fn a_group_has_a_limited_number_of_transactions() -> Result<()> {
    let home = tempfile::tempdir().expect("a directory");
    let db = Db::open(home.path())?;
    let (go, wait) = mpsc::channel();
    db.submit(Durability::Sync, move |_| Ok(wait.recv().is_ok()), |_: Result<bool>| ())?;
    let (tell, told) = mpsc::channel();
    for n in 0..20_000u32 {
        let tell = tell.clone();
        let work = move |tx: &mut Transaction| -> Result<()> {
            tx.put(n.to_be_bytes(), "");
            Ok(())
        };
        db.submit(Durability::Sync, work, move |done| tell.send(done).expect("somebody listens"))?;
    }
    drop(tell);
    let before = db.stats().syncs;
    go.send(()).expect("it waits");
    assert_eq!(told.iter().filter(Result::is_ok).count(), 20_000);
    assert!(db.stats().syncs >= before + 4);
    Ok(())
}

/// Eight threads increment one counter and record the value that they read, while another thread
/// puts keys. No number is lost or used twice, and a transaction sees the writes of other
/// transactions atomically.
#[test]
fn nothing_comes_between_the_reads_and_writes_of_a_transaction() -> Result<()> {
    const EACH: usize = 200;
    let home = tempfile::tempdir().expect("a directory");
    let db = Db::open(home.path())?;

    let step = |tx: &mut Transaction| -> Result<i64> {
        let old = tx
            .get("count")?
            .map_or(0, |old| str::from_utf8(&old).expect("text").parse().expect("digits"));
        assert_eq!(tx.prefix("n").count() as i64, old);
        tx.put("count", (old + 1).to_string()).put(format!("n{old:05}"), "");
        Ok(old)
    };

    let mut given: Vec<i64> = std::thread::scope(|scope| {
        let noise =
            scope.spawn(|| (0..EACH).try_for_each(|n| db.put(format!("x{n}"), "").map(drop)));
        let counting = |thread: usize| {
            let durability =
                if thread.is_multiple_of(2) { Durability::Sync } else { Durability::Buffered };
            (0..EACH / 8).map(|_| db.transact_with(durability, step)).collect::<Result<Vec<_>>>()
        };
        let threads: Vec<_> = (0..8).map(|thread| scope.spawn(move || counting(thread))).collect();

        noise.join().expect("no panic").expect("puts");
        threads
            .into_iter()
            .flat_map(|thread| thread.join().expect("no panic").expect("numbers"))
            .collect()
    });

    given.sort_unstable();
    assert_eq!(given, (0..EACH as i64).collect::<Vec<_>>());
    Ok(())
}

/// All data that a transaction has read is durable when it returns, even if the transaction writes
/// nothing.
#[test]
fn data_read_by_a_transaction_is_durable_when_it_returns() -> Result<()> {
    let (sim, db) = simulated();
    db.write(beachdb::WriteBatch::new().put("lock", "ada").clone(), Durability::Buffered)?;
    assert!(!db.put_if_absent("lock", "bob")?);
    let left =
        tiny(sim.crash(&CrashPlan::LOSE_ALL), &InlineRuntime::new(2)).open(Path::new(DIR))?;
    assert_eq!(left.get("lock")?.as_deref(), Some(&b"ada"[..]));
    Ok(())
}

/// Tries `put_if_absent`, `compare_and_swap` and `increment` with each possible result.
#[test]
fn the_convenience_methods_return_the_right_results() -> Result<()> {
    let (_, db) = simulated();
    assert!(db.put_if_absent("a", "1")? && !db.put_if_absent("a", "2")?);
    assert!(!db.compare_and_swap("a", Some(b"2"), Some(b"3"))?);
    assert!(db.compare_and_swap("a", Some(b"1"), Some(b"3"))?);
    assert!(!db.compare_and_swap("b", Some(""), Some("3"))?);
    assert_eq!((db.increment("a", 4)?, db.increment("new", -2)?), (7, -2));
    assert!(db.compare_and_swap("a", Some(b"7"), None)? && db.get("a")?.is_none());
    db.put("a", i64::MAX.to_string())?;
    db.put("b", "many")?;
    for key in ["a", "b"] {
        let refused = db.increment(key, 1);
        assert!(matches!(refused, Err(Error::InvalidArgument(_))), "{refused:?}");
    }
    Ok(())
}

/// A transaction reads no file while it holds the commit queue, neither for a get nor for a range.
/// Data that is not in memory is loaded outside the queue, and the transaction then runs again.
#[test]
fn a_transaction_reads_no_file_while_it_holds_the_commit_queue() -> Result<()> {
    let (sim, db) = simulated();
    for n in 0..200 {
        db.put(format!("k{n:03}"), [b'v'; 100])?;
    }
    db.compact::<&str, _>(..)?;
    db.close()?;

    let db = Arc::new(tiny(sim, &InlineRuntime::new(2)).cache_size(1 << 20).open(Path::new(DIR))?);
    assert!(matches!(db.get_in_memory("k150"), Err(Error::NotInMemory)));

    let (reader, runs) = (Arc::clone(&db), Arc::new(AtomicU32::new(0)));
    let counted = Arc::clone(&runs);
    let found = db.transact(move |tx| -> Result<usize> {
        counted.fetch_add(1, Ordering::Relaxed);
        let before = reader.stats().reads.blocks_read;
        let found = tx.get("k150").map(|it| usize::from(it.is_some()));
        // A nested in-memory read does not end the outer one.
        let _ = reader.get_in_memory("k190");
        let counted = tx.range("k010".."k040").take_while(Result::is_ok).count();
        assert_eq!(reader.stats().reads.blocks_read, before, "a file was read");
        Ok(found? + counted)
    })?;

    assert_eq!(found, 31);
    assert!(runs.load(Ordering::Relaxed) > 1);
    assert!(db.get_in_memory("k150")?.is_some());
    Ok(())
}

/// One thread submits many transactions without blocking, as an event loop does. Each callback runs
/// once all earlier writes are durable. A read of data that is not in memory fails with
/// `NotInMemory` instead of blocking. Closing the store completes all callbacks.
#[test]
fn submitted_transactions_call_back_in_order_once_durable() -> Result<()> {
    let sim = SimVfs::new();
    let options = tiny(sim.clone(), &InlineRuntime::new(1)).memtable_size(1 << 20);
    let db = Arc::new(options.runtime(Arc::new(ThreadRuntime::default())).open(Path::new(DIR))?);
    db.put("cold", "1")?;
    db.flush()?;

    let (tell, told) = mpsc::channel();
    for n in 0..500u64 {
        let (tell, sim) = (tell.clone(), sim.clone());
        let add = |tx: &mut Transaction| -> Result<u64> {
            let sum = tx.get("n")?.map_or(0, |it| it.len() as u64) + 1;
            tx.put("n", vec![b'.'; sum as usize]);
            Ok(sum)
        };
        db.submit(Durability::Sync, add, move |sum| {
            if n == 499 {
                let left = tiny(sim.crash(&CrashPlan::LOSE_ALL), &InlineRuntime::new(3));
                let left = left.open_read_only(DIR).expect("what is durable");
                assert_eq!(left.get("n").expect("a read").map(|it| it.len()), Some(500));
            }
            tell.send((n, sum.expect("it is written"))).expect("somebody listens");
        })?;
    }

    let cold = tell.clone();
    db.submit(
        Durability::Sync,
        |tx| tx.get("cold").map(drop),
        move |answer: Result<()>| {
            assert!(matches!(answer, Err(Error::NotInMemory)));
            cold.send((500, 0)).expect("somebody listens");
        },
    )?;
    drop(tell);

    // A callback may submit more work, but a blocking write could wait for its own thread.
    let (waiting, (tell, refused)) = (Arc::clone(&db), mpsc::channel());
    db.submit(
        Durability::Sync,
        |_| Ok(()),
        move |_: Result<()>| {
            let put = waiting.put("a", "b").map(drop);
            drop(waiting);
            tell.send(put).expect("somebody listens");
        },
    )?;
    assert!(matches!(refused.recv(), Ok(Err(Error::InvalidArgument(_)))));

    Arc::into_inner(db).expect("the last handle").close()?;
    let told: Vec<(u64, u64)> = told.iter().collect();
    assert_eq!(told.len(), 501);
    assert!(told[..500].iter().zip(0..).all(|((n, sum), at)| (*n, *sum) == (at, at + 1)));
    Ok(())
}
