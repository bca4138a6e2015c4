//! How a command reaches its store: locally, through a server, or as another engine's files.
//!
//! Every command gets a [`Session`], and only the session finds out which route leads to the store.
//!
//! | A command that | calls | and gets |
//! |---|---|---|
//! | reads | [`Session::store`] | a [`Store`]: BeachDB's own, or a foreign one |
//! | writes | [`Session::write`] | a [`Writer`]: the store in this process, or its server |
//! | has written | [`Session::close`] | |
//!
//! Invariants:
//! - The session owns the open store, and a command only borrows it.
//! - A server may start or stop at any time. A read then falls back to the store's files, and a write that
//!   has not been sent takes the new route. A write that has been sent is never repeated.
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

mod args;
#[cfg(all(feature = "server", unix))]
mod connection;
mod creation;
pub(crate) mod executor;
pub(crate) mod foreign;
mod keyspaces;
pub(crate) mod listed_keys;
mod local;
pub(crate) mod native;
mod needs;
pub(crate) mod pairs;
#[cfg(not(target_family = "wasm"))]
pub(crate) mod pause;
mod recovery;
#[cfg(all(feature = "server", unix))]
pub(crate) mod served;
#[cfg(all(feature = "server", unix))]
pub(crate) mod staleness;

use std::cell::RefCell;
use std::path::Path;

use crate::Db;
use crate::cli::args::{GlobalOption, IgnoredOption};
use crate::cli::{CliResult, CommandError, Common, Output};
use crate::foreign::format::dialect::Dialect;
use crate::foreign::store::dialect_of;
use crate::vfs::os::OsVfs;
use foreign::ForeignFiles;
use local::LocalStore;
use native::NativeStore;
#[cfg(all(feature = "server", unix))]
use served::ServedStore;

pub(crate) use args::StoreArgs;
pub(crate) use creation::awaits_creation;
#[cfg(all(feature = "server", unix))]
pub(crate) use keyspaces::check_served_keyspace;
pub(crate) use keyspaces::{
    Catalog, check_keyspace, check_named_keyspace, existing_keyspace, keyspace, nearest,
    surviving_names,
};
#[cfg(all(feature = "server", unix))]
pub(crate) use local::lock_and_open;
pub(crate) use local::{Ending, IfMissing, Opening, durability, exclude_writers};
pub(crate) use native::view;
pub(crate) use needs::{Needs, Route, UnknownKeyspace};
pub(crate) use recovery::{report_dropped, report_recovery};

/// A write chooses its route at most this often. Each further choice follows a start or a stop of a server.
const ROUTE_ATTEMPTS_MAX: usize = 10;

/// The access of one command to its store.
pub(crate) struct Session {
    /// The options that name the store and its keyspace.
    options: StoreArgs,
    common: Common,
    needs: Needs,
    /// Whether the command is a line of a script. The store then stays open for the next line.
    is_script: bool,
    /// The engine that wrote the store, unless that was BeachDB.
    foreign_engine: Option<Dialect>,
    /// The store, while this process has it open for writing. The reader of the command's input shares the
    /// session, because it releases the store during a pause.
    local: RefCell<Option<LocalStore>>,
    /// The connection through which the command has written last.
    #[cfg(all(feature = "server", unix))]
    server: RefCell<Option<ServedStore>>,
}

