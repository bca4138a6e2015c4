//! The commands of `beach`, in one file for each command or family of commands.

mod admin;
mod apply;
mod backup;
#[cfg(not(target_family = "wasm"))]
mod bench;
#[cfg(all(feature = "server", unix))]
mod cert;
mod changes;
mod check;
#[cfg(all(feature = "server", unix))]
mod cluster;
pub(super) mod config;
mod delete;
mod diff;
mod du;
mod explain;
mod export;
pub(super) mod find;
mod keyspaces;
mod kv;
mod load;
#[cfg(not(target_family = "wasm"))]
mod meta;
#[cfg(all(feature = "server", unix))]
mod play;
#[cfg(not(target_family = "wasm"))]
mod prompt;
mod repair;
mod rewind;
mod scan;
#[cfg(all(feature = "server", unix))]
pub(crate) mod serve;
#[cfg(not(target_family = "wasm"))]
mod tour;
#[cfg(all(feature = "server", unix))]
mod user;

use crate::cli::args::Verb;
use crate::cli::args::ignored::{self, IgnoredOption};
use crate::cli::command_table::{Command, GlobalOption, Route, Row};
use crate::cli::store::kind::StoreKind;
use crate::cli::{Args, CliResult, CommandError, Output, dump, store};

/// Runs one command.
pub(crate) fn run(args: &Args, out: &mut Output) -> CliResult {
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

    if !row.shares_store() {
        store::release()?;
    }
    if let Some(program) = &args.dump_program {
        return dump::run(&program.args, out);
    }

    let kind = StoreKind::of(args, &row)?;
    out.source.engine = kind.engine();
    warn_of_options_for_other_stores(args, &row, kind, out);
    if row.route == Route::Snapshot
        && let Some(dir) = args.store.dir_if_given()
    {
        store::catch_up(args, dir, out)?;
    }
    dispatch(args, verb, kind, out)
}

/// Warns about the options that the command would use on another kind of store.
fn warn_of_options_for_other_stores(args: &Args, row: &Row, kind: StoreKind, out: &mut Output) {
    if row.route == Route::NoStore {
        return;
    }
    let Some(dir) = args.store.dir_if_given() else { return };

    let is_given = |option| row.uses(option) && args.gives(option);
    if !kind.is_foreign() {
        for ignored in ignored::of_native_store(args).filter(|it| row.uses(it.option)) {
            out.warn(ignored);
        }
    }
    if is_given(GlobalOption::OldLogs) && row.writes_through_server() && store::is_served(dir) {
        let context = "while a server has the store open; give it to `beach serve`";
        out.warn(IgnoredOption::new(GlobalOption::OldLogs, context));
    }
}

fn dispatch(args: &Args, verb: &Verb, kind: StoreKind, out: &mut Output) -> CliResult {
    match verb {
        Verb::Get(options) => kv::get(args, options, kind, out),
        Verb::Exists(options) => kv::exists(args, &options.keys, kind, out),
        Verb::Ttl(options) => kv::ttl(args, &options.key, out),
        Verb::Scan(options) => scan::scan(args, options, kind, out),
        Verb::Dump(options) => export::dump(args, options, kind, out),
        Verb::Keyspaces { drop: None, set_name: None } => keyspaces::list(args, kind, out),
        Verb::Lsm(options) => admin::lsm(args, options, kind, out),
        Verb::Stats(options) => admin::stats(args, options, kind, out),
        Verb::Check { coverage } => check::check(args, *coverage, kind, out),
        Verb::Find(options) => find::find(args, options, kind, out),
        Verb::Explain(options) => explain::explain(args, options, out),
        Verb::Du(options) => du::du(args, options, kind, out),
        Verb::Diff(options) => diff::diff(args, options, out),
        Verb::Keys(_) => unreachable!("the parser converts `keys` to `scan`"),
        Verb::Wal(_) | Verb::Sst(_) | Verb::Manifest(_) => {
            unreachable!("`run` handles the dump programs")
        }
        _ if cfg!(target_family = "wasm") => Err(CommandError::needs_the_program()),
        Verb::Put(options) => kv::put(args, options, out),
        Verb::Incr(options) => kv::incr(args, options, out),
        Verb::Expire(options) => kv::expire(args, options, out),
        Verb::Rename(options) => kv::rename(args, options, out),
        Verb::Del(options) => delete::del(args, options, out),
        Verb::Apply(options) => apply::apply(args, options, out),
        Verb::Load(options) => load::load(args, options, out),
        Verb::Keyspaces { drop: Some(name), .. } => keyspaces::drop(args, name, out),
        Verb::Keyspaces { set_name: Some(words), .. } => keyspaces::set_name(args, words, out),
        Verb::Changes { since, follow } => changes::changes(args, since.as_deref(), *follow, out),
        Verb::Config { changes } => config::config(args, changes, out),
        Verb::Flush => admin::flush(args, out),
        Verb::Checkpoint(destination) => admin::checkpoint(args, destination.path(), out),
        Verb::Backup(options) => backup::back_up(args, options, out),
        Verb::Restore { backup } => backup::restore(args, backup, out),
        Verb::Compact { range, compression, erase_history, .. } => {
            admin::compact(args, range, *compression, *erase_history, out)
        }
        Verb::Rewind(options) => rewind::rewind(args, options, out),
        Verb::Repair(options) => repair::repair(args, options, out),
        #[cfg(not(target_family = "wasm"))]
        Verb::Bench(options) => bench::bench(args, options, out),
        #[cfg(all(feature = "server", unix))]
        Verb::Serve(options) => serve::serve(args, options, out),
        #[cfg(all(feature = "server", unix))]
        Verb::Cluster(options) => cluster::cluster(args, options, out),
        #[cfg(all(feature = "server", unix))]
        Verb::Play(options) => play::play(options, out),
        #[cfg(all(feature = "server", unix))]
        Verb::User(options) => user::user(args, options, out),
        #[cfg(all(feature = "server", unix))]
        Verb::Cert(options) => cert::cert(options, out),
        #[cfg(not(target_family = "wasm"))]
        Verb::Tour { dir, pause } => tour::tour(dir.as_deref(), *pause, out),
        #[cfg(not(target_family = "wasm"))]
        Verb::Completions { shell } => meta::completions(*shell, out),
        #[cfg(not(target_family = "wasm"))]
        Verb::Man { dir: Some(dir), .. } => meta::install_manuals(dir, out),
        #[cfg(not(target_family = "wasm"))]
        Verb::Man { command, .. } => meta::man(command.as_deref(), out),
        #[cfg(target_family = "wasm")]
        Verb::Tour { .. } | Verb::Man { .. } => Err(CommandError::needs_the_program()),
    }
}
