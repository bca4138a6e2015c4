//! The default compaction strategy: tiered in the upper levels, with one sorted run in the bottom
//! level.
//!
//! The bottom level (L6) holds one copy of nearly all data. The levels above it (L5, L4, …) are
//! *slots* that hold one sorted run each and are filled from the bottom up.
//!
//! - When L0 has [`RUNS`] runs, they are merged into one run in the next free slot. Deeper
//!   levels are not touched.
//! - When more slots are in use than the data needs, one is merged into a deeper slot, one slice of
//!   keys at a time.
//! - When the data above the bottom level exceeds a quarter of that level's size, a slice through
//!   all slots is merged into the bottom level. `wait_for_compactions` continues down to a tenth.
//!
//! A *slice* is a key range with its SSTables in several levels. The picker takes the slice with
//! the most upper-level data per byte of the output level. The other slices keep filling up in the
//! meantime, so a slice has about twice the average amount of upper-level data when it is picked.
//! The bottom level is therefore rewritten half as often as the ratio of a quarter would suggest.
//!
//! Every job moves entries down, so picking terminates when there are no writes.

use std::ops::Range;

use super::common::{
    RUNS, STEP_TABLES, combine_debts, compressed_size, l0_slice, move_to_bottom, runs_debt,
    runs_rule,
};
use super::slice::{BOTTOM, Slice};
use crate::engine::compaction::{Action, Cause, Debt, Job, PickerInputs, Rule, TreeShape};
use crate::types::Level;

/// Maximum number of L0 runs in one job. If there are more, the job takes the oldest.
const RUNS_MAX: usize = 2 * RUNS;

/// The number of slots (levels between L0 and the bottom level) that even the smallest store may
/// use.
const SLOTS: usize = 3;

/// Target ratio of the bottom level's size to the total size of all levels above it.
const SPACE_RATIO: u64 = 4;

/// Replaces [`SPACE_RATIO`] while a caller waits and the levels between L0 and the bottom level
/// hold more data than [`RUNS`] memtables.
const AWAITED_SPACE_RATIO: u64 = 10;

pub(crate) fn pick(shape: &TreeShape<'_>, limits: &PickerInputs) -> Option<Job> {
    move_slot_down(shape)
        .or_else(|| move_to_bottom(shape))
        .or_else(|| free_a_slot(shape, limits))
        .or_else(|| merge_l0(shape, limits))
        .or_else(|| merge_slots(shape, limits))
        .or_else(|| merge_to_bottom(shape, limits))
}

#[cfg(feature = "cli")]
pub(super) fn rules(shape: &TreeShape<'_>, limits: &PickerInputs) -> Vec<Rule> {
    let mut rules = vec![runs_rule(shape.l0_run_count())];
    // The other two rules merge only slots.
    if slot_bytes(shape) > 0 {
        rules.extend([slots_rule(shape, limits), space_rule(shape, limits)]);
    }
    rules
}

/// Returns the total size of the slots: the levels between L0 and the bottom level.
fn slot_bytes(shape: &TreeShape<'_>) -> u64 {
    (1..BOTTOM).map(|level| shape.bytes(level)).sum()
}

/// Returns the rule that limits the data above the bottom level. L0 is counted at its estimated
/// compressed size. For a waiting caller it is counted uncompressed, so that reads search fewer runs.
fn space_rule(shape: &TreeShape<'_>, limits: &PickerInputs) -> Rule {
    let tables = shape.levels[0].iter().copied();
    let top = if limits.is_awaited {
        tables.map(|table| table.size.max(table.raw_bytes)).sum()
    } else {
        compressed_size(shape, tables)
    };
    let slots = slot_bytes(shape);

    let is_tight = limits.is_awaited && slots > limits.memtable_size.saturating_mul(RUNS as u64);
    let ratio = if is_tight { AWAITED_SPACE_RATIO } else { SPACE_RATIO };
    Rule::UpperLevels { bytes: top + slots, target: shape.bytes(BOTTOM) / ratio }
}

