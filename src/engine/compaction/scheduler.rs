//! Decides what the compaction worker does next.
//!
//! [`decide`] takes no lock, reads no clock and touches no file. Its result depends only on what the
//! worker has [`Observed`] and on its [`Schedule`], and it changes nothing but that schedule.

use super::picker::bottom::KnownFacts;
use super::picker::manual::ManualTarget;
use super::picker::reclaim::{self, TableSample};
use super::picker::{self, Pick, delete_only};
use super::state::{ClosingWork, Freeing, GarbageState, Schedule};
use super::{Cause, Job, PickerInputs, Strategy, TreeShape};
use crate::engine::read::horizon::ReaderHorizon;
use crate::format::table::TableMeta;
use crate::format::timeline::Timeline;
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

    /// Whether an ingest is changing the tree, or a job has found corruption.
    pub(crate) is_paused: bool,
    /// The oldest manual compaction that a caller waits for.
    pub(crate) manual: Option<ManualTarget<'a>>,
    /// The last write of the oldest caller that waits for the jobs that are due.
    pub(crate) awaited_upto: Option<SeqNo>,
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

/// The next action of the compaction worker.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Run(Pick),
    /// The attempt has freed what it could on the full disk.
    EndFreeing,
    /// The oldest manual compaction is complete.
    EndManual,
    /// The oldest waiting caller has all its jobs done.
    EndWait,
    /// Jobs may be due, but none may start. The worker sleeps this many microseconds, or until it is woken.
    Postpone(Option<u64>),
    /// No job is due. The worker sleeps likewise.
    Rest(Option<u64>),
}

/// Whom the worker serves. A full disk overrides the other modes, which continue afterwards.
enum Mode<'s> {
    /// No caller waits, so the worker does whatever is due.
    Normal,
    /// A caller waits for the jobs that its writes up to `upto` have made due.
    Awaited { upto: SeqNo },
    /// The handle closes. It runs jobs only while `close` waits for them, and only a limited amount.
    Closing { upto: Option<SeqNo>, work: &'s mut ClosingWork },
    /// An attempt to free a full disk is in progress, so only work that frees space runs. Its `plan`
    /// is `None` until a survey has made one. `write::full_disk` requests and ends the attempts.
    Freeing { plan: &'s mut Option<Vec<TableSample>> },
}

/// Returns the worker's next action. The architecture page lists the same order of priorities.
pub(crate) fn decide(schedule: &mut Schedule, mut seen: Observed<'_>) -> Decision {
    if seen.is_paused {
        return Decision::Postpone(None);
    }
    let until_freeing = schedule.until_freeing(seen.now_us);
    let until_retry = schedule.retry_at_us.saturating_sub(seen.now_us);
    let mut mode = Mode::of(&mut schedule.freeing, &mut schedule.closing, &seen);
    let garbage = &mut schedule.garbage;

    // 1. Free space on a full disk. A failed job does not delay that, because it may have lacked space.
    if let Mode::Freeing { plan } = mode {
        return pick_on_full_disk(plan, &seen).map_or(Decision::EndFreeing, Decision::Run);
    }
    if until_retry > 0 {
        return Decision::Postpone(earliest(Some(until_retry), until_freeing));
    }

    // 2. Run a manual compaction.
    if let Some(target) = seen.manual {
        return pick_manual(target, &seen).map_or(Decision::EndManual, Decision::Run);
    }

    // The remaining work is upkeep, and the mode limits it.
    match mode {
        Mode::Closing { upto: None, .. } => return Decision::Rest(until_freeing),
        Mode::Closing { upto: Some(upto), .. } | Mode::Awaited { upto } => {
            leave_out_later_writes(upto, &mut seen.shape, garbage);
        }
        Mode::Normal | Mode::Freeing { .. } => {}
    }
    seen.limits.is_awaited = matches!(mode, Mode::Awaited { .. });

    // 3. Rewrite the SSTables that the last check for garbage chose.
    if let Some(job) = pick_reclaiming(garbage, &mut mode, &seen) {
        return Decision::Run(Pick::Job(job));
    }
    // A store that has doubled is checked before it merges, so that a fast writer cannot fill the disk.
    let has_doubled = std::mem::take(&mut garbage.has_doubled) && matches!(mode, Mode::Normal);
    if has_doubled {
        return begin_check(garbage, &seen);
    }

    // 4. Run the strategy's next job, and 5. join small SSTables.
    if let Some(job) = pick_merge(&mut mode, &seen).or_else(|| pick_join(&mut mode, &seen)) {
        return Decision::Run(Pick::Job(job));
    }
    // 6. Check for garbage.
    if is_check_due(garbage, &mode, &seen) {
        return begin_check(garbage, &seen);
    }
    // 7. Give the bottom level its compression.
    if let Some(pick) = pick_recompression(&mode, &seen) {
        return Decision::Run(pick);
    }

    if seen.awaited_upto.is_some() {
        return Decision::EndWait;
    }
    let until_check = seen.may_have_garbage.then(|| until_check_us(garbage, &seen));
    Decision::Rest(earliest(until_check, until_freeing))
}

impl<'s> Mode<'s> {
    /// Returns the present mode, and begins an attempt to free space if it is time for one.
    fn of(
        freeing: &'s mut Freeing,
        closing: &'s mut Option<ClosingWork>,
        seen: &Observed<'_>,
    ) -> Mode<'s> {
        if let (Freeing::Due, Some(upto)) = (&*freeing, seen.deletes_upto) {
            *freeing = Freeing::Running { upto, plan: None };
        }
        match (freeing, closing, seen.awaited_upto) {
            (Freeing::Running { plan, .. }, ..) => Mode::Freeing { plan },
            (_, Some(work), upto) => Mode::Closing { upto, work },
            (_, None, Some(upto)) => Mode::Awaited { upto },
            (_, None, None) => Mode::Normal,
        }
    }

    /// Returns the job if it may run. Only a closing handle has limits.
    fn admit(&mut self, job: Job, seen: &Observed<'_>) -> Option<Job> {
        let Mode::Closing { work, .. } = self else { return Some(job) };
        work.admit(&job, seen).then_some(job)
    }
}

