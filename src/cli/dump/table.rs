//! `beach-sstDump`: dumps and analyzes SSTables.

mod bytes;
mod doctor;
mod entries;
mod filter;
mod foreign;
mod get;
mod histogram;
mod largest_values;
mod pretty;
mod print;
mod size_bar;
mod summary;

use crate::cli::args::{OpKind, TableArgs, TableVerb};
use crate::shell_command::ShellCommand;
use std::path::{Path, PathBuf};

use super::Dump;
use super::hex_dump::HexLayout;
use super::selection::Selection;
use crate::cli::{CliResult, CommandError, Output, fields, plural};
use crate::inspect::live_files;
use crate::inspect::table::{PartName, TableItem};

use crate::Level;
use crate::vfs::File;
use filter::EntryFilter;
use print::Printer;

/// The work that the command line asks for, if it has no subcommand.
enum Mode {
    /// The terminal view: a summary of each file, or a row for each SSTable of a store.
    Summary,
    /// The terminal view of the selected entries.
    Entries,
    /// The physical view or JSON.
    Parts,
    Layout(Option<HexLayout>),
    Block(PartName, Option<HexLayout>),
    Unverified,
}

impl Mode {
    /// Returns the mode, or an error if it does not fit the other options.
    fn of(args: &TableArgs, out: &Output) -> CliResult<Mode> {
        if args.unverified || args.layout || args.hex || args.block.is_some() {
            args.select.refuse("--layout, --hex, --block or --unverified")?;
        }
        if args.op.contains(&OpKind::Ingest) {
            let message = "an ingest is not a kind of entry; `beach-walDump --old --op ingest` lists the ingests";
            return Err(CommandError::Usage(message.to_owned()));
        }

        let hex = args.hex.then(|| HexLayout::of(args.view, out));
        if args.unverified {
            return Ok(Mode::Unverified);
        }
        if let Some(name) = args.block {
            return Ok(Mode::Block(name, hex));
        }
        if args.hex && out.is_json() {
            return Err(CommandError::Usage("--hex with --json needs --block".to_owned()));
        }
        if args.layout || args.hex {
            return Ok(Mode::Layout(hex));
        }
        if !args.view.is_pretty(out) {
            return Ok(Mode::Parts);
        }
        let lists_entries = args.entries || args.select.is_given() || !args.op.is_empty();
        Ok(if lists_entries { Mode::Entries } else { Mode::Summary })
    }
}

pub(super) fn dump(args: &TableArgs, out: &mut Output) -> CliResult {
    if let Some(verb) = &args.verb {
        return run_command(args, verb, Dump::new(out));
    }

    let paths = args.store.paths(&args.paths)?;
    out.select_view(args.view);
    let mode = Mode::of(args, out)?;
    let selection = args.select.selection(&args.common, out)?.with_kinds(&args.op);

    let dump = Dump::new(out);
    let status = match mode {
        Mode::Summary => pretty::dump(dump, &paths),
        Mode::Entries => pretty::entries(dump, &paths, &selection),
        Mode::Parts => parts(dump, &paths, args, &selection),
        Mode::Layout(hex) => bytes::layout(dump, &paths, hex),
        Mode::Block(name, hex) => bytes::block(dump, &paths, name, hex),
        Mode::Unverified => super::unverified::tables(dump, &paths),
    }?;
    selection.warn_if_keyspace_is_unknown(out);
    Ok(status)
}

fn run_command(args: &TableArgs, verb: &TableVerb, mut dump: Dump<'_>) -> CliResult {
    if !matches!(verb, TableVerb::Get { .. }) || args.select.has_more_than_keyspace() {
        args.select.refuse("a command")?;
    }
    let has_view =
        args.entries || args.layout || args.hex || args.view.pretty || args.view.physical;
    let selects_parts = args.unverified || args.block.is_some() || !args.op.is_empty();
    if !args.paths.is_empty() || has_view || selects_parts {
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

/// Dumps the parts of each SSTable. By default, a file has its entries listed, and a store does not.
fn parts(
    mut dump: Dump<'_>,
    paths: &[PathBuf],
    args: &TableArgs,
    selection: &Selection,
) -> CliResult {
    let mut filter = EntryFilter::new(selection);
    let mut blocks = 0;
    let mut entries = 0;
    let mut tombstones = 0;
    let mut damaged = 0;
    let mut dump_file = |dump: &mut Dump<'_>, file: &dyn File, level, with_entries| {
        let shown_before = filter.shown;
        let unchecked_before = filter.unchecked;
        let totals = if let Some(file) = foreign::open(dump, file) {
            foreign::parts(dump, &file, level, with_entries, &mut filter)?
        } else {
            let mut printer = Printer::new(level);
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
            let selected_count = filter.shown - shown_before;
            let unchecked = filter.unchecked - unchecked_before;
            counts +=
                &format!(", {selected_count} selected, {} unchecked", plural(unchecked, "byte"));
        }
        dump.end_of_file(file.path(), &counts, totals.damaged)?;

        blocks += totals.blocks;
        entries += totals.entries;
        tombstones += totals.tombstones;
        damaged += totals.damaged;
        Ok(totals.damaged == 0)
    };

    let lists_entries = args.entries || selection.is_given;
    let is_default_view = !lists_entries && !args.view.physical && !dump.out.is_json();
    let mut has_hinted = false;
    for path in paths {
        let is_store = live_files::is_dir(&dump.vfs, path);
        let with_entries = lists_entries || (is_default_view && !is_store);
        let files_before = dump.files;
        dump.load_legend(path);
        let is_complete = dump.tables_at(path, &mut |dump, file, level| {
            if is_default_view && is_store && !has_hinted {
                has_hinted = true;
                dump.out
                    .hint("this lists the blocks of each SSTable; --entries adds their entries");
            }
            dump_file(dump, file, level, with_entries)
        })?;

        let is_empty = is_complete && dump.files == files_before;
        if is_empty && !dump.out.is_json() && !dump.is_foreign_store(path) {
            let message = dump.no_tables_message(path);
            dump.out.hint(message);
        }
    }

    if dump.out.is_json() && !lists_entries && blocks > 0 {
        dump.out.hint(
            "this lists only the blocks; --entries adds the entries, with their keys and values",
        );
    }
    let shown = selection.is_given.then_some(filter.shown);
    let unchecked_bytes = selection.is_given.then_some(filter.unchecked);
    dump.end(fields!(blocks, entries, tombstones, damaged, shown, unchecked_bytes))
}