/// Moves the sorted run of a slot (a level between L0 and the bottom level) down into empty levels,
/// without a rewrite. This keeps the slots in use next to the bottom level.
fn move_slot_down(shape: &TreeShape<'_>) -> Option<Job> {
    let is_empty = |level: usize| shape.levels[level].is_empty();
    let level = (1..BOTTOM).find(|&level| !is_empty(level) && is_empty(level + 1))?;
    let output = (level + 1..=BOTTOM).take_while(|&below| is_empty(below)).last()?;
    let inputs = shape.levels[level].iter().map(|table| (Level(level as u8), table.number));
    Some(Job {
        cause: Cause::NoOverlap,
        rule: None,
        action: Action::Move,
        inputs: inputs.collect(),
        output: Level(output as u8),
    })
}

/// Merges L0 into a slot (an intermediate level) or into the bottom level.
fn merge_l0(shape: &TreeShape<'_>, limits: &PickerInputs) -> Option<Job> {
    let tables = &shape.levels[0];
    let lags = limits.is_awaited && space_rule(shape, limits).fires() && slot_bytes(shape) == 0;
    let rule = runs_rule(shape.l0_run_count());
    let is_due = rule.fires() || lags;
    if tables.is_empty() || !is_due {
        return None;
    }
    // Take the oldest SSTables, so that nothing older remains in L0.
    let fits = |first: &usize| shape.run_count(&tables[*first..]) <= RUNS_MAX;
    let oldest = (0..tables.len()).rev().take_while(fits).last()?..tables.len();
    Some(l0_slice(shape, limits, oldest.collect()).job(Cause::Runs).because(rule))
}

/// Merges slots (the levels between L0 and the bottom level) when none is left empty for L0's
/// output. While L0 has fewer than [`RUNS_MAX`] runs, this takes priority over compacting L0,
/// which would have to rewrite the overlapping part of L1.
fn free_a_slot(shape: &TreeShape<'_>, limits: &PickerInputs) -> Option<Job> {
    let waits = shape.first_run() == Some(1) && shape.l0_run_count() < RUNS_MAX;
    if waits { merge_slots(shape, limits) } else { None }
}

/// Returns how many slots (levels between L0 and the bottom level) the data needs if each slot is
/// about four times as large as the slot above.
fn slots_max(shape: &TreeShape<'_>, limits: &PickerInputs) -> usize {
    let one = (limits.memtable_size.saturating_mul(RUNS as u64) / 2).max(1);
    let slots = slot_bytes(shape) / one;
    // The logarithm to base four is half of that to base two.
    (2 + (slots.max(1).ilog2() / 2) as usize).clamp(SLOTS, BOTTOM - 2)
}

fn slots_rule(shape: &TreeShape<'_>, limits: &PickerInputs) -> Rule {
    let used = (1..BOTTOM).filter(|&level| !shape.levels[level].is_empty()).count();
    Rule::LevelsInUse { levels: used as u64, limit: slots_max(shape, limits) as u64 }
}

/// Merges one key range of a slot (an intermediate level) into a deeper slot, if more slots are in
/// use than needed.
///
/// Picks the two slots that are closest in size. Any slots between them count as part of the upper
/// slot.
fn merge_slots(shape: &TreeShape<'_>, limits: &PickerInputs) -> Option<Job> {
    let rule = slots_rule(shape, limits);
    if !rule.fires() {
        return None;
    }

    let gain = |&(level, output): &(usize, usize)| {
        let mut above = 0;
        let mut below = 0;
        for at in 0..shape.levels[level].len() {
            let slice = Slice::of_run(shape, level, at..at + 1, output);
            above += slice.bytes_above();
            below += slice.bytes_below();
        }
        above as f64 / (below as f64).max(1.0)
    };
    let groups = (1..BOTTOM - 1)
        .filter(|&level| !shape.levels[level].is_empty())
        .flat_map(|level| (level + 1..BOTTOM).map(move |output| (level, output)));
    let (level, output) = groups.max_by(|a, b| gain(a).total_cmp(&gain(b)))?;

    let slice = best_slice(shape, limits, level..level + 1, output)?;
    Some(slice.job(Cause::TooManyLevels).because(rule))
}

