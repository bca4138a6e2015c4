//! Cluster membership: adding, promoting and removing servers, leadership transfer, and replication
//! progress.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::type_config::alias::LogIdOf;
use openraft::{ChangeMembers, Instant, RaftMetrics};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::entry::{ClusterNode, Members, RaftTypes};
use super::machine::StoreMoment;
use super::shared::{ClusterNews, NodeShared, RaftHandle};
use super::wire::{Dismissal, PeerErrand, Wire};

/// How often to check which servers have caught up, and how long the log is.
const UPKEEP: Duration = Duration::from_millis(200);

/// A server that is at most this many entries behind has caught up.
const CAUGHT_UP: u64 = 100;

/// A server that has responded within this time is considered reachable.
const THERE: Duration = Duration::from_secs(1);

/// How long to wait for a membership change.
const CHANGE_MAX: Duration = Duration::from_secs(10);

/// How long another server may take to become the leader.
const HANDOVER_MAX: Duration = Duration::from_millis(500);

/// The state of a cluster, as seen by one server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// The cluster's id.
    pub cluster: String,
    /// The server's own number.
    pub node: u64,
    /// The current Raft term.
    pub term: u64,
    /// The leader's number.
    pub leader: Option<u64>,
    /// The index of the last entry in the server's Raft log.
    pub last: u64,
    /// The index of the last committed entry.
    pub committed: u64,
    /// The index of the last applied entry.
    pub applied: u64,
    /// All servers.
    pub members: Vec<MemberStatus>,
    /// A node number that has never been used in this cluster.
    pub free_number: u64,
}

/// The state of one member of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// The member's node number.
    pub node: u64,
    /// The address on which the member listens for its peers.
    pub address: String,
    /// Whether the member is a voter in the committed membership. If not, it is a learner that is
    /// catching up.
    pub votes: bool,
    /// The index of the last entry known to be replicated to the member. Only the leader reports
    /// this and `silent_ms`.
    pub last: Option<u64>,
    /// Milliseconds since the member last responded.
    pub silent_ms: Option<u64>,
}

/// A change to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Make this server a voter now.
    Promote(u64),
    /// Remove this server.
    Remove(u64),
    /// Make this server the leader.
    Transfer(u64),
}

type Metrics = RaftMetrics<RaftTypes>;

fn index(at: Option<&LogIdOf<RaftTypes>>) -> u64 {
    at.map_or(0, |at| at.index)
}

/// Returns the time since a server last responded.
fn silence(metrics: &Metrics, node: u64) -> Option<Duration> {
    metrics.heartbeat.as_ref()?.get(&node)?.as_ref().map(|heard| heard.elapsed())
}

/// The best voter to hand leadership to, if one is reachable.
fn heir(metrics: &Metrics) -> Option<u64> {
    let others = metrics.membership_config.voter_ids().filter(|it| *it != metrics.id);
    let there = others.filter(|it| silence(metrics, *it).is_some_and(|silence| silence < THERE));
    let has = |node: &u64| metrics.replication.as_ref().and_then(|all| all.get(node).copied());
    there.max_by_key(|node| has(node).flatten())
}

fn said(error: impl fmt::Display) -> String {
    error.to_string()
}

impl NodeShared {
    /// All members of the cluster.
    pub(super) fn members(&self) -> BTreeMap<u64, ClusterNode> {
        let metrics = self.metrics();
        let members = metrics.iter().flat_map(|it| it.membership_config.nodes());
        members.map(|(number, place)| (*number, place.clone())).collect()
    }

    /// Returns the committed membership that this server has applied.
    fn settled_members(&self) -> io::Result<Members> {
        StoreMoment(self.db.snapshot()).members()
    }

    pub(super) fn status(&self) -> Option<ClusterStatus> {
        let metrics = self.metrics()?;
        // Use the applied membership, not the latest in the log: until a change is committed, the
        // previous voters may still be needed.
        let settled = self.settled_members().ok()?;
        let has = |node: &u64| metrics.replication.as_ref()?.get(node)?.as_ref();
        let silence = |node: u64| silence(&metrics, node).filter(|_| node != self.me.node);
        let is_gone = |it: &u64| silence(*it).is_some_and(|silence| silence >= THERE);
        let voters = || metrics.membership_config.voter_ids();
        // A leader that cannot reach a majority is not reported as leader, even if it has not
        // stepped down yet.
        let leads_alone = |leader: &u64| {
            *leader == self.me.node && 2 * voters().filter(is_gone).count() >= voters().count()
        };
        let numbers = metrics.membership_config.nodes().map(|(node, _)| node);
        let member = |(node, place): (&u64, &ClusterNode)| MemberStatus {
            node: *node,
            address: place.address.clone(),
            votes: settled.votes(*node),
            last: has(node).map(|has| has.index),
            silent_ms: silence(*node).map(|silence| silence.as_millis() as u64),
        };
        Some(ClusterStatus {
            cluster: self.me.cluster.clone(),
            node: self.me.node,
            term: metrics.current_term,
            leader: metrics.current_leader.filter(|leader| !leads_alone(leader)),
            last: metrics.last_log_index.unwrap_or(0),
            committed: index(metrics.local_committed.as_ref()),
            applied: index(metrics.last_applied.as_ref()),
            free_number: numbers.chain(&settled.former).max()? + 1,
            members: metrics.membership_config.nodes().map(member).collect(),
        })
    }

