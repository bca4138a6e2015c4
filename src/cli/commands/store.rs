//! Opens stores and input files in the same way for all commands.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use crate::cli::{Args, CliResult, CommandError, Output, waiting};
use crate::inspect::foreign::{ForeignStore, dialect_of};
use crate::inspect::view::StoreView;
use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;
use crate::vfs::os::OsVfs;
use crate::vfs::{Vfs as _, is_desktop_metadata};
use crate::{Db, Durability, Error, Keyspace, Options, Recovery, Result, SeqNo};

/// Opens the store read-only for iteration. Retries if a writer removes files meanwhile. Never
/// creates anything.
pub(super) fn open_reader(args: &Args, out: &mut Output) -> CliResult<Rc<Db>> {
    // An iteration reads each block and index only once, so little memory is enough.
    read_with(args, out, &Options::new().filters(false).memory_size(16 << 20), Ok)
}

/// Opens the store read-only and calls `read`. Retries both if a writer removes files meanwhile.
pub(super) fn read<T>(
    args: &Args,
    out: &mut Output,
    read: impl FnMut(Rc<Db>) -> Result<T>,
) -> CliResult<T> {
    read_with(args, out, &Options::new(), read)
}

/// Like [`read`], with the given engine options.
pub(super) fn read_with<T>(
    args: &Args,
    out: &mut Output,
    options: &Options,
    mut read: impl FnMut(Rc<Db>) -> Result<T>,
) -> CliResult<T> {
    let dir = args.store.dir()?;
    if let Some(db) = kept(dir) {
        hint_if_unknown_keyspace(args, &db, out);
        return Ok(read(db)?);
    }
    let found = waiting::retry_while_moved(|| {
        let db = Rc::new(options.clone().open_read_only(dir)?);
        Ok((read(Rc::clone(&db))?, db))
    });
    let (found, db) = found?;
    hint_if_unknown_keyspace(args, &db, out);
    // A torn tail may be a record that is still being written, so print a hint rather than a
    // warning.
    report_dropped(db.recovery(), |text| out.hint(text));
    Ok(found)
}

/// Whether a directory in which the engine found no store is waiting for its first write. It is
/// absent or empty, or it holds only the files that a new store gets before its CURRENT.
pub(super) fn awaits_creation(dir: &Path) -> bool {
    let is_expected = |name: &String| {
        name != "CURRENT"
            && (is_file_of_new_store(name) || name == "CURRENT.tmp" || is_desktop_metadata(name))
    };
    match OsVfs.list(dir) {
        Ok(names) => names.iter().all(is_expected),
        // A dangling symbolic link may point to a disk that is not mounted.
        Err(error) => error.is_not_found() && !dir.is_symlink(),
    }
}

/// Whether a store without SSTables has a file of this name.
fn is_file_of_new_store(name: &str) -> bool {
    name.trim_end_matches(".old").ends_with(".wal")
        || name.starts_with("MANIFEST-")
        || ["CURRENT", "LOCK"].contains(&name)
}

/// The keyspace of `--in`, created if it does not exist.
pub(super) fn keyspace(args: &Args, db: &Db) -> Result<Keyspace> {
    args.store.keyspace.as_ref().map_or(Ok(Keyspace::DEFAULT), |name| db.keyspace(name))
}

/// The keyspace of `--in` for a command that writes no keys: it is never created, since the name may be misspelt.
pub(super) fn existing_keyspace(args: &Args, db: &Db) -> Result<Keyspace> {
    args.store.keyspace.as_ref().map_or(Ok(Keyspace::DEFAULT), |name| db.snapshot().keyspace(name))
}

/// Prints a hint if the keyspace of `--in` does not exist. This is not an error, because scripts
/// may read before their first write.
pub(super) fn hint_if_unknown_keyspace(args: &Args, db: &Db, out: &mut Output) {
    if existing_keyspace(args, db).is_ok_and(|keyspace| keyspace == Keyspace::NONEXISTENT)
        && let Ok(names) = db.snapshot().keyspace_names()
    {
        hint_if_keyspace_not_in(args, "the store", names.into_values(), out);
    }
}

/// Prints a hint with the closest match if the keyspace of `--in` is not among `names`.
pub(super) fn hint_if_keyspace_not_in(
    args: &Args,
    store: impl Display,
    names: impl IntoIterator<Item = String>,
    out: &mut Output,
) {
    let requested = args.store.keyspace.as_ref().filter(|name| name.parse::<Keyspace>().is_err());
    let Some(requested) = requested else { return };
    if let Some(nearest) = nearest(requested, names).filter(|nearest| nearest != requested) {
        out.hint(format_args!(
            "{store} has no keyspace {requested}; the nearest name is {nearest}"
        ));
    }
}

