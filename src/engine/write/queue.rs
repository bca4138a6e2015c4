//! The commit queue: writers wait in order of arrival, and the first writer becomes the leader.

use std::cell::Cell;
use std::collections::VecDeque;
use std::hint;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Condvar, Mutex};

use crate::engine::read::clock::ReadPoint;
use crate::engine::tree::superversion::SuperVersion;
use crate::error::{Error, Result};
use crate::format::batch::WriteBatch;
use crate::runtime::{ThreadId, Worker, thread_id};
use crate::types::SeqNo;

/// How durable a write is when it returns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[doc(alias("fsync", "WriteOptions", "PersistMode"))]
pub enum Durability {
    /// The WAL record is on stable storage: the write survives a power loss.
    #[default]
    Sync,
    /// The WAL record has been handed to the kernel: the write survives any exit or crash of the
    /// process. A power loss may lose writes made since the last sync. The lost writes are always
    /// the most recent ones, in whole batches.
    Buffered,
}

/// Maximum size of a commit group, in encoded bytes. A larger group would make the first writer
/// wait too long.
const GROUP_SIZE_MAX: usize = 4 << 20;

/// Maximum number of followers in a group. The byte limit alone is not enough, because the size of
/// a transaction is unknown until it has run.
const FOLLOWERS_MAX: usize = 4096;

/// How many times a writer spins before it sleeps. Spinning takes a few microseconds, about as long
/// as committing a group without a sync. Sleeping and waking up would take longer.
const SPINS_MAX: u32 = 100;

/// The input of a transaction that has reached the front of the commit queue. The transaction adds
/// its writes to `batch` and returns that batch.
pub(crate) struct Turn {
    pub(super) superversion: Arc<SuperVersion>,
    /// The sequence number and the time just before the transaction's first write.
    pub(super) before: ReadPoint,
    pub(super) batch: WriteBatch,
}

/// How a queued transaction is run.
pub(crate) enum Evaluate {
    /// Whichever thread leads the group calls this function.
    Anywhere(Box<dyn FnOnce(Turn) -> WriteBatch + Send>),
    /// The transaction is the [`LocalWork`] of this thread, which is waiting in the queue.
    OnThread(ThreadId),
}

/// The transaction of the current thread, if its closure cannot move to another thread.
pub(crate) struct LocalWork<'w>(Option<&'w mut dyn FnMut(Turn) -> WriteBatch>);

impl<'w> LocalWork<'w> {
    pub(super) const NONE: LocalWork<'w> = LocalWork(None);

