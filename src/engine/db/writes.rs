//! The methods of [`Db`] that need a writing handle. The API pages show the hidden ones as methods
//! of a keyspace handle.

use std::ops::RangeBounds;
use std::path::Path;

use super::Db;
use crate::engine::compaction::report::JobReport;
use crate::engine::compaction::state::WantedJob;
use crate::engine::write::future::WriteFuture;
use crate::engine::write::ingest::IngestWriter;
use crate::engine::write::notifier::NextWrite;
use crate::engine::write::request::Durability;
use crate::engine::write::transaction::Transaction;
use crate::engine::write::writer::StoreWriter;
use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::format::batch::WriteBatch;
use crate::format::keyspace::{Key, KeyBounds, StoredKey};
use crate::types::{Level, SeqNo};

/// # Writing
///
/// TTLs, counters, range deletes and compare-and-swap are methods of
/// [`KeyspaceHandle`](crate::KeyspaceHandle).
impl Db {
    /// Returns the writer. Every call that may wait for other writers must get the writer through
    /// this method.
    pub(super) fn writer(&self) -> Result<&StoreWriter> {
        self.reader.check_may_wait()?;
        self.writer.as_deref().ok_or(Error::ReadOnly)
    }

    /// Like `writer`, for a call that covers all earlier writes, including the asynchronous ones.
    pub(super) fn writer_after_queue(&self) -> Result<&StoreWriter> {
        let writer = self.writer()?;
        writer.wait_for_queued_writes();
        Ok(writer)
    }

    /// Stores a key-value pair; durable ([`Durability::Sync`]) when it returns.
    ///
    /// Plain bytes are a key of the keyspace `default`. For another keyspace, use
    /// [`KeyspaceHandle::put`](crate::KeyspaceHandle::put).
    ///
    /// # Errors
    /// As [`Db::write`].
    pub fn put(&self, key: impl Key, value: impl AsRef<[u8]>) -> Result<SeqNo> {
        self.write_one(|batch| batch.put(key, value))
    }

    /// Stores a key-value pair with attributes (an expiry time, a tag); durable when it returns.
    ///
    /// The key is absent for every read that begins at or after the expiry time. Expiry uses the
    /// store's clock, which never goes back. [`crate::Value::attributes`] returns the attributes.
    ///
    /// # Errors
    /// As [`Db::write`].
    #[doc(hidden)]
    pub fn put_with(
        &self,
        key: impl Key,
        value: impl AsRef<[u8]>,
        attributes: Attributes,
    ) -> Result<SeqNo> {
        self.write_one(|batch| batch.put_with(key, value, attributes))
    }

    /// Deletes a key, whether or not it exists; durable when it returns.
    ///
    /// Plain bytes are a key of the keyspace `default`. For another keyspace, use
    /// [`KeyspaceHandle::delete`](crate::KeyspaceHandle::delete).
    ///
    /// # Errors
    /// As [`Db::write`].
    pub fn delete(&self, key: impl Key) -> Result<SeqNo> {
        self.write_one(|batch| batch.delete(key))
    }

    /// Deletes all keys in a range with a single operation, however many there are; durable when it returns.
    ///
    /// Compaction reclaims the space. SSTables whose entries are all deleted are dropped without
    /// being rewritten.
    ///
    /// # Errors
    /// As [`Db::write`].
    #[doc(hidden)]
    pub fn delete_range<K: Key, R: RangeBounds<K>>(&self, range: R) -> Result<SeqNo> {
        self.write_one(|batch| batch.delete_range(range))
    }

    /// Deletes all keys that begin with `prefix`, like [`Db::delete_range`].
    ///
    /// # Errors
    /// As [`Db::write`].
    #[doc(hidden)]
    pub fn delete_prefix(&self, prefix: impl Key) -> Result<SeqNo> {
        self.write_one(|batch| batch.delete_prefix(prefix))
    }

    /// Stores a key-value pair without an fsync; see [`Durability::Buffered`].
    ///
    /// # Errors
    /// As [`Db::write`].
    #[doc(alias("no_sync", "nosync"))]
    #[doc(hidden)]
    pub fn put_buffered(&self, key: impl Key, value: impl AsRef<[u8]>) -> Result<SeqNo> {
        self.write(batch_of(|batch| batch.put(key, value)), Durability::Buffered)
    }

