//! Transactions that borrow: each runs once, on its own thread, and commits with its group.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use beachdb::runtime::threads::ThreadRuntime;
use beachdb::vfs::sim::SimVfs;
use beachdb::{Db, Durability, Error, Result, Transaction, WriteBatch};

use super::{after_power_loss, assert_invalid, block_on, disk_with_table, options_on};
use crate::ingest::waiting::Held;
use crate::stores::history::DIR;

/// A test waits this long for another thread before it reports a deadlock.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A simulated disk has no page cache, so the first read of each block needs the disk. That makes
/// `submit` fail, which proves that the cache is cold.
#[test]
fn a_transaction_runs_once_with_a_cold_cache() -> Result<()> {
    let disk = disk_with_table("default")?;
    let mut todo = vec![1_u32, 1000, 1999];
    let work = move |tx: &mut Transaction| -> Result<u32> {
        let mut done_count = 0;
        while let Some(number) = todo.pop() {
            let value = tx.get(number.to_be_bytes())?.expect("a value");
            tx.put(format!("done {number}"), value);
            done_count += 1;
        }
        Ok(done_count)
    };
    let cold = after_power_loss(&disk)?;
    let (sender, result) = mpsc::channel();
    cold.submit(Durability::Sync, work.clone(), move |done| _ = sender.send(done))?;
    cold.sync()?;
    assert!(matches!(result.recv_timeout(TIMEOUT), Ok(Err(Error::NotInMemory))));

    let db = after_power_loss(&disk)?;
    assert_eq!(db.transaction(work)?, 3);
    assert_eq!(db.prefix("done ").try_count()?, 3);
    Ok(())
}

/// Three threads increment a counter in transactions that capture an `Rc`, while three others use
/// `transact`, `put` and `write_async`. Every sum must occur exactly once.
#[test]
fn transactions_of_many_threads_keep_a_counter_exact() -> Result<()> {
    type Writer = fn(&Db) -> Result<Vec<i64>>;
    const ROUNDS: i64 = 100;

    fn increment_in_transactions(db: &Db) -> Result<Vec<i64>> {
        let sums = Rc::new(RefCell::new(Vec::new()));
        for _ in 0..ROUNDS {
            db.transaction(|tx| tx.increment("count", 1).map(|sum| sums.borrow_mut().push(sum)))?;
        }
        Ok(sums.take())
    }

    let writers: [Writer; 6] = [
        increment_in_transactions,
        increment_in_transactions,
        increment_in_transactions,
        |db| (0..ROUNDS).map(|_| db.transact(|tx| tx.increment("count", 1))).collect(),
        |db| {
            for round in 0..ROUNDS {
                db.put(format!("put {round}"), "")?;
            }
            Ok(Vec::new())
        },
        |db| {
            for round in 0..ROUNDS {
                let mut batch = WriteBatch::new();
                batch.put(format!("async {round}"), "");
                block_on(db.write_async(batch, Durability::Sync))?;
            }
            Ok(Vec::new())
        },
    ];

    let db = &Db::in_memory()?;
    let sums: Result<Vec<Vec<i64>>> = thread::scope(|scope| {
        let threads = writers.map(|write| scope.spawn(move || write(db)));
        threads.into_iter().map(|thread| thread.join().expect("no panic")).collect()
    });

    let mut sums = sums?.concat();
    sums.sort_unstable();
    assert_eq!(sums, (1..=4 * ROUNDS).collect::<Vec<_>>());
    assert_eq!(db.iter().try_count()?, 2 * ROUNDS as usize + 1);
    Ok(())
}

/// Runs `work` as a transaction on each of `count` threads, and passes it the thread's index. An
/// empty transaction leads until all threads have queued in that order, so they form one group.
/// Returns their results, with `None` for a panic, and asserts that the group did one fsync.
fn commit_as_one_group(
    disk: &SimVfs,
    count: usize,
    work: fn(&mut Transaction, usize) -> Result<i64>,
) -> Result<Vec<Option<Result<i64>>>> {
    // A writer offers to help the commit worker just after it has joined the queue.
    let (sender, queued) = mpsc::channel();
    let hook = move || _ = sender.send(());
    let runtime = Held { inner: ThreadRuntime::default(), hook: Arc::new(hook) };
    let db = &options_on(disk).runtime(Arc::new(runtime)).open(DIR)?;

    db.put("count", "0")?;
    queued.try_iter().for_each(drop);
    let sync_count = disk.sync_count();

    let write = move |index: usize| {
        let caller = thread::current().id();
        db.transaction(|tx| {
            assert_eq!(thread::current().id(), caller);
            work(tx, index)
        })
    };

    thread::scope(|scope| {
        let mut threads = Vec::new();
        db.transaction(|_| -> Result<()> {
            for index in 0..count {
                threads.push(scope.spawn(move || write(index)));
                queued.recv_timeout(TIMEOUT).expect("the writer joins the queue");
            }
            Ok(())
        })?;

        let results: Vec<_> = threads.into_iter().map(|thread| thread.join().ok()).collect();
        assert_eq!(disk.sync_count(), sync_count + 1);
        Ok(results)
    })
}

