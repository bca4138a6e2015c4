//! Opens a store for writing, and closes it.

use std::cell::{Cell, RefCell};
use std::ops::ControlFlow;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use super::script::{KEPT, STDIN_IS_SCRIPT, kept, release};
use crate::cli::{Args, CliResult, CommandError, Common, Output, ProgressBar, signals, waiting};
use crate::{Db, Durability, Error, Options, Recovery, backup};

thread_local! {
    /// Whether the command that opened the store has `--quiet`. The store may outlive that command.
    static IS_QUIET: Cell<bool> = const { Cell::new(false) };
}

/// Opens the store for writing, and waits for its lock. In a script, the next command uses the same handle.
pub(crate) fn open_writer(args: &Args, create: bool, out: &mut Output) -> CliResult<Rc<Db>> {
    match kept(args.store.dir()?) {
        Some(db) => Ok(db),
        None => reopen_writer(args, create, out, |options| options),
    }
}

/// Like [`open_writer`], but first closes the store if a script keeps it open. `set` adjusts the
/// engine options.
pub(crate) fn reopen_writer(
    args: &Args,
    create: bool,
    out: &mut Output,
    set: impl Fn(Options) -> Options,
) -> CliResult<Rc<Db>> {
    let dir = args.store.dir()?;
    release()?;
    let db = Rc::new(open_writer_with(args, create, out, set)?);
    if STDIN_IS_SCRIPT.get() {
        KEPT.set(Some((dir.to_owned(), Rc::clone(&db))));
    }
    Ok(db)
}

/// Opens the store for writing, with a handle that no script keeps. `set` adjusts the engine options.
pub(crate) fn open_writer_with(
    args: &Args,
    create: bool,
    out: &mut Output,
    set: impl Fn(Options) -> Options,
) -> CliResult<Db> {
    IS_QUIET.set(out.is_quiet());
    let db = open_writer_silently(args, create, set)?;
    report_recovery(db.recovery(), args.store.dir()?, out);
    Ok(db)
}

/// Like [`open_writer_with`], but prints nothing about the store's creation or recovery.
pub(crate) fn open_writer_silently(
    args: &Args,
    create: bool,
    set: impl Fn(Options) -> Options,
) -> CliResult<Db> {
    let dir = args.store.dir()?;
    let create = create && !args.store.no_create;
    if create {
        // The engine would create the parent too, and a misspelt path would become a new store.
        backup::expect_parent(dir)?;
    }

    let open = |vfs| {
        let options = args.store.options().vfs(Arc::new(vfs)).create(create).short_lived();
        set(options).open(dir)
    };
    // A server keeps the lock, so there is no point in waiting for it.
    let is_futile = |locked: &Error| server_lock_error(dir, locked).is_some();
    match waiting::retry_while_locked_unless(args.store.wait, is_futile, open) {
        Err(locked @ Error::Locked { .. }) => {
            Err(server_lock_error(dir, &locked).unwrap_or(locked.into()))
        }
        opened => Ok(opened?),
    }
}

/// Reports a new store, dropped torn tails and a network file system on standard error.
pub(crate) fn report_recovery(recovery: &Recovery, dir: &Path, out: &mut Output) {
    if recovery.created {
        out.hint(format_args!("created a new store in the directory {}", dir.display()));
    }
    report_dropped(recovery, |text| out.warn(text));
    if let Some(network) = recovery.network {
        out.warn(format!(
            "{} is on a file system ({network}) that may be on another machine: locks and fsync may be unreliable there; keep the store on a local disk",
            dir.display()
        ));
    }
}

/// Whether a server has the store open, even one that does not answer.
#[cfg(all(feature = "server", unix))]
pub(crate) fn is_served(dir: &Path) -> bool {
    super::connection::is_listening(dir)
}

#[cfg(not(all(feature = "server", unix)))]
pub(crate) fn is_served(_: &Path) -> bool {
    false
}

/// Returns a more specific error for a locked store if a server holds the lock.
#[cfg(all(feature = "server", unix))]
fn server_lock_error(dir: &Path, locked: &Error) -> Option<CommandError> {
    if is_served(dir) {
        return Some(CommandError::Served(locked.clone()));
    }
    let Error::Locked { pid: Some(pid), .. } = locked else { return None };
    let address = crate::server::address_noted(dir, *pid)?;
    Some(CommandError::ServedAt(locked.clone(), address))
}

#[cfg(not(all(feature = "server", unix)))]
fn server_lock_error(_: &Path, _: &Error) -> Option<CommandError> {
    None
}

pub(crate) fn report_dropped(recovery: &Recovery, mut report: impl FnMut(String)) {
    for tail in &recovery.dropped {
        let what = if tail.reason == crate::DroppedTail::IGNORED_WAL {
            "an ignored WAL, including its unused space"
        } else {
            "a torn tail and the unused space after it"
        };
        report(format!(
            "{}@{:#x}: dropped {} bytes of {what} ({}); no fsync is recorded for them, so a crash can explain this",
            tail.path.display(),
            tail.offset,
            tail.bytes,
            tail.reason,
        ));
    }
}

/// The durability with or without `--no-sync`.
pub(crate) fn durability(no_sync: bool) -> Durability {
    if no_sync { Durability::Buffered } else { Durability::Sync }
}

/// A store is closed with an fsync and a flush, despite `--no-sync`, if opening it replayed at
/// least this many bytes of WAL. Without this limit, a shell loop of `--no-sync` commands would
/// replay a longer WAL on each iteration.
const UNSYNCED_MAX: u64 = 1 << 20;

/// Closes the store after writing. Closing would sync buffered writes, so `--no-sync` drops the handle instead.
///
/// In a script the store stays open, and the writes are synced unless `no_sync` is set.
pub(crate) fn close(db: Rc<Db>, no_sync: bool) -> CliResult<()> {
    close_with(db, no_sync, close_with_progress)
}

/// Like [`close`], for a command whose work was its writes. Once they are durable, a failure of the
/// flush or compaction is only a warning, because a script would otherwise repeat them.
pub(crate) fn close_after_writes(db: Rc<Db>, no_sync: bool) -> CliResult<()> {
    close_with(db, no_sync, |db| match close_with_progress(db) {
        Err(error) if db.is_durable() => {
            let error = CommandError::from(error);
            Output::standard(&Common::default()).warn(format_args!(
                "the completed writes are durable, but a flush or compaction after them failed: {error}"
            ));
            Ok(())
        }
        closed => closed,
    })
}

fn close_with(db: Rc<Db>, no_sync: bool, close: fn(&Db) -> crate::Result<()>) -> CliResult<()> {
    match Rc::try_unwrap(db) {
        Ok(db) if no_sync && db.recovery().replayed_bytes < UNSYNCED_MAX => drop(db),
        Ok(db) => close(&db)?,
        Err(kept) if !no_sync => kept.sync()?,
        Err(_) => {}
    }
    Ok(())
}

/// Closes the store, and shows a progress bar if its compactions take long. A signal cancels them.
fn close_with_progress(db: &Db) -> crate::Result<()> {
    let bar = RefCell::new(None);
    db.close_with_progress(&|bytes| {
        let begin = || ProgressBar::of_bytes("compact", !IS_QUIET.get());
        bar.borrow_mut().get_or_insert_with(begin).set(bytes);
        match signals::caught() {
            Some(_) => ControlFlow::Break(()),
            None => ControlFlow::Continue(()),
        }
    })
}