    /// Deletes a key without an fsync; see [`Durability::Buffered`].
    ///
    /// # Errors
    /// As [`Db::write`].
    #[doc(hidden)]
    pub fn delete_buffered(&self, key: impl Key) -> Result<SeqNo> {
        self.write(batch_of(|batch| batch.delete(key)), Durability::Buffered)
    }

    /// Stores a key-value pair without blocking. The future is ready once the pair is durable; see
    /// [`Db::write_async`].
    #[doc(hidden)]
    pub fn put_async(&self, key: impl Key, value: impl AsRef<[u8]>) -> WriteFuture {
        self.write_async(batch_of(|batch| batch.put(key, value)), Durability::Sync)
    }

    /// Commits a single operation, durably.
    fn write_one(&self, add: impl FnOnce(&mut WriteBatch) -> &mut WriteBatch) -> Result<SeqNo> {
        self.write(batch_of(add), Durability::Sync)
    }

    /// Commits a batch atomically and returns the sequence number of its last operation.
    ///
    /// # Errors
    /// [`crate::Error::InvalidArgument`] when a limit is exceeded, and [`crate::Error::Io`] when
    /// the WAL cannot grow (a full disk): nothing was written, and later writes may succeed. If the
    /// append or the sync itself fails, the outcome is unknown: this write fails, and every later
    /// write fails with [`crate::Error::Poisoned`] until the store is reopened. A failed background
    /// flush is reported by the next write, which then writes nothing.
    pub fn write(&self, batch: WriteBatch, durability: Durability) -> Result<SeqNo> {
        self.reader.check_origin(batch.origin)?;
        if self.writes_names(&batch) {
            return self.transact_with(durability, move |tx| tx.write_with_names(&batch));
        }
        self.writer()?.write(batch, durability)
    }

    /// Like [`Db::write`], but returns at once. The future works with any async runtime, and yields
    /// the result that `write` would have returned.
    ///
    /// The write is queued by this call, so writes commit in the order of the calls. A background
    /// thread commits the queued writes in groups that share one fsync. The queue has no size
    /// limit, so limit the number of futures that you have not awaited yet.
    #[doc(alias("async", "await", "future", "flush_async", "tokio"))]
    pub fn write_async(&self, batch: WriteBatch, durability: Durability) -> WriteFuture {
        let (future, complete) = WriteFuture::pending();
        match self.submit_write(batch, durability, complete) {
            Ok(()) => future,
            Err(error) => WriteFuture::failed(error),
        }
    }

    /// Whether a commit of this batch stores the name of a keyspace, which needs a transaction.
    #[inline]
    fn writes_names(&self, batch: &WriteBatch) -> bool {
        batch.names_keyspace() || self.reader.new_keyspaces.has_unstored_after(0)
    }

    /// Queues a batch without blocking. `done` is called only if this returns `Ok`.
    fn submit_write(
        &self,
        batch: WriteBatch,
        durability: Durability,
        done: impl FnOnce(Result<SeqNo>) + Send + 'static,
    ) -> Result<()> {
        self.reader.check_origin(batch.origin)?;
        if !self.writes_names(&batch) {
            return self.writer()?.submit_batch(batch, durability, Box::new(done));
        }
        let work =
            move |tx: &mut Transaction| tx.without_giving_way(|tx| tx.write_with_names(&batch));
        self.submit(durability, work, done)
    }

