//! The write path: a queue of waiting writers, one leader, one log append, one sync.
//!
//! Invariants:
//! - Batches are committed in order of arrival; a group is whatever was waiting when its leader
//!   started. While one group syncs, the next one forms; there is no artificial delay.
//! - For each group: log first, sync if any writer asked for it, then memtable, then the visible
//!   sequence number, then the results. If the leader fails, the whole group fails.
//! - A failure before the log is touched rejects the group and leaves the store writable. A failed
//!   append or sync poisons the store.
//! - However a commit ends, its leader hands the lead on or gives it up. A panic poisons the store and fails the group.

use std::cell::Cell;
use std::collections::VecDeque;
use std::hint;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Condvar, Mutex};

use super::clock::ReadPoint;
use super::core::{Core, WriteSide, Writing};
use super::events::Event;
use super::files::Failure;
use super::memtable::Memtable;
use super::superversion::{Immutable, SuperVersion};
use super::transaction::{self, Evaluate};
use super::wal::Wal;
use crate::error::{Error, Result};
use crate::format::batch::WriteBatch;
use crate::runtime::{Step, Worker};
use crate::types::{FileNumber, SeqNo};

/// How durable a write is when it returns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// Its log record is on stable storage: the write survives a power loss.
    #[default]
    Sync,
    /// Its log record has been handed to the kernel: the write survives the end of the process,
    /// however it ends. A power loss may take writes since the last sync: always a suffix of them,
    /// in whole batches.
    Buffered,
}

/// Maximum size of a group, in encoded bytes: with more, the first writer would wait too long.
const GROUP_SIZE_MAX: usize = 4 << 20;

/// Maximum number of followers in a group. The size of a transaction is known only when it has run.
const FOLLOWERS_MAX: usize = 4096;

/// How often a writer checks for its turn before it sleeps. This takes a few microseconds, like
/// committing a group without a sync; sleeping and waking up would take longer.
const LOOKS_MAX: u32 = 100;

/// How often a sync writes back dirty data before it blocks writers.
const WRITE_BACKS: u32 = 3;

/// A queued batch or transaction.
pub(super) struct Request {
    /// For a transaction, empty until its turn comes.
    pub(super) batch: WriteBatch,
    pub(super) durability: Durability,
    /// For a transaction, the function that produces the batch.
    pub(super) evaluate: Option<Evaluate>,
}

/// Callback for the result of a request whose thread does not wait.
pub(super) type Told = Box<dyn FnOnce(Result<SeqNo>) + Send>;

thread_local! {
    /// Whether this thread is running such a callback. It may be the thread that leads the queue next.
    static IS_TELLING: Cell<bool> = const { Cell::new(false) };
}

/// A writer waiting for another to commit its batch or to hand it the lead.
struct Ticket {
    state: Mutex<TicketState>,
    /// If set, no thread is waiting: this callback gets the result, and the commit worker leads.
    told: Mutex<Option<Told>>,
    /// The state is `Leading` or `Done`. A hint that can be read without the lock.
    called: AtomicBool,
    changed: Condvar,
}

enum TicketState {
    Waiting(Option<Request>),
    /// The previous leader has finished, and this writer leads.
    Leading(Option<Request>),
    Done(Result<SeqNo>),
}

/// The waiting writers, in order of arrival.
#[derive(Default)]
pub(super) struct CommitQueue {
    state: Mutex<QueueState>,
    /// Leads on behalf of requests whose threads do not wait.
    pub(super) worker: OnceLock<Arc<dyn Worker>>,
}

#[derive(Default)]
struct QueueState {
    /// Whether a group is being committed.
    led: bool,
    waiting: VecDeque<Arc<Ticket>>,
    /// Has the lead, which the worker takes over.
    handed: Option<Arc<Ticket>>,
}

impl Core {
    /// Commits a batch and returns the sequence number of its last operation.
    pub(super) fn write(&self, batch: WriteBatch, durability: Durability) -> Result<SeqNo> {
        let side = self.write_side()?;
        batch.check().map_err(Error::InvalidArgument)?;
        side.poison.check()?;
        if batch.is_empty() {
            return self.write_nothing(durability);
        }
        self.line_up(side, Request { batch, durability, evaluate: None })
    }

    /// Commits a batch or runs a transaction when its turn comes, alone or in a group.
    pub(super) fn line_up(&self, side: &WriteSide, request: Request) -> Result<SeqNo> {
        if IS_TELLING.get() {
            let detail =
                "a submitted transaction's callback must not block: submit this write, too";
            return Err(Error::InvalidArgument(detail.to_owned()));
        }
        let (lead, request) = match side.queue.enter(request) {
            Entered::Lead(request) => (Lead::alone(side), request),
            Entered::Wait(ticket) => match ticket.wait(&side.queue.worker) {
                Turn::Lead(request) => (Lead::with_followers(side), request),
                Turn::Done(result) => return result,
            },
        };
        self.commit(lead, request)
    }

