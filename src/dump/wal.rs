//! `beach-walDump`: dumps, follows and salvages WAL files.

mod filter;
mod follow;
mod foreign;
mod frame;
mod keyspace_names;
mod last;
mod operation;
mod reader;
mod salvage;
mod stats;
mod view;
mod window;

use std::path::{Path, PathBuf};

use super::foreign_log::reject_foreign;
use super::frame_bytes;
use super::hex_dump::HexLayout;
use crate::SeqNo;
use crate::cli::{CliResult, CommandError, Output, fields};
use crate::dump::Dump;
use crate::dump::args::{WalArgs, WalVerb, WalWindow};
use crate::foreign::store::journal::ForeignJournals;
use crate::foreign::store::resolve::OpenTransactions;
use crate::inspect::inventory::StoreView;
use crate::inspect::wal_history::old_logs;
use crate::inspect::{FileKind, live_files};
use crate::vfs::Vfs;
use crate::vfs::os::OsVfs;
use filter::{Criteria, Quota, RecordFilter};
use last::Counted;
use reader::{WalReader, read_ingests};
use stats::OpStats;
use view::Summary;
use window::StoreHistory;

/// The work that the command line asks for.
enum Mode<'a> {
    List(Vec<PathBuf>),
    Follow(PathBuf),
    Hex(Vec<PathBuf>),
    Unverified(Vec<PathBuf>),
    At {
        file: &'a Path,
        offset: u64,
    },
    /// A dry run has no `good` file.
    Salvage {
        bad: &'a Path,
        good: Option<&'a Path>,
    },
}

impl Mode<'_> {
    /// Returns the mode, or an error if it does not fit the other options or the files.
    fn of(args: &WalArgs) -> CliResult<Mode<'_>> {
        if args.verb.is_some() {
            args.select.refuse("a command")?;
        }
        match &args.verb {
            Some(WalVerb::Salvage { bad, out, dry_run }) => {
                reject_foreign(bad, "salvage")?;
                let good = if *dry_run { None } else { out.as_deref() };
                return Ok(Mode::Salvage { bad, good });
            }
            Some(WalVerb::At { file, offset }) => {
                reject_foreign(file, "explaining a byte")?;
                return Ok(Mode::At { file, offset: *offset });
            }
            None => {}
        }

        let paths = args.store.paths(&args.paths)?;
        let require_own = |what| paths.iter().try_for_each(|path| reject_foreign(path, what));
        if args.unverified {
            args.select.refuse("--unverified")?;
            return Ok(Mode::Unverified(paths));
        }
        if args.hex {
            args.select.refuse("--hex")?;
            require_own("--hex")?;
            return Ok(Mode::Hex(paths));
        }
        if args.window.times.is_given() {
            require_own("selecting by time")?;
        }
        if !args.follow && !args.tail {
            return Ok(Mode::List(paths));
        }

        let is_count = |path: &PathBuf| {
            path.to_string_lossy().parse::<u64>().is_ok() && !OsVfs.exists(path).unwrap_or(true)
        };
        if args.tail && paths.iter().any(is_count) {
            let what = "--tail takes no number, and waits for new writes; --last N shows the last N operations";
            return Err(CommandError::Usage(what.to_owned()));
        }
        require_own("following a WAL")?;
        let [path] = &paths[..] else {
            let option = if args.tail { "--tail" } else { "--follow" };
            return Err(CommandError::Usage(format!(
                "{option} takes one WAL file or one store directory"
            )));
        };
        Ok(Mode::Follow(path.clone()))
    }
}

pub(super) fn dump(args: &WalArgs, out: &mut Output) -> CliResult {
    out.select_view(args.view);
    match Mode::of(args)? {
        Mode::List(paths) => list(args, &paths, out),
        Mode::Follow(_) if cfg!(target_family = "wasm") => Err(CommandError::needs_the_program()),
        Mode::Follow(path) => {
            let filter = args.filter(out)?;
            let view = view::choose(args, &filter, out);
            follow::follow(args, &path, &mut WalReader::new(filter, view), out)
        }
        Mode::Hex(paths) => {
            let layout = HexLayout::of(args.view, out);
            frame_bytes::hex(Dump::new(out), FileKind::Wal, &paths, layout)
        }
        Mode::Unverified(paths) => super::unverified::wals(Dump::new(out), &paths),
        Mode::At { file, offset } => frame_bytes::at(FileKind::Wal, file, offset, out),
        Mode::Salvage { bad, good } => salvage::salvage(bad, good, out),
    }
}

/// Dumps the selected operations of the WALs at the paths.
fn list(args: &WalArgs, paths: &[PathBuf], out: &mut Output) -> CliResult {
    out.expect_much();
    let mut filter = args.filter(out)?;
    let mut counted = match args.last {
        Some(count) => last::keep_last(&mut filter, paths, count),
        None => Counted::default(),
    };
    let view = view::choose(args, &filter, out);
    let mut reader = WalReader::new(filter, view);

    let mut dump = Dump::new(out);
    let mut missing_upto = None;
    let mut open = OpenTransactions::default();
    for path in paths {
        reader.view.begin_path(&mut dump, path);
        let with_old = args.wants_old_wals();
        let is_foreign =
            dump.dump_foreign_files(path, FileKind::Wal, with_old, |dump, wal, store| {
                foreign::dump(dump, wal, store.state.as_ref(), &mut reader, &mut open)
            })?;
        if is_foreign {
            dump.report_findings_between_wals(path)?;
            continue;
        }

        let is_store = live_files::is_dir(&dump.vfs, path);
        if is_store && with_old {
            let missing = dump_history(args, path, &mut counted, &mut dump, &mut reader)?;
            missing_upto = missing_upto.max(missing);
            continue;
        }

        if is_store {
            reader.begin_store(read_ingests(path), /* with_old */ false);
        }
        dump.dump_paths(
            std::slice::from_ref(path),
            |live| Ok(live.wals),
            |dump, file, expect| reader.wal(dump, file, &expect),
        )?;
        reader.remaining_ingests(&mut dump)?;
    }
    end(args, paths, dump, reader, missing_upto)
}

