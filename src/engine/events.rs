//! Events of an open store, reported as they happen to a listener and to `tracing`.

use std::fmt;
use std::sync::Arc;

use super::compaction::{Action, Cause};
use crate::format::batch::WriteBatch;
use crate::types::{FileNumber, Level, SeqNo};

/// Something that happened in an open store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A store was opened for writing.
    Opened {
        /// Whether the last writer closed the store cleanly, so that no recovery was needed.
        clean: bool,
        /// Number of WALs read.
        logs: u64,
        /// WAL bytes replayed into the memtable.
        replayed_bytes: u64,
        /// Number of unsynced tails that were dropped.
        dropped_tails: u64,
        /// The network file system that holds the store, if any.
        network: Option<&'static str>,
    },
    /// A batch was written to the WAL but not yet synced. Reported only if
    /// [`Listener::wants_writes`] returns `true`.
    Logged {
        /// The WAL's file number.
        log: FileNumber,
        /// The record's offset in the WAL.
        offset: u64,
        /// The record's size in bytes.
        size: u64,
        /// The sequence number of the batch's first operation.
        first: SeqNo,
        /// Number of operations in the batch.
        operations: u64,
        /// The first few operations, with their values truncated.
        excerpt: WriteBatch,
    },
    /// The WAL was synced, so everything up to this point is durable.
    Synced {
        /// The WAL's file number.
        log: FileNumber,
        /// The offset up to which the WAL was synced.
        upto: u64,
        /// The last sequence number that the sync covers.
        seqno: SeqNo,
        /// Microseconds the sync took.
        us: u64,
    },
    /// The memtable became immutable and a new WAL was started, because the memtable was full or a
    /// flush was requested.
    Rotated {
        /// The new WAL's file number.
        log: FileNumber,
        /// Size in bytes of the memtable that became immutable.
        memtable_bytes: u64,
    },
    /// A flush begins.
    FlushBegun {
        /// The job's id.
        job: u64,
        /// Number of entries in the memtable.
        entries: u64,
    },
    /// A flush has written several SSTables, to separate keys that arrive in ascending order.
    /// [`Event::FlushEnded`] follows, and names only the largest of them.
    FlushSplit {
        /// The job's id.
        job: u64,
        /// The SSTables, in key order.
        tables: Vec<FileNumber>,
    },
    /// A flush has finished, and its SSTable is in the tree.
    FlushEnded {
        /// The job's id.
        job: u64,
        /// The SSTable and its size in bytes, or `None` if the memtable was empty.
        table: Option<(FileNumber, u64)>,
        /// Duration of the flush, in microseconds.
        us: u64,
    },
    /// A compaction begins.
    CompactionBegun {
        /// The job's id.
        job: u64,
        /// Why the compaction is due.
        cause: Cause,
        /// What the compaction does with its inputs.
        action: Action,
        /// The input SSTables.
        inputs: Vec<FileNumber>,
        /// Total size of the input SSTables, in bytes.
        bytes: u64,
        /// The output level.
        output: Level,
    },
    /// Progress of a compaction, reported after every 256 KiB read.
    Merging {
        /// The job's id.
        job: u64,
        /// The current key.
        key: Vec<u8>,
        /// Values dropped so far, because they were overwritten or deleted, or had expired.
        dropped_shadowed: u64,
        /// Tombstones dropped so far, because they had nothing left to hide.
        dropped_tombstones: u64,
    },
    /// A compaction has finished, and the tree has changed accordingly.
    CompactionEnded {
        /// The job's id.
        job: u64,
        /// The input SSTables, which were removed or moved.
        inputs: Vec<FileNumber>,
        /// The SSTables added to the output level.
        tables: Vec<FileNumber>,
        /// The output level.
        output: Level,
        /// Bytes written.
        bytes: u64,
        /// Values dropped, for any reason.
        dropped_shadowed: u64,
        /// Tombstones dropped, because they had nothing left to hide.
        dropped_tombstones: u64,
        /// Duration of the compaction, in microseconds.
        us: u64,
    },
    /// SSTables were ingested.
    Ingested {
        /// The job's id.
        job: u64,
        /// Number of SSTables.
        tables: u64,
        /// Total size of the SSTables, in bytes.
        bytes: u64,
        /// The sequence number of all ingested entries.
        seqno: SeqNo,
        /// Microseconds from the start of the ingest to its end.
        us: u64,
    },
    /// A background job failed. The next write returns the error.
    JobFailed {
        /// The error message.
        error: String,
    },
    /// Write throttling started or stopped.
    Slowed {
        /// Whether writers are throttled from now on.
        slowed: bool,
    },
    /// A writer had to wait for a flush, because the maximum number of memtables was reached.
    Stopped {
        /// Duration of the stall, in microseconds.
        us: u64,
    },
}

/// Receives every [`Event`].
///
/// A listener is called on the thread where the event happens, possibly with locks held. It must be
/// fast and must not call the store.
pub trait Listener: Send + Sync + fmt::Debug {
    /// Called for each event.
    fn event(&self, event: &Event);

    /// Returns whether to report the next write as [`Event::Logged`]. Reporting a write copies part
    /// of it.
    fn wants_writes(&self) -> bool {
        false
    }
}

/// Reports events to `tracing` and to the listener, if there is one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Events {
    pub(crate) listener: Option<Arc<dyn Listener>>,
}

impl Events {
    pub(crate) fn report(&self, event: &Event) {
        trace(event);
        if let Some(listener) = &self.listener {
            listener.event(event);
        }
    }

    /// Whether the listener wants the next write reported.
    #[inline]
    pub(crate) fn wants_writes(&self) -> bool {
        self.listener.as_ref().is_some_and(|listener| listener.wants_writes())
    }
}

/// Reports the event to `tracing`, under the target `beachdb`.
fn trace(event: &Event) {
    const TARGET: &str = "beachdb";
    match event {
        Event::Opened { network: Some(network), .. } => {
            tracing::warn!(target: TARGET, network, "the store is on a network file system");
        }
        Event::JobFailed { error } => {
            tracing::warn!(target: TARGET, %error, "a background job failed");
        }
        Event::Stopped { us } => {
            tracing::warn!(target: TARGET, us, "write stall: a writer waited for a flush");
        }
        Event::Opened { clean, replayed_bytes, dropped_tails, .. } => {
            tracing::info!(target: TARGET, clean, replayed_bytes, dropped_tails, "opened the store");
        }
        Event::Slowed { slowed } => {
            tracing::info!(target: TARGET, slowed, "write throttling changed")
        }
        Event::Logged { .. } | Event::Synced { .. } | Event::Merging { .. } => {}
        other => tracing::debug!(target: TARGET, event = ?other),
    }
}