    /// Returns a handle for waiting until the next write. Writers pay no cost while there is no
    /// waiter. To avoid missing a write, get the handle first, then read, and wait only if the read
    /// found nothing.
    ///
    /// The wait ends once a write or an ingest is visible to reads; a synced write is durable by
    /// then. It also ends after a sync or a flush, and when the store is closed.
    ///
    /// ```
    /// # fn main() -> beachdb::Result<()> {
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let db = beachdb::Db::open(dir.path())?;
    /// use std::time::Duration;
    ///
    /// let next = db.next_write()?;
    /// assert!(db.get("job")?.is_none() && !next.wait(Duration::ZERO));
    /// std::thread::scope(|scope| {
    ///     scope.spawn(|| db.put("job", "dig"));
    ///     assert!(next.wait(Duration::MAX));          // in async code: next.await
    ///     assert!(db.get("job").unwrap().is_some());
    /// });
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::ReadOnly`] and [`Error::Closed`].
    pub fn next_write(&self) -> Result<NextWrite> {
        let notifier = &self.writer()?.notifier;
        if notifier.is_closed() { Err(Error::Closed) } else { Ok(notifier.subscribe()) }
    }

    /// Makes everything written so far durable. That includes the writes that
    /// [`Db::write_async`] and [`Db::submit`] have queued, unless they fail: each reports its own
    /// result. Inside a callback of `submit`, the call does not wait for later requests.
    ///
    /// # Errors
    /// As [`Db::write`]; a failed sync poisons the store.
    #[doc(alias("fsync", "persist", "flush_wal"))]
    pub fn sync(&self) -> Result<()> {
        self.writer_after_queue()?.sync()
    }
}

/// # Transactions
///
/// Start with [`Db::transaction`]. The other forms avoid waiting, and restrict the closure in return.
impl Db {
    /// Runs a serializable transaction. If `work` returns `Ok`, its writes are committed atomically
    /// and durably. If it returns an error or panics, nothing changes.
    ///
    /// `work` runs exactly once, on this thread, and may borrow local variables. No other write
    /// comes between its reads and its writes, so there are no conflicts and no retries.
    ///
    /// **All other writers wait while `work` runs, also while it reads from disk.** Readers do not
    /// wait. If a busy store has transactions that read uncached data, use [`Db::transact`], which
    /// lets other writers proceed during those reads.
    ///
    /// `work` must read and write only through the transaction. Open the keyspaces first, and then use
    /// [`within`](crate::KeyspaceHandle::within). A read or a write that bypasses the transaction fails.
    ///
    /// ```
    /// # fn main() -> beachdb::Result<()> {
    /// let db = beachdb::Db::in_memory()?;
    /// let carts = db.open_keyspace("carts")?;
    /// let mut names = vec!["ada", "bob"];
    /// db.transaction(|tx| -> beachdb::Result<()> {
    ///     while let Some(name) = names.pop() {
    ///         carts.within(tx).put(name, "empty");
    ///     }
    ///     Ok(())
    /// })?;
    /// assert_eq!(carts.len()?, 2);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The error that `work` returns, and as [`Db::write`]. If the store cannot accept writes at
    /// all, `work` does not run.
    #[doc(alias("begin_write", "write_tx", "commit", "rollback"))]
    pub fn transaction<T, E: From<Error>>(
        &self,
        work: impl FnOnce(&mut Transaction) -> Result<T, E>,
    ) -> Result<T, E> {
        self.transaction_with(Durability::Sync, work)
    }

    /// Like [`Db::transaction`], with a choice of durability. With [`Durability::Buffered`], the
    /// data that the transaction wrote or read may not be on stable storage when this call returns.
    ///
    /// # Errors
    /// As [`Db::transaction`].
    pub fn transaction_with<T, E: From<Error>>(
        &self,
        durability: Durability,
        work: impl FnOnce(&mut Transaction) -> Result<T, E>,
    ) -> Result<T, E> {
        self.writer()?.transact_once(durability, work)
    }

    /// Like [`Db::transaction`], but other writers do not wait for this transaction's disk reads.
    ///
    /// `work` may run more than once, so it is an `Fn` and should have no side effects. If a read needs
    /// the disk, it fails with [`Error::NotInMemory`], the writes of that attempt are discarded, and
    /// `work` runs again once the data is in memory. It may run on another writer's thread.
    /// Choose [`Db::transaction`] unless disk reads or many contending threads slow your writers down.
    ///
    /// ```
    /// # fn main() -> beachdb::Result<()> {
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let db = beachdb::Db::open(dir.path())?;
    /// db.put("ada", "7")?;
    /// let moved = db.transact(|tx| -> beachdb::Result<bool> {
    ///     let Some(value) = tx.get("ada")? else { return Ok(false) };
    ///     tx.put("bob", value).delete("ada");
    ///     Ok(true)
    /// })?;
    /// assert!(moved && db.get("ada")?.is_none());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The error that `work` returns, and as [`Db::write`].
    pub fn transact<T, E, F>(&self, work: F) -> Result<T, E>
    where
        F: Fn(&mut Transaction) -> Result<T, E> + Send + 'static,
        T: Send + 'static,
        E: From<Error> + Send + 'static,
    {
        self.transact_with(Durability::Sync, work)
    }

