//! Opens a store for writing in this process, and closes it.

use std::cell::RefCell;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{creation, is_served, report_recovery};
use crate::cli::{CliResult, CommandError, Common, Output, ProgressBar, signals, waiting};
use crate::inspect::LOCK;
use crate::session::StoreArgs;
use crate::vfs::os::OsVfs;
use crate::{Db, Durability, Error, Options, SeqNo};

/// A store is closed with an fsync and a flush, despite `--no-sync`, if opening it replayed at
/// least this many bytes of WAL. Without this limit, a shell loop of `--no-sync` commands would
/// replay a longer WAL on each iteration.
const UNSYNCED_MAX: u64 = 1 << 20;

/// Whether a command creates its store if there is none.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfMissing {
    Create,
    Fail,
}

/// How a command opens its store, if no server has it open.
#[derive(Clone, Copy)]
pub(crate) struct Opening<'a> {
    if_missing: IfMissing,
    adjust: Option<&'a dyn Fn(Options) -> Options>,
}

impl<'a> Opening<'a> {
    pub(crate) fn new(if_missing: IfMissing) -> Opening<'a> {
        Opening { if_missing, adjust: None }
    }

    /// Changes the engine's options. The next line of a script does not inherit such a store.
    pub(crate) fn with_options(self, adjust: &'a dyn Fn(Options) -> Options) -> Opening<'a> {
        Opening { adjust: Some(adjust), ..self }
    }
}

/// The reason why a command ends its use of the store.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    /// The command's work was its writes. Once they are durable, a failed flush or compaction after them is
    /// only a warning, because a script would otherwise repeat them.
    Written { no_sync: bool },
    /// The command's work was a flush, a compaction or a change of the settings.
    Maintained,
    /// The command has failed. If it has created the store and has not written to it, the store is removed.
    Failed { no_sync: bool, has_written: bool },
    /// Another process may need the lock, so the store is closed even in a script.
    Released,
}

impl Ending {
    fn skips_sync(self) -> bool {
        matches!(self, Ending::Written { no_sync: true } | Ending::Failed { no_sync: true, .. })
    }
}

/// A store that this process has open for writing.
pub(super) struct LocalStore {
    db: Db,
    dir: PathBuf,
    /// Whether the directory existed before the store was opened.
    had_directory: bool,
    has_own_options: bool,
    /// The options for the messages of the close. The store may outlive the command that has opened it.
    common: Common,
}

impl LocalStore {
    pub(super) fn open(
        options: &StoreArgs,
        common: &Common,
        opening: Opening<'_>,
        out: &mut Output,
    ) -> CliResult<LocalStore> {
        let dir = options.dir()?;
        let had_directory = dir.exists();
        let db = lock_and_open(options, opening)?;
        report_recovery(db.recovery(), dir, out);

        Ok(LocalStore {
            db,
            dir: dir.to_owned(),
            had_directory,
            has_own_options: opening.adjust.is_some(),
            common: common.clone(),
        })
    }