    /// Like `line_up`, for a caller that does not wait: the leader's thread calls `told` with the result.
    pub(super) fn submit(&self, side: &WriteSide, request: Request, told: Told) {
        let ticket = Ticket::new(request, Some(told));
        let mut state = side.queue.state.lock();
        state.waiting.push_back(ticket);
        if !std::mem::replace(&mut state.led, true) {
            drop(state);
            side.queue.leave();
        }
    }

    /// One step of the commit worker: leads one group for a caller that does not wait.
    pub(super) fn commit_step(&self) -> Step {
        let Some(side) = &self.writer else { return Step::Idle };
        let Some(ticket) = side.queue.state.lock().handed.take() else { return Step::Idle };
        let mut lead = Lead::with_followers(side);
        lead.followers.insert(0, ticket);
        let nothing =
            Request { batch: WriteBatch::new(), durability: Durability::Buffered, evaluate: None };
        // Every follower gets its result, this one first.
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
    pub(super) fn sync(&self) -> Result<()> {
        let side = self.write_side()?;
        // Write back while writers continue. Each round leaves less for the final sync, which blocks them.
        for _ in 0..WRITE_BACKS {
            let behind = side.writing.lock().wal.behind();
            if behind.is_empty() {
                break;
            }
            behind.iter().for_each(|file| file.write_back());
        }
        let mut writing = side.writing.lock();
        // Rule 6: another sync may have failed while this one waited.
        side.poison.check()?;
        if !writing.wal.is_dirty() {
            return Ok(());
        }
        side.synced(writing.wal.sync())?;
        self.report_sync(&mut writing);
        Ok(())
    }

    /// Commits the batches of the leader and its followers, and reports the results to the followers.
    fn commit(&self, lead: Lead<'_>, mut own: Request) -> Result<SeqNo> {
        self.write_due_time(lead.side);
        if lead.followers.is_empty() {
            // By far the most common case, and it needs no list of batches.
            let committed = self.commit_group(lead.side, &mut [&mut own]);
            lead.finish();
            return committed.map(|first| last_of(first, &own));
        }
        let mut requests: Vec<Request> =
            lead.followers.iter().filter_map(|ticket| ticket.take_request()).collect();
        let mut group: Vec<&mut Request> = std::iter::once(&mut own).chain(&mut requests).collect();
        let committed = self.commit_group(lead.side, &mut group);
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

    /// Returns the first sequence number of the group.
    pub(super) fn commit_group(
        &self,
        side: &WriteSide,
        group: &mut [&mut Request],
    ) -> Result<SeqNo> {
        let size = group.iter().map(|request| request.batch.size_bytes() as u64).sum();
        // Without a lock, so that a throttled writer delays only the writers behind it.
        side.throttle.delay(&*self.files.runtime, &side.throttle.writers, size);
        let mut writing = side.writing.lock();
        side.poison.check()?;
        side.report_background_error()?;
        if writing.memtable.memtable().size_bytes() >= self.options.memtable_size {
            // Growing a log syncs it, buffered writes included. So the new log starts with the size that the last one needed.
            let expected = writing.wal.size_bytes() / 8 * 9;
            self.rotate(side, &mut writing, expected)?;
        }
        if group.iter().any(|request| request.evaluate.is_some()) {
            let view = self.superversion.load_full();
            let before = ReadPoint { seqno: writing.last_seqno, now_ms: self.read_ms() };
            transaction::evaluate_group(self, view, before, group);
        }
        self.make_room(side, group.iter().map(|request| request.batch.size_bytes()).sum())?;
        let count: u64 = group.iter().map(|request| request.batch.len() as u64).sum();
        if count > SeqNo::MAX.0 - writing.last_seqno.0 {
            return Err(Error::InvalidArgument(
                "the store has no sequence numbers left".to_owned(),
            ));
        }
        let first = writing.last_seqno.plus(1);
        let (is_watched, offset) = (self.options.events.wants_writes(), writing.wal.size_bytes());
        side.refused_or_poisoned(append(side, &mut writing.wal, first, group))?;
        if is_watched {
            self.report_logged(writing.wal.number(), offset, first, group);
        }
        // Rule 11: a write that must be durable is not visible before it is.
        let is_durable = group.iter().any(|request| request.durability == Durability::Sync);
        if is_durable && writing.wal.is_dirty() {
            side.synced(writing.wal.sync())?;
        }
        self.publish(&mut writing, first, group)?;
        self.report_sync(&mut writing);
        Ok(first)
    }

    /// Reports a sync, if there was one.
    fn report_sync(&self, writing: &mut Writing) {
        if let Some((upto, us)) = writing.wal.take_last_sync() {
            let (log, seqno) = (writing.wal.number(), writing.last_seqno);
            self.report(&Event::Synced { log, upto, seqno, us });
        }
    }

    /// Reports each record of a group, the first of which is at `offset`.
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
    fn publish(&self, writing: &mut Writing, first: SeqNo, group: &[&mut Request]) -> Result<()> {
        let mut next = first;
        for request in group {
            let batch = request.batch.as_bytes();
            let inserted = writing.memtable.insert_batch(next, batch);
            let count = inserted.map_err(Error::InvalidArgument)?;
            next = next.plus(count);
        }
        writing.memtable.publish_ranges(|| Some(self.readers()));
        writing.last_seqno = SeqNo(next.0 - 1);
        let time_ms = group.iter().rev().find_map(|request| request.batch.time_ms());
        let _held = time_ms.map(|time_ms| {
            let held = self.clock.hold();
            self.clock.set(time_ms, !writing.wal.is_dirty());
            held
        });
        self.visible.store(writing.last_seqno.0, Ordering::Release);
        self.counters.writes.add(next.0 - first.0);
        Ok(())
    }

    /// Switches memtable and log together: the full memtable becomes immutable, and a new memtable gets a new log, with
    /// room for `expected` bytes. Waits while the maximum number of immutable memtables is reached.
    pub(super) fn rotate(
        &self,
        side: &WriteSide,
        writing: &mut Writing,
        expected: u64,
    ) -> Result<()> {
        self.wait_for_memory(side)?;
        // Logs of flushed memtables need no sync any more; the flush worker cannot drop them while this lock is held.
        let view = self.superversion.load_full();
        let logs = view.immutables.last().map_or(&writing.memtable_logs, |oldest| &oldest.logs);
        if let Some(oldest) = logs.first() {
            writing.wal.forget_before(*oldest);
        }
        side.refused_or_poisoned(writing.wal.rotate(&side.manifest, expected))?;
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
        side.wake_flusher();
        Ok(())
    }
}

/// Appends a group to the log, and does nothing else: if this fails, nothing else has happened.
fn append(
    side: &WriteSide,
    wal: &mut Wal,
    first: SeqNo,
    group: &[&mut Request],
) -> Result<(), Failure> {
    // A transaction may have written nothing.
    let group = group.iter().filter(|request| !request.batch.is_empty());
    let size = group.clone().map(|request| Wal::record_size(request.batch.size_bytes() as u64));
    match size.sum() {
        0 => return Ok(()),
        size => wal.reserve(size, &side.manifest)?,
    }
    let mut next = first;
    for request in group {
        wal.push_batch(next, request.batch.as_bytes());
        next = next.plus(request.batch.len() as u64);
    }
    // Rule 6: after a failed append, nothing more is appended.
    wal.write().map_err(Failure::of_append)
}

/// The last sequence number of a request, or the one before `first` if it wrote nothing.
fn last_of(first: SeqNo, request: &Request) -> SeqNo {
    SeqNo(first.0 + request.batch.len() as u64 - 1)
}

impl WriteSide {
    /// Turns a failure into the caller's error, and poisons the store if the outcome is unknown.
    pub(super) fn refused_or_poisoned(&self, result: Result<(), Failure>) -> Result<()> {
        match result {
            Ok(()) => Ok(()),
            Err(Failure::Refused(error)) => Err(error),
            Err(Failure::Poison(error)) => {
                // Rule 6: an unknown outcome stays unknown, so writing stops.
                self.poison.set(&error);
                Err(error)
            }
        }
    }

    /// Passes on the result of a sync or log write; a failure poisons the store.
    pub(super) fn synced(&self, result: Result<()>) -> Result<()> {
        self.refused_or_poisoned(result.map_err(Failure::Poison))
    }

    pub(super) fn has_background_error(&self) -> bool {
        self.background_error.lock().is_some()
    }

    /// Reports the error of a background job once, and lets the job retry.
    pub(super) fn report_background_error(&self) -> Result<()> {
        let Some(error) = self.background_error.lock().take() else { return Ok(()) };
        self.wake_flusher();
        self.wake_compactor();
        Err(error)
    }

    pub(super) fn wake_flusher(&self) {
        if let Some(worker) = self.flusher.get() {
            worker.wake();
        }
    }

    pub(super) fn wake_compactor(&self) {
        if let Some(worker) = self.compactor.get() {
            worker.wake();
        }
    }
}

/// The lead in the queue. It is dropped without [`Lead::finish`] only by a panic. Then it poisons
/// the store, because the outcome of the commit is unknown, and fails the waiting followers.
struct Lead<'c> {
    side: &'c WriteSide,
    followers: Vec<Arc<Ticket>>,
    finished: bool,
}

impl<'c> Lead<'c> {
    fn alone(side: &'c WriteSide) -> Lead<'c> {
        Lead { side, followers: Vec::new(), finished: false }
    }

    /// The lead, with the writers that are waiting as followers.
    fn with_followers(side: &'c WriteSide) -> Lead<'c> {
        let mut lead = Lead::alone(side);
        lead.followers = side.queue.gather();
        lead
    }

    /// Hands the lead to the next in line; returns the followers, which wait for their results.
    fn finish(mut self) -> Vec<Arc<Ticket>> {
        self.finished = true;
        self.side.queue.leave();
        std::mem::take(&mut self.followers)
    }
}

impl Drop for Lead<'_> {
    fn drop(&mut self) {
        if self.finished {
            return;
        }
        let error = Error::Poisoned("a write panicked".to_owned());
        self.side.poison.set(&error);
        for ticket in &self.followers {
            ticket.answer(Err(error.clone()));
        }
        // The next leader finds the store poisoned.
        self.side.queue.leave();
    }
}

enum Entered {
    Lead(Request),
    Wait(Arc<Ticket>),
}

enum Turn {
    Lead(Request),
    Done(Result<SeqNo>),
}

impl CommitQueue {
    /// Takes the lead if it is free, else joins the queue.
    fn enter(&self, request: Request) -> Entered {
        let mut state = self.state.lock();
        if !state.led {
            state.led = true;
            return Entered::Lead(request);
        }
        let ticket = Ticket::new(request, None);
        state.waiting.push_back(Arc::clone(&ticket));
        Entered::Wait(ticket)
    }

