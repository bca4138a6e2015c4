//! `rewind`: point-in-time recovery. Prints or applies the operations that restore keys to their
//! earlier values.

use std::path::PathBuf;

use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_64;

use crate::cli::args::RangeArgs;
use crate::cli::{
    ByteString, CliResult, CommandError, Output, ShutdownGuard, Status, fields, plural, range,
    waiting,
};
use crate::commands::args::{ApplyArgs, Args, RewindArgs};
use crate::commands::import_export::apply::{Purpose, apply_file};
use crate::commands::inspection::progress::Inspection;
use crate::commands::rescue::undo_file::{self, UndoFile, UndoId, UndoWriter};
use crate::commands::rescue::unknown_keys::{self, RewindListing};
use crate::inspect::inventory::StoreView;
use crate::inspect::rewind::{self, RewindItem, RewindQuery, RewindTotals, Rewound};
use crate::inspect::wal_history::WalHistory;
use crate::session::{self, Catalog, Session};
use crate::text::{datetime, expiry, glob};
use crate::types::utc;
use crate::vfs::Vfs as _;
use crate::vfs::os::OsVfs;
use crate::{Attributes, Error, KeyInterval, Keyspace, SeqNo, backup};

/// The user keys that a command line selects.
struct Selection {
    keys: KeyInterval,
    pattern: Option<Vec<u8>>,
}

/// The result of comparing the selected keys with their earlier state.
struct Comparison {
    totals: RewindTotals,
    /// The status for the findings in the store's files.
    status: Status,
    /// See [`Rewound::replaces_values`].
    replaces_values: bool,
}

pub(crate) fn rewind(
    args: &Args,
    options: &RewindArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    let pattern = range::pattern(&args.common, options.pattern.as_ref())?;
    let selection = Selection { keys: keys(args, options, pattern.as_deref())?, pattern };
    if let Some(time) = options.to {
        let target = datetime::format_with_zone(time.ms);
        if options.apply && time.is_yesterday {
            return Err(CommandError::Usage(format!(
                "nothing was changed, because that time has not come yet today; for yesterday, give --to-time {}",
                utc(time.ms)
            )));
        }
        out.hint(format_args!("the target time is {target}"));
    }

    let Comparison { totals, status, .. } = if options.apply {
        save_and_apply(args, options, &selection, session, out)?
    } else {
        compare(args, session, options, &selection, None, out)?
    };

    out.summary(totals)?;
    if !out.is_json() {
        print_conclusion(&totals, options, out);
    }
    undo_file::warn_of_leftovers(args.store.dir()?, out);
    let is_known = totals.unknown + totals.unknown_ranges == 0;
    Ok(status.combine(if is_known { Status::Done } else { Status::Losses }))
}

/// Saves the operations in an undo file, unless an interrupted command has done so, and applies them.
fn save_and_apply(
    args: &Args,
    options: &RewindArgs,
    selection: &Selection,
    session: &Session,
    out: &mut Output,
) -> CliResult<Comparison> {
    let dir = args.store.dir()?;
    let undo_dir = options.undo_dir.as_deref().unwrap_or(dir);
    let id = id_of_undo(args, options, selection)?;
    let saved = UndoFile::find(&[undo_dir, dir], |name| id.is_same_undo(name))?;

    // An age means a later moment in each run. If that is after the mistake, a second undo would
    // reverse the first one.
    if saved.is_none()
        && options.to.is_some()
        && let Some(other) = UndoFile::find(&[undo_dir, dir], |name| id.has_same_keys(name))?
    {
        return Err(CommandError::Usage(format!(
            "nothing was changed, because an undo of these keys to another moment has left its file: {}",
            undo_file::advice(dir, &other.path())
        )));
    }

    let is_saved = saved.is_some();
    let file = match saved {
        Some(file) => file.move_to(undo_dir, dir)?,
        None => UndoFile::new(undo_dir, id),
    };
    let path = file.path();
    let comparison = if is_saved {
        out.hint(format_args!("continuing the interrupted undo in {}", path.display()));
        let totals = file.verify()?;
        let status = if totals.corrupt > 0 { Status::Corruption } else { Status::Done };
        Comparison { totals, status, replaces_values: true }
    } else {
        session.catch_up(dir, out)?;
        // A signal must not leave the temporary file behind.
        let shutdown = ShutdownGuard::begin();
        let mut writer = file.create(dir)?;
        let comparison = compare(args, session, options, selection, Some(&mut writer), out)?;
        writer.finish(comparison.totals)?;
        shutdown.check()?;
        comparison
    };
    // The file's name must be durable before the store may drop a value.
    OsVfs.sync_dir(undo_dir)?;

    let apply =
        ApplyArgs { file: path, batch: None, require_commit: true, ack: false, no_sync: false };
    // A rewind takes no undo point if it names a single KEY, or only brings keys back. A loop of a
    // hundred such rewinds would otherwise end the undo point of the delete that it is reversing.
    let needs_undo_point = comparison.replaces_values && options.key.is_none();
    // The operations name their keyspace, which `--in` may have selected by its number.
    let applied = session.in_keyspace(None, |session| {
        apply_file(&apply, Purpose::Rewind { needs_undo_point }, session, out)
    });
    if let Err(error) = applied {
        let path = apply.file.display();
        let moment = options.to.map(|time| format!(" with --to-time {}", utc(time.ms)));
        out.warn(format_args!(
            "the undo is saved in {path}, and no longer needs the history; repeat this command{} to finish it, and if the disk is full, add --undo-dir with a directory on another disk",
            moment.unwrap_or_default()
        ));
        return Err(error);
    }
    file.remove()?;
    Ok(comparison)
}

