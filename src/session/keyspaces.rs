//! Resolves the keyspace of `--in`, and suggests a name if it is misspelt.

use std::collections::BTreeMap;
use std::path::Path;

use super::Session;
use crate::cli::{CliResult, CommandError, Output, waiting};
use crate::foreign::store::{ForeignStore, dialect_of};
use crate::inspect::inventory::StoreView;
use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;
use crate::session::{StoreArgs, UnknownKeyspace};
use crate::vfs::os::OsVfs;
use crate::{DEFAULT_NAME, Db, Error, Keyspace, Result};

/// The keyspace of `--in`, created if it does not exist.
pub(crate) fn keyspace(options: &StoreArgs, db: &Db) -> Result<Keyspace> {
    options.keyspace.as_ref().map_or(Ok(Keyspace::DEFAULT), |name| db.keyspace(name))
}

/// The keyspace of `--in` for a command that writes no keys: it is never created, since the name may be misspelt.
pub(crate) fn existing_keyspace(options: &StoreArgs, db: &Db) -> Result<Keyspace> {
    options.keyspace.as_ref().map_or(Ok(Keyspace::DEFAULT), |name| db.snapshot().keyspace(name))
}

/// Calls [`check_keyspace_among`] with the names of an open store.
pub(crate) fn check_keyspace(session: &Session, db: &Db, out: &mut Output) -> CliResult<()> {
    let keyspace = existing_keyspace(&session.options, db);
    if keyspace.is_ok_and(|keyspace| keyspace == Keyspace::NONEXISTENT)
        && let Ok(names) = db.snapshot().keyspace_names()
    {
        check_keyspace_among(session, names.into_values(), out)?;
    }
    Ok(())
}

/// Calls [`check_keyspace_among`] with the server's names.
#[cfg(all(feature = "server", unix))]
pub(crate) fn check_served_keyspace(
    session: &Session,
    server: &mut super::ServedStore,
    out: &mut Output,
) -> CliResult<()> {
    if session.options.keyspace.is_some()
        && let Some(names) = server.keyspace_names()
    {
        check_keyspace_among(session, names, out)?;
    }
    Ok(())
}

/// Gives a hint or fails, as the command needs it, if the keyspace of `--in` is not among `names`.
pub(super) fn check_keyspace_among(
    session: &Session,
    names: impl IntoIterator<Item = String>,
    out: &mut Output,
) -> CliResult<()> {
    let requested = session.options.keyspace.as_ref();
    let Some(requested) = requested.filter(|name| name.parse::<Keyspace>().is_err()) else {
        return Ok(());
    };
    let nearest = nearest(requested, names).unwrap_or_else(|| DEFAULT_NAME.to_owned());
    if nearest == *requested {
        return Ok(());
    }

    let what = format!("the store has no keyspace {requested}; the nearest name is {nearest}");
    let is_refused = match session.needs.unknown_keyspace {
        UnknownKeyspace::Empty => false,
        UnknownKeyspace::IfNative => session.foreign_engine.is_some(),
        UnknownKeyspace::Refused => true,
    };
    if is_refused {
        return Err(CommandError::Usage(what));
    }
    out.hint(what);
    Ok(())
}

/// Returns the name that is most similar to `requested`.
pub(crate) fn nearest(requested: &str, names: impl IntoIterator<Item = String>) -> Option<String> {
    let lower = requested.to_lowercase();
    names.into_iter().min_by_key(|name| {
        // Divide the edit distance by the length, so that `ord` is closer to `orders` than to
        // `log`.
        let edits = strsim::osa_distance(&lower, &name.to_lowercase());
        (edits * 1000 / name.len().max(requested.len()).max(1), name != requested)
    })
}

/// Returns the keyspace names that are still readable in a store that may not open.
pub(crate) fn surviving_names(dir: &Path) -> BTreeMap<Keyspace, String> {
    let read = || StoreView::take(&OsVfs, dir)?.keyspace_names(&OsVfs);
    waiting::retry_while_moved(read).unwrap_or_default()
}

