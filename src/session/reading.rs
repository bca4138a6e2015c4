//! Opens a store for reading, which needs no lock.

use std::path::Path;
use std::rc::Rc;

use super::keyspaces::{check_keyspace, check_keyspace_among};
use super::{Session, is_served, report_dropped};
use crate::cli::{Args, CliResult, Output, size, waiting};
use crate::inspect::inventory::StoreView;
use crate::shell_command::ShellCommand;
use crate::vfs::os::OsVfs;
use crate::{Db, Keyspace, Options, PlannedRead, ReadPlan, Recovery, Result};

/// A replay of more than this many bytes of WAL takes longer than the rest of a short command.
const SLOW_REPLAY_SIZE: u64 = 4 << 20;

/// The options for a command that reads each block only once. It needs little memory, and loading
/// the Bloom filters would cost more time than it saves.
pub(crate) fn single_pass_options() -> Options {
    Options::with_memory(16 << 20).cache_size(2 << 20).filters(false)
}

/// Opens the store read-only and calls `read`. Retries both if a writer removes files meanwhile.
pub(crate) fn read<T>(
    args: &Args,
    session: &Session,
    out: &mut Output,
    read: impl FnMut(Rc<Db>) -> Result<T>,
) -> CliResult<T> {
    read_with(args, session, out, &Options::new(), read)
}

/// Like [`read`], with the given engine options.
pub(super) fn read_with<T>(
    args: &Args,
    session: &Session,
    out: &mut Output,
    options: &Options,
    mut read: impl FnMut(Rc<Db>) -> Result<T>,
) -> CliResult<T> {
    let dir = args.store.dir()?;
    if let Some(db) = session.open_store(dir) {
        check_keyspace(args, &db, out)?;
        return Ok(read(db)?);
    }

    let (found, db) = waiting::retry_while_moved(|| {
        let db = Rc::new(options.clone().open_read_only(dir)?);
        Ok((read(Rc::clone(&db))?, db))
    })?;
    check_keyspace(args, &db, out)?;
    report_replay(dir, db.recovery(), out);
    Ok(found)
}

/// Like [`read_with`], but opens the store only for the reads of `plan` in the keyspace of `--in`.
/// That is faster, because it builds only a small memtable.
pub(crate) fn read_planned<'a, T>(
    args: &'a Args,
    session: &Session,
    out: &mut Output,
    options: &Options,
    plan: ReadPlan<'a>,
    mut read: impl FnMut(Rc<PlannedRead<'a>>) -> Result<T>,
) -> CliResult<T> {
    let dir = args.store.dir()?;
    let keyspace_name = args.store.keyspace_name();
    if let Some(db) = session.open_store(dir) {
        check_keyspace(args, &db, out)?;
        let store = PlannedRead::new(Db::clone(&db), keyspace_name, plan);
        return Ok(read(Rc::new(store))?);
    }

    let (found, store) = waiting::retry_while_moved(|| {
        let store = Rc::new(options.open_for(dir, keyspace_name, plan)?);
        Ok((read(Rc::clone(&store))?, store))
    })?;
    if store.keyspace().is_ok_and(|keyspace| keyspace == Keyspace::NONEXISTENT)
        && let Ok(names) = store.keyspace_names()
    {
        check_keyspace_among(args, names.into_values(), out)?;
    }
    report_replay(dir, store.recovery(), out);
    Ok(found)
}

/// Prints a hint if the replay of the WAL dropped a torn tail, or took long.
fn report_replay(dir: &Path, recovery: &Recovery, out: &mut Output) {
    // A torn tail may be a record that is still being written, so print a hint rather than a
    // warning.
    report_dropped(recovery, |text| out.hint(text));

    let replayed = recovery.replayed_bytes;
    if replayed > SLOW_REPLAY_SIZE && !is_served(dir) {
        let replayed = size(replayed);
        let flush = ShellCommand::beach(dir).words("flush");
        out.hint(format_args!(
            "each command first reads {replayed} of WAL; to save that time, run: {flush}"
        ));
    }
}

/// Opens a view of a store's files. Retries if a writer removes files meanwhile.
pub(crate) fn view(dir: &Path) -> CliResult<StoreView> {
    Ok(waiting::retry_while_moved(|| StoreView::take(&OsVfs, dir))?)
}
