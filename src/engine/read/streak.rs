//! Tracks a cursor's path through consecutive deleted and expired keys, to use and extend the
//! memtables' [`DeadRuns`](crate::engine::memtable::DeadRuns).

use std::ops::Range;
use std::sync::Arc;

use super::clock::{ReadPoint, UNKNOWN_MS};
use super::merge::MergeIter;
use crate::engine::memtable::{DeadRun, Memtable, ReadHorizon};
use crate::engine::tree::superversion::SuperVersion;
use crate::error::Result;
use crate::runtime::probe::Probe;
use crate::types::SeqNo;

/// The number of dead keys that a cursor passes between two checks for a known run.
const LOOKUP_INTERVAL: u32 = 8;

/// The minimum number of consecutive dead keys that a cursor must step over before it records them
/// as a run that later scans can skip.
const RECORDED_MIN: u32 = 32;

/// A long run is recorded in parts of this many keys, because the writer is blocked while a part is
/// recorded.
const RECORDED_MAX: u32 = 1024;

/// Lets a cursor skip the runs of dead keys, and records the runs that it finds.
pub(super) struct DeadKeySkipper {
    superversion: Arc<SuperVersion>,
    at: ReadPoint,
    /// A read that has reached this horizon also finds dead every entry that this cursor has passed
    /// or skipped. It is never lowered, because a skip can move a source far beyond the next live
    /// key.
    relied_on: ReadHorizon,
    /// One streak for each memtable that tracks runs, newest first. Built at the first dead key.
    streaks: Option<Vec<Streak>>,
    /// Whether the cursor has passed a dead key since its last live key.
    is_in_streak: bool,
}

/// The keys that a cursor has passed since the last key that was live in one memtable and the data
/// below it.
struct Streak {
    memtable: Arc<Memtable>,
    /// The number of newer memtables.
    depth: usize,
    /// The horizon at which the cursor reads this memtable.
    horizon: ReadHorizon,
    /// The last sequence number of the data below the memtable.
    older_seqno: SeqNo,
    /// The number of dead keys since the streak began or was last recorded.
    steps: u32,
    /// The range of the dead keys so far. It stays empty until the cursor has passed
    /// `LOOKUP_INTERVAL` of them.
    keys: Range<Vec<u8>>,
}

impl DeadKeySkipper {
    /// Returns `None` unless the superversion has a memtable that tracks runs of dead keys.
    #[inline]
    pub(super) fn of(superversion: &Arc<SuperVersion>, at: ReadPoint) -> Option<Box<Self>> {
        if !superversion.memtables().any(|memtable| memtable.dead_runs().is_some()) {
            return None;
        }
        let generation = superversion.version.generation;
        Some(Box::new(DeadKeySkipper {
            superversion: Arc::clone(superversion),
            at,
            relied_on: ReadHorizon { generation, ..ReadHorizon::default() },
            streaks: None,
            is_in_streak: false,
        }))
    }

    /// Records that the cursor has passed or skipped values that expired by `expires_ms`.
    pub(super) fn rely_on_expiry(&mut self, expires_ms: u64) {
        self.relied_on.now_ms = self.relied_on.now_ms.max(expires_ms);
    }

    /// Records that the cursor passes or skips entries because of the range tombstone at `seqno`.
    pub(super) fn rely_on_range_delete(&mut self, seqno: SeqNo) {
        self.relied_on.seqno = self.relied_on.seqno.max(seqno);
    }

    /// Records a key that the write at `seqno` has deleted, or has given a value that has expired. If
    /// this makes the merging iterator skip a run, returns the latest expiry time in that run, or 0.
    pub(super) fn visit(
        &mut self,
        key: &[u8],
        seqno: SeqNo,
        merge: &mut MergeIter,
    ) -> Result<Option<u64>> {
        self.is_in_streak = true;
        let streaks = self.streaks.get_or_insert_with(|| Streak::all(&self.superversion, self.at));

        let mut skipped = None;
        for streak in streaks {
            // A newer memtable hides what this one has for the key, or has skipped it.
            if skipped.is_some() || seqno > streak.horizon.seqno {
                streak.end(self.relied_on);
            } else if let Some(run) = streak.step(key, self.relied_on) {
                merge.skip_dead(streak.depth, &run.keys)?;
                self.relied_on.now_ms = self.relied_on.now_ms.max(run.since.now_ms);
                skipped = Some(run.since.now_ms);
                if run.since.now_ms > 0 {
                    Probe::SkippedExpiredRun.hit();
                } else {
                    Probe::SkippedRun.hit();
                }
            }
        }
        Ok(skipped)
    }