/// Returns the name that is most similar to `requested`.
pub(super) fn nearest(requested: &str, names: impl IntoIterator<Item = String>) -> Option<String> {
    let lower = requested.to_lowercase();
    names.into_iter().min_by_key(|name| {
        // Divide the edit distance by the length, so that `ord` is closer to `orders` than to
        // `log`.
        let edits = strsim::osa_distance(&lower, &name.to_lowercase());
        (edits * 1000 / name.len().max(requested.len()).max(1), name != requested)
    })
}

/// The keyspace names and the clock of a store, for commands that read its files directly.
#[derive(Debug, Default)]
pub(super) struct Catalog {
    /// The keyspaces that have keys, by name; `None` if this is not a store or it cannot be read.
    pub(super) keyspaces: Option<BTreeMap<String, Keyspace>>,
    /// The store's current time, in milliseconds since 1970.
    pub(super) now_ms: u64,
    /// How far the store's time is ahead of the system clock, in milliseconds.
    pub(super) ahead_ms: u64,
}

impl Catalog {
    /// Reads the catalog of a store, which may be corrupt.
    pub(super) fn load(dir: &Path) -> CliResult<Catalog> {
        if dialect_of(&OsVfs, dir).is_some() {
            return Ok(Catalog::of_foreign(&waiting::retry_while_moved(|| {
                ForeignStore::open_without_scan(&OsVfs, dir)
            })?));
        }
        let read = || {
            let db = Db::open_read_only(dir)?;
            let snapshot = db.snapshot();
            let mut keyspaces = snapshot.keyspaces()?;
            keyspaces.extend(snapshot.keyspace_names()?.into_iter().map(|(it, name)| (name, it)));
            let keyspaces = Some(keyspaces.into_iter().collect());
            Ok(Catalog { keyspaces, now_ms: db.now_ms(), ahead_ms: db.ahead_ms() })
        };
        match waiting::retry_while_moved(read) {
            Err(error @ Error::Outdated { .. }) => Err(error.into()),
            read => Ok(read.unwrap_or_else(|_| Catalog {
                keyspaces: None,
                now_ms: ThreadRuntime::default().now_ms(),
                ahead_ms: 0,
            })),
        }
    }

    /// Builds the catalog of a foreign store, with its column families as keyspaces.
    pub(super) fn of_foreign(store: &ForeignStore) -> Catalog {
        let keyspaces = Some(store.keyspaces().into_iter().collect());
        Catalog { keyspaces, now_ms: ThreadRuntime::default().now_ms(), ahead_ms: 0 }
    }

    /// Returns the keyspace of `--in` and the store's time, and passes the keyspace names to `out`.
    pub(super) fn select_keyspace(
        self,
        args: &Args,
        out: &mut Output,
    ) -> CliResult<(Keyspace, u64)> {
        self.hint_if_unknown_keyspace(args, "the store", out);
        let keyspace = args.store.keyspace.as_ref().map(|name| self.keyspace(name)).transpose()?;
        out.keyspaces = self.keyspaces.into_iter().flatten().map(|(name, it)| (it, name)).collect();
        Ok((keyspace.unwrap_or_default(), self.now_ms))
    }

    /// Like [`hint_if_unknown_keyspace`]. Does nothing if the keyspace names could not be read.
    pub(super) fn hint_if_unknown_keyspace(
        &self,
        args: &Args,
        store: impl Display,
        out: &mut Output,
    ) {
        hint_if_keyspace_not_in(
            args,
            store,
            self.keyspaces.iter().flatten().map(|it| it.0.clone()),
            out,
        );
    }

    /// The number of a keyspace. If the names cannot be read, only a number like `#2` is accepted.
    pub(super) fn keyspace(&self, name: &str) -> CliResult<Keyspace> {
        match (&self.keyspaces, name.parse()) {
            (_, Ok(keyspace)) => Ok(keyspace),
            (Some(keyspaces), _) => {
                Ok(keyspaces.get(name).copied().unwrap_or(Keyspace::NONEXISTENT))
            }
            (None, _) => {
                let what =
                    "cannot read the keyspace names; give the keyspace number instead, like #2";
                Err(CommandError::Damaged(what.to_owned()))
            }
        }
    }
}

/// Returns the keyspace of `--in` and the store's time, for a command that reads the files
/// directly. Also passes the keyspace names to `out`.
pub(super) fn catalog(args: &Args, dir: &Path, out: &mut Output) -> CliResult<(Keyspace, u64)> {
    Catalog::load(dir)?.select_keyspace(args, out)
}

