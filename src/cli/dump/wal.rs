//! `beach-walDump`: dumps, follows and salvages WAL files.

mod bytes;
mod filter;
mod follow;
mod foreign;
mod keyspace_names;
mod last;
mod print;
mod printer;
#[cfg(all(feature = "server", unix))]
mod raft_rows;
mod rows;
mod stats;
mod terminal;
mod window;

use std::path::{Path, PathBuf};

use super::foreign_log;
use crate::SeqNo;
use crate::cli::args::{LogWindow, WalArgs, WalVerb};
use crate::cli::dump::wal::filter::{Criteria, Quota, RecordFilter};
use crate::cli::dump::wal::printer::{LogPrinter, read_ingests};
use crate::cli::dump::wal::stats::OpStats;
use crate::cli::{ByteString, CliResult, CommandError, Dump, Output, Status, fields, plural};
use crate::inspect::FileKind;
use crate::inspect::foreign::journal::ForeignJournals;
use crate::inspect::foreign::resolve::OpenTransactions;
use crate::inspect::frames::{self, FileExpectation};
use crate::inspect::live_files;
use crate::inspect::log_history::old_logs;
use crate::inspect::region::{Purpose, Region};
use crate::inspect::salvage::{self, Salvaged};
use crate::inspect::view::StoreView;
use crate::inspect::wal::{LogItem, LogRecord, LogTotals, read_log};
use crate::vfs::os::OsVfs;
use crate::vfs::{Access, File, Vfs};

pub(super) fn dump(args: &WalArgs, out: &mut Output) -> CliResult {
    if args.verb.is_some() {
        args.select.refuse("a command")?;
    }
    match &args.verb {
        Some(WalVerb::Salvage { bad, out: good, dry_run }) => {
            foreign_log::reject_foreign(bad, "salvage")?;
            let good = if *dry_run { None } else { good.as_deref() };
            return salvage(bad, good, out);
        }
        Some(WalVerb::At { file, offset }) => {
            foreign_log::reject_foreign(file, "explaining a byte")?;
            return at(file, *offset, out);
        }
        None => {}
    }

    let paths = args.store.paths(&args.paths)?;
    if args.unverified {
        args.select.refuse("--unverified")?;
        return super::unverified::logs(Dump::new(out), &paths);
    }

    out.select_view(args.view);
    if args.hex {
        args.select.refuse("--hex")?;
        let layout = super::hex_dump::HexLayout::of(args.view, out);
        return bytes::hex(Dump::new(out), &paths, layout);
    }

    let mut filter = args.filter(out)?;
    let counts = match args.last {
        Some(count) => last::keep_last(&mut filter, &paths, count),
        None => Vec::new(),
    };
    let mut printer = LogPrinter::new(args, filter, out);
    if args.window.times.is_given() {
        for path in &paths {
            foreign_log::reject_foreign(path, "selecting by time")?;
        }
    }
    if args.follow || args.tail {
        if cfg!(target_family = "wasm") {
            return Err(CommandError::needs_the_program());
        }
        for path in &paths {
            foreign_log::reject_foreign(path, "following a WAL")?;
        }
        return follow::follow(args, &paths, &mut printer, out);
    }

    let mut dump = Dump::new(out);
    let mut all = LogTotals::default();
    let mut missing_upto = None;
    let mut open = OpenTransactions::default();
    for path in &paths {
        if printer.view.is_none() {
            dump.load_legend(path);
        }
        let is_foreign = dump.dump_foreign_files(
            path,
            FileKind::Wal,
            args.wants_old_logs(),
            |dump, log, store| {
                let totals =
                    foreign::dump(dump, log, store.state.as_ref(), &mut printer, &mut open)?;
                add(&mut all, &totals);
                Ok(totals.damaged == 0)
            },
        )?;
        if is_foreign {
            dump.report_gaps_between_logs(path)?;
            continue;
        }

        let is_store = live_files::is_dir(&dump.vfs, path);
        if is_store && args.wants_old_logs() {
            let missing = dump_history(args, path, &counts, &mut dump, &mut printer, &mut all)?;
            missing_upto = missing_upto.max(missing);
        } else {
            if is_store {
                printer.begin_store(read_ingests(path), /* with_old */ false);
            }
            dump.dump_paths(
                std::slice::from_ref(path),
                |live| Ok(live.logs),
                |dump, file, expect| dump_log(dump, file, &expect, &mut printer, &mut all),
            )?;
            printer.remaining_ingests(&mut dump)?;
        }
    }
    end(args, &paths, dump, printer, all, missing_upto)
}

