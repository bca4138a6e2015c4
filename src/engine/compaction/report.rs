//! Describes one compaction job to the caller who asked for it.

use serde::{Deserialize, Serialize};

use super::entry_counts::{DroppedEntries, KeptEntries};
use super::{Action, Cause, Rule};
use crate::format::table::TableMeta;
use crate::types::{FileNumber, Level};

/// One compaction job. In a prediction, the outputs are empty and nothing is dropped or kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobReport {
    /// The job's number in the manifest, or `None` in a prediction.
    pub job: Option<u64>,
    /// Why the job was due.
    pub cause: Cause,
    /// The figures of the cause, if it has any.
    pub(crate) rule: Option<Rule>,
    /// What the job does with its inputs.
    pub action: Action,
    /// The SSTables that the job removes from their levels, newest level first.
    pub inputs: Vec<JobTable>,
    /// The level that gets the outputs. A job that drops its inputs has none.
    pub output_level: Option<Level>,
    /// The SSTables that the job has added to the output level.
    pub outputs: Vec<JobTable>,
    /// The number of values that were dropped, for any reason.
    pub dropped_shadowed: u64,
    /// The number of tombstones that were dropped, because they had nothing left to hide.
    pub dropped_tombstones: u64,
    /// The dropped entries by reason. Together with the outputs' entries, they equal the inputs' entries.
    pub dropped: DroppedEntries,
    /// The number of expired values that the outputs hold as tombstones.
    pub expired_to_tombstones: u64,
    /// The entries of the outputs that no new read returns, by the reason for which they stay.
    pub kept: KeptEntries,
}

impl JobReport {
    /// Counts the entries of a job that drops its inputs without reading them.
    pub(crate) fn dropped_unread(&self) -> DroppedEntries {
        let lost = |count: fn(&JobTable) -> u64| {
            let sum = |tables: &[JobTable]| tables.iter().map(count).sum::<u64>();
            sum(&self.inputs).saturating_sub(sum(&self.outputs))
        };
        let values = lost(|table| table.entries.saturating_sub(table.tombstones));
        let dropped =
            DroppedEntries { tombstones: lost(|table| table.tombstones), ..Default::default() };

        match self.cause {
            Cause::Deleted => DroppedEntries { deleted: values, ..dropped },
            _ => DroppedEntries { evicted: values, ..dropped },
        }
    }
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
