//! Cluster membership: adding, promoting and removing servers, and changing their addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft::type_config::alias::LogIdOf;
use openraft::{ChangeMembers, Instant, RaftMetrics};
use tokio::time::{sleep, timeout};

use super::entry::{ClusterNode, Members, RaftTypes};
use super::raft_error::{change_error_text, unknown_outcome};
use super::shared::{ClusterEvent, NodeShared};
use super::state_machine::StoreSnapshot;
use super::transport::{ConnectionPurpose, PeerConnection, PeerRejection};

/// How often to check which learners have caught up.
const MAINTENANCE_INTERVAL: Duration = Duration::from_millis(200);

/// A server that is at most this many entries behind has caught up.
pub(super) const CAUGHT_UP: u64 = 100;

/// The reason why a removed server stops.
pub(crate) const REMOVED: &str = "this server was removed from the cluster; to add the machine again, join with a new store; to use this store alone, see: beach cluster recover --help";

/// The start of the error for an unknown node number.
pub(crate) const NO_SUCH_MEMBER: &str = "no server has the number";

/// How long to wait for a membership change.
const CHANGE_MAX: Duration = Duration::from_secs(10);

/// A change to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberChange {
    /// Make the server with this node number a voter now.
    Promote(u64),
    /// Remove the server with this node number.
    Remove(u64),
    /// Make the server with this node number the leader.
    Transfer(u64),
}

pub(super) type Metrics = RaftMetrics<RaftTypes>;

pub(super) fn index(at: Option<&LogIdOf<RaftTypes>>) -> u64 {
    at.map_or(0, |at| at.index)
}

/// Returns the time since a server last responded.
pub(super) fn since_last_contact(metrics: &Metrics, node: u64) -> Option<Duration> {
    metrics.heartbeat.as_ref()?.get(&node)?.as_ref().map(|contact| contact.elapsed())
}

/// Returns the last entry that a server has acknowledged to this leader.
pub(super) fn matched_index(metrics: &Metrics, node: u64) -> Option<u64> {
    Some(metrics.replication.as_ref()?.get(&node)?.as_ref()?.index)
}

pub(super) fn error_text(error: impl fmt::Display) -> String {
    error.to_string()
}

impl NodeShared {
    /// All members of the cluster.
    pub(super) fn members(&self) -> BTreeMap<u64, ClusterNode> {
        let metrics = self.metrics();
        let members = metrics.iter().flat_map(|it| it.membership_config.nodes());
        members.map(|(number, peer)| (*number, peer.clone())).collect()
    }

    /// Returns the committed membership that this server has applied.
    pub(super) fn applied_members(&self) -> io::Result<Members> {
        StoreSnapshot(self.db.snapshot()).members()
    }

    /// Adds a server to the cluster. The server may repeat the request if it missed the reply or
    /// its address has changed.
    pub(super) async fn add_member(
        &self,
        number: u64,
        peer: &ClusterNode,
    ) -> Result<(), PeerRejection> {
        let members = self.members();
        if let Some(known) = members.get(&number)
            && known.life == peer.life
            && known.address != peer.address
        {
            self.accept_new_address(number, known, peer).await?;
        }
        if self.term() == 0 {
            return Err(self.redirect_to_leader());
        }

        let former = self.applied_members().map_err(|_| PeerRejection::Elsewhere(None))?.former;
        let is_other = members.get(&number).is_some_and(|known| known.life != peer.life);
        if is_other || former.contains(&number) {
            return Err(PeerRejection::Refused(format!(
                "node number {number} belongs or belonged to another server: choose a number that was never used. If that server has lost its disk, remove it: {}",
                super::removal_command(number)
            )));
        }

        let nodes = BTreeMap::from([(number, peer.clone())]);
        let change = match members.get(&number) {
            Some(known) if known == peer => return Ok(()),
            Some(_) => ChangeMembers::SetNodes(nodes),
            None => ChangeMembers::AddNodes(nodes),
        };
        self.change_membership(change, /* retain */ true)
            .await
            .map_err(|_| self.redirect_to_leader())
    }

    /// Uses a member's new address before it is committed, because the commit or an election may need that
    /// member.
    async fn accept_new_address(
        &self,
        number: u64,
        known: &ClusterNode,
        announced: &ClusterNode,
    ) -> Result<(), PeerRejection> {
        if let Ok(Ok(_)) = self.connect_to(number, known, ConnectionPurpose::Raft).await {
            return Err(PeerRejection::Refused(format!(
                "node {number} is already running at {}: this store is a copy of that server's store",
                known.address
            )));
        }
        self.announced.lock().insert(number, announced.clone());
        Ok(())
    }

    /// Commits one membership change at a time. A change of voters takes two log entries, and Raft
    /// rejects the second if another change comes between them. With `retain`, a removed voter stays
    /// a learner.
    async fn change_membership(
        &self,
        change: ChangeMembers<u64, ClusterNode>,
        retain: bool,
    ) -> Result<(), String> {
        let raft = self.raft().map_err(error_text)?;
        let changed = timeout(self.transport.timing.scaled(CHANGE_MAX), async {
            let _only_change = self.membership_lock.lock().await;
            raft.change_membership(change, retain).await
        });
        let late = "the membership change timed out and may still take effect: a majority of the servers does not respond";
        changed.await.map_err(|_| unknown_outcome(late))?.map(drop).map_err(change_error_text)
    }

