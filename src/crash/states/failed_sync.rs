//! Builds the contents that a failed fsync leaves on the disk.
//!
//! Linux marks the pages of a failed fsync as clean. They can still be read, and a later fsync
//! succeeds, but the kernel may evict them at any time. So a byte is lost unless the program writes
//! that byte again.

use std::collections::BTreeMap;
use std::ops::Range;

use super::image::DiskState;
use super::model::{AdvisedSyncs, DiskModel, PAGE_SIZE, Rules};
use super::record::{Effect, Record};

/// The sync that has failed in a run.
pub(crate) struct FailedSync {
    /// The index of the failed sync.
    pub(crate) call: usize,
    /// The last write of which at least a part never reached the disk.
    pub(crate) last_lost: Option<usize>,
}

impl FailedSync {
    /// Returns the failed sync of a record, if it has one, and the contents after the run once the page
    /// cache is gone.
    pub(crate) fn of(record: &Record) -> Option<(FailedSync, DiskState)> {
        let (call, node, range) = record.calls.iter().enumerate().find_map(|(index, it)| {
            let Effect::FailedSync { node, range } = &it.effect else { return None };
            Some((index, *node, range))
        })?;
        let rules = Rules::new(record, DiskModel::Ext4, &AdvisedSyncs::new());
        let is_own_write = |index: &usize| matches!(record.calls[*index].effect, Effect::Write { node: it, .. } if it == node);

        let later_writes = (call..record.calls.len()).filter(is_own_write);
        let mut rewritten: Vec<_> = later_writes.map(|it| &rules.written[it]).collect();
        rewritten.sort_by_key(|bytes| bytes.start);
        let is_lost = |page: u64| pages(range).contains(&page);

        let mut kept_parts = BTreeMap::new();
        for index in (0..call).filter(is_own_write).filter(|it| rules.is_pending(*it, call)) {
            let written = &rules.written[index];
            if pages(written).any(is_lost) && !is_covered(written, &rewritten) {
                let bound = |page: u64| (page * PAGE_SIZE).clamp(written.start, written.end);
                let kept_pages = pages(written).filter(|page| !is_lost(*page));
                kept_parts
                    .insert(index, kept_pages.map(|page| bound(page)..bound(page + 1)).collect());
            }
        }

        let last_lost = kept_parts.keys().next_back().copied();
        Some((FailedSync { call, last_lost }, record.state_with_parts(&kept_parts)))
    }
}

/// Whether every byte lies in one of the ranges, which are sorted by their start.
fn is_covered(bytes: &Range<u64>, ranges: &[&Range<u64>]) -> bool {
    let mut covered_upto = bytes.start;
    for range in ranges {
        if range.contains(&covered_upto) {
            covered_upto = range.end;
        }
    }
    covered_upto >= bytes.end
}

/// Returns the numbers of the pages that a range of bytes touches.
fn pages(bytes: &Range<u64>) -> Range<u64> {
    bytes.start / PAGE_SIZE..bytes.end.div_ceil(PAGE_SIZE)
}
