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
    /// A store was opened for writing; `clean` says whether its last writer had closed it.
    Opened {
        /// Whether no recovery was needed.
        clean: bool,
        /// Number of logs read.
        logs: u64,
        /// Log bytes replayed into the memtable.
        replayed_bytes: u64,
        /// Number of unsynced tails that were dropped.
        dropped_tails: u64,
        /// The network file system that holds the store, if any.
        network: Option<&'static str>,
    },
    /// A batch was written to the log, not yet synced. Only for listeners that [want](Listener::wants_writes) it.
    Logged {
        /// The log.
        log: FileNumber,
        /// The record's offset in the log.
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
    /// The log was synced: everything up to this point is durable.
    Synced {
        /// The log.
        log: FileNumber,
        /// The end of the log at that time.
        upto: u64,
        /// The last sequence number before that.
        seqno: SeqNo,
        /// Microseconds the sync took.
        us: u64,
    },
    /// The memtable was full, or a flush was requested: it became immutable, and a new log was started.
    Rotated {
        /// The new log.
        log: FileNumber,
        /// Size in bytes of the memtable that became immutable.
        memtable_bytes: u64,
    },
    /// A flush begins.
    FlushBegun {
        /// The job.
        job: u64,
        /// Entries of the memtable.
        entries: u64,
    },
    /// A flush has finished, and its table is in the tree.
    FlushEnded {
        /// The job.
        job: u64,
        /// The table and its size in bytes; `None` if the memtable was empty.
        table: Option<(FileNumber, u64)>,
        /// Microseconds it took.
        us: u64,
    },
    /// A compaction begins.
    CompactionBegun {
        /// The job.
        job: u64,
        /// Why it is due.
        cause: Cause,
        /// What it does with the input tables.
        action: Action,
        /// The input tables.
        inputs: Vec<FileNumber>,
        /// Total size of the input tables, in bytes.
        bytes: u64,
        /// The output level.
        output: Level,
    },
    /// Progress of a merge, reported every 256 KiB read.
    Merging {
        /// The job.
        job: u64,
        /// The current key.
        key: Vec<u8>,
        /// Versions dropped so far because a newer one hides them.
        dropped_shadowed: u64,
        /// Tombstones dropped so far because nothing older is left.
        dropped_tombstones: u64,
    },
    /// A compaction has finished, and the tree has changed accordingly.
    CompactionEnded {
        /// The job.
        job: u64,
        /// The input tables, which were removed or moved.
        inputs: Vec<FileNumber>,
        /// The tables added to the output level.
        tables: Vec<FileNumber>,
        /// The output level.
        output: Level,
        /// Bytes written.
        bytes: u64,
        /// Versions dropped because a newer one hides them.
        dropped_shadowed: u64,
        /// Tombstones dropped because nothing older is left.
        dropped_tombstones: u64,
        /// Microseconds it took.
        us: u64,
    },
    /// Tables were ingested.
    Ingested {
        /// The job.
        job: u64,
        /// Number of tables.
        tables: u64,
        /// Their total size in bytes.
        bytes: u64,
        /// The sequence number of everything in them.
        seqno: SeqNo,
        /// Microseconds from the start of the ingest to its end.
        us: u64,
    },
    /// A job failed; the next write reports it.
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
        /// Microseconds it waited.
        us: u64,
    },
}

/// Receives every [`Event`], on the thread where it happens and possibly with locks held: it must
/// be fast and must not call the store.
pub trait Listener: Send + Sync + fmt::Debug {
    /// Called for each event.
    fn event(&self, event: &Event);

    /// Whether to report the next write, which is then copied for it.
    fn wants_writes(&self) -> bool {
        false
    }
}

/// The listener, if any.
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
            tracing::warn!(target: TARGET, us, "a writer waited for a flush");
        }
        Event::Opened { clean, replayed_bytes, dropped_tails, .. } => {
            tracing::info!(target: TARGET, clean, replayed_bytes, dropped_tails, "opened the store");
        }
        Event::Slowed { slowed } => tracing::info!(target: TARGET, slowed, "writers slowed down"),
        Event::Logged { .. } | Event::Synced { .. } | Event::Merging { .. } => {}
        other => tracing::debug!(target: TARGET, event = ?other),
    }
}
