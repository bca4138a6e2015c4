//! Keeps the values that a range delete has deleted for ten minutes, so that it can be undone.
//!
//! Flushes and compactions treat the state just before the delete, its *undo point*, like a snapshot.
//! Until its flush, the memtable has that point, and a replay of the WAL restores it. Afterwards each
//! job records the remaining points in its manifest edit, for the next process and for `rewind`.
//!
//! Invariant: a saved point that has ended never returns to this handle. Every point in a job's edit
//! was therefore kept by that job, or is newer than everything that the job read.

use super::horizon::ReaderHorizon;
use super::reader::StoreReader;
use crate::engine::memtable::{Memtable, UNDO_POINTS_MAX};
use crate::format::edit::{UndoHint, UndoPoint};
use crate::runtime::probe::Probe;
use crate::types::SeqNo;

/// How long a range delete can be undone, in milliseconds.
const UNDO_MS: u64 = 600_000;

/// The undo points of a writing handle, apart from those in its memtables.
#[derive(Debug, Default)]
pub(crate) struct UndoPoints {
    /// The points of the flushed range deletes, oldest first.
    saved: Vec<UndoPoint>,
    /// All points before this sequence number have ended.
    ended_before: SeqNo,
}

impl StoreReader {
    /// Continues with the points that the manifest records.
    pub(crate) fn restore_undo_points(&self, hint: &UndoHint) {
        let flushed = self.superversion.load().version.last_seqno;
        let points = hint.points.iter().filter(|point| point.seqno < flushed);
        self.undo.lock().saved = points.copied().collect();
    }

    /// Takes over the points of a memtable whose flush begins.
    pub(crate) fn save_undo_points(&self, memtable: &Memtable) {
        let size = memtable.raw_key_bytes() + memtable.raw_value_bytes();
        let user_bytes = self.flushed_user_bytes().saturating_add(size);
        let mut undo = self.undo.lock();
        let ended_before = undo.ended_before;
        undo.saved.retain(|point| point.seqno >= ended_before);
        add_points(&mut undo.saved, memtable, user_bytes);
    }

    /// Ends the undo of all range deletes so far.
    pub(crate) fn end_undo(&self) {
        let mut undo = self.undo.lock();
        undo.ended_before = undo.ended_before.max(self.visible_seqno());
    }

    /// Returns the sequence numbers of the points that jobs must keep now, in ascending order.
    pub(super) fn undo_seqnos(&self) -> Vec<SeqNo> {
        self.current_points(&mut self.undo.lock()).iter().map(|point| point.seqno).collect()
    }

    /// Returns the readers that would remain if the undo of all range deletes ended.
    pub(crate) fn horizon_without_undo(&self) -> ReaderHorizon {
        self.snapshots.horizon(&[], || self.now_ms())
    }

    /// Returns the milliseconds until the last undo ends, if a delete can be undone.
    pub(crate) fn undo_left_ms(&self) -> Option<u64> {
        let newest = *self.current_points(&mut self.undo.lock()).last()?;
        Some((newest.time_ms + UNDO_MS).saturating_sub(self.files.runtime.now_ms()))
    }

    /// Returns the hint for the edit of a compaction, or of the flush of this memtable.
    pub(crate) fn undo_hint(&self, flushed: Option<&Memtable>) -> UndoHint {
        let mut undo = self.undo.lock();
        let mut points = self.current_points(&mut undo);
        points.retain(|point| undo.saved.contains(point));
        if !points.is_empty() {
            Probe::KeptUndoPoint.hit();
        }
        // Within a memtable, a later range tombstone may have replaced the first one.
        let first = flushed.and_then(|memtable| memtable.range_deletes.lock().first);
        UndoHint { points, exact_upto: first.unwrap_or(SeqNo::MAX) }
    }

    /// Returns the times from which the range deletes may free their space.
    pub(crate) fn undo_ends_ms(&self) -> Vec<u64> {
        let points = self.all_points(&self.undo.lock());
        let end_ms = |point: &UndoPoint| match self.options.retained_size() {
            0 => point.time_ms.min(self.files.runtime.now_ms()),
            _ => point.time_ms.saturating_add(UNDO_MS),
        };
        points.iter().map(end_ms).collect()
    }

    /// Returns how many more bytes of writes the oldest point is sure to survive.
    #[cfg(feature = "cli")]
    pub(crate) fn undo_room(&self) -> Option<u64> {
        let oldest = *self.current_points(&mut self.undo.lock()).first()?;
        let mut written = self.flushed_user_bytes();
        for memtable in self.superversion.load().memtables() {
            written += memtable.raw_key_bytes() + memtable.raw_value_bytes();
        }
        let written_since = written.saturating_sub(oldest.user_bytes);
        Some(self.options.retained_size().saturating_sub(written_since))
    }

    fn all_points(&self, undo: &UndoPoints) -> Vec<UndoPoint> {
        let superversion = self.superversion.load();
        let mut points = undo.saved.clone();
        for immutable in superversion.immutables.iter().rev() {
            add_points(&mut points, &immutable.memtable, u64::MAX);
        }
        add_points(&mut points, &superversion.memtable, u64::MAX);
        points
    }

    /// Ends the points whose time is up, or after which too much was written. Returns the others.
    fn current_points(&self, undo: &mut UndoPoints) -> Vec<UndoPoint> {
        let mut points = self.all_points(undo);
        if points.is_empty() {
            return points;
        }

        let now_ms = self.files.runtime.now_ms();
        let flushed = self.flushed_user_bytes();
        for (later_count, point) in points.iter().rev().enumerate() {
            // A clock that was set back must not keep the data for ever.
            let has_ended = now_ms.abs_diff(point.time_ms) >= UNDO_MS
                || flushed.saturating_sub(point.user_bytes) >= self.options.retained_size()
                || later_count >= UNDO_POINTS_MAX;
            if has_ended {
                undo.ended_before = undo.ended_before.max(point.seqno.plus(1));
            }
        }
        points.retain(|point| point.seqno >= undo.ended_before);
        points
    }

    fn flushed_user_bytes(&self) -> u64 {
        self.files.manifest_totals.lock().lifetime.user_bytes
    }
}

/// Appends those points of a memtable that `points` does not have yet.
fn add_points(points: &mut Vec<UndoPoint>, memtable: &Memtable, user_bytes: u64) {
    for &seqno in &memtable.range_deletes.lock().latest {
        if points.last().is_none_or(|last| last.seqno < seqno)
            && let Some(period) = memtable.times.lock().period_of(seqno.plus(1))
        {
            points.push(UndoPoint { seqno, time_ms: period.to_ms, user_bytes });
        }
    }
}
