//! What a command needs of its session. The table of the commands has these properties for each command.

use crate::cli::args::GlobalOption;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Needs {
    pub route: Route,
    pub unknown_keyspace: UnknownKeyspace,
    /// The global options that have an effect.
    pub options: &'static [GlobalOption],
    /// Whether the command, in a script, reuses the handle that earlier commands opened.
    pub shares_store: bool,
    /// Whether the command changes a store that a server has open.
    pub writes_through_server: bool,
}

impl Needs {
    /// The needs of a script between two lines.
    #[cfg(not(target_family = "wasm"))]
    pub(super) const NONE: Needs = Needs {
        route: Route::NoStore,
        unknown_keyspace: UnknownKeyspace::Empty,
        options: &[],
        shares_store: true,
        writes_through_server: false,
    };

    pub(super) fn uses(&self, option: GlobalOption) -> bool {
        self.options.contains(&option)
    }
}

/// How a command reaches its store, in particular if a server has the store open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// Its operations run in the server if there is one, and in this process otherwise.
    Executor,
    /// It sends a request of its own to the server if there is one.
    Request,
    /// It reads keys from the store's files. A cluster member first catches up with its leader.
    Snapshot,
    /// It lists the versions in the store's files. A cluster member that cannot catch up only causes a warning.
    Versions,
    /// It reads the store's files as they are.
    Files,
    /// It runs a dump program, which recognises other engines' files by itself.
    Program,
    /// It needs the store's lock, so it fails beside a server.
    Lock,
    /// It does not use `--db`.
    NoStore,
}

/// What a command does if `--in` names no keyspace of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UnknownKeyspace {
    /// The keyspace counts as empty, because a script may read before its first write.
    Empty,
    /// It counts as empty only in a BeachDB store, because no script writes to another engine's.
    IfNative,
    /// The command fails, because an empty result for a misspelt name would be costly.
    Refused,
}
