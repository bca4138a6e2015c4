//! Decides what the compaction worker does next, or how long it sleeps.
//!
//! The order is: free space if the disk was full, run manual compactions, run the jobs that are
//! due, and then do the optional work that saves files and space. If jobs are due without a pause,
//! the reclaiming of space takes turns with them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::compaction::job_range;
use super::flush::IDLE_AFTER_US;
use super::garbage_flush::MEMTABLE_CHECK_US;
use crate::engine::compaction::neighbours::UnflushedDeletes;
use crate::engine::compaction::picker::reclaim::{self, Reclaimer};
use crate::engine::compaction::picker::{self, Pick, delete_only};
use crate::engine::compaction::state::{ClosingReclaim, CompactionState};
use crate::engine::compaction::{Job, PickerInputs, TreeShape};
use crate::engine::options::Clock;
use crate::engine::read::horizon::ReaderHorizon;
use crate::engine::tree::version::Version;
use crate::engine::write::writer::StoreWriter;
use crate::runtime::Step;

/// The worker is not woken when a snapshot is released. While a snapshot keeps garbage, the worker
/// therefore polls at this interval, in microseconds. It is also the shortest wait for an expiry.
const POLL_US: u64 = 1_000_000;

/// The maximum sleep while waiting for an expiry time, in microseconds. The sleep is limited because
/// the system clock may be changed meanwhile.
const EXPIRY_WAIT_MAX_US: u64 = 60_000_000;

/// Each byte of input of an ordinary job lets this many bytes be reclaimed before the next one. At least
/// two thirds of them are garbage, so the reclaiming can outrun any writer.
const RECLAIM_CREDIT_PER_BYTE: u64 = 2;

/// The reclaiming gets no turn while L0 has this many runs. It would spend a whole job on each SSTable
/// there, whereas a merge removes several, so L0 could grow without bound.
const L0_BACKLOG_RUNS: usize = 32;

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

/// The inputs of one round of picking.
#[derive(Clone, Copy)]
struct Situation<'a> {
    shape: &'a TreeShape<'a>,
    limits: &'a PickerInputs,
    horizon: &'a ReaderHorizon,
    now_us: u64,
}

impl<'a> Situation<'a> {
    fn is_sampling_paused(&self, state: &CompactionState) -> bool {
        let size: u64 = self.shape.levels.iter().flatten().map(|table| table.size).sum();
        self.now_us < state.sample_pause.until_us && size < state.sample_pause.until_size
    }

    fn reclaimer(&self, state: &'a CompactionState) -> Reclaimer<'a> {
        Reclaimer {
            shape: self.shape,
            limits: self.limits,
            horizon: self.horizon,
            estimates: &state.garbage_estimates,
            unflushed_upto: None,
        }
    }
}

impl StoreWriter {
    /// Starts the compaction worker's timers when the store is opened.
    pub(crate) fn start_timers(&self) {
        let now_us = self.reader.files.runtime.monotonic_us();
        let mut state = self.compactions.state.lock();
        state.idle_from_us = now_us + IDLE_AFTER_US;
        state.memtable_check_us = now_us + MEMTABLE_CHECK_US;
    }

