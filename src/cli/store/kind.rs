//! Decides once for each command how it reaches its store.

use super::foreign;
#[cfg(all(feature = "server", unix))]
use super::remote::RemoteStore;
use crate::cli::args::Verb;
use crate::cli::{Args, CliResult, Output};

/// How a command reaches the store on its command line.
pub(crate) enum StoreKind {
    /// This process opens the store's files, or the command needs no store.
    Local,
    /// A server has the store open, and runs the command.
    #[cfg(all(feature = "server", unix))]
    Served(RemoteStore),
    /// LevelDB, RocksDB or Pebble wrote the store, so it can only be read.
    Foreign,
}

impl StoreKind {
    /// Determines how the command reaches its store. For a foreign store, also sets `out.engine`,
    /// which names the engine in the JSON summary.
    pub(crate) fn of(args: &Args, verb: &Verb, out: &mut Output) -> CliResult<StoreKind> {
        out.engine = foreign::engine(args, verb)?;
        if out.engine.is_some() {
            return Ok(StoreKind::Foreign);
        }
        #[cfg(all(feature = "server", unix))]
        if goes_through_server(verb)
            && let Some(server) = RemoteStore::of(args)?
        {
            return Ok(StoreKind::Served(server));
        }
        Ok(StoreKind::Local)
    }

    pub(crate) fn is_foreign(&self) -> bool {
        matches!(self, StoreKind::Foreign)
    }
}

/// Whether the whole command is sent to the server if a server has the store open. `apply` and
/// `load` decide this for each batch instead.
pub(crate) fn goes_through_server(verb: &Verb) -> bool {
    matches!(
        verb,
        Verb::Put(_)
            | Verb::Incr(_)
            | Verb::Expire(_)
            | Verb::Rename(_)
            | Verb::Get(_)
            | Verb::Exists { .. }
            | Verb::Ttl { .. }
            | Verb::Del(_)
    )
}
