//! `compact`: compacts a range of keys and reports the result.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use super::entry_counts;
use crate::cli::args::RangeArgs;
use crate::cli::{
    CliResult, CommandError, Output, ShutdownGuard, Status, fields, plural, range, size,
};
use crate::commands::args::{Args, CompressionArgs};
use crate::commands::inspection::lsm;
use crate::commands::rescue::undo_file;
use crate::session::{self, Ending, IfMissing, Opening, Session, Writer};
use crate::text::history;
use crate::{Db, DroppedEntries, Error, KeyInterval, LevelStats};

/// How often the progress bar is updated and signals are checked.
const TICK: Duration = Duration::from_millis(20);

/// The part of a store that the command works on.
struct Scope {
    /// A range of user keys in the keyspace of `--in`, or `None` for the whole store.
    range: Option<KeyInterval>,
    erases_history: bool,
}

impl Scope {
    /// Whether no key is selected, so that the command must change nothing.
    fn is_empty(&self) -> bool {
        self.range.as_ref().is_some_and(range::is_empty)
    }
}

/// The result of a compaction.
struct Compacted {
    before: LevelStats,
    after: LevelStats,
    /// The figures of [`crate::Stats::compaction_counters`].
    counters: [u64; 12],
    /// Whether the store still has the values of a recent delete.
    has_open_undo: bool,
    retained_bytes: u64,
    /// The reason why an erasure has left deleted data.
    unerased: Option<String>,
}

/// Compacts everything in the range into one sorted run.
pub(crate) fn compact(
    args: &Args,
    options: &RangeArgs,
    compression: CompressionArgs,
    erases_history: bool,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    if erases_history && args.store.keyspace.is_some() {
        let what = "--erase-history applies to the whole store; leave out --keyspace";
        return Err(CommandError::Usage(what.to_owned()));
    }
    let range = range::of(&args.common, options, None)?;
    range::hint_if_empty(&range, out);
    let is_partial = args.store.keyspace.is_some() || range != KeyInterval::default();
    let scope = Scope { range: is_partial.then_some(range), erases_history };

    let dir = args.store.dir()?;
    let compacted = compact_scope(args, &scope, compression, session, out)?;
    print(&compacted, out)?;
    if let Some(why) = &compacted.unerased {
        out.warn(format_args!("the store's files still have deleted data: {why}"));
        return Ok(Status::Losses);
    }

    // An undo file has deleted values too, but it may be their only copy.
    if erases_history && undo_file::warn_of_leftovers(dir, out) {
        return Ok(Status::Losses);
    }
    Ok(Status::Done)
}