    /// Adds a server to the cluster. The server may repeat the request if it missed the reply or
    /// its address has changed.
    pub(super) async fn admit(&self, number: u64, place: &ClusterNode) -> Result<(), Dismissal> {
        if self.term() == 0 {
            return Err(self.elsewhere());
        }
        let raft = self.raft().map_err(|_| Dismissal::Elsewhere(None))?;
        let members = self.members();
        let former = self.settled_members().map_err(|_| Dismissal::Elsewhere(None))?.former;
        let is_other = members.get(&number).is_some_and(|known| known.life != place.life);
        if is_other || former.contains(&number) {
            return Err(Dismissal::Refused(format!(
                "number {number} belongs or belonged to another server: choose one that was never used. If that server has lost its disk, remove it: beach cluster remove {number}"
            )));
        }
        if let Some(known) = members.get(&number).filter(|known| known.address != place.address)
            && let Ok(Ok(_)) = self.call(number, known, PeerErrand::Raft).await
        {
            return Err(Dismissal::Refused(format!(
                "number {number} is running at {}: this store is a copy of that server's",
                known.address
            )));
        }
        let there = BTreeMap::from([(number, place.clone())]);
        let change = match members.get(&number) {
            Some(known) if known == place => return Ok(()),
            Some(_) => ChangeMembers::SetNodes(there),
            None => ChangeMembers::AddNodes(there),
        };
        let changed = raft.change_membership(change, true).await;
        changed.map(drop).map_err(|_| self.elsewhere())
    }

    /// Changes the membership, if this server is the leader.
    pub(super) async fn change(&self, change: MemberChange) -> Result<(), String> {
        let (raft, members) = (self.raft().map_err(said)?, self.members());
        if self.leader().is_none() {
            return Err("there is no leader: a majority cannot be reached".to_owned());
        }
        let metrics = self.metrics().ok_or("it is not ready")?;
        let (MemberChange::Promote(node)
        | MemberChange::Remove(node)
        | MemberChange::Transfer(node)) = change;
        if !members.contains_key(&node) {
            return Err(format!("no server has the number {node}"));
        }
        let mut voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
        let one = BTreeSet::from([node]);
        let is_there =
            |it: &&u64| **it == metrics.id || silence(&metrics, **it).is_some_and(|it| it < THERE);
        let changes = match change {
            MemberChange::Promote(_) if !is_there(&&node) => {
                return Err(format!("number {node} cannot be reached"));
            }
            MemberChange::Promote(_) => (ChangeMembers::AddVoterIds(one), true),
            MemberChange::Remove(_) if !voters.remove(&node) => {
                (ChangeMembers::RemoveNodes(one), true)
            }
            MemberChange::Remove(_) => {
                if voters.is_empty() {
                    return Err("it is the last server with a vote".to_owned());
                }
                let there = voters.iter().filter(is_there).count();
                if there <= voters.len() / 2 {
                    return Err(format!(
                        "without it {there} of {} servers could be reached, which is not a majority",
                        voters.len()
                    ));
                }
                (ChangeMembers::RemoveVoters(one), false)
            }
            MemberChange::Transfer(_) if !voters.contains(&node) => {
                return Err(format!("number {node} has no vote yet"));
            }
            MemberChange::Transfer(_) => return hand_over(raft, node).await,
        };
        let changed = timeout(CHANGE_MAX, raft.change_membership(changes.0, changes.1)).await;
        let late = "it is unknown whether it will be done: a majority does not answer";
        changed.map_err(|_| late)?.map(drop).map_err(said)
    }

    /// Transfers leadership, if this server is the leader and another voter is reachable.
    pub(super) async fn hand_over(&self) {
        let (Ok(raft), Some(metrics)) = (self.raft(), self.metrics()) else { return };
        if let Some(heir) = heir(&metrics).filter(|_| self.term() > 0) {
            // If the transfer fails, the other servers notice that this leader is gone.
            let _ = hand_over(raft, heir).await;
        }
    }

