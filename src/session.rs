//! How a command reaches its store: locally, through a server, or as another engine's files.
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

mod closing;
#[cfg(all(feature = "server", unix))]
pub(crate) mod connection;
mod creation;
pub(crate) mod executor;
pub(crate) mod foreign;
mod keyspaces;
pub(crate) mod listed_keys;
pub(crate) mod pairs;
#[cfg(not(target_family = "wasm"))]
pub(crate) mod pause;
mod reading;
mod recovery;
#[cfg(all(feature = "server", unix))]
pub(crate) mod remote;
#[cfg(all(feature = "server", unix))]
pub(crate) mod staleness;

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use crate::cli::args::command_table::{Foreign, Route, Row};
use crate::cli::{Args, CliResult, CommandError, Output, waiting};
use crate::foreign::store::dialect_of;
use crate::vfs::os::OsVfs;
use crate::{Db, Durability, Error, Options};
use foreign::PairReader;
#[cfg(all(feature = "server", unix))]
use remote::RemoteStore;

pub(crate) use creation::*;
pub(crate) use keyspaces::*;
pub(crate) use reading::*;
pub(crate) use recovery::*;
#[cfg(all(feature = "server", unix))]
pub(crate) use staleness::catch_up;

/// The access of one command to its store. The commands of a script share the open store, and so does
/// the reader of their input, which releases the store during a pause.
#[derive(Clone, Default)]
pub(crate) struct Session {
    open: Rc<RefCell<Option<OpenStore>>>,
    /// Whether the commands come from standard input. The store then stays open between them.
    is_script: bool,
    /// The id of LevelDB, RocksDB or Pebble, if one of them wrote the store. It can then only be read.
    foreign_engine: Option<&'static str>,
}

/// A store that this process has open for writing.
struct OpenStore {
    dir: PathBuf,
    db: Rc<Db>,
    /// Whether the command that opened the store has `--quiet`. The store may outlive that command.
    is_quiet: bool,
}

/// The source from which a command reads keys.
pub(crate) enum Reader {
    Local,
    #[cfg(all(feature = "server", unix))]
    Served(RemoteStore),
    Foreign(Box<PairReader>),
}

/// The target to which a command writes keys.
enum Writer {
    Local(Rc<Db>),
    #[cfg(all(feature = "server", unix))]
    Served(RemoteStore),
}

impl Session {
    #[cfg(not(target_family = "wasm"))]
    pub(crate) fn for_script() -> Session {
        Session { is_script: true, ..Session::default() }
    }

    /// Finds out which engine wrote a command's store. Fails if the command does not support that engine.
    pub(crate) fn for_command(&self, args: &Args, row: &Row) -> CliResult<Session> {
        let Some(dir) = args.store.dir_if_given() else { return Ok(self.clone()) };
        if row.route == Route::NoStore || self.open_store(dir).is_some() {
            return Ok(self.clone());
        }
        let Some(dialect) = dialect_of(&OsVfs, dir) else { return Ok(self.clone()) };
        if row.foreign != Foreign::AnyEngine {
            return Err(foreign::unsupported_command_error(dir, dialect.name()).into());
        }
        Ok(Session { foreign_engine: Some(dialect.id()), ..self.clone() })
    }

    pub(crate) fn is_script(&self) -> bool {
        self.is_script
    }

