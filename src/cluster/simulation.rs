//! Simulates whole clusters in one thread, with all events and their timing determined by a seed.
//! Messages are delayed or lost, the power fails, disks stall, fill up and become corrupt, and clocks
//! jump or start wrong. Clients must still see one consistent store, and a fit majority must serve them.
//!
//! `SEEDS=5000 cargo test-full --lib cluster::simulation` runs 5,000 seeds, `SEED=17` a single one.

mod clients;
mod faults;
mod network;
pub(super) mod runtime;
pub(super) mod world;

use std::sync::Arc;
use std::time::Duration;

use openraft::{AsyncRuntime, ServerState};
use tokio::time::{sleep, timeout};

use super::Impairment;
use crate::lab::model::linearizability::{ClientAction, KeyAction, is_linearizable};
use crate::{Db, Key, Keyspace};
use clients::{Outcome, SERVICE_TIMEOUT, act, expect_service, next_moment, run_client};
use runtime::SimRuntime;
use world::{World, ms};

const CLIENTS: u64 = 4;

/// How long clients send requests.
const WORKLOAD_TIME: Duration = Duration::from_secs(12);
/// How long the servers may take to converge after the clients have stopped.
const CONVERGE_TIME: Duration = Duration::from_secs(5);

/// Returns all pairs of a store except the last applied log id.
fn content(db: &Db) -> Vec<(Vec<u8>, Vec<u8>)> {
    let own = Keyspace::SYSTEM.key("raft applied").stored().into_owned();
    let pairs = db.everything().map(|pair| pair.expect("a pair"));
    pairs.map(|(key, value)| (key, value.to_vec())).filter(|(key, _)| *key != own).collect()
}

/// Waits until one of the selected servers is the leader, and returns its number.
async fn wait_for_leader(world: &World, is_selected: impl Fn(u64) -> bool) -> u64 {
    expect_service(world, &is_selected).await;
    world.leader(is_selected).expect("a leader")
}

/// A re-elected leader has missed the entries that other leaders committed in between, so its reads
/// from the earlier term are stale.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn reads_from_an_earlier_term_are_not_confirmed() {
    SimRuntime::with_seed(1).block_on(async {
        let world = World::start(1, 3).await;
        let number = wait_for_leader(&world, |_| true).await;
        let first = world.node(number).unwrap();
        let term = first.shared.term();
        assert_eq!(first.shared.commit(term, None).await, Ok(None));

        for other in world.numbers().filter(|it| *it != number) {
            world.disconnect(number, other);
        }
        wait_for_leader(&world, |it| it != number).await;

        world.broken_links.lock().clear();
        while first.shared.term() <= term {
            sleep(ms(300)).await;
            let _ = first.raft.trigger().elect(false).await;
            sleep(ms(300)).await;
        }

        assert!(first.shared.commit(term, None).await.is_err());
        assert_eq!(first.shared.commit(first.shared.term(), None).await, Ok(None));
    });
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_connected_majority_elects_a_leader_in_a_partial_partition() {
    SimRuntime::with_seed(1).block_on(async {
        let world = World::start(1, 5).await;
        let leader = wait_for_leader(&world, |_| true).await;
        sleep(ms(1000)).await;
        faults::bridge_partition(&world, leader).await.unwrap();
    });
}

