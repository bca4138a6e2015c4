//! The routes by which a history's batch reaches the store: `Db`, keyspace handles, both kinds of
//! transaction, and futures.
//!
//! Every route commits the same operations with the same durability, so one oracle checks them all.
//! A hash of the step selects the route. The choice therefore draws no random number, and stays the
//! same when the minimizer removes other steps.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::history::KeyChange;
use super::oracle::{Batch, OpEffect, Violation, ensure, expect_ok};
use super::runner::{apply_in_transaction, durability, write_batch};
use crate::format::keyspace::DEFAULT_NAME;
use crate::runtime::inline::InlineRuntime;
use crate::{
    Attributes, Db, Error, Keyspace, KeyspaceHandle, SeqNo, Transaction, Writable, WriteBatch,
    WriteFuture,
};

/// Returns the number that selects the route for these changes.
pub(super) fn route_of(changes: &[KeyChange]) -> u64 {
    let mut hash = 0;
    for change in changes {
        hash = xxh3_64_with_seed(change.key.as_bytes(), hash ^ change.size.unwrap_or(u64::MAX));
    }
    hash
}

/// Commits `ops` by the given route, and returns the last sequence number. A batch with an even
/// number of operations always goes through a transaction.
pub(super) fn write(
    db: &Db,
    runtime: &InlineRuntime,
    ops: &Batch,
    sync: bool,
    route: u64,
) -> Result<SeqNo, Violation> {
    let written = match (ops.len().is_multiple_of(2), route % 4) {
        (true, 0 | 1) => {
            let batch = write_batch(ops);
            db.transact_with(durability(sync), move |tx| Ok(apply_in_transaction(tx, &batch)))
        }
        (true, 2) => in_transaction(db, ops, sync),
        (true, _) => {
            abandon_transaction(db, ops)?;
            in_transaction(db, ops, sync)
        }
        (false, 0) => db.write(write_batch(ops), durability(sync)),
        (false, 1) => {
            let future = db.write_async(write_batch(ops), durability(sync));
            return run_commit_worker(runtime, future);
        }
        (false, _) => through_handles(db, ops, sync, route % 8 < 4),
    };
    expect_ok("a write", written)
}

/// The name of the keyspace number 2 in mixed histories. No other keyspace has a name.
pub(super) const KEYSPACE_NAME: &str = "events";

/// Returns a handle to `keyspace` without writing anything. A keyspace without a name has a handle
/// only while it has a key.
pub(super) fn open_handle(db: &Db, keyspace: Keyspace) -> crate::Result<Option<KeyspaceHandle>> {
    let is_named = db.snapshot().keyspace(KEYSPACE_NAME)? == keyspace;
    let name = match keyspace {
        Keyspace::DEFAULT => DEFAULT_NAME.to_owned(),
        _ if is_named => KEYSPACE_NAME.to_owned(),
        _ => keyspace.to_string(),
    };
    match db.open_keyspace(&name) {
        Err(Error::InvalidArgument(_)) => Ok(None),
        opened => opened.map(Some),
    }
}

/// Returns a handle for each operation, or `None` if an operation has no handle.
fn open_handles(db: &Db, ops: &Batch) -> crate::Result<Option<Vec<KeyspaceHandle>>> {
    let open = |(key, effect): &(Vec<u8>, OpEffect)| {
        let keyspace = Keyspace::split(key).0;
        match effect {
            OpEffect::DeletedUpTo(to) if Keyspace::split(to).0 != keyspace => Ok(None),
            _ => open_handle(db, keyspace),
        }
    };
    ops.iter().map(open).collect()
}

/// Adds each operation to a batch or a transaction through its handle.
fn add_within(writes: &mut impl Writable, handles: &[KeyspaceHandle], ops: &Batch) {
    for (handle, (key, effect)) in handles.iter().zip(ops) {
        let mut keyspace = handle.within(&mut *writes);
        let key = Keyspace::split(key).1;
        match effect {
            OpEffect::Value(value) => keyspace.put(key, value),
            OpEffect::Expiring(value, at) => {
                keyspace.put_with(key, value, Attributes::expiring(*at))
            }
            OpEffect::Deleted => keyspace.delete(key),
            OpEffect::DeletedUpTo(to) => keyspace.delete_range(key..Keyspace::split(to).1),
        };
    }
}

/// Commits `ops` in a transaction that borrows them.
fn in_transaction(db: &Db, ops: &Batch, sync: bool) -> crate::Result<SeqNo> {
    let handles = open_handles(db, ops)?;
    db.transaction_with(durability(sync), |tx| {
        let Some(handles) = &handles else {
            return Ok(apply_in_transaction(tx, &write_batch(ops)));
        };
        add_within(tx, handles, ops);
        Ok(tx.last_seqno())
    })
}