    pub(super) fn of(work: &'w mut dyn FnMut(Turn) -> WriteBatch) -> LocalWork<'w> {
        LocalWork(Some(work))
    }

    pub(super) fn run(&mut self, turn: Turn) -> WriteBatch {
        match &mut self.0 {
            Some(work) => work(turn),
            None => turn.batch,
        }
    }
}

/// A queued batch or transaction.
pub(crate) struct Request {
    /// For a transaction, this is empty until the transaction has run.
    pub(crate) batch: WriteBatch,
    pub(crate) durability: Durability,
    /// For a transaction, the function that produces the batch.
    pub(super) evaluate: Option<Evaluate>,
}

/// Receives the result of a non-blocking request.
pub(crate) type Callback = Box<dyn FnOnce(Result<SeqNo>) + Send>;

thread_local! {
    /// Whether this thread is running a [`Callback`]. Such a thread must not block on a write,
    /// because it may have to lead the next group.
    static IS_IN_CALLBACK: Cell<bool> = const { Cell::new(false) };
}

pub(crate) fn is_in_callback() -> bool {
    IS_IN_CALLBACK.get()
}

/// A writer that waits until a leader commits its batch, or until it becomes the leader itself.
pub(crate) struct QueuedWriter {
    /// The only thread that can run this request's transaction, if there is such a limit.
    thread: Option<ThreadId>,
    state: Mutex<QueuedState>,
    /// The callback that receives the result of a non-blocking request. If such a request becomes
    /// the leader, the commit worker commits the group on its behalf.
    callback: Mutex<Option<Callback>>,
    /// Whether the state has left `Waiting`. A spinning writer can read this flag without taking
    /// the lock.
    is_notified: AtomicBool,
    changed: Condvar,
}

enum QueuedState {
    Waiting(Option<Request>),
    /// The previous leader has finished, and this writer leads.
    Leading(Option<Request>),
    /// The leader waits for this writer to run its own transaction.
    Asked(Option<Turn>),
    /// This writer has run its transaction, and the leader takes the batch.
    Answered(Option<WriteBatch>),
    Done(Result<SeqNo>),
}

/// The waiting writers, in order of arrival.
#[derive(Default)]
pub(crate) struct CommitQueue {
    state: Mutex<QueueState>,
    /// The worker that commits a group when the group's leader is a non-blocking request.
    pub(crate) worker: OnceLock<Arc<dyn Worker>>,
}

#[derive(Default)]
struct QueueState {
    /// Whether a group is being committed.
    has_leader: bool,
    /// Whether the store is being closed, so that no writer may join.
    is_closed: bool,
    waiting: VecDeque<Arc<QueuedWriter>>,
    /// A non-blocking request that has become the leader, and that the commit worker has yet to
    /// pick up.
    worker_leader: Option<Arc<QueuedWriter>>,
}

pub(crate) enum Entered {
    Lead(Request),
    Wait(Arc<QueuedWriter>),
}

pub(crate) enum WaitOutcome {
    Lead(Request),
    Done(Result<SeqNo>),
}

impl CommitQueue {
    /// Makes the caller the leader if there is none. Otherwise adds the request to the queue.
    pub(super) fn enter(&self, request: Request) -> Result<Entered> {
        let mut state = self.state.lock();
        if state.is_closed {
            return Err(Error::Closed);
        }
        if !state.has_leader {
            state.has_leader = true;
            return Ok(Entered::Lead(request));
        }
        let queued = QueuedWriter::new(request, None);
        state.waiting.push_back(Arc::clone(&queued));
        Ok(Entered::Wait(queued))
    }

    /// Adds a non-blocking request to the queue. The leader's thread calls `callback` with the
    /// result.
    pub(crate) fn submit(&self, request: Request, callback: Callback) -> Result<()> {
        let queued = QueuedWriter::new(request, Some(callback));
        let mut state = self.state.lock();
        if state.is_closed {
            return Err(Error::Closed);
        }
        state.waiting.push_back(queued);
        if !std::mem::replace(&mut state.has_leader, true) {
            drop(state);
            self.pass_leadership();
        }
        Ok(())
    }

    /// Rejects all further writers. Returns whether all queued writers have finished.
    pub(super) fn close(&self) -> bool {
        let mut state = self.state.lock();
        state.is_closed = true;
        !state.has_leader
    }

    /// Whether the store is being closed.
    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    /// Takes the non-blocking request that has become the leader, if any. The commit worker must
    /// then commit its group.
    pub(super) fn take_worker_leader(&self) -> Option<Arc<QueuedWriter>> {
        self.state.lock().worker_leader.take()
    }

    /// Removes and returns the waiting writers, in order, up to the size limit of a group.
    pub(super) fn take_group(&self) -> Vec<Arc<QueuedWriter>> {
        let mut state = self.state.lock();
        let mut size = 0;
        let mut group = Vec::new();
        while let Some(queued) = state.waiting.front() {
            size += queued.size_bytes();
            // With an inline commit worker, a waiting thread can lead a group on behalf of another
            // request. It could not answer its own call to run a transaction, so it leads later.
            if size > GROUP_SIZE_MAX || group.len() == FOLLOWERS_MAX || queued.needs_this_thread() {
                break;
            }
            group.extend(state.waiting.pop_front());
        }
        group
    }

