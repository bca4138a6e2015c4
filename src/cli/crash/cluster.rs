//! `beach-crash cluster`: kills, pauses, stops and isolates the servers of a cluster while clients send requests to any of
//! them.
//!
//! The test checks that:
//! - the clients' history of each key is linearizable;
//! - transfers between accounts never change the total;
//! - a leader is elected within [`RECOVERY_TIMEOUT`] once all servers are back;
//! - metrics, status, readiness and change feed report an outage of the majority, and its end;
//! - a server that needs a snapshot catches up, and a removed server exits;
//! - all servers hold the same data at the end.
#![allow(
    clippy::disallowed_methods,
    reason = "the clients' history is saved in a file that is not part of a store"
)]

mod clients;
mod network;
mod reports;
mod scenarios;
mod servers;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use indicatif::HumanCount;

use super::campaign;
use crate::cli::local_cluster::LocalCluster;
use crate::cli::{
    CliResult, CommandError, Output, ShutdownGuard, Status, counted, fields, waiting,
};
use crate::lab::SeededRng;
use crate::lab::model::linearizability::{ClientAction, is_linearizable};
use crate::runtime::processes::ProcessSignal;
use crate::shell::ShellCommand;
use clients::{ClientWorkload, RoundKey};
use network::ServerNetworks;
use servers::{DiskFault, compare, set_disk_fault, start_cluster};
pub(super) use servers::{MemberArgs, run_member};

/// `cluster`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ClusterKillArgs {
    /// The directory for the stores; it must be absent or empty
    #[arg(long, required_unless_present = "history")]
    pub dir: Option<PathBuf>,
    /// How long to run, in seconds
    #[arg(long, value_name = "SECS", default_value = "60")]
    pub duration: u64,
    /// How many servers to run, 1 to 7
    #[arg(long, value_name = "N", default_value = "3", value_parser = clap::value_parser!(u64).range(1..=7))]
    pub servers: u64,
    /// Also inject one-way and two-way network partitions between servers; requires root and `ip`
    #[arg(long)]
    pub networks: bool,
    /// The seed that determines which faults are injected, and when [default: random]
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Recheck the client history recorded by a failed run, without starting any servers
    #[arg(long, value_name = "FILE", conflicts_with = "dir")]
    pub history: Option<PathBuf>,
}

/// Once all servers are back, the cluster must have a leader within this time.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(10);

/// Each round of requests uses its own keys. Clients may still use the keys of this many recent
/// rounds; the histories of earlier rounds are checked and dropped.
const OPEN_ROUNDS: u64 = 40;

/// Every cycle of this many faults includes one server that needs a snapshot, and one outage of the
/// majority. The other faults are random.
const FAULT_CYCLE: u64 = 16;
/// The position in each cycle of the server that needs a snapshot.
const LAG_POSITION: u64 = 1;
/// The position in each cycle of the outage.
const OUTAGE_POSITION: u64 = 2;

/// A run of at least this many seconds does not end before its first outage, even on a slow machine.
const COMPLETE_RUN_SECS: u64 = 10;

/// The error of a cluster test: a guarantee was violated, or a server failed.
type ClusterTestError = Box<dyn std::error::Error>;

/// The number of injected faults of each kind.
#[derive(Debug, Default, serde::Serialize)]
struct InjectedFaults {
    kills: u64,
    pauses: u64,
    ends: u64,
    cuts: u64,
    slow_disks: u64,
    full_disks: u64,
    /// Servers that lost their disk, and were replaced by new servers.
    replaced: u64,
    /// Outages of the majority, during which the servers' reports were checked.
    outages: u64,
    /// Servers that were kept down until they needed a snapshot to catch up.
    snapshots: u64,
    /// The longest time until the cluster had a leader again, once all servers were back.
    healed_ms: u64,
}

