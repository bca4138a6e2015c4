//! Decides which WALs of a store are replayed. This pure logic is shared by opening a store,
//! `check`, `repair` and `find`.
//!
//! A WAL may be incomplete only if no later WAL contains a promise, because a promise also covers
//! all earlier WALs. The WALs after an incomplete one were then never synced, and are ignored.

/// Describes how a WAL ends.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogEnding {
    /// The WAL's end offset, if recovery has recorded it in the manifest.
    pub(crate) recorded_end: Option<u64>,
    /// The offset after the last frame before the first bad region.
    pub(crate) valid_end: u64,
    /// Whether that last frame marks the end of the WAL.
    pub(crate) is_ended: bool,
    /// Whether the WAL has a bad region.
    pub(crate) is_broken: bool,
    /// The largest promise in any of the WAL's frames.
    pub(crate) promised: u64,
}

/// Whether the next WAL may continue a WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogContinuity {
    /// The WAL is complete, and the next WAL continues it.
    Complete,
    /// This is the last WAL to replay, up to its valid end.
    Last,
    /// The WAL is incomplete, although the WAL at this index promises that it was fully synced.
    /// This is corruption.
    Contradicted(usize),
}

impl LogEnding {
    /// Whether the WAL still has every record that was written to it, so that the next WAL may
    /// continue it.
    pub(crate) fn is_complete(&self) -> bool {
        !self.is_broken && self.recorded_end.map_or(self.is_ended, |end| self.valid_end == end)
    }
}

/// Classifies the WAL at `index`. `logs` must be ordered oldest first.
pub(crate) fn continuity(logs: &[LogEnding], index: usize) -> LogContinuity {
    if logs[index].is_complete() {
        return LogContinuity::Complete;
    }
    // Rule 4: a WAL must be complete once a later WAL promises that it was synced.
    let next = (index + 1..logs.len()).find(|next| logs[*next].promised > 0);
    next.map_or(LogContinuity::Last, LogContinuity::Contradicted)
}