    /// Changes the membership, if this server is the leader.
    pub(super) async fn change(&self, change: MemberChange) -> Result<(), String> {
        let members = self.members();
        if self.leader().is_none() {
            return Err("there is no leader: a majority cannot be reached".to_owned());
        }
        let metrics = self.metrics().ok_or("Raft has not started yet on this server")?;
        let (MemberChange::Promote(node)
        | MemberChange::Remove(node)
        | MemberChange::Transfer(node)) = change;
        if !members.contains_key(&node) {
            return Err(format!("{NO_SUCH_MEMBER} {node}"));
        }

        let mut voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
        let one = BTreeSet::from([node]);
        let timing = self.transport.timing;
        let is_reachable = |member: u64| {
            member == metrics.id
                || since_last_contact(&metrics, member)
                    .is_some_and(|silence| silence < timing.reachable())
        };

        let (change, retain) = match change {
            MemberChange::Promote(_) if !is_reachable(node) => {
                return Err(format!("node {node} cannot be reached"));
            }
            MemberChange::Promote(_) => (ChangeMembers::AddVoterIds(one), true),
            MemberChange::Remove(_) if !voters.contains(&node) => {
                (ChangeMembers::RemoveNodes(one), true)
            }
            MemberChange::Remove(_) => {
                voters.remove(&node);
                if voters.is_empty() {
                    return Err("cannot remove the last voter of the cluster".to_owned());
                }
                let reachable = voters.iter().filter(|voter| is_reachable(**voter)).count();
                if reachable <= voters.len() / 2 {
                    return Err(format!(
                        "without that server, {reachable} of {} voters would be reachable, which is not a majority",
                        voters.len()
                    ));
                }
                (ChangeMembers::RemoveVoters(one), false)
            }
            MemberChange::Transfer(_) if !voters.contains(&node) => {
                return Err(format!("node {node} is not a voter yet"));
            }
            MemberChange::Transfer(_) => {
                return self.transfer_on_request(node, &members[&node]).await;
            }
        };
        self.change_membership(change, retain).await
    }

    /// Periodic maintenance: promotes learners that have caught up, and announces this server's
    /// address if it has changed.
    pub(super) async fn maintain_membership(self: Arc<Self>) {
        loop {
            sleep(MAINTENANCE_INTERVAL).await;
            let Some(metrics) = self.metrics().filter(|it| it.running_state.is_ok()) else {
                return;
            };
            let last = metrics.last_log_index.unwrap_or(0);
            if self.applied_members().is_ok_and(|it| it.former.contains(&self.me.node)) {
                (self.on_event)(ClusterEvent::Ended(REMOVED.to_owned()));
                return;
            }

            let own_node = self.changed_address();
            if self.term() > 0 {
                if let Some(own_node) = own_node {
                    let nodes = BTreeMap::from([(self.me.node, own_node)]);
                    let _ = self
                        .change_membership(ChangeMembers::SetNodes(nodes), /* retain */ true)
                        .await;
                }

                let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
                let mut others = metrics.replication.iter().flatten();
                let ready = others.find(|(node, matched)| {
                    let is_near = matched.is_some_and(|matched| matched.index + CAUGHT_UP >= last);
                    is_near && !voters.contains(node)
                });

                // Ignore errors from the membership changes below: the next round tries again.
                if metrics.membership_config.membership().get_joint_config().len() > 1 {
                    // An earlier change left a joint configuration, which needs a majority of both
                    // voter sets. An empty change completes it.
                    let nothing = ChangeMembers::AddVoterIds(BTreeSet::new());
                    let _ = self.change_membership(nothing, /* retain */ false).await;
                } else if let Some((node, _)) = ready {
                    let _ = self.change(MemberChange::Promote(*node)).await;
                }
            } else if let Some(own_node) = own_node {
                self.announce_address(own_node).await;
            }
        }
    }

    /// Prevents the entries from `index` on from being purged until the guard is dropped.
    pub(super) fn pin_log_from(&self, index: u64) -> LogPin<'_> {
        self.log_pins.lock().push(index);
        LogPin { node: self, index }
    }

    /// Returns this server's current address, if the membership has an outdated address for it.
    fn changed_address(&self) -> Option<ClusterNode> {
        let known = self.members().remove(&self.me.node)?;
        let own_node = ClusterNode { address: self.address.clone(), life: self.me.life };
        (known.address != own_node.address).then_some(own_node)
    }

    /// Sends this server's new address to the leader. The leader cannot reach this server, so this
    /// server asks each peer where the leader is.
    async fn announce_address(&self, own_node: ClusterNode) {
        let handshake =
            self.transport.handshake("", self.me.node, None, ConnectionPurpose::Join(own_node));
        let others = self.members().into_iter().filter(|(number, _)| *number != self.me.node);
        for (_, other) in others {
            let mut reply =
                PeerConnection::connect(&other.address, &self.transport, &handshake).await;
            if let Ok(Err(PeerRejection::Elsewhere(Some(leader)))) = &reply {
                reply = PeerConnection::connect(leader, &self.transport, &handshake).await;
            }
            match reply {
                Ok(Ok(_)) => return,
                Ok(Err(PeerRejection::Refused(why))) => {
                    (self.on_event)(ClusterEvent::Ended(why));
                    return;
                }
                _ => {}
            }
        }
    }
}

/// A guard that keeps Raft log entries for a server that is receiving a snapshot.
#[derive(Debug)]
pub(super) struct LogPin<'n> {
    node: &'n NodeShared,
    index: u64,
}

impl Drop for LogPin<'_> {
    fn drop(&mut self) {
        let mut pins = self.node.log_pins.lock();
        if let Some(position) = pins.iter().position(|it| *it == self.index) {
            pins.swap_remove(position);
        }
    }
}
