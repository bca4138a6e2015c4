//! Compaction state shared by the threads of a store: the requests of callers, the running job and limits.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use super::picker::bottom::KnownFacts;
use super::picker::manual::ManualTarget;
use super::picker::reclaim::TableSample;
use super::report::JobReport;
use crate::engine::read::horizon::ReaderHorizon;
use crate::error::Result;
use crate::types::{FileNumber, Level, SeqNo};

/// The state of a store's compactions.
#[derive(Debug, Default)]
pub(crate) struct Compactions {
    pub(crate) state: Mutex<CompactionState>,
    /// Once this is set, a running job ends early, and no other starts.
    cancelled: AtomicBool,
    /// Bytes read so far by the running job.
    pub(crate) progress: AtomicU64,
}

#[derive(Debug, Default)]
pub(crate) struct CompactionState {
    /// The worker serves the requests in this order.
    pub(crate) requests: VecDeque<Arc<CompactionRequest>>,
    pub(crate) running: Option<JobRange>,
    /// The number of [`CompactionPause`] guards, which keep the next job from starting.
    pub(crate) pauses: u32,
    /// Whether no job was due at the last check and the tree has not changed since.
    pub(crate) up_to_date: bool,
    /// The number of consecutive failed jobs.
    pub(crate) failures: u32,
    /// Set when a job finds corruption. No job runs until the store is reopened.
    pub(crate) stopped: bool,
    pub(crate) facts: KnownFacts,
    pub(crate) schedule: Schedule,
}

impl CompactionState {
    pub(crate) fn add_request(&mut self, request: &Arc<CompactionRequest>) {
        self.requests.push_back(Arc::clone(request));
        self.schedule.retry_now();
        if self.requests.len() == 1 {
            self.begin_request();
        }
    }

    /// Removes a request from the queue, if it is still there.
    pub(crate) fn remove_request(&mut self, request: &Arc<CompactionRequest>) {
        let Some(index) = self.requests.iter().position(|it| Arc::ptr_eq(it, request)) else {
            return;
        };
        self.requests.remove(index);
        if let RequestedWork::Job { .. } = request.work {
            self.schedule.forget_plan();
        }
        if index == 0 {
            self.begin_request();
        }
    }

    /// Prepares the schedule for the request that has become the first one.
    fn begin_request(&mut self) {
        // No request covers later writes, so jobs may still be due after it.
        self.up_to_date = false;
        match self.requests.front().map(|request| &request.work) {
            Some(RequestedWork::Job { .. }) => self.schedule.forget_plan(),
            Some(RequestedWork::DueJobs { .. }) => self.schedule.check_now(),
            Some(RequestedWork::Range(_)) | None => {}
        }
    }

    /// Whether a caller waits for the jobs that are due, or for the next of them.
    pub(crate) fn is_awaited(&self) -> bool {
        self.requests.iter().any(|request| !matches!(request.work, RequestedWork::Range(_)))
    }
}

/// The interval between two checks for garbage, in microseconds.
const CHECK_INTERVAL_US: u64 = 60_000_000;

/// Everything that the scheduler remembers from one decision to the next.
///
/// Its three timers, and the stages of freeing space, change only through the methods below.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    /// After a failed job, no job starts before this time on the monotonic clock.
    pub(super) retry_at_us: u64,
    /// This is set when the handle begins to close.
    pub(crate) closing: Option<ClosingWork>,
    /// Whether the handle runs every merge that is due when it closes, as after a load.
    pub(crate) settles_at_close: bool,
    pub(super) freeing: Freeing,
    /// The worker does not try to free space again before this time.
    pub(super) free_space_from_us: u64,
    pub(crate) garbage: GarbageState,
}

impl Schedule {
    /// Returns the microseconds until the worker must free space, if it must.
    pub(crate) fn until_freeing(&self, now_us: u64) -> Option<u64> {
        self.freeing.is_needed().then(|| self.free_space_from_us.saturating_sub(now_us))
    }

    pub(crate) fn freeing(&self) -> &Freeing {
        &self.freeing
    }

    /// Lets no job start before this time, as after a failed job.
    pub(crate) fn postpone_jobs_until(&mut self, time_us: u64) {
        self.retry_at_us = time_us;
    }

