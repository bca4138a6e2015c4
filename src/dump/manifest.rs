//! `beach-manifest`: dumps and analyzes manifests.

mod check;
mod file_history;
mod file_list;
mod filter;
mod foreign;
mod foreign_parts;
mod html;
mod native_parts;
mod parts;
mod summarize;
mod terminal;
mod tree;
mod view;

use std::path::{Path, PathBuf};

use serde::Serialize;

use super::hex_dump::HexLayout;
use super::selection::Selection;
use super::{Dump, foreign_log, frame_bytes};
use crate::Settings;
use crate::cli::{CliResult, CommandError, Output, Status, fields, finding, plural};
use crate::dump::args::{ManifestArgs, ManifestVerb, StoreOption};
use crate::dump::settings::dump_settings;
use crate::inspect::frames::FileExpectation;
use crate::inspect::live_files::LiveFiles;
use crate::inspect::manifest::history::{
    HistoryEvent, HistoryTotals, ManifestHistory, MissingEdits,
};
use crate::inspect::manifest::{ManifestItem, read_manifest};
use crate::inspect::{FileKind, State, live_files, utc};
use crate::vfs::os::OsVfs;
use crate::vfs::{Access, File, Vfs};
use filter::EditFilter;
use terminal::TerminalView;
use tree::StoreVersion;
use view::ManifestView;

impl ManifestVerb {
    /// Returns the one store or manifest that the subcommand reads.
    fn target(&self, store: &StoreOption) -> CliResult<PathBuf> {
        let given = match self {
            ManifestVerb::Lsm { target, .. }
            | ManifestVerb::File { target, .. }
            | ManifestVerb::Diff { target, .. }
            | ManifestVerb::Summarize { target }
            | ManifestVerb::Check { target }
            | ManifestVerb::Html { target, .. } => target.path.as_slice(),
            ManifestVerb::At { file, .. } => std::slice::from_ref(file),
        };
        match &store.paths(given)?[..] {
            [path] => Ok(path.clone()),
            _ => Err(CommandError::Usage("give either DIR|FILE or --db DIR, not both".to_owned())),
        }
    }
}

/// The work that the command line asks for.
enum Mode<'a> {
    /// Lists the edits of the manifests at these paths.
    List(Vec<PathBuf>),
    /// Shows the bytes of the manifests at these paths.
    Hex(Vec<PathBuf>),
    /// Runs a subcommand on one store or manifest.
    Command(&'a ManifestVerb, PathBuf),
}

impl Mode<'_> {
    /// Returns the mode, or an error if it does not fit the other options.
    fn of(args: &ManifestArgs) -> CliResult<Mode<'_>> {
        let Some(verb) = &args.verb else {
            let paths = args.store.paths(&args.paths)?;
            if !args.hex {
                return Ok(Mode::List(paths));
            }
            args.select.refuse("--hex")?;
            for path in &paths {
                foreign_log::reject_foreign(path, "--hex")?;
            }
            return Ok(Mode::Hex(paths));
        };

        let refuse = |what: &str| Err(CommandError::Usage(what.to_owned()));
        if !args.paths.is_empty() || args.at.is_some() || args.history {
            return refuse(
                "DIR|FILE and options go after the command, as in: beach-manifest lsm shop",
            );
        }
        args.select.refuse("a command")?;
        if args.times.is_given() || args.last.is_some() {
            return refuse("--since, --until and --last cannot be combined with a command");
        }
        if args.view.pretty {
            return refuse("--pretty cannot be used with a command");
        }
        if args.hex {
            return refuse("--hex cannot be used with a command");
        }
        Ok(Mode::Command(verb, verb.target(&args.store)?))
    }
}

pub(super) fn run(args: &ManifestArgs, out: &mut Output) -> CliResult {
    let (verb, target) = match Mode::of(args)? {
        Mode::List(paths) => return list(args, &paths, out),
        Mode::Hex(paths) => {
            let layout = HexLayout::of(args.view, out);
            return frame_bytes::hex(Dump::new(out), FileKind::Manifest, &paths, layout);
        }
        Mode::Command(verb, target) => (verb, target),
    };

    let is_pretty = args.view.is_pretty(out);
    let mut dump = Dump::new(out);
    match verb {
        ManifestVerb::Lsm { at, .. } => lsm(dump, &target, *at, is_pretty),
        ManifestVerb::File { number, .. } => file_history::file(&mut dump, &target, *number),
        ManifestVerb::Diff { from, to, .. } => tree::diff(&mut dump, &target, *from, *to),
        ManifestVerb::Summarize { .. } => summarize::summarize(&mut dump, &target),
        ManifestVerb::Check { .. } => check::check(&mut dump, &target),
        ManifestVerb::At { offset, .. } => {
            foreign_log::reject_foreign(&target, "explaining a byte")?;
            frame_bytes::at(FileKind::Manifest, &target, *offset, dump.out)
        }
        ManifestVerb::Html { .. } if cfg!(target_family = "wasm") => {
            Err(CommandError::needs_the_program())
        }
        ManifestVerb::Html { out, .. } => html::html(&mut dump, &target, out.as_deref()),
    }
}

