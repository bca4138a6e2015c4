//! Crate-private methods that the server needs in addition to the public API.

use std::sync::atomic::Ordering;

use super::Db;
use crate::engine::read::clock::{FOUND_EXPIRY_MS, ReadPoint, UNKNOWN_MS};
use crate::engine::read::snapshot::Snapshot;
use crate::engine::read::staged::{self, StagedValues};
use crate::engine::read::trace::Trace;
use crate::engine::read::transaction_scope::TransactionScope;
use crate::engine::read::value::Value;
use crate::engine::write::ready::ReadyWriter;
use crate::engine::write::transaction::Transaction;
use crate::error::Result;
use crate::types::SeqNo;

impl Db {
    /// The maximum number of keys with outstanding disk reads.
    pub(crate) const READS_AHEAD: usize = crate::engine::read::snapshot::READS_AHEAD;

    /// The maximum number of keys for [`Db::get_staged`].
    pub(crate) const STAGED_KEYS: usize = staged::STAGED_KEYS;

    /// Looks up stored keys together, as far as memory can answer them. It reads the given snapshot
    /// or the latest state, and also returns the sequence number at which it read.
    pub(crate) fn get_staged(
        &self,
        keys: &[&[u8]],
        snapshot: Option<&Snapshot>,
    ) -> (SeqNo, StagedValues) {
        if let Some(snapshot) = snapshot {
            return (snapshot.seqno(), snapshot.get_staged_stored(keys));
        }
        let (superversion, at, _pin) = self.reader.current_read_point();
        (at.seqno, self.reader.get_staged(&superversion, keys, at))
    }

    /// Whether a result of [`Db::get_staged`] at `seqno` is still the result of a get, in the given
    /// snapshot or in the latest state.
    pub(crate) fn is_current(
        &self,
        seqno: SeqNo,
        value: Option<&Value>,
        snapshot: Option<&Snapshot>,
    ) -> bool {
        let current = match snapshot {
            Some(snapshot) => snapshot.seqno(),
            None => self.reader.visible_seqno(),
        };
        let expires_ms = value.and_then(|value| value.attributes().expires_ms);
        seqno == current && expires_ms.is_none_or(|expires_ms| expires_ms > self.reader.read_ms())
    }

    /// Writes a batch that the cluster has committed, without an fsync. Unlike [`Db::write`], it
    /// does not check keyspace names.
    pub(crate) fn write_replicated(&self, batch: crate::WriteBatch) -> crate::Result<SeqNo> {
        self.writer()?.write(batch, crate::Durability::Buffered)
    }

    /// Like [`Db::sync`], but does not wait for queued writes. The event loop must not commit the
    /// requests that it has handed to the commit worker.
    pub(crate) fn sync_committed(&self) -> Result<()> {
        self.writer()?.sync()
    }

    /// Runs a transaction outside the commit queue and discards its writes, to load the blocks that
    /// it reads into memory. The transaction sees concurrent writes, even partial batches, so
    /// nothing may depend on its result.
    pub(crate) fn dry_run<T>(&self, work: impl FnOnce(&mut Transaction) -> T) -> T {
        let (superversion, at, _pin) = self.reader.current_read_point();
        // Give the transaction's writes sequence numbers that no real write uses.
        let at = ReadPoint { seqno: SeqNo(SeqNo::MAX.0 - u64::from(u32::MAX)), ..at };
        let mut transaction = Transaction::new(&self.reader, &superversion, at);
        transaction.is_dry_run = true;
        work(&mut transaction)
    }

    /// Runs `read` with disk reads disabled. A read that needs the disk fails with
    /// [`Error::NotInMemory`](crate::Error::NotInMemory).
    pub(crate) fn from_memory<T>(read: impl FnOnce() -> T) -> T {
        let (result, _missing) = crate::table::from_memory(read);
        result
    }

    /// Runs `read` without letting it read SSTable blocks larger than `size_max`. If it needs such
    /// a block, returns the block's size instead of the result of `read`.
    pub(crate) fn with_block_size_limit<T>(
        size_max: u64,
        read: impl FnOnce() -> Result<T>,
    ) -> std::result::Result<Result<T>, u64> {
        match crate::table::without_larger_blocks(size_max, read) {
            (_, Some(size)) => Err(size),
            (done, None) => Ok(done),
        }
    }

