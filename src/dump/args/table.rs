//! The arguments of `beach-sstDump`.

use std::ffi::OsString;
use std::path::PathBuf;

use crate::cli::args::{Common, ViewArgs, parse_keyspace};
use crate::dump::args::shared::{SelectArgs, StoreOption, parse_offset};
use crate::inspect::table::PartName;

/// Show an SSTable's footer, properties, Bloom filter, index, blocks and entries
///
/// On a terminal, a file is shown as a summary with its first entries, and a store directory as
/// one row for each live SSTable. In a pipe, every block and every entry is listed.
/// With --key or another selection, the selected entries are listed, and only the blocks that may
/// hold them are checked.
///
/// The dump continues past corrupt blocks, and the exit status is 3 if anything is corrupt.
/// SSTables of LevelDB, RocksDB and Pebble are also supported, whatever their file names. --layout,
/// --hex, --block and `at` work only on BeachDB's SSTables.
#[derive(Clone, Debug, clap::Parser)]
#[command(name = "beach-sstDump", subcommand_negates_reqs = true)]
// Clap's own usage line puts the paths before the command, which would be read as one more path.
#[command(override_usage = "beach-sstDump [OPTIONS] [FILE|DIR]...
       beach-sstDump [OPTIONS] <COMMAND>")]
#[command(mut_arg("db", |arg| arg.global(true)))]
#[command(mut_arg("pretty", |arg| arg.conflicts_with_all(["layout", "block", "json"])))]
pub(crate) struct TableArgs {
    /// SSTables or store directories
    #[arg(value_name = "FILE|DIR")]
    pub paths: Vec<PathBuf>,
    #[command(flatten)]
    pub store: StoreOption,
    #[command(flatten)]
    pub view: ViewArgs,
    /// List every entry in the terminal view; the other views always list them
    #[arg(long)]
    pub entries: bool,
    #[command(flatten)]
    pub select: SelectArgs,
    /// Show only these kinds of entry, separated by commas; del includes range tombstones
    #[arg(long, value_name = "KIND", value_delimiter = ',', ignore_case = true)]
    #[arg(conflicts_with_all = ["layout", "block", "unverified"])]
    pub op: Vec<super::OpKind>,
    /// List the offset and size of every field, including the fields of each entry
    #[arg(long, conflicts_with = "entries")]
    pub layout: bool,
    /// Show only one part: a data block's number, or one of filter, properties, index, footer
    #[arg(long, value_name = "N|PART", conflicts_with_all = ["entries", "layout"])]
    pub block: Option<PartName>,
    /// Show an annotated hex dump of the whole file. With --block, show only that part, and also
    /// its decompressed content
    #[arg(long, conflicts_with_all = ["entries", "layout", "op", "unverified"])]
    pub hex: bool,
    /// Print only the readable part of truncated and corrupt blocks (LevelDB, RocksDB and Pebble)
    #[arg(long, conflicts_with_all = ["entries", "layout", "block", "pretty", "physical"])]
    #[arg(help_heading = crate::cli::args::help::FOREIGN_HEADING)]
    pub unverified: bool,
    #[command(flatten)]
    pub common: Common,
    #[command(subcommand)]
    pub verb: Option<TableVerb>,
}

/// The subcommands of `beach-sstDump`.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum TableVerb {
    /// Show which part, field and entry of the file a byte belongs to
    At {
        /// The SSTable
        file: PathBuf,
        /// The offset of the byte, in decimal or hexadecimal (0x1271)
        #[arg(value_parser = parse_offset)]
        offset: u64,
    },
    /// Look up a key: show the Bloom filter's result, the candidate block, and every version
    ///
    /// The key's hash selects one line of the Bloom filter, and a few of that line's 512 bits. They
    /// are shown with their values. The key passes the filter only if all of them are 1.
    Get {
        /// An SSTable or a store directory. In a store, every SSTable that may contain the key is
        /// searched
        #[arg(value_name = "FILE|DIR")]
        file: PathBuf,
        /// The key
        key: OsString,
        /// The keyspace of the key, by its name or by a number like `#2` [default: default]
        #[arg(long, visible_alias = "in", value_name = "KEYSPACE", value_parser = parse_keyspace)]
        keyspace: Option<String>,
    },
    /// Show histograms of key sizes, value sizes, entries per block and entries per prefix
    Histogram {
        /// SSTables or store directories; all are counted together
        #[arg(value_name = "FILE|DIR")]
        paths: Vec<PathBuf>,
        /// Group keys by their first N bytes
        #[arg(long, value_name = "N", default_value_t = 1)]
        prefix: usize,
    },
    /// Diagnose corruption, and fix it in a copy
    ///
    /// Looks for these causes: a single flipped bit that explains a checksum mismatch, sectors
    /// filled with zeros or ones, blocks that belong at another offset or in another of the given
    /// SSTables, and truncation. The exit status is 3 if an SSTable is corrupt. With --write-fixed,
    /// it is 0 if the copy is intact, and 6 if some corruption remains in the copy.
    Doctor {
        /// SSTables or store directories
        #[arg(value_name = "FILE|DIR")]
        paths: Vec<PathBuf>,
        /// Write a fixed copy to this path, which must not exist yet. Accepts only one SSTable
        #[arg(long, value_name = "COPY")]
        write_fixed: Option<PathBuf>,
    },
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    /// Global options work before and after the command.
    #[test]
    fn global_options_work_in_any_position() {
        for line in ["x --json at f 0x10", "x at --json f 16", "x at f 16 --json"] {
            let args = TableArgs::try_parse_from(line.split(' ')).unwrap();
            assert!(args.common.json);
            assert!(matches!(args.verb, Some(TableVerb::At { offset: 16, .. })), "{line}");
        }
        for line in [
            "x --pretty --layout f",
            "x --hex --entries f",
            "x --block x f",
            "x at f 0xg",
            "x --layout --entries f",
        ] {
            assert!(TableArgs::try_parse_from(line.split(' ')).is_err(), "{line}");
        }
    }
}
