//! Buffered writes for threads that must not wait: the server's event loop, and Raft's thread.
//!
//! An ordinary buffered write can wait for a long time. Another thread may hold the write lock during an
//! fsync or a script, and a WAL grows or rotates only with fsyncs. A [`ReadyWriter`] exists only if none
//! of that applies. It holds the write lock, so nothing can change before its commit.

use parking_lot::MutexGuard;

use super::request::{Durability, LocalWork, Request};
use super::transaction::Transaction;
use super::writer::{StoreWriter, WriteState};
use crate::engine::read::clock::TimeSource;
use crate::error::{Error, Result};
use crate::format::batch::WriteBatch;
use crate::format::block::HUGE_SIZE;
use crate::types::SeqNo;

/// The bytes of the WAL that are left for a frame's header, a time mark and the store's own records.
const MARGIN_SIZE: u64 = 1024;

/// The right to make one buffered write at once, ahead of the commit queue.
pub(crate) struct ReadyWriter<'w> {
    writer: &'w StoreWriter,
    write_state: MutexGuard<'w, WriteState>,
    /// The size of the largest batch that needs no wait.
    pub(crate) room: usize,
}

impl StoreWriter {
    /// Takes the write lock, unless a buffered write of `size` bytes might have to wait.
    pub(crate) fn try_write(&self, size: usize) -> Option<ReadyWriter<'_>> {
        if let Some(mut time) = self.due_time() {
            let ready = self.try_lock(size)?;
            if let Err(error) = ready.commit(&mut time, LocalWork::NONE, TimeSource::Store) {
                // The caller's commit reports this error.
                self.background_error.lock().get_or_insert(error);
            }
        }
        self.try_lock(size)
    }

    fn try_lock(&self, size: usize) -> Option<ReadyWriter<'_>> {
        if self.throttle.is_slowing() || self.full_disk.is_full() {
            return None;
        }
        let write_state = self.write_state.try_lock()?;
        if write_state.memtable.memtable().size_bytes() >= self.reader.options.memtable_size_max() {
            return None;
        }

        // A huge batch may wait for a flush.
        let room = write_state.wal.room().min(HUGE_SIZE as u64).checked_sub(MARGIN_SIZE)? as usize;
        (size <= room).then_some(ReadyWriter { writer: self, write_state, room })
    }
}

impl ReadyWriter<'_> {
    pub(crate) fn write(self, batch: WriteBatch) -> Result<()> {
        batch.check().map_err(Error::InvalidArgument)?;
        let mut request = Request { batch, durability: Durability::Buffered, evaluate: None };
        self.commit(&mut request, LocalWork::NONE, TimeSource::Caller).map(drop)
    }

    /// Runs a transaction on this thread, and commits its writes.
    pub(crate) fn transact<T>(self, work: impl FnOnce(&mut Transaction) -> Result<T>) -> Result<T> {
        let writer = self.writer;
        writer.transact_through(Durability::Buffered, work, |mut request, local| {
            self.commit(&mut request, local, TimeSource::Caller)
        })
    }

    fn commit(
        self,
        request: &mut Request,
        local: LocalWork<'_>,
        time_source: TimeSource,
    ) -> Result<SeqNo> {
        self.writer.commit_locked(self.write_state, &mut [request], local, time_source)
    }
}
