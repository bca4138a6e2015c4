//! Decides what the compaction worker does next.
//!
//! [`decide`] takes no lock, reads no clock and touches no file. Its result depends only on what the
//! worker has [`Observed`] and on its [`Schedule`], and it changes nothing but that schedule.

use super::picker::bottom::KnownFacts;
use super::picker::manual::{self, ManualTarget};
use super::picker::reclaim::{self, TableSample};
use super::picker::{self, Pick, delete_only};
use super::state::{ClosingWork, Freeing, GarbageState, Schedule, WantedJob};
use super::{Cause, Job, PickerInputs, Strategy, TreeShape};
use crate::engine::read::horizon::ReaderHorizon;
use crate::format::table::TableMeta;
use crate::format::timeline::Timeline;
use crate::types::SeqNo;

/// The release of a snapshot does not wake the worker. While a snapshot keeps expired values, the
/// worker therefore polls at this interval, in microseconds.
const POLL_US: u64 = 1_000_000;

/// A closing handle runs one merge that is due, and more while there are more sorted runs than this.
/// After a load, it runs them all.
pub(crate) const CLOSING_RUNS_MAX: usize = 8;

/// A closing handle stops reclaiming and joining when it has read this many target sizes of an
/// SSTable, plus twice the size of the SSTables that hold only its own writes.
const CLOSING_RECLAIM_TABLES: u64 = 16;

/// The store at the moment of a decision.
pub(crate) struct Observed<'a> {
    pub(crate) shape: TreeShape<'a>,
    /// The size of all SSTables, in bytes.
    pub(crate) size: u64,
    /// Says when the entries of the SSTables were written.
    pub(crate) timeline: &'a Timeline,
    pub(crate) facts: &'a KnownFacts,
    /// Whether the store needs its periodic check for garbage.
    pub(crate) may_have_garbage: bool,

    pub(crate) strategy: Strategy,
    pub(crate) limits: PickerInputs,
    /// Whether the options allow rewrites that only save space.
    pub(crate) reclaims_space: bool,
    /// Whether the options allow jobs that no caller has asked for.
    pub(crate) auto_compacts: bool,

    /// Whether an ingest is changing the tree, or a job has found corruption.
    pub(crate) is_paused: bool,
    /// The oldest request of a caller.
    pub(crate) request: Option<Requested<'a>>,
    /// The last durable delete, if it is time to free space on a full disk.
    pub(crate) deletes_upto: Option<SeqNo>,

    /// The last write of the previous handle.
    pub(crate) opened_at: SeqNo,
    /// The free bytes on the disk. They matter only on a full disk, and to a closing handle.
    pub(crate) free_space: u64,
    /// The readers, while the last survey is valid. Only then can an expiry bring a check forward.
    pub(crate) horizon: Option<&'a ReaderHorizon>,
    /// The monotonic clock.
    pub(crate) now_us: u64,
    /// The store's time, by which values expire.
    pub(crate) now_ms: u64,
}

/// The work that a caller waits for.
#[derive(Clone, Copy)]
pub(crate) enum Requested<'a> {
    /// A manual compaction.
    Range(ManualTarget<'a>),
    Job(&'a WantedJob),
    /// The jobs that the writes up to this one have made due.
    DueJobs(SeqNo),
}

/// The next action of the compaction worker.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Run(Pick),
    /// The attempt has freed what it could on the full disk.
    EndFreeing,
    /// This job is part of the oldest request.
    Serve(Job),
    /// The oldest request needs no further job.
    EndRequest,
    /// Jobs may be due, but none may start. The worker sleeps this many microseconds, or until it is woken.
    Postpone(Option<u64>),
    /// No job is due. The worker sleeps likewise.
    Rest(Option<u64>),
}

/// Whom the worker serves, unless the disk is full.
#[derive(Clone, Copy)]
enum Mode {
    /// No caller waits, so the worker does whatever is due.
    Normal,
    /// A caller waits for the jobs that its writes up to `upto` have made due.
    Awaited { upto: SeqNo },
    /// A caller waits for the one job that the worker would run next in the normal mode.
    Step,
    /// The handle closes. It runs jobs only while `close` waits for them, and only a limited amount.
    Closing { upto: Option<SeqNo> },
}

