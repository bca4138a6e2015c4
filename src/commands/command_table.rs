//! The table of the commands of `beach`. Help, routing, warnings and suggestions derive from it.

use strum::VariantArray as _;

use crate::cli::args::GlobalOption;
use crate::cli::output::IfClosed;
#[cfg(all(feature = "server", unix))]
use crate::commands::args::ClusterVerb;
use crate::commands::args::Verb;
use crate::session::{Needs, Route, UnknownKeyspace};

/// A command, or a mode of a command that differs in its properties. The help lists the commands of
/// each group in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, strum::VariantArray)]
#[rustfmt::skip]
pub(crate) enum Command {
    Put, Get, Del, DelDryRun, Scan, Keys, Exists, Ttl, Expire, Rename, Incr,
    Keyspaces, KeyspacesDrop, KeyspacesSetName,
    Load, LoadSorted, Dump, Apply, Changes,
    Stats, StatsWatch, Du, Find, Diff, Explain, ExplainGet, Wal, Sst, Manifest,
    Backup, Restore, Checkpoint, Rewind, RewindApply, Check, CheckCoverage, Repair,
    Flush, Compact, Config, Lsm,
    Serve, ClusterInit, ClusterStatus, ClusterAdd, ClusterPromote, ClusterTransfer, ClusterRemove,
    ClusterRecover, ClusterDemo, User, Cert,
    Tour, Play, Bench, Help, Man, Completions,
}

/// The properties of a [`Command`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row {
    /// The words after `beach`. The name of a mode ends with its option.
    pub name: &'static str,
    pub group: Group,
    pub access: Access,
    pub route: Route,
    pub foreign: Foreign,
    pub unknown_keyspace: UnknownKeyspace,
    pub binary: Binary,
    pub if_closed: IfClosed,
    /// The global options that have an effect, besides `--db` and those that every command has.
    pub options: &'static [GlobalOption],
}

/// The heading under which the help lists a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::VariantArray, strum::IntoStaticStr)]
pub(crate) enum Group {
    Data,
    #[strum(serialize = "Import and export")]
    Transfer,
    Inspect,
    #[strum(serialize = "Back up and repair")]
    Maintain,
    #[strum(serialize = "Build a tree")]
    Tree,
    Server,
    Learn,
}

/// Whether a command reads, changes, creates or destroys the data of its store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Reads,
    /// It changes the store, but loses no data.
    Writes,
    /// It creates the store, even with `--no-create`.
    Creates,
    /// It deletes or overwrites data. It is never suggested for a misspelt command, because the
    /// arguments were meant for another command.
    Destroys,
}

/// Whether a command works on a store of LevelDB, RocksDB or Pebble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Foreign {
    AnyEngine,
    OwnEngine,
}

/// The programs that contain a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Binary {
    InBoth,
    /// It needs the server, which exists only on Unix. `beach` passes it to `beach-server`.
    InServer,
}

