//! Kills, pauses, stops and isolates the servers of a cluster, and breaks their disks and clocks,
//! while clients send requests to any of them. A single server without Raft gets the same clients, and
//! only kills.
//!
//! The test checks that:
//! - the clients' history of each key is linearizable, with the change feed as one more reader;
//! - keys with short TTLs expire between requests, never within one, and then stay expired;
//! - a new database is served as soon as its first write has taken effect;
//! - transfers between accounts never change the total;
//! - a leader is elected within [`RECOVERY_TIMEOUT`] once all servers are back;
//! - a connected majority of fit servers serves within [`clients::SERVICE_TIMEOUT`];
//! - metrics, status, readiness and change feed report an outage of the majority, and its end;
//! - a server that needs a snapshot catches up, and a removed server exits;
//! - all servers hold the same data at the end.
#![allow(
    clippy::disallowed_methods,
    reason = "the clients' history is saved in a file that is not part of a store"
)]

mod availability;
mod clients;
mod databases;
mod feed;
mod leases;
mod network;
mod reports;
mod scenarios;
pub(crate) mod servers;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use super::SeededRng;
use super::error::{Interrupt, TestError, TestResult};
use super::model::linearizability::{ClientAction, is_linearizable};
use crate::runtime::waiting;
use crate::server::local_cluster::LocalCluster;
use crate::shell_command::{BEFORE_COMMAND, ShellCommand};
use crate::sys::processes::ProcessSignal;
use clients::{ClientWorkload, RoundKey};
use network::ServerNetworks;
use servers::{MachineFault, compare, set_fault, start_servers};

/// Once all servers are back, the cluster must have a leader within this time.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(10);

/// Each round of requests uses its own keys. Clients may still use the keys of this many recent
/// rounds; the histories of earlier rounds are checked and dropped.
const OPEN_ROUNDS: u64 = 40;

/// Every cycle of this many faults includes one server that needs a snapshot, one outage of the
/// majority, and one write that commits late. The remaining faults alternate between a random fault
/// and the failure of a minority, during which the majority must accept writes.
const FAULT_CYCLE: u64 = 16;
/// The position in each cycle of the server that needs a snapshot.
const LAG_POSITION: u64 = 1;
/// The position in each cycle of the outage.
const OUTAGE_POSITION: u64 = 2;
/// The position in each cycle of the write that commits late.
const LATE_COMMIT_POSITION: u64 = 4;

/// A run of at least this many seconds does not end before its first outage, even on a slow machine.
const COMPLETE_RUN_SECS: u64 = 10;

/// The error of a cluster test: a guarantee was violated, or a server failed.
type ClusterTestError = Box<dyn std::error::Error>;

/// The number of injected faults of each kind.
#[derive(Debug, Default, serde::Serialize)]
pub(crate) struct InjectedFaults {
    pub(crate) kills: u64,
    pub(crate) pauses: u64,
    pub(crate) ends: u64,
    pub(crate) cuts: u64,
    pub(crate) slow_disks: u64,
    pub(crate) full_disks: u64,
    pub(crate) stalled_disks: u64,
    pub(crate) skewed_clocks: u64,
    pub(crate) corruptions: u64,
    /// Servers that lost their disk, and were replaced by new servers.
    pub(crate) replaced: u64,
    /// Outages of the majority, during which the servers' reports were checked.
    pub(crate) outages: u64,
    /// Servers that were kept down until they needed a snapshot to catch up.
    pub(crate) snapshots: u64,
    /// The longest time until the cluster had a leader again, once all servers were back.
    pub(crate) healed_ms: u64,
    /// The longest time for which a connected majority of fit servers accepted no write.
    pub(crate) unserved_ms: u64,
}

/// The servers that a run tests.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Scope {
    /// One server without Raft, which is killed this many times.
    OneServer { kills: u64 },
    Cluster {
        server_count: u64,
        /// Whether each server gets its own network namespace, for real partitions.
        has_networks: bool,
    },
}

/// The settings of one run.
pub(crate) struct ClusterTest<'a> {
    /// The directory for the stores.
    pub(crate) dir: &'a Path,
    /// The path of `beach-server`.
    pub(crate) program: &'a Path,
    pub(crate) duration_secs: u64,
    pub(crate) scope: Scope,
    pub(crate) seed: u64,
    pub(crate) interrupt: Interrupt,
}

/// The result of one run.
pub(crate) struct ClusterReport {
    pub(crate) faults: InjectedFaults,
    /// The number of requests that the clients made.
    pub(crate) actions: u64,
    pub(crate) answered: u64,
    /// The number of requests with an unknown outcome.
    pub(crate) unknown: u64,
    /// How often a client found that its key had expired.
    pub(crate) expiries: u64,
    pub(crate) violation: Option<String>,
}

