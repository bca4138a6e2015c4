//! Superversions: the memtable, the immutable memtables and the version that a read searches, behind one pointer.

use std::sync::Arc;

use super::version::Version;
use crate::engine::memtable::Memtable;
use crate::format::key::Trailer;
use crate::format::range_tombstone::Covered;
use crate::types::{FileNumber, SeqNo};

/// A memtable that takes no more writes and waits to be flushed.
#[derive(Debug)]
pub(crate) struct Immutable {
    pub(crate) memtable: Arc<Memtable>,
    /// The WALs that contain its writes. They are kept until the memtable is flushed.
    pub(crate) wals: Vec<FileNumber>,
    /// The bytes that were written to the last of those WALs, without its end frame.
    pub(crate) log_size: u64,
    /// The last sequence number in the memtable.
    pub(crate) last_seqno: SeqNo,
    /// Whether this memtable only lies below the uncommitted writes of a transaction. It may then
    /// receive more writes, with the sequence numbers of the uncommitted ones, and reads of this
    /// superversion must ignore its entries after `last_seqno`.
    pub(crate) is_growing: bool,
}

/// A consistent set of memtables and SSTables. It is immutable, and is replaced as a whole.
#[derive(Debug)]
pub(crate) struct SuperVersion {
    pub(crate) memtable: Arc<Memtable>,
    /// Newest first.
    pub(crate) immutables: Vec<Arc<Immutable>>,
    pub(crate) version: Arc<Version>,
    /// On a read-only handle, the sequence number at which it reads. A writable handle reads at the
    /// latest visible sequence number.
    pub(crate) frozen_at: Option<SeqNo>,
}

impl SuperVersion {
    /// Returns a copy of this superversion in which `newer` is the active memtable, for the writes
    /// after `last_seqno`. The previous memtable becomes the newest immutable memtable.
    pub(crate) fn with_memtable(&self, newer: Arc<Memtable>, last_seqno: SeqNo) -> SuperVersion {
        let memtable = Arc::clone(&self.memtable);
        let own =
            Immutable { memtable, wals: Vec::new(), log_size: 0, last_seqno, is_growing: true };
        let immutables = std::iter::once(Arc::new(own)).chain(self.immutables.iter().cloned());
        SuperVersion {
            memtable: newer,
            immutables: immutables.collect(),
            version: Arc::clone(&self.version),
            frozen_at: None,
        }
    }

    /// Finds the newest range tombstone that covers `key` and is visible at `seqno`. Returns the
    /// result of calling `make` on it.
    #[inline]
    pub(crate) fn covering_tombstone<T>(
        &self,
        key: &[u8],
        seqno: SeqNo,
        make: impl Fn(Covered<'_>) -> T,
    ) -> Option<T> {
        for (memtable, seqno) in self.memtables_at(seqno) {
            let Some(ranges) = memtable.ranges() else { continue };
            let ranges = ranges.read();
            if let Some(covered) = ranges.over(key, seqno) {
                return Some(make(covered));
            }
        }
        self.version.ranges()?.over(key, seqno).map(make)
    }

    /// Whether a range tombstone that is visible at `seqno` deletes the given version of `key`.
    #[inline]
    pub(crate) fn deletes(&self, key: &[u8], version: Trailer, seqno: SeqNo) -> bool {
        let newest = self.covering_tombstone(key, seqno, |covered| covered.seqno);
        newest.is_some_and(|newest| newest > version.seqno())
    }

    /// Whether there are any range tombstones.
    #[inline]
    pub(crate) fn has_ranges(&self) -> bool {
        self.memtables().any(|memtable| memtable.ranges().is_some())
            || self.version.ranges().is_some()
    }

    /// Whether there are enough tombstones or values with a TTL to slow scans down.
    pub(crate) fn may_have_dead_runs(&self) -> bool {
        self.memtables().any(|it| it.may_have_dead_runs()) || self.version.may_have_dead_runs()
    }

    /// All memtables, newest first, each with the last sequence number that a read at `seqno` sees
    /// in it.
    #[inline]
    pub(crate) fn memtables_at(
        &self,
        seqno: SeqNo,
    ) -> impl Iterator<Item = (&Arc<Memtable>, SeqNo)> {
        let immutables =
            self.immutables.iter().map(move |it| (&it.memtable, seqno.min(it.last_seqno)));
        std::iter::once((&self.memtable, seqno)).chain(immutables)
    }

    /// The last sequence numbers of the memtables below uncommitted writes.
    #[inline]
    pub(crate) fn growing_seqnos(&self) -> impl Iterator<Item = SeqNo> {
        self.immutables.iter().take_while(|it| it.is_growing).map(|it| it.last_seqno)
    }

    /// The last sequence number of the data below the memtable at `depth`. The newest memtable has
    /// depth 0.
    pub(crate) fn seqno_below(&self, depth: usize) -> SeqNo {
        let in_memory = self.immutables.get(depth).map_or(SeqNo::ZERO, |it| it.last_seqno);
        in_memory.max(self.version.last_seqno)
    }

    /// All memtables, newest first.
    pub(crate) fn memtables(&self) -> impl Iterator<Item = &Arc<Memtable>> {
        let immutables = self.immutables.iter().map(|immutable| &immutable.memtable);
        std::iter::once(&self.memtable).chain(immutables)
    }
}