/// Dumps the retained and the live WALs of a store. Returns the last operation that might have been
/// shown, but is in no WAL.
fn dump_history(
    args: &WalArgs,
    dir: &Path,
    counts: &[(PathBuf, u64)],
    dump: &mut Dump<'_>,
    printer: &mut LogPrinter,
    all: &mut LogTotals,
) -> CliResult<Option<SeqNo>> {
    let needs_oldest = !printer.filter.quota.is_skipping;
    let history = args.window.logs(dir, needs_oldest, dump)?;
    printer.begin_store(history.ingests, /* with_old */ true);
    for past in history.logs {
        // With `--last`, an intact WAL whose operations are all skipped need not be read again.
        if past.is_whole && skips_all_of(past.log.file.path(), counts, &printer.filter.quota) {
            continue;
        }
        let target = (Ok(past.log.file), past.log.expect);
        dump.dump_files(dir, Ok(vec![target]), |dump, file, expect| {
            dump_log(dump, file, &expect, printer, all)
        })?;
    }
    printer.remaining_ingests(dump)?;

    let Some(gap) = history.gap else { return Ok(None) };
    if !needs_oldest {
        // A gap before the operations that `--last` shows does not change them.
        if printer.filter.first_unskipped.is_none_or(|first| gap.upto < first) {
            return Ok(None);
        }
        dump.out.flush_stdout()?;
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
    mut printer: LogPrinter,
    all: LogTotals,
    missing_upto: Option<SeqNo>,
) -> CliResult {
    let is_live_only =
        !args.wants_old_logs() && paths.iter().all(|path| live_files::is_dir(&OsVfs, path));
    if let Some(view) = &mut printer.view {
        let has_key_range =
            args.select.keys.range.from.is_some() || args.select.keys.range.to.is_some();
        view.summary(&mut dump, &all, is_live_only, has_key_range, printer.filter.stats.as_ref())?;
    } else if let Some(stats) = &printer.filter.stats {
        stats.print(dump.out)?;
    }
    printer.filter.warn_if_keyspace_is_unknown(dump.out)?;

    if is_live_only
        && (all.ops == 0 || printer.filter.is_active())
        && !dump.is_incomplete
        && paths.iter().any(|dir| has_retained_logs(dir).unwrap_or(false))
    {
        dump.out.flush_stdout()?;
        dump.out.hint("the earlier writes were flushed to SSTables; --old shows the retained WALs");
    }
    let shown = printer.filter.shown();
    dump.end(fields!(..all, shown, missing_upto))
}

impl WalArgs {
    fn wants_old_logs(&self) -> bool {
        self.old || self.last.is_some() || self.window != LogWindow::default()
    }

    fn filter(&self, out: &mut Output) -> CliResult<RecordFilter> {
        let selection = self.select.selection(&self.common, out)?.with_kinds(&self.op);
        let stats = self.stats.then(|| OpStats::new(selection.prefix_size));
        let has_window = self.window != LogWindow::default() || self.tail;
        let selects_ops =
            selection.is_given || self.last.is_some() || (has_window && out.is_json());
        let mut filter = RecordFilter::new(Criteria { window: self.window, selection });
        filter.with_ops = self.ops || self.has_default_view(out) || selects_ops;
        filter.stats = stats;
        Ok(filter)
    }

    /// Whether none of `--ops`, `--physical` and `--json` was given.
    fn has_default_view(&self, out: &Output) -> bool {
        !(self.ops || self.view.physical || out.is_json())
    }
}

/// Whether a store of any engine has WALs that only `--old` shows.
fn has_retained_logs(dir: &Path) -> crate::Result<bool> {
    Ok(match ForeignJournals::of(&OsVfs, dir)? {
        Some(store) => store.files.iter().any(|it| it.source.is_log && !it.is_live),
        None => !old_logs(&OsVfs, &StoreView::take(&OsVfs, dir)?)?.is_empty(),
    })
}

/// Dumps a WAL file, adds it to the totals, and returns whether it is intact.
fn dump_log(
    dump: &mut Dump<'_>,
    file: &dyn File,
    expect: &FileExpectation,
    printer: &mut LogPrinter,
    all: &mut LogTotals,
) -> CliResult<bool> {
    let mut bar = dump.out.reading_bar("dump", Some(file.size()?));
    let read = read_log(file, expect, &mut |item| {
        bar.set(item.extent().0);
        printer.item(dump, &item)
    });
    drop(bar);
    printer.flush(dump.out)?;
    let totals = read?;
    if let Some(view) = &mut printer.view {
        view.explain_copied_writes(dump.out, &totals, expect)?;
    }
    printer.end_of_file(dump, file.path(), &totals)?;
    add(all, &totals);
    Ok(totals.damaged == 0)
}

fn add(all: &mut LogTotals, one: &LogTotals) {
    all.frames += one.frames;
    all.batches += one.batches;
    all.ops += one.ops;
    all.ops_missing += one.ops_missing;
    all.torn += one.torn;
    all.damaged += one.damaged;
    all.gaps += one.gaps;
}

fn at(path: &Path, offset: u64, out: &mut Output) -> CliResult {
    let file = OsVfs.open(path, Access::Read)?;
    let found = frames::region_at(&*file, FileKind::Wal, &FileExpectation::default(), offset)?;
    let Some(region) = found else {
        let size = file.size()?;
        out.hint(format_args!("{} has only {size} bytes", path.display()));
        out.summary(fields!(regions: 0))?;
        return Ok(Status::Negative);
    };

    out.line(format!("{}@{offset:#x}: {}", path.display(), region_line(&region)))?;
    out.report(fields!("region", ..region: &region, byte: offset))?;
    let status = match region.purpose {
        Purpose::Unexplained => Status::Damage,
        _ => Status::Done,
    };
    out.end(status, fields!(regions: 1))
}

/// Formats a region, as in `batch frame at 0x40: first seqno = 1 (field, 8 bytes from 0x58)`.
fn region_line(region: &Region) -> String {
    let Region { offset, size, purpose, part, name, value, .. } = region;
    let value = if value.is_empty() { String::new() } else { format!(" = {value}") };
    let s = if *size == 1 { "" } else { "s" };
    format!("{part}: {name}{value} ({purpose}, {size} byte{s} from {offset:#x})")
}

fn salvage(bad: &Path, written: Option<&Path>, out: &mut Output) -> CliResult {
    let mut dump = Dump::new(out);
    let vfs = dump.vfs.clone();
    let bad = vfs.open(bad, Access::Read)?;
    let mut bar = dump.out.reading_bar("salvage", Some(bad.size()?));
    let expect = FileExpectation::default();
    let mut has_uncounted_loss = false;
    let mut on_item = |item: &LogItem<'_>| {
        bar.set(item.extent().0);
        has_uncounted_loss |= is_uncounted_loss(item);
        print_salvage_item(&mut dump, item)
    };
    let good = written.map(|good| (&vfs as &dyn Vfs, good));
    let salvaged = salvage::salvage::<CommandError>(&*bad, &expect, good, &mut on_item)?;
    drop(bar);

    print_salvaged(dump.out, written, &salvaged, has_uncounted_loss)?;
    Ok(if salvaged.has_losses() { Status::Losses } else { Status::Done })
}

