//! `put`, `incr`, `get`, `exists`, `ttl`, `expire` and `rename`.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use crate::cli::{ByteString, CliResult, CommandError, Encoding, Output, Status, encode, fields};
use crate::commands::args::{Args, ExpireArgs, GetArgs, IncrArgs, PutArgs, RenameArgs};
use crate::commands::input;
use crate::inspect::utc;
use crate::operation::{Operation, Record};
use crate::session::executor::{Outcome, with_executor};
use crate::session::foreign::PairReader;
use crate::session::native::NativeStore;
use crate::session::{self, IfMissing, Session, Store};
use crate::{Attributes, Error, SeqNo, VALUE_SIZE_MAX, bulk};

/// Returns the value for `put`, from the command line or a file.
fn read_value(args: &Args, options: &PutArgs, session: &Session) -> CliResult<Vec<u8>> {
    match (&options.value, &options.value_file) {
        (_, Some(file)) => read_value_file(file, session),
        (Some(dash), _) if dash == "-" && !args.words.iter().rev().skip(1).any(|it| it == "--") => {
            let what = "the value - is ambiguous; to read standard input, write --value-file -, and to store a dash, write: put -- KEY -";
            Err(CommandError::Usage(what.to_owned()))
        }
        (Some(value), _) => args.common.decode("VALUE", value),
        (None, None) => Err(CommandError::Usage("no value given".to_owned())),
    }
}

/// Reads a value. The reading stops at the limit, so the size of a larger value is unknown.
fn read_value_file(path: &Path, session: &Session) -> CliResult<Vec<u8>> {
    let value = input::read(path, VALUE_SIZE_MAX, session)?;
    if value.len() > VALUE_SIZE_MAX {
        let why = format!("the value is larger than the limit of {VALUE_SIZE_MAX} bytes");
        return Err(Error::InvalidArgument(why).into());
    }
    Ok(value)
}

/// Returns the value that `--if-equals` or `--if-equals-file` requires.
pub(super) fn expected_value(
    args: &Args,
    text: Option<&OsStr>,
    file: Option<&Path>,
    session: &Session,
) -> CliResult<Option<Vec<u8>>> {
    match file {
        Some(file) => read_value_file(file, session).map(Some),
        None => text.map(|text| args.common.decode("OLD", text)).transpose(),
    }
}

/// Runs a command's operations as one transaction. Also returns the sequence number for its summary.
pub(super) fn write(
    operations: Vec<Operation>,
    if_missing: IfMissing,
    no_sync: bool,
    session: &Session,
    out: &mut Output,
) -> CliResult<(Outcome, Option<SeqNo>)> {
    with_executor(session, if_missing, no_sync, out, |executor, out| {
        let outcome = executor.transact(operations, out)?;
        if matches!(outcome, Outcome::Unmet | Outcome::Written(Some(0))) {
            executor.check_keyspace(out)?;
        }
        Ok((outcome, executor.seqno_for_summary(out)?))
    })
}

/// Stores a value.
pub(crate) fn put(
    args: &Args,
    options: &PutArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    let old_file = options.if_equals_file.as_deref();
    if old_file == Some(Path::new("-")) && old_file == options.value_file.as_deref() {
        let what = "standard input cannot hold both the old and the new value";
        return Err(CommandError::Usage(what.to_owned()));
    }
    let value = read_value(args, options, session)?;
    let key = args.common.decode("KEY", &options.key)?;
    bulk::check_sizes(&key, &value).map_err(CommandError::Usage)?;

    let old = expected_value(args, options.if_equals.as_deref(), old_file, session)?;
    let had_value = old.is_some();
    let is_conditional = options.if_absent || had_value;
    let mut operations = Vec::new();
    if is_conditional {
        operations.push(Operation::Expect(None, key.clone(), old));
    }
    let record = Record { key: key.clone(), value, ..Record::default() };
    operations.push(Operation::Put(record, options.ttl));

    let (outcome, seq) = write(operations, IfMissing::Create, options.no_sync, session, out)?;
    if is_conditional {
        return end_conditional(&key, had_value, matches!(outcome, Outcome::Written(_)), seq, out);
    }
    out.end(Status::Done, fields!(seq))
}

/// Reports whether a compare-and-swap took place.
pub(super) fn end_conditional(
    key: &[u8],
    had_value: bool,
    written: bool,
    seq: Option<SeqNo>,
    out: &mut Output,
) -> CliResult {
    if !written {
        let why = if had_value { "does not have that value" } else { "already exists" };
        out.hint(format_args!("nothing changed: {} {why}", out.data.encode(key)));
    }
    out.end(if written { Status::Done } else { Status::Negative }, fields!(seq, written))
}

