//! Compaction: merges SSTables, so that reads search fewer of them and space is reclaimed.
//!
//! The picker is a pure function: it takes the SSTable metadata of each level and returns one job.
//! The `scheduler` decides which picker is asked, and uses the surveys of `garbage`. The merge itself (`run`, `merge`,
//! `retention`) reads and writes SSTables without depending on a store. The compaction worker runs
//! one job of an open store and installs its result with a single manifest edit.
//!
//! Invariants:
//! - One job runs at a time. While it runs, flushes add SSTables to L0, all newer than the job's
//!   inputs. Nothing else enters the job's key span at or above its output level.
//! - A job's inputs from L0 are adjacent in age. If the job moves them out of L0, they include the
//!   oldest L0 SSTable for each of their keys. The data that stays in L0 is therefore newer than
//!   the data that moves down.
//! - A crash at any point leaves the tree as it was either before the edit or after it.

pub(crate) mod dense_garbage;
pub(crate) mod entry_counts;
pub(crate) mod garbage;
pub(crate) mod neighbours;
pub(crate) mod output_splitter;
pub(crate) mod picker;
pub(crate) mod report;
pub(crate) mod run;
pub(crate) mod scheduler;
pub(crate) mod series;
pub(crate) mod state;

mod inputs;
mod merge;
mod retention;

use serde::{Deserialize, Serialize};

pub(crate) use crate::engine::tree::shape::{Debt, TreeShape};
pub use crate::format::edit::Cause;
use crate::types::{FileNumber, Level, SeqNo};
pub(crate) use picker::rule::Rule;

/// The compaction strategy. Each open may choose a different one, and continues from the existing
/// tree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Strategy {
    /// Several sorted runs in the upper levels and one in the bottom level, with target sizes
    /// derived from the bottom level. This is the default, and it needs no tuning.
    #[default]
    Hybrid,
    /// One sorted run per level from L1 on, each level ten times as large as the one above: lowest
    /// read amplification, highest write amplification.
    Leveled,
    /// Sorted runs of similar size, merged four or more at a time: lowest write amplification, highest
    /// read and space amplification.
    SizeTiered,
    /// Nothing is merged. When the SSTables exceed `size_max` bytes, the oldest are dropped **with
    /// all their data**. Use it only for data that may be lost. The store keeps its newest SSTable
    /// and its own records, such as the names of keyspaces. A snapshot keeps its SSTables on disk
    /// while it lives.
    Fifo {
        /// Maximum total size of the SSTables, in bytes.
        size_max: u64,
    },
}

impl Strategy {
    pub(crate) fn is_fifo(self) -> bool {
        matches!(self, Strategy::Fifo { .. })
    }

    /// Whether the strategy moves an SSTable that overlaps nothing to the bottom level.
    pub(crate) fn moves_tables(self) -> bool {
        matches!(self, Strategy::Hybrid | Strategy::Leveled)
    }
}

/// The settings and state that the picker considers besides the shape of the tree.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PickerInputs {
    /// Memtable size, in bytes, that triggers a flush.
    pub(crate) memtable_size: u64,
    /// Target size of an output SSTable, in bytes.
    pub(crate) table_size: u64,
    /// The oldest live snapshot; [`SeqNo::MAX`](crate::types::SeqNo::MAX) if there is none.
    pub(crate) oldest_snapshot: SeqNo,
    /// Whether a caller is in `wait_for_compactions`. `Hybrid` then merges more, so that reads search
    /// fewer runs.
    pub(crate) is_awaited: bool,
}

/// One compaction job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Job {
    pub(crate) cause: Cause,
    /// The figures of the cause, if it has any.
    pub(crate) rule: Option<Rule>,
    pub(crate) action: Action,
    /// The SSTables that the job removes from the tree: those of L0 newest first, then level by
    /// level.
    pub(crate) inputs: Vec<(Level, FileNumber)>,
    /// The output level.
    pub(crate) output: Level,
}

impl Job {
    /// Returns the job with the figures that have made it due.
    pub(crate) fn because(self, rule: Rule) -> Job {
        Job { rule: Some(rule), ..self }
    }

    /// Returns the level of each input, from L0 down.
    pub(crate) fn levels_in_order(&self) -> impl Iterator<Item = Level> {
        let mut levels: Vec<Level> = self.inputs.iter().map(|(level, _)| *level).collect();
        levels.sort();
        levels.into_iter()
    }

    /// Whether the job rewrites SSTables within their level to reclaim their garbage.
    pub(crate) fn is_reclaiming(&self) -> bool {
        self.action == Action::Merge
            && matches!(self.cause, Cause::Tombstones | Cause::Expired | Cause::Deleted)
    }
}

/// What a compaction does with its input SSTables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Action {
    /// The inputs are merged into new SSTables.
    Merge,
    /// The inputs are moved to the output level without being rewritten (a trivial move).
    Move,
    /// The inputs are dropped with their contents.
    Drop,
}
