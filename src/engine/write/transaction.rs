//! Transactions: reads and writes that run while other writers wait in the commit queue.
//!
//! A transaction is a closure. The leader of a commit group runs the group's transactions one after
//! the other, in order of arrival, before it writes the group. Each transaction reads the latest
//! state, the writes queued before it, and its own writes. So transactions are serializable without
//! conflicts, and the writes of each form one batch of the group.
//!
//! Uncommitted writes are put into extra memtables on top of the superversion, with the sequence
//! numbers that they will get, so that all read paths work unchanged. Entries cannot be removed
//! from a memtable, so an undo drops the top memtable. The writes that survive the undo move to a
//! second memtable below it, which later undos leave alone.
//!
//! No writer waits for another writer's disk reads: a running transaction reads only from memory.
//! If a block is missing, the transaction leaves the queue, fetches the block, and queues again.
//! Only a block that is too large for the cache is read while other writers wait.

use std::any::Any;
use std::ops::RangeBounds;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use parking_lot::Mutex;

use super::queue::{Durability, Evaluate, Request};
use super::writer::StoreWriter;
use crate::engine::memtable::{Memtable, MemtableWriter};
use crate::engine::read::clock::{ReadPoint, TransactionScope};
use crate::engine::read::get::{PinnedValue, get};
use crate::engine::read::iter::Iter;
use crate::engine::read::reader::StoreReader;
use crate::engine::read::value::Value;
use crate::engine::tree::superversion::SuperVersion;
use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::format::batch::{BatchPosition, WriteBatch};
use crate::format::key::Trailer;
use crate::format::keyspace::{Key, KeyBounds};
use crate::format::range_tombstone;
use crate::table::{self, MissingPart, NoObserver};
use crate::types::{SeqNo, ValueKind};

/// The maximum number of attempts for a transaction that needs uncached blocks. The last attempt
/// reads from disk while other writers wait.
const ATTEMPTS_MAX: u32 = 16;

/// The handle through which a transaction reads and writes; see [`crate::Db::transact`].
///
/// Reads see the latest state and the transaction's own writes, which reach the store only when the
/// transaction returns `Ok`.
pub struct Transaction {
    pub(crate) reader: Arc<StoreReader>,
    /// The superversion without the transaction's own writes.
    base: Arc<SuperVersion>,
    /// The last sequence number before the transaction's first write.
    before: SeqNo,
    now_ms: u64,
    batch: WriteBatch,
    /// The position of the last savepoint in the batch.
    marked: BatchPosition,
    /// The value that `marked` had at the last undo.
    settled: BatchPosition,
    /// A memtable with the writes before `settled`, filled only when a read needs it. An undo to
    /// the last savepoint normally keeps this memtable, so a write is inserted at most twice: into
    /// `newer`, and then here.
    older: Option<OwnWrites>,
    /// A memtable with the writes from `settled` on, filled only when a read needs it. An undo
    /// drops this memtable.
    newer: Option<OwnWrites>,
    /// Whether this is a dry run: the transaction runs outside the queue, and its writes are not
    /// committed.
    pub(crate) is_dry_run: bool,
}

/// A savepoint in a transaction, to which [`Transaction::undo_to`] rolls back.
#[derive(Clone, Copy, Debug)]
pub struct UndoMark {
    count: u32,
    is_refused: bool,
}

/// A part of a transaction's batch, held in a memtable on top of a superversion.
struct OwnWrites {
    superversion: Arc<SuperVersion>,
    writer: MemtableWriter,
    end: BatchPosition,
}

