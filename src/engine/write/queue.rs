//! The commit queue: writers wait in order of arrival, and the first writer becomes the leader.
//!
//! This module and its children take their locks from `super::sync`, so that the tests
//! can compile them a second time under `loom`.

#[path = "queue/leader.rs"]
mod leader;

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use super::sync::{Condvar, Mutex, ThreadId, thread_id};
use crate::engine::write::request::{Callback, Evaluate, LocalWork, Request, Turn, run_callback};
use crate::error::{Error, Result};
use crate::format::batch::WriteBatch;
use crate::runtime::Worker;
use crate::types::SeqNo;

pub(super) use leader::Committer;

/// Maximum size of a commit group, in encoded bytes. A larger group would make the first writer
/// wait too long.
const GROUP_SIZE_MAX: usize = 4 << 20;

/// Maximum number of followers in a group. The byte limit alone is not enough, because the size of
/// a transaction is unknown until it has run.
const FOLLOWERS_MAX: usize = 4096;

/// A writer that waits until a leader commits its batch, or until it becomes the leader itself.
struct QueuedWriter {
    /// The only thread that can run this request's transaction, if there is such a limit.
    thread: Option<ThreadId>,
    /// Whether this is a non-blocking request.
    is_submitted: bool,
    state: Mutex<QueuedState>,
    /// The callback that receives the result of a non-blocking request. If such a request becomes
    /// the leader, the commit worker commits the group on its behalf.
    callback: Mutex<Option<Callback>>,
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
    /// Signalled whenever a leader has finished.
    leader_changed: Condvar,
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
    /// The number of non-blocking requests that have entered the queue.
    submitted: u64,
    /// How many of those have left `waiting`.
    taken: u64,
    /// How many of those were in a group whose commit has ended.
    committed: u64,
}

impl QueueState {
    fn take_first(&mut self) -> Option<Arc<QueuedWriter>> {
        let queued = self.waiting.pop_front()?;
        self.taken += u64::from(queued.is_submitted);
        Some(queued)
    }
}

enum Entered {
    Lead(Request),
    Wait(Arc<QueuedWriter>),
}

enum WaitOutcome {
    Lead(Request),
    Done(Result<SeqNo>),
}

impl CommitQueue {
    /// Makes the caller the leader if there is none. Otherwise adds the request to the queue.
    fn enter(&self, request: Request) -> Result<Entered> {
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
        state.submitted += 1;
        if !state.has_leader {
            state.has_leader = true;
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
    fn take_worker_leader(&self) -> Option<Arc<QueuedWriter>> {
        self.state.lock().worker_leader.take()
    }

    /// Removes and returns the waiting writers, in order, up to the size limit of a group.
    fn take_group(&self) -> Vec<Arc<QueuedWriter>> {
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
            if let Some(follower) = state.take_first() {
                group.push(follower);
            }
        }
        group
    }

    /// Passes leadership to the next writer in the queue, or releases it if the queue is empty.
    fn pass_leadership(&self) {
        let mut state = self.state.lock();
        state.committed = state.taken;
        self.leader_changed.notify_all();

        match state.take_first() {
            Some(queued) if queued.is_submitted => {
                state.worker_leader = Some(queued);
                drop(state);
                if let Some(worker) = self.worker.get() {
                    worker.wake();
                }
            }
            Some(queued) => queued.make_leader(),
            None => state.has_leader = false,
        }
    }
}

impl QueuedWriter {
    fn new(request: Request, callback: Option<Callback>) -> Arc<QueuedWriter> {
        let thread = matches!(request.evaluate, Some(Evaluate::OnThread)).then(thread_id);
        Arc::new(QueuedWriter {
            thread,
            is_submitted: callback.is_some(),
            state: Mutex::new(QueuedState::Waiting(Some(request))),
            callback: Mutex::new(callback),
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
    fn take_request(self: &Arc<Self>) -> Option<Request> {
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
        self.changed.notify_one();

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
        self.changed.notify_one();
    }

    fn complete(&self, result: Result<SeqNo>) {
        let callback = self.callback.lock().take();
        if let Some(callback) = callback {
            return run_callback(callback, result);
        }
        *self.state.lock() = QueuedState::Done(result);
        self.changed.notify_one();
    }

    /// Waits until this writer leads or its request is committed. Runs `local` if the leader asks.
    fn wait(&self, worker: &OnceLock<Arc<dyn Worker>>, local: &mut LocalWork<'_>) -> WaitOutcome {
        // An inline worker has no thread of its own. If the commit worker is inline and must lead a
        // group, run it on this thread.
        while worker.get().is_some_and(|worker| worker.help()) {}

        let mut state = self.state.lock();
        loop {
            match &mut *state {
                QueuedState::Waiting(_) | QueuedState::Answered(_) => self.changed.wait(&mut state),
                QueuedState::Asked(turn) => {
                    // The leader is the only other user of the lock, and it waits for the answer.
                    let batch = turn.take().map(|turn| local.run(turn));
                    *state = QueuedState::Answered(batch);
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