/// Shows the tree of a store of any engine.
fn lsm(mut dump: Dump<'_>, target: &Path, at: Option<u64>, is_pretty: bool) -> CliResult {
    let all = Selection::default();
    let view = view::choose(is_pretty.then(TerminalView::of_whole_tree), dump.out);
    let mut edits = EditDump::new(&all, at, view);
    let is_foreign = dump.dump_foreign_files(
        target,
        FileKind::Manifest,
        /* with_old */ false,
        |dump, manifest, _| foreign::dump(dump, manifest, /* with_edits */ false, &mut edits),
    )?;
    if !is_foreign {
        return tree::lsm(&mut dump, target, at, is_pretty);
    }
    edits.view.summary(&mut dump, &count_text(None, edits.counts.edits))?;
    dump.end(edits.counts)
}

/// Opens the history of a store or of one manifest.
fn open(dump: &Dump<'_>, path: &Path) -> CliResult<ManifestHistory> {
    foreign_log::reject_foreign(path, "every command except lsm")?;
    if live_files::is_dir(&dump.vfs, path) {
        return Ok(ManifestHistory::of_store(&dump.vfs, path)?);
    }
    Ok(ManifestHistory::of_file(dump.vfs.open(path, Access::Read)?)?)
}

/// The result of reading a store's manifest history.
struct HistoryEnd {
    state: State,
    /// Whether the last edits could not be read.
    is_truncated: bool,
}

/// Reads the manifest history, reports missing edits and corruption, and passes every event to
/// `on_event`.
fn read_history(
    dump: &mut Dump<'_>,
    target: &Path,
    on_event: &mut dyn FnMut(&HistoryEvent<'_>),
) -> CliResult<HistoryEnd> {
    let history = open(dump, target)?;
    let mut is_truncated = false;
    let mut edits = 0;
    let mut progress = dump.out.count_bar("edits", None);
    let totals: HistoryTotals = history.read(&mut |event| {
        match &event {
            HistoryEvent::Finding(found) => {
                dump.add_status(finding::status(found));
                dump.finding(Some(found))?;
                if found.is_corruption() {
                    dump.out.error(found);
                }
            }
            HistoryEvent::MissingEdits(gap) => {
                is_truncated |= gap.last.is_none();
                self::gap(dump, *gap)?;
            }
            HistoryEvent::Edit(_) => {
                edits += 1;
                progress.set(edits);
            }
        }
        on_event(&event);
        Ok::<(), CommandError>(())
    })?;
    drop(progress);

    Ok(HistoryEnd { state: totals.state, is_truncated })
}

/// Reports which edits are missing.
fn gap(dump: &mut Dump<'_>, gap: MissingEdits) -> CliResult<()> {
    if !dump.out.is_json() {
        dump.out.hint(gap_text(gap));
    }
    dump.out.report(fields!("gap", ..gap))
}

/// Describes missing edits, as in `edits 1 to 40 are gone: their manifests were dropped`.
fn gap_text(gap: MissingEdits) -> String {
    match gap {
        MissingEdits { first: 1, last: Some(last) } => {
            format!("edits 1 to {last} are gone: their manifests were dropped")
        }
        MissingEdits { first, last: Some(last) } if first == last => {
            format!("edit {first} is missing")
        }
        MissingEdits { first, last: Some(last) } => format!("edits {first} to {last} are missing"),
        MissingEdits { first, last: None } => {
            format!("edit {first} and later ones cannot be read")
        }
    }
}

/// The totals of a manifest dump.
#[derive(Default, Serialize)]
struct EditCounts {
    edits: u64,
    torn: u64,
    #[serde(rename = "damaged")]
    corrupt: u64,
}

/// The state of a dump of edits, over all manifests.
struct EditDump<'s> {
    /// The last edit to show.
    at: Option<u64>,
    /// Whether that edit was reached.
    is_found: bool,
    /// The number and the time of the oldest edit of the current store.
    oldest: Option<(u64, u64)>,
    counts: EditCounts,
    filter: EditFilter<'s>,
    view: Box<dyn ManifestView>,
}

