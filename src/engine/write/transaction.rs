//! [`Transaction`]: the reads and writes of a closure that runs in the commit queue.
//!
//! Uncommitted writes are put into extra memtables on top of the superversion, with the sequence
//! numbers that they will get, so that all read paths work unchanged. Entries cannot be removed
//! from a memtable, so an undo drops the top memtable. The writes that survive the undo move to a
//! second memtable below it, which later undos leave alone.

use std::ops::RangeBounds;
use std::sync::Arc;

use parking_lot::Mutex;

use super::savepoints::{SavepointId, Savepoints};
use crate::engine::memtable::{Memtable, MemtableWriter};
use crate::engine::read::clock::ReadPoint;
use crate::engine::read::get::{PinnedValue, get};
use crate::engine::read::iter::Iter;
use crate::engine::read::reader::StoreReader;
use crate::engine::read::value::Value;
use crate::engine::tree::superversion::SuperVersion;
use crate::error::Result;
use crate::format::attributes::Attributes;
use crate::format::batch::{BatchPosition, WriteBatch};
use crate::format::key::Trailer;
use crate::format::keyspace::{Key, KeyBounds, prepare_range_write};
use crate::format::origin::Origin;
use crate::table::{self, NoObserver};
use crate::types::{SeqNo, ValueKind};

/// The handle through which a transaction reads and writes; see [`crate::Db::transaction`].
///
/// Reads see the latest state and the transaction's own writes, which reach the store only when the
/// transaction returns `Ok`. [`handle.within(tx)`](crate::KeyspaceHandle::within) has all reads and
/// writes of a keyspace. No time passes within a transaction, so no key expires while it runs.
#[doc(alias("WriteTransaction", "txn"))]
pub struct Transaction {
    pub(crate) reader: Arc<StoreReader>,
    /// The superversion without the transaction's own writes.
    base: Arc<SuperVersion>,
    /// The last sequence number before the transaction's first write.
    before: SeqNo,
    pub(in crate::engine) now_ms: u64,
    pub(crate) batch: WriteBatch,
    /// The position of the last savepoint in the batch.
    marked: BatchPosition,
    /// The value that `marked` had at the last undo.
    settled: BatchPosition,
    savepoints: Savepoints,
    /// The ticket of the last new keyspace whose name is in the batch; see `NewKeyspaces`.
    pub(in crate::engine) named_ticket: u64,
    /// The lock exists so that [`crate::Readable`] can read through a shared reference.
    own: Mutex<OwnMemtables>,
    /// Whether this is a dry run: the transaction runs outside the queue, and its writes are not
    /// committed.
    pub(crate) is_dry_run: bool,
}

/// A savepoint in a transaction, to which [`Transaction::undo_to`] rolls back.
#[derive(Clone, Copy, Debug)]
pub struct UndoMark {
    id: SavepointId,
    count: u32,
    is_refused: bool,
    origin: Origin,
    named_ticket: u64,
}

/// The memtables that make a transaction's writes readable.
#[derive(Default)]
struct OwnMemtables {
    /// A memtable with the writes before `settled`, filled only when a read needs it. An undo to
    /// the last savepoint normally keeps this memtable, so a write is inserted at most twice: into
    /// `newer`, and then here.
    older: Option<OwnWrites>,
    /// A memtable with the writes from `settled` on, filled only when a read needs it. An undo
    /// drops this memtable.
    newer: Option<OwnWrites>,
}

/// A part of a transaction's batch, held in a memtable on top of a superversion.
struct OwnWrites {
    superversion: Arc<SuperVersion>,
    writer: MemtableWriter,
    end: BatchPosition,
}

impl OwnWrites {
    /// Creates an empty memtable on top of `base`, for the writes from the batch position `end` on.
    fn over(base: &Arc<SuperVersion>, before: SeqNo, end: BatchPosition) -> OwnWrites {
        let mut superversion = Arc::clone(base);
        let writer = push_memtable(&mut superversion, before.plus(u64::from(end.count)));
        OwnWrites { superversion, writer, end }
    }

    fn extend(
        &mut self,
        reader: &StoreReader,
        before: SeqNo,
        batch: &WriteBatch,
        to: BatchPosition,
    ) {
        let numbers = u64::from(self.end.count) + 1..=u64::from(to.count);
        for (number, op) in numbers.zip(batch.between(self.end, to.count).flatten()) {
            let trailer = Trailer::new(before.plus(number), op.kind());
            self.writer.insert_entry(op.key(), trailer, op.value());
        }
        self.writer.publish_ranges(Some(&|newer| reader.snapshots.last_before(newer)));
        self.writer.allow_dead_runs(false);
        self.end = to;
    }
}

/// # Reading, writing and savepoints
impl Transaction {
    pub(crate) fn new(
        reader: &Arc<StoreReader>,
        superversion: &Arc<SuperVersion>,
        at: ReadPoint,
    ) -> Transaction {
        Transaction {
            reader: Arc::clone(reader),
            base: Arc::clone(superversion),
            before: at.seqno,
            now_ms: at.now_ms,
            batch: WriteBatch::new(),
            marked: BatchPosition::default(),
            settled: BatchPosition::default(),
            savepoints: Savepoints::new(),
            named_ticket: 0,
            own: Mutex::default(),
            is_dry_run: false,
        }
    }

