//! `keyspaces`: lists the keyspaces, deletes one, or restores a lost name.

use std::path::Path;

use crate::cli::{Args, CliResult, CommandError, Output, Status, fields};
use crate::operation::Operation;
use crate::session::executor::{IfMissing, Outcome, with_executor};
use crate::session::foreign::{self, OpenedStore};
use crate::session::{self, Session};
use crate::shell_command::ShellCommand;
use crate::{KeyInterval, Keyspace};

/// Lists the keyspaces that have keys, or all column families of another engine.
pub(crate) fn list(args: &Args, session: &Session, out: &mut Output) -> CliResult {
    let foreign = foreign::open(args, session, out)?;
    let is_foreign = foreign.is_some();
    let (found, status) = match foreign {
        Some(OpenedStore { store, .. }) => {
            (store.keyspaces(), foreign::report_corruption(store.findings(), out)?)
        }
        None => (session::read(args, session, out, |db| db.keyspaces())?, Status::Done),
    };
    for (name, keyspace) in &found {
        out.report(fields!("keyspace", name, number: keyspace.0))?;
        out.name_line(name)?;
    }
    if !is_foreign {
        hint_nameless(args.store.dir()?, &found, out);
    } else if let Some((number, _)) = found.iter().find(|(name, _)| name.starts_with('#')) {
        let number = crate::shell_command::quote(number);
        out.hint(format_args!(
            "the name of a column family is lost or unusable; use its number, as in --in {number}"
        ));
    }
    out.end(status, fields!(keyspaces: found.len()))
}

/// Prints a hint for each keyspace without a name. Names are stored like other data, so they can be
/// lost too.
pub(crate) fn hint_nameless(dir: &Path, found: &[(String, Keyspace)], out: &mut Output) {
    for (number, _) in found.iter().filter(|(name, _)| name.starts_with('#')) {
        let command = ShellCommand::beach(dir).words("keyspaces --set-name").arg(number);
        out.hint(format_args!(
            "the name of a keyspace is lost; use --in {} to access its keys, or name it with: {command} NAME",
            crate::shell_command::quote(number)
        ));
    }
}

/// Deletes everything in a keyspace. An empty keyspace is reported as not found, because the name
/// may be misspelt.
pub(crate) fn drop(args: &Args, name: &str, session: &Session, out: &mut Output) -> CliResult {
    let mut selected = args.clone();
    selected.store.keyspace = Some(name.to_owned());
    let dropped = with_executor(
        &selected,
        session,
        IfMissing::Fail,
        /* no_sync */ false,
        out,
        |executor, out| {
            let all = KeyInterval::default();
            let operations = [Operation::AnyKey(all.clone()), Operation::DeleteRange(None, all)];
            match executor.transact(operations, out)? {
                Outcome::Written(Some(0)) => Ok(None),
                _ => executor.seqno(out).map(Some),
            }
        },
    )?;

    let Some(seq) = dropped else {
        let names = session::read(args, session, out, |db| db.keyspaces())?
            .into_iter()
            .map(|(name, _)| name);
        let nearest = session::nearest(name, names);
        let nearest = nearest.map_or(String::new(), |it| format!("; the nearest name is {it}"));
        out.hint(format_args!("not found: {name}{nearest}"));
        return out.end(Status::Negative, fields!());
    };
    out.end(Status::Done, fields!(seq))
}

/// Gives a name to a keyspace that has none. `words` holds its number and the name.
pub(crate) fn set_name(
    args: &Args,
    words: &[String],
    session: &Session,
    out: &mut Output,
) -> CliResult {
    let [number, name] = words else {
        return Err(CommandError::Usage("--set-name can be given only once".to_owned()));
    };
    let keyspace: Keyspace =
        format!("#{}", number.trim_start_matches('#')).parse().map_err(CommandError::Usage)?;
    let db = session.open(args, /* create */ false, out)?;
    let seq = db.name_keyspace(keyspace, name)?;
    session.close_after_writes(db, /* no_sync */ false, out)?;
    out.end(Status::Done, fields!(seq))
}
