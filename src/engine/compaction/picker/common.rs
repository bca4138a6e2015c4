//! Code shared by the compaction strategies: the L0 trigger, trivial moves, limits on the size of a
//! job, and debt arithmetic.

use super::slice::{BOTTOM, KeySpan, Slice};
use crate::engine::compaction::{Action, Cause, Debt, Job, PickerInputs, Rule, TreeShape};
use crate::format::table::TableMeta;
use crate::types::Level;

/// The number of sorted runs in L0 that triggers a compaction.
pub(super) const RUNS: usize = 4;

/// L0 is merged directly into the bottom level if that rewrites at most this many bytes for each
/// byte moved down. Small stores therefore do not use the levels in between.
const DIRECT_RATIO_MAX: f64 = 4.0;

/// The maximum size of a compaction that runs as one job although it could be split into steps. The
/// unit is the target SSTable size.
pub(super) const JOB_TABLES: u64 = 16;

/// A large compaction is split into jobs of about this size, as a number of output SSTables.
pub(super) const STEP_TABLES: u64 = 8;

/// Returns the rule that merges L0, for this number of runs.
pub(super) fn runs_rule(runs: usize) -> Rule {
    Rule::L0Runs { runs: runs as u64, needed: RUNS as u64 }
}

/// Estimates the size of these SSTables at the compression ratio of the bottom level.
pub(crate) fn compressed_size<'a>(
    shape: &TreeShape<'a>,
    tables: impl Iterator<Item = &'a TableMeta>,
) -> u64 {
    let scale = compression_ratio(shape).unwrap_or(f64::MAX);
    tables.map(|table| ((table.raw_bytes as f64 * scale) as u64).min(table.size)).sum()
}

/// Picks a trivial move to the bottom level for SSTables that overlap no older data.
///
/// Two kinds of SSTable wait for a merge instead: L0 SSTables that are less compressed than the
/// bottom level, and SSTables with tombstones. The merge compresses the former and drops the
/// tombstones of the latter.
pub(super) fn move_to_bottom(shape: &TreeShape<'_>) -> Option<Job> {
    let mut inputs = Vec::new();
    for (at, table) in shape.levels[0].iter().enumerate() {
        let span = KeySpan::of(table);
        let older = &shape.levels[0][at + 1..];
        if table.tombstones == 0
            && is_well_compressed(shape, table.size, table.raw_bytes)
            && !older.iter().any(|older| KeySpan::of(older).overlaps(&span))
            && shape.is_clear(1..Level::COUNT, &span)
        {
            inputs.push((Level(0), table.number));
        }
    }

    for level in 1..BOTTOM {
        for table in &shape.levels[level] {
            if table.tombstones == 0 && shape.is_clear(level + 1..Level::COUNT, &KeySpan::of(table))
            {
                inputs.push((Level(level as u8), table.number));
            }
        }
    }

    if inputs.is_empty() {
        return None;
    }
    Some(Job {
        cause: Cause::NoOverlap,
        rule: None,
        action: Action::Move,
        inputs,
        output: Level(BOTTOM as u8),
    })
}

/// Returns whether an L0 SSTable is about as well compressed as the bottom level.
fn is_well_compressed(shape: &TreeShape<'_>, size: u64, raw: u64) -> bool {
    match compression_ratio(shape) {
        Some(bottom) => size as f64 <= raw as f64 * bottom * 1.2,
        None => size as f64 <= raw as f64 * 0.9,
    }
}

/// Returns the file bytes per byte of keys and values in the bottom level.
fn compression_ratio(shape: &TreeShape<'_>) -> Option<f64> {
    let raw: u64 = shape.levels[BOTTOM].iter().map(|table| table.raw_bytes).sum();
    (raw > 0).then(|| shape.bytes(BOTTOM) as f64 / raw as f64)
}

/// Returns the slice (set of compaction inputs) for the L0 SSTables at the indices `top`.
///
/// The output goes to the bottom level if that is cheap. Otherwise it goes to the level just above
/// the first non-empty level below L0, so that no other SSTables are rewritten. If L1 is not empty,
/// there is no such level, and the output goes to L1.
pub(super) fn l0_slice<'s, 'a>(
    shape: &'s TreeShape<'a>,
    limits: &PickerInputs,
    top: Vec<usize>,
) -> Slice<'s, 'a> {
    let through = Slice::of_l0(shape, top.clone(), BOTTOM);
    let down = compressed_size(shape, through.above()) as f64;
    let bounded = through.bytes_below() <= limits.table_size.saturating_mul(JOB_TABLES);
    let direct = through.bytes_below() as f64 <= down * DIRECT_RATIO_MAX && bounded;
    match shape.first_run() {
        Some(first) if !direct => Slice::of_l0(shape, top, (first - 1).max(1)),
        _ => through,
    }
}

/// Returns the compaction debt of `count` L0 runs that total `size` bytes.
pub(super) fn runs_debt(count: usize, size: u64) -> Debt {
    let average_size = (size / (count as u64).max(1)).max(1);
    let debt_per_run = average_size.saturating_mul(2);
    Debt {
        bytes: debt_per_run.saturating_mul(count.saturating_sub(RUNS) as u64),
        limit: debt_per_run.saturating_mul(2 * RUNS as u64),
    }
}

/// Adds two compaction debts. The result's limit is chosen so that its ratio of bytes to limit
/// equals the higher of the two input ratios.
pub(super) fn combine_debts(a: Debt, b: Debt) -> Debt {
    let ratio = |debt: Debt| debt.bytes as f64 / (debt.limit as f64).max(1.0);
    let bytes = a.bytes.saturating_add(b.bytes);
    let highest = ratio(a).max(ratio(b));
    let limit = if highest > 0.0 { (bytes as f64 / highest) as u64 } else { a.limit };
    Debt { bytes, limit: limit.max(1) }
}
