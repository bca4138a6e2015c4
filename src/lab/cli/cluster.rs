//! `beach-crash cluster`: kills, pauses, stops and isolates the servers of a cluster while clients send requests to any of
//! them.
//!
//! The test checks that:
//! - the clients' history of each key is linearizable;
//! - transfers between accounts never change the total;
//! - a leader is elected within [`RECOVERY_TIMEOUT`] once all servers are back;
//! - all servers hold the same data at the end.
#![allow(
    clippy::disallowed_methods,
    reason = "what clients saw is kept in a file, which is no store's"
)]

mod clients;
mod network;
mod servers;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::campaign;
use crate::cli::crew::LocalCluster;
use crate::cli::{CliResult, CommandError, Output, ShutdownGuard, Status, fields, plural, waiting};
use crate::lab::SeededDice;
use crate::lab::linear::{ClientAction, is_linear};
use crate::runtime::processes::ProcessOrder;
use clients::{Game, KeyOfRound};
use network::ServerNetworks;
use servers::{DiskTrouble, begin_cluster, compare, trouble_disk};
pub(super) use servers::{MemberArgs, be_member};

/// `cluster`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ClusterKillArgs {
    /// The directory for the stores: absent or empty
    #[arg(long, required_unless_present = "history")]
    pub dir: Option<PathBuf>,
    /// How long to run, in seconds
    #[arg(long, value_name = "SECS", default_value = "60")]
    pub duration: u64,
    /// How many servers to run, 1 to 7
    #[arg(long, value_name = "N", default_value = "3", value_parser = clap::value_parser!(u64).range(1..=7))]
    pub servers: u64,
    /// Also cut the network between servers, both ways or one way; needs root and `ip`
    #[arg(long)]
    pub networks: bool,
    /// The seed of what is done to the servers, and when [default: random]
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Check the history that a failed run recorded again, and run nothing
    #[arg(long, value_name = "FILE", conflicts_with = "dir")]
    pub history: Option<PathBuf>,
}

/// Once all servers are back, the cluster must have a leader within this time.
const HEALED_MAX: Duration = Duration::from_secs(10);

/// The number of recent rounds whose keys clients may still use. The histories of earlier rounds
/// are checked and dropped.
const OPEN_ROUNDS: u64 = 40;

/// A violated guarantee, or a server that failed.
type Complaint = Box<dyn std::error::Error>;

/// The number of injected faults of each kind.
#[derive(Debug, Default, serde::Serialize)]
struct HarmCounts {
    kills: u64,
    pauses: u64,
    ends: u64,
    cuts: u64,
    slow_disks: u64,
    full_disks: u64,
    /// Servers that lost their disk, and were replaced by new servers.
    replaced: u64,
    /// The longest time until the cluster had a leader again, once all servers were back.
    healed_ms: u64,
}

/// Runs clients while injecting faults into the servers.
pub(super) fn run(wanted: &ClusterKillArgs, out: &mut Output) -> CliResult {
    if let Some(history) = &wanted.history {
        return look_again(history, out);
    }
    let dir = wanted.dir.as_deref().unwrap_or(Path::new("."));
    campaign::expect_empty(dir)?;
    let seed = campaign::seed_or_random(wanted.seed);
    let orderly = ShutdownGuard::begin();
    let failed = CommandError::trying("run the servers");
    let networks = wanted.networks.then(|| ServerNetworks::make(wanted.servers)).transpose();
    let mut networks = networks.map_err(CommandError::trying("make networks for the servers"))?;
    let crew = begin_cluster(dir, wanted.servers, networks.as_ref()).map_err(&failed)?;
    let game = Game::new(crew.addresses());
    let mut harm = HarmCounts::default();
    let opened = game.open_accounts();
    let began = waiting::now();
    let mut progress = out.count_bar("seconds", Some(wanted.duration));
    let mut harm_and_check = || -> Result<(), Complaint> {
        let mut dice = SeededDice::new(seed, 0);
        while began.elapsed().as_secs() < wanted.duration && orderly.check().is_ok() {
            progress.set(began.elapsed().as_secs());
            do_harm((&crew, networks.as_mut()), &mut dice, &mut harm, &game)?;
            game.complaint().map_or(Ok(()), Err)?;
            check(dir, game.round().saturating_sub(OPEN_ROUNDS), &game)?;
        }
        Ok(())
    };
    let played = std::thread::scope(|scope| {
        for client in 0..clients::CLIENTS {
            let game = &game;
            scope.spawn(move || game.play(client, SeededDice::new(seed, client + 1)));
        }
        let played = opened.and_then(|()| harm_and_check());
        game.end();
        played
    });
    drop(progress);
    // The signal may have reached the servers too.
    orderly.check()?;
    let played = played.and_then(|()| Ok(game.complaint().map_or(Ok(()), Err)?));
    let wrong =
        played.and_then(|()| check(dir, u64::MAX, &game)).and_then(|()| compare(&crew)).err();
    let (actions, unknown) = game.counts();
    out.line(format_args!(
        "{actions} answers, {unknown} unknown, {}, {}, {}, {}, {}, {}, {}, a leader after {} ms at most, {}, seed {seed}",
        plural(harm.kills, "kill"),
        plural(harm.pauses, "pause"),
        plural(harm.ends, "shutdown"),
        plural(harm.cuts, "cut"),
        plural(harm.slow_disks, "slow disk"),
        plural(harm.full_disks, "full disk"),
        plural(harm.replaced, "replacement"),
        harm.healed_ms,
        campaign::violations(&wrong),
    ))?;
    out.summary(fields!(seed, actions, unknown, ..harm, violations: u64::from(wrong.is_some())))?;
    let dir = dir.display();
    campaign::verdict(wrong.map(|what| format!("{what}; the stores are kept in {dir}")), out)
}