/// Merges one key range of all intermediate levels into the bottom level, if there is too much data
/// above the bottom level.
fn merge_to_bottom(shape: &TreeShape<'_>, limits: &PickerInputs) -> Option<Job> {
    let rule = space_rule(shape, limits);
    if !rule.fires() {
        return None;
    }
    let slice = best_slice(shape, limits, 1..BOTTOM, BOTTOM)?;
    Some(slice.job(Cause::UpperLevelsFull).because(rule))
}

/// Returns the slice with the highest gain, that is, bytes moved down per byte rewritten in
/// `output`. The slice starts from adjacent SSTables in one of `levels` and extends down to
/// `output`.
fn best_slice<'s, 'a>(
    shape: &'s TreeShape<'a>,
    limits: &PickerInputs,
    levels: Range<usize>,
    output: usize,
) -> Option<Slice<'s, 'a>> {
    let size_max = limits.table_size.saturating_mul(STEP_TABLES);
    let through = |level: usize, tables: Range<usize>| {
        let slice = Slice::of_run(shape, level, tables, output);
        if output == BOTTOM { slice.with_covered() } else { slice }
    };
    let fits = |slice: &Slice<'_, '_>| slice.size() <= size_max;

    // Start from the best single SSTable. A slice within the size limit beats any larger one.
    let (level, at, mut slice) = levels
        .flat_map(|level| (0..shape.levels[level].len()).map(move |at| (level, at)))
        .map(|(level, at)| (level, at, through(level, at..at + 1)))
        .max_by(|(_, _, a), (_, _, b)| fits(a).cmp(&fits(b)).then(a.gain().total_cmp(&b.gain())))?;

    // Widen the slice by neighbouring SSTables while its gain stays about the same. At each end, a
    // job rewrites a lower SSTable that it only partly overlaps, so wider jobs waste less.
    let gain_min = slice.gain() * 0.9;
    let mut tables = at..at + 1;
    loop {
        let left = (tables.start > 0).then(|| tables.start - 1..tables.end);
        let right = (tables.end < shape.levels[level].len()).then(|| tables.start..tables.end + 1);
        let best = [left, right]
            .into_iter()
            .flatten()
            .map(|wider| (wider.clone(), through(level, wider)))
            .filter(|(_, slice)| slice.gain() >= gain_min && fits(slice))
            .max_by(|(_, a), (_, b)| a.gain().total_cmp(&b.gain()));
        let Some((wider_tables, wider_slice)) = best else { return Some(slice) };
        tables = wider_tables;
        slice = wider_slice;
    }
}

/// Returns the compaction debt: the L0 runs beyond the number that triggers a compaction, plus the
/// bytes above the bottom level that exceed their target.
///
/// The part that is closer to its limit determines the throttling. Writers are throttled once L0
/// has twice [`RUNS`] runs, and the limit is reached at three times [`RUNS`]. They are also
/// throttled once the bytes above the bottom level are 1.5 times their target, and that limit is
/// reached at twice the target.
pub(crate) fn debt(shape: &TreeShape<'_>, limits: &PickerInputs) -> Debt {
    let top = shape.bytes(0);
    let slots = slot_bytes(shape);
    let share = (shape.bytes(BOTTOM) / SPACE_RATIO).max(limits.memtable_size.saturating_mul(8));
    let excess = (top + slots).saturating_sub(share);
    // Merging one byte into the bottom level rewrites about 2.5 bytes there.
    let space = Debt { bytes: excess.saturating_mul(7) / 2, limit: share.saturating_mul(7) / 2 };
    combine_debts(runs_debt(shape.l0_run_count(), top), space)
}