impl OwnWrites {
    /// Creates an empty memtable on top of `base`, for the writes from the batch position `end` on.
    fn over(base: &Arc<SuperVersion>, end: BatchPosition) -> OwnWrites {
        let mut superversion = Arc::clone(base);
        OwnWrites { writer: push_memtable(&mut superversion), superversion, end }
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
        self.end = to;
    }
}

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
            older: None,
            newer: None,
            is_dry_run: false,
        }
    }

    /// Returns the value of `key`, or `None`.
    ///
    /// # Errors
    /// [`Error::NotInMemory`] if a disk read is needed. Return that error from the closure, and the
    /// transaction runs again once the value is in memory. Otherwise as [`crate::Db::get`].
    pub fn get(&mut self, key: impl Key) -> Result<Option<Value>> {
        let seqno = self.last_seqno();
        let found = get(self.superversion(), &key.stored(), seqno, &mut NoObserver)?;
        Ok(self.reader.unless_expired(found, self.now_ms)?.map(PinnedValue::into_value))
    }

    /// Like [`Transaction::get`], but the transaction may continue without the value if a disk read
    /// would be needed.
    ///
    /// # Errors
    /// [`Error::NotInMemory`] if a disk read is needed; otherwise as [`crate::Db::get`].
    pub fn get_in_memory(&mut self, key: impl Key) -> Result<Option<Value>> {
        table::from_memory(|| self.get(key)).0
    }

    /// Lets `work` read from disk while all other writers wait. The transaction keeps its place in
    /// the commit queue, and is not retried.
    pub fn without_giving_way<T>(&mut self, work: impl FnOnce(&mut Transaction) -> T) -> T {
        table::from_disk(|| work(self))
    }

    /// The pairs with a key in `range`, as they are now.
    pub fn range<K: Key, R: RangeBounds<K>>(&mut self, range: R) -> Iter {
        self.iter_within(KeyBounds::range(range))
    }

    /// The pairs whose key begins with `prefix`, as they are now.
    pub fn prefix(&mut self, prefix: impl Key) -> Iter {
        self.iter_within(KeyBounds::prefix(prefix))
    }

    fn iter_within(&mut self, bounds: KeyBounds) -> Iter {
        let at = ReadPoint { seqno: self.last_seqno(), now_ms: self.now_ms };
        let superversion = Arc::clone(self.superversion());
        Iter::of(&self.reader, superversion, at, bounds)
    }

    /// Stores a key-value pair.
    pub fn put(&mut self, key: impl Key, value: impl AsRef<[u8]>) -> &mut Transaction {
        self.write(&key.stored(), ValueKind::Put, value.as_ref())
    }

    /// Stores a key-value pair with attributes.
    pub fn put_with(
        &mut self,
        key: impl Key,
        value: impl AsRef<[u8]>,
        attributes: Attributes,
    ) -> &mut Transaction {
        self.batch.put_with(key, value, attributes);
        self
    }

    /// Deletes a key, whether or not it exists.
    pub fn delete(&mut self, key: impl Key) -> &mut Transaction {
        self.write(&key.stored(), ValueKind::Delete, &[])
    }

    /// Deletes all keys in a range.
    pub fn delete_range<K: Key, R: RangeBounds<K>>(&mut self, range: R) -> &mut Transaction {
        self.delete_within(&KeyBounds::range(range))
    }

    /// Deletes all keys that begin with `prefix`.
    pub fn delete_prefix(&mut self, prefix: impl Key) -> &mut Transaction {
        self.delete_within(&KeyBounds::prefix(prefix))
    }

    fn delete_within(&mut self, range: &KeyBounds) -> &mut Transaction {
        match range_tombstone::ends(range) {
            Some((from, to)) => self.write(&from, ValueKind::DeleteRange, &to),
            None => self,
        }
    }

    /// Creates a savepoint, so that later writes can be undone.
    ///
    /// ```
    /// # fn main() -> beachdb::Result<()> {
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let db = beachdb::Db::open(dir.path())?;
    /// db.transact(|tx| -> beachdb::Result<()> {
    ///     let mark = tx.put("tide", "low").mark();
    ///     tx.delete("tide").put("wind", "west").undo_to(mark);
    ///     Ok(())
    /// })?;
    /// assert!(db.get("tide")?.is_some() && db.get("wind")?.is_none());
    /// # Ok(())
    /// # }
    /// ```
    #[inline]
    pub fn mark(&mut self) -> UndoMark {
        self.marked = self.batch.end();
        self.inner_mark()
    }

    /// Creates a savepoint without changing `marked`. The cost of rolling back to it is
    /// proportional to the writes made since the last call of `mark`.
    #[inline]
    pub(crate) fn inner_mark(&self) -> UndoMark {
        UndoMark { count: self.batch.end().count, is_refused: self.batch.check().is_err() }
    }

    /// Discards the writes and the savepoints made since `mark`. Rolling back to the last savepoint
    /// is cheap, however often it is done. After rolling back to an earlier savepoint, the next
    /// read takes time proportional to all of the transaction's writes.
    pub fn undo_to(&mut self, mark: UndoMark) -> &mut Transaction {
        if mark.count < self.marked.count {
            (self.older, self.marked) = (None, BatchPosition::default());
        }
        if mark.count < self.batch.end().count {
            if self.newer.take().is_some_and(|newer| Arc::strong_count(&newer.superversion) > 1) {
                // An iterator is still using both memtables. Drop `older` too, so that the iterator
                // does not see new entries that reuse the undone sequence numbers.
                self.older = None;
            }
            self.settled = self.marked;
            self.batch.truncate(self.marked, mark.count);
        }
        if !mark.is_refused {
            self.batch.clear_error();
        }
        self
    }

    /// Removes the writes made so far from the transaction, and returns them. The transaction does
    /// not commit them, so the caller can pass them through a consensus protocol first.
    pub fn take_batch(&mut self) -> WriteBatch {
        (self.older, self.newer, self.marked, self.settled) = Default::default();
        std::mem::take(&mut self.batch)
    }

    /// Returns the attributes for a value with a TTL of `lifetime`, like
    /// [`Db::expiring_in`](crate::Db::expiring_in).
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

    /// Adds an operation. If an operation exceeds a limit, the whole batch is rejected at commit.
    pub(crate) fn write(&mut self, key: &[u8], kind: ValueKind, value: &[u8]) -> &mut Transaction {
        self.batch.push(kind, key, value);
        self
    }

    /// Returns a superversion that includes the transaction's writes so far.
    fn superversion(&mut self) -> &Arc<SuperVersion> {
        let (mut superversion, mut from) = (&self.base, BatchPosition::default());
        for (own, to) in [(&mut self.older, self.settled), (&mut self.newer, self.batch.end())] {
            if from != to {
                let own = own.get_or_insert_with(|| OwnWrites::over(superversion, from));
                own.extend(&self.reader, self.before, &self.batch, to);
                (superversion, from) = (&own.superversion, to);
            }
        }
        superversion
    }
}

