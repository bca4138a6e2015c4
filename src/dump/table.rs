//! `beach-sstDump`: dumps and analyzes SSTables.

mod bytes;
mod doctor;
mod entry;
mod filter;
mod foreign_parts;
mod get;
mod histogram;
mod largest_values;
mod native_parts;
mod reader;
mod size_bar;
mod summary;
mod view;

use super::Dump;
use super::hex_dump::HexLayout;
use super::view::{JsonView, PhysicalView};
use crate::cli::{CliResult, CommandError, Output};
use crate::dump::args::{OpKind, TableArgs, TableVerb};
use crate::inspect::table::PartName;
use view::{Overview, RowView, TableView};

/// The work that the command line asks for, if it has no subcommand.
enum Mode {
    List,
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
        Ok(Mode::List)
    }
}

/// Returns the view that the command line selects.
fn choose_view(args: &TableArgs, is_selection: bool, out: &Output) -> Box<dyn TableView> {
    if out.is_json() {
        Box::new(JsonView)
    } else if !args.view.is_pretty(out) {
        Box::new(PhysicalView)
    } else if args.entries || is_selection {
        Box::new(RowView::new(out, is_selection))
    } else {
        Box::new(Overview::default())
    }
}

pub(super) fn dump(args: &TableArgs, out: &mut Output) -> CliResult {
    if let Some(verb) = &args.verb {
        return run_command(args, verb, Dump::new(out));
    }

    let paths = args.store.paths(&args.paths)?;
    out.select_view(args.view);
    let mode = Mode::of(args, out)?;
    let selection = args.select.selection(&args.common)?.with_kinds(&args.op);

    let dump = Dump::new(out);
    match mode {
        Mode::List => {
            let mut view = choose_view(args, selection.is_given, dump.out);
            reader::dump(dump, &paths, &selection, &mut *view)
        }
        Mode::Layout(hex) => bytes::layout(dump, &paths, hex),
        Mode::Block(name, hex) => bytes::block(dump, &paths, name, hex),
        Mode::Unverified => super::unverified::tables(dump, &paths),
    }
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