/// The store that a command reads.
pub(crate) enum Store<'s> {
    /// A BeachDB store. Its server answers the short reads, if it has one.
    Native(NativeStore<'s>),
    /// A store of LevelDB, RocksDB or Pebble.
    Foreign(ForeignFiles<'s>),
}

/// The store that a command writes.
pub(crate) enum Writer<'s> {
    /// This process holds the lock.
    Local(&'s Db),
    #[cfg(all(feature = "server", unix))]
    Served(&'s mut ServedStore),
}

impl Session {
    /// Begins the session of a command line, and finds out which engine wrote its store.
    pub(crate) fn new(options: &StoreArgs, common: &Common, needs: Needs) -> Session {
        let mut session = Session::unexamined(options, common, needs);
        session.detect_engine();
        session
    }

    /// Begins the session of a script, which holds the store between two lines.
    #[cfg(not(target_family = "wasm"))]
    pub(crate) fn for_script(options: &StoreArgs, common: &Common) -> Session {
        Session { is_script: true, ..Session::unexamined(options, common, Needs::NONE) }
    }

    fn unexamined(options: &StoreArgs, common: &Common, needs: Needs) -> Session {
        Session {
            options: options.clone(),
            common: common.clone(),
            needs,
            is_script: false,
            foreign_engine: None,
            local: RefCell::default(),
            #[cfg(all(feature = "server", unix))]
            server: RefCell::default(),
        }
    }

    fn detect_engine(&mut self) {
        if !matches!(self.needs.route, Route::NoStore | Route::Program)
            && self.local.get_mut().is_none()
            && let Some(dir) = self.options.dir_if_given()
        {
            self.foreign_engine = dialect_of(&OsVfs, dir);
        }
    }

    /// Runs `work` in a session with other options, such as that of a script's line. The open store moves
    /// into that session if its command can share it, and moves back afterwards.
    pub(crate) fn nested<T>(
        &self,
        options: &StoreArgs,
        common: &Common,
        needs: Needs,
        work: impl FnOnce(&Session) -> CliResult<T>,
    ) -> CliResult<T> {
        let is_same_store = |local: &LocalStore| Some(local.dir()) == options.dir_if_given();
        if !needs.shares_store || !self.local.borrow().as_ref().is_some_and(is_same_store) {
            self.close(Ending::Released)?;
        }

        let mut inner = Session::unexamined(options, common, needs);
        inner.is_script = self.is_script;
        inner.local.swap(&self.local);
        inner.detect_engine();
        let done = work(&inner);
        self.local.swap(&inner.local);
        done
    }

    /// Runs `work` as if `--in` had named this keyspace.
    pub(crate) fn in_keyspace<T>(
        &self,
        name: Option<&str>,
        work: impl FnOnce(&Session) -> CliResult<T>,
    ) -> CliResult<T> {
        let mut options = self.options.clone();
        options.keyspace = name.map(str::to_owned);
        self.nested(&options, &self.common, self.needs, work)
    }

    pub(crate) fn is_script(&self) -> bool {
        self.is_script
    }

    pub(crate) fn foreign_engine(&self) -> Option<Dialect> {
        self.foreign_engine
    }

    fn dir(&self) -> CliResult<&Path> {
        self.options.dir()
    }

    /// Prepares a command's use of its store: warns of options without an effect on this store, and lets a
    /// cluster member catch up if the command reads keys from its files.
    pub(crate) fn prepare(&self, out: &mut Output) -> CliResult<()> {
        out.source.engine = self.foreign_engine.map(Dialect::id);
        let dir = self.options.dir_if_given().filter(|_| self.needs.route != Route::NoStore);
        let Some(dir) = dir else { return Ok(()) };

        if self.foreign_engine.is_none() {
            self.warn_of_merge_options(out);
        }
        if self.needs.writes_through_server
            && self.needs.uses(GlobalOption::OldLogs)
            && self.options.gives(GlobalOption::OldLogs)
            && is_served(dir)
        {
            let context = "while a server has the store open; give it to `beach serve`";
            out.warn(IgnoredOption::new(GlobalOption::OldLogs, context));
        }

        if matches!(self.needs.route, Route::Snapshot | Route::Versions) {
            self.catch_up(dir, out)?;
        }
        Ok(())
    }

    /// Warns of the options for other engines' stores, for a command that reads only BeachDB's.
    pub(crate) fn warn_of_merge_options(&self, out: &mut Output) {
        use GlobalOption::{MergeDelimiter, MergeOperator, TrustComparator};

        for option in [MergeOperator, MergeDelimiter, TrustComparator] {
            if self.needs.uses(option) && self.options.gives(option) {
                out.warn(IgnoredOption::new(option, "on a BeachDB store"));
            }
        }
    }

    /// Waits until the cluster member in `dir` has every acknowledged write; see `staleness`.
    #[cfg_attr(not(all(feature = "server", unix)), allow(unused_variables))]
    pub(crate) fn catch_up(&self, dir: &Path, out: &mut Output) -> CliResult<()> {
        #[cfg(all(feature = "server", unix))]
        {
            let allows_stale = self.options.allow_stale || self.needs.route == Route::Versions;
            staleness::catch_up(dir, self.options.wait, allows_stale, out)?;
        }
        Ok(())
    }

    /// Returns the store of a command that reads the stores of all engines.
    pub(crate) fn store(&self) -> Store<'_> {
        match self.foreign_engine {
            Some(_) => Store::Foreign(ForeignFiles::new(self)),
            None => Store::Native(self.native()),
        }
    }

    /// Returns the store of a command that reads only BeachDB's stores.
    pub(crate) fn native(&self) -> NativeStore<'_> {
        NativeStore::new(self)
    }

    /// Calls `work` with the server that has the store open, or else with the store in this process. That store
    /// stays open until [`Session::close`].
    ///
    /// If the server stops before it has received the request, `work` is called again with the new route.
    pub(crate) fn write<T>(
        &self,
        opening: Opening<'_>,
        out: &mut Output,
        mut work: impl FnMut(Writer<'_>, &mut Output) -> CliResult<T>,
    ) -> CliResult<T> {
        let mut attempts = 1;
        loop {
            let chosen = self.choose_route(opening, out);
            let done = chosen.and_then(|()| {
                self.with_chosen_route(out, &mut work).expect("a route has been chosen")
            });
            match done {
                // A server has started during the wait for the lock, or has stopped.
                Err(CommandError::Served(_) | CommandError::Disconnected(_))
                    if attempts < ROUTE_ATTEMPTS_MAX =>
                {
                    attempts += 1;
                }
                done => return done,
            }
        }
    }

    /// Like [`Session::write`], for work that no server can do.
    pub(crate) fn write_locally<T>(
        &self,
        opening: Opening<'_>,
        out: &mut Output,
        work: impl FnOnce(&Db, &mut Output) -> CliResult<T>,
    ) -> CliResult<T> {
        self.open_locally(opening, out)?;
        work(self.local.borrow().as_ref().expect("the store is open").db(), out)
    }

    /// Connects to the store's server, or opens the store, unless one of the two has been done.
    fn choose_route(&self, opening: Opening<'_>, out: &mut Output) -> CliResult<()> {
        #[cfg(all(feature = "server", unix))]
        if self.local.borrow().is_none() {
            let mut server = self.server.borrow_mut();
            if server.is_none() {
                *server = ServedStore::connect(&self.options)?;
            }
            if server.is_some() {
                return Ok(());
            }
        }
        self.open_locally(opening, out)
    }

    fn open_locally(&self, opening: Opening<'_>, out: &mut Output) -> CliResult<()> {
        if self.local.borrow().is_none() {
            self.local.replace(Some(LocalStore::open(&self.options, &self.common, opening, out)?));
        }
        Ok(())
    }

    /// Calls `work` with the open store or the connected server. Returns `None` if there is neither.
    fn with_chosen_route<T>(
        &self,
        out: &mut Output,
        work: impl FnOnce(Writer<'_>, &mut Output) -> CliResult<T>,
    ) -> Option<CliResult<T>> {
        #[cfg(all(feature = "server", unix))]
        if let Some(mut server) = self.server.take() {
            let done = work(Writer::Served(&mut server), out);
            if !matches!(done, Err(CommandError::Disconnected(_))) {
                self.server.replace(Some(server));
            }
            return Some(done);
        }
        Some(work(Writer::Local(self.local.borrow().as_ref()?.db()), out))
    }

    /// Returns the store, if this process has it open for writing. The handle outlives [`Session::close`].
    pub(crate) fn local_db(&self) -> Option<Db> {
        self.local.borrow().as_ref().map(|local| local.db().clone())
    }

    /// Ends the use of the store, if this process has it open for writing.
    pub(crate) fn close(&self, ending: Ending) -> CliResult<()> {
        let Some(local) = self.local.take() else { return Ok(()) };
        if self.is_script && local.may_stay_open(ending) {
            let synced = local.sync(ending);
            self.local.replace(Some(local));
            return synced;
        }
        local.close(ending)
    }
}

/// Returns the bytes that a copy or an undo file must leave free, so that the store's server keeps working.
pub(crate) fn kept_free_space(dir: &Path) -> u64 {
    cfg_select! {
        all(feature = "server", unix) => {
            match crate::vfs::Vfs::space(&crate::vfs::os::OsVfs, dir) {
                Some((_, capacity)) if is_served(dir) => crate::server::free_space_threshold(capacity),
                _ => 0,
            }
        }
        _ => { let _ = dir; 0 }
    }
}

/// Whether a server has the store open, even one that does not answer.
fn is_served(dir: &Path) -> bool {
    cfg_select! {
        all(feature = "server", unix) => { connection::is_listening(dir) }
        _ => { let _ = dir; false }
    }
}
