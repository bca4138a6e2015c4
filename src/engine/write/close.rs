//! Closes a store: flushes and compacts if that saves the next open much work, syncs, and writes
//! the WAL's close frames.

use super::writer::StoreWriter;
use crate::engine::tree::retained_wals::is_retryable_with_space;
use crate::error::Result;
use crate::runtime::Step;

/// The memtable is flushed at close if its WALs have more than this many bytes. Every later process
/// would have to replay them.
const LIVE_BYTES_MAX: u64 = 384 << 10;

/// A lower limit applies to a series of short-lived processes, because many small writes take longer
/// to replay than a few large ones. It applies only above [`REPLAYED_ENTRIES_MAX`] entries.
const REPLAYED_BYTES_MAX: u64 = 128 << 10;
const REPLAYED_ENTRIES_MAX: u64 = 500;

/// A flush at close needs this much free space for the next WAL and the manifest, in bytes, besides
/// the space for its SSTables.
const SPARE_SPACE: u64 = 256 << 10;

/// A handle that flushes at close also runs the pending compactions, if their inputs total at most
/// this many bytes. If the inputs are larger, the handle only compacts the new SSTables with each
/// other.
const CLOSING_COMPACTION_MAX: u64 = 16 << 20;

impl StoreWriter {
    /// Flushes if the next open would have much to replay, syncs, and closes.
    pub(crate) fn close(&self) -> Result<()> {
        // Other handles may be writing. Commit the writes that are already queued, and reject later
        // writes.
        while !self.queue.close() {
            if self.commit_step() != Step::Worked {
                self.reader.files.runtime.sleep_us(100);
            }
        }

        let closed = self.poison.check().and_then(|()| self.flush_and_finish());
        if let Err(error) = &closed {
            // Dropping the handle must not mark the store as cleanly closed after an error.
            self.poison.set(error);
            self.close_without_sync();
        }
        closed
    }

    fn flush_and_finish(&self) -> Result<()> {
        let was_healthy = self.reader.counters.background_errors.get() == 0;
        let flushed = self.flush_before_close();
        // The WAL is still usable, so make buffered writes durable even if the flush or compaction
        // failed.
        self.sync()?;

        match flushed {
            // The flush only saves time later, and all its data is in the WAL.
            Err(error) if was_healthy && is_retryable_with_space(&error) => match self.finish() {
                Err(error) if is_retryable_with_space(&error) => Ok(()),
                finished => finished,
            },
            Err(error) => Err(error),
            Ok(()) => self.finish(),
        }
    }

    /// Flushes and compacts if needed. Without this, a series of short-lived processes would replay
    /// more and more WAL data, and leave more and more SSTables.
    fn flush_before_close(&self) -> Result<()> {
        let flushes = (self.has_much_to_replay() && self.has_room_for_flush())
            || self.should_flush_range_deletes();
        let is_limited = flushes && self.is_far_behind();
        if is_limited {
            // Set the limit before the flush, because the flush triggers the next compaction.
            self.compactions.limit(CLOSING_COMPACTION_MAX);
        }

        if flushes {
            self.flush()?;
        } else if !self.reader.superversion.load().immutables.is_empty()
            && self.has_room_for_flush()
        {
            self.wait_for_flushes()?;
        }

        // Wait for compactions only if no background job has failed. After a failure, leave them to
        // the next handle instead of waiting for the retry.
        let is_healthy =
            self.reader.counters.background_errors.get() == 0 && !self.compactions.is_closing();
        let has_flushed = flushes || self.reader.counters.flushes.get() > 0;
        if has_flushed && is_healthy && (is_limited || !self.is_far_behind()) {
            // The flush worker may not have signalled the change yet.
            self.compactions.tree_changed();
            // Wait only for required compactions. Optional ones run only for callers that wait for
            // all compactions.
            self.wake_compactor();
            self.wait_for_compactor(|| self.compactions.is_up_to_date())?;
        }
        Ok(())
    }

    /// Whether the compaction debt is too large to work off while closing.
    fn is_far_behind(&self) -> bool {
        self.reader.debt(&self.reader.superversion.load().version).bytes > CLOSING_COMPACTION_MAX
    }

    /// Closes without a sync: durable writes stay durable, and buffered ones stay buffered.
    pub(crate) fn close_without_sync(&self) {
        // After an error the WAL is left as it is, and the next open recovers.
        let _ = self.finish();
    }

    /// Stops the workers and marks the WAL as closed.
    fn finish(&self) -> Result<()> {
        self.stop_clock();
        if let Some(worker) = self.queue.worker.get() {
            worker.stop();
            // Submitted requests still get their results.
            while self.commit_step() == Step::Worked {}
        }
        self.compactions.close();

        // Take this lock before stopping the workers: another handle may hold it while it waits for
        // a flush.
        let write_state = self.write_state.lock();
        if !self.poison.close() {
            return Ok(());
        }
        drop(write_state);

        self.notifier.close();
        for worker in [&self.compactor, &self.flusher] {
            if let Some(worker) = worker.get() {
                worker.stop();
            }
        }
        self.reader.tables.collect_garbage();

        let mut write_state = self.write_state.lock();
        // Rule 17: a store is never marked clean after an error.
        self.poison.check_failure()?;
        if let Some(error) = self.background_error.lock().clone() {
            return Err(error);
        }
        // After a failed job, leave the WAL unclosed, so that the next open runs recovery.
        if !write_state.wal.touched() || self.reader.counters.background_errors.get() > 0 {
            return Ok(());
        }
        write_state.wal.close()
    }

    /// Whether the next open would have so much to replay that closing should flush the memtable.
    fn has_much_to_replay(&self) -> bool {
        let write_state = self.write_state.lock();
        let logs = write_state.memtable_logs.len();
        // A memtable has several WALs only if this handle has replayed them.
        let replayed = self.reader.recovery.replayed_bytes;
        let live_bytes = write_state.wal.size_bytes() + if logs > 1 { replayed } else { 0 };
        let entries = write_state.memtable.memtable().entries();

        let has_many_small_writes =
            replayed.min(live_bytes) > REPLAYED_BYTES_MAX && entries > REPLAYED_ENTRIES_MAX;
        live_bytes > LIVE_BYTES_MAX || has_many_small_writes || logs >= LIVE_LOGS_MAX
    }

    /// Whether the disk has room for the SSTables of all memtables. A flush that runs out of space
    /// would delete the retained WALs.
    fn has_room_for_flush(&self) -> bool {
        let size: u64 = self.reader.superversion.load().memtables().map(|it| it.size_bytes()).sum();
        let files = &self.reader.files;
        files.vfs.space(&files.dir).is_none_or(|(free, _)| free >= size + SPARE_SPACE)
    }
}

/// A writable handle flushes once there are this many live WALs. This keeps the replay time from
/// growing over a series of short-lived processes.
pub(crate) const LIVE_LOGS_MAX: usize = 4;
