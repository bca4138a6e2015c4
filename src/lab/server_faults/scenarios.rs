//! Faults that last until the cluster has reacted to them: an outage of the majority, a server that
//! needs a snapshot, a write that commits late, and the replacement of a server.

use super::clients::ClientWorkload;
use super::reports::{expect_health, expect_outage, leader, status, wait_until};
use super::servers::{MachineFault, last_purged_index, set_fault};
use super::{ClusterTestError, RECOVERY_TIMEOUT, databases, sleep_random_ms};
use crate::lab::SeededRng;
use crate::server::local_cluster::{LocalCluster, ServerCondition};

/// The size of the values that are written to fill the Raft log.
const FILLER_SIZE: usize = 16 << 10;

/// Kills or isolates so many servers that the others have no majority, and checks the reports
/// during that outage. The cluster must have at least two servers.
pub(super) fn lose_majority(
    cluster: &LocalCluster,
    workload: &ClientWorkload,
    rng: &mut SeededRng,
) -> Result<(), ClusterTestError> {
    // The number of servers that form a majority is known only when all servers are voters.
    expect_health(cluster)?;
    cluster.wait_until_ready(RECOVERY_TIMEOUT, /* fully_applied */ false)?;

    let count = cluster.count();
    let first = rng.below(count);
    let all: Vec<u64> = (0..count).map(|it| (first + it) % count).collect();
    let (survivors, victims) = all.split_at(all.len() / 2);

    if rng.below(2) == 0 {
        for &victim in victims {
            cluster.kill(victim);
        }
        expect_outage(cluster, survivors)?;
        for &victim in victims {
            cluster.restart(victim)?;
        }
    } else {
        for &victim in victims {
            workload.send_to(victim, &["RAFT", "ISOLATE", "ON"]);
        }
        expect_outage(cluster, &all)?;
        for &victim in victims {
            workload.send_to(victim, &["RAFT", "ISOLATE", "OFF"]);
        }
    }
    Ok(())
}

/// Stalls the followers' disks until a new database has timed out. Its entry usually commits afterwards,
/// in the same term.
pub(super) fn commit_late(
    cluster: &LocalCluster,
    workload: &ClientWorkload,
) -> Result<(), ClusterTestError> {
    expect_health(cluster)?;

    // The leader proposes one entry at a time, so no other write may come first.
    let _paused = workload.pause();
    let leader = leader(cluster).unwrap_or(0);
    let followers = || (0..cluster.count()).filter(|number| *number != leader);
    for follower in followers() {
        set_fault(cluster.dir(follower), Some(MachineFault::StalledDisk))?;
    }
    if let Some(mut connection) = workload.connect_to(leader) {
        databases::create(&mut connection);
    }

    for follower in followers() {
        set_fault(cluster.dir(follower), None)?;
    }
    Ok(())
}

/// Keeps a server down until all other servers have purged the Raft log entries that it lacks. The
/// server can then catch up only with a snapshot. The cluster must have at least three servers.
pub(super) fn lag_behind_raft_log(
    cluster: &LocalCluster,
    workload: &ClientWorkload,
    rng: &mut SeededRng,
) -> Result<(), ClusterTestError> {
    expect_health(cluster)?;
    cluster.wait_until_ready(RECOVERY_TIMEOUT, /* fully_applied */ false)?;
    let victim = rng.below(cluster.count());
    let others = || (0..cluster.count()).filter(|it| *it != victim);
    cluster.kill(victim);

    // The victim cannot have any entry that the other servers append from now on.
    let mut last = None;
    wait_until("the status of the running servers", || {
        let all: Option<Vec<u64>> = others().map(|it| Some(status(cluster, it)?.last)).collect();
        last = all.and_then(|all| all.into_iter().max());
        last.is_some()
    })?;

    // The filler is random, because the limit applies to the compressed size of the Raft log.
    let filler: String = (0..FILLER_SIZE).map(|_| char::from(b'!' + rng.below(90) as u8)).collect();
    wait_until("the running servers to purge their Raft logs", || {
        // If a write fails, the next attempt repeats it.
        let _ = workload.retry_until_reply(&["SET", "filler", &filler]);
        others().all(|it| last_purged_index(cluster.dir(it)) > last)
    })?;
    Ok(cluster.restart(victim)?)
}

/// Removes a server, and replaces it with a new server that joins as node `node`. The old server is
/// dead, or it has lost its directory and must refuse to start, or it is running and must exit by
/// itself. The cluster must have at least three voters.
pub(super) fn replace_server(
    cluster: &LocalCluster,
    workload: &ClientWorkload,
    rng: &mut SeededRng,
    victim: u64,
    node: u64,
) -> Result<(), ClusterTestError> {
    let removed = cluster.node(victim);
    let fate = rng.below(4);
    if fate == 1 {
        cluster.kill(victim);
    }
    if fate >= 2 && cluster.serves_after_wipe(victim, /* joins */ fate == 3)? {
        return Err(format!("server {removed} has started with an empty directory").into());
    }
    workload.remove_member(removed)?;
    let has_exited = || cluster.condition(victim) == ServerCondition::Down;
    wait_until(&format!("server {removed} to exit after its removal"), has_exited)?;

    cluster.replace(victim, node)?;
    if rng.below(2) == 0 {
        // Kill the new server while it is receiving the snapshot.
        sleep_random_ms(200, rng);
        cluster.kill(victim);
        cluster.restart(victim)?;
    }
    Ok(())
}