impl Command {
    #[rustfmt::skip]
    pub(crate) const fn row(self) -> Row {
        use self::Access::*;
        use self::Foreign::*;
        use crate::cli::args::GlobalOption::*;
        use self::Group::*;
        use crate::cli::output::IfClosed::*;
        use self::Binary::*;
        use crate::session::Route::*;
        use crate::session::UnknownKeyspace::*;

        const CREATES_KEYS: &[GlobalOption] = &[Keyspace, NoCreate, Wait, OldLogs, Enc];
        const CHANGES_KEYS: &[GlobalOption] = &[Keyspace, Wait, OldLogs, Enc];
        const IMPORTS: &[GlobalOption] = &[Keyspace, NoCreate, Wait, OldLogs];
        const LOCKS: &[GlobalOption] = &[Wait, OldLogs];
        const SEARCHES: &[GlobalOption] = &[Keyspace, Wait, MergeOperator, MergeDelimiter, TrustComparator, Enc, Decode, DecodeKeys];
        const LISTS: &[GlobalOption] = &[Keyspace, Wait, AllowStale, MergeOperator, MergeDelimiter, TrustComparator, Enc, Decode, DecodeKeys];
        const SHOWS_KEYS: &[GlobalOption] = &[Enc, DecodeKeys];
        const DUMPS: &[GlobalOption] = &[Keyspace, Enc, Decode, DecodeKeys];

        let (name, group, access, route, foreign, unknown_keyspace, binary, if_closed, options): (_, _, _, _, _, _, _, _, &[_]) = match self {
            Self::Put              => ("put",                  Data,     Destroys, Executor, OwnEngine, Empty,    InBoth,   Finishes, CREATES_KEYS),
            Self::Get              => ("get",                  Data,     Reads,    Executor, AnyEngine, Empty,    InBoth,   Finishes, &[Keyspace, NoCreate, Wait, AllowStale, MergeOperator, MergeDelimiter, TrustComparator, Enc, Decode, DecodeKeys]),
            Self::Del              => ("del",                  Data,     Destroys, Executor, OwnEngine, Empty,    InBoth,   Finishes, CHANGES_KEYS),
            Self::DelDryRun        => ("del --dry-run",        Data,     Reads,    Snapshot, OwnEngine, Empty,    InBoth,   Ends,     &[Keyspace, Wait, AllowStale, Enc, DecodeKeys]),
            Self::Scan             => ("scan",                 Data,     Reads,    Snapshot, AnyEngine, IfNative, InBoth,   Ends,     LISTS),
            Self::Keys             => ("keys",                 Data,     Reads,    Snapshot, AnyEngine, IfNative, InBoth,   Ends,     LISTS),
            Self::Exists           => ("exists",               Data,     Reads,    Executor, AnyEngine, Empty,    InBoth,   Finishes, &[Keyspace, Wait, AllowStale, MergeOperator, MergeDelimiter, TrustComparator, Enc]),
            Self::Ttl              => ("ttl",                  Data,     Reads,    Executor, OwnEngine, Empty,    InBoth,   Finishes, &[Keyspace, Wait, AllowStale, Enc]),
            Self::Expire           => ("expire",               Data,     Destroys, Executor, OwnEngine, Empty,    InBoth,   Finishes, CHANGES_KEYS),
            Self::Rename           => ("rename",               Data,     Destroys, Executor, OwnEngine, Empty,    InBoth,   Finishes, CHANGES_KEYS),
            Self::Incr             => ("incr",                 Data,     Destroys, Executor, OwnEngine, Empty,    InBoth,   Finishes, CREATES_KEYS),
            Self::Keyspaces        => ("keyspaces",            Data,     Reads,    Snapshot, AnyEngine, Empty,    InBoth,   Ends,     &[Wait, AllowStale]),
            Self::KeyspacesDrop    => ("keyspaces --drop",     Data,     Destroys, Executor, OwnEngine, Empty,    InBoth,   Finishes, LOCKS),
            Self::KeyspacesSetName => ("keyspaces --set-name", Data,     Writes,   Lock,     OwnEngine, Empty,    InBoth,   Finishes, LOCKS),
            Self::Load             => ("load",                 Transfer, Destroys, Executor, OwnEngine, Empty,    InBoth,   Finishes, IMPORTS),
            Self::LoadSorted       => ("load --sorted",        Transfer, Destroys, Lock,     OwnEngine, Empty,    InBoth,   Finishes, IMPORTS),
            Self::Dump             => ("dump",                 Transfer, Reads,    Snapshot, AnyEngine, Refused,  InBoth,   Ends,     &[Keyspace, Wait, AllowStale, MergeOperator, MergeDelimiter, TrustComparator, Enc]),
            Self::Apply            => ("apply",                Transfer, Destroys, Executor, OwnEngine, Empty,    InBoth,   Stops,    IMPORTS),
            Self::Changes          => ("changes",              Transfer, Reads,    Snapshot, OwnEngine, Empty,    InBoth,   Ends,     &[Wait, AllowStale]),
            Self::Stats            => ("stats",                Inspect,  Reads,    Files,    AnyEngine, Empty,    InBoth,   Ends,     &[]),
            Self::StatsWatch       => ("stats --watch",        Inspect,  Reads,    Request,  OwnEngine, Empty,    InBoth,   Ends,     &[]),
            Self::Lsm              => ("lsm",                  Tree,     Reads,    Files,    AnyEngine, Refused,  InBoth,   Ends,     &[Keyspace, Enc, DecodeKeys]),
            Self::Du               => ("du",                   Inspect,  Reads,    Files,    AnyEngine, Empty,    InBoth,   Ends,     SHOWS_KEYS),
            Self::Find             => ("find",                 Inspect,  Reads,    Versions, AnyEngine, Refused,  InBoth,   Ends,     SEARCHES),
            Self::Diff             => ("diff",                 Inspect,  Reads,    NoStore,  AnyEngine, Refused,  InBoth,   Stops,    LISTS),
            Self::Explain          => ("explain",              Inspect,  Reads,    NoStore,  OwnEngine, Empty,    InBoth,   Ends,     &[]),
            Self::ExplainGet       => ("explain get",          Inspect,  Reads,    Request,  OwnEngine, Empty,    InBoth,   Finishes, &[Keyspace, Wait, Enc]),
            Self::Wal              => ("wal",                  Inspect,  Reads,    Program,  AnyEngine, Empty,    InBoth,   Ends,     DUMPS),
            Self::Sst              => ("sst",                  Inspect,  Reads,    Program,  AnyEngine, Empty,    InBoth,   Ends,     DUMPS),
            Self::Manifest         => ("manifest",             Inspect,  Reads,    Program,  AnyEngine, Empty,    InBoth,   Ends,     DUMPS),
            Self::Backup           => ("backup",               Maintain, Reads,    Snapshot, OwnEngine, Empty,    InBoth,   Finishes, &[Wait, AllowStale]),
            Self::Restore          => ("restore",              Maintain, Creates,  Lock,     OwnEngine, Empty,    InBoth,   Finishes, &[]),
            Self::Checkpoint       => ("checkpoint",           Maintain, Reads,    Snapshot, OwnEngine, Empty,    InBoth,   Finishes, &[Wait, AllowStale]),
            Self::Rewind           => ("rewind",               Maintain, Reads,    Snapshot, OwnEngine, Refused,  InBoth,   Stops,    &[Keyspace, Wait, AllowStale, Enc]),
            Self::RewindApply      => ("rewind --apply",       Maintain, Destroys, Request,  OwnEngine, Refused,  InBoth,   Finishes, CHANGES_KEYS),
            Self::Check            => ("check",                Maintain, Reads,    Files,    AnyEngine, Empty,    InBoth,   Finishes, SHOWS_KEYS),
            Self::CheckCoverage    => ("check --coverage",     Maintain, Reads,    Files,    OwnEngine, Empty,    InBoth,   Finishes, SHOWS_KEYS),
            Self::Repair           => ("repair",               Maintain, Reads,    Files,    OwnEngine, Empty,    InBoth,   Finishes, &[Wait, Enc, DecodeKeys]),
            Self::Flush            => ("flush",                Tree,     Writes,   Request,  OwnEngine, Empty,    InBoth,   Finishes, LOCKS),
            Self::Compact          => ("compact",              Tree,     Destroys, Request,  OwnEngine, Refused,  InBoth,   Finishes, CHANGES_KEYS),
            Self::Config           => ("config",               Tree,     Writes,   Request,  OwnEngine, Empty,    InBoth,   Finishes, &[NoCreate, Wait]),
            Self::Serve            => ("serve",                Server,   Writes,   Lock,     OwnEngine, Empty,    InServer, Stops,    &[NoCreate, Wait, OldLogs]),
            Self::ClusterInit      => ("cluster init",         Server,   Writes,   Lock,     OwnEngine, Empty,    InServer, Finishes, &[NoCreate, Wait, OldLogs]),
            Self::ClusterStatus    => ("cluster status",       Server,   Reads,    Request,  OwnEngine, Empty,    InServer, Finishes, &[Wait]),
            Self::ClusterAdd       => ("cluster add",          Server,   Reads,    Request,  OwnEngine, Empty,    InServer, Finishes, &[Wait]),
            Self::ClusterPromote   => ("cluster promote",      Server,   Writes,   Request,  OwnEngine, Empty,    InServer, Finishes, &[Wait]),
            Self::ClusterTransfer  => ("cluster transfer",     Server,   Writes,   Request,  OwnEngine, Empty,    InServer, Finishes, &[Wait]),
            Self::ClusterRemove    => ("cluster remove",       Server,   Destroys, Request,  OwnEngine, Empty,    InServer, Finishes, &[Wait]),
            Self::ClusterRecover   => ("cluster recover",      Server,   Destroys, Lock,     OwnEngine, Empty,    InServer, Finishes, LOCKS),
            Self::ClusterDemo      => ("cluster demo",         Server,   Reads,    NoStore,  OwnEngine, Empty,    InServer, Stops,    &[]),
            Self::User             => ("user",                 Server,   Reads,    NoStore,  OwnEngine, Empty,    InServer, Finishes, &[Enc]),
            Self::Cert             => ("cert",                 Server,   Reads,    NoStore,  OwnEngine, Empty,    InServer, Finishes, &[]),
            Self::Tour             => ("tour",                 Learn,    Reads,    NoStore,  OwnEngine, Empty,    InBoth,   Stops,    &[]),
            Self::Play             => ("play",                 Learn,    Reads,    NoStore,  OwnEngine, Empty,    InServer, Stops,    &[]),
            Self::Bench            => ("bench",                Learn,    Creates,  Lock,     OwnEngine, Empty,    InBoth,   Stops,    &[Wait]),
            Self::Help             => ("help",                 Learn,    Reads,    NoStore,  OwnEngine, Empty,    InBoth,   Ends,     &[]),
            Self::Man              => ("man",                  Learn,    Reads,    NoStore,  OwnEngine, Empty,    InBoth,   Finishes, &[]),
            Self::Completions      => ("completions",          Learn,    Reads,    NoStore,  OwnEngine, Empty,    InBoth,   Ends,     &[]),
        };
        Row { name, group, access, route, foreign, unknown_keyspace, binary, if_closed, options }
    }