/// Adds to a number.
pub(crate) fn incr(
    args: &Args,
    options: &IncrArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    let key = key_to_write(args, "KEY", &options.key)?;
    let increment = Operation::Increment {
        keyspace: None,
        key,
        by: options.by,
        ttl: options.ttl,
        expires_ms: None,
    };
    let operations = vec![increment];
    let (outcome, seq) = write(operations, IfMissing::Create, options.no_sync, session, out)?;
    let Outcome::Written(Some(value)) = outcome else {
        let why = std::io::Error::other("the reply has no sum");
        return Err(CommandError::trying("increment the key")(why));
    };
    out.line(value)?;
    out.end(Status::Done, fields!(seq, value))
}

/// Prints how long until a key expires, in the form that `expire` takes.
pub(crate) fn ttl(args: &Args, key: &OsStr, session: &Session, out: &mut Output) -> CliResult {
    let key = args.common.decode("KEY", key)?;
    let found = session.native().look_up(std::slice::from_ref(&key), out)?;
    let Some((_, attributes)) = found.values.into_iter().next().flatten() else {
        print_absent(&key, out)?;
        return out.end(Status::Negative, fields!(found: false));
    };
    let left_ms = attributes.expires_ms.map(|at| at.saturating_sub(found.now_ms));
    out.line(left_ms.map_or("never".to_owned(), |left| format!("{}s", left as f64 / 1000.0)))?;
    out.end(Status::Done, fields!(found: true, left_ms, expires_ms: attributes.expires_ms))
}

/// Sets or removes the TTL of a key.
pub(crate) fn expire(
    args: &Args,
    options: &ExpireArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    let key = key_to_write(args, "KEY", &options.key)?;
    let operations = vec![Operation::Expire { key: key.clone(), ttl: options.ttl.0 }];
    match write(operations, IfMissing::Fail, /* no_sync */ false, session, out)? {
        (Outcome::Written(Some(1)), seq) => out.end(Status::Done, fields!(seq, written: true)),
        (_, seq) => end_absent(&key, seq, out),
    }
}

/// Moves a value and its attributes to another key.
pub(crate) fn rename(
    args: &Args,
    options: &RenameArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    let old = key_to_write(args, "OLD", &options.old)?;
    let new = key_to_write(args, "NEW", &options.new)?;
    let rename =
        Operation::Rename { old: old.clone(), new: new.clone(), if_absent: options.if_absent };
    match write(vec![rename], IfMissing::Fail, /* no_sync */ false, session, out)? {
        (Outcome::Unmet, seq) => end_absent(&old, seq, out),
        (Outcome::Written(moved), seq) => {
            end_conditional(&new, /* had_value */ false, moved != Some(0), seq, out)
        }
    }
}

/// Decodes a key argument and checks its size. `name` is the argument's name in the help text.
pub(super) fn key_to_write(args: &Args, name: &str, argument: &OsStr) -> CliResult<Vec<u8>> {
    let key = args.common.decode(name, argument)?;
    bulk::check_sizes(&key, b"").map_err(CommandError::Usage)?;
    Ok(key)
}

/// Reports that the key to be changed is absent.
fn end_absent(key: &[u8], seq: Option<SeqNo>, out: &mut Output) -> CliResult {
    print_absent(key, out)?;
    out.end(Status::Negative, fields!(seq, written: false))
}

/// Prints values. Without `--default`, an absent key leads to [`Status::Negative`].
pub(crate) fn get(
    args: &Args,
    options: &GetArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    if options.raw && args.common.json {
        return Err(CommandError::Usage("--raw cannot be used with --json".to_owned()));
    }
    look_up(args, &options.keys, Some(options), session, out)
}

/// Checks whether keys exist.
pub(crate) fn exists(
    args: &Args,
    keys: &[OsString],
    session: &Session,
    out: &mut Output,
) -> CliResult {
    look_up(args, keys, None, session, out)
}

