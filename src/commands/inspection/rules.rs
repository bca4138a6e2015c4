//! Puts the rules that start a compaction into words.

use crate::Rule;
use crate::cli::{plural, size};

/// Returns a sentence with the two figures that the rule compares.
pub(crate) fn describe(rule: Rule) -> String {
    match rule {
        Rule::L0Runs { runs, needed } => {
            format!(
                "L0 has {}, counting each flush, and a merge needs {needed}",
                plural(runs, "run")
            )
        }
        Rule::LevelSize { level, bytes, target } => {
            format!("{level} has {}, and its target is {}", size(bytes), size(target))
        }
        Rule::LevelsInUse { levels, limit } => {
            format!("L1 to L5 have {}, and their limit is {limit}", plural(levels, "run"))
        }
        Rule::UpperLevels { bytes, target } => {
            format!("L0 to L5 have about {}, and their target is {}", size(bytes), size(target))
        }
        Rule::SimilarRuns { bytes, needed } => describe_group("runs", bytes, needed),
        Rule::SmallTables { bytes, needed } => describe_group("SSTables", bytes, needed),
        Rule::TotalSize { bytes, limit } => {
            format!("the SSTables have {}, and their limit is {}", size(bytes), size(limit))
        }
        Rule::Garbage { freed, bytes } => {
            format!("a sample shows that a rewrite frees about {} of {}", size(freed), size(bytes))
        }
    }
}

fn describe_group(what: &str, bytes: u64, needed: u64) -> String {
    format!("adjacent {what} have {} together, and their merge needs {}", size(bytes), size(needed))
}
