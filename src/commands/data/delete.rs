//! `del`: deletes keys, a range of keys, or the keys that match a pattern.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::ops::RangeInclusive;

use super::kv::{self, end_conditional, key_to_write};
use crate::cli::args::RangeArgs;
use crate::cli::{
    ByteString, CliResult, CommandError, Encoding, Output, Status, fields, plural, range, size,
    waiting,
};
use crate::commands::args::{Args, DelArgs};
use crate::inspect::inventory::StoreView;
use crate::inspect::is_one_key;
use crate::inspect::rewind::only_range_delete;
use crate::inspect::wal_history::WalHistory;
use crate::operation::Operation;
use crate::session::executor::{Outcome, with_executor};
use crate::session::pairs::PairSource as _;
use crate::session::{self, Catalog, IfMissing, Session};
use crate::shell_command::ShellCommand;
use crate::text::{glob, history};
use crate::vfs::Vfs as _;
use crate::vfs::os::OsVfs;
use crate::{Db, KeyInterval, Keyspace, SeqNo, Settings};

/// The longest undo command that is printed, in bytes. [`Output`] shortens longer messages, and a
/// shortened command would select the wrong keys.
const COMMAND_SIZE_MAX: usize = 3900;

/// The keys that a command line selects.
enum Selection {
    /// A list of keys. With `old`, it has one key, which must have that value.
    Keys {
        keys: Vec<Vec<u8>>,
        old: Option<Vec<u8>>,
    },
    Range(KeyInterval),
    Pattern(Vec<u8>),
}

/// The facts that the undo of a delete depends on.
struct Undo {
    /// The delete is among these operations.
    window: Option<RangeInclusive<SeqNo>>,
    is_served: bool,
    /// Whether the store still keeps the deleted values.
    is_open: bool,
}

/// An option of `rewind` that selects keys.
struct RewindOption<'a> {
    name: &'static str,
    /// The words that precede the argument in a description of the selected keys.
    description: &'static str,
    argument: &'a [u8],
}

/// Runs `del`.
pub(crate) fn del(
    args: &Args,
    options: &DelArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    let selection = Selection::of(args, options, session, out)?;
    if options.dry_run {
        return list(&selection, session, out);
    }
    if let Selection::Keys { keys, old: Some(old) } = &selection
        && let [key] = &keys[..]
    {
        let expect = Operation::Expect(None, key.clone(), Some(old.clone()));
        let operations = vec![expect, Operation::Delete(None, key.clone())];
        let (outcome, seq) = kv::write(operations, IfMissing::Fail, options.no_sync, session, out)?;
        return end_conditional(
            key,
            /* had_value */ true,
            matches!(outcome, Outcome::Written(_)),
            seq,
            out,
        );
    }

    let has_hint = !out.is_quiet() && !matches!(selection, Selection::Keys { .. });
    let mut before = None;
    let mut after = None;
    let mut seq = None;
    let mut is_served = false;
    let mut local = None;
    let outcome =
        with_executor(session, IfMissing::Fail, options.no_sync, out, |executor, out| {
            if has_hint {
                before = executor.local_seqno(out)?;
            }
            let outcome = executor.transact(selection.operations(has_hint), out)?;
            executor.check_keyspace(out)?;
            if before.is_some() {
                after = executor.local_seqno(out)?;
            }
            seq = executor.seqno_for_summary(out)?;
            is_served = executor.has_used_server();
            if has_hint {
                local = session.local_db();
            }
            Ok(outcome)
        })?;

    let count = match outcome {
        Outcome::Written(count) => count.map(i64::unsigned_abs),
        Outcome::Unmet => None,
    };
    if has_hint {
        let window = before.zip(after).map(|(before, after)| before.plus(1)..=after);
        let undo = Undo { window, is_served, is_open: has_open_undo(local, session, out) };
        if is_served && undo.is_open && count != Some(0) {
            hint_at_held_space(args, out)?;
        }
        print_hint(args, &selection, count, undo, out)?;
    }
    let deleted = if matches!(selection, Selection::Pattern(_)) { count } else { None };
    out.end(Status::Done, fields!(seq, deleted))
}