    /// Ends the delay of [`Schedule::postpone_jobs_until`], because a caller waits.
    pub(crate) fn retry_now(&mut self) {
        self.retry_at_us = 0;
    }

    /// Makes the next check for garbage due.
    pub(crate) fn check_now(&mut self) {
        self.garbage.check_at_us = 0;
    }

    /// Replaces the plan of the last check for garbage by a new check. A single job then depends only on
    /// the store, and is the same after its prediction or in another process.
    pub(crate) fn forget_plan(&mut self) {
        self.garbage.plan.clear();
        self.check_now();
    }

    /// Notes that a check for garbage begins in a store of this size, and sets the time of the next one.
    pub(super) fn begin_check(&mut self, now_us: u64, store_size: u64) {
        if now_us < self.garbage.check_at_us {
            // Only a whole interval without writes counts as a pause.
            self.garbage.checked_upto = None;
        }
        self.garbage.check_at_us = now_us + CHECK_INTERVAL_US;
        self.garbage.smallest_size = Some(store_size);
    }

    /// Asks for an attempt to free a full disk, unless one is due or running.
    pub(crate) fn request_freeing(&mut self) {
        if !self.freeing.is_needed() {
            self.freeing = Freeing::Due;
        }
    }

    /// Ends the pause between two attempts, because a caller waits.
    pub(crate) fn free_space_now(&mut self) {
        self.free_space_from_us = 0;
    }

    /// Begins an attempt that applies the deletes up to `upto`, if one is due.
    pub(super) fn begin_freeing(&mut self, upto: SeqNo) {
        if let Freeing::Due = self.freeing {
            self.freeing = Freeing::Running { upto, plan: None };
        }
    }

    /// Gives the running attempt the result of its survey.
    pub(crate) fn set_freeing_plan(&mut self, upto: SeqNo, plan: Vec<TableSample>) {
        self.freeing = Freeing::Running { upto, plan: Some(plan) };
    }

    /// Ends an attempt. The next one does not begin before `next_from_us`.
    pub(crate) fn end_freeing(&mut self, must_repeat: bool, next_from_us: u64) {
        self.freeing = if must_repeat { Freeing::Due } else { Freeing::NotNeeded };
        self.free_space_from_us = next_from_us;
    }
}

/// How far the worker has come with freeing space on a full disk.
#[derive(Debug, Default)]
pub(crate) enum Freeing {
    #[default]
    NotNeeded,
    /// The disk was full, and the next attempt has yet to begin.
    Due,
    Running {
        /// The deletes that this attempt applies. Later deletes wait for the next attempt, because
        /// they would make its estimates out of date again and again.
        upto: SeqNo,
        /// The SSTables that are still to be rewritten, or `None` until a survey has found them.
        plan: Option<Vec<TableSample>>,
    },
}

impl Freeing {
    pub(crate) fn is_needed(&self) -> bool {
        !matches!(self, Freeing::NotNeeded)
    }

    /// Returns the last delete that the running attempt applies.
    pub(crate) fn applied_upto(&self) -> Option<SeqNo> {
        match self {
            Freeing::Running { upto, .. } => Some(*upto),
            Freeing::NotNeeded | Freeing::Due => None,
        }
    }
}

/// The result of the last check for garbage, and the conditions for the next one.
#[derive(Debug, Default)]
pub(crate) struct GarbageState {
    /// The SSTables that are still to be rewritten, from the last to the first.
    pub(crate) plan: Vec<TableSample>,
    /// Whether the memtable must be flushed, so that the data that it hides can be freed.
    pub(crate) needs_flush: bool,
    /// The time of the next check, on the monotonic clock.
    pub(super) check_at_us: u64,
    /// The last sequence number at the last check.
    pub(crate) checked_upto: Option<SeqNo>,
    /// The smallest size of the SSTables since the last check.
    pub(crate) smallest_size: Option<u64>,
    /// Whether they have doubled since, so that the check comes before the jobs that are due.
    pub(crate) has_doubled: bool,
    /// By this time, so much data has expired that the last survey is out of date.
    pub(crate) next_expiry_ms: u64,
    /// This is set if the last survey found the garbage within its limit.
    pub(crate) headroom: Option<Headroom>,
}

