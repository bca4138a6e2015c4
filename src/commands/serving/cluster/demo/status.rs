//! Polls the servers' status ten times a second, in rounds that are published as a whole.
//!
//! The logs grow between two polls. A round therefore ends with the leader, because a follower that
//! was polled later would seem to have entries that its leader has not appended yet.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::{ClusterDemo, SERVERS};
use crate::cli::{fields, waiting};
use crate::cluster::{ClusterStatus, RaftRole};
use crate::server::RespClient;
use crate::server::cluster_client::query_status;
use crate::server::local_cluster::{LocalCluster, ServerCondition};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The last known state of all servers.
#[derive(Debug, Default)]
pub(super) struct ClusterMonitor {
    servers: Mutex<[PolledState; SERVERS as usize]>,
}

#[derive(Clone, Debug, Default)]
struct PolledState {
    status: Option<ClusterStatus>,
    at: Option<Instant>,
    /// Whether the status is from the latest round. An older status cannot be compared with others.
    is_fresh: bool,
    is_isolated: bool,
}

impl ClusterMonitor {
    pub(super) fn set_isolated(&self, number: u64, is_isolated: bool) {
        self.servers.lock()[number as usize].is_isolated = is_isolated;
    }

    pub(super) fn state(&self, cluster: &LocalCluster) -> impl serde::Serialize + use<> {
        let servers = self.servers.lock().clone();
        let describe = |(number, polled): (u64, PolledState)| {
            let PolledState { status, at, is_fresh, is_isolated } = polled;
            let node = number + 1;
            let process = cluster.condition(number);
            let silent_ms = at.map(|at| at.elapsed().as_millis() as u64);
            fields!(node, process, is_cut: is_isolated, is_fresh, silent_ms, status)
        };
        (0..).zip(servers).map(describe).collect::<Vec<_>>()
    }

    /// Publishes a round. A server that did not reply keeps its previous status.
    fn publish(&self, round: Vec<Option<ClusterStatus>>) {
        let now = waiting::now();
        for (polled, status) in self.servers.lock().iter_mut().zip(round) {
            polled.is_fresh = status.is_some();
            if polled.is_fresh {
                polled.status = status;
                polled.at = Some(now);
            }
        }
    }
}

impl ClusterDemo {
    /// Polls all servers until the demo ends.
    pub(super) fn poll_servers(&self) {
        let mut callers: Vec<_> = (0..SERVERS).map(|_| None).collect();
        while !self.is_over() {
            let round = poll_round(|number| self.poll(number, &mut callers[number as usize]));
            self.monitor.publish(round);
            waiting::pause(POLL_INTERVAL);
        }
    }

    /// Asks a server for its status, and keeps the connection in `caller` as long as it works.
    pub(super) fn poll(
        &self,
        number: u64,
        caller: &mut Option<RespClient>,
    ) -> Option<ClusterStatus> {
        // A paused server would not answer.
        if self.cluster.condition(number) != ServerCondition::Up {
            *caller = None;
        }
        if caller.is_none() {
            *caller = self.connect(number);
        }

        let status = caller.as_mut().and_then(query_status);
        if status.is_none() {
            *caller = None;
        }
        status
    }
}

/// Polls every server, and then the leader again, which is known only from those replies.
fn poll_round(mut poll: impl FnMut(u64) -> Option<ClusterStatus>) -> Vec<Option<ClusterStatus>> {
    let mut round: Vec<_> = (0..SERVERS).map(&mut poll).collect();

    // A stale leader may still be running, so the highest term decides.
    let leaders = round.iter().flatten().filter_map(|status| {
        let node = if status.role == RaftRole::Leader { status.node } else { status.leader? };
        Some((status.term, node - 1))
    });
    if let Some((_, number)) = leaders.max() {
        round[number as usize] = poll(number);
    }
    round
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every log grows by one entry between two polls, so the server that is polled last has the
    /// longest log. Another server still acts as the leader of an earlier term.
    #[test]
    fn no_follower_is_ahead_of_its_leader() {
        for leader in 1..=SERVERS {
            let stale_leader = leader % SERVERS + 1;
            let mut last = 0;
            let round = poll_round(|number| {
                last += 1;
                let node = number + 1;
                let is_stale = node == stale_leader;
                let status = serde_json::json!({
                    "cluster": "demo", "node": node, "members": [], "free_number": 4,
                    "role": if node == leader || is_stale { "leader" } else { "follower" },
                    "term": if is_stale { 1 } else { 2 },
                    "leader": if is_stale { node } else { leader },
                    "last": last, "committed": last, "applied": last,
                    "is_cut_off": false, "leader_changes": 0, "proposals_failed": 0,
                    "election_timeout_ms": 1000, "log_bytes": 0, "shared_options": [],
                });
                Some(serde_json::from_value(status).expect("a status"))
            });

            let longest = round.iter().flatten().max_by_key(|status| status.last);
            assert_eq!(longest.map(|status| status.node), Some(leader));
        }
    }
}