    /// Like [`Db::transact`], with a choice of durability. With [`Durability::Buffered`], the data
    /// that the transaction wrote or read may not be on stable storage when this call returns.
    ///
    /// # Errors
    /// As [`Db::transact`].
    pub fn transact_with<T, E, F>(&self, durability: Durability, work: F) -> Result<T, E>
    where
        F: Fn(&mut Transaction) -> Result<T, E> + Send + 'static,
        T: Send + 'static,
        E: From<Error> + Send + 'static,
    {
        self.writer()?.transact(durability, work)
    }

    /// Runs a transaction for a caller that must never block, such as an event loop: returns immediately, and
    /// calls `done` with the result, on another thread, once everything is durable. `done` may submit more
    /// transactions; a blocking write in it fails. A caller that may block should use [`Db::transaction`].
    ///
    /// All data that the transaction reads must be in memory. Otherwise `done` gets
    /// [`Error::NotInMemory`] and nothing has changed. In that case, read the keys on a thread that
    /// may block, and submit the transaction again.
    ///
    /// The number of queued transactions is not limited, and each uses some memory until it runs.
    /// The caller must apply backpressure.
    ///
    /// # Errors
    /// As [`Db::write`], when the transaction was not accepted; `done` is then never called.
    pub fn submit<T, E, F>(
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
        self.writer()?.submit_transaction(durability, work, done)
    }

    /// Compare-and-swap: sets `key` to `new` if its current value is `old`, and returns whether the
    /// value matched. `None` as `old` means that the key is absent, and `None` as `new` deletes the
    /// key. As with [`Db::put`], the new value has no expiry time.
    ///
    /// ```
    /// # fn main() -> beachdb::Result<()> {
    /// let db = beachdb::Db::in_memory()?;
    /// assert!(db.compare_and_swap("tide", None, Some("low"))?);
    /// assert!(!db.compare_and_swap("tide", Some("high"), None)?);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Db::write`].
    #[doc(alias("cas"))]
    #[doc(hidden)]
    pub fn compare_and_swap<V: AsRef<[u8]>>(
        &self,
        key: impl Key,
        old: Option<V>,
        new: Option<V>,
    ) -> Result<bool> {
        key.prepare_write();
        let key = StoredKey::from_stored(self.reader.stored(&key)?);
        let old = old.map(|value| value.as_ref().to_vec());
        let new = new.map(|value| value.as_ref().to_vec());
        self.transact(move |tx| {
            if tx.get(&key)?.as_deref() != old.as_deref() {
                return Ok(false);
            }
            match &new {
                Some(new) => tx.put(&key, new),
                None => tx.delete(&key),
            };
            Ok(true)
        })
    }

    /// Stores a key-value pair if the key is absent, and returns whether the pair was stored.
    ///
    /// # Errors
    /// As [`Db::write`].
    #[doc(hidden)]
    pub fn put_if_absent(&self, key: impl Key, value: impl AsRef<[u8]>) -> Result<bool> {
        self.compare_and_swap(key, None, Some(value.as_ref()))
    }

    /// Adds `by` to the decimal number stored under `key` (0 if absent) and returns the sum. The
    /// expiry time and tag are kept.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] when the value is not an integer from −2⁶³ to 2⁶³ − 1 in canonical form, or the sum is
    /// out of range; nothing is changed then. Otherwise as [`Db::write`].
    #[doc(hidden)]
    pub fn increment(&self, key: impl Key, by: i64) -> Result<i64> {
        self.increment_with(key, by, Attributes::default())
    }

    /// Like [`Db::increment`], but a counter that this call creates gets `attributes`.
    ///
    /// The call creates the counter if the key is absent or has expired. An existing counter keeps
    /// its own expiry time and tag, even if it has neither.
    ///
    /// ```
    /// # fn main() -> beachdb::Result<()> {
    /// # let db = beachdb::Db::in_memory()?;
    /// // Allow 100 requests in the minute that begins with the first request.
    /// let minute = std::time::Duration::from_secs(60);
    /// let requests = db.increment_with("requests:ada", 1, db.expiring_in(minute))?;
    /// assert!(requests <= 100);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Db::increment`].
    #[doc(hidden)]
    pub fn increment_with(&self, key: impl Key, by: i64, attributes: Attributes) -> Result<i64> {
        key.prepare_write();
        let key = StoredKey::from_stored(self.reader.stored(&key)?);
        self.transact(move |tx| tx.increment_with(&key, by, attributes))
    }

