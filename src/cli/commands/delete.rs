//! `del`: deletes keys, a range of keys, or the keys that match a pattern.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};

use super::kv::{self, end_conditional, key_to_write};
use crate::cli::args::{DelArgs, RangeArgs};
use crate::cli::store::executor::{IfMissing, Outcome, with_executor};
use crate::cli::store::kind::StoreKind;
use crate::cli::store::pairs::PairSource;
use crate::cli::{
    Args, ByteString, CliResult, CommandError, Encoding, Output, Status, fields, plural, range,
    size, store,
};
use crate::inspect::versions::KeyRange;
use crate::operation::Operation;
use crate::shell_command::ShellCommand;
use crate::text::glob;
use crate::vfs::os::OsVfs;
use crate::{SeqNo, Settings};

/// The longest undo command that is printed, in bytes. [`Output`] shortens longer messages, and a
/// shortened command would select the wrong keys.
const COMMAND_SIZE_MAX: usize = 3900;

/// The keys that a command line selects.
#[derive(Default)]
struct Selection {
    keys: Vec<Vec<u8>>,
    /// The value that the single key must have.
    old: Option<Vec<u8>>,
    range: Option<KeyRange>,
    pattern: Option<Vec<u8>>,
}

/// An option of `rewind` that selects keys.
struct RewindOption<'a> {
    name: &'static str,
    /// The words that precede the argument in a description of the selected keys.
    description: &'static str,
    argument: &'a [u8],
}

/// Runs `del`.
pub(super) fn del(args: &Args, options: &DelArgs, out: &mut Output) -> CliResult {
    let selection = Selection::of(args, options, out)?;
    if options.dry_run {
        return list(args, &selection, out);
    }
    if let (Some(old), [key]) = (&selection.old, &selection.keys[..]) {
        let expect = Operation::Expect(None, key.clone(), Some(old.clone()));
        let operations = vec![expect, Operation::Delete(None, key.clone())];
        let (outcome, seq) = kv::write(args, operations, IfMissing::Fail, false, out)?;
        return end_conditional(
            key,
            /* had_value */ true,
            matches!(outcome, Outcome::Written(_)),
            seq,
            out,
        );
    }

    let has_hint = !out.is_quiet() && (selection.range.is_some() || selection.pattern.is_some());
    let mut undo_point = None;
    let mut seq = None;
    let outcome = with_executor(args, IfMissing::Fail, options.no_sync, out, |executor, out| {
        if has_hint {
            undo_point = executor.undo_point(out)?;
        }
        let outcome = executor.transact(selection.operations(has_hint), out)?;
        executor.hint_if_unknown_keyspace(out)?;
        seq = executor.seqno_for_summary(out)?;
        Ok(outcome)
    })?;

    let count = match outcome {
        Outcome::Written(count) => count.map(i64::unsigned_abs),
        Outcome::Unmet => None,
    };
    if has_hint {
        print_hint(args, &selection, count, undo_point, out)?;
    }
    let deleted = if selection.pattern.is_some() { count } else { None };
    out.end(Status::Done, fields!(seq, deleted))
}

impl Selection {
    fn of(args: &Args, options: &DelArgs, out: &Output) -> CliResult<Selection> {
        if let Some(pattern) = &options.pattern {
            let pattern = Some(safe_pattern(args, pattern, out)?);
            return Ok(Selection { pattern, ..Selection::default() });
        }

        let decode = |key: &OsString| key_to_write(args, "KEY", key);
        let keys = options.keys.iter().map(decode).collect::<CliResult<Vec<_>>>()?;
        let old =
            options.if_equals.as_ref().map(|old| args.common.decode("OLD", old)).transpose()?;
        if old.is_some() && keys.len() != 1 {
            return Err(CommandError::Usage("--if-equals takes one key".to_owned()));
        }

        let RangeArgs { from, to } = &options.range;
        range::refuse_empty([("--prefix", &options.prefix), ("--from", from), ("--to", to)])?;
        let range = range::of(&args.common, &options.range, options.prefix.as_ref())?;
        let range = Some(range).filter(|range| *range != KeyRange::default());
        Ok(Selection { keys, old, range, pattern: None })
    }

    /// Returns the deletes. With `checks_range`, their result is whether the range had a key.
    fn operations(&self, checks_range: bool) -> impl Iterator<Item = Operation> {
        let check = if checks_range { self.range.clone().map(Operation::AnyKey) } else { None };
        let keys = self.keys.iter().map(|key| Operation::Delete(None, key.clone()));
        let range = self.range.clone().map(|range| Operation::DeleteRange(None, range));
        let matches = self.pattern.clone().map(Operation::DeleteMatching);
        check.into_iter().chain(keys).chain(range).chain(matches)
    }

