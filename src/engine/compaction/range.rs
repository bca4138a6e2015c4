//! Manual compaction of a key range: merges all its data into the bottom level, one slice at a
//! time.
//!
//! The compaction terminates even while writes continue. An SSTable is included only if it has
//! entries up to the target's sequence number, and those entries only move down. An SSTable in the
//! bottom level is rewritten only if that drops something.

use super::deleted::is_worth_a_merge;
use super::slice::{BOTTOM, KeySpan, Slice};
use super::steps::{STEP_TABLES, top_slice};
use super::tombstones::{is_free, point_tombstones, rewrite};
use super::waste::{KnownWaste, older};
use super::{Cause, Job, Limits, TreeShape, join};
use crate::format::table::TableMeta;
use crate::types::SeqNo;

/// The key range and sequence numbers that a manual compaction covers.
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

/// Picks all of the target's L0 SSTables at once, since they usually span all keys.
fn top(shape: &TreeShape<'_>, limits: &Limits, wanted: Wanted<'_>) -> Option<Job> {
    let taken = shape.with_older(|table| wanted.concerns(table));
    (!taken.is_empty()).then(|| top_slice(shape, limits, taken).job(Cause::Manual))
}

/// Merges the target's first SSTables in this level, and everything that they overlap below, into
/// the bottom level. Takes as many SSTables as fit into one step.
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

/// Rewrites one SSTable of the bottom level that contains garbage: obsolete tombstones, shadowed
/// versions, entries deleted by range tombstones, or expired values.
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