    /// Ends the streaks: the cursor has found a live key, has left its range, or has moved in
    /// another way.
    #[inline]
    pub(super) fn end(&mut self) {
        if !self.is_in_streak {
            return;
        }
        self.is_in_streak = false;
        for streak in self.streaks.iter_mut().flatten() {
            streak.end(self.relied_on);
        }
    }
}

impl Streak {
    /// Returns a streak for each memtable whose runs a read at `at` can use. That read must see all
    /// the data below the memtable.
    #[cold]
    fn all(superversion: &SuperVersion, at: ReadPoint) -> Vec<Streak> {
        let now_ms = if at.now_ms == UNKNOWN_MS { 0 } else { at.now_ms };
        let generation = superversion.version.generation;

        let mut streaks = Vec::new();
        for (depth, (memtable, seqno)) in superversion.memtables_at(at.seqno).enumerate() {
            let older_seqno = superversion.seqno_below(depth);
            if memtable.dead_runs().is_none() || seqno < older_seqno {
                continue;
            }
            streaks.push(Streak {
                memtable: Arc::clone(memtable),
                depth,
                horizon: ReadHorizon { seqno, now_ms, generation },
                older_seqno,
                steps: 0,
                keys: Range::default(),
            });
        }
        streaks
    }

    /// Whether the range of dead keys has begun. Its end is then never empty, so this needs no
    /// comparison of keys. A cursor asks at every tombstone.
    fn has_keys(&self) -> bool {
        !self.keys.end.is_empty()
    }

    /// Adds a dead key. Returns a known run around it, if the cursor should skip one.
    fn step(&mut self, key: &[u8], relied_on: ReadHorizon) -> Option<DeadRun> {
        self.steps += 1;
        if self.steps < LOOKUP_INTERVAL && !self.has_keys() {
            return None;
        }
        self.include(key, &[key, &[0]]);
        if self.steps == RECORDED_MAX {
            self.record(relied_on);
        }

        if !self.steps.is_multiple_of(LOOKUP_INTERVAL) {
            return None;
        }
        let run = self.memtable.dead_runs()?.around(key, self.horizon, self.older_seqno)?;
        self.include(&run.keys.start, &[&run.keys.end]);
        Some(run)
    }

    fn end(&mut self, relied_on: ReadHorizon) {
        if self.steps >= RECORDED_MIN {
            self.record(relied_on);
        }
        self.steps = 0;
        self.keys.start.clear();
        self.keys.end.clear();
    }

    /// Extends the streak's key range to cover `start..end`. The key `end` is given in parts, to be
    /// concatenated.
    fn include(&mut self, start: &[u8], end: &[&[u8]]) {
        if !self.has_keys() || start < self.keys.start.as_slice() {
            start.clone_into(&mut self.keys.start);
        }
        if end[0] >= self.keys.end.as_slice() {
            self.keys.end.clear();
            for part in end {
                self.keys.end.extend_from_slice(part);
            }
        }
    }

    #[cold]
    fn record(&mut self, relied_on: ReadHorizon) {
        self.steps = 0;
        // A range tombstone in a newer memtable says nothing about this one, and may never commit.
        if relied_on.seqno > self.horizon.seqno {
            return;
        }
        let Some(runs) = self.memtable.dead_runs() else { return };
        let since = ReadHorizon { seqno: relied_on.seqno.max(self.older_seqno), ..relied_on };
        runs.record(&self.memtable, DeadRun { keys: self.keys.clone(), since }, self.older_seqno);
    }
}

#[cfg(test)]
pub(super) mod tests;
