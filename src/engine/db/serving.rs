//! What the server needs beyond the public face.

use super::Db;
use crate::engine::read::clock::ReadPoint;
use crate::engine::read::trace::Trace;
use crate::engine::read::value::Value;
use crate::engine::write::transaction::Transaction;
use crate::engine::write::wal::Wal;
use crate::error::Result;
use crate::types::SeqNo;

impl Db {
    /// For how many keys the disk is asked at a time.
    pub(crate) const READS_AHEAD: usize = crate::engine::read::snapshot::READS_AHEAD;

    /// Makes the gets of these stored keys that follow soon faster, by letting their cache misses overlap.
    pub(crate) fn prefetch(&self, keys: &[&[u8]]) {
        self.reader.superversion.load().memtables().for_each(|memtable| memtable.prefetch(keys));
    }

    /// Writes a batch that a cluster has agreed on, without a sync. Unlike [`Db::write`], it does not check keyspace names.
    pub(crate) fn write_replicated(&self, batch: crate::WriteBatch) -> crate::Result<SeqNo> {
        self.writer()?.write(batch, crate::Durability::Buffered)
    }

    /// Runs a transaction outside the queue and drops its writes: what it has read from disk is then in memory. It sees what
    /// others write meanwhile, even half of a batch, so nothing may depend on what it finds.
    pub(crate) fn rehearse<T>(&self, work: impl FnOnce(&mut Transaction) -> T) -> T {
        let (view, at, _pin) = self.reader.present();
        // Its own writes have numbers that nobody else's get.
        let at = ReadPoint { seqno: SeqNo(SeqNo::MAX.0 - u64::from(u32::MAX)), ..at };
        let mut transaction = Transaction::new(&self.reader, &view, at);
        transaction.is_rehearsal = true;
        work(&mut transaction)
    }

    /// Runs `read`, in which whatever needs the disk fails with [`Error::NotInMemory`](crate::Error::NotInMemory).
    pub(crate) fn from_memory<T>(read: impl FnOnce() -> T) -> T {
        crate::table::from_memory(read).0
    }

    /// Runs `read`, which may read no block from a table that is larger than this. If it needs one, the block's size is returned
    /// instead of its error.
    pub(crate) fn sparing<T>(
        size_max: u64,
        read: impl FnOnce() -> Result<T>,
    ) -> std::result::Result<Result<T>, u64> {
        match crate::table::without_larger_blocks(size_max, read) {
            (_, Some(size)) => Err(size),
            (done, None) => Ok(done),
        }
    }

    /// How many expired values the merges of this handle have removed.
    pub(crate) fn expired_count(&self) -> u64 {
        self.reader.counters.expired.get()
    }

    /// Whether a buffered write of a batch of `size` bytes may have to wait for the disk.
    pub(crate) fn may_wait(&self, size: usize) -> bool {
        let Some(writer) = &self.writer else { return false };
        let is_full = || {
            let writing = writer.writing.lock();
            writing.memtable.memtable().size_bytes() >= self.reader.options.memtable_size
                || !writing.wal.has_room_for(Wal::record_size(size as u64))
        };
        writer.throttle.is_slowing() || is_full()
    }

    /// Like [`Db::get`], with a trace if `is_wanted` says so, given the read's duration in nanoseconds.
    pub(crate) fn get_watched(
        &self,
        key: impl crate::Key,
        is_wanted: impl Fn(u64) -> bool,
    ) -> (Option<Trace>, Result<Option<Value>>) {
        self.reader.get_traced(&key.stored(), false, is_wanted)
    }

    /// Frees the space of the old logs, and returns whether there were any.
    pub(crate) fn remove_old_logs(&self) -> bool {
        self.writer().is_ok_and(|writer| writer.old_logs.remove_all(&writer.files))
    }

    /// Starts compactions that an earlier process left due; otherwise they wait for the next flush.
    pub(crate) fn begin_compactions(&self) {
        if let Ok(writer) = self.writer() {
            writer.wake_compactor();
        }
    }
}
