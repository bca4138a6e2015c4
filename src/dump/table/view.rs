//! The views of SSTables. Each prints the entries of all engines in its method `entry`.
//!
//! There are two terminal views: `overview` summarizes files and stores, and `rows` lists entries.

mod overview;
mod parts;
mod rows;

use std::path::Path;

use super::entry::Entry;
use super::summary::TableSummary;
use crate::cli::output::Style;
use crate::cli::{CliResult, Output, plural};
use crate::dump::Dump;
use crate::dump::part::Part;
use crate::dump::table_files::TableFile;
use crate::inspect::Finding;
use crate::inspect::table::TableTotals;
use crate::shell_command::ShellCommand;

pub(super) use overview::Overview;
pub(super) use rows::RowView;

/// A part of an SSTable that is not an entry.
pub(super) trait TablePart: Part {
    fn findings(&self) -> &[Finding];

    fn add_to(&self, summary: &mut TableSummary, out: &Output);

    /// Returns the text that names the SSTable's column family before each key, if this part has it.
    fn key_label(&self) -> Option<String> {
        None
    }

    /// Warns of entries that no view shows.
    fn warn_of_omissions(&self, _: &mut Output) {}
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
        self.read.corrupt += file.read.corrupt;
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
    fn begin_file(&mut self, _: &TableFile) -> CliResult<bool> {
        Ok(true)
    }

    fn part(
        &mut self,
        dump: &mut Dump<'_>,
        table: &TableFile,
        part: &dyn TablePart,
    ) -> CliResult<()>;

    fn entry(&mut self, dump: &mut Dump<'_>, entry: &Entry<'_>) -> CliResult<()>;

    /// Prints the lines that were held back. The reader calls this before it reports an error.
    fn flush(&mut self, _: &mut Output) -> CliResult<()> {
        Ok(())
    }

    fn end_of_file(
        &mut self,
        dump: &mut Dump<'_>,
        table: &TableFile,
        totals: &FileTotals,
    ) -> CliResult<()> {
        dump.report_corrupt_file(table.file.path(), totals.read.corrupt);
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
fn verdict(dump: &Dump<'_>, corrupt: u64) -> (Style, String) {
    let (color, text) = dump.verdict(corrupt, INTACT);
    let places = (corrupt > 0).then(|| corruption_text(corrupt));
    let parts: Vec<String> = places.into_iter().chain(text.map(str::to_owned)).collect();
    (color, parts.join(", "))
}

fn corruption_text(corrupt: u64) -> String {
    format!("corruption in {}", plural(corrupt, "place"))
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
