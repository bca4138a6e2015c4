//! Compaction: merges tables, so that reads search fewer of them and space is reclaimed.
//!
//! `pick` is pure: it takes the tree's shape and returns one job; what else it has to know of a table, `write/look`
//! finds out. The merge itself (`run`, `merge`, `drops`) reads and writes tables, independent of the store; `write/compact`
//! runs one job of an open store and installs its result with a single manifest edit.
//!
//! Invariants:
//! - One job runs at a time. Meanwhile flushes add tables to L0, all newer than the job's inputs;
//!   nothing else enters the job's key span at or above its output level.
//! - A job's inputs from L0 are adjacent in age, and when they leave L0, they include the oldest
//!   table for each key: what stays above is newer than what moves down.
//! - A crash at any point leaves the tree as it was before the edit or after it.

pub(crate) mod pick;
pub mod run;
pub(crate) mod state;

mod cuts;
mod deleted;
mod drops;
mod merge;

mod fifo;
mod hybrid;
mod join;
mod leveled;
mod range;
mod slice;
mod steps;
pub(crate) mod tiered;
mod tombstones;
pub(crate) mod waste;

#[cfg(test)]
mod picking;

use std::fmt;

use serde::Serialize;

use crate::format::ranges::RangeTombstones;
use crate::format::table::TableMeta;
use crate::types::{FileNumber, Level, SeqNo};

/// The compaction strategy. Not stored on disk: each open may choose a different one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Strategy {
    /// Several sorted runs side by side at the top, one run per level at the bottom, with target
    /// sizes derived from the last level. The default; nothing to tune.
    #[default]
    Hybrid,
    /// One sorted run per level from L1 on, each level ten times as large as the one above: lowest
    /// read amplification, highest write amplification.
    Leveled,
    /// Sorted runs of similar size side by side, merged four at a time: lowest write amplification,
    /// highest read and space amplification.
    SizeTiered,
    /// Nothing is merged. When the tables exceed `size_max` bytes, the oldest are dropped **with
    /// all their data**. For data that may be lost.
    Fifo {
        /// Total size, in bytes, of the tables to keep.
        size_max: u64,
    },
}

/// The tables of a tree as a picker sees them: L0 newest first, every other level by key.
#[derive(Clone, Debug, Default)]
pub(crate) struct TreeShape<'a> {
    pub(crate) levels: [Vec<&'a TableMeta>; Level::COUNT],
    /// The range tombstones that still delete something.
    pub(crate) ranges: Option<&'a RangeTombstones>,
}

/// What a picker considers besides the shape.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// Memtable size, in bytes, that triggers a flush.
    pub(crate) memtable_size: u64,
    /// Target size of an output table, in bytes.
    pub(crate) table_size: u64,
    /// The oldest live snapshot; [`SeqNo::MAX`](crate::types::SeqNo::MAX) if there is none.
    pub(crate) oldest_snapshot: SeqNo,
    /// Values that expired by this time are expired for all readers and can be dropped.
    pub(crate) now_ms: u64,
    /// Whether the store is at rest, or a caller is waiting for compactions to finish. If so, jobs that could wait also run.
    ///
    /// This costs some extra rewriting while the store is small.
    pub(crate) idle: bool,
}

/// One compaction job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Job {
    pub(crate) cause: Cause,
    pub(crate) action: Action,
    /// The tables that it takes out of the tree: those of L0 newest first, then level by level.
    pub(crate) inputs: Vec<(Level, FileNumber)>,
    /// The level of its output tables.
    pub(crate) output: Level,
}

/// What a compaction does with its input tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Action {
    /// They are merged into new tables.
    Merge,
    /// They are moved to the output level without being rewritten.
    Move,
    /// They are dropped with their contents.
    Drop,
}

/// Why a compaction is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// L0 has many runs, or large ones.
    Runs,
    /// The level is larger than its target.
    LevelFull(Level),
    /// A table has a high density of tombstones.
    Tombstones,
    /// It was requested.
    Manual,
    /// Values in a table have expired; or, with [`Strategy::Fifo`], the tables exceed the size limit.
    Expired,
    /// Everything in a table is deleted by range tombstones, or much of it is deleted or overwritten.
    Deleted,
    /// A level has many small tables side by side.
    SmallTables,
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
        }
    }
}

/// How far compaction is behind, which decides how much writers are throttled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Debt {
    /// Bytes that compactions still have to read until none is due.
    pub(crate) bytes: u64,
    /// The debt, in bytes, at which the pressure on writers is one; up to half of it, writers are not throttled.
    pub(crate) limit: u64,
}