    /// The number of expired values that this handle's compactions have removed.
    pub(crate) fn expired_count(&self) -> u64 {
        let counts = *self.reader.counters.entries.lock();
        counts.dropped.expired + counts.expired_to_tombstones
    }

    /// Whether much data expires between the store's time and `until_ms`, so that advancing the time
    /// would free space. This reads no file.
    pub(crate) fn has_expiry_until(&self, until_ms: u64) -> bool {
        let Ok(writer) = self.writer() else { return false };
        let superversion = self.reader.superversion.load();
        let tables = superversion.version.tables();
        let in_tables = tables.flat_map(|file| file.meta.expiry.milestones_ms());
        let in_memtables = superversion.memtables().map(|memtable| memtable.last_expiry_ms());
        let surveyed =
            writer.compactions.state.try_lock().map(|it| it.schedule.garbage.next_expiry_ms);

        let now_ms = self.now_ms();
        let mut expiry_times = in_tables.chain(in_memtables).chain(surveyed);
        expiry_times.any(|at_ms| now_ms < at_ms && at_ms <= until_ms)
    }

    /// Takes the write lock, unless a buffered write of `size` bytes might have to wait.
    pub(crate) fn try_write(&self, size: usize) -> Option<ReadyWriter<'_>> {
        self.writer().ok()?.try_write(size)
    }

    /// Returns a number that grows while the disk completes the store's writes and fsyncs, or `None` if
    /// the store is not waiting for the disk.
    pub(crate) fn disk_progress(&self) -> Option<u64> {
        self.writer.as_ref()?.disk_calls.progress()
    }

    /// Like [`Db::get`], but also returns a trace if `wants_trace` returns true for the read's
    /// duration in nanoseconds.
    pub(crate) fn get_traced_if(
        &self,
        key: impl crate::Key,
        wants_trace: impl Fn(u64) -> bool,
    ) -> (Option<Trace>, Result<Option<Value>>) {
        self.reader.get_traced(&key.stored(), /* is_exact */ false, wants_trace)
    }

    /// Returns the latest time whose expiries no transaction can undo.
    pub(crate) fn settled_ms(&self) -> u64 {
        self.reader.clock.settled_ms(self.now_ms())
    }

    /// Takes a snapshot at the time [`Db::settled_ms`].
    pub(crate) fn settled_snapshot(&self) -> Snapshot {
        Snapshot::with_time(&self.reader, |now_ms| self.reader.clock.settled_ms(now_ms))
    }

    /// Returns the latest expiry time that this thread's reads have relied on since the last call.
    pub(crate) fn take_found_expiry_ms() -> u64 {
        FOUND_EXPIRY_MS.take()
    }

    /// Whether the disk has less free space than [`Db::keep_free`] has asked for.
    pub(crate) fn is_disk_nearly_full(&self) -> bool {
        let kept_free = self.reader.kept_free.load(Ordering::Relaxed);
        self.disk_space().is_some_and(|(free, _)| free < kept_free)
    }

    /// Begins to free all garbage. The history stays, unless the store `has_written`, and finds the disk full.
    pub(crate) fn free_garbage(&self, has_written: bool) {
        let Ok(writer) = self.writer() else { return };
        if has_written {
            writer.try_spare_space();
        }
        writer.free_garbage();
    }

    /// Starts the compactions that an earlier process left pending. Otherwise they wait for the
    /// next flush. Also makes the compaction worker load new SSTables into the block cache.
    pub(crate) fn begin_serving(&self) {
        if let Ok(writer) = self.writer() {
            writer.warm_up.expects_reads.store(true, Ordering::Relaxed);
            writer.wake_compactor();
        }
    }
}

impl Snapshot {
    /// Returns the time at which the snapshot reads, unless the store's time was unreadable.
    pub(crate) fn time_ms(&self) -> Option<u64> {
        (self.at.now_ms != UNKNOWN_MS).then_some(self.at.now_ms)
    }
}

impl Transaction {
    /// Returns the time at which the transaction reads, unless the store's time was unreadable.
    pub(crate) fn time_ms(&self) -> Option<u64> {
        (self.now_ms != UNKNOWN_MS).then_some(self.now_ms)
    }

    /// Makes the transaction read at a later time than the store's. The caller must commit that time.
    pub(crate) fn advance_time(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
    }

    /// Whether the transaction has found a value expired that is still live at the store's time.
    pub(crate) fn has_found_expiry(&self) -> bool {
        TransactionScope::relied_on_ms() > 0
    }
}
