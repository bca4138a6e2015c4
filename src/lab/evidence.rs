//! The facts that either kill test has observed about one process, for the rows of its report.
#![cfg_attr(not(feature = "cli"), allow(dead_code, reason = "only the program prints evidence"))]

use serde::Serialize;

use crate::Db;

/// The facts about one process.
#[derive(Clone, Debug)]
pub struct Evidence {
    /// The number of the cycle, or a word for a start that is not a cycle.
    pub(crate) label: String,
    pub(crate) pid: u32,
    /// The phase or the call at which the process was killed, or `None` if it exited by itself.
    pub(crate) killed_at: Option<String>,
    /// Says that a flush or a compaction was in progress when a worker of BeachDB was killed.
    pub(crate) background_work: Option<&'static str>,
    pub(crate) acknowledged: u64,
    pub(crate) in_flight: Option<u64>,
    pub(crate) replay: Option<Replay>,
    pub(crate) verdict: Verdict,
}

/// The WAL bytes that a store's recovery replayed and dropped.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Replay {
    pub(crate) replayed_bytes: u64,
    /// The bytes from the start of each torn tail or ignored WAL to the end of its file.
    pub(crate) dropped_bytes: u64,
}

impl Replay {
    pub(crate) fn of(db: &Db) -> Replay {
        let recovery = db.recovery();
        Replay {
            replayed_bytes: recovery.replayed_bytes,
            dropped_bytes: recovery.dropped.iter().map(|tail| tail.bytes).sum(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Verdict {
    Passed,
    Failed,
    /// The data was not judged after this process.
    Open,
}
