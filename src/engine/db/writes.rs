//! The methods of [`Db`] that need a writing handle.

use std::ops::RangeBounds;
use std::path::Path;

use super::Db;
use crate::engine::write::ingest::IngestWriter;
use crate::engine::write::notifier::NextWrite;
use crate::engine::write::queue::Durability;
use crate::engine::write::transaction::Transaction;
use crate::engine::write::writer::StoreWriter;
use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::format::batch::WriteBatch;
use crate::format::keyspace::{Key, KeyBounds, StoredKey};
use crate::types::SeqNo;

impl Db {
    /// Returns the writer. Every call that may wait for other writers must get the writer through
    /// this method.
    pub(super) fn writer(&self) -> Result<&StoreWriter> {
        self.reader.check_may_wait()?;
        self.writer.as_deref().ok_or(Error::ReadOnly)
    }

    /// Stores a key-value pair; durable ([`Durability::Sync`]) when it returns.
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
    pub fn delete_range<K: Key, R: RangeBounds<K>>(&self, range: R) -> Result<SeqNo> {
        self.write_one(|batch| batch.delete_range(range))
    }

    /// Deletes all keys that begin with `prefix`, like [`Db::delete_range`].
    ///
    /// # Errors
    /// As [`Db::write`].
    pub fn delete_prefix(&self, prefix: impl Key) -> Result<SeqNo> {
        self.write_one(|batch| batch.delete_prefix(prefix))
    }

    /// Commits a single operation, durably.
    fn write_one(&self, add: impl FnOnce(&mut WriteBatch) -> &mut WriteBatch) -> Result<SeqNo> {
        let mut batch = WriteBatch::new();
        add(&mut batch);
        self.write(batch, Durability::Sync)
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
        if batch.names_keyspace() {
            return self.write_with_names(batch, durability);
        }
        self.writer()?.write(batch, durability)
    }

    /// Runs a transaction: if `work` returns `Ok`, all its writes are committed atomically and durably; if it
    /// returns an error, nothing changes. Transactions are serializable: each sees the result of all earlier
    /// writes, and no other write comes in between.
    ///
    /// `work` runs when it reaches the front of the commit queue, possibly on another writer's
    /// thread. All other writers wait meanwhile, so keep it short. It may run more than once: a
    /// read that needs the disk fails, the next writer proceeds, and `work` runs again once the
    /// data is in memory. It may read the store directly, but must write only through the
    /// transaction.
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
        F: FnMut(&mut Transaction) -> Result<T, E> + Send + 'static,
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
        F: FnMut(&mut Transaction) -> Result<T, E> + Send + 'static,
        T: Send + 'static,
        E: From<Error> + Send + 'static,
    {
        self.writer()?.transact(durability, work)
    }

    /// Runs a transaction for a caller that must never block, such as an event loop: returns immediately, and
    /// calls `done` with the result, on another thread, once everything is durable. `done` may submit more
    /// transactions; a blocking write in it fails.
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
    /// # Errors
    /// As [`Db::write`].
    pub fn compare_and_set(
        &self,
        key: impl Key,
        old: Option<&[u8]>,
        new: Option<&[u8]>,
    ) -> Result<bool> {
        let key = StoredKey::from_stored(key.stored());
        let [old, new] = [old, new].map(|bytes| bytes.map(<[u8]>::to_vec));
        self.transact(move |tx| {
            let is_old = tx.get(&key)?.as_deref() == old.as_deref();
            match &new {
                Some(new) if is_old => tx.put(&key, new),
                None if is_old => tx.delete(&key),
                _ => tx,
            };
            Ok(is_old)
        })
    }

    /// Stores a key-value pair if the key is absent, and returns whether the pair was stored.
    ///
    /// # Errors
    /// As [`Db::write`].
    pub fn put_if_absent(&self, key: impl Key, value: impl AsRef<[u8]>) -> Result<bool> {
        self.compare_and_set(key, None, Some(value.as_ref()))
    }

    /// Adds `by` to the decimal number stored under `key` (0 if absent) and returns the sum. The
    /// expiry time and tag are kept.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] when the value is not an integer from −2⁶³ to 2⁶³ − 1 in canonical form, or the sum is
    /// out of range; nothing is changed then. Otherwise as [`Db::write`].
    pub fn increment(&self, key: impl Key, by: i64) -> Result<i64> {
        let key = StoredKey::from_stored(key.stored());
        self.transact(move |tx| tx.increment(&key, by))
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

    /// Makes everything written so far durable.
    ///
    /// # Errors
    /// As [`Db::write`]; a failed sync poisons the store.
    pub fn sync(&self) -> Result<()> {
        self.writer()?.sync()
    }

    /// Flushes all memtables to SSTables, and returns when that is done.
    ///
    /// # Errors
    /// As [`Db::write`]. After a failure, all data is still in the WALs.
    pub fn flush(&self) -> Result<()> {
        self.writer()?.flush()
    }

    /// Compacts everything in `range` into one sorted run, dropping the tombstones and old versions
    /// that no snapshot needs, and returns when that is done. [`Db::compact_all`] does this for all
    /// keyspaces. Memtables are flushed first. Data written during the call may not be compacted.
    ///
    /// Takes as long as reading and rewriting the range, and needs as much free space as the input
    /// SSTables. After a crash, each compaction job has taken effect completely or not at all.
    ///
    /// # Errors
    /// As [`Db::flush`], and [`crate::Error::Corruption`] when an SSTable in the range is corrupt.
    /// That SSTable is left unchanged.
    pub fn compact<K: Key, R: RangeBounds<K>>(&self, range: R) -> Result<()> {
        let (from, to) = KeyBounds::range_or_everything(range).outer();
        self.writer()?.compact(from, to)
    }

    /// Compacts the whole store, as [`Db::compact`] does for a range. Also removes the retained
    /// WALs, and the old manifests if they contain a deleted key.
    ///
    /// # Errors
    /// As [`Db::compact`].
    pub fn compact_all(&self) -> Result<()> {
        self.compact::<&str, _>(..)
    }

    /// Waits until all pending flushes and compactions are done.
    ///
    /// # Errors
    /// As [`Db::compact`].
    pub fn wait_for_compactions(&self) -> Result<()> {
        self.writer()?.wait_for_compactions()
    }

    /// Cancels the running compaction, which leaves the tree as it was before that job. This handle
    /// starts no further compactions. Reads, writes and flushes continue.
    ///
    /// Use this when a program has to exit while another thread is in [`Db::compact`] or
    /// [`Db::wait_for_compactions`]. Those calls then return [`crate::Error::Poisoned`], and the
    /// store can be closed.
    pub fn stop_compactions(&self) {
        self.writer.iter().for_each(|writer| writer.stop_compactions());
    }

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
        self.writer()?.ingest(&files)
    }
}