impl std::fmt::Debug for Transaction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Transaction").field("batch", &self.batch).finish_non_exhaustive()
    }
}

/// Puts an empty memtable on top of a superversion, and returns its writer.
fn push_memtable(superversion: &mut Arc<SuperVersion>) -> MemtableWriter {
    let (memtable, writer) = Memtable::new();
    *superversion = Arc::new(superversion.with_memtable(memtable));
    writer
}

/// Inserts a valid batch into a memtable. Only iterators and future reads use this memtable. Every
/// iterator is registered in `snapshots`, so that list is enough to decide which range tombstones
/// are still needed.
fn insert(reader: &StoreReader, writer: &mut MemtableWriter, first: SeqNo, batch: &WriteBatch) {
    let inserted = writer.insert_batch(first, batch.as_bytes());
    writer.publish_ranges(Some(&|newer| reader.snapshots.last_before(newer)));
    debug_assert!(inserted.is_ok(), "{inserted:?}");
}

/// Runs the transactions of a group, and replaces each with the batch that it wrote. `before` is
/// the sequence number and the time just before the group's first write.
pub(super) fn evaluate_group(
    reader: &StoreReader,
    mut superversion: Arc<SuperVersion>,
    mut before: ReadPoint,
    group: &mut [&mut Request],
    spare: &mut Option<WriteBatch>,
) {
    let mut queued = None;
    let count =
        group.iter().rposition(|request| request.evaluate.is_some()).map_or(0, |last| last + 1);
    for (index, request) in group[..count].iter_mut().enumerate() {
        if let Some(evaluate) = request.evaluate.take() {
            request.batch = evaluate(&superversion, before, spare.take().unwrap_or_default());
        }
        // Make these writes readable for the group's later transactions. After the last
        // transaction, nothing reads them.
        if index + 1 < count && !request.batch.is_empty() {
            let queued = queued.get_or_insert_with(|| push_memtable(&mut superversion));
            insert(reader, queued, before.seqno.plus(1), &request.batch);
        }
        before.seqno = before.seqno.plus(request.batch.len() as u64);
        before.now_ms = request.batch.time_ms().unwrap_or(before.now_ms);
    }
}

type Panic = Box<dyn Any + Send>;

/// The outcome of one attempt to run a transaction.
enum AttemptOutcome<T, E> {
    /// The transaction finished. Holds its result and the number of bytes that it wrote.
    Done(Result<Result<T, E>, Panic>, u64),
    /// The transaction needs these blocks first, and wrote nothing.
    Missing(Vec<MissingPart>),
}

/// Receives the outcome of an attempt, together with the closure. The closure must not be dropped
/// by the leader: it may hold the store's last handle, and the store cannot be closed during a
/// commit.
type OutcomeSlot<T, E, F> = Arc<Mutex<Option<(AttemptOutcome<T, E>, F)>>>;