/// Opens the store for writing, and waits for its lock. In a script, the next command uses the same handle.
pub(super) fn open_writer(args: &Args, create: bool, out: &mut Output) -> CliResult<Rc<Db>> {
    match kept(args.store.dir()?) {
        Some(db) => Ok(db),
        None => reopen_writer(args, create, out, |options| options),
    }
}

/// Like [`open_writer`], but first closes the store if a script keeps it open. `set` adjusts the
/// engine options.
pub(super) fn reopen_writer(
    args: &Args,
    create: bool,
    out: &mut Output,
    set: impl Fn(Options) -> Options,
) -> CliResult<Rc<Db>> {
    let dir = args.store.dir()?;
    release()?;
    #[cfg(all(feature = "server", unix))]
    if crate::cluster::is_of_cluster(dir) && !is_served(dir) {
        let what = format!(
            "{} belongs to a cluster, so only its server may write to it; start the server, or see: beach cluster recover --help",
            dir.display()
        );
        return Err(CommandError::Usage(what));
    }
    let db = Rc::new(open_writer_with(args, create, out, set)?);
    if STDIN_IS_SCRIPT.get() {
        KEPT.set(Some((dir.to_owned(), Rc::clone(&db))));
    }
    Ok(db)
}

/// Opens the store for writing, even if it belongs to a cluster. `set` adjusts the engine options.
pub(super) fn open_writer_with(
    args: &Args,
    create: bool,
    out: &mut Output,
    set: impl Fn(Options) -> Options,
) -> CliResult<Db> {
    let db = open_writer_silently(args, create, set)?;
    report_recovery(db.recovery(), args.store.dir()?, out);
    Ok(db)
}

/// Like [`open_writer_with`], but prints nothing about the store's creation or recovery.
pub(super) fn open_writer_silently(
    args: &Args,
    create: bool,
    set: impl Fn(Options) -> Options,
) -> CliResult<Db> {
    let dir = args.store.dir()?;
    let create = create && !args.store.no_create;
    if create && let Some(parent) = missing_parent(dir) {
        // Fail here, because the engine would create the parent too, and a misspelt path would
        // become a new store.
        let why = format!("there is no directory {}", parent.display());
        let why = io::Error::new(io::ErrorKind::NotFound, why);
        return Err(CommandError::file("create a store in", dir)(why));
    }
    let mut served = None;
    let open = || match set(args.store.options().create(create)).open(dir) {
        // A server keeps the lock, so there is no point in waiting.
        Err(error @ Error::Locked { .. }) => match server_lock_error(dir, &error) {
            Some(server_error) => {
                served = Some(server_error);
                Err(Error::ReadOnly)
            }
            None => Err(error),
        },
        opened => opened,
    };
    let opened = waiting::retry_while_locked(args.store.wait, open);
    if let Some(server_error) = served {
        return Err(server_error);
    }
    Ok(opened?)
}

/// Reports a new store, dropped torn tails and a network file system on standard error.
pub(super) fn report_recovery(recovery: &Recovery, dir: &Path, out: &mut Output) {
    if recovery.created {
        out.hint(format_args!("created a new store: {}", dir.display()));
    }
    report_dropped(recovery, |text| out.warn(text));
    if let Some(network) = recovery.network {
        out.warn(format!(
            "{} is on a file system ({network}) that may be on another machine: locks and fsync may be unreliable there; keep the store on a local disk",
            dir.display()
        ));
    }
}

