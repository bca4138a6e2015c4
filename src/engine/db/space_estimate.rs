//! Estimates the size that a full compaction would leave, without reading any data block.

use super::stats::size_between;
use crate::engine::tree::superversion::SuperVersion;
use crate::engine::tree::version::{Tables, predates};
use crate::format::range_tombstone::{RangeTombstone, RangeTombstones};

/// The maximum number of deleted ranges that the estimate examines. The limit applies separately to
/// each memtable, and once to all SSTables together.
const SPANS_MAX: usize = 100;

/// Returns the size of the largest sorted run, less the part that tombstones seem to delete. Returns
/// `None` without SSTables.
pub(super) fn needed_bytes(superversion: &SuperVersion) -> Option<u64> {
    let version = &superversion.version;
    let largest = version.runs().iter().max_by_key(|run| size_of(run))?;

    // Assume that each tombstone deletes one entry of the largest run.
    let entries = entries_of(largest);
    let tombstones = version.tables().map(|file| file.meta.tombstones).sum::<u64>();
    let kept_share = entries.saturating_sub(tombstones) as f64 / entries as f64;

    let ranges = deleted_ranges(superversion);
    let deleted: u64 = ranges.iter().map(|range| deleted_bytes(largest, range)).sum();
    Some((size_of(largest).saturating_sub(deleted) as f64 * kept_share) as u64)
}

/// Copies the deleted ranges, so that no memtable's lock is held while an SSTable's index is read.
/// Writers wait for that lock.
fn deleted_ranges(superversion: &SuperVersion) -> Vec<RangeTombstone> {
    let mut copies = Vec::new();
    let mut copy = |ranges: &RangeTombstones| {
        for span in ranges.spans().take(SPANS_MAX) {
            let from = span.from.to_vec();
            copies.push(RangeTombstone { from, to: span.to.to_vec(), seqno: span.seqno });
        }
    };

    if let Some(ranges) = superversion.version.ranges() {
        copy(ranges);
    }
    for ranges in superversion.memtables().filter_map(|memtable| memtable.ranges()) {
        copy(&ranges.read());
    }
    copies
}

/// Estimates the bytes of a sorted run that a range tombstone deletes.
fn deleted_bytes(run: &Tables, range: &RangeTombstone) -> u64 {
    let affected = run.iter().filter(|file| predates(&file.meta, range.seqno));
    let (older, mixed): (Vec<_>, Vec<_>) =
        affected.partition(|file| file.meta.max_seqno <= range.seqno);
    let newest = mixed.iter().map(|file| file.meta.max_seqno).max().unwrap_or(range.seqno);

    // Ignore an unreadable SSTable here. Reads of that SSTable report the error.
    let to = (!range.to.is_empty()).then_some(&range.to[..]);
    let [older, mixed] = [older, mixed]
        .map(|files| size_between(files.into_iter(), Some(&range.from), to).unwrap_or(0));

    // An undo keeps deleted entries beside later writes, and each of those may lie in the range.
    let later_writes = newest.0 - range.seqno.0;
    older + mixed.saturating_sub(later_writes.saturating_mul(size_of(run) / entries_of(run)))
}

fn size_of(run: &Tables) -> u64 {
    run.iter().map(|file| file.meta.size).sum()
}

fn entries_of(run: &Tables) -> u64 {
    run.iter().map(|file| file.meta.entries).sum::<u64>().max(1)
}
