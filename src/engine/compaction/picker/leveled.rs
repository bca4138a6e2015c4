//! Leveled compaction: one sorted run per level, each ten times as large as the one above. Target
//! sizes are derived from the bottom level, so a small store uses only L0 and L6.
//!
//! Flushes that are much smaller than a memtable first gather in additional levels at the top.

use super::common::{combine_debts, move_to_bottom, runs_debt, runs_rule};
use super::slice::{BOTTOM, Slice};
use crate::engine::compaction::{Action, Cause, Debt, Job, PickerInputs, Rule, TreeShape};
use crate::types::Level;

/// Size ratio of a level to the one above it.
const RATIO: u64 = 10;

/// Target size of the shallowest level in use, as a multiple of the memtable size.
const BASE: u64 = 4;

pub(crate) fn pick(shape: &TreeShape<'_>, limits: &PickerInputs) -> Option<Job> {
    move_to_bottom(shape)
        .or_else(|| merge_l0(shape, limits))
        .or_else(|| merge_fullest_level(shape, limits))
}

#[cfg(feature = "cli")]
pub(super) fn rules(shape: &TreeShape<'_>, limits: &PickerInputs) -> Vec<Rule> {
    let targets = targets(shape, limits);
    let sizes = (1..BOTTOM).map(|level| targets.size_rule(shape, level));
    std::iter::once(runs_rule(shape.l0_run_count())).chain(sizes).collect()
}

/// The sizes that the levels should have.
struct Targets {
    /// The target size of each level, in bytes.
    sizes: [u64; Level::COUNT],
    /// The shallowest level that flushes of full memtables need.
    base_level: usize,
}

impl Targets {
    fn size_rule(&self, shape: &TreeShape<'_>, level: usize) -> Rule {
        let bytes = shape.bytes(level);
        Rule::LevelSize { level: Level(level as u8), bytes, target: self.sizes[level] }
    }
}

fn targets(shape: &TreeShape<'_>, limits: &PickerInputs) -> Targets {
    let base_size = limits.memtable_size.saturating_mul(BASE);
    let mut targets = [0; Level::COUNT];
    let mut base = BOTTOM;
    let mut size = shape.bytes(BOTTOM);
    targets[BOTTOM] = u64::MAX;
    while size > base_size && base > 1 {
        size /= RATIO;
        base -= 1;
        targets[base] = size.max(limits.memtable_size);
    }
    for level in (1..base).rev() {
        size /= RATIO;
        targets[level] = size;
    }
    Targets { sizes: targets, base_level: base }
}

/// Merges all of L0 into the base level. If that would rewrite too much for the bytes that move down,
/// the output goes to a higher level.
fn merge_l0(shape: &TreeShape<'_>, limits: &PickerInputs) -> Option<Job> {
    let rule = runs_rule(shape.l0_run_count());
    if !rule.fires() {
        return None;
    }

    // A level that exceeds its target moves down in steps, which bounds the size of this job.
    let Targets { sizes, base_level } = targets(shape, limits);
    let first_full = (1..base_level).find(|&level| shape.bytes(level) > sizes[level]);
    let slice_to = |output| Slice::of_l0(shape, (0..shape.levels[0].len()).collect(), output);

    let mut output = first_full.unwrap_or(base_level);
    let mut slice = slice_to(output);
    while output > 1 && slice.bytes_below() > slice.bytes_above().saturating_mul(RATIO) {
        output -= 1;
        slice = slice_to(output);
    }
    Some(slice.job(Cause::Runs).because(rule))
}

/// Merges one SSTable into the next level, from the level that exceeds its target the most. Picks
/// the SSTable with the least overlap in the next level relative to its own size.
fn merge_fullest_level(shape: &TreeShape<'_>, limits: &PickerInputs) -> Option<Job> {
    let targets = targets(shape, limits);
    let fullness =
        |level: usize| shape.bytes(level) as f64 / (targets.sizes[level] as f64).max(1.0);
    let over = (1..BOTTOM).filter(|&level| targets.size_rule(shape, level).fires());
    let level = over.max_by(|&a, &b| fullness(a).total_cmp(&fullness(b)))?;

    let slices =
        (0..shape.levels[level].len()).map(|at| Slice::of_run(shape, level, at..at + 1, level + 1));
    let slice = slices.max_by(|a, b| a.gain().total_cmp(&b.gain()))?;

    let cause = Cause::LevelFull(Level(level as u8));
    let mut job = slice.job(cause).because(targets.size_rule(shape, level));
    let is_alone = slice.below().next().is_none();
    let has_tombstones = level + 1 == BOTTOM && slice.above().any(|table| table.tombstones > 0);
    if is_alone && !has_tombstones {
        job.action = Action::Move;
    }
    Some(job)
}

/// Returns the compaction debt, which has two parts:
/// - the L0 runs beyond the number that triggers a compaction;
/// - the bytes by which levels exceed their targets, plus the data that those bytes will be merged
///   with. The limit for the excess is a quarter of the bottom level.
pub(crate) fn debt(shape: &TreeShape<'_>, limits: &PickerInputs) -> Debt {
    let targets = targets(shape, limits).sizes;
    let over = |level: usize| shape.bytes(level).saturating_sub(targets[level]);
    let over: u64 = (1..BOTTOM).map(over).sum();
    let share = (shape.bytes(BOTTOM) / 4).max(limits.memtable_size.saturating_mul(8));
    let space = Debt { bytes: over.saturating_mul(RATIO), limit: share.saturating_mul(RATIO) };
    combine_debts(runs_debt(shape.l0_run_count(), shape.bytes(0)), space)
}