    /// The waiting writers, in order, up to the size limit of a group.
    fn gather(&self) -> Vec<Arc<Ticket>> {
        let mut state = self.state.lock();
        let mut size = 0;
        let mut group = Vec::new();
        while let Some(ticket) = state.waiting.front() {
            size += ticket.size_bytes();
            if size > GROUP_SIZE_MAX || group.len() == FOLLOWERS_MAX {
                break;
            }
            group.extend(state.waiting.pop_front());
        }
        group
    }

    /// Hands the lead to the next in line, or releases it.
    fn leave(&self) {
        let mut state = self.state.lock();
        match state.waiting.pop_front() {
            Some(ticket) if ticket.told.lock().is_some() => {
                state.handed = Some(ticket);
                drop(state);
                self.worker.get().into_iter().for_each(|worker| worker.wake());
            }
            Some(ticket) => ticket.lead(),
            None => state.led = false,
        }
    }
}

impl Ticket {
    fn new(request: Request, told: Option<Told>) -> Arc<Ticket> {
        Arc::new(Ticket {
            state: Mutex::new(TicketState::Waiting(Some(request))),
            told: Mutex::new(told),
            called: AtomicBool::new(false),
            changed: Condvar::new(),
        })
    }

    fn size_bytes(&self) -> usize {
        match &*self.state.lock() {
            TicketState::Waiting(Some(request)) => request.batch.size_bytes(),
            _ => 0,
        }
    }

