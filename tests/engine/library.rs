//! Tests keyspace handles, typed keys, borrowing transactions, async writes and in-memory stores.

mod async_writes;
mod combined;
mod handles;
mod in_memory;
mod key_encoding;
mod new_keyspaces;
mod other_store;
mod reads;
mod transactions;
mod typed;
mod typed_additions;

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::{Db, Durability, Error, Options, Result, WriteBatch};

use crate::stores::history::DIR;

/// Returns the options of a store on `disk` whose background work runs only when a call waits for it.
fn options_on(disk: &SimVfs) -> Options {
    Options::new().vfs(Arc::new(disk.clone())).runtime(Arc::new(InlineRuntime::new(1)))
}

/// Opens the store that a power loss would leave on `disk` now.
fn after_power_loss(disk: &SimVfs) -> Result<Db> {
    options_on(&disk.crash(&CrashPlan::LOSE_ALL)).open(DIR)
}

/// Returns a disk with a closed store. Its keyspace `name` has the big-endian `u32` keys below
/// 2,000, in about 50 blocks of one SSTable.
fn disk_with_table(name: &str) -> Result<SimVfs> {
    let disk = SimVfs::new();
    let db = options_on(&disk).open(DIR)?;
    let (keyspace, mut batch) = (db.open_keyspace(name)?, WriteBatch::new());
    for number in 0..2000_u32 {
        keyspace.within(&mut batch).put(number.to_be_bytes(), format!("{number:100}"));
    }
    db.write(batch, Durability::Sync)?;
    db.flush()?;
    db.close()?;
    Ok(disk)
}

/// Runs a future on this thread. It polls again only after the future has woken it.
fn block_on<F: Future>(future: F) -> F::Output {
    struct Unpark(Thread);

    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }

    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}

/// Asserts that a call failed with an [`Error::InvalidArgument`] that contains `reason`.
#[track_caller]
fn assert_invalid<T>(result: Result<T>, reason: &str) {
    let error = result.err();
    let is_expected = matches!(&error, Some(Error::InvalidArgument(why)) if why.contains(reason));
    assert!(is_expected, "expected an error with {reason:?}, found {error:?}");
}

#[test]
#[rustfmt::skip]
#[allow(clippy::needless_borrows_for_generic_args, reason = "a borrowed key must work too")]
fn the_introductory_example_runs() -> Result<()> {
    let db = Db::in_memory()?;                        // or Db::open("shop")?
    let carts = db.open_keyspace("carts")?;           // a handle: Clone + Send + Sync
    carts.put("ada", "two buckets")?;
    assert!(carts.contains_key("ada")? && carts.len()? == 1);
    for pair in carts.iter() {
        carts.delete(pair?.0)?;
    }
    assert!(carts.is_empty()?);

    let readings = db.open_keyspace("readings")?.typed::<(String, i64), u64>();
    readings.put(&("tide".to_owned(), -5), &17)?;     // keys sort as the tuples do
    assert_eq!(readings.get(&("tide".to_owned(), -5))?, Some(17));

    let mut names = vec!["ada", "bob"];
    db.transaction(|tx| -> beachdb::Result<()> {      // borrows, and runs exactly once
        while let Some(name) = names.pop() {
            tx.put(carts.key(name), "empty");
        }
        Ok(())
    })?;

    assert!(names.is_empty());
    assert_eq!(carts.keys().collect::<Result<Vec<_>>>()?, ["ada", "bob"]);
    Ok(())
}
