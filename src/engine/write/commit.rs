//! Group commit: writers wait in a queue, and one leader commits a group of them with one WAL
//! append and one sync.
//!
//! Invariants:
//! - Batches are committed in order of arrival. A group consists of the writers that were waiting
//!   when its leader started. While one group syncs, the next group forms; there is no artificial
//!   delay.
//! - The steps for each group are: append to the WAL, sync if any writer requested it, insert into
//!   the memtable, advance the visible sequence number, deliver the results. If the leader fails,
//!   the whole group fails.
//! - A failure before the WAL is touched rejects the group and leaves the store writable. A failed
//!   append or sync poisons the store.
//! - However a commit ends, its leader passes leadership on or releases it. A panic poisons the
//!   store and fails the group.

use std::sync::Arc;

use super::queue::{Durability, Entered, Request, Ticket, Turn, is_in_callback};
use super::transaction;
use super::wal::{TIME_SIZE, Wal};
use super::writer::{StoreWriter, Writing};
use crate::engine::events::Event;
use crate::engine::memtable::Memtable;
use crate::engine::read::clock::ReadPoint;
use crate::engine::tree::files::Failure;
use crate::engine::tree::superversion::{Immutable, SuperVersion};
use crate::error::{Error, Result};
use crate::format::batch::WriteBatch;
use crate::format::frame::TimePayload;
use crate::runtime::Step;
use crate::types::{FileNumber, SeqNo};

/// The maximum number of write-back rounds that a sync does before it blocks writers.
const WRITE_BACKS: u32 = 3;

/// A batch of at least this size is written to the WAL from its own buffer, without a copy.
const APART_SIZE: usize = 64 << 10;

/// A transaction's batch buffer is reused for the next transaction if it is at most this large.
const SPARE_SIZE_MAX: usize = 8 << 20;

impl StoreWriter {
    /// Commits a batch and returns the sequence number of its last operation.
    pub(crate) fn write(&self, batch: WriteBatch, durability: Durability) -> Result<SeqNo> {
        batch.check().map_err(Error::InvalidArgument)?;
        self.poison.check()?;
        if batch.is_empty() {
            return self.write_nothing(durability);
        }
        self.line_up(Request { batch, durability, evaluate: None })
    }

    /// Joins the commit queue, and returns when the batch or transaction has been committed, alone
    /// or in a group.
    pub(super) fn line_up(&self, request: Request) -> Result<SeqNo> {
        if is_in_callback() {
            let detail =
                "a submitted transaction's callback must not block: submit this write, too";
            return Err(Error::InvalidArgument(detail.to_owned()));
        }
        let (lead, request) = match self.queue.enter(request)? {
            Entered::Lead(request) => (Lead::alone(self), request),
            Entered::Wait(ticket) => match ticket.wait(&self.queue.worker) {
                Turn::Lead(request) => (Lead::with_followers(self), request),
                Turn::Done(result) => return result,
            },
        };
        self.commit(lead, request)
    }

    /// One step of the commit worker: leads one group on behalf of a non-blocking caller.
    pub(crate) fn commit_step(&self) -> Step {
        let Some(ticket) = self.queue.take_handed() else { return Step::Idle };
        let mut lead = Lead::with_followers(self);
        lead.followers.insert(0, ticket);
        let nothing =
            Request { batch: WriteBatch::new(), durability: Durability::Buffered, evaluate: None };
        // The submitted request is the first follower, and gets its result like the other
        // followers.
        let _ = self.commit(lead, nothing);
        Step::Worked
    }

    /// An empty batch writes no record, but with `Durability::Sync` it still syncs.
    fn write_nothing(&self, durability: Durability) -> Result<SeqNo> {
        let seqno = self.visible_seqno();
        match durability {
            Durability::Sync => self.sync().map(|()| seqno),
            Durability::Buffered => Ok(seqno),
        }
    }

    /// Makes everything written so far durable.
    pub(crate) fn sync(&self) -> Result<()> {
        // Write back dirty pages while writers continue. Each round leaves less data for the final
        // sync, which blocks writers.
        for _ in 0..WRITE_BACKS {
            let behind = self.writing.lock().wal.behind();
            if behind.is_empty() {
                break;
            }
            behind.iter().for_each(|file| file.write_back());
        }
        let mut writing = self.writing.lock();
        // Rule 6: another sync may have failed while this one waited.
        self.poison.check()?;
        if !writing.wal.is_dirty() {
            return Ok(());
        }
        self.synced(writing.wal.sync())?;
        self.report_sync(&mut writing);
        self.bell.ring();
        Ok(())
    }