    /// Returns the value of `key`, or `None`.
    ///
    /// Plain bytes are a key of the keyspace `default`. For another keyspace, use
    /// [`KeyspaceHandle::within`](crate::KeyspaceHandle::within).
    ///
    /// # Errors
    /// As [`crate::Db::get`]. In [`crate::Db::transact`], a read that needs the disk fails with
    /// [`crate::Error::NotInMemory`]. Return that error from the closure, and the transaction runs
    /// again once the value is in memory.
    pub fn get(&mut self, key: impl Key) -> Result<Option<Value>> {
        self.get_shared(&self.reader.stored(&key)?)
    }

    /// Like [`Transaction::get`], for a stored key and through a shared reference.
    pub(crate) fn get_shared(&self, key: &[u8]) -> Result<Option<Value>> {
        let mut own = self.own.lock();
        let found = get(self.superversion(&mut own), key, self.last_seqno(), &mut NoObserver)?;
        drop(own);
        Ok(self.reader.unless_expired(found, self.now_ms)?.map(PinnedValue::into_value))
    }

    /// Like [`Transaction::get`], but the transaction may continue without the value if a disk read
    /// would be needed.
    ///
    /// Plain bytes are a key of the keyspace `default`. For another keyspace, use
    /// [`KeyspaceHandle::key`](crate::KeyspaceHandle::key).
    ///
    /// # Errors
    /// [`crate::Error::NotInMemory`] if a disk read is needed; otherwise as [`crate::Db::get`].
    pub fn get_in_memory(&mut self, key: impl Key) -> Result<Option<Value>> {
        let (found, _missing) = table::from_memory(|| self.get(key));
        found
    }

    /// Lets `work` read from disk while all other writers wait. The transaction keeps its place in
    /// the commit queue, and is not retried.
    #[doc(hidden)]
    pub fn without_giving_way<T>(&mut self, work: impl FnOnce(&mut Transaction) -> T) -> T {
        table::from_disk(|| work(self))
    }

    /// The pairs with a key in `range`, as they are now.
    #[doc(hidden)]
    pub fn range<K: Key, R: RangeBounds<K>>(&mut self, range: R) -> Iter {
        self.iter_within(KeyBounds::range(range))
    }

    /// The pairs whose key begins with `prefix`, as they are now.
    #[doc(hidden)]
    pub fn prefix(&mut self, prefix: impl Key) -> Iter {
        self.iter_within(KeyBounds::prefix(prefix))
    }

    pub(crate) fn iter_within(&self, bounds: KeyBounds) -> Iter {
        let at = ReadPoint { seqno: self.last_seqno(), now_ms: self.now_ms };
        let superversion = Arc::clone(self.superversion(&mut self.own.lock()));
        Iter::of(&self.reader, superversion, at, bounds)
    }

    /// Stores a key-value pair.
    ///
    /// Plain bytes are a key of the keyspace `default`. For another keyspace, use
    /// [`KeyspaceHandle::within`](crate::KeyspaceHandle::within).
    pub fn put(&mut self, key: impl Key, value: impl AsRef<[u8]>) -> &mut Transaction {
        key.prepare_write();
        self.batch_for_write().put(key, value);
        self
    }

    /// Stores a key-value pair with attributes.
    #[doc(hidden)]
    pub fn put_with(
        &mut self,
        key: impl Key,
        value: impl AsRef<[u8]>,
        attributes: Attributes,
    ) -> &mut Transaction {
        key.prepare_write();
        self.batch_for_write().put_with(key, value, attributes);
        self
    }

    /// Deletes a key, whether or not it exists.
    ///
    /// Plain bytes are a key of the keyspace `default`. For another keyspace, use
    /// [`KeyspaceHandle::within`](crate::KeyspaceHandle::within).
    pub fn delete(&mut self, key: impl Key) -> &mut Transaction {
        key.prepare_write();
        self.batch_for_write().delete(key);
        self
    }

    /// Deletes all keys in a range.
    #[doc(hidden)]
    pub fn delete_range<K: Key, R: RangeBounds<K>>(&mut self, range: R) -> &mut Transaction {
        prepare_range_write(&range);
        self.batch_for_write().delete_range(range);
        self
    }

    /// Deletes all keys that begin with `prefix`.
    #[doc(hidden)]
    pub fn delete_prefix(&mut self, prefix: impl Key) -> &mut Transaction {
        prefix.prepare_write();
        self.batch_for_write().delete_prefix(prefix);
        self
    }