impl ClosingWork {
    /// Counts a job against the limits of a closing handle, and returns whether it may run. A refused
    /// job counts too, and is left to the next handle.
    fn admit(&mut self, job: &Job, seen: &Observed<'_>) -> bool {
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
        (is_first || seen.shape.total_run_count() > CLOSING_RUNS_MAX) && fits_on_disk
    }
}

/// Picks the work that frees space on a full disk, or returns `None` if the attempt is over. The jobs
/// that need no space come first.
fn pick_on_full_disk(plan: &mut Option<Vec<TableSample>>, seen: &Observed<'_>) -> Option<Pick> {
    if let Some(job) = delete_only::pick(&seen.shape, &seen.limits) {
        return Some(Pick::Job(job));
    }
    let Some(tables) = plan else { return Some(Pick::CheckGarbage) };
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

fn pick_manual(target: ManualTarget<'_>, seen: &Observed<'_>) -> Option<Pick> {
    // The FIFO strategy only drops SSTables, and never rewrites them.
    if seen.strategy.is_fifo() {
        return None;
    }
    picker::pick_range(&seen.shape, &seen.limits, seen.facts, target)
}

/// Hides the writes after `upto`, whose jobs could keep a caller waiting for ever.
fn leave_out_later_writes(upto: SeqNo, shape: &mut TreeShape<'_>, garbage: &mut GarbageState) {
    let later = shape.levels[0].iter().take_while(|table| table.min_seqno > upto).count();
    shape.levels[0].drain(..later);

    let earlier = || shape.levels.iter().flatten().filter(|table| table.min_seqno <= upto);
    garbage.plan.retain(|planned| earlier().any(|table| table.number == planned.number));
}

fn pick_reclaiming(
    garbage: &mut GarbageState,
    mode: &mut Mode<'_>,
    seen: &Observed<'_>,
) -> Option<Job> {
    let job = reclaim::next_job(&mut garbage.plan, &seen.shape, seen.limits.table_size)?;
    let job = mode.admit(job, seen)?;

    // The tombstones that hid this garbage become garbage themselves. A rough survey finds them if
    // they matter.
    garbage.check_at_us = 0;
    garbage.checked_upto = None;
    Some(job)
}

fn pick_merge(mode: &mut Mode<'_>, seen: &Observed<'_>) -> Option<Job> {
    let job = picker::pick(seen.strategy, &seen.shape, &seen.limits)?;
    mode.admit(job, seen)
}

fn pick_join(mode: &mut Mode<'_>, seen: &Observed<'_>) -> Option<Job> {
    // An SSTable in the second half of its life is not worth joining, because it can expire whole.
    // If it is still there afterwards, it has lasting data too.
    let is_lasting = |table: &TableMeta| {
        let written = seen.timeline.period_of(table.max_seqno);
        let half_ms = table.expiry.half_ms;
        let middle_ms = half_ms.midpoint(written.map_or(seen.now_ms, |it| it.from_ms));
        !(middle_ms..half_ms).contains(&seen.now_ms)
    };
    let job = picker::pick_join(seen.strategy, &seen.shape, &seen.limits, is_lasting)?;
    mode.admit(job, seen)
}

fn pick_recompression(mode: &Mode<'_>, seen: &Observed<'_>) -> Option<Pick> {
    let is_closing = matches!(mode, Mode::Closing { .. });
    if is_closing || !seen.reclaims_space || !seen.strategy.moves_tables() {
        return None;
    }
    picker::pick_recompression(&seen.shape, seen.facts)
}

fn is_check_due(garbage: &GarbageState, mode: &Mode<'_>, seen: &Observed<'_>) -> bool {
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

fn begin_check(garbage: &mut GarbageState, seen: &Observed<'_>) -> Decision {
    if seen.now_us < garbage.check_at_us {
        // Only a whole interval without writes counts as a pause.
        garbage.checked_upto = None;
    }
    garbage.check_at_us = seen.now_us + CHECK_INTERVAL_US;
    garbage.smallest_size = Some(seen.size);
    Decision::Run(Pick::CheckGarbage)
}

fn earliest(first: Option<u64>, second: Option<u64>) -> Option<u64> {
    first.into_iter().chain(second).min()
}

#[cfg(test)]
mod tests;