impl Selection {
    fn of(args: &Args, options: &DelArgs, session: &Session, out: &Output) -> CliResult<Selection> {
        if let Some(pattern) = &options.pattern {
            return safe_pattern(args, pattern, out).map(Selection::Pattern);
        }
        if options.keys.is_empty() {
            let RangeArgs { from, to } = &options.range;
            range::refuse_empty([("--prefix", &options.prefix), ("--from", from), ("--to", to)])?;
            let range = range::of(&args.common, &options.range, options.prefix.as_ref())?;
            return Ok(Selection::Range(range));
        }

        let decode = |key: &OsString| key_to_write(args, "KEY", key);
        let keys = options.keys.iter().map(decode).collect::<CliResult<Vec<_>>>()?;
        let old_file = options.if_equals_file.as_deref();
        let old = kv::expected_value(args, options.if_equals.as_deref(), old_file, session)?;
        if old.is_some() && keys.len() != 1 {
            return Err(CommandError::Usage("--if-equals takes one key".to_owned()));
        }
        Ok(Selection::Keys { keys, old })
    }

    /// Returns the deletes. With `checks_range`, their result is whether the range had a key.
    fn operations(&self, checks_range: bool) -> Vec<Operation> {
        match self {
            Selection::Keys { keys, .. } => {
                keys.iter().map(|key| Operation::Delete(None, key.clone())).collect()
            }
            Selection::Range(range) if checks_range => {
                vec![Operation::AnyKey(range.clone()), Operation::DeleteRange(None, range.clone())]
            }
            Selection::Range(range) => vec![Operation::DeleteRange(None, range.clone())],
            Selection::Pattern(pattern) => vec![Operation::DeleteMatching(pattern.clone())],
        }
    }

    /// Returns the options of `rewind` that select the range or the pattern.
    fn rewind_options(&self) -> Vec<RewindOption<'_>> {
        let options = match self {
            Selection::Keys { .. } => Vec::new(),
            Selection::Range(range @ KeyInterval { from: Some(prefix), .. })
                if *range == KeyInterval::prefix(prefix) =>
            {
                vec![("--prefix", "with the prefix", Some(prefix))]
            }
            Selection::Range(KeyInterval { from, to }) => {
                vec![("--from", "from", from.as_ref()), ("--to-key", "before", to.as_ref())]
            }
            Selection::Pattern(pattern) => vec![("--match", "matching", Some(pattern))],
        };
        let given = options.into_iter().filter_map(|(name, description, argument)| {
            Some(RewindOption { name, description, argument: argument? })
        });
        given.collect()
    }

    /// Whether a range tombstone with these stored bounds may be this delete's. The delete of a pattern
    /// begins with a tombstone for only its first key.
    fn may_have_written(&self, keyspace: Keyspace, from: &[u8], to: &[u8]) -> bool {
        let (found_in, first) = Keyspace::split(from);
        found_in == keyspace
            && match self {
                Selection::Keys { .. } => false,
                Selection::Range(range) => {
                    first == range.from.as_deref().unwrap_or_default()
                        && Keyspace::split_end(from, to) == range.to.as_deref()
                }
                Selection::Pattern(pattern) => {
                    is_one_key(from, to) && glob::matches(pattern, first)
                }
            }
    }
}

/// Decodes the argument of `--match`. Fails if it would delete other keys than its author expects.
fn safe_pattern(args: &Args, pattern: &OsStr, out: &Output) -> CliResult<Vec<u8>> {
    let pattern = range::decode_pattern(&args.common, "--match", pattern)?;
    let what = if pattern.is_empty() {
        "--match is empty; is a variable unset?".to_owned()
    } else if out.data.key_decoder().is_some() {
        // With a key decoder, `scan --match` lists other keys than this command would delete.
        "del --match cannot match decoded keys; leave out --decode and --decode-keys".to_owned()
    } else {
        return Ok(pattern);
    };
    Err(CommandError::Usage(what))
}