/// Runs clients while injecting faults into the servers.
pub(super) fn run(args: &ClusterKillArgs, out: &mut Output) -> CliResult {
    if let Some(history) = &args.history {
        return recheck_history(history, out);
    }
    let dir = args.dir.as_deref().unwrap_or(Path::new("."));
    campaign::expect_empty(dir)?;
    let seed = campaign::seed_or_random(args.seed);
    let shutdown = ShutdownGuard::begin();
    let failed = CommandError::trying("run the servers");
    let networks = args.networks.then(|| ServerNetworks::create(args.servers)).transpose();
    let mut networks =
        networks.map_err(CommandError::trying("create network namespaces for the servers"))?;
    let cluster = start_cluster(dir, args.servers, networks.as_ref()).map_err(&failed)?;
    let workload = ClientWorkload::new(cluster.addresses());
    let mut faults = InjectedFaults::default();
    let opened = workload.open_accounts();
    let began = waiting::now();
    let mut progress = out.count_bar("seconds", Some(args.duration));
    let mut inject_and_check = || -> Result<(), ClusterTestError> {
        let mut rng = SeededRng::new(seed, 0);
        for index in 0..u64::MAX {
            let is_required = args.duration >= COMPLETE_RUN_SECS && index <= OUTAGE_POSITION;
            let is_over = began.elapsed().as_secs() >= args.duration && !is_required;
            if is_over || shutdown.check().is_err() {
                break;
            }
            progress.set(began.elapsed().as_secs().min(args.duration));
            inject_fault(index, (&cluster, networks.as_mut()), &mut rng, &mut faults, &workload)?;
            workload.take_violation().map_or(Ok(()), Err)?;
            check(dir, workload.round().saturating_sub(OPEN_ROUNDS), &workload)?;
        }
        Ok(())
    };
    let played = std::thread::scope(|scope| {
        for client in 0..clients::CLIENTS {
            let workload = &workload;
            scope.spawn(move || workload.run_client(client, SeededRng::new(seed, client + 1)));
        }
        let played = opened.and_then(|()| inject_and_check());
        workload.end();
        played
    });
    drop(progress);
    // Check for a signal before judging the result, because the signal may have stopped the servers
    // too.
    shutdown.check()?;
    let played = played.and_then(|()| Ok(workload.take_violation().map_or(Ok(()), Err)?));
    let wrong = played
        .and_then(|()| check(dir, u64::MAX, &workload))
        .and_then(|()| compare(&cluster))
        .err();
    let (actions, unknown) = workload.counts();
    print_faults(&faults, seed, out)?;
    out.line(format_args!(
        "the clients made {}; as faults allow, {} had an unknown outcome",
        counted(actions, "request"),
        HumanCount(unknown),
    ))?;
    out.summary(fields!(seed, actions, unknown, ..faults, violations: u64::from(wrong.is_some())))?;
    let dir = dir.display();
    let violation = wrong.map(|what| format!("{what}; the stores are kept in {dir}"));
    let held = "nothing was lost: the clients' history is linearizable, and all servers hold the same data";
    campaign::finish(violation, actions, held, out)
}

fn print_faults(faults: &InjectedFaults, seed: u64, out: &mut Output) -> CliResult<()> {
    out.line(format_args!(
        "injected {}, {}, {}, {}, {}, {} and {}, with seed {seed}",
        counted(faults.kills, "kill"),
        counted(faults.pauses, "pause"),
        counted(faults.ends, "shutdown"),
        counted(faults.cuts, "network partition"),
        counted(faults.slow_disks, "slow disk"),
        counted(faults.full_disks, "full disk"),
        counted(faults.replaced, "server replacement"),
    ))?;
    out.line(format_args!(
        "checked the servers' reports in {} of the majority; {} had to catch up from a snapshot",
        counted(faults.outages, "outage"),
        counted(faults.snapshots, "lagging server"),
    ))?;
    let healed_ms = HumanCount(faults.healed_ms);
    out.line(format_args!("the longest wait for a leader after a fault was {healed_ms} ms"))
}

/// Injects the fault with this index, heals it, and lets the cluster run undisturbed for a while.
fn inject_fault(
    index: u64,
    (cluster, networks): (&LocalCluster, Option<&mut ServerNetworks>),
    rng: &mut SeededRng,
    faults: &mut InjectedFaults,
    workload: &ClientWorkload,
) -> Result<(), ClusterTestError> {
    match index % FAULT_CYCLE {
        LAG_POSITION if cluster.count() >= 3 => {
            faults.snapshots += 1;
            scenarios::lag_behind_raft_log(cluster, workload, rng)?;
        }
        OUTAGE_POSITION if cluster.count() >= 2 => {
            faults.outages += 1;
            scenarios::lose_majority(cluster, workload, rng)?;
        }
        _ => inject_random_fault((cluster, networks), rng, faults, workload)?,
    }
    let began = waiting::now();
    workload.wait_for_leader()?;
    faults.healed_ms = faults.healed_ms.max(began.elapsed().as_millis() as u64);
    // After a random fault, the next fault may begin while the cluster is still recovering.
    if matches!(index % FAULT_CYCLE, LAG_POSITION | OUTAGE_POSITION) {
        reports::expect_health(cluster)?;
    }
    sleep_random_ms(1500, rng);
    Ok(())
}