fn compact_scope(
    args: &Args,
    scope: &Scope,
    compression: CompressionArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult<Compacted> {
    let set = |options| compression.apply(options);
    let mut opening = Opening::new(IfMissing::Fail);
    if compression.is_given() {
        opening = opening.with_options(&set);
    }

    let mut shutdown = None;
    let compacted = session.write(opening, out, |writer, out| match writer {
        Writer::Local(db) => {
            if let Some(warning) = compression.warning() {
                out.warn(warning);
            }
            session::check_keyspace(session, db, out)?;
            compression.replace_saved(db)?;
            // From here on, a signal cancels the running compaction and closes the store cleanly.
            compact_locally(args, scope, db, shutdown.insert(ShutdownGuard::begin()), out)
        }
        #[cfg(all(feature = "server", unix))]
        Writer::Served(_) if compression.is_given() => {
            let what = "a server has the store open; to change the compression, restart the server with --compression";
            Err(CommandError::Usage(what.to_owned()))
        }
        #[cfg(all(feature = "server", unix))]
        Writer::Served(server) => compact_via_server(args, scope, server, session, out),
    })?;

    session.close(Ending::Maintained)?;
    if let Some(shutdown) = shutdown {
        shutdown.check()?;
    }
    Ok(compacted)
}

fn compact_locally(
    args: &Args,
    scope: &Scope,
    db: &Db,
    shutdown: &ShutdownGuard,
    out: &mut Output,
) -> CliResult<Compacted> {
    let range = match &scope.range {
        Some(range) => {
            range::in_keyspace(session::existing_keyspace(&args.store, db)?, range.clone())
        }
        None => KeyInterval::default(),
    };

    let before = lsm::total(&db.tables());
    let counters_before = db.stats().compaction_counters();
    let mut unerased = None;
    if !scope.is_empty() {
        let work = || {
            if scope.erases_history {
                return db.erase_history_and_check();
            }
            db.compact(range::bounds(&range)).map_err(|error| history::explain(error, db))?;
            Ok(None)
        };
        let input_bytes = estimated_input_bytes(db, &range);
        unerased = run(db, Some(input_bytes), &work, shutdown, out)?.flatten();
    }

    let after = lsm::total(&db.tables());
    let counters_after = db.stats().compaction_counters();
    let counters = std::array::from_fn(|at| counters_after[at].1 - counters_before[at].1);
    let has_open_undo = db.undo_room().is_some();
    let retained_bytes = db.retained_size();
    Ok(Compacted { before, after, counters, has_open_undo, retained_bytes, unerased })
}

/// Runs the compaction in the server that has the store open. The statistics include work that the
/// server does for other clients meanwhile.
#[cfg(all(feature = "server", unix))]
fn compact_via_server(
    args: &Args,
    scope: &Scope,
    server: &mut session::served::ServedStore,
    session: &Session,
    out: &mut Output,
) -> CliResult<Compacted> {
    let before = session.native().read(out, |db| Ok(lsm::total(&db.tables())))?;
    let mut counters = [0; 12];
    // The server would take an empty end for a missing one.
    if !scope.is_empty() {
        let mut words = scope.range.as_ref().map_or(Vec::new(), |range| range_words(args, range));
        // The default is spelt out, because it was the opposite in a server that is not upgraded yet.
        words.push(if scope.erases_history { b"ERASEHISTORY" } else { b"KEEPHISTORY" });
        counters = server.compact(&words)?;
    }

    let dir = args.store.dir()?;
    let db = crate::cli::waiting::retry_while_moved(|| Db::open_read_only(dir))?;
    let has_open_undo = match server.has_open_undo() {
        // The server has stopped, but its compaction must not be repeated.
        Err(CommandError::Disconnected(_)) => db.undo_room().is_some(),
        answer => answer?,
    };
    let after = lsm::total(&db.tables());
    let retained_bytes = db.retained_size();
    Ok(Compacted { before, after, counters, has_open_undo, retained_bytes, unerased: None })
}

/// Returns the arguments with which a server's request selects a range in the keyspace of `--in`.
#[cfg(all(feature = "server", unix))]
pub(super) fn range_words<'a>(args: &'a Args, range: &'a KeyInterval) -> Vec<&'a [u8]> {
    let from = range.from.as_deref().unwrap_or_default();
    let to = range.to.as_deref().unwrap_or_default();
    vec![args.store.keyspace_name().as_bytes(), from, to]
}

/// Runs `work` in a separate thread while this one shows progress and checks for signals. Returns
/// `None` if a signal has cancelled the work.
pub(super) fn run<T: Send>(
    db: &Db,
    input_bytes: Option<u64>,
    work: &(dyn Fn() -> crate::Result<T> + Sync),
    shutdown: &ShutdownGuard,
    out: &Output,
) -> CliResult<Option<T>> {
    let mut progress = out.bytes_bar("compact", input_bytes);
    let (sender, ended) = mpsc::channel();
    let done = std::thread::scope(|scope| {
        scope.spawn(move || {
            // Cannot fail: the receiver waits for this message.
            let _ = sender.send(work().map(Some));
        });
        loop {
            match ended.recv_timeout(TICK) {
                Ok(done) => break done,
                Err(RecvTimeoutError::Timeout) => {}
                // The thread panicked; the scope propagates that.
                Err(RecvTimeoutError::Disconnected) => break Ok(None),
            }
            if shutdown.check().is_err() {
                db.stop_compactions();
            }
            let stats = db.stats();
            progress.set(stats.compacted_bytes_in + stats.compacting_bytes);
        }
    });

    match done {
        Err(Error::Poisoned(_)) if shutdown.check().is_err() => Ok(None),
        done => done.map_err(CommandError::Engine),
    }
}

/// Estimates how many bytes will be read: the memtable, plus the SSTables that overlap the range.
fn estimated_input_bytes(db: &Db, range: &KeyInterval) -> u64 {
    let tables = db.tables().into_iter().map(|(_, table)| table);
    let touched = tables.filter(|it| range::overlaps(range, it));
    touched.map(|table| table.size).sum::<u64>() + db.stats().memtable_bytes
}

/// Prints the tree's totals before and after, the work done, and the history that is left.
fn print(compacted: &Compacted, out: &mut Output) -> CliResult<()> {
    let Compacted { before, after, counters, has_open_undo, .. } = compacted;
    let retained_bytes = compacted.retained_bytes;
    let [_, tombstones, compactions, moves, read_bytes, written_bytes, flushed, ..] = *counters;
    let [.., overwritten, deleted, expired, evicted, expired_to_tombstones] = *counters;
    let dropped = DroppedEntries { overwritten, deleted, expired, evicted, tombstones };

    out.line(format_args!("before:  {}", describe_totals(before)))?;
    if flushed > 0 {
        out.line(format_args!("flushed: {} from the WAL", plural(flushed, "entry")))?;
    }
    out.line(format_args!("after:   {}", describe_totals(after)))?;
    entry_counts::print_dropped(&dropped, expired_to_tombstones, out)?;
    let undo = if *has_open_undo { ", and the values of recent deletes" } else { "" };
    if retained_bytes > 0 || *has_open_undo {
        let retained = size(retained_bytes);
        out.line(format_args!("kept:    {retained} of retained WALs{undo}"))?;
        out.line(format_args!(
            "         That history lets you undo writes; --erase-history erases it."
        ))?;
    }

    out.summary(fields!(
        tables_before: before.tables,
        bytes_before: before.bytes,
        entries_before: before.entries,
        entries_flushed: flushed,
        tables: after.tables,
        bytes: after.bytes,
        entries: after.entries,
        ..counts: entry_counts::dropped_fields(&dropped, expired_to_tombstones),
        compactions,
        moves,
        read_bytes,
        written_bytes,
        retained_bytes,
        has_open_undo,
    ))
}

fn describe_totals(tree: &LevelStats) -> String {
    format!(
        "{}, {}, {}",
        plural(tree.tables, "SSTable"),
        size(tree.bytes),
        plural(tree.entries, "entry")
    )
}
