//! Remembers runs of deleted and expired keys, so that scans can jump over them.
//!
//! A queue repeatedly deletes its first key, so each scan for the next key would step over all
//! earlier tombstones. A cursor that has stepped over many dead keys therefore records their key
//! range here as a *dead run*. The runs are dropped with the memtable. After the flush, compaction
//! removes the tombstones themselves.
//!
//! Invariants:
//! - Neither this memtable nor any older data has a live key in a dead run, for any read that has
//!   reached the run's [`ReadHorizon`]. No other read uses the run.
//! - The writer inserts a value and then splits the run around its key, before the value becomes
//!   visible. A cursor that records a run checks the memtable's entries while it holds the lock.
//!   Every concurrent put is therefore detected by either the writer or the cursor.
//! - An ingest can add keys below the memtable. Reads that see those keys use no earlier run.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::Arc;

use parking_lot::RwLock;

use super::Memtable;
use crate::format::attributes::Attributes;
use crate::format::key::{Trailer, key_successor};
use crate::runtime::probe::Probe;
use crate::types::SeqNo;

/// The maximum memory for the runs of one memtable, in bytes. A limit is needed because this memory
/// does not count towards the memtable's size.
const RUNS_SIZE_MAX: usize = 2 << 20;

/// The memory that a run uses besides its keys, in bytes.
const RUN_SIZE: usize = 128;

/// How far a read has advanced in each of the three things that can make a key dead.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReadHorizon {
    /// Deletes up to this sequence number are visible.
    pub(crate) seqno: SeqNo,
    /// Values that expire by this time are absent.
    pub(crate) now_ms: u64,
    /// The generation of the version that is read. A compaction can remove values that an iterator
    /// over an earlier version still sees.
    pub(crate) generation: u64,
}

impl ReadHorizon {
    fn has_reached(self, other: ReadHorizon) -> bool {
        self.seqno >= other.seqno
            && self.now_ms >= other.now_ms
            && self.generation >= other.generation
    }

    fn max(self, other: ReadHorizon) -> ReadHorizon {
        ReadHorizon {
            seqno: self.seqno.max(other.seqno),
            now_ms: self.now_ms.max(other.now_ms),
            generation: self.generation.max(other.generation),
        }
    }
}

/// A range without live keys.
pub(crate) struct DeadRun {
    pub(crate) keys: Range<Vec<u8>>,
    /// The range is dead for the reads that have reached this horizon.
    pub(crate) since: ReadHorizon,
}

/// The dead runs of one memtable.
#[derive(Default)]
pub(crate) struct DeadRuns(RwLock<Runs>);

#[derive(Default)]
struct Runs {
    /// The runs, indexed by their first key. They do not overlap.
    by_start: BTreeMap<Vec<u8>, RunEnd>,
    /// The memory that the runs use, in bytes.
    size: usize,
    /// The last sequence number of the data below the memtable, when the runs were recorded.
    older_seqno: SeqNo,
}

struct RunEnd {
    /// The first key after the run.
    end: Vec<u8>,
    since: ReadHorizon,
}

impl DeadRuns {
    /// Returns the run that contains `key`, if a read at `horizon` may skip it. `older_seqno` is the
    /// last sequence number of the data that the read finds below the memtable.
    pub(crate) fn around(
        &self,
        key: &[u8],
        horizon: ReadHorizon,
        older_seqno: SeqNo,
    ) -> Option<DeadRun> {
        let runs = self.0.read();
        let (start, run) = runs.around(key)?;
        if older_seqno > runs.older_seqno || !horizon.has_reached(run.since) {
            Probe::RefusedRun.hit();
            return None;
        }
        Some(DeadRun { keys: start.clone()..run.end.clone(), since: run.since })
    }

    /// Splits the run that contains `key`, so that scans no longer skip the key. Called after a
    /// value has been inserted for `key`.
    pub(super) fn revive(&self, key: &[u8]) {
        if self.0.read().around(key).is_some() {
            self.0.write().split(key);
        }
    }