/// Dumps the selected edits.
fn list(args: &ManifestArgs, paths: &[PathBuf], out: &mut Output) -> CliResult {
    let selection = args.select.selection(&args.common)?;
    if args.times.is_given() {
        for path in paths {
            foreign_log::reject_foreign(path, "selecting by time")?;
        }
    }
    args.times.check(out)?;

    out.select_view(args.view);
    let view = view::choose(args.view.is_pretty(out).then(TerminalView::default), out);
    let mut edits = EditDump::new(&selection, args.at, view);
    if let Some(count) = args.last {
        // A first pass counts the selected edits, so that none has to be held in memory.
        let mut silent = Output::silent();
        let mut counter = EditDump::new(&selection, args.at, view::choose(None, &silent));
        dump_edits(&mut Dump::new(&mut silent), args, paths, &mut counter)?;
        edits.filter.keep_last(count, counter.filter.selected);
    }
    let mut dump = Dump::new(out);
    dump_edits(&mut dump, args, paths, &mut edits)?;

    if let Some(at) = args.at
        && !edits.is_found
        && !dump.is_incomplete
    {
        return Err(tree::no_such_edit(Some(at)));
    }
    selection.check_keyspace(&dump, paths)?;
    edits.view.summary(&mut dump, &count_text(edits.filter.shown(), edits.counts.edits))?;
    edits.view.hint_if_abridged(dump.out);
    let range = &args.select.keys.range;
    if edits.filter.selected == 0 && (range.from.is_some() || range.to.is_some()) {
        dump.out.hint("--from and --to select keys; for times, use --since and --until");
    }
    dump.end(fields!(..counts: edits.counts, shown: edits.filter.shown()))
}

fn dump_edits(
    dump: &mut Dump<'_>,
    args: &ManifestArgs,
    paths: &[PathBuf],
    edits: &mut EditDump<'_>,
) -> CliResult<()> {
    let selection = edits.filter.selection;
    let history =
        args.history || selection.selects_keys() || args.times.is_given() || args.last.is_some();
    edits.filter.times = args.times;

    for path in paths {
        // A manifest of LevelDB, RocksDB or Pebble numbers its edits from 1, so `--at` applies to
        // the current manifest only.
        let with_old = history && args.at.is_none();
        let is_foreign =
            dump.dump_foreign_files(path, FileKind::Manifest, with_old, |dump, manifest, _| {
                foreign::dump(dump, manifest, /* with_edits */ true, edits)
            })?;
        if is_foreign {
            edits.is_found = args.at.is_some();
            continue;
        }

        edits.view.begin_path(dump, path);
        edits.oldest = None;
        edits.filter.keys = Some(selection.keys_at(path));
        dump.dump_paths(
            std::slice::from_ref(path),
            |live| manifests(live, history, args.at),
            |dump, file, expect| Ok(edits.is_found || edits.manifest(dump, file, &expect)?),
        )?;
        edits.warn_if_history_is_too_short(dump.out);
        if edits.shows_tree() && args.at.is_none() && live_files::is_dir(&dump.vfs, path) {
            settings(dump, path)?;
        }
    }
    Ok(())
}

/// Prints a store's saved settings, or reports why they cannot be read.
fn settings(dump: &mut Dump<'_>, dir: &Path) -> CliResult<()> {
    match Settings::read(&dump.vfs, dir) {
        Ok(saved) => dump_settings(saved, dump.out),
        Err(error) => {
            dump.add_status(Status::of(&error));
            dump.out.error(error);
            Ok(())
        }
    }
}

/// Returns a store's current manifest and, if `with_history` is set, the older ones before it. With
/// `at`, it returns those up to that edit.
fn manifests(
    live: LiveFiles,
    with_history: bool,
    at: Option<u64>,
) -> crate::Result<Vec<(PathBuf, FileExpectation)>> {
    let Some(current) = live.manifest else { return Ok(Vec::new()) };
    if !with_history && at.is_none() {
        return Ok(vec![(current, live.manifest_expect)]);
    }

    let dir = current.parent().unwrap_or(Path::new("."));
    let mut links = ManifestHistory::of_store(&OsVfs, dir)?.links;
    links.retain(|link| link.lineage.zip(at).is_none_or(|(lineage, at)| lineage.edits < at));
    Ok(links.into_iter().map(|it| (it.file.path().to_owned(), it.expect)).collect())
}