    /// Stores a value under the next key of an append log, durably, and returns that key without
    /// its keyspace; see [`Transaction::append`].
    ///
    /// # Errors
    /// As [`Db::write`].
    #[doc(hidden)]
    pub fn append(&self, prefix: impl Key, value: impl AsRef<[u8]>) -> Result<Vec<u8>> {
        prefix.prepare_write();
        let prefix = StoredKey::from_stored(self.reader.stored(&prefix)?);
        let value = value.as_ref().to_vec();
        self.transact(move |tx| tx.append(&prefix, &value, Attributes::default()))
    }
}

/// # Flushes and compactions
///
/// The store does this work by itself, so most programs need none of these methods.
impl Db {
    /// Flushes all memtables to SSTables, and returns when that is done. Like [`Db::sync`], it
    /// includes the queued writes.
    ///
    /// # Errors
    /// As [`Db::write`]. After a failure, all data is still in the WALs.
    pub fn flush(&self) -> Result<()> {
        self.writer_after_queue()?.flush()
    }

    /// Like [`Db::compact_all`], for a range of keys.
    #[doc(hidden)]
    pub fn compact<K: Key, R: RangeBounds<K>>(&self, range: R) -> Result<()> {
        let bounds = KeyBounds::range_or_everything(range);
        self.reader.check_origin(bounds.origin)?;
        let (from, to) = bounds.outer();
        self.writer_after_queue()?.compact(from, to)
    }

    /// Runs the one job that the store would run next by itself, and describes it. Returns `None` if no
    /// job is due. The memtable is not flushed.
    ///
    /// With [`Options::auto_compact`](crate::Options::auto_compact) turned off, this shows a tree as it
    /// settles:
    ///
    /// ```
    /// # fn main() -> beachdb::Result<()> {
    /// # let dir = tempfile::tempdir().unwrap();
    /// let db = beachdb::Options::new().auto_compact(false).open(dir.path())?;
    /// for tide in ["low", "rising", "high", "falling"] {
    ///     db.put("tide", tide)?;
    ///     db.flush()?;
    /// }
    /// while let Some(job) = db.compact_step()? {
    ///     println!("{}: {} SSTables became {}", job.cause, job.inputs.len(), job.outputs.len());
    /// }
    /// assert_eq!(db.tables().len(), 1);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Db::compact_all`].
    pub fn compact_step(&self) -> Result<Option<JobReport>> {
        self.single_job::<&str, _>(None, .., /* is_dry_run */ false)
    }

    /// Predicts the job of [`Db::compact_step`], and changes nothing.
    ///
    /// # Errors
    /// As [`Db::compact_all`].
    pub fn predict_step(&self) -> Result<Option<JobReport>> {
        self.single_job::<&str, _>(None, .., /* is_dry_run */ true)
    }

    /// Merges a level into the next one, whether or not that is due, and describes the job. Returns
    /// `None` if the level is empty, or if the strategy is FIFO. The memtable is not flushed.
    /// [A handle](crate::KeyspaceHandle::compact_level) merges only a range.
    ///
    /// # Errors
    /// As [`Db::compact_all`], and [`crate::Error::InvalidArgument`] if no level lies below this one.
    pub fn compact_level(&self, level: Level) -> Result<Option<JobReport>> {
        self.single_job::<&str, _>(Some(level), .., /* is_dry_run */ false)
    }

    /// Runs or predicts the merge of a level's SSTables in a range, or the next job if no level is given.
    pub(crate) fn single_job<K: Key, R: RangeBounds<K>>(
        &self,
        level: Option<Level>,
        range: R,
        is_dry_run: bool,
    ) -> Result<Option<JobReport>> {
        let bounds = KeyBounds::range_or_everything(range);
        self.reader.check_origin(bounds.origin)?;
        let (from, to) = bounds.outer();
        let wanted = match level {
            None => WantedJob::Next,
            Some(level) if level < Level::MAX => WantedJob::MergeDown { level, from, to },
            Some(level) => {
                let what = format!("no level lies below {level}; give a level from 0 to 5");
                return Err(Error::InvalidArgument(what));
            }
        };
        self.writer_after_queue()?.request_job(wanted, is_dry_run)
    }

    /// Makes the handle run every merge that is due when it closes, if it has added an SSTable.
    #[cfg(feature = "cli")]
    pub(crate) fn settle_at_close(&self) {
        if let Some(writer) = &self.writer {
            writer.compactions.state.lock().schedule.settles_at_close = true;
        }
    }

