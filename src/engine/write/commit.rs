//! Group commit: writers wait in a queue, and one leader commits a group of them with one WAL
//! append and one sync.
//!
//! Invariants:
//! - Batches are committed in order of arrival. A group consists of the writers that were waiting
//!   when its leader started. While one group syncs, the next group forms; there is no artificial
//!   delay.
//! - The steps for each group are: append to the WAL, sync if any writer requested it, insert into
//!   the memtable, advance the visible sequence number, deliver the results. If the leader fails,
//!   the whole group fails. On a full disk, the queue then commits the deletes on their own.
//! - A failure before the WAL is touched rejects the group and leaves the store writable. A failed
//!   append or sync poisons the store.

use std::sync::Arc;

use parking_lot::MutexGuard;

use super::evaluate;
use super::queue::Committer;
use super::request::{Callback, Durability, LocalWork, Request, is_in_callback};
use super::wal::{TIME_MARK_SIZE, Wal};
use super::writer::{StoreWriter, WriteState};
use crate::engine::events::Event;
use crate::engine::memtable::Memtable;
use crate::engine::read::clock::{ReadPoint, TimeSource};
use crate::engine::tree::files::WriteFailure;
use crate::engine::tree::retained_wals::is_retryable_with_space;
use crate::engine::tree::superversion::{Immutable, SuperVersion};
use crate::error::{Error, Result};
use crate::format::batch::WriteBatch;
use crate::format::frame::TimePayload;
use crate::runtime::Step;
use crate::types::{FileNumber, SeqNo};

/// The maximum number of rounds of writing dirty pages to disk before a sync takes the write lock.
const WRITE_BACK_ROUNDS: u32 = 3;

/// A batch of at least this size is written to the WAL from its own buffer, without a copy.
const ZERO_COPY_SIZE: usize = 64 << 10;

/// A transaction's batch buffer is reused for the next transaction if it is at most this large.
const SPARE_SIZE_MAX: usize = 8 << 20;

impl StoreWriter {
    /// Commits a batch and returns the sequence number of its last operation.
    pub(crate) fn write(&self, batch: WriteBatch, durability: Durability) -> Result<SeqNo> {
        batch.check().map_err(Error::InvalidArgument)?;
        self.poison.check()?;
        if batch.is_empty() {
            return self.write_empty_batch(durability);
        }
        self.enqueue_write(Request { batch, durability, evaluate: None }, LocalWork::NONE)
    }

    /// Like `write`, for a caller that never blocks. `done` is called only if this returns `Ok`.
    pub(crate) fn submit_batch(
        &self,
        batch: WriteBatch,
        durability: Durability,
        done: Callback,
    ) -> Result<()> {
        batch.check().map_err(Error::InvalidArgument)?;
        self.poison.check()?;
        self.queue.submit(Request { batch, durability, evaluate: None }, done)
    }

    /// Joins the commit queue, and returns when the batch or transaction has been committed, alone
    /// or in a group.
    pub(super) fn enqueue_write(&self, request: Request, local: LocalWork<'_>) -> Result<SeqNo> {
        if is_in_callback() {
            let detail = "a submitted transaction's callback must not block: use `Db::submit` for this write too";
            return Err(Error::InvalidArgument(detail.to_owned()));
        }
        self.queue.write(self, request, local)
    }

    /// One step of the commit worker.
    pub(crate) fn commit_step(&self) -> Step {
        if self.queue.lead_for_submitted(self) { Step::Worked } else { Step::Idle }
    }

    /// Waits until the asynchronous writes that are queued now have been committed or have failed.
    /// Every call that covers "all earlier writes" does this first, without holding a lock.
    ///
    /// A callback must not block, so it does not wait. The requests before its own have ended.
    pub(crate) fn wait_for_queued_writes(&self) {
        if !is_in_callback() {
            self.queue.wait_for_submitted(self);
        }
    }

    /// An empty batch writes no record, but with `Durability::Sync` it still syncs.
    fn write_empty_batch(&self, durability: Durability) -> Result<SeqNo> {
        self.wait_for_queued_writes();
        let seqno = self.reader.visible_seqno();
        if durability == Durability::Sync {
            self.sync()?;
        }
        Ok(seqno)
    }

    /// Makes everything committed so far durable.
    pub(crate) fn sync(&self) -> Result<()> {
        // Write back dirty pages while writers continue. Each round leaves less data for the final
        // sync, which blocks writers.
        for _ in 0..WRITE_BACK_ROUNDS {
            let dirty_files = self.write_state.lock().wal.files_to_write_back();
            if dirty_files.is_empty() {
                break;
            }
            for file in &dirty_files {
                file.write_back();
            }
        }

        let mut write_state = self.write_state.lock();
        // Rule 6: another sync may have failed while this one waited.
        self.poison.check()?;
        if !write_state.wal.is_dirty() {
            return Ok(());
        }

        self.poison_on_error(write_state.wal.sync())?;
        self.report_sync(&mut write_state);
        self.notifier.notify_all();
        Ok(())
    }

