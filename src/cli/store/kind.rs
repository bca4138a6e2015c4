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
        if row.route == Route::NoStore {
            return Ok(StoreKind::Native);
        }
        let Some(dir) = args.store.dir_if_given() else { return Ok(StoreKind::Native) };
        let Some(dialect) = dialect_of(&OsVfs, dir) else { return Ok(StoreKind::Native) };
        if row.foreign != Foreign::AnyEngine {
            return Err(foreign::unsupported_command_error(dir, dialect.name()).into());
        }
        Ok(StoreKind::Foreign(dialect.id()))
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