#[test]
fn waiting_transactions_share_one_fsync() -> Result<()> {
    let disk = SimVfs::new();
    let results = commit_as_one_group(&disk, 5, |tx, _| tx.increment("count", 1))?;
    assert_eq!(results.into_iter().flatten().collect::<Result<Vec<_>>>()?, [1, 2, 3, 4, 5]);
    assert_eq!(after_power_loss(&disk)?.get("count")?.expect("a value"), "5");
    Ok(())
}

/// The leader of the group panics, one follower panics, and another follower returns an error.
#[test]
fn a_failed_transaction_does_not_affect_its_group() -> Result<()> {
    let disk = SimVfs::new();
    let results = commit_as_one_group(&disk, 5, |tx, index| {
        let sum = tx.increment("count", 1)?;
        match index {
            0 | 2 => panic!("the transaction panics on purpose"),
            3 => Err(Error::InvalidArgument("out of stock".to_owned())),
            _ => Ok(sum),
        }
    })?;
    let is_expected = matches!(results[..], [None, Some(Ok(1)), None, Some(Err(_)), Some(Ok(2))]);
    assert!(is_expected, "{results:?}");
    assert_eq!(after_power_loss(&disk)?.get("count")?.expect("a value"), "2");
    Ok(())
}

#[test]
fn an_error_or_a_panic_rolls_back_and_leaves_the_store_writable() -> Result<()> {
    let db = Db::in_memory()?;
    let failed = db.transaction(|tx| -> Result<(), Box<dyn std::error::Error>> {
        tx.put("failed", "");
        Err("out of stock".into())
    });
    assert_eq!(failed.expect_err("the closure's error").to_string(), "out of stock");
    let panicked = catch_unwind(AssertUnwindSafe(|| {
        db.transaction(|tx| -> Result<()> {
            tx.put("panicked", "");
            panic!("on purpose")
        })
    }));
    assert_eq!(panicked.expect_err("a panic").downcast_ref::<&str>(), Some(&"on purpose"));
    assert_eq!(db.iter().try_count()?, 0);
    assert_eq!(db.transaction(|tx| tx.increment("count", 1))?, 1);
    db.put("tide", "low").map(drop)
}

/// The inline commit worker has no thread, so the waiting thread itself commits the submitted
/// transaction. As that group's leader, it must not wait for its own transaction.
#[test]
fn a_transaction_after_a_submit_does_not_deadlock_on_the_inline_runtime() -> Result<()> {
    let db = options_on(&SimVfs::new()).open(DIR)?;
    db.submit(Durability::Sync, |tx| tx.increment("count", 1), |_: Result<i64>| ())?;
    let (sender, finished) = mpsc::channel();
    let write = move || _ = sender.send(db.transaction(|tx| tx.increment("count", 1)));
    thread::Builder::new().spawn(write).expect("a thread");
    assert_eq!(finished.recv_timeout(TIMEOUT).expect("no deadlock")?, 2);
    Ok(())
}

/// Such a write would wait for the transaction that makes it.
#[test]
fn a_direct_write_inside_a_transaction_fails() -> Result<()> {
    let db = Db::in_memory()?;
    let carts = db.open_keyspace("carts")?;
    db.transaction(|tx| -> Result<()> {
        let reason = "inside a transaction";
        assert_invalid(db.put("ada", "1"), reason);
        assert_invalid(carts.put("ada", "1"), reason);
        assert_invalid(carts.put_buffered("ada", "1"), reason);
        assert_invalid(block_on(carts.put_async("ada", "1")), reason);
        assert_invalid(carts.pop_first(), reason);
        assert_invalid(db.transaction(|inner| inner.increment("count", 1)), reason);
        assert_invalid(db.open_keyspace("new"), reason);
        carts.within(tx).put("bob", "1");
        Ok(())
    })?;
    assert_eq!(db.iter().try_count()?, 0);
    assert_eq!(carts.keys().collect::<Result<Vec<_>>>()?, ["bob"]);
    Ok(())
}

/// Such a read would miss the earlier writes of the commit group, which can lose an update.
#[test]
fn a_direct_read_through_a_handle_inside_a_transaction_fails() -> Result<()> {
    let db = Db::in_memory()?;
    let carts = db.open_keyspace("carts")?;
    carts.put("ada", "1")?;
    db.transaction(|tx| -> Result<()> {
        assert_invalid(carts.get("ada"), "transaction");
        assert_invalid(carts.multi_get(["ada"]), "transaction");
        assert_invalid(carts.len(), "transaction");
        assert_invalid(carts.cursor().first(), "transaction");
        assert!(carts.within(tx).contains_key("ada")?);
        Ok(())
    })?;
    assert!(carts.contains_key("ada")?);
    Ok(())
}