    /// Commits a group of requests, and returns the group's first sequence number.
    pub(super) fn commit_group(
        &self,
        group: &mut [&mut Request],
        local: LocalWork<'_>,
        time_source: TimeSource,
    ) -> Result<SeqNo> {
        // Sleep before taking the lock, so that a throttled writer delays only the writers behind
        // it.
        self.throttle.delay(&*self.reader.files.runtime, &self.throttle.writers, wal_size(group));
        self.commit_locked(self.write_state.lock(), group, local, time_source)
    }

    /// Commits a group under the write lock. The numbered steps are those of "Writes and group commit"
    /// in docs/internals/architecture.md.
    pub(super) fn commit_locked(
        &self,
        mut write_state: MutexGuard<'_, WriteState>,
        group: &mut [&mut Request],
        local: LocalWork<'_>,
        time_source: TimeSource,
    ) -> Result<SeqNo> {
        // Before the steps: run the transactions, and make sure that the group has room.
        let first_transaction = group.iter().position(|request| request.evaluate.is_some());
        let group_time = first_transaction.map(|_| self.reader.begin_group());
        self.prepare_group(&mut write_state, group, local)?;

        let count: u64 = group.iter().map(|request| request.batch.len() as u64).sum();
        if count > SeqNo::MAX.0 - write_state.last_seqno.0 {
            let detail = "the store has no sequence numbers left";
            return Err(Error::InvalidArgument(detail.to_owned()));
        }
        let first = write_state.last_seqno.plus(1);

        // Step 1: append one frame for each batch to the WAL.
        let append = || self.append_to_wal(&mut write_state, first, group);
        let offset = self.retry_on_full_disk(|| only_deletes(group), append)?;
        if self.reader.options.events.wants_writes() {
            self.report_logged(write_state.wal.number(), offset, first, group);
        }

        // Steps 2 and 3: call fsync once, and append a sync mark. `Wal::sync` does both.
        // Rule 11: a write with `Durability::Sync` becomes visible only after the WAL is synced.
        let is_durable = group.iter().any(|request| request.durability == Durability::Sync);
        if is_durable && write_state.wal.is_dirty() {
            self.poison_on_error(write_state.wal.sync())?;
        }

        // Step 4: insert the operations into the memtable, where reads still ignore them.
        for request in group.iter().filter(|request| request.batch.names_keyspace()) {
            self.reader.record_names(&request.batch);
        }
        let has_range_delete = self.insert_into_memtable(&mut write_state, first, group)?;

        // Step 5: advance the visible sequence number once, so that no reader sees half a batch.
        self.make_visible(&write_state, group, time_source);
        drop(group_time);
        self.reader.counters.writes.add(count);
        if count > 0 && self.full_disk.is_full() {
            // The group has deletes, which may free space.
            self.notice_full_disk();
        } else if has_range_delete {
            self.try_spare_space();
        }

        // Keep a buffer for the next transaction.
        if let Some(index) = first_transaction {
            write_state.spare = group[index].batch.take_buffer(SPARE_SIZE_MAX);
        }

        // Wake the waiters, such as change feed consumers, after the write lock is released.
        let has_synced = self.report_sync(&mut write_state);
        drop(write_state);
        if count > 0 {
            self.notifier.notify_if_waiting();
        } else if has_synced {
            self.notifier.notify_all();
        }
        Ok(first)
    }

    /// Turns the group's transactions into batches, and makes room for the group in the WAL and in memory.
    /// On a full disk, only its deletes may remain.
    #[inline]
    fn prepare_group(
        &self,
        write_state: &mut WriteState,
        group: &mut [&mut Request],
        local: LocalWork<'_>,
    ) -> Result<()> {
        self.poison.check()?;
        let prepared = self.prepare(write_state, group);
        // A full disk does not keep deletes out, but a transaction must run to show what it writes.
        let lack_of_space = match prepared {
            Ok(()) => None,
            Err(error) if is_retryable_with_space(&error) && !self.poison.is_set() => Some(error),
            Err(error) => return Err(error),
        };

        // Turn each transaction into a batch. The final size of the group is known only afterwards.
        if group.iter().any(|request| request.evaluate.is_some()) {
            self.run_transactions(write_state, group, local);
        }
        let size = wal_size(group);
        let needs_space = !write_state.wal.has_room_for(size + TIME_MARK_SIZE);
        if lack_of_space.is_some() || needs_space || self.full_disk.is_full() {
            self.check_space(write_state, group, lack_of_space)?;
        }
        self.make_room(size as usize)
    }

