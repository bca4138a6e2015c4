//! Raft log entries and their encoding.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::sync::Arc;

use openraft::type_config::alias::{EntryOf, LogIdOf, StoredMembershipOf};
use openraft::vote::RaftLeaderIdExt;
use openraft::{EntryPayload, Membership, RaftTypeConfig};
use serde::{Deserialize, Serialize};

use super::io_error;
use crate::WriteBatch;
use crate::format::coding::{ByteReader, put_varint};

/// The async runtime of Raft's tasks. This crate's unit tests use a single-threaded simulator,
/// whose scheduling and clock are determined by a seed.
#[cfg(not(test))]
pub(super) type RaftRuntime = openraft_rt_tokio::TokioRuntime;
#[cfg(test)]
pub(super) type RaftRuntime = super::simulation::runtime::SimRuntime;

openraft::declare_raft_types!(
    /// The types openraft works with here.
    pub RaftTypes:
        D = Proposal,
        Node = ClusterNode,
        R = ProposalEnd,
        AsyncRuntime = RaftRuntime,
);

/// The version of an entry's encoding.
const ENTRY_VERSION: u8 = 1;

/// Where to find a server of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterNode {
    /// The address on which the server listens for its peers.
    pub address: String,
    /// A random incarnation id, chosen when the server's store was created. It prevents a server
    /// that has lost its disk from rejoining under its old identity.
    pub life: u64,
}

/// The identity of the server that owns a Raft log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeIdentity {
    /// The cluster's random id; empty until the server has joined.
    pub cluster: String,
    /// The server's node number in the cluster.
    pub node: u64,
    /// A random incarnation id, chosen when the Raft log was created: see [`ClusterNode::life`].
    pub life: u64,
}

/// A write to the store that a leader proposes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// Identifies the state that this proposal read: the index of the last proposal applied at that
    /// time, or 0 if there was none. If another proposal is applied after that index and before
    /// this proposal, this proposal is stale and no node applies it. `None` if the proposal does
    /// not depend on any read.
    pub after: Option<u64>,
    /// The writes to apply.
    #[serde(with = "batch_bytes")]
    pub batch: Arc<WriteBatch>,
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} operations", self.batch.len())
    }
}

/// The outcome of a committed proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProposalEnd {
    /// The proposal was applied to the store.
    Applied,
    /// Another proposal was applied first, so nothing was written.
    Overtaken,
}

mod batch_bytes {
    use serde::de::Error;

    use super::*;

    pub(super) fn serialize<S: serde::Serializer>(
        batch: &WriteBatch,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(batch.as_bytes())
    }

    pub(super) fn deserialize<'de, D: serde::Deserializer<'de>>(
        from: D,
    ) -> Result<Arc<WriteBatch>, D::Error> {
        let bytes = Vec::<u8>::deserialize(from)?;
        WriteBatch::from_bytes(&bytes).map(Arc::new).map_err(D::Error::custom)
    }
}

/// The stored form of a Raft log id.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct StoredLogId {
    pub(super) term: u64,
    pub(super) leader: u64,
    pub(super) index: u64,
}

impl StoredLogId {
    pub(super) fn of(id: &LogIdOf<RaftTypes>) -> StoredLogId {
        StoredLogId { term: id.leader_id.term, leader: id.leader_id.node_id, index: id.index }
    }

    pub(super) fn id(self) -> LogIdOf<RaftTypes> {
        let leader = <RaftTypes as RaftTypeConfig>::LeaderId::new_committed(self.term, self.leader);
        LogIdOf::<RaftTypes>::new(leader, self.index)
    }
}

/// The stored form of the cluster's membership.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Members {
    /// The log entry that set this membership.
    since: Option<StoredLogId>,
    /// The voters. During a change there are two sets, and a majority of each is needed.
    voters: Vec<BTreeSet<u64>>,
    /// All servers and their addresses.
    nodes: BTreeMap<u64, ClusterNode>,
    /// The node numbers of servers that have left. They are never reused.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) former: BTreeSet<u64>,
}

impl Members {
    /// Returns the membership of a cluster with one server.
    pub(super) fn alone(node: u64, peer: ClusterNode, since: StoredLogId) -> Self {
        let voters = vec![BTreeSet::from([node])];
        let nodes = BTreeMap::from([(node, peer)]);
        Members { since: Some(since), voters, nodes, ..Members::default() }
    }

