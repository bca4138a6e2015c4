//! `beach-sstDump`: dumps and analyzes SSTables.

mod bytes;
mod doctor;
mod entries;
mod filter;
mod foreign;
mod get;
mod histogram;
mod pretty;
mod print;
mod size_bar;
mod summary;

use crate::cli::args::parse_keyspace;
use crate::cli::dump::parse_offset;
use crate::shell_command::ShellCommand;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use super::Dump;
use super::selection::{SelectArgs, Selection};
use super::store_option::StoreOption;
use crate::cli::view::ViewArgs;
use crate::cli::{CliResult, CommandError, Common, Output, fields, plural};
use crate::inspect::table::{PartName, TableItem};

use crate::Level;
use crate::vfs::File;
use filter::EntryFilter;
use print::Printer;

/// Show an SSTable's footer, properties, Bloom filter, index, blocks and entries
///
/// On a terminal, a file is shown as a summary with its first entries, and a store directory as
/// one row for each live SSTable. In a pipe, every block is listed. With --prefix or another
/// selection, the selected entries are listed, and only the blocks that may hold them are checked.
///
/// The dump continues past corrupt blocks, and the exit status is 3 if anything is corrupt.
/// SSTables of LevelDB, RocksDB and Pebble are also supported, whatever their file names. --layout,
/// --block and `at` work only on BeachDB's SSTables.
#[derive(Clone, Debug, clap::Parser)]
#[command(name = "beach-sstDump", subcommand_negates_reqs = true)]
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
    /// List the entries of each block; with --pretty, list them as a table
    #[arg(long)]
    pub entries: bool,
    #[command(flatten)]
    pub select: SelectArgs,
    /// List the offset and size of every field, including the fields of each entry
    #[arg(long, conflicts_with = "entries")]
    pub layout: bool,
    /// Show only one part: a data block's number, or one of filter, properties, index, footer
    #[arg(long, value_name = "N|PART", conflicts_with_all = ["entries", "layout"])]
    pub block: Option<PartName>,
    /// With --block, show an annotated hex dump
    #[arg(long, requires = "block")]
    pub hex: bool,
    /// Print only the readable part of truncated and corrupt blocks (LevelDB, RocksDB and Pebble)
    #[arg(long, conflicts_with_all = ["entries", "layout", "block", "pretty", "physical"])]
    pub unverified: bool,
    #[command(flatten)]
    pub common: Common,
    #[command(subcommand)]
    pub verb: Option<TableVerb>,
}

impl TableArgs {
    /// Runs the program with these arguments, as a command of `beach`.
    pub(crate) fn run(&self, out: &mut Output) -> CliResult {
        dump(self, out)
    }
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

pub(super) fn dump(args: &TableArgs, out: &mut Output) -> CliResult {
    let mut dump = Dump::new(out);
    let Some(verb) = &args.verb else {
        let paths = args.store.paths(&args.paths)?;
        if args.unverified || args.layout || args.block.is_some() {
            args.select.refuse("--layout, --block or --unverified")?;
        }
        let selection = args.select.selection(&args.common, dump.out)?;
        // On a terminal, --entries alone selects the physical view, which shortens nothing.
        let is_pretty = args.view.is_pretty(dump.out) && (args.view.pretty || !args.entries);
        let status = match args.block {
            _ if args.unverified => super::unverified::tables(dump, &paths),
            _ if args.layout => bytes::layout(dump, &paths),
            Some(name) => bytes::block(dump, &paths, name, args.hex),
            None if !is_pretty => parts(dump, &paths, args.entries, &selection),
            None if args.entries || selection.is_given => pretty::entries(dump, &paths, &selection),
            None => pretty::dump(dump, &paths),
        }?;
        selection.warn_if_keyspace_is_unknown(out)?;
        return Ok(status);
    };
    if !matches!(verb, TableVerb::Get { .. }) || args.select.has_more_than_keyspace() {
        args.select.refuse("a command")?;
    }
    let has_view = args.entries || args.layout || args.view.pretty || args.view.physical;
    if !args.paths.is_empty() || has_view || args.unverified || args.block.is_some() {
        return Err(CommandError::Usage(
            "FILE|DIR and dump options cannot be combined with a command".to_owned(),
        ));
    }
    if let TableVerb::At { file, .. } | TableVerb::Get { file, .. } = verb
        && args.store.paths(std::slice::from_ref(file))?.len() > 1
    {
        return Err(CommandError::Usage("`at` and `get` take one path, and no --db".to_owned()));
    }
    match verb {
        TableVerb::At { file, offset } => bytes::at(&mut dump, file, *offset),
        TableVerb::Get { file, key, keyspace } => {
            let key = args.common.decode("KEY", key)?;
            let keyspace = keyspace.as_ref().or(args.select.keyspace.as_ref());
            let keyspace = get::keyspace(&dump, file, keyspace.map(String::as_str))?;
            get::get(dump, file, &keyspace.key(key).into_stored())
        }
        TableVerb::Histogram { paths, prefix } => {
            histogram::histogram(dump, &args.store.paths(paths)?, *prefix)
        }
        TableVerb::Doctor { paths, write_fixed } => {
            doctor::doctor(dump, &args.store.paths(paths)?, write_fixed.as_deref())
        }
    }
}

/// A function that dumps an SSTable, given its level, and returns whether it is intact.
type DumpTable<'f> = dyn FnMut(&mut Dump<'_>, &dyn File, Option<Level>) -> CliResult<bool> + 'f;