    /// Reports the error of a background job, which then retries, and rotates a full memtable.
    #[inline]
    fn prepare(&self, write_state: &mut WriteState, group: &[&mut Request]) -> Result<()> {
        // Deletes on a full disk need neither step. Each of them would restart a flush that cannot fit.
        if self.full_disk.is_full()
            && self.background_error.lock().as_ref().is_some_and(is_retryable_with_space)
            && group.iter().all(|request| request.evaluate.is_none() && request.only_deletes())
        {
            return Ok(());
        }
        self.report_background_error()?;
        self.rotate_if_full(write_state)
    }

    /// Rotates the memtable if it is full.
    #[inline]
    fn rotate_if_full(&self, write_state: &mut WriteState) -> Result<()> {
        if write_state.memtable.memtable().size_bytes() < self.reader.options.memtable_size_max() {
            return Ok(());
        }
        // Growing a WAL forces a sync, even if all writes are buffered. To avoid growing the new
        // WAL, preallocate the size that the previous WAL needed.
        let expected = write_state.wal.size_bytes() / 8 * 9;
        self.rotate(write_state, expected)
    }

    /// Refuses a group with puts if the disk is full. `lack_of_space` is the error of an earlier step
    /// that found it full.
    #[cold]
    fn check_space(
        &self,
        write_state: &mut WriteState,
        group: &[&mut Request],
        lack_of_space: Option<Error>,
    ) -> Result<()> {
        let checked = match lack_of_space {
            _ if only_deletes(group) => {
                self.notice_free_space();
                Ok(())
            }
            Some(error) => Err(error),
            None => self.restore_reserve(wal_size(group)),
        };
        if self.full_disk.awaits_sync() {
            self.make_deletes_durable(write_state)?;
        }
        checked
    }

    /// Runs a group's transactions on the latest state, and replaces each with its batch.
    fn run_transactions(
        &self,
        write_state: &mut WriteState,
        group: &mut [&mut Request],
        local: LocalWork<'_>,
    ) {
        let superversion = self.reader.superversion.load_full();
        let before = ReadPoint { seqno: write_state.last_seqno, now_ms: self.reader.read_ms() };
        let spare = &mut write_state.spare;
        evaluate::evaluate_group(&self.reader, superversion, before, group, spare, local);
    }

    /// Appends a group to the WAL, and returns the offset of its first record. Has no other effect,
    /// so a failure leaves nothing else to undo.
    fn append_to_wal(
        &self,
        write_state: &mut WriteState,
        first: SeqNo,
        group: &[&mut Request],
    ) -> Result<u64, WriteFailure> {
        let wal = &mut write_state.wal;
        let size = wal_size(group);
        if size == 0 {
            return Ok(wal.size_bytes());
        }
        wal.reserve(size + TIME_MARK_SIZE, &self.manifest)?;

        if let Some(time_ms) = wal.time_due() {
            wal.push_time(TimePayload { first, time_ms });
            write_state.memtable.memtable().times.lock().mark(first, time_ms);
        }

        let offset = wal.size_bytes();
        let mut next = first;
        let mut uncopied = Vec::new();
        for batch in batches_to_wal(group) {
            let bytes = batch.as_bytes();
            wal.push_batch(next, bytes, ZERO_COPY_SIZE);
            if bytes.len() >= ZERO_COPY_SIZE {
                uncopied.push(bytes);
            }
            next = next.plus(batch.len() as u64);
        }

        // Rule 6: after a failed append, nothing more is appended.
        wal.write(&uncopied).map_err(WriteFailure::of_append)?;
        Ok(offset)
    }

    /// Inserts a group into the memtable, and advances `write_state.last_seqno` past it. Returns whether
    /// the group has a range delete.
    #[inline]
    fn insert_into_memtable(
        &self,
        write_state: &mut WriteState,
        first: SeqNo,
        group: &mut [&mut Request],
    ) -> Result<bool> {
        let memtable = &mut write_state.memtable;
        memtable.expect_size(self.reader.options.memtable_size_max());

        let mut next = first;
        for request in group {
            let inserted = match request.batch.take_if_huge() {
                Some(batch) => memtable.adopt_batch(next, batch),
                None => memtable.insert_batch(next, request.batch.as_bytes()),
            };
            let count = inserted.map_err(Error::InvalidArgument)?;
            next = next.plus(count);
        }

        let had_range_deletes = memtable.memtable().ranges().is_some();
        let has_range_deletes =
            memtable.publish_ranges(Some(&|newer| self.reader.reader_before(newer)));
        if has_range_deletes
            && !had_range_deletes
            && memtable.memtable().size_bytes() > self.negligible_size()
        {
            // Even a store without SSTables needs its checks for garbage now.
            self.wake_compactor();
        }
        memtable.allow_dead_runs(false);
        write_state.last_seqno = SeqNo(next.0 - 1);
        Ok(has_range_deletes)
    }

