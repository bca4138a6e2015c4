//! FIFO compaction: never merges, but drops the oldest SSTable while the total size exceeds the
//! limit.
//!
//! An SSTable qualifies only if it overlaps no older SSTable. Otherwise dropping it could bring
//! back a version that it shadows. Of the candidates, the one whose newest entry is oldest is
//! dropped.

use super::slice::KeySpan;
use crate::engine::compaction::{Action, Cause, Job, TreeShape};
use crate::format::table::TableMeta;
use crate::types::Level;

pub(crate) fn pick(shape: &TreeShape<'_>, size_max: u64) -> Option<Job> {
    let size: u64 = (0..Level::COUNT).map(|level| shape.bytes(level)).sum();
    if size <= size_max {
        return None;
    }
    let all = (0..Level::COUNT).flat_map(|level| {
        shape.levels[level].iter().enumerate().map(move |(at, table)| (level, at, *table))
    });
    let (level, _, oldest) = all
        .filter(|&(level, at, table)| !overlaps_older(shape, level, at, table))
        .min_by_key(|(level, _, table)| (table.max_seqno, std::cmp::Reverse(*level)))?;
    Some(Job {
        cause: Cause::Expired,
        action: Action::Drop,
        inputs: vec![(Level(level as u8), oldest.number)],
        output: Level(level as u8),
    })
}

/// Returns whether an older SSTable overlaps the key span of `table`.
fn overlaps_older(shape: &TreeShape<'_>, level: usize, at: usize, table: &TableMeta) -> bool {
    let span = KeySpan::of(table);
    let older = if level == 0 { &shape.levels[0][at + 1..] } else { &[] };
    older.iter().any(|older| KeySpan::of(older).overlaps(&span))
        || !shape.is_clear(level + 1..Level::COUNT, &span)
}