/// Lists the keys that `del` would delete now.
fn list(selection: &Selection, session: &Session, out: &mut Output) -> CliResult {
    let mut source = session.native().pairs(out)?;
    let keyspace = source.selected_keyspace()?;
    let mut old = None;
    let mut pattern = None;
    let ranges = match selection {
        Selection::Keys { keys, old: expected } => {
            old = expected.as_deref();
            BTreeSet::from_iter(keys).into_iter().map(|key| KeyInterval::key(key)).collect()
        }
        Selection::Range(range) => vec![range.clone()],
        Selection::Pattern(given) => {
            pattern = Some(given);
            vec![range::of_pattern(given)]
        }
    };

    let mut count = 0;
    for range in ranges {
        source.visit_pairs(
            keyspace,
            range,
            /* is_reverse */ false,
            out,
            |key, value, _, out| {
                if old.is_none_or(|old| old == value)
                    && pattern.is_none_or(|pattern| glob::matches(pattern, key))
                {
                    count += 1;
                    out.report(fields!("entry", key: ByteString(key)))?;
                    out.key_line(key)?;
                }
                Ok(true)
            },
        )?;
    }

    out.hint(format_args!("would delete {}; nothing was deleted", plural(count, "key")));
    let is_unmet = old.is_some() && count == 0;
    out.end(if is_unmet { Status::Negative } else { Status::Done }, fields!(would_delete: count))
}

/// Asks the handle that has made the delete, or else the server, whether it can be undone. The undo of an
/// earlier delete never lasts longer.
fn has_open_undo(local: Option<Db>, session: &Session, out: &mut Output) -> bool {
    if let Some(db) = local {
        return db.undo_room().is_some();
    }
    // The delete is durable, so a failure must not fail the command.
    #[cfg(all(feature = "server", unix))]
    if let Ok(Some(is_open)) =
        session.native().ask_server(out, |server, _| server.has_open_undo().map(Some))
    {
        return is_open;
    }
    session.native().read(out, |db| Ok(db.undo_room().is_some())).unwrap_or(false)
}

/// Says why a delete frees no space yet, if the server's disk is nearly full.
fn hint_at_held_space(args: &Args, out: &mut Output) -> CliResult<()> {
    let dir = args.store.dir()?;
    if OsVfs.space(dir).is_some_and(|(free, _)| free < session::kept_free_space(dir))
        && let Ok(db) = waiting::retry_while_moved(|| Db::open_read_only(dir))
        && let Some(text) = history::describe_space(&db)
    {
        out.hint(format_args!("the disk is nearly full, and {text}"));
    }
    Ok(())
}