impl<'s> EditDump<'s> {
    fn new(selection: &'s Selection, at: Option<u64>, view: Box<dyn ManifestView>) -> EditDump<'s> {
        let counts = EditCounts::default();
        let filter = EditFilter::new(selection);
        EditDump { at, is_found: false, oldest: None, counts, filter, view }
    }

    /// Dumps the edits of one manifest, and returns whether it is intact.
    fn manifest(
        &mut self,
        dump: &mut Dump<'_>,
        file: &dyn File,
        expect: &FileExpectation,
    ) -> CliResult<bool> {
        let mut state = State::default();
        let mut end = 0;
        let mut count = 0;
        self.filter.begin_file();

        let totals = read_manifest(file, expect, &mut |item| {
            // Corruption after the edit of `--at` counts in the verdict, so it is shown too.
            if self.is_found && !item.finding().is_some_and(|found| found.is_corruption()) {
                return Ok(());
            }
            let is_shown = match &item {
                _ if self.is_found => false,
                ManifestItem::Frame(report) => {
                    let time_ms = report.edit.as_ref().map(|edit| edit.time_ms);
                    self.oldest = self.oldest.or(report.number.zip(time_ms));
                    report.edit.as_ref().is_none_or(|it| self.filter.takes(it))
                }
                _ => true,
            };
            if is_shown || item.finding().is_some() {
                match &item {
                    ManifestItem::Header(header) => self.view.header(dump, *header)?,
                    ManifestItem::Frame(edit) => self.view.edit(dump, &**edit)?,
                    ManifestItem::Hole(hole) => self.view.hole(dump, hole)?,
                    ManifestItem::Unused { offset, size } => {
                        self.view.unused(dump, *offset, *size)?
                    }
                }
            }
            dump.finding(item.finding())?;

            // With `--at`, the edits are applied here, because the reader's totals describe the last edit.
            if let Some(at) = self.at
                && !self.is_found
                && let ManifestItem::Frame(report) = &item
            {
                count += 1;
                if let Some(edit) = &report.edit
                    && report.number.is_some()
                {
                    let applied = state.apply(edit);
                    end = report.offset + report.size;
                    self.is_found = applied.is_ok() && report.number == Some(at);
                }
            }
            Ok::<(), CommandError>(())
        })?;

        let version = match self.at {
            Some(_) => self.is_found.then_some(StoreVersion { state, end, is_partial: false }),
            None => {
                count = totals.edits;
                let end = totals.state_end;
                let is_partial = totals.is_partial;
                Some(StoreVersion { state: totals.state, end, is_partial })
            }
        };
        if let Some(version) = version
            && self.shows_tree()
        {
            self.view.version(dump, &version)?;
        }

        let torn = totals.torn;
        let corrupt = totals.corrupt;
        self.end_of_file(dump, file.path(), EditCounts { edits: count, torn, corrupt })
    }

    /// Warns if edits of the selected period may be in manifests that no longer exist.
    fn warn_if_history_is_too_short(&self, out: &mut Output) {
        let times = self.filter.times;
        if let Some((number @ 2.., time_ms)) = self.oldest
            && times.is_given()
            && times.since_ms().is_none_or(|since| since < time_ms)
        {
            out.warn(format_args!("the history begins with edit {number}, at {}", utc(time_ms)));
        }
    }

    /// A selection shows only edits.
    fn shows_tree(&self) -> bool {
        self.filter.shown().is_none()
    }

    /// Prints the last line about a manifest, and returns whether the manifest is intact.
    fn end_of_file(
        &mut self,
        dump: &mut Dump<'_>,
        path: &Path,
        file: EditCounts,
    ) -> CliResult<bool> {
        let edits = count_text(self.filter.shown_in_file(), file.edits);
        self.view.end_of_file(dump, path, &edits, file.corrupt)?;

        self.counts.edits += file.edits;
        self.counts.torn += file.torn;
        self.counts.corrupt += file.corrupt;
        Ok(file.corrupt == 0)
    }
}

/// Counts edits in words, as in `3 of 272 edits`. `shown` is `None` if there is no selection.
fn count_text(shown: Option<u64>, total: u64) -> String {
    let shown = shown.map_or(String::new(), |count| format!("{count} of "));
    format!("{shown}{}", plural(total, "edit"))
}