/// Dumps the retained and the live WALs of a store. Returns the last operation that might have been
/// shown, but is in no WAL.
fn dump_history(
    args: &WalArgs,
    dir: &Path,
    counted: &mut Counted,
    dump: &mut Dump<'_>,
    reader: &mut WalReader,
) -> CliResult<Option<SeqNo>> {
    let needs_oldest = !reader.filter.quota.is_skipping;
    let store = match counted.stores.remove(dir) {
        Some(store) => store,
        None => StoreHistory::read(dir)?,
    };
    let history = args.window.wals(dir, store, dump)?;
    if needs_oldest
        && args.asks_for_history()
        && let Some(gap) = &history.gap
    {
        dump.out.warn(&gap.warning);
    }
    reader.begin_store(history.ingests, /* with_old */ true);
    for past in history.wals {
        // With `--last`, an intact WAL whose operations are all skipped need not be read again.
        if past.is_whole && skips_all_of(past.wal.file.path(), &counted.files, &reader.filter.quota)
        {
            continue;
        }
        let target = (Ok(past.wal.file), past.wal.expect);
        dump.dump_files(dir, Ok(vec![target]), |dump, file, expect| {
            reader.wal(dump, &**file, &expect)
        })?;
    }
    reader.remaining_ingests(dump)?;

    let Some(gap) = history.gap else { return Ok(None) };
    if !needs_oldest {
        // A gap before the operations that `--last` shows does not change them.
        if reader.filter.first_unskipped.is_none_or(|first| gap.upto < first) {
            return Ok(None);
        }
        dump.out.warn(gap.warning);
    }
    Ok(Some(gap.upto))
}

/// Whether a WAL has selected operations, and the quota skips all of them. `counts` has the number of
/// selected operations in each WAL.
fn skips_all_of(path: &Path, counts: &[(PathBuf, u64)], quota: &Quota) -> bool {
    let name = Quota::name_of(path);
    let Some((_, count)) = counts.iter().find(|(file, _)| *file == name) else { return false };
    *count > 0 && quota.skips.get(&name) == Some(count)
}

/// Prints the statistics, the summary and the hints.
fn end(
    args: &WalArgs,
    paths: &[PathBuf],
    mut dump: Dump<'_>,
    mut reader: WalReader,
    missing_upto: Option<SeqNo>,
) -> CliResult {
    let is_live_only =
        !args.wants_old_wals() && paths.iter().all(|path| live_files::is_dir(&OsVfs, path));
    let range = &args.select.keys.range;
    let has_key_range = range.from.is_some() || range.to.is_some();
    let totals = reader.totals;
    reader.filter.check_keyspace(&dump, paths)?;
    let stats = reader.filter.stats.as_ref();
    // A request for the history has got a warning instead.
    let begins_after = missing_upto.filter(|_| !args.asks_for_history());
    let summary = Summary { totals, stats, is_live_only, has_key_range, begins_after };
    reader.view.summary(&mut dump, &summary)?;

    if is_live_only
        && (totals.ops == 0 || reader.filter.is_active())
        && !dump.is_incomplete
        && paths.iter().any(|dir| has_retained_wals(dir).unwrap_or(false))
    {
        dump.out.hint("the earlier writes were flushed to SSTables; --old shows the retained WALs");
    }
    let shown = reader.filter.shown();
    dump.end(fields!(..totals, shown, missing_upto))
}

impl WalArgs {
    /// Whether the options ask for past writes by their time or their place in the history.
    fn asks_for_history(&self) -> bool {
        self.old || self.last.is_some() || self.window != WalWindow::default()
    }

    /// The result of a selection must not depend on whether a flush happened to run.
    fn wants_old_wals(&self) -> bool {
        let selects = self.select.selects_keys() || !self.op.is_empty();
        self.asks_for_history() || (selects && !self.tail)
    }

    fn filter(&self, out: &mut Output) -> CliResult<RecordFilter> {
        let selection = self.select.selection(&self.common)?.with_kinds(&self.op);
        self.window.times.check(out)?;
        if let (Some(from), Some(to)) = (self.window.from_seq, self.window.to_seq)
            && from > to
        {
            let what = format!("--from-seq {from} is greater than --to-seq {to}");
            return Err(CommandError::Usage(what));
        }

        let stats = self.stats.then(|| OpStats::new(selection.prefix_size));
        let mut filter = RecordFilter::new(Criteria { window: self.window, selection });
        filter.stats = stats;
        Ok(filter)
    }
}

/// Whether a store of any engine has WALs that only `--old` shows.
fn has_retained_wals(dir: &Path) -> crate::Result<bool> {
    Ok(match ForeignJournals::with_loose_wals(&OsVfs, dir)? {
        Some(store) => store.files.iter().any(|it| it.source.is_wal && !it.is_live),
        None => !old_logs(&OsVfs, &StoreView::take(&OsVfs, dir)?)?.is_empty(),
    })
}