/// The keyspace names and the clock of a store, for commands that read its files directly.
#[derive(Debug, Default)]
pub(crate) struct Catalog {
    /// The keyspaces that have keys, by name; `None` if this is not a store or it cannot be read.
    pub(crate) keyspaces: Option<BTreeMap<String, Keyspace>>,
    /// The names that are still readable if `keyspaces` is `None`.
    surviving_names: BTreeMap<Keyspace, String>,
    /// The store's current time, in milliseconds since 1970.
    pub(crate) now_ms: u64,
    /// How far the store's time is ahead of the system clock, in milliseconds.
    pub(crate) ahead_ms: u64,
}

impl Catalog {
    /// Reads the catalog of a store, which may be corrupt.
    pub(crate) fn load(dir: &Path) -> CliResult<Catalog> {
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
            Ok(Catalog {
                keyspaces,
                now_ms: db.now_ms(),
                ahead_ms: db.ahead_ms(),
                ..Catalog::default()
            })
        };
        match waiting::retry_while_moved(read) {
            Err(error @ Error::Outdated { .. }) => Err(error.into()),
            read => Ok(read.unwrap_or_else(|_| Catalog {
                keyspaces: None,
                surviving_names: surviving_names(dir),
                now_ms: ThreadRuntime::default().now_ms(),
                ahead_ms: 0,
            })),
        }
    }

    /// Builds the catalog of a foreign store, with its column families as keyspaces.
    pub(crate) fn of_foreign(store: &ForeignStore) -> Catalog {
        let keyspaces = Some(store.keyspaces().into_iter().collect());
        Catalog { keyspaces, now_ms: ThreadRuntime::default().now_ms(), ..Catalog::default() }
    }

    /// Returns the keyspace of `--in` and the store's time, and passes the keyspace names to `out`.
    pub(crate) fn select_keyspace(
        self,
        session: &Session,
        out: &mut Output,
    ) -> CliResult<(Keyspace, u64)> {
        Catalog::check_keyspace(session, &[&self], out)?;
        let keyspace =
            session.options.keyspace.as_ref().map(|name| self.keyspace(name)).transpose()?;
        out.data.keyspaces = self.names();
        Ok((keyspace.unwrap_or_default(), self.now_ms))
    }

    pub(crate) fn names(&self) -> BTreeMap<Keyspace, String> {
        match &self.keyspaces {
            Some(keyspaces) => keyspaces.iter().map(|(name, it)| (*it, name.clone())).collect(),
            None => self.surviving_names.clone(),
        }
    }

    /// Calls [`check_keyspace_among`] with the names of all these stores, unless none can be read.
    pub(crate) fn check_keyspace(
        session: &Session,
        all: &[&Catalog],
        out: &mut Output,
    ) -> CliResult<()> {
        let readable: Vec<_> = all.iter().filter_map(|it| it.keyspaces.as_ref()).collect();
        if readable.is_empty() {
            return Ok(());
        }
        check_keyspace_among(session, readable.into_iter().flat_map(BTreeMap::keys).cloned(), out)
    }

    /// The number of a keyspace. If its name cannot be read, only a number like `#2` is accepted.
    pub(crate) fn keyspace(&self, name: &str) -> CliResult<Keyspace> {
        match (&self.keyspaces, name.parse()) {
            (_, Ok(keyspace)) => Ok(keyspace),
            (Some(keyspaces), _) => {
                Ok(keyspaces.get(name).copied().unwrap_or(Keyspace::NONEXISTENT))
            }
            (None, _) => {
                if let Some((keyspace, _)) = self.surviving_names.iter().find(|(_, it)| *it == name)
                {
                    return Ok(*keyspace);
                }
                let what =
                    "cannot read the keyspace names; give the keyspace number instead, like #2";
                Err(CommandError::Corrupt(what.to_owned()))
            }
        }
    }
}

/// Refuses a record of `load` or `apply` that names another keyspace than `--in`. The command would
/// otherwise overwrite keys outside the keyspace that the user has chosen.
pub(crate) fn check_named_keyspace(session: &Session, named: Option<&str>) -> Result<(), String> {
    match (named, &session.options.keyspace) {
        (Some(named), Some(selected)) if named != selected => Err(format!(
            "the input names the keyspace {named}, but --keyspace selects {selected}; leave out --keyspace, or give it to `dump` too"
        )),
        _ => Ok(()),
    }
}