    /// Returns the options of `rewind` that select the range or the pattern.
    fn rewind_options(&self) -> Vec<RewindOption<'_>> {
        let from = self.range.as_ref().and_then(|range| range.from.as_deref());
        let to = self.range.as_ref().and_then(|range| range.to.as_deref());
        let options = match from {
            Some(prefix) if self.range == Some(KeyRange::prefix(prefix)) => {
                vec![("--prefix", "with the prefix", from)]
            }
            _ => vec![
                ("--from", "from", from),
                ("--to-key", "before", to),
                ("--match", "matching", self.pattern.as_deref()),
            ],
        };
        let given = options.into_iter().filter_map(|(name, description, argument)| {
            Some(RewindOption { name, description, argument: argument? })
        });
        given.collect()
    }
}

/// Decodes the argument of `--match`. Fails if it would delete other keys than its author expects.
fn safe_pattern(args: &Args, pattern: &OsStr, out: &Output) -> CliResult<Vec<u8>> {
    let pattern = args.common.decode("--match", pattern)?;
    let what = if pattern.is_empty() {
        "--match is empty; is a variable unset?".to_owned()
    } else if out.data.key_decoder().is_some() {
        // With a key decoder, `scan --match` lists other keys than this command would delete.
        "del --match cannot match decoded keys; leave out --decode and --decode-keys".to_owned()
    } else if let Some(why) = glob::ambiguity(&pattern) {
        format!("nothing was deleted: {why}")
    } else {
        return Ok(pattern);
    };
    Err(CommandError::Usage(what))
}

/// Lists the keys that `del` would delete now.
fn list(args: &Args, selection: &Selection, out: &mut Output) -> CliResult {
    let mut source = PairSource::open(args, StoreKind::Native, out)?;
    let keyspace = source.selected_keyspace(args)?;
    let is_in_range = |key: &&Vec<u8>| selection.range.as_ref().is_some_and(|it| it.contains(key));
    let keys: BTreeSet<_> = selection.keys.iter().filter(|key| !is_in_range(key)).collect();
    let ranges = keys.into_iter().map(|key| KeyRange::key(key)).chain(selection.range.clone());

    let mut count = 0;
    for range in ranges.chain(selection.pattern.as_deref().map(range::of_pattern)) {
        source.visit_pairs(
            keyspace,
            range,
            /* is_reverse */ false,
            out,
            |key, value, _, out| {
                if selection.old.as_ref().is_none_or(|old| old == value)
                    && selection.pattern.as_ref().is_none_or(|pattern| glob::matches(pattern, key))
                {
                    count += 1;
                    out.report(fields!("entry", key: ByteString(key)))?;
                    out.line(out.data.user_key(key))?;
                }
                Ok(true)
            },
        )?;
    }

    out.hint(format_args!("would delete {}; nothing was deleted", plural(count, "key")));
    let is_unmet = selection.old.is_some() && count == 0;
    out.end(if is_unmet { Status::Negative } else { Status::Done }, fields!(would_delete: count))
}

/// Names the deleted keys, and prints the command that rewinds exactly those keys to `undo_point`.
/// `count` is the number of matches, or for a range whether it had a key.
fn print_hint(
    args: &Args,
    selection: &Selection,
    count: Option<u64>,
    undo_point: Option<SeqNo>,
    out: &mut Output,
) -> CliResult<()> {
    if let Some(range) = &selection.range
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
        Some(count) if selection.pattern.is_some() => format!("deleted {}", plural(count, "key")),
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
    let Some(seqno) = undo_point else {
        out.hint(format_args!(
            "{deleted}; this member lags behind its leader, so to restore them, use `rewind --to-time` on the leader"
        ));
        return Ok(());
    };

    // The command stays the last line, where a script can find it.
    let is_served = store::is_served(args.store.dir()?);
    let note = if is_served { " (or the server's --old-logs)" } else { "" };
    out.hint(format_args!(
        "an undo works for 10 minutes, or until `compact`, a full disk, {}{note} of writes or 100 range deletes",
        size(retained)
    ));
    let command = undo_command(args, selection, seqno)?.to_string();
    if command.len() > COMMAND_SIZE_MAX {
        out.hint(format_args!("{deleted}; to restore them, rewind them with --to-seq {seqno}"));
    } else {
        out.hint(format_args!("{deleted}; to restore them, run:"));
        out.hint(format_args!("  {command}"));
    }
    Ok(())
}

/// Returns the store's limit on retained WALs, in bytes. It also limits the writes that an undo survives.
fn retained_size(args: &Args) -> CliResult<u64> {
    let saved = Settings::read(&OsVfs, args.store.dir()?)?;
    Ok(args.store.options().with_saved(saved).retained_size())
}

fn undo_command(args: &Args, selection: &Selection, seqno: SeqNo) -> CliResult<ShellCommand> {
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
    Ok(rewind.words(format_args!("--to-seq {seqno} --apply")))
}