    /// Passes leadership to the next writer in the queue, or releases it if the queue is empty.
    pub(crate) fn pass_leadership(&self) {
        let mut state = self.state.lock();
        match state.waiting.pop_front() {
            Some(queued) if queued.callback.lock().is_some() => {
                state.worker_leader = Some(queued);
                drop(state);
                self.worker.get().into_iter().for_each(|worker| worker.wake());
            }
            Some(queued) => queued.make_leader(),
            None => state.has_leader = false,
        }
    }
}

impl QueuedWriter {
    fn new(request: Request, callback: Option<Callback>) -> Arc<QueuedWriter> {
        let thread = match request.evaluate {
            Some(Evaluate::OnThread(id)) => Some(id),
            _ => None,
        };
        Arc::new(QueuedWriter {
            thread,
            state: Mutex::new(QueuedState::Waiting(Some(request))),
            callback: Mutex::new(callback),
            is_notified: AtomicBool::new(false),
            changed: Condvar::new(),
        })
    }

    fn size_bytes(&self) -> usize {
        match &*self.state.lock() {
            QueuedState::Waiting(Some(request)) => request.batch.size_bytes(),
            _ => 0,
        }
    }

    fn needs_this_thread(&self) -> bool {
        self.thread.is_some_and(|id| id == thread_id())
    }

    /// Takes a follower's request, in a form that the leader can evaluate.
    pub(super) fn take_request(self: &Arc<Self>) -> Option<Request> {
        let mut request = match &mut *self.state.lock() {
            QueuedState::Waiting(request) => request.take()?,
            _ => return None,
        };
        if self.thread.is_some() {
            let follower = Arc::clone(self);
            request.evaluate = Some(Evaluate::Anywhere(Box::new(move |turn| follower.ask(turn))));
        }
        Some(request)
    }

    /// Lets this follower run its transaction on its own thread, and returns the batch.
    fn ask(&self, turn: Turn) -> WriteBatch {
        *self.state.lock() = QueuedState::Asked(Some(turn));
        self.notify();
        let mut state = self.state.lock();
        loop {
            match &mut *state {
                QueuedState::Answered(batch) => return batch.take().unwrap_or_default(),
                _ => self.changed.wait(&mut state),
            }
        }
    }

    fn make_leader(&self) {
        let mut state = self.state.lock();
        if let QueuedState::Waiting(request) = &mut *state {
            *state = QueuedState::Leading(request.take());
        }
        drop(state);
        self.notify();
    }

    pub(super) fn complete(&self, result: Result<SeqNo>) {
        let callback = self.callback.lock().take();
        if let Some(callback) = callback {
            let outer = IS_IN_CALLBACK.replace(true);
            // A panic in the callback must not affect the leader.
            let _ = catch_unwind(AssertUnwindSafe(|| callback(result)));
            IS_IN_CALLBACK.set(outer);
            return;
        }
        *self.state.lock() = QueuedState::Done(result);
        self.notify();
    }

    fn notify(&self) {
        self.is_notified.store(true, Ordering::Release);
        self.changed.notify_one();
    }

    /// Waits until this writer leads or its request is committed. Runs `local` if the leader asks.
    pub(super) fn wait(
        &self,
        worker: &OnceLock<Arc<dyn Worker>>,
        local: &mut LocalWork<'_>,
    ) -> WaitOutcome {
        // An inline worker has no thread of its own. If the commit worker is inline and must lead a
        // group, run it on this thread.
        while worker.get().is_some_and(|worker| worker.help()) {}
        let mut spins = 0;
        while spins < SPINS_MAX && !self.is_notified.load(Ordering::Acquire) {
            hint::spin_loop();
            spins += 1;
        }
        let mut state = self.state.lock();
        loop {
            match &mut *state {
                QueuedState::Waiting(_) | QueuedState::Answered(_) => self.changed.wait(&mut state),
                QueuedState::Asked(turn) => {
                    // The leader is the only other user of the lock, and it waits for the answer.
                    *state = QueuedState::Answered(turn.take().map(|turn| local.run(turn)));
                    self.changed.notify_one();
                }
                QueuedState::Leading(request) => {
                    // The request is always present: a queued writer is created with one, and leads
                    // only once.
                    if let Some(request) = request.take() {
                        return WaitOutcome::Lead(request);
                    }
                }
                QueuedState::Done(result) => return WaitOutcome::Done(result.clone()),
            }
        }
    }
}
