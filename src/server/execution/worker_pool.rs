//! The thread pool for blocking work: disk reads, fsyncs and checkpoints.

use std::collections::VecDeque;
use std::iter::repeat_n;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use mio::Waker;
use mio::net::UnixStream;
use parking_lot::{Condvar, Mutex};

use super::commit::{CommitError, CommitGroup, GroupRun, SharedGroup};
use super::dispatch::{BlockReason, process_blocking};
use crate::cluster::{ClusterEvent, CommitFailure};
use crate::server::clients::client::Client;
use crate::server::clients::forwarded_session::ForwardedSession;
use crate::server::state::ServerState;
use crate::server::store::checkpoint;
use crate::server::store::reopening::StateSlot;
use crate::{Error, Result};

/// A task for a worker thread.
#[derive(Debug)]
pub(crate) enum BlockingTask {
    /// Run a client's next request, which needs the disk or is slow. Holds the connection's index,
    /// the client, and the reason why the client is blocked.
    Client(usize, Box<Client>, BlockReason),
    /// Fsync the buffered writes.
    Sync,
    Save,
    /// Flush the memtable, so that the deletes in it can free disk space.
    Flush,
    /// Measure the history, for the clients of a nearly full disk.
    MeasureHistory,
}

/// An event that another thread sends to the event loop.
#[derive(Debug)]
pub(crate) enum LoopEvent {
    Committed(SharedGroup, std::result::Result<GroupRun, CommitError>),
    /// The result of confirming leadership for these clients' reads.
    Confirmed(CommitGroup, std::result::Result<Option<u64>, CommitFailure>),
    /// The cluster's leader has changed.
    LeaderChanged,
    /// Raft has stopped for the given reason.
    RaftStopped(String),
    /// A client forwarded by another server. Despite its type, the socket may be any kind of stream
    /// socket.
    Forwarded(UnixStream, ForwardedSession),
    Client(usize, Box<Client>, BlockReason),
    /// A client from the HTTP or TLS listener, and its address.
    Accepted(UnixStream, String),
    Synced(Result<()>),
    Done,
}

/// The tasks that wait for a worker thread.
#[derive(Debug, Default)]
struct TaskQueue {
    state: Mutex<QueueState>,
    added: Condvar,
}

#[derive(Debug, Default)]
struct QueueState {
    tasks: VecDeque<BlockingTask>,
    is_closed: bool,
}

impl TaskQueue {
    /// Waits for the next task. Returns `None` once the queue is closed and empty.
    fn next(&self) -> Option<BlockingTask> {
        let mut state = self.state.lock();
        loop {
            match state.tasks.pop_front() {
                None if !state.is_closed => self.added.wait(&mut state),
                next => return next,
            }
        }
    }
}

/// Reports results to the loop, from any thread.
#[derive(Clone, Debug)]
pub(crate) struct LoopNotifier {
    sender: Sender<LoopEvent>,
    waker: Arc<Waker>,
    /// Whether the loop was woken and has not yet drained its events.
    is_woken: Arc<AtomicBool>,
}

impl LoopNotifier {
    /// Passes an event from the cluster to the event loop.
    pub(crate) fn on_cluster_event(&self, event: ClusterEvent) {
        match event {
            ClusterEvent::Leader => self.send(LoopEvent::LeaderChanged),
            ClusterEvent::Ended(why) => self.send(LoopEvent::RaftStopped(why)),
            // If the forwarded session cannot be parsed, the client's connection is closed.
            ClusterEvent::Guest(socket, forwarded) => {
                if let Ok(forwarded) = serde_json::from_str(&forwarded) {
                    self.send(LoopEvent::Forwarded(socket.into(), forwarded));
                }
            }
        }
    }

    /// Sends an event to the loop and wakes it.
    pub(crate) fn send(&self, event: LoopEvent) {
        // Ignore an error: the loop drops its receiver only after all work is done.
        let _ = self.sender.send(event);
        if !self.is_woken.swap(true, Ordering::AcqRel) {
            let _ = self.waker.wake();
        }
    }
}

/// The number of threads for short tasks. A disk handles this many concurrent reads well.
const THREADS: usize = 16;

/// Separate threads for slow commands, so that no simple read waits for them.
const SLOW_THREADS: usize = 4;