/// A higher term would depose the current leader as soon as the restarted server reaches it.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_restarted_leader_keeps_its_term_until_a_majority_would_vote_for_it() {
    SimRuntime::with_seed(1).block_on(async {
        let world = World::start(1, 3).await;
        let leader = wait_for_leader(&world, |_| true).await;
        let term = || world.node(leader).unwrap().shared.metrics().unwrap().current_term;
        sleep(ms(1000)).await;
        let before = term();

        let disk = world.crash(leader);
        for other in world.numbers().filter(|it| *it != leader) {
            world.disconnect(leader, other);
        }
        world.boot(leader, disk).await.unwrap();
        sleep(ms(3000)).await;
        assert_eq!(term(), before);
    });
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn an_unfit_leader_gives_way() {
    for impairment in Impairment::KNOWN {
        SimRuntime::with_seed(1).block_on(async {
            let world = World::start(1, 3).await;
            let leader = wait_for_leader(&world, |_| true).await;
            tokio::spawn(run_client(Arc::clone(&world), 0, Duration::MAX));
            faults::impair(&world, leader, impairment).await.unwrap();
            assert!(world.leader(|it| it != leader).is_some(), "{impairment:?}");
        });
    }
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn an_unfit_server_leads_if_no_server_is_fit() {
    SimRuntime::with_seed(1).block_on(async {
        let world = World::start(1, 3).await;
        let leader = wait_for_leader(&world, |_| true).await;
        for node in world.nodes.lock().values() {
            *node.fault.lock() = Some(Impairment::FullDisk);
        }
        sleep(ms(1000)).await;
        world.crash(leader);
        expect_service(&world, |_| true).await;
    });
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn wrong_clocks_at_a_start_expire_no_key_early() {
    for seed in 0..24 {
        SimRuntime::with_seed(seed).block_on(async {
            let world = World::start(seed, if seed % 4 == 3 { 5 } else { 3 }).await;
            expect_service(&world, |_| true).await;
            faults::restart_with_wrong_clocks(&world).await.unwrap();
        });
    }
}

/// Runs a workload under random faults, checks it, and returns a digest of the run.
async fn simulate(seed: u64, workload_time: Duration) -> String {
    let world = World::start(seed, if seed % 3 == 2 { 5 } else { 3 }).await;
    let clients =
        (0..CLIENTS).map(|it| tokio::spawn(run_client(Arc::clone(&world), it, workload_time)));
    let clients: Vec<_> = clients.collect();

    // A stalled disk is noticed only while there are writes.
    let writer = Arc::clone(&world);
    let writer = tokio::spawn(async move {
        loop {
            act(&writer, 1 + writer.below(writer.node_count), "filler", KeyAction::Write(Some(1)))
                .await;
            sleep(ms(20)).await;
        }
    });

    let injected = faults::inject_faults(&world, workload_time).await;
    injected.unwrap_or_else(|why| panic!("seed {seed}: {why}"));
    if seed.is_multiple_of(2) {
        let restarted = faults::restart_with_wrong_clocks(&world).await;
        restarted.unwrap_or_else(|why| panic!("seed {seed}: {why}"));
    }
    writer.abort();
    for task in clients {
        task.await.expect("it ends");
    }

    // From here on every read must return the latest value, and the servers must soon converge.
    expect_service(&world, |_| true).await;
    let histories = world.histories.lock().clone();
    for (key, mut history) in histories {
        let read = async {
            loop {
                let number = 1 + world.below(world.node_count);
                let began = next_moment();
                let outcome = act(&world, number, &key, KeyAction::Read(None)).await;
                if let Some(Outcome { is_acknowledged: true, action }) = outcome {
                    break ClientAction {
                        client: CLIENTS,
                        began,
                        ended: Some(next_moment()),
                        action,
                    };
                }
                sleep(ms(20)).await;
            }
        };
        let last = timeout(2 * SERVICE_TIMEOUT, read).await;
        history.push(last.unwrap_or_else(|_| panic!("no server leads, with {}", world.describe())));
        assert!(is_linearizable(&history), "seed {seed}: {key} has this history: {history:#?}");
    }

    sleep(CONVERGE_TIME).await;
    let nodes = std::mem::take(&mut *world.nodes.lock());
    let first = content(&nodes[&1].shared.db);
    for node in nodes.values() {
        assert_eq!(*node.end.lock(), None, "seed {seed}");
        assert!(content(&node.shared.db) == first, "seed {seed}: the stores differ");
    }
    format!("{:?} {} {first:?}", world.elapsed(), world.below(u64::MAX))
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn client_histories_are_linearizable_under_faults() {
    let number = |name: &str| std::env::var(name).ok().and_then(|it| it.parse::<u64>().ok());
    let first = number("FIRST_SEED").unwrap_or(0);
    let seeds = match number("SEED") {
        Some(seed) => seed..seed + 1,
        None => first..first + number("SEEDS").unwrap_or(24),
    };
    for seed in seeds {
        SimRuntime::with_seed(seed).block_on(simulate(seed, WORKLOAD_TIME));
    }
}

/// The new leader cannot write the first entry of its term, so it never becomes ready.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_leader_whose_disk_stalls_right_after_its_election_gives_way() {
    SimRuntime::with_seed(1).block_on(async {
        let world = World::start(1, 3).await;
        let first = wait_for_leader(&world, |_| true).await;
        sleep(ms(1000)).await;

        let number = first % 3 + 1;
        let next = world.node(number).unwrap();
        world.node(first).unwrap().raft.trigger().transfer_leader(number).await.unwrap();
        next.raft.wait(Some(ms(5000))).state(ServerState::Leader, "the transfer").await.unwrap();
        *next.fault.lock() = Some(Impairment::StalledDisk);
        assert_eq!(next.shared.term(), 0, "the leader was ready before its disk stalled");

        expect_service(&world, |it| it != number).await;
    });
}

/// The leader gets no replies, but its heartbeats still reach the only follower that can win an
/// election. The seeds vary that follower's random election timeout.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_follower_that_still_hears_its_leader_replaces_it_after_the_majority_is_lost() {
    for seed in 0..24 {
        SimRuntime::with_seed(seed).block_on(async {
            let world = World::start(seed, 3).await;
            let leader = wait_for_leader(&world, |_| true).await;
            sleep(ms(1000)).await;

            let listener = leader % 3 + 1;
            world.disconnect(leader, listener % 3 + 1);
            // Only the listener gets this entry, so it alone can win an election.
            expect_service(&world, |it| it == leader).await;
            world.broken_links.lock().insert((listener, leader));

            assert_eq!(wait_for_leader(&world, |it| it != leader).await, listener, "seed {seed}");
        });
    }
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_seed_repeats_its_run_exactly() {
    let run = || SimRuntime::with_seed(2).block_on(simulate(2, WORKLOAD_TIME));
    assert_eq!(run(), run());
}