    /// Returns the command that a parsed command line runs.
    pub(crate) fn of(verb: &Verb) -> Command {
        match verb {
            Verb::Put(_) => Command::Put,
            Verb::Incr(_) => Command::Incr,
            Verb::Get(_) => Command::Get,
            Verb::Exists(_) => Command::Exists,
            Verb::Ttl(_) => Command::Ttl,
            Verb::Expire(_) => Command::Expire,
            Verb::Rename(_) => Command::Rename,
            Verb::Del(del) if del.dry_run => Command::DelDryRun,
            Verb::Del(_) => Command::Del,
            Verb::Scan(_) => Command::Scan,
            Verb::Keys(_) => Command::Keys,
            Verb::Apply(_) => Command::Apply,
            Verb::Load(load) if load.sorted => Command::LoadSorted,
            Verb::Load(_) => Command::Load,
            Verb::Dump(_) => Command::Dump,
            Verb::Changes { .. } => Command::Changes,
            Verb::Keyspaces { drop: Some(_), .. } => Command::KeyspacesDrop,
            Verb::Keyspaces { set_name: Some(_), .. } => Command::KeyspacesSetName,
            Verb::Keyspaces { .. } => Command::Keyspaces,
            Verb::Config { .. } => Command::Config,
            Verb::Flush => Command::Flush,
            Verb::Checkpoint(_) => Command::Checkpoint,
            Verb::Backup(_) => Command::Backup,
            Verb::Restore { .. } => Command::Restore,
            Verb::Compact { .. } => Command::Compact,
            Verb::Lsm(_) => Command::Lsm,
            Verb::Stats(stats) if stats.watch.is_some() => Command::StatsWatch,
            Verb::Stats(_) => Command::Stats,
            Verb::Check { coverage: true } => Command::CheckCoverage,
            Verb::Check { .. } => Command::Check,
            Verb::Find(_) => Command::Find,
            Verb::Rewind(rewind) if rewind.apply => Command::RewindApply,
            Verb::Rewind(_) => Command::Rewind,
            Verb::Explain(explain) if explain.verb.is_some() => Command::ExplainGet,
            Verb::Explain(_) => Command::Explain,
            Verb::Du(_) => Command::Du,
            Verb::Diff(_) => Command::Diff,
            Verb::Repair(_) => Command::Repair,
            Verb::Wal(_) => Command::Wal,
            Verb::Sst(_) => Command::Sst,
            Verb::Manifest(_) => Command::Manifest,
            #[cfg(not(target_family = "wasm"))]
            Verb::Bench(_) => Command::Bench,
            #[cfg(all(feature = "server", unix))]
            Verb::Serve(_) => Command::Serve,
            #[cfg(all(feature = "server", unix))]
            Verb::Cluster(cluster) => match cluster.verb {
                ClusterVerb::Demo(_) => Command::ClusterDemo,
                ClusterVerb::Init { .. } => Command::ClusterInit,
                ClusterVerb::Status { .. } => Command::ClusterStatus,
                ClusterVerb::Add => Command::ClusterAdd,
                ClusterVerb::Promote { .. } => Command::ClusterPromote,
                ClusterVerb::Remove { .. } => Command::ClusterRemove,
                ClusterVerb::Transfer { .. } => Command::ClusterTransfer,
                ClusterVerb::Recover => Command::ClusterRecover,
            },
            #[cfg(all(feature = "server", unix))]
            Verb::Play(_) => Command::Play,
            #[cfg(all(feature = "server", unix))]
            Verb::User(_) => Command::User,
            #[cfg(all(feature = "server", unix))]
            Verb::Cert(_) => Command::Cert,
            Verb::Tour { .. } => Command::Tour,
            #[cfg(not(target_family = "wasm"))]
            Verb::Completions { .. } => Command::Completions,
            Verb::Man { .. } => Command::Man,
        }
    }
}