/// Names the deleted keys, and prints the command that undoes exactly this delete. `count` is the
/// number of matches, or for a range whether it had a key.
fn print_hint(
    args: &Args,
    selection: &Selection,
    count: Option<u64>,
    Undo { window, is_served, is_open }: Undo,
    out: &mut Output,
) -> CliResult<()> {
    if let Selection::Range(range) = selection
        && range::is_empty(range)
    {
        range::hint_if_empty(range, out);
        return Ok(());
    }

    let options = selection.rewind_options();
    let described =
        options.iter().map(|it| format!("{} \"{}\"", it.description, out.data.encode(it.argument)));
    let place = args.store.keyspace.as_ref().map(|name| format!(" in the keyspace {name}"));
    let which = described.collect::<Vec<_>>().join(" and ") + &place.unwrap_or_default();
    let deleted = match count {
        Some(count) if matches!(selection, Selection::Pattern(_)) => {
            format!("deleted {}", plural(count, "key"))
        }
        Some(0) if options.iter().any(|it| it.argument.contains(&b'*')) => {
            format!("found no keys {which}; for a pattern, use --match")
        }
        Some(0) => format!("found no keys {which}"),
        _ => format!("deleted all keys {which}"),
    };

    if count == Some(0) {
        out.hint(deleted);
        return Ok(());
    }
    let retained = retained_size(args)?;
    if retained == 0 {
        out.hint(format_args!("{deleted}; old-logs is 0, so only a backup is sure to have them"));
        return Ok(());
    }
    let Some(window) = window else {
        out.hint(format_args!(
            "{deleted}; this member lags behind its leader, so to restore them, use `rewind --to-time` on the leader"
        ));
        return Ok(());
    };

    if !is_open {
        out.hint(format_args!(
            "{deleted}; the disk is full or old-logs is too small for an undo, so only a backup is sure to have them"
        ));
        return Ok(());
    }

    // The delete is durable, so a failure to find it must not fail the command.
    let Ok(Some(seqnos)) = seqnos_of_delete(args, selection, count, window, is_served) else {
        out.hint(format_args!(
            "{deleted}; to restore them, look the delete up with `find`, and use `rewind --undo-delete`"
        ));
        return Ok(());
    };
    let seqnos = match seqnos.into_inner() {
        (first, last) if first == last => first.to_string(),
        (first, last) => format!("{first}..{last}"),
    };

    // The command stays the last line, where a script can find it.
    let note = if is_served { " (or the server's --old-logs)" } else { "" };
    out.hint(format_args!(
        "an undo works for 10 minutes, or until a full disk, {}{note} of writes or 100 range deletes",
        size(retained)
    ));
    let command = undo_command(args, selection, &seqnos)?.to_string();
    if command.len() > COMMAND_SIZE_MAX {
        out.hint(format_args!(
            "{deleted}; to restore them, rewind them with --undo-delete {seqnos}"
        ));
    } else {
        out.hint(format_args!("{deleted}; to restore them, run:"));
        out.hint(format_args!("  {command}"));
    }
    Ok(())
}

/// Narrows `window` to the operations of this delete. A server may have written other clients'
/// operations just before or after it.
fn seqnos_of_delete(
    args: &Args,
    selection: &Selection,
    count: Option<u64>,
    window: RangeInclusive<SeqNo>,
    is_served: bool,
) -> CliResult<Option<RangeInclusive<SeqNo>>> {
    // A range tombstone comes first, and for a pattern, a tombstone for each key follows.
    let later_count = if let Selection::Pattern(_) = selection { count.unwrap_or(0) } else { 0 };
    if !is_served || window.start().plus(later_count) == *window.end() {
        return Ok(Some(window));
    }

    let dir = args.store.dir()?;
    let keyspace = match &args.store.keyspace {
        Some(name) => Catalog::load(dir)?.keyspace(name)?,
        None => Keyspace::DEFAULT,
    };
    let first = waiting::retry_while_moved(|| {
        let history = WalHistory::of(&OsVfs, &StoreView::take(&OsVfs, dir)?)?;
        let is_own = |from: &[u8], to: &[u8]| selection.may_have_written(keyspace, from, to);
        only_range_delete(&history, window.clone(), is_own)
    })?;
    Ok(first.map(|first| first..=first.plus(later_count)))
}

/// Returns the store's limit on retained WALs, in bytes. It also limits the writes that an undo survives.
fn retained_size(args: &Args) -> CliResult<u64> {
    let saved = Settings::read(&OsVfs, args.store.dir()?)?;
    Ok(args.store.options().with_saved(saved).retained_size())
}

fn undo_command(args: &Args, selection: &Selection, seqnos: &str) -> CliResult<ShellCommand> {
    let mut rewind = ShellCommand::beach(args.store.dir()?);
    if let Some(name) = &args.store.keyspace {
        rewind = rewind.option("--in", name);
    }
    let options = selection.rewind_options();
    if options.iter().any(|it| Encoding::Escape.encode(it.argument).as_bytes() != it.argument) {
        rewind = rewind.words("--enc escape");
    }
    rewind = rewind.words("rewind");
    for RewindOption { name, argument, .. } in options {
        rewind = rewind.option(name, Encoding::Escape.encode(argument));
    }
    Ok(rewind.words(format_args!("--undo-delete {seqnos} --apply")))
}
