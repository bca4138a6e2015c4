//! Manual compaction of a key range: merges all its data into the bottom level, one slice at a
//! time.
//!
//! The compaction terminates even while writes continue. An SSTable is included only if it has
//! entries up to the target's sequence number, and those entries only move down. An SSTable in the
//! bottom level is rewritten only if that drops something, or applies a changed setting to an SSTable
//! that is older than the compaction.

use super::bottom::{
    KnownFacts, pick_recompression, predates_snapshots, rewrite, shadowed_versions,
};
use super::common::{STEP_TABLES, l0_slice};
use super::delete_only::has_range_garbage;
use super::slice::{BOTTOM, KeySpan, Slice};
use super::small_tables;
use crate::engine::compaction::{Cause, Job, PickerInputs, TreeShape};
use crate::engine::read::horizon::ReaderHorizon;
use crate::engine::tree::version::predates;
use crate::format::range_tombstone::RangeTombstone;
use crate::format::table::TableMeta;
use crate::types::{FileNumber, Level, SeqNo};

/// The key range and sequence numbers that a manual compaction covers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ManualTarget<'k> {
    /// The first key, inclusive; `None` for no lower bound.
    pub(crate) from: Option<&'k [u8]>,
    /// The end key, exclusive; `None` for no upper bound.
    pub(crate) to: Option<&'k [u8]>,
    pub(crate) upto: SeqNo,
    /// The SSTables from this number on were written with the current settings.
    pub(crate) first_new_file: FileNumber,
    /// Decides which values have expired.
    pub(crate) horizon: &'k ReaderHorizon,
}

impl ManualTarget<'_> {
    /// Hides the range deletes that came after the request, which could keep it busy for ever.
    pub(super) fn without_later_deletes(&self, limits: &PickerInputs) -> PickerInputs {
        PickerInputs { oldest_snapshot: limits.oldest_snapshot.min(self.upto), ..*limits }
    }

    /// Whether changed settings are applied to an SSTable. The outputs are not judged again, so a wrong
    /// judgement cannot repeat a rewrite.
    fn applies_settings_to(&self, table: &TableMeta) -> bool {
        self.includes(table) && table.number < self.first_new_file
    }

    pub(super) fn includes(&self, table: &TableMeta) -> bool {
        table.min_seqno <= self.upto && overlaps(table, self.from, self.to)
    }
}

/// Whether an SSTable may hold keys from `from` up to `to`, which is exclusive.
fn overlaps(table: &TableMeta, from: Option<&[u8]>, to: Option<&[u8]>) -> bool {
    let span = KeySpan::of(table);
    from.is_none_or(|bound| bound <= span.to) && to.is_none_or(|bound| span.from < bound)
}

/// Picks one job that merges the SSTables of a level that overlap a key range into the next level. A
/// range tombstone counts with its whole range, so that it meets the entries that it deletes.
pub(crate) fn pick_merge_down(
    shape: &TreeShape<'_>,
    level: Level,
    from: Option<&[u8]>,
    to: Option<&[u8]>,
) -> Option<Job> {
    let level = usize::from(level.0);
    let tables = &shape.levels[level];
    let deletes_in_range = |tombstone: &RangeTombstone| {
        from.is_none_or(|from| tombstone.to.is_empty() || from < &tombstone.to[..])
            && to.is_none_or(|to| &tombstone.from[..] < to)
    };
    let is_wanted = |table: &TableMeta| {
        overlaps(table, from, to) || table.ranges.tombstones.iter().any(deletes_in_range)
    };
    let first = tables.iter().position(|table| is_wanted(table))?;
    let last = tables.iter().rposition(|table| is_wanted(table))?;

    let slice = match level {
        0 => Slice::of_l0(shape, shape.l0_with_older(is_wanted, reaches), 1),
        _ => Slice::of_run(shape, level, first..last + 1, level + 1),
    };
    let above: Vec<_> = slice.above().collect();
    let is_reached = |below: &&TableMeta| above.iter().any(|table| deletes_from(table, below));
    let reached = shape.levels[level + 1].iter().copied().filter(is_reached);
    Some(slice.widened_below(reached).job(Cause::Manual))
}

