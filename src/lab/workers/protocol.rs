//! The messages between controller and worker: lines of JSON.
//!
//! The controller sends one [`WorkOrder`], which determines the operations and where each stream
//! resumes. The worker acknowledges each operation with a [`WorkerMessage`] before it starts the
//! next operation of that stream. A line truncated by a kill is ignored.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{Error, vfs};

/// The controller's instructions to a worker: which workload to run, and where each stream resumes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WorkOrder {
    /// The run's seed.
    pub(crate) seed: u64,
    /// The index of the store among the stores created in this run, from 0.
    pub(super) epoch: u64,
    /// The last completed operation of each stream.
    pub(crate) done: Vec<u64>,
    /// The worker kills itself if opening the store needs more than this many calls, counted from the
    /// first change of a file.
    pub(super) opening_calls_max: Option<u64>,
}

/// An acknowledged operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AckedOp {
    /// The operation's stream.
    pub(crate) stream: u64,
    /// The operation's number in its stream.
    pub(crate) n: u64,
    /// The sequence number of the operation's last change. A maintenance operation, such as a
    /// flush, changes no keys, so it reports the last sequence number that it covers.
    pub(crate) seqno: u64,
    /// The number of the checkpoint directory, if this operation created a checkpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) checkpoint: Option<u64>,
}

/// A line from the worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "t", rename_all = "snake_case")]
pub(crate) enum WorkerMessage {
    /// The worker is opening the store, and kills itself instead of making this call.
    Dying { call: String },
    /// The worker begins to stop its threads and to close the store.
    Closing,
    /// The store is open.
    Open {
        /// Bytes of WAL replayed.
        replayed_bytes: u64,
    },
    /// A flush has begun or ended.
    Flush { is_running: bool },
    /// A compaction has begun or ended.
    Compaction { job: u64, is_running: bool },
    /// An operation is done.
    Ack(AckedOp),
    /// A snapshot passed its check.
    Looked,
    /// The store returned an error.
    Failed {
        /// The error.
        detail: String,
        is_full_disk: bool,
    },
    /// A guarantee was violated.
    Broken {
        /// A description of the violation.
        detail: String,
    },
}

impl From<Error> for WorkerMessage {
    fn from(error: Error) -> WorkerMessage {
        WorkerMessage::Failed { detail: error.to_string(), is_full_disk: vfs::is_full_disk(&error) }
    }
}

/// A summary of a worker's messages so far.
#[derive(Debug, Default)]
pub(crate) struct WorkerReport {
    /// Whether the worker has opened the store.
    pub(super) is_open: bool,
    pub(super) is_closing: bool,
    is_flushing: bool,
    /// The compactions that have begun and not ended.
    compactions: Vec<u64>,
    /// The call at which the worker killed itself while opening.
    pub(super) fatal_call: Option<String>,
    /// The acknowledged operations, in output order.
    pub(crate) acked: Vec<AckedOp>,
    /// The number of snapshots that passed their check.
    pub(crate) snapshots_checked: u64,
    /// The errors that the store returned.
    pub(crate) errors: Vec<String>,
    /// The first of those errors that a full disk has caused.
    pub(super) full_disk: Option<String>,
    /// The last of those errors that has another cause.
    other_error: Option<String>,
    /// The last violation that the worker reported.
    pub(crate) violation: Option<String>,
    /// Whether the worker's output has ended.
    pub(crate) ended: bool,
}

impl WorkerReport {
    pub(crate) fn record(&mut self, message: WorkerMessage) {
        match message {
            WorkerMessage::Open { .. } => self.is_open = true,
            WorkerMessage::Dying { call } => self.fatal_call = Some(call),
            WorkerMessage::Closing => self.is_closing = true,
            WorkerMessage::Flush { is_running } => self.is_flushing = is_running,
            WorkerMessage::Compaction { job, is_running: true } => self.compactions.push(job),
            WorkerMessage::Compaction { job, .. } => self.compactions.retain(|it| *it != job),
            WorkerMessage::Ack(acked) => self.acked.push(acked),
            WorkerMessage::Looked => self.snapshots_checked += 1,
            WorkerMessage::Failed { detail, is_full_disk } => {
                if !is_full_disk {
                    self.other_error = Some(detail.clone());
                } else if self.full_disk.is_none() {
                    self.full_disk = Some(detail.clone());
                }
                self.errors.push(detail);
            }
            WorkerMessage::Broken { detail } => self.violation = Some(detail),
        }
    }

    /// Returns the worker's phase, according to its last messages.
    pub(super) fn phase(&self) -> String {
        match &self.fatal_call {
            Some(call) => format!("opening: {call}"),
            None if !self.is_open => "opening".to_owned(),
            None if self.is_closing => "closing".to_owned(),
            None if self.acked.is_empty() => "after opening".to_owned(),
            None => "writing".to_owned(),
        }
    }

    /// Names the background jobs that were running beside the writers.
    pub(super) fn background_work(&self) -> Option<&'static str> {
        if !self.is_open || self.is_closing {
            return None;
        }
        match (self.is_flushing, !self.compactions.is_empty()) {
            (true, true) => Some("flush, compaction"),
            (true, false) => Some("flush"),
            (false, true) => Some("compaction"),
            (false, false) => None,
        }
    }

    /// Returns the reported violation, or else the store's last error. On a disk without faults, only an
    /// error for lack of space is acceptable, and it excuses no other.
    pub(super) fn failure(&self) -> Option<String> {
        let error = || self.other_error.as_ref().map(|it| format!("an error from the store: {it}"));
        self.violation.clone().or_else(error)
    }

    /// Whether the worker has reported any error or violation.
    pub(super) fn has_failed(&self) -> bool {
        self.violation.is_some() || !self.errors.is_empty()
    }
}

/// Encodes a message as a line.
pub(crate) fn line(message: &impl Serialize) -> String {
    format!("{}\n", serde_json::json!(message))
}

/// Parses a complete line. Returns `None` if it is truncated or is not a `T`.
#[must_use]
pub(crate) fn parse<T: DeserializeOwned>(line: &str) -> Option<T> {
    serde_json::from_str(line.strip_suffix('\n')?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every kind of message round-trips, and no truncated line parses.
    #[test]
    fn a_line_is_read_whole_or_not_at_all() {
        let ack = AckedOp { stream: 2, n: 1234, seqno: 56_789, checkpoint: None };
        let all = [
            WorkerMessage::Open { replayed_bytes: 8 },
            WorkerMessage::Ack(ack),
            WorkerMessage::Ack(AckedOp { checkpoint: Some(0), ..ack }),
            WorkerMessage::Looked,
            WorkerMessage::Failed { detail: "no space".to_owned(), is_full_disk: true },
            WorkerMessage::Broken { detail: "a \"quoted\"\nword".to_owned() },
        ];
        for message in all {
            let line = line(&message);
            assert_eq!(parse(&line), Some(message));
            assert!((0..line.len()).all(|cut| parse::<WorkerMessage>(&line[..cut]).is_none()));
        }
        let order = WorkOrder { seed: 1, epoch: 2, done: vec![3, 4], opening_calls_max: Some(5) };
        assert_eq!(parse(&line(&order)), Some(order));
    }
}