impl Dump<'_> {
    /// Dumps the SSTables at one path. Returns whether all of them could be read.
    fn tables_at(&mut self, path: &Path, dump_file: &mut DumpTable<'_>) -> CliResult<bool> {
        let was_incomplete = std::mem::take(&mut self.is_incomplete);
        self.tables(&[path.to_owned()], dump_file)?;
        let is_complete = !self.is_incomplete;
        self.is_incomplete |= was_incomplete;
        Ok(is_complete)
    }

    /// Returns the message for a store without SSTables.
    fn no_tables_message(&self, dir: &Path) -> String {
        let name = dir.to_string_lossy();
        if self.is_foreign_store(dir) {
            return format!("{name} has no SSTables");
        }
        let command = ShellCommand::new("beach flush").option("--db", dir);
        format!("{name} has no SSTables yet; to write one from the WAL, run: {command}")
    }
}

/// Dumps the parts of each SSTable.
fn parts(
    mut dump: Dump<'_>,
    paths: &[PathBuf],
    with_entries: bool,
    selection: &Selection,
) -> CliResult {
    let mut filter = EntryFilter::new(selection);
    let (mut blocks, mut entries, mut tombstones, mut damaged) = (0, 0, 0, 0);
    let dump_file: &mut DumpTable<'_> = &mut |dump, file, level| {
        let before = (filter.shown, filter.unchecked);
        let totals = if let Some(file) = foreign::open(dump, file) {
            foreign::parts(dump, &file, (level, with_entries), &mut filter)?
        } else {
            let mut printer = Printer::new(file, level);
            let mut progress = dump.out.reading_bar("read", Some(file.size()?));
            filter.read(file, with_entries, &mut |item| {
                if let TableItem::Block(report) = &item {
                    progress.set(report.handle.offset);
                }
                printer.item(dump, &item)
            })?
        };
        let counts =
            [(totals.blocks, "block"), (totals.entries, "entry"), (totals.tombstones, "tombstone")];
        let mut counts = counts.map(|(count, word)| plural(count, word)).join(", ");
        if selection.is_given {
            let shown = filter.shown - before.0;
            let unchecked = filter.unchecked - before.1;
            counts += &format!(", {shown} selected, {} unchecked", plural(unchecked, "byte"));
        }
        dump.end_of_file(file.path(), &counts, totals.damaged)?;
        blocks += totals.blocks;
        entries += totals.entries;
        tombstones += totals.tombstones;
        damaged += totals.damaged;
        Ok(totals.damaged == 0)
    };
    for path in paths {
        let files_before = dump.files;
        let is_empty = dump.tables_at(path, dump_file)? && dump.files == files_before;
        if is_empty && !dump.out.is_json() && !dump.is_foreign_store(path) {
            let message = dump.no_tables_message(path);
            dump.out.flush_stdout()?;
            dump.out.hint(message);
        }
    }
    let [shown, unchecked_bytes] =
        [filter.shown, filter.unchecked].map(|it| selection.is_given.then_some(it));
    dump.end(fields!(blocks, entries, tombstones, damaged, shown, unchecked_bytes))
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
            "x --hex f",
            "x --block x f",
            "x at f 0xg",
            "x --layout --entries f",
        ] {
            assert!(TableArgs::try_parse_from(line.split(' ')).is_err(), "{line}");
        }
    }
}