impl Row {
    /// The first word of the name.
    pub(crate) fn verb(&self) -> &'static str {
        self.name.split(' ').next().unwrap_or_default()
    }

    /// The name without the option of a mode.
    pub(crate) fn path(&self) -> &'static str {
        self.name.split(" --").next().unwrap_or_default()
    }

    /// Whether a global option has an effect on the command.
    pub(crate) fn uses(&self, option: GlobalOption) -> bool {
        match option {
            GlobalOption::Db => self.route != Route::NoStore,
            _ => self.options.contains(&option),
        }
    }

    pub(crate) fn needs(&self) -> Needs {
        Needs {
            route: self.route,
            unknown_keyspace: self.unknown_keyspace,
            options: self.options,
            shares_store: self.route == Route::Executor || self.group == Group::Data,
            writes_through_server: self.writes_through_server(),
        }
    }

    /// Whether the command changes a store that a server has open.
    pub(crate) fn writes_through_server(&self) -> bool {
        let is_served = matches!(self.route, Route::Executor | Route::Request);
        is_served && self.access != Access::Reads && self.group != Group::Server
    }
}

/// All rows, in the order of the help.
pub(crate) fn rows() -> impl Iterator<Item = Row> {
    Command::VARIANTS.iter().map(|command| command.row())
}

/// The first words of the commands that only `beach-server` contains.
pub(crate) fn server_commands() -> impl Iterator<Item = &'static str> {
    rows().filter(|row| row.binary == Binary::InServer).map(|row| row.verb())
}

/// Lists the selected commands for a message, as in `put, del and load without --sorted`.
pub(crate) fn names(is_selected: impl Fn(&Row) -> bool) -> String {
    let describe = |row: Row| {
        let mut modes = rows().filter(|it| it.path() == row.name && !is_selected(it));
        // A mode that only reads is no exception among commands that write.
        match modes.find(|it| it.access == row.access) {
            Some(mode) => mode.name.replace(" --", " without --"),
            None => row.name.to_owned(),
        }
    };
    let mut names: Vec<String> = rows().filter(&is_selected).map(describe).collect();
    let last = names.pop().unwrap_or_default();
    format!("{} and {last}", names.join(", "))
}