    /// Records a run that a cursor has found. `memtable` is the one that these runs belong to, and
    /// `older_seqno` is as for [`DeadRuns::around`].
    pub(crate) fn record(&self, memtable: &Arc<Memtable>, run: DeadRun, older_seqno: SeqNo) {
        let DeadRun { keys, since } = run;
        let mut runs = self.0.write();
        if older_seqno < runs.older_seqno {
            return;
        }
        if older_seqno > runs.older_seqno {
            *runs = Runs { older_seqno, ..Runs::default() };
        }

        // Take out the known runs that overlap or touch the new one. They are joined with it.
        let start = match runs.by_start.range::<[u8], _>(up_to(&keys.start)).next_back() {
            Some((start, before)) if before.end >= keys.start => start.clone(),
            _ => keys.start.clone(),
        };
        let touched = runs.by_start.extract_if(start.clone()..=keys.end.clone(), |_, _| true);
        let touched: Vec<(Vec<u8>, RunEnd)> = touched.collect();
        runs.size -= touched.iter().map(|(start, run)| run.size(start)).sum::<usize>();

        // Check the gaps between the known runs for puts that the cursor did not see. The writer
        // already keeps the known runs up to date.
        let mut joined = RunEnd { end: start.clone(), since };
        let mut live = Vec::new();
        let after_all = (keys.end.clone(), RunEnd { end: keys.end, since });
        for (next_start, next) in touched.into_iter().chain([after_all]) {
            let seqno = find_live(memtable, &joined.end..&next_start, since, &mut live);
            joined = RunEnd {
                end: joined.end.max(next.end),
                since: joined.since.max(next.since).max(ReadHorizon { seqno, ..since }),
            };
        }

        runs.insert(start, joined);
        for key in &live {
            runs.split(key);
        }
    }
}

impl RunEnd {
    fn size(&self, start: &[u8]) -> usize {
        RUN_SIZE + start.len() + self.end.len()
    }
}

impl Runs {
    fn around(&self, key: &[u8]) -> Option<(&Vec<u8>, &RunEnd)> {
        let before = self.by_start.range::<[u8], _>(up_to(key)).next_back();
        before.filter(|(_, run)| key < run.end.as_slice())
    }

    fn split(&mut self, key: &[u8]) {
        let Some((start, _)) = self.around(key) else { return };
        let start = start.clone();
        let Some(run) = self.by_start.remove(&start) else { return };
        self.size -= run.size(&start);
        self.insert(start, RunEnd { end: key.to_vec(), since: run.since });
        self.insert(key_successor(key), run);
    }

    fn insert(&mut self, start: Vec<u8>, run: RunEnd) {
        if start >= run.end {
            return;
        }
        if self.size >= RUNS_SIZE_MAX {
            self.forget_half();
        }
        self.size += run.size(&start);
        self.by_start.insert(start, run);
    }

    /// Forgets every second run. Later scans record the runs that they need again.
    fn forget_half(&mut self) {
        let mut is_kept = true;
        self.by_start.retain(|_, _| {
            is_kept = !is_kept;
            is_kept
        });
        self.size = self.by_start.iter().map(|(start, run)| run.size(start)).sum();
    }
}

fn up_to(key: &[u8]) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (Bound::Unbounded, Bound::Included(key))
}

/// Adds to `live` the keys in a range whose newest version is a value that is neither expired nor
/// in a deleted range at `horizon`. Returns the highest sequence number in that range.
fn find_live(
    memtable: &Arc<Memtable>,
    keys: Range<&Vec<u8>>,
    horizon: ReadHorizon,
    live: &mut Vec<Vec<u8>>,
) -> SeqNo {
    let mut entries = memtable.iter();
    let mut key = Vec::new();
    let mut newest = SeqNo::ZERO;

    entries.seek(keys.start, Trailer::FIRST);
    while entries.valid() && entries.key().0 < keys.end.as_slice() {
        let (user, trailer) = entries.key();
        user.clone_into(&mut key);
        newest = newest.max(trailer.seqno());
        let expires_ms =
            trailer.kind().and_then(|kind| Attributes::of(kind, entries.value()).0.expires_ms);
        let is_expired = expires_ms.is_some_and(|it| it <= horizon.now_ms);
        let is_in_deleted_range = memtable.ranges().is_some_and(|ranges| {
            ranges.read().over(user, horizon.seqno).is_some_and(|it| it.seqno > trailer.seqno())
        });
        if !trailer.is_tombstone() && !is_expired && !is_in_deleted_range {
            live.push(key.clone());
        }

        // Skip the older versions with one seek. Appending a zero byte gives the next possible key.
        key.push(0);
        entries.seek(&key, Trailer::FIRST);
    }
    newest
}
