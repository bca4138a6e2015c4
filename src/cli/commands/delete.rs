//! `del`: deletes keys, a range of keys, or the keys that match a pattern.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use super::kv::{end_conditional, key_to_write};
use crate::cli::args::DelArgs;
use crate::cli::range;
use crate::cli::store::key_writer::{IfMissing, KeyWriter};
use crate::cli::store::kind::StoreKind;
use crate::cli::{
    Args, CliResult, CommandError, Encoding, Output, Status, encode, fields, plural, quoted,
};
use crate::inspect::versions::KeyRange;

/// The longest undo command that is printed, in bytes. [`Output`] shortens longer messages, and a
/// shortened command would select the wrong keys.
const COMMAND_SIZE_MAX: usize = 3900;

/// Runs `del`.
pub(super) fn del(args: &Args, options: &DelArgs, kind: StoreKind, out: &mut Output) -> CliResult {
    if let Some(pattern) = &options.pattern {
        return del_matching(args, pattern, options.no_sync, kind, out);
    }
    let decode = |key: &OsString| key_to_write(args, "KEY", key);
    let keys = options.keys.iter().map(decode).collect::<CliResult<Vec<_>>>()?;
    if let Some(old) = &options.if_equals {
        return del_if(args, &keys, &args.common.decode("OLD", old)?, kind, out);
    }
    let ends = [&options.prefix, &options.range.from, &options.range.to];
    if ends.into_iter().flatten().any(|end| end.is_empty()) {
        let what = "--prefix, --from or --to is empty, which would select every key or none";
        return Err(CommandError::Usage(what.to_owned()));
    }
    let range = range::of(args, &options.range, options.prefix.as_ref())?;
    let selected = (range != KeyRange::default()).then(|| range.clone());
    let mut writer = KeyWriter::open(args, kind, IfMissing::Fail, options.no_sync, out)?;
    let seq_before = writer.delete(&keys, selected)?;
    writer.hint_if_unknown_keyspace(out);
    let seq = writer.close()?;
    if range::is_empty(&range) {
        out.hint("the range is empty, because it does not end after its start");
    } else if let Some(seq_before) = seq_before {
        hint_how_to_undo(args, &range, seq_before, out)?;
    }
    out.end(Status::Done, fields!(seq))
}

/// Removes a key only if its current value equals `old`.
fn del_if(
    args: &Args,
    keys: &[Vec<u8>],
    old: &[u8],
    kind: StoreKind,
    out: &mut Output,
) -> CliResult {
    let [key] = keys else {
        return Err(CommandError::Usage("--if-equals takes one key".to_owned()));
    };
    let mut writer = KeyWriter::open(args, kind, IfMissing::Fail, false, out)?;
    let written = writer.delete_if(key, old)?;
    end_conditional(writer, key, true, written, out)
}

/// Removes the keys that match a glob pattern, and reports their number.
fn del_matching(
    args: &Args,
    pattern: &OsStr,
    no_sync: bool,
    kind: StoreKind,
    out: &mut Output,
) -> CliResult {
    let pattern = args.common.decode("--match", pattern)?;
    if pattern.is_empty() {
        return Err(CommandError::Usage("--match is empty; is a variable unset?".to_owned()));
    }
    if out.data.key_decoder().is_some() {
        // With a key decoder, `scan --match` lists other keys than this command would delete.
        let what = "del --match cannot match decoded keys; leave out --decode and --decode-keys";
        return Err(CommandError::Usage(what.to_owned()));
    }
    let mut writer = KeyWriter::open(args, kind, IfMissing::Fail, no_sync, out)?;
    let deleted = writer.delete_matching(&pattern)?;
    writer.hint_if_unknown_keyspace(out);
    let seq = writer.close()?;
    out.hint(format_args!("deleted {}", plural(deleted, "key")));
    out.end(Status::Done, fields!(seq, deleted))
}

/// Names the deleted range, and prints the command that rewinds exactly that range to `seq`.
fn hint_how_to_undo(args: &Args, range: &KeyRange, seq: u64, out: &mut Output) -> CliResult<()> {
    // Each entry is an option of `rewind`, its description and its key.
    let bounds = match range.from.as_deref() {
        Some(prefix) if *range == KeyRange::prefix(prefix) => {
            vec![("--prefix", "with the prefix", Some(prefix))]
        }
        from => vec![("--from", "from", from), ("--to-key", "before", range.to.as_deref())],
    };
    let (mut described, mut selection, mut is_escaped) = (Vec::new(), String::new(), false);
    for (name, description, key) in bounds {
        let Some(key) = key else { continue };
        described.push(format!("{description} \"{}\"", out.data.user_key(key)));
        let text = Encoding::Escape.encode(key);
        is_escaped |= text.as_bytes() != key;
        selection += &option(name, &text);
    }
    let keyspace = args.store.keyspace.as_deref();
    let place = keyspace.map(|name| format!(" in the keyspace {name}")).unwrap_or_default();
    let deleted = format!("deleted all keys {}{place}", described.join(" and "));
    let dir = args.store.dir()?;
    let beach = format!("beach{}", db_option(dir));
    let keyspace = keyspace.map(|name| option("--in", name)).unwrap_or_default();
    let enc = if is_escaped { " --enc escape" } else { "" };
    let command = format!(
        "{beach}{keyspace}{enc} rewind{selection} --to-seq {seq} | {beach} apply --batch 1000"
    );
    // Each node of a cluster has its own sequence numbers, and `seq` comes from the leader.
    #[cfg(all(feature = "server", unix))]
    let is_in_cluster = crate::cluster::is_of_cluster(dir);
    #[cfg(not(all(feature = "server", unix)))]
    let is_in_cluster = false;
    let condition = if is_in_cluster { ", with the leader's directory as --db" } else { "" };
    if command.len() > COMMAND_SIZE_MAX {
        out.hint(format_args!(
            "{deleted}; to restore them, rewind them with --to-seq {seq}{condition}"
        ));
    } else {
        out.hint(format_args!("{deleted}; to restore them, run{condition}:"));
        out.hint(format_args!("  {command}"));
    }
    Ok(())
}

/// Formats an option and its value for a shell, with a leading space.
fn option(name: &str, value: &str) -> String {
    // After `=`, a value is never mistaken for an option.
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!(" {name}{separator}{}", quoted(value))
}

/// Formats `--db` for a shell. `--enc` does not apply to paths, so the shell has to decode any
/// bytes that cannot be printed.
fn db_option(dir: &Path) -> String {
    match dir.to_str().filter(|text| encode::printable(text) == *text) {
        Some(text) => option("--db", text),
        None => {
            let text = Encoding::Escape.encode(dir.as_os_str().as_encoded_bytes());
            format!(" --db=$'{}'", text.replace('\'', r"\'"))
        }
    }
}