/// Looks up keys for the `get` and `exists` commands. Prints the values if the options of `get` are
/// passed. Returns [`Status::Negative`] if any key is absent and there is no default.
fn look_up(
    args: &Args,
    keys: &[OsString],
    get: Option<&GetArgs>,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    let decode = |key: &OsString| args.common.decode("KEY", key);
    let mut keys = keys.iter().map(decode).collect::<CliResult<Vec<_>>>()?;
    let default = get.and_then(|get| get.default.as_ref());
    let default = default.map(|value| args.common.decode("--default", value)).transpose()?;
    let default = default.map(|value| (value, Attributes::default()));

    let mut absent = 0;
    let mut print = |key: &[u8], value: FoundValue, out: &mut Output| {
        absent += u64::from(value.is_none());
        match (value.as_ref().or(default.as_ref()), get) {
            (Some((shown, attributes)), Some(get)) => {
                print_value(args, get, key, shown, *attributes, value.is_none(), out)
            }
            (Some(_), None) => Ok(()),
            (None, _) => print_absent(key, out),
        }
    };

    let status = match session.store() {
        Store::Foreign(files) => {
            let mut reader = files.open(out)?;
            reader.prepare_lookups(&mut keys, out)?;
            for key in &keys {
                look_up_foreign(&mut reader, key, get, &mut print, out)?;
            }
            if absent > 0 {
                hint_at_other_families(args, out);
            }
            reader.end(out)?
        }
        Store::Native(store) => {
            let values = match store.look_up(&keys, out) {
                Err(CommandError::Engine(Error::NoStore { .. }))
                    if default.is_some() && !args.store.no_create =>
                {
                    read_if_created(args, store, &keys, out)?
                }
                found => found?.values,
            };
            for (key, value) in keys.iter().zip(values) {
                print(key, value, out)?;
            }
            Status::Done
        }
    };

    let found = keys.len() as u64 - absent;
    let answer = if absent == 0 || default.is_some() { Status::Done } else { Status::Negative };
    out.end(status.combine(answer), fields!(found, absent))
}

/// Passes a key of another engine's store to `print`, unless it has merge operands instead of a value.
fn look_up_foreign(
    reader: &mut PairReader,
    key: &[u8],
    get: Option<&GetArgs>,
    print: &mut impl FnMut(&[u8], FoundValue, &mut Output) -> CliResult<()>,
    out: &mut Output,
) -> CliResult<()> {
    let (value, has_operands) = reader.get(key, out)?;
    if has_operands {
        if let Some(get) = get {
            reader.print_operands(key, get.raw, out)?;
        }
        return Ok(());
    }

    if get.is_some()
        && out.is_terminal()
        && let Some((_, attributes)) = &value
        && let Some(at) = attributes.expires_ms
    {
        out.hint(format_args!("the expiry of {} is {}", out.data.encode(key), utc(at)));
    }
    print(key, value, out)
}

/// Prints a hint if another engine's store has several column families and none was selected.
pub(super) fn hint_at_other_families(args: &Args, out: &mut Output) {
    if args.store.keyspace.is_none() && out.data.keyspaces.len() > 1 {
        out.hint("this is the default column family; `keyspaces` lists the others, for --in");
    }
}

/// A value and its attributes, or `None` if the key is absent.
type FoundValue = Option<(Vec<u8>, Attributes)>;

/// Reads keys from a directory that had no store. All of them are absent if it awaits its first write.
fn read_if_created(
    args: &Args,
    store: NativeStore<'_>,
    keys: &[Vec<u8>],
    out: &mut Output,
) -> CliResult<Vec<FoundValue>> {
    if session::awaits_creation(args.store.dir()?) {
        return Ok(vec![None; keys.len()]);
    }
    // Another process may have just finished creating the store. Otherwise this fails again.
    Ok(store.look_up(keys, out)?.values)
}

fn print_value(
    args: &Args,
    options: &GetArgs,
    key: &[u8],
    value: &[u8],
    attributes: Attributes,
    is_default: bool,
    out: &mut Output,
) -> CliResult<()> {
    if out.is_json() {
        let decoded = fields!(decoded_key: out.data.decoded_key(key), decoded: out.data.decoded_of(key, value));
        let key = ByteString(key);
        let value = ByteString(value);
        let is_default = is_default.then_some(true);
        return out.report(fields!("value", key, value, ..decoded, ..attributes, is_default));
    }
    if options.raw {
        return out.bytes(&out.data.plain_value(key, value));
    }
    if args.common.decode.is_some() {
        return out.line(out.data.value_of(key, value));
    }

    let unreadable = out.is_terminal() && !encode::is_text(value);
    match args.common.enc.or(unreadable.then_some(Encoding::Escape)) {
        Some(encoding) => out.line(encoding.encode(value)),
        None => {
            out.bytes(value)?;
            // A newline would spoil a file such as an archive, but several values need their own lines.
            let is_binary = || value.contains(&0) || str::from_utf8(value).is_err();
            if value.ends_with(b"\n") || (options.keys.len() == 1 && is_binary()) {
                return Ok(());
            }
            out.bytes(b"\n")
        }
    }
}

fn print_absent(key: &[u8], out: &mut Output) -> CliResult<()> {
    if !out.is_json() {
        out.hint(format_args!("not found: {}", out.data.encode(key)));
    }
    out.report(fields!("absent", key: ByteString(key)))
}