    /// Picks the next job. The compaction state is locked during the pick, so that no change to the
    /// tree is missed.
    pub(super) fn next_work(&self) -> NextWork {
        let now_us = self.reader.files.runtime.monotonic_us();
        let until_freeing = self.until_freeing(now_us);
        // This may take the write lock, so it comes before the lock on the state.
        let mut unflushed = (until_freeing == Some(0)).then(|| self.unflushed_deletes());

        let mut state = self.compactions.state.lock();
        if state.pauses > 0 || state.stopped {
            return NextWork::Wait(Step::Idle);
        }
        if let Some(unflushed) = &mut unflushed {
            unflushed.upto = *state.freeing_upto.get_or_insert(unflushed.upto);
        }
        let until_retry = state.retry_at_us.saturating_sub(now_us);
        if until_retry > 0 && unflushed.is_none() {
            return NextWork::Wait(Step::After(until_retry.min(until_freeing.unwrap_or(u64::MAX))));
        }

        let version = Arc::clone(&self.reader.superversion.load().version);
        let is_idle = self.compactions.is_awaited() || now_us >= state.idle_from_us;
        let shape = version.shape();
        let limits = self.reader.picker_inputs(is_idle);
        let horizon = self.reader.horizon();
        let situation = Situation { shape: &shape, limits: &limits, horizon: &horizon, now_us };
        let next = match &unflushed {
            Some(unflushed) => self.pick_on_full_disk(&state, situation, unflushed),
            None => self.pick_next(&mut state, situation),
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
        if !state.up_to_date {
            state.up_to_date = true;
            drop(state);
            self.notify_waiting();
            // No required compaction is left. Run again to pick optional compactions.
            return NextWork::Wait(Step::Worked);
        }

        let waits = [until_freeing, self.until_next_check(&state, situation)];
        NextWork::Wait(waits.into_iter().flatten().min().map_or(Step::Idle, Step::After))
    }

    fn pick_next(&self, state: &mut CompactionState, situation: Situation<'_>) -> Option<Pick> {
        let Situation { shape, limits, .. } = situation;
        let strategy = self.reader.options.strategy;
        if let Some(next) = self.pick_manual(state, situation) {
            return Some(next);
        }
        if state.close_budget.is_some() {
            return self.pick_while_closing(state, situation);
        }
        if let Some(job) = picker::pick(strategy, shape, limits) {
            return self.pick_before_due_job(state, situation).or(Some(Pick::Job(job)));
        }

        // A caller that waits only for the due jobs is released before the optional work begins.
        if !state.up_to_date && !limits.idle {
            return None;
        }
        if let Some(job) = picker::pick_join(strategy, shape, limits) {
            return Some(Pick::Job(job));
        }

        let mut next = None;
        if self.reclaims_space(shape) {
            let reclaimer = situation.reclaimer(state);
            next = reclaimer.pick(u64::MAX).map(Pick::Job).or_else(|| next_sample(&reclaimer));
        }
        if next.is_none() && self.reader.options.reclaims_space() {
            next = picker::pick_recompression(shape, &state.facts);
        }
        let must_pause = state.up_to_date && situation.is_sampling_paused(state);
        next.filter(|pick| matches!(pick, Pick::Job(_)) || !must_pause)
    }

    /// Gives the reclaiming its turn while writes keep other jobs due. The turn ends when its credit is
    /// used up, or when it finds no more work.
    fn pick_before_due_job(
        &self,
        state: &mut CompactionState,
        situation: Situation<'_>,
    ) -> Option<Pick> {
        let mut next = None;
        let has_backlog = situation.shape.l0_run_count() >= L0_BACKLOG_RUNS;
        if state.reclaim_credit > 0 && !has_backlog && self.reclaims_space(situation.shape) {
            let limits = PickerInputs { idle: false, ..*situation.limits };
            let reclaimer = Reclaimer { limits: &limits, ..situation.reclaimer(state) };
            next = reclaimer.pick(u64::MAX).map(Pick::Job);
            if next.is_none() && !situation.is_sampling_paused(state) {
                next = next_sample(&reclaimer);
            }
        }
        if next.is_none() {
            state.reclaim_credit = 0;
        }
        next
    }

    /// Charges a reclaiming job to the credit, or adds the credit that another job earns.
    pub(super) fn update_reclaim_credit(&self, job: &Job, input_size: u64) {
        let mut state = self.compactions.state.lock();
        state.reclaim_credit = if job.is_reclaiming() {
            state.reclaim_credit.saturating_sub(input_size)
        } else {
            state.reclaim_credit + RECLAIM_CREDIT_PER_BYTE * input_size
        };
    }

    fn pick_manual(&self, state: &mut CompactionState, situation: Situation<'_>) -> Option<Pick> {
        while let Some(manual) = state.manual.front() {
            // The FIFO strategy only drops SSTables, and never rewrites them.
            if !self.reader.options.strategy.is_fifo() {
                let horizon = situation.horizon.no_later_than(manual.now_ms);
                let target = manual.target(&horizon);
                let next =
                    picker::pick_range(situation.shape, situation.limits, &state.facts, target);
                if next.is_some() {
                    return next;
                }
            }
            manual.done.store(true, Ordering::Release);
            state.manual.pop_front();
        }
        None
    }

    /// Picks the next work that fits into the budget of a closing handle, and charges it.
    fn pick_while_closing(
        &self,
        state: &mut CompactionState,
        situation: Situation<'_>,
    ) -> Option<Pick> {
        let Situation { shape, limits, .. } = situation;
        let budget = state.close_budget.as_mut()?;
        let strategy = self.reader.options.strategy;
        if let Some(job) = picker::pick_within(strategy, shape, limits, budget.merge_bytes) {
            budget.merge_bytes -= picker::merged_bytes(shape, &job);
            return Some(Pick::Job(job));
        }

        // A store that is closed is idle, as far as its garbage is concerned.
        let limits = PickerInputs { idle: true, ..*limits };
        let situation = Situation { limits: &limits, ..situation };
        if let ClosingReclaim::Sample { size_max } = budget.reclaim {
            budget.reclaim = ClosingReclaim::Rewrite { size_max };
            if let Some(sample) = next_sample(&situation.reclaimer(state)) {
                return Some(sample);
            }
        }

        let budget = state.close_budget.as_mut()?;
        let ClosingReclaim::Rewrite { size_max } = budget.reclaim else { return None };
        budget.reclaim = ClosingReclaim::Done;
        situation.reclaimer(state).pick(size_max).map(Pick::Job)
    }

    /// Picks the work that frees space on a full disk. The jobs that need no space come first.
    fn pick_on_full_disk(
        &self,
        state: &CompactionState,
        situation: Situation<'_>,
        unflushed: &UnflushedDeletes,
    ) -> Option<Pick> {
        if let Some(job) = delete_only::pick(situation.shape, situation.limits) {
            return Some(Pick::Job(job));
        }

        let limits = PickerInputs { idle: true, ..*situation.limits };
        let reclaimer = Reclaimer {
            limits: &limits,
            unflushed_upto: Some(unflushed.upto),
            ..situation.reclaimer(state)
        };
        let free_job = reclaimer.pick_cheapest(0).map(Pick::Job);
        let any_job = || reclaimer.pick_cheapest(self.free_space()).map(Pick::Job);
        free_job.or_else(|| next_sample(&reclaimer)).or_else(any_job)
    }

    /// Whether the store reclaims garbage. That depends on its strategy, and is not worth a rewrite
    /// in a small store. Expired values are removed from a store of any size.
    pub(crate) fn reclaims_space(&self, shape: &TreeShape<'_>) -> bool {
        let options = &self.reader.options;
        let tables = || shape.levels.iter().flatten();
        let size: u64 = tables().map(|table| table.size).sum();
        let is_small = size <= reclaim::small_store_size(options.table_size);
        let has_ttls = tables().any(|table| table.has_ttls());
        options.reclaims_space() && (!is_small || has_ttls)
    }

    /// Returns how many microseconds the worker may sleep until there can be work without a flush.
    fn until_next_check(&self, state: &CompactionState, situation: Situation<'_>) -> Option<u64> {
        let now_us = situation.now_us;
        let is_closing = state.close_budget.is_some();
        if is_closing || !self.reader.options.reclaims_space() {
            return None;
        }
        let mut waits = Vec::new();
        if now_us < state.sample_pause.until_us {
            waits.push(state.sample_pause.until_us - now_us);
        }
        if !situation.limits.idle {
            waits.push(state.idle_from_us.saturating_sub(now_us));
        }
        if situation.shape.ranges.is_some() && !situation.horizon.seqnos().is_empty() {
            waits.push(POLL_US);
        }

        if self.reclaims_space(situation.shape) {
            waits.push(state.memtable_check_us.saturating_sub(now_us));
            let estimates = || state.garbage_estimates.values();
            if estimates().any(|estimate| estimate.held_by.is_some()) {
                waits.push(POLL_US);
            }

            let expires_ms = estimates().map(|estimate| estimate.expires_ms).min();
            if let Some(expires_ms) = expires_ms
                && self.reader.options.clock == Clock::System
            {
                let wait_ms = expires_ms.saturating_sub(situation.horizon.now_ms());
                waits.push(wait_ms.saturating_mul(1000).clamp(POLL_US, EXPIRY_WAIT_MAX_US));
            }
        }
        waits.into_iter().min()
    }
}

fn next_sample(reclaimer: &Reclaimer<'_>) -> Option<Pick> {
    let tables = reclaimer.tables_to_sample();
    (!tables.is_empty()).then_some(Pick::SampleGarbage(tables))
}