    pub(super) fn of(
        since: Option<&LogIdOf<RaftTypes>>,
        all: &Membership<u64, ClusterNode>,
    ) -> Self {
        let nodes = all.nodes().map(|(node, peer)| (*node, peer.clone())).collect();
        let voters = all.get_joint_config().clone();
        Members { since: since.map(StoredLogId::of), voters, nodes, ..Members::default() }
    }

    /// Sets `former` to all servers that have left: those that had already left in the previous
    /// membership, `before`, and those that this membership removes.
    pub(super) fn with_former(mut self, before: Members) -> Self {
        self.former = before.former;
        self.former.extend(before.nodes.into_keys().filter(|it| !self.nodes.contains_key(it)));
        self
    }

    /// Whether a server is a voter. During a membership change it must be in both sets.
    pub(super) fn is_voter(&self, node: u64) -> bool {
        !self.voters.is_empty() && self.voters.iter().all(|set| set.contains(&node))
    }

    /// Whether no server other than `node` is a voter.
    pub(super) fn is_sole_voter(&self, node: u64) -> bool {
        self.voters.iter().all(|set| set.iter().all(|it| *it == node))
    }

    fn membership(self) -> io::Result<Membership<u64, ClusterNode>> {
        if self.voters.is_empty() && self.nodes.is_empty() {
            return Ok(Membership::default());
        }
        Membership::new(self.voters, self.nodes).map_err(io_error)
    }

    pub(super) fn stored_membership(self) -> io::Result<StoredMembershipOf<RaftTypes>> {
        let since = self.since.map(StoredLogId::id);
        Ok(StoredMembershipOf::<RaftTypes>::new(since, self.membership()?))
    }
}

pub(super) fn to_json(it: &impl Serialize) -> io::Result<Vec<u8>> {
    serde_json::to_vec(it).map_err(io_error)
}

pub(super) fn from_json<'b, T: Deserialize<'b>>(bytes: &'b [u8]) -> io::Result<T> {
    serde_json::from_slice(bytes).map_err(io_error)
}

/// Encodes an entry. The index is omitted, because it is stored as the entry's key.
pub(super) fn encode_entry(entry: &EntryOf<RaftTypes>) -> io::Result<Vec<u8>> {
    let StoredLogId { term, leader, .. } = StoredLogId::of(&entry.log_id);
    let mut bytes = vec![ENTRY_VERSION];
    put_varint(&mut bytes, term);
    put_varint(&mut bytes, leader);
    match &entry.payload {
        EntryPayload::Blank => bytes.push(0),
        EntryPayload::Normal(proposal) => {
            bytes.push(1);
            put_varint(&mut bytes, proposal.after.map_or(0, |after| after + 1));
            bytes.extend_from_slice(proposal.batch.as_bytes());
        }
        EntryPayload::Membership(all) => {
            bytes.push(2);
            bytes.extend(to_json(&Members::of(None, all))?);
        }
    }
    Ok(bytes)
}

/// Decodes the entry with this index.
pub(super) fn decode_entry(index: u64, bytes: &[u8]) -> io::Result<EntryOf<RaftTypes>> {
    let wrong = |what: &str| io_error(format!("entry {index} of the Raft log {what}"));
    let mut reader = ByteReader::new(bytes);
    match reader.u8() {
        Some(ENTRY_VERSION) => {}
        Some(other) => return Err(wrong(&format!("has unknown version {other}"))),
        None => return Err(wrong("is empty")),
    }
    let truncated = || wrong("is truncated");
    let term = reader.varint().ok_or_else(truncated)?;
    let leader = reader.varint().ok_or_else(truncated)?;
    let kind = reader.u8().ok_or_else(truncated)?;
    let log_id = StoredLogId { term, leader, index }.id();

    let payload = match kind {
        0 => EntryPayload::Blank,
        1 => {
            let after = reader.varint().ok_or_else(truncated)?.checked_sub(1);
            let batch = WriteBatch::from_bytes(&bytes[reader.position()..])
                .map_err(|why| wrong(&format!("has an invalid write batch: {why}")))?;
            EntryPayload::Normal(Proposal { after, batch: Arc::new(batch) })
        }
        2 => {
            let members: Members = from_json(&bytes[reader.position()..])?;
            EntryPayload::Membership(members.membership()?)
        }
        other => return Err(wrong(&format!("has unknown kind {other}"))),
    };
    Ok(openraft::Entry { log_id, payload })
}
