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

/// The cursor checks whether it is in a known run of deleted keys once per this many deleted keys.
const LOOKUP_INTERVAL: u32 = 8;

/// A streak of deleted keys is recorded as a dead run only if the cursor stepped over at least this
/// many keys.
const RECORDED_MIN: u32 = 32;

/// A long streak is recorded in parts of this many steps, because recording a part blocks the
/// writer.
const RECORDED_MAX: u32 = 1024;

/// The deleted keys that a cursor has passed since its last live key.
pub(super) struct DeletedStreak {
    memtable: Arc<Memtable>,
    /// The memtables that are newer than `memtable`. Their deletes may belong to a transaction that
    /// will not commit.
    newer: Vec<Arc<Memtable>>,
    seqno: SeqNo,
    /// The number of keys that were passed one by one since the streak began or was last recorded.
    steps: u32,
    /// The key range that the streak covers. It is tracked only from the first check for a known
    /// dead run on, and is empty before that.
    keys: Range<Vec<u8>>,
}

impl DeletedStreak {
    /// Returns `None` unless the superversion has a memtable with dead runs that a read at `seqno`
    /// can use.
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
