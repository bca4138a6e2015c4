//! Counts what a flush or a compaction has done with the entries that no new read returns.

use std::ops::AddAssign;

use serde::{Deserialize, Serialize};

use crate::format::key::Trailer;

/// The entries that flushes or compactions have dropped. Each entry counts under one reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DroppedEntries {
    /// Values whose next newer version is a value, and that no range tombstone deletes.
    pub overwritten: u64,
    /// Values whose next newer version is a tombstone, or that a range tombstone deletes.
    pub deleted: u64,
    /// Values that had expired, and that no newer write hides.
    pub expired: u64,
    /// Values that the FIFO strategy gave up, to stay within its size limit.
    pub evicted: u64,
    /// Tombstones that had nothing left to hide.
    pub tombstones: u64,
}

impl DroppedEntries {
    /// Returns the number of entries that are not tombstones.
    pub(crate) fn values(&self) -> u64 {
        self.overwritten + self.deleted + self.expired + self.evicted
    }

    /// Counts a version that a newer write hides.
    #[inline]
    pub(crate) fn count_hidden(&mut self, version: Trailer, by_delete: bool) {
        if version.is_tombstone() {
            self.tombstones += 1;
        } else if by_delete {
            self.deleted += 1;
        } else {
            self.overwritten += 1;
        }
    }
}

impl AddAssign for DroppedEntries {
    fn add_assign(&mut self, more: DroppedEntries) {
        self.overwritten += more.overwritten;
        self.deleted += more.deleted;
        self.expired += more.expired;
        self.evicted += more.evicted;
        self.tombstones += more.tombstones;
    }
}

/// The entries that a merge had to keep, although no new read returns them. Each entry counts under
/// one reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeptEntries {
    /// Tombstones whose keys may have older versions in SSTables outside the merge.
    pub for_older_versions: u64,
    /// Entries that a snapshot or a running read needs.
    pub for_snapshots: u64,
    /// Entries that the undo of a recent range delete needs.
    pub for_undo: u64,
    /// Range tombstones whose ranges reach older entries in other SSTables.
    pub for_other_tables: u64,
}

/// The reason for which a merge keeps a version that no new read returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeptFor {
    OlderVersions,
    Snapshot,
    Undo,
    OtherTables,
}

impl KeptEntries {
    pub(super) fn count(&mut self, reason: KeptFor) {
        match reason {
            KeptFor::OlderVersions => self.for_older_versions += 1,
            KeptFor::Snapshot => self.for_snapshots += 1,
            KeptFor::Undo => self.for_undo += 1,
            KeptFor::OtherTables => self.for_other_tables += 1,
        }
    }
}

/// The counts of one flush or compaction, or their sums.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EntryCounts {
    pub(crate) dropped: DroppedEntries,
    /// Expired values that were written as tombstones, because they must keep hiding older versions.
    pub(crate) expired_to_tombstones: u64,
}

impl AddAssign for EntryCounts {
    fn add_assign(&mut self, more: EntryCounts) {
        self.dropped += more.dropped;
        self.expired_to_tombstones += more.expired_to_tombstones;
    }
}