    /// Creates a savepoint, so that later writes can be undone.
    ///
    /// ```
    /// # fn main() -> beachdb::Result<()> {
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let db = beachdb::Db::open(dir.path())?;
    /// db.transaction(|tx| -> beachdb::Result<()> {
    ///     let mark = tx.put("tide", "low").mark();
    ///     tx.delete("tide").put("wind", "west").undo_to(mark);
    ///     Ok(())
    /// })?;
    /// assert!(db.get("tide")?.is_some() && db.get("wind")?.is_none());
    /// # Ok(())
    /// # }
    /// ```
    #[inline]
    #[doc(alias("savepoint"))]
    pub fn mark(&mut self) -> UndoMark {
        self.marked = self.batch.end();
        self.inner_mark()
    }

    /// Creates a savepoint without changing `marked`. The cost of rolling back to it is
    /// proportional to the writes made since the last call of `mark`.
    #[inline]
    pub(crate) fn inner_mark(&self) -> UndoMark {
        UndoMark {
            id: self.savepoints.current(),
            count: self.batch.end().count,
            is_refused: self.batch.check().is_err(),
            origin: self.batch.origin,
            named_ticket: self.named_ticket,
        }
    }

    /// Discards the writes and the savepoints made since `mark`. Rolling back to the last savepoint
    /// is cheap, however often it is done. After rolling back to an earlier savepoint, the next
    /// read takes time proportional to all of the transaction's writes.
    ///
    /// A savepoint of another transaction, or one that was already discarded, would cut the writes
    /// at an arbitrary place. The transaction then fails with [`crate::Error::InvalidArgument`], and
    /// writes nothing.
    pub fn undo_to(&mut self, mark: UndoMark) -> &mut Transaction {
        if !self.savepoints.roll_back(mark.id, mark.count, self.batch.end().count) {
            return self;
        }

        let own = self.own.get_mut();
        if mark.count < self.marked.count {
            own.older = None;
            self.marked = BatchPosition::default();
        }
        if mark.count < self.batch.end().count {
            if let Some(newer) = own.newer.take()
                && Arc::strong_count(&newer.superversion) > 1
            {
                // An iterator is still using both memtables. Drop `older` too, so that the iterator
                // does not see new entries that reuse the undone sequence numbers.
                own.older = None;
            }
            self.settled = self.marked;
            self.batch.truncate(self.marked, mark.count);
        }

        self.batch.origin = mark.origin;
        self.named_ticket = mark.named_ticket;
        if !mark.is_refused {
            self.batch.clear_error();
        }
        self
    }

    /// Removes the writes made so far from the transaction, and returns them. The transaction does
    /// not commit them, so the caller can pass them through a consensus protocol first.
    pub fn take_batch(&mut self) -> WriteBatch {
        self.own = Mutex::default();
        self.marked = BatchPosition::default();
        self.settled = BatchPosition::default();
        self.savepoints.discard_after(0);
        self.named_ticket = 0;
        std::mem::take(&mut self.batch)
    }

    /// Returns the attributes for a value with a TTL of `lifetime`, like
    /// [`Db::expiring_in`](crate::Db::expiring_in). Call it before `within(tx)` borrows the
    /// transaction, or call [that of the original handle](crate::KeyspaceHandle::expiring_in).
    #[must_use]
    pub fn expiring_in(&self, lifetime: std::time::Duration) -> Attributes {
        Attributes::expiring_after(self.now_ms, lifetime.as_millis())
    }

    /// Returns the sequence number of the transaction's last write so far. If the transaction has
    /// written nothing, returns the sequence number of the last write before it.
    #[must_use]
    pub fn last_seqno(&self) -> SeqNo {
        self.before.plus(self.batch.len() as u64)
    }

    /// Fails if the transaction has tried to roll back to a savepoint that it does not have.
    pub(super) fn check_savepoints(&self) -> Result<()> {
        self.savepoints.check()
    }

    /// Adds an operation. If an operation exceeds a limit, the whole batch is rejected at commit.
    pub(crate) fn write(&mut self, key: &[u8], kind: ValueKind, value: &[u8]) -> &mut Transaction {
        self.batch.push(kind, key, value);
        self
    }

    /// Returns a superversion that includes the transaction's writes so far.
    fn superversion<'t>(&'t self, own: &'t mut OwnMemtables) -> &'t Arc<SuperVersion> {
        let mut superversion = &self.base;
        let mut from = BatchPosition::default();
        // Stack `older` and then `newer` on the base, and bring each up to date.
        for (slot, to) in [(&mut own.older, self.settled), (&mut own.newer, self.batch.end())] {
            if from == to {
                continue;
            }
            let writes =
                slot.get_or_insert_with(|| OwnWrites::over(superversion, self.before, from));
            writes.extend(&self.reader, self.before, &self.batch, to);
            superversion = &writes.superversion;
            from = to;
        }
        superversion
    }
}

impl std::fmt::Debug for Transaction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Transaction").field("batch", &self.batch).finish_non_exhaustive()
    }
}

/// Puts an empty memtable for the writes after `seqno` on top of a superversion, and returns its
/// writer.
pub(super) fn push_memtable(superversion: &mut Arc<SuperVersion>, seqno: SeqNo) -> MemtableWriter {
    let (memtable, writer) = Memtable::new();
    *superversion = Arc::new(superversion.with_memtable(memtable, seqno));
    writer
}
