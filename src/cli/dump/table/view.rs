//! The views of SSTables. Each prints the entries of all engines in its method `entry`.
//!
//! There are two terminal views: `overview` summarizes files and stores, and `rows` lists entries.

mod overview;
mod parts;
mod rows;

use std::path::Path;

use super::entry::Entry;
use crate::Level;
use crate::cli::output::Style;
use crate::cli::{CliResult, Dump, Output, plural};
use crate::foreign::store::parts::{ForeignBlock, ForeignHead};
use crate::inspect::Finding;
use crate::inspect::table::{TableItem, TableTotals};
use crate::shell_command::ShellCommand;
use crate::vfs::File;

pub(super) use overview::Overview;
pub(super) use parts::{JsonView, PhysicalView};
pub(super) use rows::RowView;

/// An SSTable, with its level if a manifest records it.
pub(super) struct TableFile<'a> {
    pub(super) file: &'a dyn File,
    pub(super) level: Option<Level>,
}

/// A part of an SSTable that is not an entry.
#[derive(Clone, Copy)]
pub(super) enum Part<'a> {
    BeachDb(&'a TableItem<'a>),
    /// The metadata of another engine's SSTable, and the problems in it.
    ForeignHead(&'a ForeignHead, &'a [Finding]),
    /// A block of another engine, and the name of its compression.
    ForeignBlock(&'a ForeignBlock, Option<&'a str>),
}

impl<'a> Part<'a> {
    pub(super) fn findings(self) -> &'a [Finding] {
        match self {
            Part::BeachDb(item) => item.finding().map_or(&[], std::slice::from_ref),
            Part::ForeignHead(_, findings) => findings,
            Part::ForeignBlock(block, _) => &block.findings,
        }
    }
}

/// The result of reading one SSTable, or the sum over several.
#[derive(Debug, Default)]
pub(super) struct FileTotals {
    pub(super) read: TableTotals,
    pub(super) is_selection: bool,
    /// The number of entries that a selection has shown.
    pub(super) shown: u64,
    /// The size of the data blocks that a selection has not read.
    pub(super) unchecked: u64,
}

impl FileTotals {
    pub(super) fn add(&mut self, file: &FileTotals) {
        self.read.blocks += file.read.blocks;
        self.read.entries += file.read.entries;
        self.read.tombstones += file.read.tombstones;
        self.read.damaged += file.read.damaged;
        self.shown += file.shown;
        self.unchecked += file.unchecked;
    }
}

/// Prints the content of SSTables. A view that omits a part keeps the default method.
pub(super) trait TableView {
    /// Starts a path argument, and looks up the names of its keyspaces.
    fn begin_path(&mut self, dump: &mut Dump<'_>, path: &Path) {
        dump.load_legend(path);
    }

    /// Starts a file, and returns whether the view wants its entries.
    fn begin_file(&mut self, table: &TableFile<'_>) -> CliResult<bool>;

    fn part(&mut self, dump: &mut Dump<'_>, table: &TableFile<'_>, part: Part<'_>)
    -> CliResult<()>;

    fn entry(&mut self, dump: &mut Dump<'_>, entry: &Entry<'_>) -> CliResult<()>;

    /// Prints the lines that were held back. The reader calls this before it reports an error.
    fn flush(&mut self, _: &mut Output) -> CliResult<()> {
        Ok(())
    }

    fn end_of_file(
        &mut self,
        dump: &mut Dump<'_>,
        table: &TableFile<'_>,
        totals: &FileTotals,
    ) -> CliResult<()> {
        dump.report_corrupt_file(table.file.path(), totals.read.damaged);
        Ok(())
    }

    /// Ends a path argument. It `is_empty` if it is a store without SSTables.
    fn end_of_path(&mut self, _: &mut Dump<'_>, _: &Path, _is_empty: bool) -> CliResult<()> {
        Ok(())
    }

    fn summary(&mut self, _: &mut Dump<'_>, _: &FileTotals) -> CliResult<()> {
        Ok(())
    }
}

/// The verdict of the terminal views on an intact file or store.
const INTACT: &str = "no corruption found";

/// Returns the color and the text of the verdict on a dump with this many corrupt places.
fn verdict(dump: &Dump<'_>, damaged: u64) -> (Style, String) {
    let (color, text) = dump.verdict(damaged, INTACT);
    let places = (damaged > 0).then(|| corruption_text(damaged));
    let parts: Vec<String> = places.into_iter().chain(text.map(str::to_owned)).collect();
    (color, parts.join(", "))
}

fn corruption_text(damaged: u64) -> String {
    format!("corruption in {}", plural(damaged, "place"))
}

/// Gives the output the keyspace names of the store that is, or contains, the path.
fn load_keyspace_names(dump: &mut Dump<'_>, path: &Path) {
    let store = dump.store_at(path);
    if store.is_of_another_store(path) {
        dump.out.data.keyspaces.clear();
    } else if dump.out.data.keyspaces != *store.keyspace_names() {
        dump.out.data.keyspaces.clone_from(store.keyspace_names());
    }
}

fn no_tables_message(dump: &Dump<'_>, dir: &Path) -> String {
    let name = dir.to_string_lossy();
    if dump.is_foreign_store(dir) {
        return format!("{name} has no SSTables");
    }
    let command = ShellCommand::new("beach flush").option("--db", dir);
    format!("{name} has no SSTables yet; to write one from the WAL, run: {command}")
}
