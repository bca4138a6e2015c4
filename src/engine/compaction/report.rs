//! Describes one compaction job to the caller who asked for it.

use serde::{Deserialize, Serialize};

use super::{Action, Cause};
use crate::format::table::TableMeta;
use crate::types::{FileNumber, Level};

/// One compaction job. In a prediction, the outputs are empty and nothing is dropped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobReport {
    /// The job's number in the manifest, or `None` in a prediction.
    pub job: Option<u64>,
    /// Why the job was due.
    pub cause: Cause,
    /// What the job does with its inputs.
    pub action: Action,
    /// The SSTables that the job removes from their levels, newest level first.
    pub inputs: Vec<JobTable>,
    /// The level that gets the outputs. A job that drops its inputs has none.
    pub output_level: Option<Level>,
    /// The SSTables that the job has added to the output level.
    pub outputs: Vec<JobTable>,
    /// The number of values that were dropped, because they were overwritten, deleted or expired.
    pub dropped_shadowed: u64,
    /// The number of tombstones that were dropped, because they had nothing left to hide.
    pub dropped_tombstones: u64,
}

/// An input or output SSTable of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobTable {
    /// The SSTable's level.
    pub level: Level,
    /// The number in the file's name.
    pub number: FileNumber,
    /// The size of the file, in bytes.
    pub bytes: u64,
    /// The number of entries, tombstones included.
    pub entries: u64,
    /// The number of tombstones.
    pub tombstones: u64,
    /// The first key, as it is stored.
    pub smallest: Vec<u8>,
    /// The last key, as it is stored.
    pub largest: Vec<u8>,
}

impl JobTable {
    pub(crate) fn of(level: Level, table: &TableMeta) -> JobTable {
        JobTable {
            level,
            number: table.number,
            bytes: table.size,
            entries: table.entries,
            tombstones: table.tombstones,
            smallest: table.smallest.user.clone(),
            largest: table.largest.user.clone(),
        }
    }
}