    /// Commits the batches of the leader and its followers, and reports the results to the followers.
    fn commit(&self, lead: Lead<'_>, mut own: Request) -> Result<SeqNo> {
        self.write_due_time();
        if lead.followers.is_empty() {
            // By far the most common case, and it needs no list of batches.
            let committed = self.commit_group(&mut [&mut own]);
            lead.finish();
            return committed.map(|first| last_of(first, &own));
        }
        let mut requests: Vec<Request> =
            lead.followers.iter().filter_map(|ticket| ticket.take_request()).collect();
        let mut group: Vec<&mut Request> = std::iter::once(&mut own).chain(&mut requests).collect();
        let committed = self.commit_group(&mut group);
        let followers = lead.finish();
        let first = match committed {
            Ok(first) => first,
            Err(error) => {
                for ticket in followers {
                    // Rule 11: if the leader fails, its whole group fails.
                    ticket.answer(Err(error.clone()));
                }
                return Err(error);
            }
        };
        let own_last = last_of(first, &own);
        let mut last = own_last;
        for (ticket, request) in followers.iter().zip(&requests) {
            last = last_of(last.plus(1), request);
            ticket.answer(Ok(last));
        }
        Ok(own_last)
    }

    /// Commits a group of requests, and returns the group's first sequence number.
    pub(super) fn commit_group(&self, group: &mut [&mut Request]) -> Result<SeqNo> {
        let size = group.iter().map(|request| request.batch.size_bytes() as u64).sum();
        // Sleep before taking the lock, so that a throttled writer delays only the writers behind
        // it.
        self.throttle.delay(&*self.files.runtime, &self.throttle.writers, size);
        let mut writing = self.writing.lock();
        self.poison.check()?;
        self.report_background_error()?;
        if writing.memtable.memtable().size_bytes() >= self.options.memtable_size {
            // Growing a WAL syncs it, including buffered writes. To avoid that, the new WAL starts
            // with the size that the previous WAL needed.
            let expected = writing.wal.size_bytes() / 8 * 9;
            self.rotate(&mut writing, expected)?;
        }
        let transaction = group.iter().position(|request| request.evaluate.is_some());
        if transaction.is_some() {
            let view = self.superversion.load_full();
            let before = ReadPoint { seqno: writing.last_seqno, now_ms: self.read_ms() };
            transaction::evaluate_group(self, view, before, group, &mut writing.spare);
        }
        self.make_room(group.iter().map(|request| request.batch.size_bytes()).sum())?;
        let count: u64 = group.iter().map(|request| request.batch.len() as u64).sum();
        if count > SeqNo::MAX.0 - writing.last_seqno.0 {
            return Err(Error::InvalidArgument(
                "the store has no sequence numbers left".to_owned(),
            ));
        }
        let first = writing.last_seqno.plus(1);
        let offset = self.with_space(|| append(self, &mut writing, first, group))?;
        if self.options.events.wants_writes() {
            self.report_logged(writing.wal.number(), offset, first, group);
        }
        // Rule 11: a write that must be durable is not visible before it is.
        let is_durable = group.iter().any(|request| request.durability == Durability::Sync);
        if is_durable && writing.wal.is_dirty() {
            self.synced(writing.wal.sync())?;
        }
        self.publish(&mut writing, first, group)?;
        if let Some(index) = transaction {
            writing.spare = group[index].batch.take_memory(SPARE_SIZE_MAX);
        }
        let has_synced = self.report_sync(&mut writing);
        drop(writing);
        if count > 0 {
            self.bell.ring_if_awaited();
        } else if has_synced {
            self.bell.ring();
        }
        Ok(first)
    }

    /// Emits the event for the last WAL sync, and returns whether there was an unreported sync.
    fn report_sync(&self, writing: &mut Writing) -> bool {
        let Some((upto, us)) = writing.wal.take_last_sync() else { return false };
        let (log, seqno) = (writing.wal.number(), writing.last_seqno);
        self.report(&Event::Synced { log, upto, seqno, us });
        true
    }

    /// Emits an event for each WAL record of a group. The first record is at `offset`.
    fn report_logged(
        &self,
        log: FileNumber,
        mut offset: u64,
        mut first: SeqNo,
        group: &[&mut Request],
    ) {
        for request in group.iter().filter(|request| !request.batch.is_empty()) {
            let size = Wal::record_size(request.batch.size_bytes() as u64);
            let (operations, excerpt) = (request.batch.len() as u64, request.batch.excerpt());
            self.report(&Event::Logged { log, offset, size, first, operations, excerpt });
            offset += size;
            first = first.plus(operations);
        }
    }

    /// Puts a group into the memtable and makes it visible.
    #[inline]
    fn publish(
        &self,
        writing: &mut Writing,
        first: SeqNo,
        group: &mut [&mut Request],
    ) -> Result<()> {
        writing.memtable.grows_to(self.options.memtable_size);
        let mut next = first;
        for request in group.iter_mut() {
            let inserted = match request.batch.take_if_huge() {
                Some(batch) => writing.memtable.adopt_batch(next, batch),
                None => writing.memtable.insert_batch(next, request.batch.as_bytes()),
            };
            let count = inserted.map_err(Error::InvalidArgument)?;
            next = next.plus(count);
        }
        if writing.memtable.publish_ranges(Some(&|newer| self.reader_before(newer))) {
            self.look_at_ranges_soon(true);
        }
        writing.memtable.allow_dead_runs();
        writing.last_seqno = SeqNo(next.0 - 1);
        let time_ms = group.iter().rev().find_map(|request| request.batch.time_ms());
        let _held = time_ms.map(|time_ms| {
            let held = self.clock.hold();
            self.clock.set(time_ms, !writing.wal.is_dirty());
            held
        });
        self.bell.set_visible(writing.last_seqno);
        self.counters.writes.add(next.0 - first.0);
        Ok(())
    }