/// Writes `ops` in a transaction that then fails, and checks that nothing was committed.
fn abandon_transaction(db: &Db, ops: &Batch) -> Result<(), Violation> {
    let before = db.snapshot().seqno();
    let fail = |tx: &mut Transaction| -> crate::Result<()> {
        apply_in_transaction(tx, &write_batch(ops));
        Err(Error::InvalidArgument("abandoned".to_owned()))
    };
    let result = db.transaction_with(durability(false), fail);
    let is_own_error = matches!(result, Err(Error::InvalidArgument(_)));
    ensure(is_own_error, "the error that the transaction returned", "another result")?;

    let after = db.snapshot().seqno();
    let expected = format_args!("sequence number {before} after a failed transaction");
    ensure(after == before, expected, after)
}

/// Commits `ops` through keyspace handles, in a single call if one fits. If `is_conditional` is set,
/// it prefers a call that reads before it writes, such as `compare_and_swap`.
fn through_handles(db: &Db, ops: &Batch, sync: bool, is_conditional: bool) -> crate::Result<SeqNo> {
    let Some(handles) = open_handles(db, ops)? else {
        return db.write(write_batch(ops), durability(sync));
    };

    if let [handle] = &handles[..]
        && let [(key, effect)] = &ops[..]
    {
        let key = Keyspace::split(key).1;
        match (effect, sync) {
            (OpEffect::Value(value), true) if is_conditional => {
                return replace(handle, key, Some(value.as_slice()));
            }
            (OpEffect::Deleted, true) if is_conditional => return replace(handle, key, None),
            (OpEffect::Value(value), true) => return handle.put(key, value),
            (OpEffect::Value(value), false) => return handle.put_buffered(key, value),
            (OpEffect::Deleted, true) => return handle.delete(key),
            (OpEffect::Deleted, false) => return handle.delete_buffered(key),
            (OpEffect::Expiring(value, at), true) => {
                return handle.put_with(key, value, Attributes::expiring(*at));
            }
            (OpEffect::DeletedUpTo(to), true) => {
                return handle.delete_range(key..Keyspace::split(to).1);
            }
            (OpEffect::Expiring(..) | OpEffect::DeletedUpTo(_), false) => {}
        }
    }

    let mut batch = WriteBatch::new();
    add_within(&mut batch, &handles, ops);
    db.write(batch, durability(sync))
}

/// Sets or deletes `key` with `compare_and_swap`, or with `pop_first` if that has the same effect.
/// If the call writes nothing, the oracle rejects the returned sequence number.
fn replace(handle: &KeyspaceHandle, key: &[u8], new: Option<&[u8]>) -> crate::Result<SeqNo> {
    if new.is_none() && handle.first()?.is_some_and(|(first, _)| first[..] == *key) {
        handle.pop_first()?;
    } else {
        let old = handle.get(key)?;
        handle.compare_and_swap(key, old.as_deref(), new)?;
    }
    Ok(handle.db().snapshot().seqno())
}

/// Runs only the most recently woken worker, which is the commit worker or the clock worker, until
/// `future` is ready. Pending flushes and compactions stay pending, as in a blocking write.
fn run_commit_worker(runtime: &InlineRuntime, future: WriteFuture) -> Result<SeqNo, Violation> {
    let step_last_worker = || runtime.step_one(runtime.woken_count().saturating_sub(1));
    let seqno = block_on(future, step_last_worker)?;
    // The commit worker stays woken after a commit, and a later `BackgroundStep` could select it.
    step_last_worker();
    Ok(seqno)
}

/// Waits for `future`, and polls it again only after it has called its waker. Meanwhile it calls
/// `make_progress`, which returns false if no work is left.
pub(super) fn block_on(
    mut future: WriteFuture,
    make_progress: impl Fn() -> bool,
) -> Result<SeqNo, Violation> {
    let is_woken = Arc::new(WakeFlag::default());
    let waker = Waker::from(Arc::clone(&is_woken));
    loop {
        if let Poll::Ready(result) = Pin::new(&mut future).poll(&mut Context::from_waker(&waker)) {
            return expect_ok("an asynchronous write", result);
        }
        while !is_woken.0.swap(false, Ordering::Acquire) {
            ensure(make_progress(), "an asynchronous write to wake its task", "no wake-up")?;
        }
    }
}

#[derive(Default)]
struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Release);
    }
}
