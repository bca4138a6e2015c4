//! Opens a store for reading, which needs no lock.

use std::path::Path;
use std::rc::Rc;

use super::keyspaces::hint_if_unknown_keyspace;
use super::script::kept;
use super::writing::{is_served, report_dropped};
use crate::cli::{Args, CliResult, Output, size, waiting};
use crate::inspect::view::StoreView;
use crate::shell_command::ShellCommand;
use crate::vfs::os::OsVfs;
use crate::{Db, Options, ReadPlan, Result, Snapshot};

/// A replay of more than this many bytes of WAL takes longer than the rest of a short command.
const SLOW_REPLAY_SIZE: u64 = 4 << 20;

/// The options for a command that reads each block only once. It needs little memory, and loading
/// the Bloom filters would cost more time than it saves.
pub(super) fn single_pass_options() -> Options {
    Options::with_memory(16 << 20).cache_size(2 << 20).filters(false)
}

/// Opens the store read-only for iteration. Retries if a writer removes files meanwhile. Never
/// creates anything.
pub(crate) fn open_reader(args: &Args, out: &mut Output) -> CliResult<Rc<Db>> {
    read_with(args, out, &single_pass_options(), None, |db, _| Ok(db))
}

/// Opens the store read-only and calls `read`. Retries both if a writer removes files meanwhile.
pub(crate) fn read<T>(
    args: &Args,
    out: &mut Output,
    mut read: impl FnMut(Rc<Db>) -> Result<T>,
) -> CliResult<T> {
    read_with(args, out, &Options::new(), None, |db, _| read(db))
}

/// Like [`read`], with the given engine options. With a `plan`, `read` may do only the planned reads
/// in the keyspace of `--in`, and must use the snapshot for a listing.
pub(super) fn read_with<T>(
    args: &Args,
    out: &mut Output,
    options: &Options,
    plan: Option<&ReadPlan<'_>>,
    mut read: impl FnMut(Rc<Db>, Snapshot) -> Result<T>,
) -> CliResult<T> {
    let dir = args.store.dir()?;
    if let Some(db) = kept(dir) {
        hint_if_unknown_keyspace(args, &db, out);
        return Ok(read(Rc::clone(&db), db.snapshot())?);
    }

    let found = waiting::retry_while_moved(|| {
        let (db, snapshot) = options.open_for(dir, args.store.keyspace_name(), plan)?;
        let db = Rc::new(db);
        Ok((read(Rc::clone(&db), snapshot)?, db))
    });
    let (found, db) = found?;

    hint_if_unknown_keyspace(args, &db, out);
    // A torn tail may be a record that is still being written, so print a hint rather than a
    // warning.
    report_dropped(db.recovery(), |text| out.hint(text));
    let replayed = db.recovery().replayed_bytes;
    if replayed > SLOW_REPLAY_SIZE && !is_served(dir) {
        let replayed = size(replayed);
        let flush = ShellCommand::beach(dir).words("flush");
        out.hint(format_args!(
            "each command first reads {replayed} of WAL; to save that time, run: {flush}"
        ));
    }
    Ok(found)
}

/// Opens a view of a store's files. Retries if a writer removes files meanwhile.
pub(crate) fn view(dir: &Path) -> CliResult<StoreView> {
    Ok(waiting::retry_while_moved(|| StoreView::take(&OsVfs, dir))?)
}
