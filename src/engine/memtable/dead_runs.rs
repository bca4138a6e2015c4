//! Remembers runs of deleted keys, so that scans can jump over them.
//!
//! A queue repeatedly deletes its first key, so each scan for the next key would step over all
//! earlier tombstones. A cursor that has stepped over many tombstones therefore records their key
//! range here as a *dead run*. Neither this memtable nor any older data has a live key in a dead
//! run. The runs are dropped with the memtable. After the flush, compaction removes the tombstones
//! themselves.
//!
//! The writer inserts a value and then splits the run around its key, before the value becomes
//! visible. A cursor that records a run checks the memtable's entries while it holds the lock.
//! Every concurrent put is therefore detected by either the writer or the cursor.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::Arc;

use parking_lot::RwLock;

use super::Memtable;
use crate::format::key::Trailer;
use crate::types::SeqNo;

/// The maximum number of runs. A limit is needed because their memory does not count towards the
/// memtable's size.
const RUNS_MAX: usize = 1024;

/// The dead runs (ranges of deleted keys) of one memtable.
pub(crate) struct DeadRuns {
    /// No older memtable or SSTable has a sequence number above this one. Reads at a lower sequence
    /// number neither use nor record dead runs.
    pub(crate) first_seqno: SeqNo,
    /// The runs, indexed by their first key. They do not overlap.
    runs: RwLock<Runs>,
}

#[derive(Default)]
struct Runs(BTreeMap<Vec<u8>, Run>);

struct Run {
    /// The first key after the run.
    end: Vec<u8>,
    /// The run is valid for reads at or after this sequence number.
    since: SeqNo,
}

impl DeadRuns {
    pub(super) fn new(first_seqno: SeqNo) -> DeadRuns {
        DeadRuns { first_seqno, runs: RwLock::default() }
    }

    /// Returns the range of deleted keys that contains `key`, if a read at `seqno` may skip that
    /// range.
    pub(crate) fn around(&self, key: &[u8], seqno: SeqNo) -> Option<Range<Vec<u8>>> {
        let runs = self.runs.read();
        let (start, run) = runs.around(key).filter(|(_, run)| run.since <= seqno)?;
        Some(start.clone()..run.end.clone())
    }

    /// Splits the run of deleted keys that contains `key`, so that scans no longer skip the key.
    /// Called after a value has been inserted for `key`.
    pub(super) fn revive(&self, key: &[u8]) {
        if self.runs.read().around(key).is_some() {
            self.runs.write().split(key);
        }
    }

    /// Records that a cursor has found only deleted keys in a range. `memtable` is the one that these runs belong to.
    pub(crate) fn record(&self, memtable: &Arc<Memtable>, keys: Range<Vec<u8>>) {
        let mut runs = self.runs.write();
        let first = runs.0.range::<[u8], _>(up_to(&keys.start)).next_back();
        let start =
            first.filter(|(_, run)| run.end >= keys.start).map_or(&keys.start, |it| it.0).clone();
        let touched = runs.0.extract_if(start.clone()..=keys.end.clone(), |_, _| true);
        let touched: Vec<(Vec<u8>, Run)> = touched.collect();
        // Check the gaps between the known runs for puts that the cursor did not see. The writer
        // already keeps the known runs up to date.
        let (mut joined, mut live) =
            (Run { end: start.clone(), since: self.first_seqno }, Vec::new());
        let after_all = (keys.end.clone(), Run { end: keys.end, since: self.first_seqno });
        for (next_start, next) in touched.into_iter().chain([after_all]) {
            let newest = find_live(memtable, &joined.end, &next_start, &mut live);
            joined = Run {
                end: joined.end.max(next.end),
                since: joined.since.max(next.since).max(newest),
            };
        }
        runs.insert(start, joined);
        live.iter().for_each(|key| runs.split(key));
    }
}

impl Runs {
    fn around(&self, key: &[u8]) -> Option<(&Vec<u8>, &Run)> {
        self.0.range::<[u8], _>(up_to(key)).next_back().filter(|(_, run)| key < run.end.as_slice())
    }

    fn split(&mut self, key: &[u8]) {
        let start = self.around(key).map(|(start, _)| start.clone());
        let Some((start, run)) = start.and_then(|start| self.0.remove_entry(&start)) else {
            return;
        };
        self.insert(start, Run { end: key.to_vec(), since: run.since });
        self.insert([key, &[0]].concat(), run);
    }

    fn insert(&mut self, start: Vec<u8>, run: Run) {
        if self.0.len() >= RUNS_MAX {
            // The limit is reached, so forget all runs. Later scans record the runs that they need
            // again.
            self.0.clear();
        }
        if start < run.end {
            self.0.insert(start, run);
        }
    }
}

fn up_to(key: &[u8]) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (Bound::Unbounded, Bound::Included(key))
}

/// Adds to `live` the keys in `from..to` whose newest version is a value. Returns the highest sequence number in that range.
fn find_live(memtable: &Arc<Memtable>, from: &[u8], to: &[u8], live: &mut Vec<Vec<u8>>) -> SeqNo {
    let (mut entries, mut key, mut newest) = (memtable.iter(), Vec::new(), SeqNo::ZERO);
    entries.seek(from, Trailer::FIRST);
    while entries.valid() && entries.key().0 < to {
        let (user, trailer) = entries.key();
        key.clear();
        key.extend_from_slice(user);
        newest = newest.max(trailer.seqno());
        if !trailer.is_tombstone() {
            live.push(key.clone());
        }
        // Skip the older versions with one seek. Appending a zero byte gives the next possible key.
        key.push(0);
        entries.seek(&key, Trailer::FIRST);
    }
    newest
}