/// Runs clients while injecting faults into the servers. `progress` receives the elapsed seconds,
/// or the number of kills of a single server.
pub(crate) fn run(
    test: &ClusterTest<'_>,
    mut progress: impl FnMut(u64),
) -> TestResult<ClusterReport> {
    let ClusterTest { dir, duration_secs, scope, seed, interrupt, .. } = *test;
    let failed = TestError::trying("run the servers");
    let mut networks = None;
    if let Scope::Cluster { server_count, has_networks: true } = scope {
        let created = ServerNetworks::create(server_count);
        networks =
            Some(created.map_err(TestError::trying("create network namespaces for the servers"))?);
    }
    let cluster = start_servers(test, networks.as_ref()).map_err(&failed)?;
    let workload = ClientWorkload::new(cluster.addresses());
    let mut faults = InjectedFaults::default();
    let opened = workload.open_accounts();

    let began = waiting::now();
    let mut inject_and_check = || -> Result<(), ClusterTestError> {
        let mut rng = SeededRng::new(seed, 0);
        for index in 0..u64::MAX {
            let elapsed_secs = began.elapsed().as_secs();
            let is_over = match scope {
                Scope::OneServer { kills } => index == kills || elapsed_secs >= duration_secs,
                Scope::Cluster { .. } => {
                    let is_required =
                        duration_secs >= COMPLETE_RUN_SECS && index <= OUTAGE_POSITION;
                    elapsed_secs >= duration_secs && !is_required
                }
            };
            if is_over || interrupt.check().is_err() {
                break;
            }

            if let Scope::OneServer { .. } = scope {
                kill_only_server(&cluster, &mut rng, &workload)?;
                faults.kills += 1;
                progress(faults.kills);
            } else {
                progress(elapsed_secs.min(duration_secs));
                let networks = networks.as_mut();
                inject_fault(seed, index, &cluster, networks, &mut rng, &mut faults, &workload)?;
            }
            workload.check_no_violation()?;
            check(dir, workload.round().saturating_sub(OPEN_ROUNDS), &workload)?;
        }
        Ok(())
    };

    let mut expiries = 0;
    let played = std::thread::scope(|scope| {
        for client in 0..clients::CLIENTS {
            let workload = &workload;
            scope.spawn(move || workload.run_client(client, SeededRng::new(seed, client + 1)));
        }
        scope.spawn(|| feed::consume(&cluster, &workload));
        scope.spawn(|| expiries = leases::run(&workload, dir, seed));
        let played = opened.and_then(|()| inject_and_check());
        workload.end();
        played
    });

    // Check for a signal before judging the result, because the signal may have stopped the servers
    // too.
    interrupt.check()?;
    let wrong = played
        .and_then(|()| workload.check_no_violation())
        .and_then(|()| check(dir, u64::MAX, &workload))
        .and_then(|()| if cluster.has_raft() { compare(&cluster) } else { Ok(()) })
        .err();
    let (actions, unknown) = workload.counts();
    Ok(ClusterReport {
        faults,
        actions,
        answered: workload.answered(),
        unknown,
        expiries,
        violation: wrong.map(|it| it.to_string()),
    })
}

/// Kills a server without Raft, and restarts it. The latest keys are read before any client can
/// overwrite them, so that a lost write is certain to show in their histories.
fn kill_only_server(
    server: &LocalCluster,
    rng: &mut SeededRng,
    workload: &ClientWorkload,
) -> Result<(), ClusterTestError> {
    sleep_random_ms(60, rng);
    server.kill(0);
    let _paused = workload.pause();
    server.restart(0)?;
    workload.end_round()
}

/// Injects the fault with this index, heals it, and lets the cluster run undisturbed for a while.
fn inject_fault(
    seed: u64,
    index: u64,
    cluster: &LocalCluster,
    networks: Option<&mut ServerNetworks>,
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
        LATE_COMMIT_POSITION if cluster.count() >= 2 => {
            faults.stalled_disks += cluster.count() - 1;
            scenarios::commit_late(cluster, workload)?;
        }
        position if position % 2 == 1 && cluster.count() >= 3 => {
            let turn = seed.wrapping_add(index / 2);
            availability::fail_minority(turn, cluster, networks, rng, faults, workload)?;
        }
        _ => inject_random_fault(cluster, networks, rng, faults, workload)?,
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
    cluster: &LocalCluster,
    networks: Option<&mut ServerNetworks>,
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
            for &victim in &victims {
                cluster.kill(victim);
            }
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
            set_fault(cluster.dir(victim), Some(MachineFault::SlowDisk))?;
            sleep_random_ms(5000, rng);
            set_fault(cluster.dir(victim), None)?;
        }
        6 => {
            faults.full_disks += 1;
            set_fault(cluster.dir(victim), Some(MachineFault::FullDisk))?;
            sleep_random_ms(5000, rng);
            set_fault(cluster.dir(victim), None)?;
            // The server may have shut down by itself. Restart it either way.
            let _ = cluster.shut_down(victim);
            cluster.restart(victim)?;
        }
        // A smaller cluster has no majority that could remove a dead server.
        7 if count < 3 => {}
        7 => {
            faults.replaced += 1;
            cluster.wait_until_ready(RECOVERY_TIMEOUT, /* fully_applied */ false)?;
            scenarios::replace_server(cluster, workload, rng, victim, count + faults.replaced)?;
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
            let advice = save_history(dir, &history);
            let what = format!("the clients' history of key {key} is not linearizable{advice}");
            return Err(what.into());
        }
    }
    Ok(())
}

/// Saves a history in `dir`, and returns the end of the message that reports it.
pub(crate) fn save_history(dir: &Path, history: &[ClientAction]) -> String {
    let file = dir.join("history.json");
    let json = serde_json::to_vec_pretty(history).map_err(std::io::Error::from);
    if let Err(error) = json.and_then(|json| std::fs::write(&file, json)) {
        return format!("; the history could not be saved: {error}");
    }
    let command = ShellCommand::new("beach-crash cluster").option("--history", &file);
    format!("{BEFORE_COMMAND}{command}")
}
