//! Why a compaction ran, and how an edit records that.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::types::Level;

/// Why a compaction is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[non_exhaustive]
pub enum Cause {
    /// L0 has too many sorted runs, or they are too large.
    Runs,
    /// The level is larger than its target.
    LevelFull(Level),
    /// Much of an SSTable consists of tombstones that have nothing left to delete.
    Tombstones,
    /// A manual compaction was requested.
    Manual,
    /// Values in an SSTable have expired. With the FIFO strategy, the SSTables exceed the size limit.
    Expired,
    /// Range tombstones delete all of an SSTable, or much of its data is deleted or overwritten.
    Deleted,
    /// A level has many small adjacent SSTables.
    SmallTables,
    /// An SSTable in the bottom level does not have the compression that is set for that level.
    Recompression,
    /// No older data lies below the SSTables, so they can move down without a rewrite.
    NoOverlap,
    /// More levels are in use than a store of this size needs.
    TooManyLevels,
    /// The upper levels are too large in relation to the bottom level.
    UpperLevelsFull,
}

impl Cause {
    /// Returns the field's content: the number of the cause, and the level if it names one.
    pub(super) fn encode(self) -> Vec<u8> {
        match self {
            Cause::Runs => vec![1],
            Cause::LevelFull(level) => vec![2, level.0],
            Cause::Tombstones => vec![3],
            Cause::Manual => vec![4],
            Cause::Expired => vec![5],
            Cause::Deleted => vec![6],
            Cause::SmallTables => vec![7],
            Cause::Recompression => vec![8],
            Cause::NoOverlap => vec![9],
            Cause::TooManyLevels => vec![10],
            Cause::UpperLevelsFull => vec![11],
        }
    }

    /// Returns `None` for a cause that only a later version knows.
    pub(super) fn decode(content: &[u8]) -> Option<Cause> {
        Some(match *content {
            [1] => Cause::Runs,
            [2, level] if Level(level) <= Level::MAX => Cause::LevelFull(Level(level)),
            [3] => Cause::Tombstones,
            [4] => Cause::Manual,
            [5] => Cause::Expired,
            [6] => Cause::Deleted,
            [7] => Cause::SmallTables,
            [8] => Cause::Recompression,
            [9] => Cause::NoOverlap,
            [10] => Cause::TooManyLevels,
            [11] => Cause::UpperLevelsFull,
            _ => return None,
        })
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Cause::Runs => f.write_str("runs in L0"),
            Cause::LevelFull(level) => write!(f, "{level} is full"),
            Cause::Tombstones => f.write_str("tombstones"),
            Cause::Manual => f.write_str("manual"),
            Cause::Expired => f.write_str("expired"),
            Cause::Deleted => f.write_str("deleted"),
            Cause::SmallTables => f.write_str("small tables"),
            Cause::Recompression => f.write_str("recompression"),
            Cause::NoOverlap => f.write_str("no overlap"),
            Cause::TooManyLevels => f.write_str("too many levels"),
            Cause::UpperLevelsFull => f.write_str("upper levels are full"),
        }
    }
}