/// Whether an SSTable overlaps an older one, with its keys or with a range tombstone.
fn reaches(newer: &TableMeta, older: &TableMeta) -> bool {
    newer.overlaps(older) || deletes_from(newer, older)
}

/// Whether a range tombstone of `table` may delete entries of `other`.
fn deletes_from(table: &TableMeta, other: &TableMeta) -> bool {
    table.ranges.tombstones.iter().any(|tombstone| {
        predates(other, tombstone.seqno)
            && tombstone.touches(&other.smallest.user, &other.largest.user)
    })
}

pub(crate) fn pick(
    shape: &TreeShape<'_>,
    limits: &PickerInputs,
    facts: &KnownFacts,
    target: ManualTarget<'_>,
) -> Option<Job> {
    pick_l0(shape, limits, target)
        .or_else(|| (1..BOTTOM).find_map(|level| pick_level(shape, limits, level, target)))
        .or_else(|| pick_bottom(shape, limits, facts, target))
        .or_else(|| {
            let growths = [small_tables::GROWTH, small_tables::GROWTH_MANUAL];
            let join =
                |growth| small_tables::pick(shape, limits, growth, |table| target.includes(table));
            growths.into_iter().find_map(join)
        })
        .or_else(|| pick_recompression(shape, facts, |table| target.applies_settings_to(table)))
}

/// Picks a single job for all L0 SSTables that the manual compaction covers, because each L0
/// SSTable usually spans all keys.
fn pick_l0(shape: &TreeShape<'_>, limits: &PickerInputs, target: ManualTarget<'_>) -> Option<Job> {
    let l0_inputs = shape.l0_with_older(|table| target.includes(table), TableMeta::overlaps);
    if l0_inputs.is_empty() {
        return None;
    }
    Some(l0_slice(shape, limits, l0_inputs).job(Cause::Manual))
}

/// Picks a job that merges SSTables of `level` into the bottom level, with everything that they
/// overlap below. Starts at the first SSTable that the manual compaction covers, and takes as many
/// as fit into the size limit of one job.
fn pick_level(
    shape: &TreeShape<'_>,
    limits: &PickerInputs,
    level: usize,
    target: ManualTarget<'_>,
) -> Option<Job> {
    let tables = &shape.levels[level];
    let start = tables.iter().position(|table| target.includes(table))?;
    let count_max = tables[start..].iter().take_while(|table| target.includes(table)).count();
    let slice_of =
        |count: usize| Slice::of_run(shape, level, start..start + count, BOTTOM).with_covered();

    // The first SSTable is taken even if its slice exceeds the limit.
    let size_max = limits.table_size.saturating_mul(STEP_TABLES);
    let mut slice = slice_of(1);
    for count in 2..=count_max {
        let wider = slice_of(count);
        if wider.size() > size_max {
            break;
        }
        slice = wider;
    }
    Some(slice.job(Cause::Manual))
}

/// Rewrites one SSTable of the bottom level that contains garbage: obsolete tombstones, shadowed
/// versions, entries deleted by range tombstones, or expired values. An SSTable that was written with
/// other settings is rewritten too.
fn pick_bottom(
    shape: &TreeShape<'_>,
    limits: &PickerInputs,
    facts: &KnownFacts,
    target: ManualTarget<'_>,
) -> Option<Job> {
    let needs_rewrite = |table: &TableMeta| {
        let has_tombstones =
            table.point_tombstones() > 0 && predates_snapshots(table, limits.oldest_snapshot);
        let has_expired = table.expiry.first_ms <= target.horizon.expired_by(table.min_seqno);
        let has_shadowed = shadowed_versions(table, limits, facts) > 0;
        let has_garbage = has_tombstones
            || has_shadowed
            || has_expired
            || has_range_garbage(shape, &target.without_later_deletes(limits), table);
        let has_other_settings = facts.get(&table.number).is_some_and(|it| it.has_other_settings);
        (has_garbage && target.includes(table))
            || (has_other_settings && target.applies_settings_to(table))
    };
    let table = shape.levels[BOTTOM].iter().find(|table| needs_rewrite(table))?;
    Some(rewrite(table, Cause::Manual))
}
