//! Closes a store: flushes and compacts if that saves the next open much work, syncs, and writes
//! the WAL's close frames.

use super::full_disk::SPARE_SPACE;
use super::writer::StoreWriter;
use crate::engine::compaction::picker;
use crate::engine::compaction::scheduler::CLOSING_RUNS_MAX;
use crate::engine::tree::retained_wals::is_retryable_with_space;
use crate::error::{Error, Result};
use crate::runtime::probe::Probe;
use crate::runtime::{self, Step};

/// The memtable is flushed at close if its WALs have more than this many bytes. Every later process
/// would have to replay them.
const LIVE_BYTES_MAX: u64 = 384 << 10;

/// A lower limit applies to a series of short-lived processes, because many small writes take longer
/// to replay than a few large ones. It applies only above [`REPLAYED_ENTRIES_MAX`] entries.
const REPLAYED_BYTES_MAX: u64 = 128 << 10;
const REPLAYED_ENTRIES_MAX: u64 = 500;

impl StoreWriter {
    /// Flushes if the next open would have much to replay, syncs, and closes. Calls `on_poll` while it
    /// waits for compactions.
    pub(crate) fn close(&self, on_poll: &dyn Fn()) -> Result<()> {
        // Other handles may be writing. Commit the writes that are already queued, and reject later
        // writes.
        while !self.queue.close() {
            if self.commit_step() != Step::Worked {
                self.reader.files.runtime.sleep_us(100);
            }
        }

        let closed = self.poison.check().and_then(|()| self.flush_and_finish(on_poll));
        if let Err(error) = &closed {
            // Dropping the handle must not mark the store as cleanly closed after an error.
            self.poison.set(error);
            self.close_without_sync();
        }
        closed
    }

    fn flush_and_finish(&self, on_poll: &dyn Fn()) -> Result<()> {
        let was_healthy = self.reader.counters.background_errors.get() == 0;
        let flushed = self.flush_before_close(on_poll);
        // The WAL is still usable, so make buffered writes durable even if the flush or compaction
        // failed.
        self.sync()?;
        self.wait_for_freeing();

        // The flush only saves time later, and all its data is in the WAL. So a lack of space is no
        // error if it appeared only now, or if the handle has had no space from the start.
        let excuses_full_disk =
            (was_healthy && flushed.is_err()) || self.full_disk.was_full_at_open();
        let excuse = |result: Result<()>| match result {
            Err(error) if excuses_full_disk && is_retryable_with_space(&error) => Ok(()),
            result => result,
        };
        excuse(flushed)?;
        excuse(self.finish())
    }

    /// Flushes and compacts if needed. Without this, a series of short-lived processes would replay
    /// more and more WAL data, and leave more and more SSTables.
    fn flush_before_close(&self, on_poll: &dyn Fn()) -> Result<()> {
        // This comes before the flush, because the flush triggers the next compaction.
        self.compactions.begin_closing();
        // A large load leaves nothing in the WAL, whose later flush would make the next merges due.
        let settles = self.compactions.state.lock().schedule.settles_at_close;
        let ends_load = settles && self.has_new_tables();
        if (ends_load || self.has_much_to_replay()) && self.has_room_for_flush() {
            self.flush()?;
        } else if !self.reader.superversion.load().immutables.is_empty()
            && self.has_room_for_flush()
        {
            self.wait_for_flushes()?;
        }

        let has_new_tables = self.has_new_tables();
        if !self.may_wait_for_compactions() || !(has_new_tables || self.suspects_garbage()?) {
            return Ok(());
        }
        // A load that has added no SSTable is a short command.
        self.compactions.state.lock().schedule.settles_at_close &= has_new_tables;

        // The jobs may take long, and the buffered writes must not wait for them.
        self.sync()?;
        match self.run_due_jobs(on_poll) {
            // `stop_compactions` has ended the wait.
            Err(Error::Closed) => Ok(()),
            waited => waited,
        }
    }

    /// Whether this handle has flushed or ingested.
    fn has_new_tables(&self) -> bool {
        self.reader.counters.flushes.get() > 0
            || self.reader.superversion.load().version.last_seqno > self.reader.recovery.last_seqno
    }

    /// After a failed job, a closing handle leaves the compactions to the next handle instead of
    /// waiting for the retry.
    fn may_wait_for_compactions(&self) -> bool {
        self.reader.options.auto_compacts()
            && self.reader.counters.background_errors.get() == 0
            && !self.compactions.is_cancelled()
    }

    /// Runs the compactions of `close` for a dropped handle, if the store has too many sorted runs.
    /// Otherwise a series of short programs would cancel the same merge again and again.
    pub(crate) fn compact_before_drop(&self) {
        let may_wait = self.may_wait_for_compactions()
            && self.reader.check_may_wait().is_ok()
            && !self.poison.is_set()
            && !runtime::is_panicking();
        let upto = self.reader.visible_seqno();
        let has_written = upto > self.reader.recovery.last_seqno;
        let settles = self.compactions.state.lock().schedule.settles_at_close;
        let has_work = || (settles && self.has_new_tables()) || self.has_too_many_runs();
        if !may_wait || !has_written || !has_work() {
            return;
        }

        Probe::MergedAtDrop.hit();
        self.compactions.begin_closing();
        // A failed job loses nothing, and the next handle repeats it.
        let _ = self.run_jobs_upto(upto, &|| {});
    }

    fn has_too_many_runs(&self) -> bool {
        let superversion = self.reader.superversion.load();
        let shape = superversion.version.shape();
        shape.total_run_count() > CLOSING_RUNS_MAX
            && picker::pick(
                self.reader.options.compaction_strategy(),
                &shape,
                &self.reader.picker_inputs(),
            )
            .is_some()
    }

    /// Closes without a sync: durable writes stay durable, and buffered ones stay buffered. On a full
    /// disk, it first frees what it can.
    pub(crate) fn close_without_sync(&self) {
        self.wait_for_freeing();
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
        self.compactions.cancel();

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
        self.close_flushed_wals(&mut write_state);
        self.retained_wals.trim_closed(&self.reader.files);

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
        let wals = write_state.memtable_wals.len();
        // A memtable has several WALs only if this handle has replayed them.
        let replayed = self.reader.recovery.replayed_bytes;
        let live_bytes = write_state.wal.size_bytes() + if wals > 1 { replayed } else { 0 };
        let entries = write_state.memtable.memtable().entries();

        let has_many_small_writes =
            replayed.min(live_bytes) > REPLAYED_BYTES_MAX && entries > REPLAYED_ENTRIES_MAX;
        live_bytes > LIVE_BYTES_MAX || has_many_small_writes || wals >= LIVE_WALS_MAX
    }

    /// Whether the disk has room for the SSTables of all memtables. A flush that runs out of space
    /// would delete the retained WALs.
    pub(super) fn has_room_for_flush(&self) -> bool {
        let size: u64 = self.reader.superversion.load().memtables().map(|it| it.size_bytes()).sum();
        self.free_space() >= size + SPARE_SPACE
    }
}

/// A writable handle flushes once there are this many live WALs. This keeps the replay time from
/// growing over a series of short-lived processes.
pub(crate) const LIVE_WALS_MAX: usize = 4;
