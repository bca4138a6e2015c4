//! Keeps a store open between the commands of a script, and between the batches of a command.

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::writing::{close_after_writes, open_writer};
use crate::Db;
use crate::cli::{Args, CliResult, Output};

thread_local! {
    /// Whether commands are read from standard input. If so, a command cannot read its own input
    /// from there.
    pub(crate) static STDIN_IS_SCRIPT: Cell<bool> = const { Cell::new(false) };
    /// The directory and handle of the store that stays open between the commands of a script, or
    /// between the batches of a command.
    pub(super) static KEPT: RefCell<Option<(PathBuf, Rc<Db>)>> = const { RefCell::new(None) };
}

/// Opens the store for writing, and keeps it open until [`release`] or [`stop_keeping`].
pub(crate) fn keep_open(args: &Args, create: bool, out: &mut Output) -> CliResult<Rc<Db>> {
    let dir = args.store.dir()?;
    if let Some(db) = kept(dir) {
        return Ok(db);
    }
    let db = open_writer(args, create, out)?;
    KEPT.set(Some((dir.to_owned(), Rc::clone(&db))));
    Ok(db)
}

/// Stops keeping the store open and returns its handle, so that the caller can [`close`] it. In a
/// script, the store stays open for later commands.
pub(crate) fn stop_keeping(args: &Args) -> CliResult<Option<Rc<Db>>> {
    let db = kept(args.store.dir()?);
    if !STDIN_IS_SCRIPT.get() {
        KEPT.take();
    }
    Ok(db)
}

/// The store in this directory, if it is kept open for writing.
pub(crate) fn kept(dir: &Path) -> Option<Rc<Db>> {
    KEPT.with_borrow(|kept| kept.as_ref().filter(|(at, _)| at == dir).map(|(_, db)| Rc::clone(db)))
}

/// Closes the store that is kept open, so that others can write to it.
pub(crate) fn release() -> CliResult<()> {
    match KEPT.take() {
        Some((_, db)) => close_after_writes(db, /* no_sync */ false),
        None => Ok(()),
    }
}
