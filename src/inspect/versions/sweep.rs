//! Finds the range deletes that cover each key of a scan.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

use crate::KeyInterval;
use crate::format::range_tombstone::RangeTombstone;
use crate::types::SeqNo;

/// A range deletion without its first key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Deletion {
    seqno: SeqNo,
    /// The exclusive end key, or `None` if the range is unbounded.
    to: Option<Vec<u8>>,
}

impl Deletion {
    fn ends_before(&self, key: &[u8]) -> bool {
        self.to.as_deref().is_some_and(|to| to <= key)
    }
}

/// Tracks range deletions during a scan in ascending key order. A deletion may be added at any time
/// before the scan reaches its first key, and is dropped after its last key.
#[derive(Debug, Default)]
pub(crate) struct DeletionSweep {
    /// The deletions that the scan has not reached yet, each with its first key, nearest first.
    ahead: BinaryHeap<Reverse<(Vec<u8>, Deletion)>>,
    /// The deletions whose first key the scan has reached, oldest first.
    begun: BTreeSet<Deletion>,
}

impl DeletionSweep {
    /// Adds a deletion of another engine, which always has both ends.
    #[cfg(feature = "cli")]
    pub(crate) fn add(&mut self, range: KeyInterval, seqno: SeqNo) {
        if let Some(from) = range.from
            && let Some(to) = range.to
            && from < to
        {
            self.ahead.push(Reverse((from, Deletion { seqno, to: Some(to) })));
        }
    }

    /// Adds a range tombstone, unless it lies outside the `scanned` keys.
    pub(super) fn add_tombstone(&mut self, tombstone: RangeTombstone, scanned: &KeyInterval) {
        let RangeTombstone { from, to, seqno } = tombstone;
        let deletion = Deletion { seqno, to: Some(to).filter(|to| !to.is_empty()) };
        let is_before = scanned.from.as_ref().is_some_and(|first| deletion.ends_before(first));
        let is_after = scanned.to.as_ref().is_some_and(|end| *end <= from);
        if !is_before && !is_after {
            self.ahead.push(Reverse((from, deletion)));
        }
    }

    /// Returns the sequence number of the newest range deletion that covers this key.
    #[cfg(feature = "cli")]
    pub(crate) fn newest_covering(&mut self, key: &[u8]) -> Option<SeqNo> {
        self.move_to(key);
        while self.begun.last()?.ends_before(key) {
            self.begun.pop_last();
        }
        Some(self.begun.last()?.seqno)
    }

    /// Returns the sequence number of the first range deletion after `seqno` that covers this key.
    pub(crate) fn first_after(&mut self, key: &[u8], seqno: SeqNo) -> Option<SeqNo> {
        self.move_to(key);
        let start = Deletion { seqno: SeqNo(seqno.0.saturating_add(1)), to: None };
        loop {
            let first = self.begun.range(&start..).next()?;
            if !first.ends_before(key) {
                return Some(first.seqno);
            }
            let ended = first.clone();
            self.begun.remove(&ended);
        }
    }

    fn move_to(&mut self, key: &[u8]) {
        while self.ahead.peek().is_some_and(|Reverse((from, _))| **from <= *key)
            && let Some(Reverse((_, deletion))) = self.ahead.pop()
        {
            self.begun.insert(deletion);
        }
    }
}
