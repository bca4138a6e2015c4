//! FIFO compaction: drops the oldest SSTable while the total size exceeds the limit.
//!
//! An SSTable qualifies only if it overlaps no older SSTable. Otherwise dropping it could bring
//! back a version that it shadows. Of the candidates, the one whose newest entry is oldest is
//! dropped.
//!
//! The store's own records, such as the names of keyspaces, are never dropped. The job copies them
//! into a small SSTable. Such an SSTable is no candidate itself: it joins the next job that has
//! records to copy, so their number stays small. It does not count towards the limit either.
//!
//! The newest SSTable with users' data is never dropped, even if it alone exceeds the limit.

use std::cmp::Reverse;

use super::slice::KeySpan;
use crate::engine::compaction::{Action, Cause, Job, Rule, TreeShape};
use crate::format::keyspace::Keyspace;
use crate::format::table::TableMeta;
use crate::types::Level;

/// The span of the system keyspace, and the first key after it.
const OWN_RECORDS: KeySpan<'static> = KeySpan { from: b"\xff\xff\x01", to: b"\xff\xff\x02" };

pub(crate) fn pick(shape: &TreeShape<'_>, size_max: u64) -> Option<Job> {
    let rule = size_rule(shape, size_max);
    if !rule.fires() {
        return None;
    }

    let table_at = |&(level, at): &(usize, usize)| shape.levels[level][at];
    let mut candidates: Vec<_> = shape.positions().collect();
    candidates.retain(|position| !has_only_own_records(table_at(position)));
    let newest = *candidates.iter().max_by_key(|position| table_at(position).max_seqno)?;
    candidates.retain(|position| *position != newest);
    candidates.sort_by_cached_key(|&(level, at)| {
        let table = shape.levels[level][at];
        (deletes_ranges_elsewhere(shape, table), table.max_seqno, Reverse(level))
    });
    let job = candidates.into_iter().find_map(|(level, at)| drop_job(shape, level, at))?;
    Some(job.because(rule))
}

pub(super) fn size_rule(shape: &TreeShape<'_>, size_max: u64) -> Rule {
    let counted = shape.levels.iter().flatten().filter(|table| !has_only_own_records(table));
    Rule::TotalSize { bytes: counted.map(|table| table.size).sum(), limit: size_max }
}

/// Whether the key range of an SSTable reaches into the system keyspace.
pub(crate) fn may_have_own_records(table: &TableMeta) -> bool {
    *table.smallest.user < *OWN_RECORDS.to && *table.largest.user >= *OWN_RECORDS.from
}

fn has_only_own_records(table: &TableMeta) -> bool {
    [&table.smallest, &table.largest]
        .iter()
        .all(|it| Keyspace::split(&it.user).0 == Keyspace::SYSTEM)
}

/// Whether a range tombstone of `table` may still hide entries of another SSTable with users' data.
fn deletes_ranges_elsewhere(shape: &TreeShape<'_>, table: &TableMeta) -> bool {
    table.ranges.tombstones.iter().any(|tombstone| {
        shape.levels.iter().flatten().any(|other| {
            other.number != table.number
                && other.min_seqno < tombstone.seqno
                && other.ranges.applied_upto < tombstone.seqno
                && tombstone.touches(&other.smallest.user, &other.largest.user)
                && !has_only_own_records(other)
        })
    })
}

/// Returns the job that drops an SSTable, unless an older SSTable must be dropped first.
fn drop_job(shape: &TreeShape<'_>, level: usize, at: usize) -> Option<Job> {
    let table = shape.levels[level][at];
    let is_older = |&(other, index): &(usize, usize)| {
        other > level || (other == 0 && level == 0 && index > at)
    };
    let (mut own, users): (Vec<_>, Vec<_>) = shape
        .positions()
        .filter(is_older)
        .map(|(level, at)| (level, shape.levels[level][at]))
        .partition(|(_, older)| has_only_own_records(older));

    let copies_records = may_have_own_records(table) || own.len() > 1;
    let is_in_the_way = |older: &TableMeta| {
        KeySpan::of(older).overlaps(&KeySpan::of(table))
            || (copies_records && may_have_own_records(older))
    };
    if users.iter().any(|(_, older)| is_in_the_way(older)) {
        return None;
    }

    if !copies_records {
        own.clear();
    }
    let inputs = std::iter::once((level, table)).chain(own);
    let inputs: Vec<_> = inputs.map(|(level, table)| (Level(level as u8), table.number)).collect();
    let &(output, _) = inputs.last()?;
    Some(Job { cause: Cause::Expired, rule: None, action: Action::Drop, inputs, output })
}
