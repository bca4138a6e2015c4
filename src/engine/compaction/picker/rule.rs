//! The rules that make a job due, each with the figures that it compares.
//!
//! The strategies decide with these values, and the tools print the same ones.

use serde::{Deserialize, Serialize};

use crate::types::Level;

/// A rule, applied to one tree. Sizes are in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "name", rename_all = "snake_case")]
pub(crate) enum Rule {
    /// L0 is merged when it has enough runs. Each flush counts, even if it overlaps no other.
    L0Runs { runs: u64, needed: u64 },
    /// A level is merged down when it exceeds its target.
    LevelSize { level: Level, bytes: u64, target: u64 },
    /// Two of the levels L1 to L5 are merged when more than `limit` of them are in use.
    LevelsInUse { levels: u64, limit: u64 },
    /// The levels above L6 are merged into it when together they exceed their target.
    UpperLevels { bytes: u64, target: u64 },
    /// Adjacent runs of L0 are merged when together they are much larger than each of them.
    SimilarRuns { bytes: u64, needed: u64 },
    /// Adjacent SSTables of a level are merged when together they are much larger than each of them.
    SmallTables { bytes: u64, needed: u64 },
    /// The oldest SSTable is dropped when all SSTables together exceed the limit.
    TotalSize { bytes: u64, limit: u64 },
    /// A sample has shown that a rewrite of these SSTables frees about `freed` of their bytes.
    Garbage { freed: u64, bytes: u64 },
}

impl Rule {
    /// Returns the tree's figure, and the smallest figure at which the rule fires.
    fn progress(self) -> (u64, u64) {
        match self {
            Rule::L0Runs { runs: figure, needed }
            | Rule::SimilarRuns { bytes: figure, needed }
            | Rule::SmallTables { bytes: figure, needed } => (figure, needed),
            Rule::LevelSize { bytes: figure, target: limit, .. }
            | Rule::LevelsInUse { levels: figure, limit }
            | Rule::UpperLevels { bytes: figure, target: limit }
            | Rule::TotalSize { bytes: figure, limit } => (figure, limit.saturating_add(1)),
            Rule::Garbage { freed, .. } => (freed, freed),
        }
    }

    pub(crate) fn fires(self) -> bool {
        let (figure, needed) = self.progress();
        figure >= needed
    }

    /// Returns the rule whose figure has come the furthest towards firing it.
    #[cfg(feature = "cli")]
    pub(crate) fn nearest(rules: impl IntoIterator<Item = Rule>) -> Option<Rule> {
        let share = |rule: &Rule| {
            let (figure, needed) = rule.progress();
            figure as f64 / needed as f64
        };
        rules.into_iter().min_by(|one, other| share(other).total_cmp(&share(one)))
    }
}