    /// Makes a group that is in the memtable visible to reads. If the group sets the store's time,
    /// the time and the sequence number change together, under the clock's lock.
    #[inline]
    fn make_visible(
        &self,
        write_state: &WriteState,
        group: &[&mut Request],
        time_source: TimeSource,
    ) {
        let Some(time_ms) = group.iter().rev().find_map(|request| request.batch.time_ms()) else {
            self.notifier.set_visible(write_state.last_seqno);
            return;
        };
        let _clock_lock = self.reader.clock.lock();
        self.reader.clock.set(time_ms, time_source, !write_state.wal.is_dirty());
        self.notifier.set_visible(write_state.last_seqno);
    }

    /// Emits the event for the last WAL sync, and returns whether there was an unreported sync.
    fn report_sync(&self, write_state: &mut WriteState) -> bool {
        let Some(sync) = write_state.wal.take_last_sync() else { return false };
        self.reader.report(&Event::Synced {
            log: write_state.wal.number(),
            upto: sync.upto,
            seqno: write_state.last_seqno,
            us: sync.us,
        });
        true
    }

    /// Emits an event for each WAL record of a group. The first record is at `offset`.
    fn report_logged(
        &self,
        wal: FileNumber,
        mut offset: u64,
        mut first: SeqNo,
        group: &[&mut Request],
    ) {
        for request in group.iter().filter(|request| !request.batch.is_empty()) {
            let size = Wal::record_size(request.batch.size_bytes() as u64);
            let operations = request.batch.len() as u64;
            let excerpt = request.batch.excerpt();
            self.reader.report(&Event::Logged {
                log: wal,
                offset,
                size,
                first,
                operations,
                excerpt,
            });
            offset += size;
            first = first.plus(operations);
        }
    }

    /// Switches to a new memtable and a new WAL with room for `expected` bytes. The old memtable
    /// becomes immutable. Waits while the maximum number of immutable memtables is reached.
    pub(crate) fn rotate(&self, write_state: &mut WriteState, expected: u64) -> Result<()> {
        self.wait_for_memory()?;

        // The flush worker cannot close its WALs while this thread holds the write lock.
        self.close_flushed_wals(write_state);

        let log_size = write_state.wal.size_bytes();
        let rotate_wal = || write_state.wal.rotate(&self.manifest, expected);
        self.retry_on_full_disk(/* may_use_reserve */ || true, rotate_wal)?;

        let (memtable, memtable_writer) = Memtable::new();
        let old = std::mem::replace(&mut write_state.memtable, memtable_writer);
        let may_have_dead_runs = self.reader.superversion.load().may_have_dead_runs();
        write_state.memtable.allow_dead_runs(may_have_dead_runs);
        let wals =
            std::mem::replace(&mut write_state.memtable_wals, vec![write_state.wal.number()]);

        // Publish the new memtable and the immutable one in a single superversion.
        let memtable_bytes = old.memtable().size_bytes();
        let immutable = Arc::new(Immutable {
            memtable: Arc::clone(old.memtable()),
            wals,
            log_size,
            last_seqno: write_state.last_seqno,
            is_growing: false,
        });
        self.reader.replace_superversion(|superversion| {
            let mut immutables = vec![immutable];
            immutables.extend(superversion.immutables.iter().cloned());
            let version = Arc::clone(&superversion.version);
            SuperVersion { memtable, immutables, version, frozen_at: None }
        });

        self.reader.report(&Event::Rotated { log: write_state.wal.number(), memtable_bytes });
        self.update_pressure();
        self.wake_flusher();
        Ok(())
    }
}

/// Returns a group's batches without the empty ones, which come from transactions that wrote nothing.
fn batches_to_wal<'a>(group: &'a [&mut Request]) -> impl Iterator<Item = &'a WriteBatch> {
    group.iter().map(|request| &request.batch).filter(|batch| !batch.is_empty())
}

/// Returns the size of a group's records in the WAL, in bytes.
fn wal_size(group: &[&mut Request]) -> u64 {
    batches_to_wal(group).map(|batch| Wal::record_size(batch.size_bytes() as u64)).sum()
}

/// Whether a group adds no value to the store.
fn only_deletes(group: &[&mut Request]) -> bool {
    group.iter().all(|request| request.only_deletes())
}

impl Committer for StoreWriter {
    #[inline]
    fn commit(&self, group: &mut [&mut Request], local: LocalWork<'_>) -> Result<SeqNo> {
        self.write_due_time();
        self.commit_group(group, local, TimeSource::Caller)
    }

    fn may_refuse_puts(&self) -> bool {
        !self.full_disk.is_normal()
    }

    fn poison(&self, error: &Error) {
        self.poison.set(error);
    }
}