    /// Switches to a new memtable and a new WAL with room for `expected` bytes. The old memtable
    /// becomes immutable. Waits while the maximum number of immutable memtables is reached.
    pub(crate) fn rotate(&self, writing: &mut Writing, expected: u64) -> Result<()> {
        self.wait_for_memory()?;
        // The WALs of flushed memtables no longer need a sync. The flush worker cannot forget them
        // while the write lock is held, so do it here.
        let view = self.superversion.load_full();
        let logs = view.immutables.last().map_or(&writing.memtable_logs, |oldest| &oldest.logs);
        if let Some(oldest) = logs.first() {
            writing.wal.forget_before(*oldest);
        }
        self.with_space(|| writing.wal.rotate(&self.manifest, expected))?;
        let (memtable, memtable_writer) = Memtable::new();
        let old = std::mem::replace(&mut writing.memtable, memtable_writer);
        let logs = std::mem::replace(&mut writing.memtable_logs, vec![writing.wal.number()]);
        let memtable_bytes = old.memtable().size_bytes();
        let immutable = Arc::new(Immutable {
            memtable: Arc::clone(old.memtable()),
            logs,
            last_seqno: writing.last_seqno,
        });
        self.replace_view(|view| {
            let mut immutables = vec![immutable];
            immutables.extend(view.immutables.iter().cloned());
            let version = Arc::clone(&view.version);
            SuperVersion { memtable, immutables, version, frozen_at: None }
        });
        self.report(&Event::Rotated { log: writing.wal.number(), memtable_bytes });
        self.update_pressure();
        self.wake_flusher();
        Ok(())
    }
}

/// Appends a group to the WAL, and returns the offset of its first record. Has no other effect, so
/// a failure leaves nothing else to undo.
fn append(
    writer: &StoreWriter,
    Writing { wal, memtable, .. }: &mut Writing,
    first: SeqNo,
    group: &[&mut Request],
) -> Result<u64, Failure> {
    // A transaction may have written nothing.
    let group = group.iter().filter(|request| !request.batch.is_empty());
    let size = group.clone().map(|request| Wal::record_size(request.batch.size_bytes() as u64));
    match size.sum::<u64>() {
        0 => return Ok(wal.size_bytes()),
        size => wal.reserve(size + TIME_SIZE, &writer.manifest)?,
    }
    if let Some(time_ms) = wal.time_due() {
        wal.push_time(TimePayload { first, time_ms });
        memtable.memtable().times.lock().mark(first, time_ms);
    }
    let offset = wal.size_bytes();
    let (mut next, mut apart) = (first, Vec::new());
    for request in group {
        let batch = request.batch.as_bytes();
        wal.push_batch(next, batch, APART_SIZE);
        apart.extend((batch.len() >= APART_SIZE).then_some(batch));
        next = next.plus(request.batch.len() as u64);
    }
    // Rule 6: after a failed append, nothing more is appended.
    wal.write(&apart).map_err(Failure::of_append)?;
    Ok(offset)
}

/// The last sequence number of a request, or the one before `first` if it wrote nothing.
fn last_of(first: SeqNo, request: &Request) -> SeqNo {
    SeqNo(first.0 + request.batch.len() as u64 - 1)
}

/// Leadership of the commit queue. Only a panic drops the guard without [`LeaderGuard::finish`].
/// The drop then poisons the store, because the outcome of the commit is unknown, and fails the
/// waiting followers.
struct Lead<'c> {
    writer: &'c StoreWriter,
    followers: Vec<Arc<Ticket>>,
    finished: bool,
}

impl<'c> Lead<'c> {
    fn alone(writer: &'c StoreWriter) -> Lead<'c> {
        Lead { writer, followers: Vec::new(), finished: false }
    }

    /// Takes leadership, with the currently waiting writers as followers.
    fn with_followers(writer: &'c StoreWriter) -> Lead<'c> {
        let mut lead = Lead::alone(writer);
        lead.followers = writer.queue.gather();
        lead
    }

    /// Passes leadership to the next writer in the queue. Returns the followers, which still wait
    /// for their results.
    fn finish(mut self) -> Vec<Arc<Ticket>> {
        self.finished = true;
        self.writer.queue.leave();
        std::mem::take(&mut self.followers)
    }
}

impl Drop for Lead<'_> {
    fn drop(&mut self) {
        if self.finished {
            return;
        }
        let error = Error::Poisoned("a write panicked".to_owned());
        self.writer.poison.set(&error);
        for ticket in &self.followers {
            ticket.answer(Err(error.clone()));
        }
        // The next leader finds the store poisoned.
        self.writer.queue.leave();
    }
}
