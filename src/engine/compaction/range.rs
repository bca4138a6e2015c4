//! Manual compaction of a key range: merges everything in it into the bottom, in slices.
//!
//! It terminates even during writes: a table counts only if it has entries up to the given sequence
//! number, those only move down, and the bottom is rewritten only where that drops something.

use super::deleted::is_worth_a_merge;
use super::slice::{BOTTOM, KeySpan, Slice};
use super::steps::{STEP_TABLES, top_slice};
use super::tombstones::{is_free, point_tombstones, rewrite};
use super::waste::{KnownWaste, older};
use super::{Cause, Job, Limits, TreeShape, join};
use crate::format::table::TableMeta;
use crate::types::SeqNo;

/// What is to be compacted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted<'k> {
    /// Inclusive; `None` for no lower bound.
    pub(crate) from: Option<&'k [u8]>,
    /// Exclusive; `None` for no upper bound.
    pub(crate) to: Option<&'k [u8]>,
    pub(crate) upto: SeqNo,
}

impl Wanted<'_> {
    pub(super) fn concerns(&self, table: &TableMeta) -> bool {
        let KeySpan { from, to } = KeySpan::of(table);
        table.min_seqno <= self.upto
            && self.from.is_none_or(|wanted| wanted <= to)
            && self.to.is_none_or(|wanted| from < wanted)
    }
}

pub(crate) fn pick(
    shape: &TreeShape<'_>,
    limits: &Limits,
    known: &KnownWaste,
    wanted: Wanted<'_>,
) -> Option<Job> {
    top(shape, limits, wanted)
        .or_else(|| (1..BOTTOM).find_map(|level| run(shape, limits, level, wanted)))
        .or_else(|| bottom(shape, limits, known, wanted))
        .or_else(|| {
            let growths = [join::GROWTH, join::GROWTH_REQUESTED];
            let join = |growth| join::pick(shape, limits, growth, |table| wanted.concerns(table));
            growths.into_iter().find_map(join)
        })
}

/// Merges all L0 tables concerned at once, since they usually span all keys.
fn top(shape: &TreeShape<'_>, limits: &Limits, wanted: Wanted<'_>) -> Option<Job> {
    let taken = shape.with_older(|table| wanted.concerns(table));
    (!taken.is_empty()).then(|| top_slice(shape, limits, taken).job(Cause::Manual))
}

/// Merges the level's first tables concerned, as many as fit into a step, with everything under
/// them into the bottom.
fn run(shape: &TreeShape<'_>, limits: &Limits, level: usize, wanted: Wanted<'_>) -> Option<Job> {
    let tables = &shape.levels[level];
    let start = tables.iter().position(|table| wanted.concerns(table))?;
    let size = tables[start..].iter().take_while(|table| wanted.concerns(table)).count();
    let slices = (1..=size).map(|size| Slice::of_run(shape, level, start..start + size, BOTTOM));
    let room = limits.table_size.saturating_mul(STEP_TABLES);
    let mut slices = slices.map(Slice::with_covered).enumerate();
    let fits = |(at, slice): &(usize, Slice<'_, '_>)| *at == 0 || slice.size() <= room;
    let (_, slice) = slices.by_ref().take_while(fits).last()?;
    Some(slice.job(Cause::Manual))
}

/// Rewrites a bottom table that has unneeded tombstones or older versions, entries deleted by range tombstones, or
/// expired values.
fn bottom(
    shape: &TreeShape<'_>,
    limits: &Limits,
    known: &KnownWaste,
    wanted: Wanted<'_>,
) -> Option<Job> {
    let has_waste = |table: &&&TableMeta| {
        let has_tombstones = point_tombstones(table) > 0 && is_free(table, limits.oldest_snapshot);
        let has_expired = table.expiry.first_ms <= limits.now_ms;
        let has_older = older(table, limits, known) > 0;
        let has_waste =
            has_tombstones || has_older || has_expired || is_worth_a_merge(shape, limits, table);
        wanted.concerns(table) && has_waste
    };
    let table = shape.levels[BOTTOM].iter().find(has_waste)?;
    Some(rewrite(table, Cause::Manual))
}