/// Injects one random fault, heals it, and lets the cluster run undisturbed for a while.
fn do_harm(
    (crew, networks): (&LocalCluster, Option<&mut ServerNetworks>),
    dice: &mut SeededDice,
    harm: &mut HarmCounts,
    game: &Game,
) -> Result<(), Complaint> {
    let count = crew.count();
    let victim = dice.below(count);
    match dice.below(if networks.is_some() { 11 } else { 8 }) {
        0 | 1 => {
            // Sometimes this kills all servers at once.
            let victims: Vec<u64> =
                (0..count).filter(|it| *it == victim || dice.below(3) == 0).collect();
            victims.iter().for_each(|victim| crew.kill(*victim));
            harm.kills += victims.len() as u64;
            for victim in victims {
                pause_below(1000, dice);
                crew.restart(victim)?;
            }
        }
        2 => {
            crew.send_signal(victim, ProcessOrder::Pause);
            pause_below(3000, dice);
            crew.send_signal(victim, ProcessOrder::Continue);
            harm.pauses += 1;
        }
        3 => {
            crew.shut_down(victim)?;
            harm.ends += 1;
            pause_below(500, dice);
            crew.restart(victim)?;
        }
        4 => {
            harm.cuts += 1;
            game.tell(victim, &["RAFT", "ISOLATE", "ON"]);
            pause_below(4000, dice);
            game.tell(victim, &["RAFT", "ISOLATE", "OFF"]);
        }
        5 => {
            harm.slow_disks += 1;
            trouble_disk(crew.dir(victim), Some(DiskTrouble::Slow))?;
            pause_below(5000, dice);
            trouble_disk(crew.dir(victim), None)?;
        }
        6 => {
            harm.full_disks += 1;
            trouble_disk(crew.dir(victim), Some(DiskTrouble::Full))?;
            pause_below(5000, dice);
            trouble_disk(crew.dir(victim), None)?;
            // The server may have shut down by itself. Restart it either way.
            let _ = crew.shut_down(victim);
            crew.restart(victim)?;
        }
        7 => {
            harm.replaced += 1;
            crew.wait_until_ready(HEALED_MAX, false)?;
            let lost = crew.node(victim).to_string();
            crew.kill(victim);
            game.insist_on(&["RAFT", "REMOVE", &lost])?;
            crew.replace(victim, count + harm.replaced)?;
            if dice.below(2) == 0 {
                // Kill the new server while it is receiving the snapshot.
                pause_below(200, dice);
                crew.kill(victim);
                crew.restart(victim)?;
            }
        }
        _ => {
            harm.cuts += 1;
            let is_one_way = dice.below(2) == 0;
            let networks = networks.ok_or("there are no networks")?;
            // Partition the victim from each other server with a probability of two thirds.
            for other in (0..count).filter(|it| *it != victim) {
                if dice.below(3) > 0 {
                    networks.cut(victim, other)?;
                    if !is_one_way {
                        networks.cut(other, victim)?;
                    }
                }
            }
            pause_below(5000, dice);
            networks.heal()?;
        }
    }
    let began = waiting::now();
    game.wait_for_leader()?;
    harm.healed_ms = harm.healed_ms.max(began.elapsed().as_millis() as u64);
    pause_below(1500, dice);
    Ok(())
}

fn pause_below(ms: u64, dice: &mut SeededDice) {
    waiting::pause(Duration::from_millis(dice.below(ms)));
}

type Histories = BTreeMap<KeyOfRound, Vec<ClientAction>>;

/// Reads the final value of each key of the rounds before `round`, and checks that each key's
/// history is linearizable.
fn check(dir: &Path, round: u64, game: &Game) -> Result<(), Complaint> {
    let histories = game.take_before(round);
    let keys: Vec<KeyOfRound> = histories.keys().copied().collect();
    let last = game.read_all(&keys)?;
    for ((key, mut history), last) in histories.into_iter().zip(last) {
        history.push(last);
        if !is_linear(&history) {
            let file = dir.join("history.json");
            let kept = match std::fs::write(&file, serde_json::to_vec_pretty(&history)?) {
                Ok(()) => format!("beach-crash cluster --history {}", file.display()),
                Err(error) => format!("it could not be saved: {error}"),
            };
            return Err(format!("what clients saw of {key} is not linearizable ({kept})").into());
        }
    }
    Ok(())
}

fn look_again(file: &Path, out: &mut Output) -> CliResult {
    let text = std::fs::read(file).map_err(CommandError::file("read", file))?;
    let history: Vec<ClientAction> = serde_json::from_slice(&text)
        .map_err(|error| CommandError::Usage(format!("{}: {error}", file.display())))?;
    let is_sound = is_linear(&history);
    for ClientAction { client, began, ended, action } in &history {
        let ended = ended.map_or_else(|| "?".to_owned(), |ended| ended.to_string());
        out.line(format_args!("{began:>14} {ended:>14}  client {client}: {action:?}"))?;
    }
    let verdict = if is_sound { "this is linearizable" } else { "this is not linearizable" };
    out.line(verdict)?;
    let status = if is_sound { Status::Done } else { Status::Violated };
    out.end(status, fields!(actions: history.len(), is_sound))
}