    pub(crate) fn foreign_engine(&self) -> Option<&'static str> {
        self.foreign_engine
    }

    pub(crate) fn is_foreign(&self) -> bool {
        self.foreign_engine.is_some()
    }

    /// Chooses where the command reads keys.
    pub(crate) fn reader(&self, args: &Args, out: &mut Output) -> CliResult<Reader> {
        if let Some(reader) = PairReader::open(args, self, out)? {
            return Ok(Reader::Foreign(Box::new(reader)));
        }
        #[cfg(all(feature = "server", unix))]
        if self.open_store(args.store.dir()?).is_none()
            && let Some(server) = RemoteStore::for_lookup(args, out)?
        {
            return Ok(Reader::Served(server));
        }
        Ok(Reader::Local)
    }

    /// Chooses where the next batch goes. A server may have started since the store was last released.
    fn writer(&self, args: &Args, create: bool, out: &mut Output) -> CliResult<Writer> {
        #[cfg(all(feature = "server", unix))]
        if self.open_store(args.store.dir()?).is_none()
            && let Some(server) = RemoteStore::of(args)?
        {
            return Ok(Writer::Served(server));
        }

        match self.open(args, create, out) {
            // A server has started while this process waited for the lock.
            #[cfg(all(feature = "server", unix))]
            Err(error @ CommandError::Served(_)) => {
                Ok(Writer::Served(RemoteStore::of(args)?.ok_or(error)?))
            }
            opened => opened.map(Writer::Local),
        }
    }

    /// Opens the store for writing, unless it is open already. It stays open until [`Session::close`] or
    /// [`Session::release`].
    pub(crate) fn open(&self, args: &Args, create: bool, out: &mut Output) -> CliResult<Rc<Db>> {
        match self.open_store(args.store.dir()?) {
            Some(db) => Ok(db),
            None => self.reopen(args, create, out, |options| options),
        }
    }

    /// Closes the open store, and opens the command's store with the options that `set` returns.
    pub(crate) fn reopen(
        &self,
        args: &Args,
        create: bool,
        out: &mut Output,
        set: impl Fn(Options) -> Options,
    ) -> CliResult<Rc<Db>> {
        let dir = args.store.dir()?;
        self.release()?;
        let db = Rc::new(lock_and_open(args, create, set)?);
        report_recovery(db.recovery(), dir, out);

        let open = OpenStore { dir: dir.to_owned(), db: Rc::clone(&db), is_quiet: out.is_quiet() };
        self.open.replace(Some(open));
        Ok(db)
    }

    /// The store in this directory, if it is open for writing.
    fn open_store(&self, dir: &Path) -> Option<Rc<Db>> {
        self.open.borrow().as_ref().filter(|open| open.dir == dir).map(|open| Rc::clone(&open.db))
    }

    /// The directory of the open store, and whether it is on a local disk.
    #[cfg(not(target_family = "wasm"))]
    fn open_dir(&self) -> Option<(PathBuf, bool)> {
        let open = self.open.borrow();
        open.as_ref().map(|open| (open.dir.clone(), open.db.recovery().network.is_none()))
    }

    /// Ends a command's use of the store; see [`closing::close`].
    pub(crate) fn close(&self, db: Rc<Db>, no_sync: bool, out: &Output) -> CliResult<()> {
        self.end_command();
        closing::close(db, no_sync, out.is_quiet())
    }

    /// Ends a command's use of the store; see [`closing::close_after_writes`].
    pub(crate) fn close_after_writes(
        &self,
        db: Rc<Db>,
        no_sync: bool,
        out: &Output,
    ) -> CliResult<()> {
        self.end_command();
        closing::close_after_writes(db, no_sync, out.is_quiet())
    }

    fn end_command(&self) {
        if !self.is_script {
            self.forget();
        }
    }

    /// Gives up this session's handle, so that the caller's handle is the last.
    fn forget(&self) {
        self.open.take();
    }

    /// Closes the open store, even in a script, so that others can write to it.
    pub(crate) fn release(&self) -> CliResult<()> {
        let Some(OpenStore { db, is_quiet, .. }) = self.open.take() else { return Ok(()) };
        closing::close_after_writes(db, /* no_sync */ false, is_quiet)
    }
}

/// Waits for the store's lock, and opens the store for a caller that owns it. `set` adjusts the engine options.
pub(crate) fn lock_and_open(
    args: &Args,
    create: bool,
    set: impl Fn(Options) -> Options,
) -> CliResult<Db> {
    let dir = args.store.dir()?;
    let create = create && !args.store.no_create;
    if create {
        // The engine would create the parent too, and a misspelt path would become a new store.
        crate::vfs::expect_parent(dir)?;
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

/// Whether a server has the store open, even one that does not answer.
#[cfg(all(feature = "server", unix))]
pub(crate) fn is_served(dir: &Path) -> bool {
    connection::is_listening(dir)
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

/// The durability with or without `--no-sync`.
pub(crate) fn durability(no_sync: bool) -> Durability {
    if no_sync { Durability::Buffered } else { Durability::Sync }
}

/// Without the server, no store belongs to a running cluster.
#[cfg(not(all(feature = "server", unix)))]
pub(crate) fn catch_up(
    _: &crate::cli::Args,
    _: &std::path::Path,
    _: &mut crate::cli::Output,
) -> crate::cli::CliResult<()> {
    Ok(())
}