/// Whether an item may stand for lost operations whose number is unknown. They can be counted only
/// from the sequence numbers on both sides, so not before the first intact batch or after the last.
fn is_uncounted_loss(item: &LogItem<'_>) -> bool {
    match item {
        LogItem::Hole(hole) => hole.is_damage() && hole.ops_missing().is_none(),
        LogItem::Frame(frame) => {
            let is_loss = matches!(frame.content, LogRecord::Gap(_) | LogRecord::Nonsense);
            is_loss && frame.ops_missing().is_none()
        }
        LogItem::Header(_) | LogItem::Unused { .. } => false,
    }
}

/// Prints an item of the WAL that is being salvaged, but only if it is the header or has a finding.
fn print_salvage_item(dump: &mut Dump<'_>, item: &LogItem<'_>) -> CliResult<()> {
    if !matches!(item, LogItem::Header(_)) && item.finding().is_none() {
        return Ok(());
    }
    print::item(dump, item, &mut RecordFilter::default())
}

fn print_salvaged(
    out: &mut Output,
    written: Option<&Path>,
    salvaged: &Salvaged,
    has_uncounted_loss: bool,
) -> CliResult<()> {
    let Salvaged { found, frames, batches, ops, gaps, lost_bytes, torn_bytes, size, .. } = salvaged;
    let missing = match found.ops_missing {
        0 if has_uncounted_loss => "an unknown number of operations".to_owned(),
        count if has_uncounted_loss => format!("at least {}", plural(count, "operation")),
        count => plural(count, "operation"),
    };
    out.line(format_args!(
        "kept {} with {} of {} frames, {} left out, {missing} missing",
        plural(*batches, "batch"),
        plural(*ops, "operation"),
        found.frames,
        plural(*lost_bytes, "byte"),
    ))?;
    match written {
        Some(good) => out.line(format_args!("{}: {size} bytes", good.display()))?,
        None => out.line("dry run: nothing was written")?,
    }

    out.summary(fields!(
        frames_kept: frames,
        batches_kept: batches,
        ops_kept: ops,
        ops_missing: found.ops_missing,
        gaps,
        lost_bytes,
        torn_bytes,
        header_lost: salvaged.is_header_lost,
        size,
        out: written.map(ByteString::of),
    ))
}
