//! Decides which WALs of a store are replayed. This pure logic is shared by opening a store,
//! `check`, `repair` and `find`.
//!
//! A *promise* is a stored statement that a WAL is synced up to some offset, and implies that all
//! earlier WALs are fully synced. So a WAL may be incomplete only if no later WAL contains a
//! promise. The later WALs were then never synced, and are ignored.

/// Describes how a WAL ends.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WalEnding {
    /// The WAL's end offset, if recovery has recorded it in the manifest.
    pub(crate) recorded_end: Option<u64>,
    /// The offset at which the valid frames end. Frames after the first invalid region are not
    /// included.
    pub(crate) valid_end: u64,
    /// Whether the frame before `valid_end` marks the end of the WAL.
    pub(crate) is_ended: bool,
    /// Whether the WAL has a bad region: bytes that are neither valid frames nor trailing zeros.
    pub(crate) is_broken: bool,
    /// The largest synced offset that any of the WAL's frames records.
    pub(crate) promised: u64,
}

/// Whether replay may continue from a WAL into the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WalContinuity {
    /// The WAL is complete, and the next WAL continues it.
    Complete,
    /// This is the last WAL to replay, up to its valid end.
    Last,
    /// The WAL is incomplete, although the later WAL at this index records that it was fully
    /// synced. This is corruption.
    Contradicted(usize),
}

impl WalEnding {
    /// Whether the WAL still has every record that was written to it, so that the next WAL may
    /// continue it.
    pub(crate) fn is_complete(&self) -> bool {
        !self.is_broken && self.recorded_end.map_or(self.is_ended, |end| self.valid_end == end)
    }
}

/// Classifies the WAL at `index`. `wals` must be ordered oldest first.
pub(crate) fn continuity(wals: &[WalEnding], index: usize) -> WalContinuity {
    if wals[index].is_complete() {
        return WalContinuity::Complete;
    }
    // Rule 4: if a later WAL records any synced data, this WAL was fully synced and must be
    // complete.
    let next = (index + 1..wals.len()).find(|next| wals[*next].promised > 0);
    next.map_or(WalContinuity::Last, WalContinuity::Contradicted)
}
