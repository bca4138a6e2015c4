//! Decides what the compaction worker does next, or how long it sleeps.
//!
//! The order is: free space if the disk was full, run manual compactions, rewrite the SSTables that
//! the last check for garbage chose, run the jobs that are due, and check for garbage again.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::compaction::job_range;
use crate::engine::compaction::neighbours::UnflushedDeletes;
use crate::engine::compaction::picker::{self, Pick, delete_only, reclaim};
use crate::engine::compaction::state::{CompactionState, Freeing};
use crate::engine::compaction::{Cause, Job, PickerInputs, TreeShape};
use crate::engine::tree::version::Version;
use crate::engine::write::writer::StoreWriter;
use crate::format::table::TableMeta;
use crate::runtime::Step;
use crate::types::SeqNo;

/// The interval between two checks for garbage, in microseconds.
const CHECK_INTERVAL_US: u64 = 60_000_000;

/// The release of a snapshot does not wake the worker. While a snapshot keeps expired values, the
/// worker therefore polls at this interval, in microseconds.
const POLL_US: u64 = 1_000_000;

/// A closing handle runs one merge that is due, and more while there are more sorted runs than this.
pub(crate) const CLOSING_RUNS_MAX: usize = 8;

/// A closing handle stops reclaiming and joining when it has read this many target sizes of an
/// SSTable, plus twice the size of the SSTables that hold only its own writes.
const CLOSING_RECLAIM_TABLES: u64 = 16;

/// The next action of the compaction worker.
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
}

impl StoreWriter {
    /// Picks the next job. The compaction state is locked during the pick, so that no change to the
    /// tree is missed.
    pub(super) fn next_work(&self) -> NextWork {
        let now_us = self.reader.files.runtime.monotonic_us();
        let until_freeing = self.compactions.state.lock().schedule.until_freeing(now_us);
        // This may take the write lock, so it comes before the lock on the state.
        let mut unflushed = (until_freeing == Some(0)).then(|| self.unflushed_deletes());

        let mut state = self.compactions.state.lock();
        if state.pauses > 0 || state.stopped {
            return NextWork::Wait(Step::Idle);
        }
        if let Some(unflushed) = &mut unflushed {
            match state.schedule.freeing.applied_upto() {
                Some(upto) => unflushed.upto = upto,
                None => {
                    state.schedule.freeing = Freeing::Running { upto: unflushed.upto, plan: None }
                }
            }
        }
        let until_retry = state.schedule.retry_at_us.saturating_sub(now_us);
        if until_retry > 0 && unflushed.is_none() {
            return NextWork::Wait(Step::After(until_retry.min(until_freeing.unwrap_or(u64::MAX))));
        }

        let version = Arc::clone(&self.reader.superversion.load().version);
        let next = match &unflushed {
            Some(_) => self.pick_on_full_disk(&mut state, &version.shape()),
            None => self.pick_next(&mut state, &version, now_us),
        };

        if let Some(pick) = next {
            if let Pick::Job(job) = &pick {
                state.running = Some(job_range(job, &version));
            }
            return NextWork::Run(Work { pick, version, unflushed });
        }
        if unflushed.is_some() {
            return NextWork::EndFreeing;
        }

        let wait = state.waits.pop_front();
        if let Some(wait) = &wait {
            wait.done.store(true, Ordering::Release);
        }
        if !state.waits.is_empty() {
            state.schedule.garbage.check_at_us = 0;
        }
        if wait.is_some() || !state.up_to_date {
            // A wait does not cover later writes, so pick once more.
            state.up_to_date = wait.is_none();
            drop(state);
            self.notify_waiting();
            return NextWork::Wait(Step::Worked);
        }

        let may_check = state.schedule.closing.is_none() && self.may_have_garbage();
        let until_check = may_check.then(|| self.until_check_us(&state, now_us));
        let waits = [until_freeing, until_check];
        NextWork::Wait(waits.into_iter().flatten().min().map_or(Step::Idle, Step::After))
    }

    /// Returns the time until the next check for garbage, which comes early if many values expire.
    fn until_check_us(&self, state: &CompactionState, now_us: u64) -> u64 {
        let periodic = state.schedule.garbage.check_at_us.saturating_sub(now_us);
        if state.schedule.garbage.headroom.is_none() {
            return periodic;
        }
        let horizon = self.reader.horizon();
        if horizon.expired_by(SeqNo::ZERO) >= state.schedule.garbage.next_expiry_ms {
            return 0;
        }
        let until_expiry_ms =
            state.schedule.garbage.next_expiry_ms.saturating_sub(horizon.now_ms());
        periodic.min(until_expiry_ms.saturating_mul(1000).max(POLL_US))
    }

    /// Whether the store needs its periodic check for garbage.
    pub(crate) fn may_have_garbage(&self) -> bool {
        let superversion = self.reader.superversion.load();
        self.reclaims_space(&superversion.version)
            || superversion.version.ranges().is_some()
            || superversion.memtable.ranges().is_some()
    }

