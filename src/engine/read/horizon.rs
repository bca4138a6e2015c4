//! The readers that a flush or compaction must respect when it drops a version of a key.

use super::clock::ReadPoint;
use crate::format::attributes::Attributes;
use crate::format::key::Trailer;
use crate::types::{SeqNo, ValueKind};

/// The snapshots and running reads of a store at one moment, and the earliest time that a later
/// read can have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReaderHorizon {
    /// The pinned read points, ascending.
    readers: Vec<ReadPoint>,
    /// For each reader, the earliest time of that reader and of all that follow it.
    earliest_ms: Vec<u64>,
    /// The readers that stand for the undo of a range delete, ascending.
    undo: Vec<SeqNo>,
    now_ms: u64,
}

impl ReaderHorizon {
    /// Creates the horizon of `readers`, which must be in ascending order.
    pub(crate) fn new(readers: Vec<ReadPoint>, now_ms: u64) -> ReaderHorizon {
        let mut earliest_ms: Vec<u64> = readers.iter().map(|reader| reader.now_ms).collect();
        for index in (1..earliest_ms.len()).rev() {
            earliest_ms[index - 1] = earliest_ms[index - 1].min(earliest_ms[index]);
        }
        ReaderHorizon { readers, earliest_ms, undo: Vec::new(), now_ms }
    }

    /// Marks the readers at these sequence numbers as undo points.
    pub(crate) fn with_undo(self, undo: &[SeqNo]) -> ReaderHorizon {
        ReaderHorizon { undo: undo.to_vec(), ..self }
    }

    /// Whether the oldest reader that sees the version at `seqno` is an undo point.
    pub(crate) fn is_seen_first_by_undo(&self, seqno: SeqNo) -> bool {
        let first_reader = self.readers.get(self.first_to_see(seqno));
        first_reader.is_some_and(|reader| self.undo.contains(&reader.seqno))
    }

    /// Values that expired by this time are absent for all future reads, even after a crash.
    pub(crate) fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// Returns the same readers at a time that is no later than `now_ms`.
    pub(crate) fn no_later_than(&self, now_ms: u64) -> ReaderHorizon {
        ReaderHorizon { now_ms: self.now_ms.min(now_ms), ..self.clone() }
    }

    /// Returns the time by which the version at `seqno` must have expired to be absent for every
    /// reader. A reader that is older than the version does not matter, because it cannot see it.
    #[inline]
    pub(crate) fn expired_by(&self, seqno: SeqNo) -> u64 {
        match self.earliest_ms.get(self.first_to_see(seqno)) {
            Some(earliest_ms) => self.now_ms.min(*earliest_ms),
            None => self.now_ms,
        }
    }

    /// Whether an entry is a value that has expired for every reader.
    #[inline]
    pub(crate) fn is_expired(&self, trailer: Trailer, value: &[u8]) -> bool {
        has_expired_by(trailer, value, || self.expired_by(trailer.seqno()))
    }

    /// Whether an entry is a value that has expired for new reads. A snapshot may still see it.
    #[inline]
    pub(crate) fn is_expired_now(&self, trailer: Trailer, value: &[u8]) -> bool {
        has_expired_by(trailer, value, || self.now_ms)
    }

    /// Whether a write at `newer` hides the version at `seqno` from every reader.
    pub(crate) fn is_hidden_by(&self, seqno: SeqNo, newer: SeqNo) -> bool {
        let first_reader = self.readers.get(self.first_to_see(seqno));
        newer > seqno && first_reader.is_none_or(|reader| reader.seqno >= newer)
    }

    /// The sequence numbers of the readers, ascending and without duplicates.
    pub(crate) fn seqnos(&self) -> Vec<SeqNo> {
        let mut seqnos: Vec<SeqNo> = self.readers.iter().map(|reader| reader.seqno).collect();
        seqnos.dedup();
        seqnos
    }

    /// Returns the index of the first reader that is new enough to see the version at `seqno`.
    fn first_to_see(&self, seqno: SeqNo) -> usize {
        self.readers.partition_point(|reader| reader.seqno < seqno)
    }
}

#[inline]
fn has_expired_by(trailer: Trailer, value: &[u8], time_ms: impl FnOnce() -> u64) -> bool {
    if trailer.kind() != Some(ValueKind::PutWith) {
        return false;
    }
    let (attributes, _) = Attributes::of(ValueKind::PutWith, value);
    attributes.is_expired(time_ms())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_readers_that_see_a_version_delay_its_expiry() {
        let reader = |seqno, now_ms| ReadPoint { seqno: SeqNo(seqno), now_ms };
        let horizon = ReaderHorizon::new(vec![reader(3, 10), reader(5, 40), reader(8, 30)], 100);

        let expired_by = [3, 4, 8, 9].map(|seqno| horizon.expired_by(SeqNo(seqno)));
        assert_eq!(expired_by, [10, 30, 30, 100]);
        assert!(horizon.is_hidden_by(SeqNo(6), SeqNo(8)));
        assert!(!horizon.is_hidden_by(SeqNo(5), SeqNo(6)));
        assert!(!horizon.is_hidden_by(SeqNo(9), SeqNo(9)));
    }
}
