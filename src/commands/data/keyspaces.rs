//! `keyspaces`: lists the keyspaces, deletes one, or restores a lost name.

use std::path::Path;

use crate::cli::{CliResult, CommandError, Output, Status, fields};
use crate::commands::args::Args;
use crate::operation::Operation;
use crate::session::executor::{Outcome, with_executor};
use crate::session::{self, Ending, IfMissing, Opening, Session, Store, foreign};
use crate::shell_command::ShellCommand;
use crate::{KeyInterval, Keyspace};

/// Lists the keyspaces that have keys, or all column families of another engine.
pub(crate) fn list(args: &Args, session: &Session, out: &mut Output) -> CliResult {
    let (found, status) = match session.store() {
        Store::Native(store) => {
            let found = store.read(out, |db| db.keyspaces())?;
            print_names(&found, out)?;
            hint_nameless(args.store.dir()?, &found, out);
            (found, Status::Done)
        }
        Store::Foreign(files) => {
            let store = files.open(out)?.store;
            let status = foreign::report_corruption(store.findings(), out)?;
            let found = store.keyspaces();
            print_names(&found, out)?;
            hint_nameless_family(&found, out);
            (found, status)
        }
    };
    out.end(status, fields!(keyspaces: found.len()))
}

fn print_names(found: &[(String, Keyspace)], out: &mut Output) -> CliResult<()> {
    for (name, keyspace) in found {
        out.report(fields!("keyspace", name, number: keyspace.0))?;
        out.name_line(name)?;
    }
    Ok(())
}

fn hint_nameless_family(found: &[(String, Keyspace)], out: &mut Output) {
    if let Some((number, _)) = found.iter().find(|(name, _)| name.starts_with('#')) {
        let number = crate::shell_command::quote(number);
        out.hint(format_args!(
            "the name of a column family is lost or unusable; use its number, as in --in {number}"
        ));
    }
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
pub(crate) fn drop(name: &str, session: &Session, out: &mut Output) -> CliResult {
    let dropped = session.in_keyspace(Some(name), |session| {
        with_executor(session, IfMissing::Fail, /* no_sync */ false, out, |executor, out| {
            let all = KeyInterval::default();
            let operations = [Operation::AnyKey(all.clone()), Operation::DeleteRange(None, all)];
            match executor.transact(operations, out)? {
                Outcome::Written(Some(0)) => Ok(None),
                _ => executor.seqno(out).map(Some),
            }
        })
    })?;

    let Some(seq) = dropped else {
        let names =
            session.native().read(out, |db| db.keyspaces())?.into_iter().map(|(name, _)| name);
        let nearest = session::nearest(name, names);
        let nearest = nearest.map_or(String::new(), |it| format!("; the nearest name is {it}"));
        out.hint(format_args!("not found: {name}{nearest}"));
        return out.end(Status::Negative, fields!());
    };
    out.end(Status::Done, fields!(seq))
}

/// Gives a name to a keyspace that has none. `words` holds its number and the name.
pub(crate) fn set_name(words: &[String], session: &Session, out: &mut Output) -> CliResult {
    let [number, name] = words else {
        return Err(CommandError::Usage("--set-name can be given only once".to_owned()));
    };
    let keyspace: Keyspace =
        format!("#{}", number.trim_start_matches('#')).parse().map_err(CommandError::Usage)?;
    let opening = Opening::new(IfMissing::Fail);
    let seq = session.write_locally(opening, out, |db, _| Ok(db.name_keyspace(keyspace, name)?))?;
    session.close(Ending::Written { no_sync: false })?;
    out.end(Status::Done, fields!(seq))
}