/// Separate threads for password hashing, so that a login waits only for other logins. More threads
/// would only compete for the CPUs.
const LOGIN_THREADS: usize = 2;

/// One thread serves the slow reads of clients that may have left, so that they take only one CPU.
const HALF_CLOSED_THREADS: usize = 1;

/// The worker threads, and the channel for their results.
#[derive(Debug)]
pub(crate) struct WorkerPool {
    /// The queues for short tasks, slow tasks, logins and half-closed connections.
    queues: [Arc<TaskQueue>; 4],
    receiver: Receiver<LoopEvent>,
    notifier: LoopNotifier,
    threads: Vec<thread::JoinHandle<()>>,
}

impl WorkerPool {
    /// Starts the worker threads. They wake the event loop when a result is ready.
    ///
    /// # Errors
    /// If a thread cannot be spawned.
    pub(crate) fn start(server: &StateSlot, waker: &Arc<Waker>) -> Result<WorkerPool> {
        let queues = <[Arc<TaskQueue>; 4]>::default();
        let (sender, receiver) = channel();
        let notifier = LoopNotifier { sender, waker: Arc::clone(waker), is_woken: Arc::default() };

        let mut threads = Vec::new();
        let counts = [THREADS, SLOW_THREADS, LOGIN_THREADS, HALF_CLOSED_THREADS];
        let served = queues.iter().zip(counts).flat_map(|(queue, count)| repeat_n(queue, count));
        for (index, queue) in served.enumerate() {
            let tasks = Arc::clone(queue);
            let server = server.clone();
            let notifier = notifier.clone();
            let work = move || {
                while let Some(task) = tasks.next()
                    && let Some(done) = server.with(|server| run(task, server))
                {
                    notifier.send(done);
                }
            };
            let started = thread::Builder::new().name(format!("beach helper {index}")).spawn(work);
            threads.push(started.map_err(|error| Error::io("start", "a thread", error))?);
        }
        Ok(WorkerPool { queues, receiver, notifier, threads })
    }

    /// Returns a handle through which other threads send events to the loop.
    pub(crate) fn notifier(&self) -> LoopNotifier {
        self.notifier.clone()
    }

    /// Queues a task.
    pub(crate) fn submit(&self, task: BlockingTask) {
        let queue = match task {
            BlockingTask::Client(_, _, BlockReason::HalfClosed) => &self.queues[3],
            BlockingTask::Client(_, _, BlockReason::Login) => &self.queues[2],
            BlockingTask::Client(_, _, BlockReason::Slow)
            | BlockingTask::Save
            | BlockingTask::Flush
            | BlockingTask::MeasureHistory => &self.queues[1],
            BlockingTask::Client(..) | BlockingTask::Sync => &self.queues[0],
        };
        queue.state.lock().tasks.push_back(task);
        queue.added.notify_one();
    }

    /// Takes the events received so far.
    pub(crate) fn take_events(&self) -> Vec<LoopEvent> {
        // Clear the flag first, so that later events wake the loop again.
        self.notifier.is_woken.store(false, Ordering::Release);
        self.receiver.try_iter().collect()
    }

    /// Waits until all work is done, and ends the threads.
    pub(crate) fn shutdown(mut self) {
        for queue in &self.queues {
            queue.state.lock().is_closed = true;
            queue.added.notify_all();
        }
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

fn run(task: BlockingTask, server: &ServerState) -> LoopEvent {
    match task {
        BlockingTask::Client(connection, mut client, reason) => {
            let reason = process_blocking(&mut client, server, reason);
            LoopEvent::Client(connection, client, reason)
        }
        BlockingTask::Sync => LoopEvent::Synced(server.db.sync()),
        BlockingTask::Save => {
            // `save` records its result for `INFO`.
            if let Err(error) = checkpoint::save(server) {
                let error = error.into_text().unwrap_or_default();
                tracing::error!(%error, "BGSAVE failed");
            }
            LoopEvent::Done
        }
        BlockingTask::MeasureHistory => {
            server.history_note.measure(server);
            LoopEvent::Done
        }
        BlockingTask::Flush => {
            // If the flush fails, the next write reports the error.
            let _ = server.db.flush();
            LoopEvent::Done
        }
    }
}
