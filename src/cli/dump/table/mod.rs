//! `beach-sstDump`: dumps and analyzes SSTables.

mod bytes;
mod doctor;
mod foreign;
mod get;
mod histogram;
mod print;

use crate::cli::dump::parse_offset;
use std::ffi::OsString;
use std::path::PathBuf;

use super::Dump;
use crate::cli::{CliResult, CommandError, Common, Output, fields, plural};
use crate::inspect::table::{PartName, TableItem, read_table};

use crate::Keyspace;
use print::Printer;

/// Show an SSTable's footer, properties, Bloom filter, index, blocks and entries
///
/// For a store directory, its live SSTables are shown. The dump continues past corrupt blocks, and
/// the exit status is 3 if anything is corrupt. SSTables of LevelDB, RocksDB and Pebble are also
/// supported, whatever their names, except with --layout, --block or `at`.
#[derive(Clone, Debug, clap::Parser)]
#[command(name = "beach-sstDump", subcommand_negates_reqs = true)]
pub(crate) struct TableArgs {
    /// SSTables or store directories
    #[arg(required = true, value_name = "FILE|DIR")]
    pub paths: Vec<PathBuf>,
    /// List the entries of each block
    #[arg(long)]
    pub entries: bool,
    /// List the offset and size of every field, including the fields of each entry
    #[arg(long, conflicts_with = "entries")]
    pub layout: bool,
    /// Show only one part: a data block's number, or one of filter, properties, index, footer
    #[arg(long, value_name = "N|PART", conflicts_with_all = ["entries", "layout"])]
    pub block: Option<PartName>,
    /// With --block, show an annotated hex dump
    #[arg(long, requires = "block")]
    pub hex: bool,
    #[command(flatten)]
    pub common: Common,
    #[command(subcommand)]
    pub verb: Option<TableVerb>,
}

/// The subcommands of `beach-sstDump`.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum TableVerb {
    /// Show the part and field that a byte belongs to, and for a data block the entry's key
    At {
        /// The SSTable
        file: PathBuf,
        /// The offset of the byte, in decimal or hexadecimal (0x1271)
        #[arg(value_parser = parse_offset)]
        offset: u64,
    },
    /// Look up a key: show the Bloom filter's result, the candidate block, and every version
    Get {
        /// An SSTable, or a store directory to search all its SSTables that may contain the key
        #[arg(value_name = "FILE|DIR")]
        file: PathBuf,
        /// The key
        key: OsString,
        /// The keyspace of the key, given by its number as the dump shows it, such as `#2`
        #[arg(long = "in", value_name = "KEYSPACE", default_value = "default")]
        keyspace: Keyspace,
    },
    /// Show histograms of key sizes, value sizes, entries per block and entries per prefix
    Histogram {
        /// SSTables or store directories; all are counted together
        #[arg(required = true, value_name = "FILE|DIR")]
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
        #[arg(required = true, value_name = "FILE|DIR")]
        paths: Vec<PathBuf>,
        /// Write a fixed copy to this path, which must not exist yet. Accepts only one SSTable
        #[arg(long, value_name = "COPY")]
        write_fixed: Option<PathBuf>,
    },
}

pub(super) fn dump(args: &TableArgs, out: &mut Output) -> CliResult {
    let mut dump = Dump::new(out);
    let Some(verb) = &args.verb else {
        return match args.block {
            _ if args.layout => bytes::layout(dump, &args.paths),
            Some(name) => bytes::block(dump, &args.paths, name, args.hex),
            None => parts(dump, &args.paths, args.entries),
        };
    };
    if !args.paths.is_empty() || args.entries || args.layout || args.block.is_some() {
        return Err(CommandError::Usage(
            "FILE|DIR and dump options cannot be combined with a command".to_owned(),
        ));
    }
    match verb {
        TableVerb::At { file, offset } => bytes::at(&mut dump, file, *offset),
        TableVerb::Get { file, key, keyspace } => {
            let key = keyspace.key(args.common.decode("KEY", key)?);
            get::get(dump, file, &key.into_stored())
        }
        TableVerb::Histogram { paths, prefix } => histogram::histogram(dump, paths, *prefix),
        TableVerb::Doctor { paths, write_fixed } => {
            doctor::doctor(dump, paths, write_fixed.as_deref())
        }
    }
}

/// Dumps the parts of each SSTable.
fn parts(mut dump: Dump<'_>, paths: &[PathBuf], with_entries: bool) -> CliResult {
    let (mut blocks, mut entries, mut tombstones, mut damaged) = (0, 0, 0, 0);
    dump.tables(paths, |dump, file, level| {
        let totals = if let Some(file) = foreign::open(dump, file) {
            foreign::parts(dump, &file, (level, with_entries))?
        } else {
            let mut printer = Printer::new(level);
            let mut progress = dump.out.reading_bar("read", Some(file.size()?));
            read_table(file, with_entries, &mut |item| {
                if let TableItem::Block(report) = &item {
                    progress.set(report.handle.offset);
                }
                printer.item(dump, &item)
            })?
        };
        let counts =
            [(totals.blocks, "block"), (totals.entries, "entry"), (totals.tombstones, "tombstone")];
        let counts = counts.map(|(count, word)| plural(count, word)).join(", ");
        dump.end_of_file(file.path(), &counts, totals.damaged)?;
        blocks += totals.blocks;
        entries += totals.entries;
        tombstones += totals.tombstones;
        damaged += totals.damaged;
        Ok(totals.damaged == 0)
    })?;
    dump.end(fields!(blocks, entries, tombstones, damaged))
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
        for line in ["x", "x --hex f", "x --block x f", "x at f 0xg", "x --layout --entries f"] {
            assert!(TableArgs::try_parse_from(line.split(' ')).is_err(), "{line}");
        }
    }
}
