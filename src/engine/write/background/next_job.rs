//! Observes the store for the scheduler, and carries out the decisions that need no job.

use std::sync::Arc;

use super::compaction::job_range;
use crate::engine::compaction::neighbours::UnflushedDeletes;
use crate::engine::compaction::picker::Pick;
use crate::engine::compaction::scheduler::{self, Decision, Observed, Requested};
use crate::engine::compaction::state::{CompactionRequest, CompactionState, RequestedWork};
use crate::engine::tree::version::Version;
use crate::engine::write::writer::StoreWriter;
use crate::runtime::Step;
use crate::types::SeqNo;

/// The part of a decision that the worker carries out without the lock.
pub(super) enum NextWork {
    Run(Work),
    /// The worker has freed what it could in the SSTables of a full disk.
    EndFreeing,
    /// No job is due, and the worker returns this step.
    Wait(Step),
}

/// A pick, and the data that it applies to.
pub(super) struct Work {
    pub(super) pick: Pick,
    pub(super) version: Arc<Version>,
    /// This is set if the work frees space on a full disk.
    pub(super) unflushed: Option<UnflushedDeletes>,
    /// This is set if a caller has asked for the job.
    pub(super) request: Option<Arc<CompactionRequest>>,
}

impl StoreWriter {
    /// Picks the next job. The compaction state is locked during the pick, so that no change to the
    /// tree is missed.
    pub(super) fn next_work(&self) -> NextWork {
        let now_us = self.reader.files.runtime.monotonic_us();
        let must_free = self.compactions.state.lock().schedule.until_freeing(now_us) == Some(0);
        // This may take the write lock, so it comes before the lock on the state.
        let unflushed = must_free.then(|| self.sync_and_list_deletes());
        let deletes_upto = unflushed.as_ref().map(|deletes| deletes.upto);

        let mut state = self.compactions.state.lock();
        let version = Arc::clone(&self.reader.superversion.load().version);
        let sleep = |us: Option<u64>| NextWork::Wait(us.map_or(Step::Idle, Step::After));

        let mut request = None;
        let pick = match self.decide(&mut state, &version, deletes_upto, now_us) {
            Decision::Run(pick) => pick,
            Decision::Serve(job) => {
                request = state.requests.front().cloned();
                Pick::Job(job)
            }
            Decision::EndFreeing => return NextWork::EndFreeing,
            Decision::EndRequest => {
                let request = Arc::clone(&state.requests[0]);
                drop(state);
                return NextWork::Wait(self.answer(&request, Ok(None)));
            }
            // `up_to_date` tells a stalled ingest that no job is due. A postponed job is
            // still due, so only a rest sets that flag.
            Decision::Postpone(us) => return sleep(us),
            Decision::Rest(us) if state.up_to_date => return sleep(us),
            Decision::Rest(_) => {
                state.up_to_date = true;
                drop(state);
                self.notify_waiting();
                return NextWork::Wait(Step::Worked);
            }
        };

        if let Pick::Job(job) = &pick {
            state.running = Some(job_range(job, &version));
        }
        let attempt = unflushed.zip(state.schedule.freeing().applied_upto());
        let unflushed = attempt.map(|(deletes, upto)| UnflushedDeletes { upto, ..deletes });
        NextWork::Run(Work { pick, version, unflushed, request })
    }

    /// Observes the store, and asks the scheduler.
    fn decide(
        &self,
        state: &mut CompactionState,
        version: &Version,
        deletes_upto: Option<SeqNo>,
        now_us: u64,
    ) -> Decision {
        let CompactionState { requests, pauses, stopped, facts, schedule, .. } = state;
        let manual_horizon;
        let request = match requests.front().map(|request| &request.work) {
            Some(RequestedWork::Range(manual)) => {
                manual_horizon = self.reader.horizon().no_later_than(manual.now_ms);
                Some(Requested::Range(manual.target(&manual_horizon)))
            }
            Some(RequestedWork::Job { wanted, .. }) => Some(Requested::Job(wanted)),
            Some(RequestedWork::DueJobs { upto }) => Some(Requested::DueJobs(*upto)),
            None => None,
        };
        let horizon = schedule.garbage.headroom.map(|_| self.reader.horizon());
        let needs_free_space = deletes_upto.is_some() || schedule.closing.is_some();

        let seen = Observed {
            shape: version.shape(),
            size: version.size(),
            timeline: &version.timeline,
            facts,
            may_have_garbage: self.may_have_garbage(),
            strategy: self.reader.options.compaction_strategy(),
            limits: self.reader.picker_inputs(),
            reclaims_space: self.reader.options.reclaims_space(),
            auto_compacts: self.reader.options.auto_compacts(),
            is_paused: *pauses > 0 || *stopped,
            request,
            deletes_upto,
            opened_at: self.reader.recovery.last_seqno,
            free_space: if needs_free_space { self.free_space() } else { u64::MAX },
            horizon: horizon.as_ref(),
            now_us,
            now_ms: self.reader.now_ms(),
        };
        scheduler::decide(schedule, seen)
    }

    /// Whether the store needs its periodic check for garbage.
    pub(crate) fn may_have_garbage(&self) -> bool {
        let superversion = self.reader.superversion.load();
        self.reclaims_space(&superversion.version)
            || superversion.version.ranges().is_some()
            || superversion.memtable.ranges().is_some()
    }

    /// Brings the next check for garbage forward if the store has doubled, so that a fast writer
    /// cannot fill the disk between two checks.
    pub(super) fn note_size_after_job(&self) {
        let size = self.reader.superversion.load().version.size();
        let garbage = &mut self.compactions.state.lock().schedule.garbage;
        let smallest = garbage.smallest_size.map_or(size, |smallest| smallest.min(size));
        garbage.smallest_size = Some(smallest);
        garbage.has_doubled = size / 2 > smallest;
    }
}