    pub(super) fn db(&self) -> &Db {
        &self.db
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Whether the next line of a script may go on with this handle.
    pub(super) fn may_stay_open(&self, ending: Ending) -> bool {
        let is_empty = || self.db.stats().last_seqno == SeqNo::ZERO;
        let must_go = self.is_unused(ending) && is_empty();
        ending != Ending::Released && !self.has_own_options && !must_go
    }

    /// Whether a failed command has found no store, and has written nothing.
    fn is_unused(&self, ending: Ending) -> bool {
        matches!(ending, Ending::Failed { has_written: false, .. }) && self.db.recovery().created
    }

    /// Makes the writes durable, unless the command has `--no-sync`.
    pub(super) fn sync(&self, ending: Ending) -> CliResult<()> {
        if !ending.skips_sync() {
            self.db.sync()?;
        }
        Ok(())
    }

    pub(super) fn close(self, ending: Ending) -> CliResult<()> {
        let messages = || Output::standard(&self.common);
        if self.is_unused(ending) {
            if creation::remove_new_store(self.db, &self.dir, self.had_directory).is_ok() {
                let dir = self.dir.display();
                messages().hint(format_args!("removed the new store, which was empty: {dir}"));
            }
            return Ok(());
        }
        // Closing would sync the buffered writes, so `--no-sync` only drops the handle.
        if ending.skips_sync() && self.db.recovery().replayed_bytes < UNSYNCED_MAX {
            return Ok(());
        }

        let Err(error) = close_with_progress(&self.db, self.common.quiet) else { return Ok(()) };
        let error = CommandError::from(error);
        if !matches!(ending, Ending::Written { .. } | Ending::Released) || !self.db.is_durable() {
            return Err(error);
        }
        messages().warn(format_args!(
            "the completed writes are durable, but a flush or compaction after them failed: {error}"
        ));
        Ok(())
    }
}

/// Closes the store, and shows a progress bar if its compactions take long. A signal cancels them.
fn close_with_progress(db: &Db, is_quiet: bool) -> crate::Result<()> {
    let bar = RefCell::new(None);
    db.close_with_progress(&|bytes| {
        let begin = || ProgressBar::of_bytes("compact", !is_quiet);
        bar.borrow_mut().get_or_insert_with(begin).set(bytes);
        match signals::caught() {
            Some(_) => ControlFlow::Break(()),
            None => ControlFlow::Continue(()),
        }
    })
}

/// Waits for the store's lock, and opens the store. Only a server calls this itself, because it outlives the session.
pub(crate) fn lock_and_open(options: &StoreArgs, opening: Opening<'_>) -> CliResult<Db> {
    let dir = options.dir()?;
    let create = opening.if_missing == IfMissing::Create && !options.no_create;
    if create {
        // The engine would create the parent too, and a misspelt path would become a new store.
        crate::vfs::expect_parent(dir)?;
    }

    let adjust = opening.adjust.unwrap_or(&|unchanged| unchanged);
    let open =
        |vfs| adjust(options.options().vfs(Arc::new(vfs)).create(create).short_lived()).open(dir);
    // A server keeps the lock, so there is no point in waiting for it.
    let served = RefCell::new(None);
    let is_futile = |locked: &Error| {
        served.replace(server_lock_error(dir, locked));
        served.borrow().is_some()
    };
    let opened = waiting::retry_while_locked_unless(options.wait, is_futile, open);
    match (opened, served.take()) {
        (Err(Error::Locked { .. }), Some(error)) => Err(error),
        (opened, _) => Ok(opened?),
    }
}

/// Keeps every writer out of a store that may not open, until the result is dropped.
pub(crate) fn exclude_writers(options: &StoreArgs) -> CliResult<impl Sized> {
    let dir = options.dir()?;
    let lock = |vfs: OsVfs| vfs.lock_without_writing(&dir.join(LOCK));
    Ok(waiting::retry_while_locked_unless(options.wait, |_| is_served(dir), lock)?)
}

/// Returns a more specific error for a locked store if a server holds the lock.
fn server_lock_error(dir: &Path, locked: &Error) -> Option<CommandError> {
    if is_served(dir) {
        return Some(CommandError::Served(locked.clone()));
    }
    #[cfg(all(feature = "server", unix))]
    if let Error::Locked { pid: Some(pid), .. } = locked
        && let Some(address) = crate::server::address_noted(dir, *pid)
    {
        let holder = format!(
            "a server without a socket in the store's directory; write through its address, {address}, or stop it first"
        );
        return Some(CommandError::LockedBy(locked.clone(), holder));
    }
    None
}

/// The durability with or without `--no-sync`.
pub(crate) fn durability(no_sync: bool) -> Durability {
    if no_sync { Durability::Buffered } else { Durability::Sync }
}
