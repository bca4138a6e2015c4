//! The commands of `beach`, one file per group.

mod admin;
mod apply;
mod backup;
mod batches;
#[cfg(unix)]
mod bench;
#[cfg(feature = "server")]
pub(crate) mod cert;
mod changes;
mod check;
#[cfg(feature = "server")]
pub(crate) mod cluster;
mod explain;
mod export;
mod foreign;
mod input;
mod keyspaces;
mod kv;
mod load;
#[cfg(unix)]
mod meta;
#[cfg(feature = "server")]
pub(crate) mod play;
#[cfg(unix)]
mod prompt;
mod range;
mod repair;
mod rewind;
#[cfg(feature = "server")]
pub(crate) mod serve;
#[cfg(feature = "server")]
mod served;
mod session;
#[cfg(feature = "server")]
mod stage;
mod tables;
#[cfg(unix)]
mod tour;
#[cfg(feature = "server")]
pub(crate) mod user;

use crate::cli::args::Verb;
use crate::cli::{Args, CommandError, Outcome, Output};

/// Runs one command.
pub(crate) fn run(args: &Args, out: &mut Output) -> Outcome {
    if let Some(warning) = &args.warning {
        out.warn(warning);
    }
    let Some(verb) = &args.verb else {
        #[cfg(unix)]
        return prompt::prompt(args, out);
        #[cfg(not(unix))]
        return Err(CommandError::Usage("name a command; beach --help lists them".to_owned()));
    };
    if args.store.keyspace.is_some() && !takes_keyspace(verb) {
        let what = "--in does not apply to this command";
        return Err(CommandError::Usage(what.to_owned()));
    }
    if !shares_store(verb) {
        session::release()?;
    }
    out.engine = foreign::engine(args, verb)?;
    match dispatch(args, verb, out) {
        // A server has just started. Its socket exists by now, so retry through the server.
        Err(CommandError::Served(_)) if goes_through_server(verb) => dispatch(args, verb, out),
        ran => ran,
    }
}

/// Whether this command, in a script, reuses the store handle that earlier commands opened.
fn shares_store(verb: &Verb) -> bool {
    goes_through_server(verb) || matches!(verb, Verb::Scan(_) | Verb::Apply(_) | Verb::Load(_))
}

/// Whether the whole command is sent to the server if a server has the store open. `apply` and
/// `load` decide this for each batch instead.
fn goes_through_server(verb: &Verb) -> bool {
    matches!(
        verb,
        Verb::Put(_)
            | Verb::Incr { .. }
            | Verb::Get(_)
            | Verb::Exists { .. }
            | Verb::Ttl { .. }
            | Verb::Del(_)
    )
}

fn dispatch(args: &Args, verb: &Verb, out: &mut Output) -> Outcome {
    match verb {
        Verb::Get(wanted) => kv::get(args, wanted, out),
        Verb::Exists { keys } => kv::exists(args, keys, out),
        Verb::Ttl { key } => kv::ttl(args, key, out),
        Verb::Scan(wanted) => kv::scan(args, wanted, out),
        Verb::Dump { format, bom } => export::dump(args, *format, *bom, out),
        Verb::Keyspaces { drop: None } => keyspaces::list(args, out),
        Verb::Lsm(wanted) => admin::lsm(args, wanted, out),
        Verb::Stats(wanted) => admin::stats(args, wanted, out),
        Verb::Check { coverage } => check::check(args, *coverage, out),
        Verb::Find(wanted) => tables::find(args, wanted, out),
        Verb::Explain(wanted) => explain::explain(args, wanted, out),
        Verb::Du(wanted) => tables::du(args, wanted, out),
        Verb::Diff(wanted) => tables::diff(args, wanted, out),
        _ if cfg!(not(unix)) => Err(CommandError::needs_the_program()),
        Verb::Put(wanted) => kv::put(args, wanted, out),
        Verb::Incr { key, by } => kv::incr(args, key, *by, out),
        Verb::Del(wanted) => kv::del(args, wanted, out),
        Verb::Apply(wanted) => apply::apply(args, wanted, out),
        Verb::Load(wanted) => load::load(args, wanted, out),
        Verb::Keyspaces { drop: Some(name) } => keyspaces::drop(args, name, out),
        Verb::Changes { since, follow } => changes::changes(args, since.as_deref(), *follow, out),
        Verb::Flush => admin::flush(args, out),
        Verb::Checkpoint { out: target } => admin::checkpoint(args, target, out),
        Verb::Backup(wanted) => backup::back_up(args, wanted, out),
        Verb::Restore { backup } => backup::restore(args, backup, out),
        Verb::Compact(wanted) => admin::compact(args, wanted, out),
        Verb::Rewind(wanted) => rewind::rewind(args, wanted, out),
        Verb::Repair(wanted) => repair::repair(args, wanted, out),
        #[cfg(unix)]
        Verb::Bench(wanted) => bench::bench(args, wanted, out),
        #[cfg(feature = "server")]
        Verb::Serve(wanted) => serve::serve(args, wanted, out),
        #[cfg(feature = "server")]
        Verb::Cluster(wanted) => cluster::cluster(args, wanted, out),
        #[cfg(feature = "server")]
        Verb::Play(wanted) => play::play(wanted, out),
        #[cfg(feature = "server")]
        Verb::User(wanted) => user::user(args, wanted, out),
        #[cfg(feature = "server")]
        Verb::Cert(wanted) => cert::cert(wanted, out),
        #[cfg(unix)]
        Verb::Tour { dir, pause } => tour::tour(dir.as_deref(), *pause, out),
        #[cfg(unix)]
        Verb::Completions { shell } => meta::completions(*shell, out),
        #[cfg(unix)]
        Verb::Man { dir: Some(dir), .. } => meta::install_manuals(dir, out),
        #[cfg(unix)]
        Verb::Man { command, .. } => meta::man(command.as_deref(), out),
        #[cfg(not(unix))]
        Verb::Tour { .. } | Verb::Man { .. } => Err(CommandError::needs_the_program()),
    }
}

/// Whether a command works on keys, and so on a single keyspace.
fn takes_keyspace(verb: &Verb) -> bool {
    match verb {
        Verb::Dump { .. } | Verb::Compact(_) | Verb::Lsm(_) | Verb::Find(_) | Verb::Diff(_) => true,
        Verb::Rewind(_) => true,
        Verb::Explain(explain) => explain.verb.is_some(),
        _ => shares_store(verb),
    }
}