/// Returns the worker's next action. The architecture page lists the same order of priorities.
///
/// A function whose name begins with `take` also changes the schedule, and one with `pick` does not.
pub(crate) fn decide(schedule: &mut Schedule, mut seen: Observed<'_>) -> Decision {
    if seen.is_paused {
        return Decision::Postpone(None);
    }
    let until_freeing = schedule.until_freeing(seen.now_us);
    let until_retry = schedule.retry_at_us.saturating_sub(seen.now_us);

    // 1. Free space on a full disk. A failed job does not delay that, because it may have lacked space.
    if let Some(upto) = seen.deletes_upto {
        schedule.begin_freeing(upto);
    }
    if let Freeing::Running { plan, .. } = &mut schedule.freeing {
        return take_freeing_work(plan, &seen).map_or(Decision::EndFreeing, Decision::Run);
    }
    if until_retry > 0 {
        return Decision::Postpone(earliest(Some(until_retry), until_freeing));
    }

    // 2. Run a manual compaction, or the single job that a caller has asked for.
    let serve = |pick: Option<Pick>| match pick {
        Some(Pick::Job(job)) => Decision::Serve(job),
        Some(preparation) => Decision::Run(preparation),
        None => Decision::EndRequest,
    };
    let awaited_upto = match seen.request {
        Some(Requested::Job(WantedJob::Next)) => {
            return serve(take_upkeep(schedule, Mode::Step, &seen));
        }
        Some(Requested::DueJobs(upto)) => Some(upto),
        // The FIFO strategy only drops SSTables, and never rewrites them.
        Some(_) if seen.strategy.is_fifo() => return Decision::EndRequest,
        Some(Requested::Range(target)) => {
            return serve(picker::pick_range(&seen.shape, &seen.limits, seen.facts, target));
        }
        Some(Requested::Job(WantedJob::MergeDown { level, from, to })) => {
            let job = manual::pick_merge_down(&seen.shape, *level, from.as_deref(), to.as_deref());
            return serve(job.map(Pick::Job));
        }
        None => None,
    };

    // The remaining work is upkeep, and the mode limits it.
    let mode = Mode::of(schedule, awaited_upto);
    match mode {
        Mode::Closing { upto: None } => return Decision::Rest(until_freeing),
        Mode::Closing { upto: Some(upto) } | Mode::Awaited { upto } => {
            leave_out_later_writes(upto, &mut seen.shape, &mut schedule.garbage);
        }
        Mode::Normal | Mode::Step => {}
    }
    seen.limits.is_awaited = matches!(mode, Mode::Awaited { .. });
    if seen.auto_compacts
        && let Some(pick) = take_upkeep(schedule, mode, &seen)
    {
        return Decision::Run(pick);
    }

    if awaited_upto.is_some() {
        return Decision::EndRequest;
    }
    let needs_checks = seen.auto_compacts && seen.may_have_garbage;
    let until_check = needs_checks.then(|| until_check_us(&schedule.garbage, &seen));
    Decision::Rest(earliest(until_check, until_freeing))
}

/// Returns the most urgent work that the store does by itself.
fn take_upkeep(schedule: &mut Schedule, mode: Mode, seen: &Observed<'_>) -> Option<Pick> {
    // 3. Rewrite the SSTables that the last check for garbage chose.
    if let Some(job) = take_reclaiming_job(schedule, seen) {
        return Some(Pick::Job(job));
    }

    // 4. Check a store that has doubled before it merges, so that a fast writer cannot fill the disk.
    let has_doubled = schedule.garbage.has_doubled;
    schedule.garbage.has_doubled = false;
    if has_doubled && matches!(mode, Mode::Normal) {
        return Some(take_check(schedule, seen));
    }

    // 5. Run the strategy's next job, and 6. join small SSTables.
    for pick in [pick_merge, pick_join] {
        if let Some(job) = pick(seen)
            && take_allowance(schedule, &job, seen)
        {
            return Some(Pick::Job(job));
        }
    }

    // 7. Check for garbage.
    if is_check_due(&schedule.garbage, mode, seen) {
        return Some(take_check(schedule, seen));
    }

    // 8. Give the bottom level its compression.
    pick_recompression(mode, seen)
}

impl Mode {
    fn of(schedule: &Schedule, awaited_upto: Option<SeqNo>) -> Mode {
        if schedule.closing.is_some() {
            return Mode::Closing { upto: awaited_upto };
        }
        awaited_upto.map_or(Mode::Normal, |upto| Mode::Awaited { upto })
    }
}

/// Returns whether a job may run. Only a closing handle has limits, and the job counts against them.
fn take_allowance(schedule: &mut Schedule, job: &Job, seen: &Observed<'_>) -> bool {
    let Some(work) = &mut schedule.closing else { return true };
    work.admit(job, schedule.settles_at_close, seen)
}

impl ClosingWork {
    /// Counts a job against the limits of a closing handle, and returns whether it may run. A refused
    /// job counts too, and is left to the next handle.
    fn admit(&mut self, job: &Job, settles: bool, seen: &Observed<'_>) -> bool {
        let size = picker::merged_bytes(&seen.shape, job);
        // A job that runs out of space makes the store delete its retained WALs to get more. Only a
        // reclaiming job is worth that risk, because it frees space.
        let fits_on_disk = size < seen.free_space;

        if job.is_reclaiming() || job.cause == Cause::SmallTables {
            let tables = seen.shape.levels.iter().flatten();
            let own_tables = tables.filter(|table| table.min_seqno > seen.opened_at);
            let own_size: u64 = own_tables.map(|table| table.size).sum();
            let limit = seen.limits.table_size.saturating_mul(CLOSING_RECLAIM_TABLES);
            let has_room = self.reclaimed_bytes < limit.saturating_add(2 * own_size);
            self.reclaimed_bytes += size;
            return has_room && (job.is_reclaiming() || fits_on_disk);
        }
        // A move or a drop costs nothing.
        if size == 0 {
            return true;
        }

        let is_first = !std::mem::replace(&mut self.has_merged, true);
        (is_first || settles || seen.shape.total_run_count() > CLOSING_RUNS_MAX) && fits_on_disk
    }
}