/// Says how much may change before a store needs another survey.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Headroom {
    /// The generation of the surveyed version.
    pub(crate) generation: u64,
    /// The writes after `seqno` may hide this many bytes.
    pub(crate) bytes: u64,
    pub(crate) seqno: SeqNo,
    /// At this time, an SSTable may have become dense with expired values.
    pub(crate) valid_until_ms: u64,
    pub(crate) is_exact: bool,
}

/// The work that a closing handle has done.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClosingWork {
    pub(crate) has_merged: bool,
    /// The size of the inputs of its reclaiming jobs and joins.
    pub(crate) reclaimed_bytes: u64,
}

/// Work that a caller waits for.
#[derive(Debug)]
pub(crate) struct CompactionRequest {
    pub(crate) work: RequestedWork,
    /// Whether a job must give up rather than make the store drop its history for space.
    pub(crate) keeps_history: bool,
    /// The answer has a report only for a single job.
    pub(crate) answer: OnceLock<Result<Option<JobReport>>>,
}

#[derive(Debug)]
pub(crate) enum RequestedWork {
    /// The compaction of a key range into one run.
    Range(ManualCompaction),
    /// One job, or only its prediction.
    Job { wanted: WantedJob, is_dry_run: bool },
    /// The jobs that the writes up to `upto` have made necessary.
    DueJobs { upto: SeqNo },
}

/// The job that a caller asks for.
#[derive(Debug)]
pub(crate) enum WantedJob {
    /// The job that the store would run next by itself.
    Next,
    /// The merge of a level's SSTables in a key range into the next level.
    MergeDown { level: Level, from: Option<Vec<u8>>, to: Option<Vec<u8>> },
}

/// The bounds of a compaction that a caller has asked for.
#[derive(Debug)]
pub(crate) struct ManualCompaction {
    pub(crate) from: Option<Vec<u8>>,
    pub(crate) to: Option<Vec<u8>>,
    pub(crate) upto: SeqNo,
    /// The next file number at the time of the request.
    pub(crate) first_new_file: FileNumber,
    /// The time of the request. Only values that expired by then are dropped; otherwise the
    /// compaction might never finish.
    pub(crate) now_ms: u64,
}

impl ManualCompaction {
    pub(crate) fn target<'a>(&'a self, horizon: &'a ReaderHorizon) -> ManualTarget<'a> {
        let from = self.from.as_deref();
        let to = self.to.as_deref();
        ManualTarget { from, to, upto: self.upto, first_new_file: self.first_new_file, horizon }
    }
}

/// The key range and output level of the running job.
///
/// Within this range, no SSTable may enter the tree at or above that level, except newer SSTables
/// in L0.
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
        self.0.state.lock().pauses -= 1;
    }
}

impl Compactions {
    /// Records that the tree has changed, so a compaction may be due.
    pub(crate) fn tree_changed(&self) {
        let mut state = self.state.lock();
        state.up_to_date = false;
        if state.schedule.garbage.needs_flush {
            // This may be the flush that the last check has asked for.
            state.schedule.check_now();
        }
    }

    /// The range of the running job.
    pub(crate) fn running(&self) -> Option<JobRange> {
        self.state.lock().running.clone()
    }

    /// Keeps new jobs from starting while the guard lives, so that the caller can change the tree.
    /// A running job continues.
    pub(crate) fn pause(&self) -> CompactionPause<'_> {
        self.state.lock().pauses += 1;
        CompactionPause(self)
    }

    /// From now on, allows only the jobs of a closing handle. A running job counts as its first merge.
    pub(crate) fn begin_closing(&self) {
        let mut state = self.state.lock();
        let has_merged = state.running.is_some();
        state.schedule.closing = Some(ClosingWork { has_merged, reclaimed_bytes: 0 });
    }

    /// Marks the running job as ended.
    pub(crate) fn end_job(&self) {
        self.state.lock().running = None;
        self.progress.store(0, Ordering::Relaxed);
    }

    /// Cancels a running job and keeps others from starting.
    pub(crate) fn cancel(&self) {
        self.cancelled.store(true, Ordering::Release);
    }

    pub(crate) fn progress(&self) -> u64 {
        self.progress.load(Ordering::Relaxed)
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        self.cancelled.load(Ordering::Acquire)
    }
}
