//! `keyspaces`: lists the keyspaces, deletes one, or restores a lost name.

use crate::Keyspace;
use crate::cli::store;
use crate::cli::store::foreign;
use crate::cli::store::kind::StoreKind;
use crate::cli::{Args, CliResult, CommandError, Output, Status, fields};

/// Lists the keyspaces that have keys, or all column families of another engine.
pub(super) fn list(args: &Args, kind: &StoreKind, out: &mut Output) -> CliResult {
    let (found, status) = match foreign::open(args, kind, out)? {
        Some((store, _)) => (store.keyspaces(), foreign::report_damage(store.findings(), out)?),
        None => (store::read(args, out, |db| db.keyspaces())?, Status::Done),
    };
    for (name, keyspace) in &found {
        out.report(fields!("keyspace", name, number: keyspace.0))?;
        out.name_line(name)?;
    }
    hint_nameless(&found, out);
    out.end(status, fields!(keyspaces: found.len()))
}

/// Prints a hint for each keyspace without a name. Names are stored like other data, so they can be
/// lost too.
pub(super) fn hint_nameless(found: &[(String, Keyspace)], out: &mut Output) {
    for (number, _) in found.iter().filter(|(name, _)| name.starts_with('#')) {
        out.hint(format_args!(
            "the name of a keyspace is lost; use --in '{number}' to access its keys, or name it with: beach keyspaces --set-name '{number}' NAME"
        ));
    }
}

/// Deletes everything in a keyspace. An empty keyspace is reported as not found, because the name
/// may be misspelt.
pub(super) fn drop(args: &Args, name: &str, out: &mut Output) -> CliResult {
    let db = store::open_writer(args, false, out)?;
    let keyspace = db.snapshot().keyspace(name)?;
    if db.prefix(keyspace).next().transpose()?.is_none() {
        let nearest = store::nearest(name, db.keyspaces()?.into_iter().map(|(name, _)| name));
        let nearest = nearest.map_or(String::new(), |it| format!("; the nearest name is {it}"));
        out.hint(format_args!("not found: {name}{nearest}"));
        return out.end(Status::Negative, fields!());
    }
    let seq = db.delete_prefix(keyspace)?;
    store::close(db, false)?;
    out.end(Status::Done, fields!(seq))
}

/// Gives a name to a keyspace that has none. `words` holds its number and the name.
pub(super) fn set_name(args: &Args, words: &[String], out: &mut Output) -> CliResult {
    let [number, name] = words else {
        return Err(CommandError::Usage("--set-name can be given only once".to_owned()));
    };
    let keyspace: Keyspace =
        format!("#{}", number.trim_start_matches('#')).parse().map_err(CommandError::Usage)?;
    let db = store::open_writer(args, false, out)?;
    let seq = db.name_keyspace(keyspace, name)?;
    store::close(db, false)?;
    out.end(Status::Done, fields!(seq))
}