fn id_of_undo(args: &Args, options: &RewindArgs, selection: &Selection) -> CliResult<UndoId> {
    let view = session::view(args.store.dir()?)?;
    let copies: Vec<_> = options.with.iter().map(|path| path.to_string_lossy()).collect();
    let keys = [
        json!(view.state.and_then(|state| state.store).map(|store| store.id)),
        json!(args.store.keyspace_name()),
        json!(selection.keys.from),
        json!(selection.keys.to),
        json!(selection.pattern),
    ];
    let seqnos = options.undo_delete.as_ref().map_or(json!(options.to_seq), |it| json!(it));
    let target =
        [json!(options.to.map(|time| time.ms)), seqnos, json!(options.guess), json!(copies)];

    let hash = |parts: &[Value]| xxh3_64(json!(parts).to_string().as_bytes());
    Ok(UndoId { command: hash(&[&keys[..], &target].concat()), keys: hash(&keys) })
}

/// Determines the operations, and writes them to the undo file, or else to standard output.
fn compare(
    args: &Args,
    session: &Session,
    options: &RewindArgs,
    Selection { keys, pattern }: &Selection,
    undo: Option<&mut UndoWriter<'_>>,
    out: &mut Output,
) -> CliResult<Comparison> {
    let dir = args.store.dir()?;

    // Open the files first: an `apply` later in the pipeline is opening the store, and its
    // compactions may drop the versions that are needed here.
    let (view, history) = waiting::retry_while_moved(|| {
        let view = StoreView::take(&OsVfs, dir)?;
        WalHistory::of(&OsVfs, &view).map(|history| (view, history))
    })?;

    let catalog = Catalog::load(dir)?;
    let ahead_ms = catalog.ahead_ms;
    let (keyspace, now_ms) = catalog.select_keyspace(session, out)?;

    let before_delete = options.undo_delete.as_ref().map(|seqnos| seqnos.start().0 - 1);
    let delete_end = options.undo_delete.as_ref().map(|seqnos| *seqnos.end());
    let seq = SeqNo(before_delete.or(options.to_seq).unwrap_or_default());
    let upto = options.to.map_or((seq, seq), |time| history.timeline.last_at(time.ms));
    let range = range::in_keyspace(keyspace, keys.clone());
    let query = RewindQuery { range, upto, delete_end, now_ms, checkpoint: None };
    let copies = open_copies(&options.with)?;

    let listing =
        RewindListing::new(Inspection::begin("rewind", /* streams */ undo.is_none(), out));
    let mut printer = RewindPrinter { options, undo, ahead_ms, listing };
    let is_selected =
        |key: &[u8]| pattern.as_ref().is_none_or(|it| glob::matches(it, Keyspace::split(key).1));
    let mut print = |item: RewindItem<'_>| printer.print(item, out);
    let Rewound { totals, replaces_values } =
        rewind::rewind(&OsVfs, (&view, &history), &copies, &query, &is_selected, &mut print)?;
    Ok(Comparison { totals, status: printer.listing.end(), replaces_values })
}