impl StoreWriter {
    /// Runs `work` in the commit queue and commits its writes; see [`crate::Db::transact`].
    pub(crate) fn transact<T, E, F>(&self, durability: Durability, mut work: F) -> Result<T, E>
    where
        F: FnMut(&mut Transaction) -> Result<T, E> + Send + 'static,
        T: Send + 'static,
        E: From<Error> + Send + 'static,
    {
        self.poison.check()?;
        for attempt in 1.. {
            let (request, slot) = self.request(durability, work, attempt < ATTEMPTS_MAX);
            self.enqueue_write(request)?;
            let end = slot.lock().take();
            match end {
                Some((AttemptOutcome::Done(done, size), _)) => {
                    // A transaction is throttled by its size like any writer, but the size is known
                    // only now.
                    self.throttle.delay(&*self.files.runtime, &self.throttle.writers, size);
                    return done.unwrap_or_else(|panic| resume_unwind(panic));
                }
                Some((AttemptOutcome::Missing(missing), again)) => {
                    // A get needs only one block, so a transaction that keeps finding blocks
                    // missing must be scanning a range. Double the readahead with each attempt.
                    self.fetch(&missing, 1 << (attempt - 1))?;
                    work = again;
                }
                None => break,
            }
        }
        Err(Error::Poisoned("a transaction was queued but never ran".to_owned()).into())
    }

    /// Like `transact`, for a caller that never blocks; see [`crate::Db::submit`].
    pub(crate) fn submit_transaction<T, E, F>(
        &self,
        durability: Durability,
        work: F,
        done: impl FnOnce(Result<T, E>) + Send + 'static,
    ) -> Result<()>
    where
        F: FnMut(&mut Transaction) -> Result<T, E> + Send + 'static,
        T: Send + 'static,
        E: From<Error> + Send + 'static,
    {
        self.poison.check()?;
        let (request, slot) = self.request(durability, work, true);
        let callback = move |committed: Result<SeqNo>| {
            let (end, _work) = slot.lock().take().unzip();
            done(match (committed, end) {
                (Err(error), _) => Err(error.into()),
                (Ok(_), Some(AttemptOutcome::Done(Ok(result), _))) => result,
                (Ok(_), Some(AttemptOutcome::Missing(..))) => Err(Error::NotInMemory.into()),
                (Ok(_), _) => {
                    Err(Error::InvalidArgument("the transaction panicked".to_owned()).into())
                }
            });
        };
        self.queue.submit(request, Box::new(callback))
    }

    /// Creates a request that runs `work` in the commit queue, and the slot for its outcome.
    fn request<T, E, F>(
        &self,
        durability: Durability,
        mut work: F,
        from_memory: bool,
    ) -> (Request, OutcomeSlot<T, E, F>)
    where
        F: FnMut(&mut Transaction) -> Result<T, E> + Send + 'static,
        T: Send + 'static,
        E: From<Error> + Send + 'static,
    {
        // Use a weak reference, so that closing the store does not wait for another writer to drop
        // this request.
        let (reader, slot) = (Arc::downgrade(&self.reader), Arc::new(Mutex::new(None)));
        let end = Arc::clone(&slot);
        let evaluate: Evaluate = Box::new(move |superversion, before, batch| {
            let Some(reader) = reader.upgrade() else { return WriteBatch::new() };
            let mut transaction = Transaction::new(&reader, superversion, before);
            transaction.batch = batch;
            let mut run = || {
                let _running = TransactionScope::begin(&reader);
                catch_unwind(AssertUnwindSafe(|| {
                    let done = work(&mut transaction)?;
                    transaction.batch.check().map_err(Error::InvalidArgument)?;
                    Ok(done)
                }))
            };
            let (done, missing) = if from_memory {
                table::from_memory_if_cacheable(run)
            } else {
                (run(), Vec::new())
            };
            if !missing.is_empty() {
                // Discard the result, even if the closure succeeded.
                *end.lock() = Some((AttemptOutcome::Missing(missing), work));
                return WriteBatch::new();
            }
            let writes = matches!(done, Ok(Ok(_)));
            let mut batch = if writes { transaction.batch } else { WriteBatch::new() };
            if let now_ms @ 1.. = TransactionScope::relied_on_ms() {
                // The transaction found an expired value, so persist the time of that read. Do so
                // even if the transaction failed, because its error may reveal the expiry to the
                // caller.
                transaction.reader.add_time_to_batch(&mut batch, now_ms);
            }
            *end.lock() = Some((AttemptOutcome::Done(done, batch.size_bytes() as u64), work));
            batch
        });
        (Request { batch: WriteBatch::new(), durability, evaluate: Some(evaluate) }, slot)
    }

    /// Reads the missing parts into memory. For a missing data block, reads `count` consecutive
    /// blocks.
    fn fetch(&self, missing: &[MissingPart], count: usize) -> Result<()> {
        let superversion = self.superversion.load_full();
        for missing in missing {
            let Some(file) = superversion.version.tables().find(|it| it.meta.id == missing.table)
            else {
                continue;
            };
            file.table()?.fetch(missing.part, count)?;
        }
        Ok(())
    }
}
