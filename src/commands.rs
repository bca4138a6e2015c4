//! The program `beach`: its entry point, and its commands in the groups of the table below.
//!
//! | Folder | Commands |
//! |---|---|
//! | `data` | `put`, `get`, `del`, `scan` and the other commands on keys |
//! | `import_export` | `load`, `dump`, `apply` and `changes` |
//! | `inspection` | `stats`, `lsm`, `du`, `find`, `diff` and `explain` |
//! | `tree_building` | `flush`, `compact` and `config` |
//! | `rescue` | `backup`, `restore`, `checkpoint`, `rewind`, `check` and `repair` |
//! | `serving` | `serve`, `cluster`, `user` and `cert` |
//! | `learning` | `tour`, `play`, `bench`, `man` and `completions` |
//!
//! The module `session` decides how a command reaches its store.
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

mod data;
mod import_export;
mod inspection;
mod learning;
mod rescue;
#[cfg(all(feature = "server", unix))]
mod serving;
mod tree_building;

// The parts that several groups share.
pub(crate) mod args;
mod atomic_file;
mod command_table;
mod input;
#[cfg(not(target_family = "wasm"))]
mod prompt;
#[cfg(all(feature = "server", unix))]
mod server_program;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use crate::cli::args::GlobalOption;
use crate::cli::{self, CliResult, CommandError, Output};
use crate::commands::args::{Args, Verb};
use crate::commands::command_table::{Command, Foreign, Row};
use crate::session::{Route, Session};
use crate::shell_command::ShellCommand;
use crate::{Error, dump};
use data::{delete, keyspaces, kv, scan};
use import_export::{apply, changes, export, load};
use inspection::{diff, du, explain, find, lsm, stats};
#[cfg(not(target_family = "wasm"))]
use learning::{bench, manuals, tour};
use rescue::{backup, check, checkpoint, repair, rewind};
#[cfg(all(feature = "server", unix))]
use serving::{cert, cluster, serve, user};
use tree_building::{compact, config, flush, single_job};

/// One of the two instances of [`dispatch`].
type Dispatch = fn(&Args, &Verb, &Session, &mut Output) -> CliResult;

/// Runs `beach` with these arguments, the program's name first.
pub fn run(words: impl IntoIterator<Item = OsString>) -> ExitCode {
    let words: Vec<OsString> = words.into_iter().collect();
    #[cfg(all(feature = "server", unix))]
    if args::server_program::names_server_command(&words) {
        let failure = server_program::replace_this_process(&words);
        return cli::finish_command(failure, &mut Output::standard(&cli::Common::default())).into();
    }
    run_process(args::parse_beach(words), dispatch::<false>)
}

/// Runs `beach-server` with these arguments, the program's name first. It serves, unless the arguments have
/// another command of `beach`.
#[cfg(all(feature = "server", unix))]
pub fn run_with_server(words: impl IntoIterator<Item = OsString>) -> ExitCode {
    let words: Vec<OsString> = words.into_iter().collect();
    if words.get(1).is_some_and(|word| word == crate::crash::args::MEMBER_COMMAND) {
        return crate::crash::lab_commands::cluster::run_member(words);
    }

    let parsed = args::server_program::with_default_command(words)
        .and_then(args::config::with_config_file)
        .and_then(args::parse_beach);
    run_process(parsed, dispatch::<true>)
}

/// Windows has no server, so there `beach-server` is only a second `beach`.
#[cfg(all(feature = "server", not(unix)))]
pub use run as run_with_server;

fn run_process(parsed: Result<Args, clap::Error>, dispatch: Dispatch) -> ExitCode {
    let work = |args: &Args, out: &mut Output| {
        out.set_if_closed(args.if_closed());
        run_command(args, None, dispatch, out)
    };
    cli::run_parsed(parsed, |args| &args.common, work)
}

/// Runs one command, which may be a line of a script.
fn run_command(
    args: &Args,
    script: Option<&Session>,
    dispatch: Dispatch,
    out: &mut Output,
) -> CliResult {
    let Some(verb) = &args.verb else {
        #[cfg(not(target_family = "wasm"))]
        return prompt::prompt(args, out);
        #[cfg(target_family = "wasm")]
        return Err(CommandError::Usage(
            "no command given; beach --help lists the commands".to_owned(),
        ));
    };

    let row = Command::of(verb).row();
    if args.store.keyspace.is_some() && !row.uses(GlobalOption::Keyspace) {
        let what = "--keyspace or --in does not apply to this command";
        return Err(CommandError::Usage(what.to_owned()));
    }
    if args.common.enc.is_some() && matches!(verb, Verb::Load(_) | Verb::Apply(_)) {
        let what = "--enc does not apply to this command, whose input format defines how bytes are written";
        return Err(CommandError::Usage(what.to_owned()));
    }
    for ignored in &args.ignored {
        out.warn(ignored);
    }

    let mut run = |session: &Session| {
        if let Some(program) = &args.dump_program {
            return dump::run(&program.args, out);
        }
        if let Some(engine) = session.foreign_engine()
            && row.foreign != Foreign::AnyEngine
        {
            return Err(unsupported_command_error(args.store.dir()?, engine.name()).into());
        }
        session.prepare(out)?;
        dispatch(args, verb, session, out).map_err(with_served_commands)
    };
    match script {
        Some(script) => script.nested(&args.store, &args.common, row.needs(), run),
        None => run(&Session::new(&args.store, &args.common, row.needs())),
    }
}

