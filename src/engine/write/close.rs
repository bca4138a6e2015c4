//! Closes a store: flushes and compacts if that saves the next open much work, syncs, and writes
//! the WAL's close frames.

use super::writer::StoreWriter;
use crate::error::Result;
use crate::runtime::Step;

/// If opening the store replayed more than this many bytes of WAL, the memtable is flushed at
/// close. Otherwise, in a series of short-lived processes, each process would replay more than the
/// previous one.
const REPLAY_BYTES_MAX: u64 = 384 << 10;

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
                self.files.runtime.sleep_us(100);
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
        let flushed = self.flush_before_close();
        // The WAL is still usable, so make buffered writes durable even if the flush or compaction
        // failed.
        self.sync()?;
        flushed?;
        self.finish()
    }

    /// Flushes and compacts if needed. Without this, a series of short-lived processes would replay
    /// more and more WAL data, and leave more and more SSTables.
    fn flush_before_close(&self) -> Result<()> {
        let flushes = self.should_flush() || self.should_flush_range_deletes();
        let is_limited = flushes && self.is_far_behind();
        if is_limited {
            // Set the limit before the flush, because the flush triggers the next compaction.
            self.compactions.limit(CLOSING_COMPACTION_MAX);
        }
        if flushes {
            self.flush()?;
        }
        // Wait for compactions only if no background job has failed. After a failure, leave them to
        // the next handle instead of waiting for the retry.
        let is_healthy =
            self.counters.background_errors.get() == 0 && !self.compactions.is_closing();
        let has_flushed = flushes || self.counters.flushes.get() > 0;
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
        self.debt(&self.superversion.load().version).bytes > CLOSING_COMPACTION_MAX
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
        self.tables.collect_garbage();
        let mut write_state = self.write_state.lock();
        // Rule 17: a store is never marked clean after an error.
        self.poison.check_failure()?;
        if let Some(error) = self.background_error.lock().clone() {
            return Err(error);
        }
        // After a failed job, leave the WAL unclosed, so that the next open runs recovery.
        if !write_state.wal.touched() || self.counters.background_errors.get() > 0 {
            return Ok(());
        }
        write_state.wal.close()
    }

    /// Whether the next open would have too much to replay, so that closing should flush.
    fn should_flush(&self) -> bool {
        let logs = self.write_state.lock().memtable_logs.len();
        self.recovery.replayed_bytes > REPLAY_BYTES_MAX || logs >= LIVE_LOGS_MAX
    }
}

/// A writable handle flushes once there are this many live WALs. This keeps the replay time from
/// growing over a series of short-lived processes.
pub(crate) const LIVE_LOGS_MAX: usize = 4;