    /// Ends the undo of all range deletes so far, as the passing of ten minutes does.
    #[cfg(feature = "lab")]
    pub(crate) fn end_undo(&self) {
        self.reader.end_undo();
    }

    /// Compacts the whole store into one sorted run, and returns when that is done. It drops the
    /// tombstones and old versions that neither a snapshot nor the undo of a recent range delete needs.
    /// [A handle](crate::KeyspaceHandle::compact) compacts only a range.
    ///
    /// The store's history still has deleted data afterwards. [`Db::erase_history`] removes that too.
    ///
    /// The memtables are flushed first, but data written during the call may not be compacted. The
    /// call needs as much free space as its input SSTables. After a crash, each compaction job has
    /// taken effect completely or not at all.
    ///
    /// # Errors
    /// As [`Db::flush`], and [`crate::Error::Corruption`] when an SSTable is corrupt.
    pub fn compact_all(&self) -> Result<()> {
        self.compact::<&str, _>(..)
    }

    /// Removes all deleted and overwritten data that no snapshot needs from the store's files. Earlier
    /// writes can then no longer be undone. A file that an iterator reads stays until that is dropped.
    ///
    /// It ends the undo of recent range deletes, and works like [`Db::compact_all`]. It then verifies the
    /// SSTables that it did not rewrite. Finally it removes the retained WALs, and the old manifests if
    /// they contain a deleted key.
    ///
    /// # Errors
    /// As [`Db::compact_all`]. If the compaction is not expected to fit on the disk, nothing is erased.
    /// After corruption, the retained WALs and the old manifests are kept for a repair.
    #[doc(alias("purge", "vacuum"))]
    pub fn erase_history(&self) -> Result<()> {
        self.writer_after_queue()?.erase_history().map(drop)
    }

    /// Waits for the flushes and compactions that the earlier writes have made necessary. Later writes
    /// do not prolong the wait.
    ///
    /// # Errors
    /// As [`Db::compact_all`].
    pub fn wait_for_compactions(&self) -> Result<()> {
        self.writer_after_queue()?.wait_for_compactions()
    }

    /// Cancels the running compaction, which leaves the tree as it was before that job. This handle
    /// starts no further compactions. Reads, writes and flushes continue.
    ///
    /// Use this when a program has to exit while another thread is in [`Db::compact_all`] or
    /// [`Db::wait_for_compactions`]. Those calls then return [`crate::Error::Poisoned`], and the
    /// store can be closed. Closing or dropping the handle then waits for no merge.
    pub fn stop_compactions(&self) {
        if let Some(writer) = &self.writer {
            writer.stop_compactions();
        }
    }

    /// Whether compactions have stopped because one of them found corruption.
    #[cfg(all(feature = "server", unix))]
    pub(crate) fn has_compaction_found_corruption(&self) -> bool {
        self.writer.as_ref().is_some_and(|writer| writer.has_compaction_found_corruption())
    }
}

/// # Bulk loading
impl Db {
    /// Begins an ingest: ascending keys are written directly to SSTables, bypassing the WAL, and
    /// become part of the store atomically.
    ///
    /// # Errors
    /// [`crate::Error::ReadOnly`] and [`crate::Error::Poisoned`].
    pub fn ingest_writer(&self) -> Result<IngestWriter<'_>> {
        IngestWriter::new(self.writer()?)
    }

    /// Adds SSTables built with [`crate::TableBuilder`] to the store, atomically and durably, and
    /// returns their sequence number. The files may be given in any order. An ingested entry
    /// replaces an existing value of its key.
    ///
    /// The files are read, verified and copied; they are not needed afterwards.
    ///
    /// # Errors
    /// [`crate::Error::InvalidArgument`] when two SSTables overlap; [`crate::Error::NotOurs`] and
    /// [`crate::Error::Corruption`] for invalid files; otherwise as [`IngestWriter::commit`].
    pub fn ingest<P: AsRef<Path>>(&self, files: impl IntoIterator<Item = P>) -> Result<SeqNo> {
        let files: Vec<_> = files.into_iter().map(|path| path.as_ref().to_owned()).collect();
        self.writer_after_queue()?.ingest(&files)
    }
}

fn batch_of(add: impl FnOnce(&mut WriteBatch) -> &mut WriteBatch) -> WriteBatch {
    let mut batch = WriteBatch::new();
    add(&mut batch);
    batch
}
