//! The commands `beach-crash server` and `cluster`, whose test is in `lab::server_faults`.
#![allow(
    clippy::disallowed_methods,
    reason = "reads the clients' history, which is not part of a store"
)]

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use indicatif::HumanCount;

use super::campaign;
use crate::cli::server_process::{self, spawn_signal_handler, stop_on_stdin_eof};
use crate::cli::{
    CliResult, CommandError, Output, ShutdownGuard, Status, counted, fields, run_program,
};
use crate::cluster::{NodeOptions, NodeStart};
use crate::crash::INTERRUPT;
use crate::crash::args::{ClusterKillArgs, MemberArgs, ServerKillArgs};
use crate::lab::model::linearizability::{ClientAction, KeyAction, is_linearizable};
use crate::lab::server_faults::servers::TestMember;
use crate::lab::server_faults::{self, ClusterReport, ClusterTest, InjectedFaults, Scope};

/// Runs clients while injecting faults into the servers.
pub(crate) fn run(args: &ClusterKillArgs, out: &mut Output) -> CliResult {
    if let Some(history) = &args.history {
        return recheck_history(history, out);
    }

    let dir = args.dir.as_deref().unwrap_or(Path::new("."));
    campaign::expect_empty(dir)?;
    let seed = campaign::seed_or_random(args.seed);
    let _shutdown = ShutdownGuard::begin();
    let test = ClusterTest {
        dir,
        program: &server_process::program()?,
        duration_secs: args.duration,
        scope: Scope::Cluster { server_count: args.servers, has_networks: args.networks },
        seed,
        interrupt: INTERRUPT,
    };
    let mut progress = out.count_bar("seconds", Some(args.duration));
    let report = server_faults::run(&test, move |seconds| progress.set(seconds))?;

    let ClusterReport { faults, actions, unknown, expiries, violation: wrong, .. } = report;
    print_faults(&faults, seed, out)?;
    out.line(format_args!(
        "the clients made {}; as faults allow, {} had an unknown outcome",
        counted(actions, "request"),
        HumanCount(unknown),
    ))?;
    out.summary(
        fields!(seed, actions, unknown, expiries, ..faults, violations: u64::from(wrong.is_some())),
    )?;

    let dir = dir.display();
    let violation = wrong.map(|what| format!("{what}; the stores are kept in {dir}"));
    let held = "nothing was lost: the clients' history is linearizable, and all servers hold the same data";
    campaign::finish(violation, actions, held, out)
}

/// Runs the same clients against one server without Raft, and only kills it.
pub(crate) fn kill_one_server(args: &ServerKillArgs, out: &mut Output) -> CliResult {
    campaign::expect_empty(&args.dir)?;
    let seed = campaign::seed_or_random(args.seed);
    let _shutdown = ShutdownGuard::begin();
    let test = ClusterTest {
        dir: &args.dir,
        program: &server_process::program()?,
        duration_secs: args.duration.unwrap_or(u64::MAX),
        scope: Scope::OneServer { kills: args.cycles },
        seed,
        interrupt: INTERRUPT,
    };
    let mut progress = out.count_bar("servers", Some(args.cycles));
    let report = server_faults::run(&test, move |kills| progress.set(kills))?;

    let kills = report.faults.kills;
    let answered = report.answered;
    let killed = counted(kills, "time");
    let requests = counted(answered, "request");
    out.line(format_args!(
        "the server answered {requests} and was killed {killed}, with seed {seed}"
    ))?;
    out.summary(fields!(seed, kills, answered, violations: u64::from(report.violation.is_some())))?;

    let dir = args.dir.display();
    let violation = report.violation.map(|what| format!("{what}; the store is kept in {dir}"));
    let held = "nothing was lost: after each kill, every acknowledged write was there";
    campaign::finish(violation, kills, held, out)
}

fn print_faults(faults: &InjectedFaults, seed: u64, out: &mut Output) -> CliResult<()> {
    out.line(format_args!(
        "injected {}, {}, {}, {}, {}, {}, {}, {}, {} and {}, with seed {seed}",
        counted(faults.kills, "kill"),
        counted(faults.pauses, "pause"),
        counted(faults.ends, "shutdown"),
        counted(faults.cuts, "network partition"),
        counted(faults.slow_disks, "slow disk"),
        counted(faults.full_disks, "full disk"),
        counted(faults.stalled_disks, "stalled disk"),
        counted(faults.corruptions, "corrupt store"),
        counted(faults.skewed_clocks, "skewed clock"),
        counted(faults.replaced, "server replacement"),
    ))?;
    out.line(format_args!(
        "checked the servers' reports in {} of the majority; {} had to catch up from a snapshot",
        counted(faults.outages, "outage"),
        counted(faults.snapshots, "lagging server"),
    ))?;
    out.line(format_args!(
        "the longest wait for a leader after a fault was {} ms, and for a write during the fault of a minority {} ms",
        HumanCount(faults.healed_ms),
        HumanCount(faults.unserved_ms),
    ))
}

fn describe(action: KeyAction) -> String {
    match action {
        KeyAction::Read(Some(value)) => format!("read {value}"),
        KeyAction::Read(None) => "read no value".to_owned(),
        KeyAction::Write(Some(value)) => format!("write {value}"),
        KeyAction::Write(None) => "delete".to_owned(),
        KeyAction::WriteNew(value, Some(true)) => format!("write {value} if absent: written"),
        KeyAction::WriteNew(value, Some(false)) => format!("write {value} if absent: refused"),
        KeyAction::WriteNew(value, None) => format!("write {value} if absent: no reply"),
        KeyAction::Increment(Some(value)) => format!("increment to {value}"),
        KeyAction::Increment(None) => "increment: no reply".to_owned(),
    }
}

fn recheck_history(file: &Path, out: &mut Output) -> CliResult {
    let text = std::fs::read(file).map_err(CommandError::file("read", file))?;
    let history: Vec<ClientAction> = serde_json::from_slice(&text)
        .map_err(|error| CommandError::Usage(format!("{}: {error}", file.display())))?;
    let is_sound = is_linearizable(&history);
    for ClientAction { client, began, ended, action } in &history {
        let ended = ended.map_or_else(|| "?".to_owned(), |ended| ended.to_string());
        out.line(format_args!("{began:>14} {ended:>14}  client {client}: {}", describe(*action)))?;
    }
    let verdict = if is_sound { "this is linearizable" } else { "this is not linearizable" };
    out.line(verdict)?;
    let status = if is_sound { Status::Done } else { Status::Violated };
    out.end(status, fields!(actions: history.len(), is_sound))
}

/// Runs `beach-server member`. Only that program may call this function, because it contains the server.
pub(crate) fn run_member(mut words: Vec<OsString>) -> ExitCode {
    words.remove(1);
    run_program(words, |args: &MemberArgs| &args.common, |args, _| serve(args))
}

/// Runs one server of the test until it receives a signal.
fn serve(args: &MemberArgs) -> CliResult {
    let start = args.join.clone().map_or(NodeStart::Again, NodeStart::Join);
    let node = args.peer_listen.map(|address| NodeOptions::new(address, start));
    let node = node.map(|node| NodeOptions { number: args.node, ..node });
    let member = TestMember::bind(&args.dir, args.listen, node)?;
    let server = &member.server;
    let _shutdown = ShutdownGuard::begin();
    spawn_signal_handler(server.control()).map_err(CommandError::trying("wait for signals"))?;
    stop_on_stdin_eof(server.control()).map_err(CommandError::trying("start a thread"))?;
    println!("{}", server.address());
    Ok(if member.run()? { Status::Done } else { Status::Failure })
}
