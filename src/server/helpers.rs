//! The worker pool for blocking work: disk reads, syncs and checkpoints.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use mio::Waker;
use mio::net::UnixStream;
use parking_lot::{Condvar, Mutex};

use super::checkpoint;
use super::client::Client;
use super::commit::{CommitGroup, GroupRun, NotCommitted, SharedGroup};
use super::dispatch::{Pause, answer_from_disk};
use super::introduction::Introduction;
use super::reopening::StatePlace;
use super::state::ServerState;
use crate::cluster::{ClusterEvent, CommitFailure};
use crate::{Error, Result};

/// A task for a worker thread.
#[derive(Debug)]
pub(crate) enum Errand {
    /// The next request of the client on this connection needs the disk, or is slow.
    Client(usize, Box<Client>, Pause),
    /// Sync writes that were only buffered.
    Sync,
    Save,
    /// Flush deletes from memory, so that they free disk space.
    Flush,
}

/// An event that another thread sends to the event loop.
#[derive(Debug)]
pub(crate) enum LoopNews {
    Committed(SharedGroup, std::result::Result<GroupRun, NotCommitted>),
    /// The result of confirming leadership for these clients' reads.
    Confirmed(CommitGroup, std::result::Result<Option<u64>, CommitFailure>),
    /// The cluster's leader has changed.
    Leader,
    /// Raft has stopped, and why.
    Ended(String),
    /// A client forwarded by another server. The socket may be of any kind.
    Referred(UnixStream, Introduction),
    Client(usize, Box<Client>, Pause),
    /// A client from the HTTP or TLS listener, and its address.
    Guest(UnixStream, String),
    Synced(Result<()>),
    Done,
}

/// The tasks that wait for a worker thread.
#[derive(Debug, Default)]
struct ErrandQueue {
    state: Mutex<(VecDeque<Errand>, bool)>,
    added: Condvar,
}

impl ErrandQueue {
    /// Waits for the next task. Returns `None` once the queue is closed and empty.
    fn next(&self) -> Option<Errand> {
        let mut state = self.state.lock();
        loop {
            match state.0.pop_front() {
                None if !state.1 => self.added.wait(&mut state),
                next => return next,
            }
        }
    }
}

/// Reports results to the loop, from any thread.
#[derive(Clone, Debug)]
pub(crate) struct LoopNotifier {
    done: Sender<LoopNews>,
    waker: Arc<Waker>,
    /// Whether the loop was woken and has not yet drained its events.
    is_woken: Arc<AtomicBool>,
}

impl LoopNotifier {
    /// Passes an event from the cluster to the event loop.
    pub(crate) fn hear(&self, news: ClusterEvent) {
        match news {
            ClusterEvent::Leader => self.tell(LoopNews::Leader),
            ClusterEvent::Ended(why) => self.tell(LoopNews::Ended(why)),
            // If the forwarded session cannot be parsed, the client's connection is closed.
            ClusterEvent::Guest(socket, introduction) => {
                if let Ok(introduction) = serde_json::from_str(&introduction) {
                    self.tell(LoopNews::Referred(socket.into(), introduction));
                }
            }
        }
    }

    /// Sends an event to the loop and wakes it.
    pub(crate) fn tell(&self, done: LoopNews) {
        // The loop is gone only when all work is done.
        let _ = self.done.send(done);
        if !self.is_woken.swap(true, Ordering::AcqRel) {
            let _ = self.waker.wake();
        }
    }
}

/// As many concurrent reads as a disk handles well.
const THREADS: usize = 16;

/// Separate threads for slow commands, so that no simple read waits for them.
const SLOW_THREADS: usize = 4;

/// Separate threads for password hashing, so that a login waits only for other logins. More threads
/// would only compete for the CPUs.
const LOGIN_THREADS: usize = 2;

/// The worker threads, and the channel for their results.
#[derive(Debug)]
pub(crate) struct Helpers {
    /// The queues for short tasks, slow tasks and logins.
    queues: [Arc<ErrandQueue>; 3],
    done: Receiver<LoopNews>,
    notifier: LoopNotifier,
    threads: Vec<thread::JoinHandle<()>>,
}

impl Helpers {
    /// Starts the worker threads. They wake the event loop when a result is ready.
    ///
    /// # Errors
    /// If a thread cannot be spawned.
    pub(crate) fn start(server: &StatePlace, waker: &Arc<Waker>) -> Result<Helpers> {
        let queues = <[Arc<ErrandQueue>; 3]>::default();
        let (tell, done) = channel();
        let notifier =
            LoopNotifier { done: tell, waker: Arc::clone(waker), is_woken: Arc::default() };
        let start = |index: usize| {
            let (server, notifier) = (server.clone(), notifier.clone());
            let lane = usize::from(index >= THREADS) + usize::from(index >= THREADS + SLOW_THREADS);
            let errands = Arc::clone(&queues[lane]);
            let work = move || {
                while let Some(errand) = errands.next()
                    && let Some(done) = server.with(|server| run(errand, server))
                {
                    notifier.tell(done);
                }
            };
            let started = thread::Builder::new().name(format!("beach helper {index}")).spawn(work);
            started.map_err(|error| Error::io("start", "a thread", error))
        };
        let threads = THREADS + SLOW_THREADS + LOGIN_THREADS;
        let threads = (0..threads).map(start).collect::<Result<_>>()?;
        Ok(Helpers { queues, done, notifier, threads })
    }

    /// Returns a handle through which other threads send events to the loop.
    pub(crate) fn notifier(&self) -> LoopNotifier {
        self.notifier.clone()
    }

    /// Queues a task.
    pub(crate) fn send(&self, errand: Errand) {
        let queue = match errand {
            Errand::Client(_, _, Pause::Login) => &self.queues[2],
            Errand::Client(_, _, Pause::Slow) | Errand::Save | Errand::Flush => &self.queues[1],
            Errand::Client(..) | Errand::Sync => &self.queues[0],
        };
        queue.state.lock().0.push_back(errand);
        queue.added.notify_one();
    }

    /// Takes the events received so far.
    pub(crate) fn done(&self) -> Vec<LoopNews> {
        // Clear the flag first, so that later events wake the loop again.
        self.notifier.is_woken.store(false, Ordering::Release);
        self.done.try_iter().collect()
    }

    /// Waits until all work is done, and ends the threads.
    pub(crate) fn end(mut self) {
        for queue in &self.queues {
            queue.state.lock().1 = true;
            queue.added.notify_all();
        }
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

fn run(errand: Errand, server: &ServerState) -> LoopNews {
    match errand {
        Errand::Client(connection, mut client, pause) => {
            let pause = answer_from_disk(&mut client, server, pause);
            LoopNews::Client(connection, client, pause)
        }
        Errand::Sync => LoopNews::Synced(server.db.sync()),
        Errand::Save => {
            // `save` records its result for `INFO`.
            let _ = checkpoint::save(server);
            LoopNews::Done
        }
        Errand::Flush => {
            // If the flush fails, the next write reports the error.
            let _ = server.db.flush();
            LoopNews::Done
        }
    }
}