    fn pick_next(
        &self,
        state: &mut CompactionState,
        version: &Version,
        now_us: u64,
    ) -> Option<Pick> {
        let mut shape = version.shape();
        let mut limits = self.reader.picker_inputs();
        if let Some(next) = self.pick_manual(state, &shape, &limits) {
            return Some(next);
        }

        // A waiting caller's jobs leave out the later writes, which could keep it waiting for ever.
        let is_closing = state.schedule.closing.is_some();
        if let Some(upto) = state.waits.front().map(|wait| wait.upto) {
            let later = shape.levels[0].iter().take_while(|table| table.min_seqno > upto).count();
            shape.levels[0].drain(..later);
            let earlier = || shape.levels.iter().flatten().filter(|table| table.min_seqno <= upto);
            state
                .schedule
                .garbage
                .plan
                .retain(|planned| earlier().any(|it| it.number == planned.number));
            limits.is_awaited = !is_closing;
        } else if is_closing {
            return None;
        }

        if let Some(job) =
            reclaim::next_job(&mut state.schedule.garbage.plan, &shape, limits.table_size)
            && self.admit(state, &shape, &job)
        {
            // The tombstones that hid this garbage become garbage themselves. A rough survey
            // finds them if they matter.
            state.schedule.garbage.check_at_us = 0;
            state.schedule.garbage.checked_upto = None;
            return Some(Pick::Job(job));
        }

        // An SSTable in the second half of its life is not worth joining, because it can expire whole.
        // If it is still there afterwards, it has lasting data too.
        let now_ms = self.reader.now_ms();
        let is_lasting = |table: &TableMeta| {
            let written = version.timeline.period_of(table.max_seqno);
            let half_ms = table.expiry.half_ms;
            let middle_ms = half_ms.midpoint(written.map_or(now_ms, |it| it.from_ms));
            !(middle_ms..half_ms).contains(&now_ms)
        };
        let strategy = self.reader.options.strategy;
        let has_doubled =
            std::mem::take(&mut state.schedule.garbage.has_doubled) && state.waits.is_empty();
        if !has_doubled {
            if let Some(job) = picker::pick(strategy, &shape, &limits)
                && self.admit(state, &shape, &job)
            {
                return Some(Pick::Job(job));
            }
            if let Some(job) = picker::pick_join(strategy, &shape, &limits, is_lasting)
                && self.admit(state, &shape, &job)
            {
                return Some(Pick::Job(job));
            }
        }

        let may_have_garbage = self.may_have_garbage() || state.schedule.garbage.needs_flush;
        let is_periodic = now_us >= state.schedule.garbage.check_at_us;
        let is_due =
            is_periodic || (state.waits.is_empty() && self.until_check_us(state, now_us) == 0);
        if has_doubled || (is_due && may_have_garbage) {
            if !is_periodic {
                // Only a whole interval without writes counts as a pause.
                state.schedule.garbage.checked_upto = None;
            }
            state.schedule.garbage.check_at_us = now_us + CHECK_INTERVAL_US;
            state.schedule.garbage.smallest_size = Some(version.size());
            return Some(Pick::CheckGarbage);
        }
        if is_closing || !self.reader.options.reclaims_space() || !strategy.moves_tables() {
            return None;
        }
        picker::pick_recompression(&shape, &state.facts)
    }

    /// Returns whether a job may run. Only a closing handle has limits, and counts the job against them.
    fn admit(&self, state: &mut CompactionState, shape: &TreeShape<'_>, job: &Job) -> bool {
        let Some(work) = &mut state.schedule.closing else { return true };
        let size = picker::merged_bytes(shape, job);
        // A merge that runs out of space would delete the retained WALs.
        let fits_on_disk = || size < self.free_space();

        if job.is_reclaiming() || job.cause == Cause::SmallTables {
            let at_open = self.reader.recovery.last_seqno;
            let own_tables =
                shape.levels.iter().flatten().filter(|table| table.min_seqno > at_open);
            let own_size: u64 = own_tables.map(|table| table.size).sum();
            let limit = self.reader.options.table_size.saturating_mul(CLOSING_RECLAIM_TABLES);
            let has_room = work.reclaimed_bytes < limit.saturating_add(2 * own_size);
            work.reclaimed_bytes += size;
            return has_room && (job.is_reclaiming() || fits_on_disk());
        }
        if size == 0 {
            return true;
        }

        let is_first = !std::mem::replace(&mut work.has_merged, true);
        (is_first || shape.total_run_count() > CLOSING_RUNS_MAX) && fits_on_disk()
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

    fn pick_manual(
        &self,
        state: &mut CompactionState,
        shape: &TreeShape<'_>,
        limits: &PickerInputs,
    ) -> Option<Pick> {
        while let Some(manual) = state.manual.front() {
            // The FIFO strategy only drops SSTables, and never rewrites them.
            if !self.reader.options.strategy.is_fifo() {
                let horizon = self.reader.horizon().no_later_than(manual.now_ms);
                let next = picker::pick_range(shape, limits, &state.facts, manual.target(&horizon));
                if next.is_some() {
                    return next;
                }
            }
            manual.done.store(true, Ordering::Release);
            state.manual.pop_front();
        }
        None
    }

    /// Picks the work that frees space on a full disk. The jobs that need no space come first.
    fn pick_on_full_disk(
        &self,
        state: &mut CompactionState,
        shape: &TreeShape<'_>,
    ) -> Option<Pick> {
        if let Some(job) = delete_only::pick(shape, &self.reader.picker_inputs()) {
            return Some(Pick::Job(job));
        }
        let Freeing::Running { plan: saved_plan, .. } = &mut state.schedule.freeing else {
            return None;
        };
        let Some(plan) = saved_plan else { return Some(Pick::CheckGarbage) };
        if plan.last()?.output_size() > self.free_space() {
            return None;
        }

        let job = reclaim::next_job(plan, shape, /* table_size */ 0)?;
        if plan.is_empty() {
            // The tombstones that hid this garbage become garbage themselves.
            *saved_plan = None;
        }
        Some(Pick::Job(job))
    }
}