/// Injects one random fault, and heals it.
fn inject_random_fault(
    (cluster, networks): (&LocalCluster, Option<&mut ServerNetworks>),
    rng: &mut SeededRng,
    faults: &mut InjectedFaults,
    workload: &ClientWorkload,
) -> Result<(), ClusterTestError> {
    let count = cluster.count();
    let victim = rng.below(count);
    match rng.below(if networks.is_some() { 11 } else { 8 }) {
        0 | 1 => {
            // Sometimes this kills all servers at once.
            let victims: Vec<u64> =
                (0..count).filter(|it| *it == victim || rng.below(3) == 0).collect();
            victims.iter().for_each(|victim| cluster.kill(*victim));
            faults.kills += victims.len() as u64;
            for victim in victims {
                sleep_random_ms(1000, rng);
                cluster.restart(victim)?;
            }
        }
        2 => {
            cluster.send_signal(victim, ProcessSignal::Pause);
            sleep_random_ms(3000, rng);
            cluster.send_signal(victim, ProcessSignal::Continue);
            faults.pauses += 1;
        }
        3 => {
            cluster.shut_down(victim)?;
            faults.ends += 1;
            sleep_random_ms(500, rng);
            cluster.restart(victim)?;
        }
        4 => {
            faults.cuts += 1;
            workload.send_to(victim, &["RAFT", "ISOLATE", "ON"]);
            sleep_random_ms(4000, rng);
            workload.send_to(victim, &["RAFT", "ISOLATE", "OFF"]);
        }
        5 => {
            faults.slow_disks += 1;
            set_disk_fault(cluster.dir(victim), Some(DiskFault::Slow))?;
            sleep_random_ms(5000, rng);
            set_disk_fault(cluster.dir(victim), None)?;
        }
        6 => {
            faults.full_disks += 1;
            set_disk_fault(cluster.dir(victim), Some(DiskFault::Full))?;
            sleep_random_ms(5000, rng);
            set_disk_fault(cluster.dir(victim), None)?;
            // The server may have shut down by itself. Restart it either way.
            let _ = cluster.shut_down(victim);
            cluster.restart(victim)?;
        }
        // A smaller cluster has no majority that could remove a dead server.
        7 if count < 3 => {}
        7 => {
            faults.replaced += 1;
            scenarios::replace_server(cluster, workload, rng, (victim, count + faults.replaced))?;
        }
        _ => {
            faults.cuts += 1;
            let is_one_way = rng.below(2) == 0;
            let networks = networks.ok_or("cannot partition the network without --networks")?;
            // Partition the victim from each other server with a probability of two thirds.
            for other in (0..count).filter(|it| *it != victim) {
                if rng.below(3) > 0 {
                    networks.partition(victim, other)?;
                    if !is_one_way {
                        networks.partition(other, victim)?;
                    }
                }
            }
            sleep_random_ms(5000, rng);
            networks.heal()?;
        }
    }
    Ok(())
}

fn sleep_random_ms(ms: u64, rng: &mut SeededRng) {
    waiting::pause(Duration::from_millis(rng.below(ms)));
}

type Histories = BTreeMap<RoundKey, Vec<ClientAction>>;

/// Checks the keys of all rounds before `round`: reads each key's final value, and verifies that
/// the key's history is linearizable.
fn check(dir: &Path, round: u64, workload: &ClientWorkload) -> Result<(), ClusterTestError> {
    let histories = workload.take_before(round);
    let keys: Vec<RoundKey> = histories.keys().copied().collect();
    let last = workload.read_all(&keys)?;
    for ((key, mut history), last) in histories.into_iter().zip(last) {
        history.push(last);
        if !is_linearizable(&history) {
            let file = dir.join("history.json");
            let kept = match std::fs::write(&file, serde_json::to_vec_pretty(&history)?) {
                Ok(()) => {
                    ShellCommand::new("beach-crash cluster").option("--history", &file).to_string()
                }
                Err(error) => format!("the history could not be saved: {error}"),
            };
            return Err(
                format!("the clients' history of key {key} is not linearizable ({kept})").into()
            );
        }
    }
    Ok(())
}

fn recheck_history(file: &Path, out: &mut Output) -> CliResult {
    let text = std::fs::read(file).map_err(CommandError::file("read", file))?;
    let history: Vec<ClientAction> = serde_json::from_slice(&text)
        .map_err(|error| CommandError::Usage(format!("{}: {error}", file.display())))?;
    let is_sound = is_linearizable(&history);
    for ClientAction { client, began, ended, action } in &history {
        let ended = ended.map_or_else(|| "?".to_owned(), |ended| ended.to_string());
        out.line(format_args!("{began:>14} {ended:>14}  client {client}: {action:?}"))?;
    }
    let verdict = if is_sound { "this is linearizable" } else { "this is not linearizable" };
    out.line(verdict)?;
    let status = if is_sound { Status::Done } else { Status::Violated };
    out.end(status, fields!(actions: history.len(), is_sound))
}