/// Returns the work that frees space on a full disk, or returns `None` if the attempt is over. The jobs
/// that need no space come first.
fn take_freeing_work(plan: &mut Option<Vec<TableSample>>, seen: &Observed<'_>) -> Option<Pick> {
    if let Some(job) = delete_only::pick(&seen.shape, &seen.limits) {
        return Some(Pick::Job(job));
    }
    let Some(tables) = plan else { return Some(Pick::SurveyFullDisk) };
    // The last SSTable of the plan needs the least space.
    let has_room = tables.last().is_some_and(|next| next.output_size() <= seen.free_space);
    if !has_room {
        return None;
    }

    // Without a size for its output, the job takes no neighbours, which would need more space.
    let job = reclaim::next_job(tables, &seen.shape, /* table_size */ 0)?;
    if tables.is_empty() {
        // The tombstones that hid this garbage become garbage themselves.
        *plan = None;
    }
    Some(Pick::Job(job))
}

/// Hides the writes after `upto`, whose jobs could keep a caller waiting for ever.
fn leave_out_later_writes(upto: SeqNo, shape: &mut TreeShape<'_>, garbage: &mut GarbageState) {
    let later = shape.levels[0].iter().take_while(|table| table.min_seqno > upto).count();
    shape.levels[0].drain(..later);

    let earlier = || shape.levels.iter().flatten().filter(|table| table.min_seqno <= upto);
    garbage.plan.retain(|planned| earlier().any(|table| table.number == planned.number));
}

fn take_reclaiming_job(schedule: &mut Schedule, seen: &Observed<'_>) -> Option<Job> {
    let job = reclaim::next_job(&mut schedule.garbage.plan, &seen.shape, seen.limits.table_size)?;
    if !take_allowance(schedule, &job, seen) {
        return None;
    }

    // The tombstones that hid this garbage become garbage themselves. A rough survey finds them if
    // they matter.
    schedule.check_now();
    schedule.garbage.checked_upto = None;
    Some(job)
}

fn pick_merge(seen: &Observed<'_>) -> Option<Job> {
    picker::pick(seen.strategy, &seen.shape, &seen.limits)
}

fn pick_join(seen: &Observed<'_>) -> Option<Job> {
    // An SSTable in the second half of its life is not worth joining, because it can expire whole.
    // If it is still there afterwards, it has lasting data too.
    let is_lasting = |table: &TableMeta| {
        let written = seen.timeline.period_of(table.max_seqno);
        let half_ms = table.expiry.half_ms;
        let middle_ms = half_ms.midpoint(written.map_or(seen.now_ms, |it| it.from_ms));
        !(middle_ms..half_ms).contains(&seen.now_ms)
    };
    picker::pick_join(seen.strategy, &seen.shape, &seen.limits, is_lasting)
}

fn pick_recompression(mode: Mode, seen: &Observed<'_>) -> Option<Pick> {
    let is_closing = matches!(mode, Mode::Closing { .. });
    if is_closing || !seen.reclaims_space || !seen.strategy.moves_tables() {
        return None;
    }
    picker::pick_recompression(&seen.shape, seen.facts)
}

fn is_check_due(garbage: &GarbageState, mode: Mode, seen: &Observed<'_>) -> bool {
    if !seen.may_have_garbage && !garbage.needs_flush {
        return false;
    }
    match mode {
        Mode::Normal => until_check_us(garbage, seen) == 0,
        // Values that keep expiring could keep a caller waiting for ever.
        _ => seen.now_us >= garbage.check_at_us,
    }
}

/// Returns the time until the next check for garbage, which comes early if many values expire.
fn until_check_us(garbage: &GarbageState, seen: &Observed<'_>) -> u64 {
    let periodic = garbage.check_at_us.saturating_sub(seen.now_us);
    let Some(horizon) = seen.horizon else { return periodic };
    if horizon.expired_by(SeqNo::ZERO) >= garbage.next_expiry_ms {
        return 0;
    }
    let until_expiry_ms = garbage.next_expiry_ms.saturating_sub(horizon.now_ms());
    periodic.min(until_expiry_ms.saturating_mul(1000).max(POLL_US))
}

fn take_check(schedule: &mut Schedule, seen: &Observed<'_>) -> Pick {
    schedule.begin_check(seen.now_us, seen.size);
    Pick::CheckGarbage
}

fn earliest(first: Option<u64>, second: Option<u64>) -> Option<u64> {
    first.into_iter().chain(second).min()
}

#[cfg(test)]
mod tests;
