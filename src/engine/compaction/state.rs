//! What the threads of a store know about its compactions: requests, the running job, limits.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use super::range::Wanted;
use super::waste::KnownWaste;
use crate::types::{Level, SeqNo};

/// The state of a store's compactions.
#[derive(Debug, Default)]
pub(crate) struct Compactions {
    pub(crate) state: Mutex<CompactionState>,
    /// The store is being closed: a running job is cancelled.
    closing: AtomicBool,
    /// The running job takes too long and is to be cancelled.
    cancelled: AtomicBool,
    /// Bytes read so far by the running job.
    pub(crate) progress: AtomicU64,
    /// Number of threads waiting until nothing is due. While there are any, optional jobs run too.
    pub(crate) waiting: AtomicU64,
}

#[derive(Debug, Default)]
pub(crate) struct CompactionState {
    pub(crate) manual: VecDeque<Arc<Manual>>,
    pub(crate) running: Option<JobRange>,
    /// Number of guards that keep the next job from starting.
    pub(crate) held: u32,
    /// Nothing was due at the last check, and the tree has not changed since.
    pub(crate) up_to_date: bool,
    /// Number of consecutive failed jobs, and when the next may be tried.
    pub(crate) failures: u32,
    pub(crate) retry_at_us: u64,
    /// A job found damage: no job runs before the store is reopened.
    pub(crate) stopped: bool,
    /// Only jobs up to this many bytes start: the handle is about to close, and what is due would take too long.
    pub(crate) size_max: Option<u64>,
    /// A job that could wait was done while somebody may have waited.
    pub(crate) has_tidied: bool,
    /// From when on the store is at rest, unless there is another flush; none before the first.
    pub(crate) rests_us: Option<u64>,
    /// What merging single tables would free.
    pub(crate) known: KnownWaste,
}

/// A request to merge a key range into one run.
#[derive(Debug)]
pub(crate) struct Manual {
    pub(crate) from: Option<Vec<u8>>,
    pub(crate) to: Option<Vec<u8>>,
    pub(crate) upto: SeqNo,
    /// Values that expire later are kept: otherwise there might always be more to do.
    pub(crate) now_ms: u64,
    pub(crate) done: AtomicBool,
}

impl Manual {
    pub(crate) fn wanted(&self) -> Wanted<'_> {
        Wanted { from: self.from.as_deref(), to: self.to.as_deref(), upto: self.upto }
    }
}

/// The key range and output level of the running job: there, nothing may enter the tree at or above
/// that level, except newer tables in L0.
#[derive(Clone, Debug)]
pub(crate) struct JobRange {
    pub(crate) output: Level,
    pub(crate) smallest: Vec<u8>,
    pub(crate) largest: Vec<u8>,
}

/// Keeps jobs from starting until it is dropped.
pub(crate) struct CompactionPause<'a>(&'a Compactions);

impl Drop for CompactionPause<'_> {
    fn drop(&mut self) {
        self.0.state.lock().held -= 1;
    }
}

impl Compactions {
    /// The tree has changed: something may be due.
    pub(crate) fn tree_changed(&self) {
        self.state.lock().up_to_date = false;
    }

    pub(crate) fn is_up_to_date(&self) -> bool {
        self.state.lock().up_to_date
    }

    /// The range of the running job.
    pub(crate) fn running(&self) -> Option<JobRange> {
        self.state.lock().running.clone()
    }

    /// Keeps jobs from starting while the guard lives, for other changes to the tree. A running job
    /// continues.
    pub(crate) fn hold(&self) -> CompactionPause<'_> {
        self.state.lock().held += 1;
        CompactionPause(self)
    }

    /// From now on, starts only jobs of at most `size_max` bytes; cancels a running one.
    pub(crate) fn limit(&self, size_max: u64) {
        let mut state = self.state.lock();
        state.size_max = Some(size_max);
        self.cancelled.store(state.running.is_some(), Ordering::Release);
    }

    /// Whether the running job should end early.
    pub(crate) fn is_cancelled(&self) -> bool {
        self.is_closing() || self.cancelled.load(Ordering::Acquire)
    }

    /// The job has ended; whether it had been cancelled to make room for smaller ones.
    pub(crate) fn end_job(&self) -> bool {
        self.state.lock().running = None;
        self.progress.store(0, Ordering::Relaxed);
        self.cancelled.swap(false, Ordering::AcqRel)
    }

    /// Cancels a running job and keeps others from starting.
    pub(crate) fn close(&self) {
        self.closing.store(true, Ordering::Release);
    }

    pub(crate) fn progress(&self) -> u64 {
        self.progress.load(Ordering::Relaxed)
    }

    pub(crate) fn is_awaited(&self) -> bool {
        self.waiting.load(Ordering::Acquire) > 0
    }

    /// Whether no more jobs start.
    pub(crate) fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Acquire)
    }
}