/// Returns the error for a command that does not support foreign stores.
fn unsupported_command_error(dir: &Path, engine: &str) -> Error {
    let commands =
        command_table::names(|it| it.foreign == Foreign::AnyEngine && it.route != Route::Program);
    let detail = format!(
        "it looks like a {engine} database, which BeachDB can only read, with {commands}; to migrate it: {} dump | beach --db NEW load --sorted",
        ShellCommand::beach(dir)
    );
    Error::NoStore { path: dir.to_owned(), detail }
}

/// Adds the commands that work beside a server to the error of a command that does not.
fn with_served_commands(error: CommandError) -> CommandError {
    let CommandError::Served(locked) = error else { return error };
    let commands = command_table::names(Row::writes_through_server);
    let holder = format!("a server; stop it first (only {commands} can write through it)");
    CommandError::LockedBy(locked, holder)
}

/// Calls the function of a command. `HAS_SERVER` says whether this program is `beach-server`.
fn dispatch<const HAS_SERVER: bool>(
    args: &Args,
    verb: &Verb,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    match verb {
        Verb::Get(options) => kv::get(args, options, session, out),
        Verb::Exists(options) => kv::exists(args, &options.keys, session, out),
        Verb::Ttl(options) => kv::ttl(args, &options.key, session, out),
        Verb::Scan(options) => scan::scan(args, options, session, out),
        Verb::Dump(options) => export::dump(args, options, session, out),
        Verb::Keyspaces { drop: None, set_name: None } => keyspaces::list(args, session, out),
        Verb::Lsm(options) => lsm::lsm(args, options, session, out),
        Verb::Stats(options) => stats::stats(args, options, session, out),
        Verb::Check { coverage } => check::check(args, *coverage, session, out),
        Verb::Find(options) => find::find(args, options, session, out),
        Verb::Explain(options) => explain::explain(args, options, session, out),
        Verb::Du(options) => du::du(args, options, session, out),
        Verb::Diff(options) => diff::diff(args, options, session, out),
        Verb::Keys(_) => unreachable!("the parser converts `keys` to `scan`"),
        Verb::Wal(_) | Verb::Sst(_) | Verb::Manifest(_) => {
            unreachable!("`run` handles the dump programs")
        }
        _ if cfg!(target_family = "wasm") => Err(CommandError::needs_the_program()),
        Verb::Put(options) => kv::put(args, options, session, out),
        Verb::Incr(options) => kv::incr(args, options, session, out),
        Verb::Expire(options) => kv::expire(args, options, session, out),
        Verb::Rename(options) => kv::rename(args, options, session, out),
        Verb::Del(options) => delete::del(args, options, session, out),
        Verb::Apply(options) => apply::apply(options, session, out),
        Verb::Load(options) => load::load(args, options, session, out),
        Verb::Keyspaces { drop: Some(name), .. } => keyspaces::drop(name, session, out),
        Verb::Keyspaces { set_name: Some(words), .. } => keyspaces::set_name(words, session, out),
        Verb::Changes { since, follow } => {
            changes::changes(since.as_deref(), *follow, session, out)
        }
        Verb::Config { changes } => config::config(args, changes, session, out),
        Verb::Flush => flush::flush(session, out),
        Verb::Checkpoint(options) => checkpoint::checkpoint(args, options, session, out),
        Verb::Backup(options) => backup::back_up(args, options, session, out),
        Verb::Restore { backup } => backup::restore(args, backup, out),
        Verb::Compact { range, job, .. } if job.is_given() => {
            single_job::run_single_job(args, *job, range, session, out)
        }
        Verb::Compact { range, compression, erase_history, .. } => {
            compact::compact(args, range, *compression, *erase_history, session, out)
        }
        Verb::Rewind(options) => rewind::rewind(args, options, session, out),
        Verb::Repair(options) => repair::repair(args, options, out),
        #[cfg(not(target_family = "wasm"))]
        Verb::Bench(options) => bench::bench(args, options, session, out),
        #[cfg(all(feature = "server", unix))]
        Verb::Serve(options) => {
            in_server::<HAS_SERVER>(|| serve::serve(args, options, session, out))
        }
        #[cfg(all(feature = "server", unix))]
        Verb::Cluster(options) => in_server::<HAS_SERVER>(|| cluster::cluster(args, options, out)),
        #[cfg(all(feature = "server", unix))]
        Verb::Play(options) => in_server::<HAS_SERVER>(|| learning::play::play(options, out)),
        #[cfg(all(feature = "server", unix))]
        Verb::User(options) => in_server::<HAS_SERVER>(|| user::user(args, options, session, out)),
        #[cfg(all(feature = "server", unix))]
        Verb::Cert(options) => in_server::<HAS_SERVER>(|| cert::cert(options, out)),
        #[cfg(not(target_family = "wasm"))]
        Verb::Tour { dir, pause } => tour::tour(dir.as_deref(), *pause, session, out),
        #[cfg(not(target_family = "wasm"))]
        Verb::Completions { shell } => manuals::completions(*shell, out),
        #[cfg(not(target_family = "wasm"))]
        Verb::Man { dir: Some(dir), .. } => manuals::install_manuals(dir, out),
        #[cfg(not(target_family = "wasm"))]
        Verb::Man { command, .. } => manuals::man(command.as_deref(), out),
        #[cfg(target_family = "wasm")]
        Verb::Tour { .. } | Verb::Man { .. } => Err(CommandError::needs_the_program()),
    }
}

/// Calls a command of the server. Without `HAS_SERVER`, the compiler leaves the call out, and so the linker
/// leaves the server out of `beach`.
#[cfg(all(feature = "server", unix))]
fn in_server<const HAS_SERVER: bool>(command: impl FnOnce() -> CliResult) -> CliResult {
    if HAS_SERVER { command() } else { unreachable!("the command's row lacks `InServer`") }
}
