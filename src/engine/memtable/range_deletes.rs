//! Remembers where the range deletes of a memtable were made, so that they can be undone. The
//! tombstones themselves do not show that, because a newer one can replace an older one.

use std::collections::VecDeque;

use crate::types::SeqNo;

/// Only this many batches with range deletes can be undone, so that a queue keeps little garbage.
pub(crate) const UNDO_POINTS_MAX: usize = 100;

/// The batches with range deletes. Each is known by the last sequence number before it.
#[derive(Debug, Default)]
pub(crate) struct RangeDeletes {
    pub(crate) first: Option<SeqNo>,
    /// The latest batches, oldest first.
    pub(crate) latest: VecDeque<SeqNo>,
}

impl RangeDeletes {
    pub(crate) fn add(&mut self, before: SeqNo) {
        self.first = Some(self.first.map_or(before, |first| first.min(before)));
        if let Err(index) = self.latest.binary_search(&before) {
            self.latest.insert(index, before);
        }
        if self.latest.len() > UNDO_POINTS_MAX {
            self.latest.pop_front();
        }
    }

    /// Whether a read at `seqno` sees all of these batches.
    pub(crate) fn are_all_before(&self, seqno: SeqNo) -> bool {
        self.latest.back().is_none_or(|before| *before < seqno)
    }
}