/// Whether a server has the store open.
#[cfg(all(feature = "server", unix))]
pub(super) fn is_served(dir: &Path) -> bool {
    crate::server::RespClient::connect_local(dir).is_some()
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

fn missing_parent(dir: &Path) -> Option<&Path> {
    dir.parent().filter(|it| !it.as_os_str().is_empty() && !it.exists())
}

/// Warns if the target's parent directory does not exist, because it may be on a disk that is not
/// mounted.
pub(super) fn warn_of_missing_parent(target: &Path, out: &mut Output) {
    if let Some(parent) = missing_parent(target) {
        let parent = parent.display();
        out.warn(format_args!("creating {parent}, which did not exist; is a disk not mounted?"));
    }
}

pub(super) fn report_dropped(recovery: &Recovery, mut report: impl FnMut(String)) {
    for tail in &recovery.dropped {
        report(format!(
            "{}@{:#x}: dropped {} bytes of a torn tail ({}); nothing in it was acknowledged as durable",
            tail.path.display(),
            tail.offset,
            tail.bytes,
            tail.reason,
        ));
    }
}

/// The durability with or without `--no-sync`.
pub(super) fn durability(no_sync: bool) -> Durability {
    if no_sync { Durability::Buffered } else { Durability::Sync }
}

/// A store is closed with an fsync and a flush, despite `--no-sync`, if opening it replayed at
/// least this many bytes of WAL. Without this limit, a shell loop of `--no-sync` commands would
/// replay a longer WAL on each iteration.
const UNSYNCED_MAX: u64 = 1 << 20;

/// Closes the store after writing. Closing would sync buffered writes, so `--no-sync` drops the handle instead.
///
/// In a script the store stays open, and the writes are synced unless `no_sync` is set.
pub(super) fn close(db: Rc<Db>, no_sync: bool) -> CliResult<()> {
    match Rc::try_unwrap(db) {
        Ok(db) if no_sync && db.recovery().replayed_bytes < UNSYNCED_MAX => drop(db),
        Ok(db) => db.close()?,
        Err(kept) if !no_sync => kept.sync()?,
        Err(_) => {}
    }
    Ok(())
}

/// Removes a store that this command created but did not write to. Keeps it if an earlier command
/// of the script wrote to it.
///
/// The store stays locked until it is gone, so no other process can have started to use it. If
/// `dir_existed`, the directory is kept with its owner and permissions.
#[allow(clippy::disallowed_methods, reason = "nothing is in the store")]
pub(super) fn remove_new_store(
    args: &Args,
    db: Rc<Db>,
    dir_existed: bool,
    out: &mut Output,
) -> CliResult<()> {
    let dir = args.store.dir()?;
    if STDIN_IS_SCRIPT.get() && db.stats().last_seqno > SeqNo::ZERO {
        return close(db, false);
    }
    KEPT.take();
    // Remove only the files of a new store, because another process may have added a file
    // meanwhile.
    let removed = std::fs::read_dir(dir).map(|files| {
        let ours = files
            .flatten()
            .filter(|file| file.file_name().to_str().is_some_and(is_file_of_new_store));
        let mut ours: Vec<_> = ours.map(|file| file.path()).collect();
        // Remove the WAL files first; they sort before the other names. If CURRENT went first,
        // another process could find a WAL without CURRENT, and report corruption instead of
        // waiting for the lock.
        ours.sort();
        ours.iter().for_each(|path| drop(std::fs::remove_file(path)));
    });
    let mut db = Some(db);
    if cfg!(windows) {
        // Windows refuses to remove the lock file while this or any other process holds it.
        db = None;
        let _ = std::fs::remove_file(dir.join("LOCK"));
    }
    let removed =
        removed.and_then(|()| if dir_existed { Ok(()) } else { std::fs::remove_dir(dir) });
    drop(db);
    if removed.is_ok() {
        out.hint(format_args!("removed the new store, which was empty: {}", dir.display()));
    }
    Ok(())
}

thread_local! {
    /// Whether commands are read from standard input. If so, a command cannot read its own input
    /// from there.
    pub(super) static STDIN_IS_SCRIPT: Cell<bool> = const { Cell::new(false) };
    /// The directory and handle of the store that stays open between the commands of a script, or
    /// between the batches of a command.
    static KEPT: RefCell<Option<(PathBuf, Rc<Db>)>> = const { RefCell::new(None) };
}

/// Opens or creates the store for writing, and keeps it open until [`release`] or [`stop_keeping`].
pub(super) fn keep_open(args: &Args, out: &mut Output) -> CliResult<Rc<Db>> {
    let dir = args.store.dir()?;
    if let Some(db) = kept(dir) {
        return Ok(db);
    }
    let db = open_writer(args, true, out)?;
    KEPT.set(Some((dir.to_owned(), Rc::clone(&db))));
    Ok(db)
}

/// Stops keeping the store open and returns its handle, so that the caller can [`close`] it. In a
/// script, the store stays open for later commands.
pub(super) fn stop_keeping(args: &Args) -> CliResult<Option<Rc<Db>>> {
    let db = kept(args.store.dir()?);
    if !STDIN_IS_SCRIPT.get() {
        KEPT.take();
    }
    Ok(db)
}

/// The store in this directory, if it is kept open for writing.
pub(super) fn kept(dir: &Path) -> Option<Rc<Db>> {
    KEPT.with_borrow(|kept| kept.as_ref().filter(|(at, _)| at == dir).map(|(_, db)| Rc::clone(db)))
}

/// Closes the store that is kept open, so that others can write to it.
pub(super) fn release() -> CliResult<()> {
    KEPT.take().map_or(Ok(()), |(_, db)| close(db, false))
}

/// Opens a view of a store's files. Retries if a writer removes files meanwhile.
pub(super) fn view(dir: &Path) -> CliResult<StoreView> {
    Ok(waiting::retry_while_moved(|| StoreView::take(&OsVfs, dir))?)
}
