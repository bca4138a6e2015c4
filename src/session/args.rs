//! The options that name a command's store, and say how to reach it.

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::{OsStringValueParser, PossibleValuesParser, TypedValueParser};
use strum::VariantNames as _;

use crate::DEFAULT_NAME;
use crate::cli::args::{GlobalOption, help, parse_keyspace};
use crate::cli::{CliResult, CommandError};
use crate::foreign::store::merge::MergeKind;
use crate::text::{parse_duration, parse_size};

/// The default of `--wait`.
const DEFAULT_WAIT: Duration = Duration::from_secs(5);

/// Options of commands on a store.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct StoreArgs {
    /// The store's directory
    #[arg(
        long,
        global = true,
        env = "BEACH_DB",
        value_name = "DIR",
        // Accept an empty `BEACH_DB` here, so that `dir` can report it as a missing store.
        value_parser = OsStringValueParser::new().map(PathBuf::from)
    )]
    pub db: Option<PathBuf>,
    /// Use the keys of this keyspace [default: default]
    ///
    /// The first write to a keyspace creates it. `#7` selects a keyspace that has lost its name,
    /// whereas `7` is a name. For a RocksDB store, this option selects a column family.
    #[arg(long, global = true, value_name = "NAME", value_parser = parse_keyspace)]
    #[arg(visible_alias = "in", alias = "cf")]
    pub keyspace: Option<String>,
    /// Fail if the store does not exist, instead of creating it
    #[arg(long, global = true)]
    pub no_create: bool,
    /// Wait up to this long for another process to release the store, like 5 or 2m
    ///
    /// A command also waits this long for a server's first answer. On a cluster member, a listing
    /// waits this long for the member to catch up.
    #[arg(
        long,
        global = true,
        value_name = "SECS",
        default_value = "5",
        value_parser = parse_duration
    )]
    pub wait: Duration,
    /// Read a cluster member that may lack acknowledged writes, to rescue its data
    #[arg(long, global = true, help_heading = help::CLUSTER_HEADING)]
    pub allow_stale: bool,
    /// Retain up to SIZE of flushed WALs, for point-in-time recovery and the change feed; 0 retains
    /// none [default: 64M]
    #[arg(long, global = true, env = "BEACH_OLD_LOGS", value_name = "SIZE", value_parser = parse_size)]
    pub old_logs: Option<u64>,
    /// Merge the operands in a RocksDB or Pebble store with this operator
    ///
    /// NAME is stringappend, uint64add, concatenate or none. It applies to every column family that
    /// the command reads. The default is the operator in the store's OPTIONS file.
    #[arg(long, global = true, value_name = "NAME", hide_possible_values = true)]
    #[arg(value_parser = PossibleValuesParser::new(MergeKind::VARIANTS).try_map(|it| it.parse::<MergeKind>()))]
    #[arg(help_heading = help::FOREIGN_HEADING)]
    pub merge_operator: Option<MergeKind>,
    /// Set the delimiter of RocksDB's stringappend merge operator
    #[arg(long, global = true, value_name = "TEXT")]
    #[arg(help_heading = help::FOREIGN_HEADING)]
    pub merge_delimiter: Option<OsString>,
    /// Declare that the store's custom comparator treats only identical keys as equal
    #[arg(long, global = true, help_heading = help::FOREIGN_HEADING)]
    pub trust_comparator: bool,
}

impl StoreArgs {
    /// Returns the store's directory, or a usage error with a hint if none was given.
    pub(crate) fn dir(&self) -> CliResult<&Path> {
        self.dir_if_given().ok_or_else(|| {
            CommandError::Usage("no store named; give --db DIR or set BEACH_DB=DIR".to_owned())
        })
    }

    /// Returns the engine options for opening the store for writing.
    pub(crate) fn options(&self) -> crate::Options {
        let options = crate::Options::new();
        match self.old_logs {
            Some(size) => options.old_logs_size(size),
            None => options,
        }
    }

    /// The name of the keyspace of `--in`, or of the default keyspace.
    pub(crate) fn keyspace_name(&self) -> &str {
        self.keyspace.as_deref().unwrap_or(DEFAULT_NAME)
    }

    /// The store's directory, if one was given.
    pub(crate) fn dir_if_given(&self) -> Option<&Path> {
        self.db.as_deref().filter(|dir| !dir.as_os_str().is_empty())
    }

    /// Whether the command line gives an option a value that differs from the default, and from the
    /// value in the environment.
    pub(crate) fn gives(&self, option: GlobalOption) -> bool {
        match option {
            GlobalOption::Db => self
                .db
                .as_ref()
                .is_some_and(|dir| env::var_os("BEACH_DB").is_none_or(|it| it != *dir)),
            GlobalOption::OldLogs => self.old_logs.is_some_and(|size| {
                env::var("BEACH_OLD_LOGS").ok().is_none_or(|it| parse_size(&it) != Ok(size))
            }),
            GlobalOption::Keyspace => self.keyspace.is_some(),
            GlobalOption::NoCreate => self.no_create,
            GlobalOption::AllowStale => self.allow_stale,
            GlobalOption::Wait => self.wait != DEFAULT_WAIT,
            GlobalOption::MergeOperator => self.merge_operator.is_some(),
            GlobalOption::MergeDelimiter => self.merge_delimiter.is_some(),
            GlobalOption::TrustComparator => self.trust_comparator,
            GlobalOption::Enc | GlobalOption::Decode | GlobalOption::DecodeKeys => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If no store is given, the error explains how to give one. An empty `BEACH_DB` is treated as
    /// unset.
    #[test]
    fn a_store_must_be_named() {
        for db in [None, Some(PathBuf::new())] {
            let args = StoreArgs { db, ..StoreArgs::default() };
            let failure = args.dir().unwrap_err();
            assert_eq!(failure.code(), 2);
            assert!(failure.to_string().contains("--db DIR"));
        }
    }
}