    /// Periodic maintenance: promotes learners that have caught up, trims the Raft log, and
    /// announces this server's address if it has changed.
    pub(super) async fn look_after(self: Arc<Self>, log_size: u64) {
        let Ok(raft) = self.raft() else { return };
        loop {
            sleep(UPKEEP).await;
            let Some(metrics) = self.metrics().filter(|it| it.running_state.is_ok()) else {
                return;
            };
            let last = metrics.last_log_index.unwrap_or(0);
            if self.settled_members().is_ok_and(|it| it.former.contains(&self.me.node)) {
                let why = "this server was removed from it; see: beach cluster recover --help";
                return (self.tell)(ClusterNews::Ended(why.to_owned()));
            }
            let place = self.place_to_tell();
            if self.term() > 0 {
                if let Some(place) = place {
                    let there = BTreeMap::from([(self.me.node, place)]);
                    let change = raft.change_membership(ChangeMembers::SetNodes(there), true);
                    let _ = timeout(CHANGE_MAX, change).await;
                }
                let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
                let mut others = metrics.replication.iter().flatten();
                let ready = others.find(|(node, has)| {
                    let is_near = has.is_some_and(|has| has.index + CAUGHT_UP >= last);
                    is_near && !voters.contains(node)
                });
                // If it fails, the next round tries again.
                if metrics.membership_config.membership().get_joint_config().len() > 1 {
                    // An earlier change was left unfinished: until it is done, a majority of both sets is needed.
                    let nothing = ChangeMembers::AddVoterIds(BTreeSet::new());
                    let _ = timeout(CHANGE_MAX, raft.change_membership(nothing, false)).await;
                } else if let Some((node, _)) = ready {
                    let _ = self.change(MemberChange::Promote(*node)).await;
                }
            } else if let Some(place) = place {
                self.tell_place(place).await;
            }
            let first = index(metrics.purged.as_ref()) + 1;
            let size = self.log.size_from(first).unwrap_or(0);
            if size > log_size {
                // A server that is receiving a snapshot needs the entries after it. Keep them, up
                // to a limit.
                let kept = self.kept_log().filter(|_| size < 4 * log_size).unwrap_or(u64::MAX);
                // Taking a snapshot syncs the store. Only entries that are durable in the store are
                // purged.
                let _ = raft.trigger().snapshot().await;
                let _ = raft.trigger().purge_log((first + (last - first) / 2).min(kept)).await;
            }
        }
    }

    /// Prevents the entries from `index` on from being purged until the guard is dropped.
    pub(super) fn keep_log_from(&self, index: u64) -> KeptLog<'_> {
        self.kept.lock().push(index);
        KeptLog { node: self, index }
    }

    /// Returns the index of the first entry that another server still needs.
    fn kept_log(&self) -> Option<u64> {
        self.kept.lock().iter().min().copied()
    }

    /// Returns this server's current address, if the membership has an outdated address for it.
    fn place_to_tell(&self) -> Option<ClusterNode> {
        let known = self.members().remove(&self.me.node)?;
        let place = ClusterNode { address: self.address.clone(), life: self.me.life };
        (known.address != place.address).then_some(place)
    }

    /// Sends this server's new address to the leader. The leader cannot reach this server, so this
    /// server asks each peer where the leader is.
    async fn tell_place(&self, place: ClusterNode) {
        let greeting = self.cable.greeting("", self.me.node, None, PeerErrand::Join(place));
        let others = self.members().into_iter().filter(|(number, _)| *number != self.me.node);
        for (_, other) in others {
            let mut told = Wire::connect(&other.address, &self.cable, &greeting).await;
            if let Ok(Err(Dismissal::Elsewhere(Some(leader)))) = &told {
                told = Wire::connect(leader, &self.cable, &greeting).await;
            }
            match told {
                Ok(Ok(_)) => return,
                Ok(Err(Dismissal::Refused(why))) => return (self.tell)(ClusterNews::Ended(why)),
                _ => {}
            }
        }
    }
}

/// A guard that keeps Raft log entries for a server that is receiving a snapshot.
#[derive(Debug)]
pub(super) struct KeptLog<'n> {
    node: &'n NodeShared,
    index: u64,
}

impl Drop for KeptLog<'_> {
    fn drop(&mut self) {
        let mut kept = self.node.kept.lock();
        if let Some(place) = kept.iter().position(|it| *it == self.index) {
            kept.swap_remove(place);
        }
    }
}

async fn hand_over(raft: &RaftHandle, heir: u64) -> Result<(), String> {
    raft.trigger().transfer_leader(heir).await.map_err(said)?;
    let mut changes = raft.server_metrics();
    let done = async {
        while changes.borrow_and_update().current_leader != Some(heir) {
            if changes.changed().await.is_err() {
                break;
            }
        }
    };
    timeout(HANDOVER_MAX, done).await.map_err(|_| format!("number {heir} has not taken over"))
}
