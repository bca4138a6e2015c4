//! The arguments of `beach-walDump`.

use std::path::PathBuf;

use crate::cli::args::{Common, TimeArgs, ViewArgs};
use crate::dump::args::shared::{SelectArgs, StoreOption, parse_offset};

/// Show the operations in a write-ahead log (WAL), and any corruption
///
/// On a terminal, each operation is one row, and a bracket joins the rows of a batch. In a pipe,
/// every record is printed with its offset, and the operations follow their batch.
///
/// For a store directory, its live WALs are shown. Flushed WALs are retained for a while; see --old
/// and --since. The exit status is 3 if anything is corrupt. A torn tail, which a crash may leave,
/// is shown but does not count as corruption.
///
/// WALs and directories of LevelDB, RocksDB and Pebble are also supported, whatever their names.
/// They record no write times, and cannot be followed.
#[derive(Clone, Debug, clap::Parser)]
#[command(
    name = "beach-walDump",
    args_conflicts_with_subcommands = true,
    mut_arg("pretty", |pretty| pretty.conflicts_with_all(["ops", "json"]))
)]
pub(crate) struct WalArgs {
    /// WAL files or store directories
    #[arg(value_name = "FILE|DIR")]
    pub paths: Vec<PathBuf>,
    #[command(flatten)]
    pub store: StoreOption,
    #[command(flatten)]
    pub view: ViewArgs,
    /// Print every record, and the unshortened operations of each batch, as --physical does
    #[arg(long)]
    pub ops: bool,
    #[command(flatten)]
    pub window: WalWindow,
    /// For a directory, also show retained WALs, whose writes are already in SSTables. Every
    /// selection implies it, except --limit
    #[arg(long)]
    pub old: bool,
    #[command(flatten)]
    pub select: SelectArgs,
    /// Show only these kinds of operation, separated by commas; del includes range deletes
    #[arg(long, value_name = "KIND", value_delimiter = ',', ignore_case = true)]
    pub op: Vec<OpKind>,
    /// Show only the last N of the selected operations
    #[arg(long, value_name = "N", conflicts_with_all = ["follow", "tail", "limit"])]
    pub last: Option<u64>,
    /// Count the selected operations and their bytes by kind, keyspace, key prefix and key
    ///
    /// A prefix ends at the first of the characters : / | # ! after --prefix. The bytes are those of
    /// keys and values.
    #[arg(long, conflicts_with_all = ["follow", "tail", "ops", "physical"])]
    pub stats: bool,
    /// Keep reading as the WAL grows, until interrupted
    ///
    /// For a directory, continue with each new WAL. For a single WAL, stop when the next WAL
    /// replaces it. If a record is still being written, wait for it instead of reporting
    /// corruption.
    #[arg(long, conflicts_with_all = ["until", "to_seq"])]
    pub follow: bool,
    /// Follow from the end, like `tail -f`: show only what is written from now on
    #[arg(long, conflicts_with_all = ["since", "until", "from_seq", "to_seq", "old"])]
    pub tail: bool,
    /// Show an annotated hex dump, including the bytes of corrupt frames. For keys and values in
    /// hexadecimal, see --enc
    #[arg(long, conflicts_with_all = ["ops", "old", "follow", "tail", "unverified"])]
    #[arg(conflicts_with_all = ["since", "until", "from_seq", "to_seq", "op", "last", "stats"])]
    pub hex: bool,
    /// Print only the readable part of truncated and corrupt records (LevelDB, RocksDB and Pebble)
    #[arg(long, conflicts_with_all = ["ops", "pretty", "physical", "key", "follow", "tail"])]
    #[arg(conflicts_with_all = ["since", "until", "from_seq", "to_seq", "op", "last", "stats"])]
    #[arg(help_heading = crate::cli::args::help::FOREIGN_HEADING)]
    pub unverified: bool,
    #[command(subcommand)]
    pub verb: Option<WalVerb>,
    #[command(flatten)]
    pub common: Common,
}

/// The subcommands of `beach-walDump`.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum WalVerb {
    /// Copy every intact record into a new WAL
    ///
    /// Use this for a loose file. A store does not open with the new WAL, and needs `beach repair`.
    /// The omitted regions are listed in the output and recorded in the new WAL. The exit status is 6
    /// if any data is lost. Dropping a torn tail does not count as a loss.
    Salvage {
        /// The corrupt WAL, which is never modified
        #[arg(value_name = "BAD")]
        bad: PathBuf,
        /// The new WAL, which must not exist yet
        #[arg(short, long, value_name = "GOOD", required_unless_present = "dry_run")]
        out: Option<PathBuf>,
        /// Report what would be kept, without writing anything
        #[arg(long)]
        dry_run: bool,
    },
    /// Show the part, field and value that a byte belongs to
    ///
    /// The exit status is 3 if the byte cannot be explained, and 1 if the offset is past the end of
    /// the file.
    At {
        /// The WAL file
        file: PathBuf,
        /// The offset of the byte, in decimal or hexadecimal (0x62)
        #[arg(value_parser = parse_offset)]
        offset: u64,
    },
}

/// The ranges of times and sequence numbers to show. All bounds are inclusive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::Args)]
pub(crate) struct WalWindow {
    #[command(flatten)]
    pub times: TimeArgs,
    /// Show only records from this sequence number on; corruption is always shown
    #[arg(long, value_name = "N")]
    pub from_seq: Option<u64>,
    /// Show only records up to and including this sequence number
    #[arg(long, value_name = "N")]
    pub to_seq: Option<u64>,
}

/// A kind of operation, for `--op` and `--stats`.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum, strum::IntoStaticStr,
)]
#[strum(serialize_all = "snake_case")]
pub(crate) enum OpKind {
    Put,
    #[value(alias = "delete")]
    Del,
    #[value(alias = "del_range")]
    DelRange,
    Merge,
    Ingest,
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    /// Tries decimal, hexadecimal and invalid offsets.
    #[test]
    fn offsets_are_parsed_as_decimal_or_hexadecimal() {
        let parsed = |text: &str| parse_offset(text).ok();
        assert_eq!((parsed("98"), parsed("0x62"), parsed("0X62")), (Some(98), Some(98), Some(98)));
        for wrong in ["", "0x", "62h", "-1", "0x1g", "99999999999999999999"] {
            assert_eq!(parsed(wrong), None, "{wrong}");
        }
    }

    /// Command lines that lack an argument or select two views are refused.
    #[test]
    fn wrong_usage_is_refused() {
        for wrong in [&["salvage", "a.wal"][..], &["at", "a.wal"], &["--pretty", "--ops", "a.wal"]]
        {
            let words = std::iter::once("beach-walDump").chain(wrong.iter().copied());
            assert!(WalArgs::try_parse_from(words).is_err(), "{wrong:?}");
        }
    }
}