    fn take_request(&self) -> Option<Request> {
        match &mut *self.state.lock() {
            TicketState::Waiting(request) => request.take(),
            _ => None,
        }
    }

    fn lead(&self) {
        let mut state = self.state.lock();
        if let TicketState::Waiting(request) = &mut *state {
            *state = TicketState::Leading(request.take());
        }
        drop(state);
        self.call();
    }

    fn answer(&self, result: Result<SeqNo>) {
        let told = self.told.lock().take();
        if let Some(told) = told {
            let outer = IS_TELLING.replace(true);
            // A panic in the callback must not affect the leader.
            let _ = catch_unwind(AssertUnwindSafe(|| told(result)));
            IS_TELLING.set(outer);
            return;
        }
        *self.state.lock() = TicketState::Done(result);
        self.call();
    }

    fn call(&self) {
        self.called.store(true, Ordering::Release);
        self.changed.notify_one();
    }

    fn wait(&self, worker: &OnceLock<Arc<dyn Worker>>) -> Turn {
        // An inline worker that has the lead has to run here.
        while worker.get().is_some_and(|worker| worker.help()) {}
        let mut looks = 0;
        while looks < LOOKS_MAX && !self.called.load(Ordering::Acquire) {
            hint::spin_loop();
            looks += 1;
        }
        let mut state = self.state.lock();
        loop {
            match &mut *state {
                TicketState::Waiting(_) => self.changed.wait(&mut state),
                TicketState::Leading(request) => {
                    // A ticket is created with a request and leads only once.
                    if let Some(request) = request.take() {
                        return Turn::Lead(request);
                    }
                }
                TicketState::Done(result) => return Turn::Done(result.clone()),
            }
        }
    }
}
