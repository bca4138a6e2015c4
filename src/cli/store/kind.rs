//! Decides once for each command whether it can use its store.

use super::foreign;
use crate::cli::command_table::{Foreign, Route, Row};
use crate::cli::{Args, CliResult};
use crate::inspect::foreign::dialect_of;
use crate::vfs::os::OsVfs;

/// The engine that wrote the store on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreKind {
    /// BeachDB wrote the store, or the command needs no store.
    Native,
    /// LevelDB, RocksDB or Pebble wrote the store, so it can only be read. Holds the engine's id.
    Foreign(&'static str),
}

impl StoreKind {
    /// Fails if the store is foreign, and the command does not support foreign stores.
    pub(crate) fn of(args: &Args, row: &Row) -> CliResult<StoreKind> {
        let dir = args.store.dir_if_given().filter(|_| row.route != Route::NoStore);
        match dir.and_then(|dir| Some((dir, dialect_of(&OsVfs, dir)?))) {
            None => Ok(StoreKind::Native),
            Some((_, dialect)) if row.foreign == Foreign::AnyEngine => {
                Ok(StoreKind::Foreign(dialect.id()))
            }
            Some((dir, dialect)) => {
                Err(foreign::unsupported_command_error(dir, dialect.name()).into())
            }
        }
    }

    /// The id of the foreign engine.
    pub(crate) fn engine(self) -> Option<&'static str> {
        match self {
            StoreKind::Native => None,
            StoreKind::Foreign(engine) => Some(engine),
        }
    }

    pub(crate) fn is_foreign(self) -> bool {
        self != StoreKind::Native
    }
}
