//! Writes that return a future.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker};

use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::fault::{Fault, FaultError, FaultVfs, OpKind, Times};
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::{Db, Durability, Error, Options, Result, SeqNo, WriteBatch, WriteFuture};

use super::{after_power_loss, assert_invalid, block_on, options_on};
use crate::stores::history::DIR;

fn poll(future: &mut WriteFuture, waker: &Waker) -> Poll<Result<SeqNo>> {
    Pin::new(future).poll(&mut Context::from_waker(waker))
}

/// A waker that records the disk which a power loss would leave at the moment of the wake-up.
struct CrashOnWake {
    disk: SimVfs,
    image: OnceLock<SimVfs>,
}

impl Wake for CrashOnWake {
    fn wake(self: Arc<Self>) {
        self.image.get_or_init(|| self.disk.crash(&CrashPlan::LOSE_ALL));
    }
}

/// Returns whether the key `tide`, which `write` stores, is durable when the future wakes its task.
fn is_durable_when_ready(write: impl FnOnce(&Db) -> WriteFuture) -> Result<bool> {
    let (disk, runtime) = (SimVfs::new(), InlineRuntime::new(1));
    let db = options_on(&disk).runtime(Arc::new(runtime.clone())).open(DIR)?;
    let mut future = write(&db);
    let crash = Arc::new(CrashOnWake { disk, image: OnceLock::new() });
    let waker = Waker::from(Arc::clone(&crash));
    // The second waker must replace the first.
    assert!(poll(&mut future, Waker::noop()).is_pending());
    assert!(poll(&mut future, &waker).is_pending());
    assert!(db.get("tide")?.is_none());

    runtime.run_until_idle();
    assert!(matches!(poll(&mut future, &waker), Poll::Ready(Ok(_))));
    assert!(db.get("tide")?.is_some());
    let image = crash.image.get().expect("the future woke its task");
    Ok(after_power_loss(image)?.get("tide")?.is_some())
}

/// The buffered write shows that the simulated power loss does discard unsynced data.
#[test]
fn a_future_is_ready_only_after_the_fsync() -> Result<()> {
    let mut batch = WriteBatch::new();
    batch.put("tide", "low");
    assert!(is_durable_when_ready(|db| db.put_async("tide", "low"))?);
    assert!(is_durable_when_ready(|db| db.write_async(batch.clone(), Durability::Sync))?);
    assert!(!is_durable_when_ready(|db| db.write_async(batch, Durability::Buffered))?);
    Ok(())
}

#[test]
fn writes_commit_in_the_order_of_the_calls_and_not_of_the_polls() -> Result<()> {
    let counts = Db::in_memory()?.open_keyspace("counts")?.typed::<String, u32>();
    let mut futures: Vec<_> = (0..100).map(|number| counts.put_async("last", &number)).collect();
    futures.reverse();
    let seqnos = futures.into_iter().map(block_on).collect::<Result<Vec<_>>>()?;
    assert!(seqnos.is_sorted_by(|later, earlier| later > earlier), "{seqnos:?}");
    assert_eq!(counts.get("last")?, Some(99));
    Ok(())
}

#[test]
fn dropping_the_future_or_the_store_does_not_cancel_a_write() -> Result<()> {
    let disk = SimVfs::new();
    let db = options_on(&disk).open(DIR)?;
    drop(db.put_async("dropped", ""));
    let mut kept = db.put_async("kept", "");
    drop(db);
    assert!(matches!(poll(&mut kept, Waker::noop()), Poll::Ready(Ok(_))));
    assert_eq!(after_power_loss(&disk)?.iter().try_count()?, 2);
    Ok(())
}

#[test]
fn a_future_reports_a_rejected_write() -> Result<()> {
    let disk = SimVfs::new();
    let db = Options::new().vfs(Arc::new(disk.clone())).open(DIR)?;
    let carts = db.open_keyspace("carts")?;
    let oversized = block_on(carts.put_async(vec![b'k'; 70_000], ""));
    assert!(matches!(oversized, Err(Error::InvalidArgument(_))), "{oversized:?}");

    let reader = options_on(&disk).open_read_only(DIR)?;
    let read_only = block_on(reader.put_async("ada", ""));
    assert!(matches!(read_only, Err(Error::ReadOnly)), "{read_only:?}");

    db.close()?;
    let closed = block_on(carts.put_async("ada", ""));
    assert!(matches!(closed, Err(Error::Closed)), "{closed:?}");
    Ok(())
}

#[test]
fn a_future_reports_a_failed_fsync() -> Result<()> {
    let disk = FaultVfs::over_sim(SimVfs::new());
    let db = Options::new().vfs(Arc::new(disk.clone())).open(DIR)?;
    db.put("tide", "low")?;
    disk.add(Fault {
        op: OpKind::Sync,
        path_contains: String::new(),
        after: 0,
        times: Times::Always,
        error: FaultError::Eio,
    });
    assert!(block_on(db.put_async("tide", "high")).is_err());
    assert_eq!(db.get("tide")?.expect("a value"), "low");
    let later = block_on(db.put_async("wind", "west"));
    assert!(matches!(later, Err(Error::Poisoned(_))), "{later:?}");
    Ok(())
}

/// Such a batch runs as a transaction, which checks the names against those of the copy.
#[test]
fn a_change_feed_batch_that_names_a_keyspace_can_be_written_asynchronously() -> Result<()> {
    let source = Db::in_memory()?;
    let carts = source.open_keyspace("carts")?;
    carts.put("ada", "two buckets")?;
    let copy_to = |copy: &Db| -> Result<()> {
        for change in source.changes()? {
            block_on(copy.write_async(change?.batch, Durability::Sync))?;
        }
        Ok(())
    };

    let copy = Db::in_memory()?;
    copy_to(&copy)?;
    assert_ne!(copy.open_keyspace("payments")?.id(), carts.id());
    assert_eq!(copy.open_keyspace("carts")?.get("ada")?.expect("a value"), "two buckets");

    let payments = Db::in_memory()?.open_keyspace("payments")?;
    payments.put("bob", "9")?;
    assert_invalid(copy_to(payments.db()), "keyspace conflict");
    assert!(!payments.contains_key("ada")?);
    Ok(())
}
