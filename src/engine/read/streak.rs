//! Tracks a cursor's path through consecutive deleted keys, to use and extend the memtable's
//! [`DeadRuns`].

use std::ops::Range;
use std::sync::Arc;

use super::merge::MergeIter;
use crate::engine::memtable::{DeadRuns, Memtable};
use crate::engine::tree::superversion::SuperVersion;
use crate::error::Result;
use crate::format::key::Trailer;
use crate::types::{SeqNo, ValueKind};

/// The number of deleted keys that a cursor passes between two checks for a known run of deleted
/// keys.
const LOOKUP_INTERVAL: u32 = 8;

/// The minimum number of consecutive deleted keys that a cursor must step over before it records
/// them as a run that later scans can skip.
const RECORDED_MIN: u32 = 32;

/// A long run of deleted keys is recorded in parts of this many keys, because the writer is blocked
/// while a part is recorded.
const RECORDED_MAX: u32 = 1024;

/// The deleted keys that a cursor has passed since its last live key.
pub(super) struct DeletedStreak {
    memtable: Arc<Memtable>,
    /// The memtables that are newer than `memtable`. Their deletes may belong to a transaction that
    /// will not commit.
    newer: Vec<Arc<Memtable>>,
    seqno: SeqNo,
    /// The number of deleted keys that the cursor has stepped over since it last saw a live key or
    /// recorded a run.
    steps: u32,
    /// The range of the deleted keys passed so far. It stays empty until the cursor has passed
    /// `LOOKUP_INTERVAL` of them.
    keys: Range<Vec<u8>>,
}

impl DeletedStreak {
    /// Returns `None` unless the superversion has a memtable that tracks runs of deleted keys, and
    /// a read at `seqno` can use those runs.
    #[inline]
    pub(super) fn of(superversion: &SuperVersion, seqno: SeqNo) -> Option<Box<DeletedStreak>> {
        let has_runs =
            |it: &&Arc<Memtable>| it.dead_runs().is_some_and(|runs| runs.first_seqno <= seqno);
        let memtable = Arc::clone(superversion.memtables().find(has_runs)?);
        let newer = superversion
            .memtables()
            .take_while(|it| !Arc::ptr_eq(it, &memtable))
            .cloned()
            .collect();
        Some(Box::new(DeletedStreak { memtable, newer, seqno, steps: 0, keys: Range::default() }))
    }

    /// Records a key that has no value and whose newest visible version is `newest`. Returns
    /// whether the merging iterator has skipped past the key.
    pub(super) fn visit(
        &mut self,
        key: &[u8],
        newest: Trailer,
        merge: &mut MergeIter,
    ) -> Result<bool> {
        #[cfg(test)]
        tests::STEPS.set(tests::STEPS.get() + 1);
        let is_in_newer = || self.newer.iter().any(|it| it.get(key, self.seqno).is_some());
        if newest.kind() != Some(ValueKind::Delete) || is_in_newer() {
            self.end();
            return Ok(false);
        }
        self.steps += 1;
        if self.steps < LOOKUP_INTERVAL && self.keys.is_empty() {
            return Ok(false);
        }
        self.include(key, &[key, &[0]]);
        if self.steps == RECORDED_MAX {
            self.record();
        }
        let runs = self.memtable.dead_runs().filter(|_| self.steps.is_multiple_of(LOOKUP_INTERVAL));
        let Some(run) = runs.and_then(|runs| runs.around(key, self.seqno)) else {
            return Ok(false);
        };
        self.include(&run.start, &[&run.end]);
        merge.skip_dead(&self.memtable, &run).map(|()| true)
    }

    /// Ends the streak: the cursor has found a live key, has left its range, or has moved in another way.
    #[inline]
    pub(super) fn end(&mut self) {
        if self.steps >= RECORDED_MIN {
            self.record();
        }
        self.steps = 0;
        self.keys.start.clear();
        self.keys.end.clear();
    }

    /// Extends the streak's key range to cover `start..end`. The key `end` is given in parts, to be
    /// concatenated.
    fn include(&mut self, start: &[u8], end: &[&[u8]]) {
        if self.keys.is_empty() || start < self.keys.start.as_slice() {
            start.clone_into(&mut self.keys.start);
        }
        if end[0] >= self.keys.end.as_slice() {
            self.keys.end.clear();
            end.iter().for_each(|part| self.keys.end.extend_from_slice(part));
        }
    }

    #[cold]
    fn record(&mut self) {
        let record = |runs: &DeadRuns| runs.record(&self.memtable, self.keys.clone());
        self.memtable.dead_runs().into_iter().for_each(record);
        self.steps = 0;
    }
}

#[cfg(test)]
mod tests;
