//! The batches and transactions that wait in the commit queue.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use crate::engine::read::clock::ReadPoint;
use crate::engine::tree::superversion::SuperVersion;
use crate::error::Result;
use crate::format::batch::{KEYSPACE_NAME_PREFIX, WriteBatch};
use crate::types::SeqNo;

/// How durable a write is when it returns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[doc(alias("fsync", "WriteOptions", "PersistMode"))]
pub enum Durability {
    /// The WAL record is on stable storage: the write survives a power loss.
    #[default]
    Sync,
    /// The WAL record has been handed to the kernel: the write survives any exit or crash of the
    /// process. A power loss may lose writes made since the last sync. The lost writes are always
    /// the most recent ones, in whole batches.
    Buffered,
}

/// The input of a transaction that has reached the front of the commit queue. The transaction adds
/// its writes to `batch` and returns that batch.
pub(crate) struct Turn {
    pub(super) superversion: Arc<SuperVersion>,
    /// The sequence number and the time just before the transaction's first write.
    pub(super) before: ReadPoint,
    pub(super) batch: WriteBatch,
}

/// How a queued transaction is run.
pub(crate) enum Evaluate {
    /// Whichever thread leads the group calls this function.
    Anywhere(Box<dyn FnOnce(Turn) -> WriteBatch + Send>),
    /// The transaction is the [`LocalWork`] of the thread that queued it, which is waiting.
    OnThread,
}

/// The transaction of the current thread, if its closure cannot move to another thread.
pub(crate) struct LocalWork<'w>(Option<&'w mut dyn FnMut(Turn) -> WriteBatch>);

impl<'w> LocalWork<'w> {
    pub(super) const NONE: LocalWork<'w> = LocalWork(None);

    pub(super) fn of(work: &'w mut dyn FnMut(Turn) -> WriteBatch) -> LocalWork<'w> {
        LocalWork(Some(work))
    }

    pub(super) fn run(&mut self, turn: Turn) -> WriteBatch {
        match &mut self.0 {
            Some(work) => work(turn),
            None => turn.batch,
        }
    }
}

/// A queued batch or transaction.
pub(crate) struct Request {
    /// For a transaction, this is empty until the transaction has run.
    pub(crate) batch: WriteBatch,
    pub(crate) durability: Durability,
    /// For a transaction, the function that produces the batch.
    pub(super) evaluate: Option<Evaluate>,
}

impl Request {
    /// Whether the batch adds no value to the store. The name of a keyspace does not count: if a full
    /// disk has refused the keyspace's first write, its name comes with the deletes that free space.
    pub(super) fn only_deletes(&self) -> bool {
        self.batch
            .ops()
            .all(|op| op.kind().is_tombstone() || op.key().starts_with(KEYSPACE_NAME_PREFIX))
    }
}

/// Receives the result of a non-blocking request.
pub(crate) type Callback = Box<dyn FnOnce(Result<SeqNo>) + Send>;

thread_local! {
    /// Whether this thread is running a [`Callback`]. Such a thread must not block on a write,
    /// because it may have to lead the next group.
    static IS_IN_CALLBACK: Cell<bool> = const { Cell::new(false) };
}

pub(crate) fn is_in_callback() -> bool {
    IS_IN_CALLBACK.get()
}

/// Calls a callback. A panic in it does not affect the caller.
pub(super) fn run_callback(callback: Callback, result: Result<SeqNo>) {
    let outer = IS_IN_CALLBACK.replace(true);
    let _ = catch_unwind(AssertUnwindSafe(|| callback(result)));
    IS_IN_CALLBACK.set(outer);
}