/// Returns the selected range of user keys.
fn keys(args: &Args, options: &RewindArgs, pattern: Option<&[u8]>) -> CliResult<KeyInterval> {
    if let Some(key) = &options.key {
        return Ok(KeyInterval::key(&args.common.decode("KEY", key)?));
    }
    let RewindArgs { prefix, from, to_key, .. } = options;
    range::refuse_empty([("--prefix", prefix), ("--from", from), ("--to-key", to_key)])?;

    let to = options.to_key.as_ref().map(|to| args.common.decode("--to-key", to)).transpose()?;
    let start = RangeArgs { from: options.from.clone(), to: None };
    let keys = range::of(&args.common, &start, options.prefix.as_ref())?;
    let keys = range::intersect(keys, KeyInterval { from: None, to });
    let keys = range::intersect(keys, pattern.map(range::of_pattern).unwrap_or_default());
    let what = if range::is_empty(&keys) {
        "no keys selected: the range is empty"
    } else if keys == KeyInterval::default() && args.store.keyspace.is_none() && pattern.is_none() {
        "no keys selected; give a KEY, a --prefix, a range with --from and --to-key, or a whole keyspace, like --in default"
    } else {
        return Ok(keys);
    };
    Err(CommandError::Usage(what.to_owned()))
}

/// Opens the given checkpoints and backups. A directory of backups expands to all backups in it.
pub(super) fn open_copies(paths: &[PathBuf]) -> CliResult<Vec<StoreView>> {
    let dirs = paths.iter().map(|path| backup::all(path)).collect::<Result<Vec<_>, Error>>()?;
    dirs.iter().flatten().map(|dir| session::view(dir)).collect()
}

struct RewindPrinter<'a, 'f> {
    undo: Option<&'a mut UndoWriter<'f>>,
    options: &'a RewindArgs,
    ahead_ms: u64,
    listing: RewindListing,
}

impl RewindPrinter<'_, '_> {
    fn print(&mut self, item: RewindItem<'_>, out: &mut Output) -> CliResult<()> {
        self.listing.print(&item, out)?;
        match item {
            RewindItem::Change(key, value) => {
                self.operation(key, value, /* is_guess */ false, out)
            }
            RewindItem::UnknownKey(key, _, guess @ Some(_)) if self.options.guess => {
                self.operation(key, guess, /* is_guess */ true, out)
            }
            _ => Ok(()),
        }
    }

    /// Saves or prints an operation as `apply` reads it.
    fn operation(
        &mut self,
        key: &[u8],
        value: Option<(&[u8], Attributes)>,
        is_guess: bool,
        out: &mut Output,
    ) -> CliResult<()> {
        let op = match value {
            // The key may be written between this comparison and the operation.
            Some(_) if self.options.undo_delete.is_some() => "put_if_absent",
            Some(_) => "put",
            None => "del",
        };
        let (value, attributes) = value.unzip();
        let attributes = attributes.map(|it| expiry::to_system_clock(it, self.ahead_ms));
        let key = out.data.key_fields(key);
        let value = value.map(ByteString);
        let t = out.is_json().then_some("op");
        let guess = is_guess.then_some(true);
        let operation = fields!(t, op, ..key, value, ..attributes, guess);
        match &mut self.undo {
            Some(undo) => undo.add(operation),
            None => out.ndjson(operation),
        }
    }
}

/// Prints a summary of the operations, the keys that could not be restored, and advice.
fn print_conclusion(totals: &RewindTotals, options: &RewindArgs, out: &mut Output) {
    let RewindTotals { seq, puts, deletes, unchanged, expired, guesses, .. } = *totals;
    let puts = plural(puts, "put");
    let deletes = plural(deletes, "delete");
    let unchanged = plural(unchanged, "key");
    if options.undo_delete.is_none() {
        out.hint(format_args!("back to seqno {seq}: {puts}, {deletes}; {unchanged} unchanged"));
    } else if totals.written_since == 0 {
        out.hint(format_args!("the undo restores {}", plural(totals.puts, "key")));
    } else {
        out.hint(format_args!(
            "the undo restores {}, and leaves {} alone because of later writes; --to-seq {seq} would revert those too",
            plural(totals.puts, "key"),
            plural(totals.written_since, "key")
        ));
    }
    if expired > 0 {
        let expired = plural(expired, "value");
        out.hint(format_args!(
            "left out {expired} whose TTL has expired; see: beach find --values KEY"
        ));
    }

    if totals.unknown + totals.unknown_ranges == 0 {
        return;
    }
    unknown_keys::warn_of_unknown(totals, "recovery is incomplete", &options.with, out);
    match (guesses, options.guess) {
        (0, _) => {}
        (_, true) => {
            let verb = if options.apply { "also applied" } else { "printed" };
            out.hint(format_args!("{verb} a guess for {}", plural(guesses, "key")));
        }
        (_, false) => out.hint(format_args!(
            "--guess also restores the last known value before that point, for {}",
            plural(guesses, "key")
        )),
    }
}
