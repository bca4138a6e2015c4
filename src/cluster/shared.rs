//! State shared by the tasks of a node: its identity, the current leader, and connections to peers.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use openraft::{Raft, RaftMetrics};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::bootstrap::incoming_dir;
use super::clock::{ClusterClock, SystemClock};
use super::entry::{ClusterNode, NodeIdentity, RaftTypes};
use super::health::Observations;
use super::log::RaftLog;
use super::state_machine::{StateMachine, StoreSnapshot};
use super::transport::{ConnectionPurpose, PeerConnection, PeerRejection, PeerTransport};
use super::{blocking, io_error};
use crate::Db;

/// The running Raft instance.
pub(super) type RaftHandle = Raft<RaftTypes, StateMachine>;

/// An event that the cluster module reports to the server.
#[derive(Debug)]
pub(crate) enum ClusterEvent {
    /// The leader has changed: to another server, to this one, or to none.
    Leader,
    /// Raft has stopped for the given reason, and this server cannot continue.
    Ended(String),
    /// A peer has forwarded a client: its connection and its session state.
    Guest(OwnedFd, String),
}

/// The callback that receives cluster events. It may be called from any thread.
pub(crate) type ClusterEventSink = Box<dyn Fn(ClusterEvent) + Send + Sync>;

/// The parts from which a [`NodeShared`] is built.
pub(super) struct NodeParts<'a> {
    pub(super) me: NodeIdentity,
    /// The address at which the peers reach this server.
    pub(super) address: String,
    pub(super) db: Arc<Db>,
    /// The directory of `db`.
    pub(super) dir: &'a Path,
    pub(super) log: RaftLog,
    pub(super) transport: Arc<PeerTransport>,
    pub(super) system_clock: SystemClock,
    pub(super) on_event: ClusterEventSink,
}

/// The state that the tasks of a running node share.
pub(super) struct NodeShared {
    pub(super) me: NodeIdentity,
    pub(super) db: Arc<Db>,
    /// The directory in which an incoming snapshot is staged.
    pub(super) incoming_dir: PathBuf,
    /// The address at which the peers reach this server.
    pub(super) address: String,
    pub(super) transport: Arc<PeerTransport>,
    pub(super) log: RaftLog,
    /// The last logged problem with each peer, kept so that a repeated problem is logged only once.
    pub(super) last_problems: Mutex<BTreeMap<u64, String>>,
    /// The new addresses that peers have announced. The membership may not have them yet.
    pub(super) announced: Mutex<BTreeMap<u64, ClusterNode>>,
    pub(super) raft: OnceLock<RaftHandle>,
    /// The term in which this server is the leader and has applied all earlier committed entries; 0
    /// otherwise.
    pub(super) term: AtomicU64,
    pub(super) leader: watch::Sender<Option<(u64, ClusterNode)>>,
    /// The indexes from which the Raft log must be kept for other servers: see
    /// [`NodeShared::pin_log_from`].
    pub(super) log_pins: Mutex<Vec<u64>>,
    /// Held during a membership change: see [`NodeShared::change_membership`].
    pub(super) membership_lock: tokio::sync::Mutex<()>,
    pub(super) observations: Mutex<Observations>,
    pub(super) clock: ClusterClock,
    /// How many proposals have failed or timed out.
    pub(super) proposals_failed: AtomicU64,
    pub(super) on_event: ClusterEventSink,
}

impl fmt::Debug for NodeShared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeShared").field("me", &self.me).finish_non_exhaustive()
    }
}

impl NodeShared {
    /// Creates the state of a node whose Raft has not started yet.
    pub(super) fn new(parts: NodeParts<'_>) -> NodeShared {
        let NodeParts { me, address, db, dir, log, transport, system_clock, on_event } = parts;
        NodeShared {
            me,
            db,
            incoming_dir: incoming_dir(dir),
            address,
            observations: Mutex::new(Observations::new(transport.timing)),
            transport,
            log,
            last_problems: Mutex::default(),
            announced: Mutex::default(),
            raft: OnceLock::new(),
            term: AtomicU64::new(0),
            leader: watch::Sender::default(),
            log_pins: Mutex::default(),
            membership_lock: tokio::sync::Mutex::default(),
            clock: ClusterClock::new(system_clock),
            proposals_failed: AtomicU64::new(0),
            on_event,
        }
    }

    pub(super) fn metrics(&self) -> Option<RaftMetrics<RaftTypes>> {
        self.raft.get().map(|raft| raft.metrics().borrow_watched().clone())
    }

    pub(super) fn raft(&self) -> io::Result<&RaftHandle> {
        self.raft.get().ok_or_else(|| io_error("Raft has not started yet on this server"))
    }

    pub(super) fn term(&self) -> u64 {
        self.term.load(Ordering::Acquire)
    }

    pub(super) fn leader(&self) -> Option<(u64, ClusterNode)> {
        self.leader.borrow().clone()
    }

    pub(super) fn redirect_to_leader(&self) -> PeerRejection {
        let leader = self.leader().filter(|(number, _)| *number != self.me.node);
        PeerRejection::Elsewhere(leader.map(|(_, peer)| peer.address))
    }

    /// Connects to another server of the cluster.
    pub(super) async fn connect_to(
        &self,
        number: u64,
        peer: &ClusterNode,
        purpose: ConnectionPurpose,
    ) -> io::Result<Result<PeerConnection, PeerRejection>> {
        let to = Some((number, peer.life));
        let mut handshake = self.transport.handshake(&self.me.cluster, self.me.node, to, purpose);
        handshake.acknowledged = self.acknowledged_by(number);
        let connected = PeerConnection::connect(&peer.address, &self.transport, &handshake).await;

        let rejection = match &connected {
            Ok(Err(PeerRejection::Refused(why))) => Some(why.clone()),
            // The servers do not trust each other's certificates.
            Err(error) if error.kind() == ErrorKind::InvalidData => Some(error.to_string()),
            _ => None,
        };
        if let Some(why) = rejection
            && self.is_new_problem(number, &why)
        {
            tracing::warn!(%why, address = peer.address, "refused by another server");
        }
        Ok(connected?.map(|(connection, _)| connection))
    }

    /// Records a problem with a peer, and returns whether it differs from the previous problem.
    pub(super) fn is_new_problem(&self, number: u64, why: &str) -> bool {
        self.last_problems.lock().insert(number, why.to_owned()).is_none_or(|last| last != why)
    }

    /// Returns the index of the last committed entry that a peer has acknowledged. Uncommitted
    /// entries are excluded, because they may be replaced.
    fn acknowledged_by(&self, number: u64) -> u64 {
        let matched = || {
            let metrics = self.metrics()?;
            let matched = metrics.replication.as_ref()?.get(&number).copied()??;
            Some(matched.index.min(metrics.local_committed?.index))
        };
        matched().unwrap_or_default()
    }

    /// Stops this server if it has lost entries that it had acknowledged, and prevents it from
    /// starting again.
    pub(super) fn check_acknowledged(&self, acknowledged: u64) -> Result<(), String> {
        // A snapshot that was just installed may be reflected in the store but not yet in the Raft
        // log.
        let applied = self.log.applied().load(Ordering::Acquire);
        if self.log.last_index().max(applied) >= acknowledged {
            return Ok(());
        }
        let why = format!(
            "the server lacks writes that it had acknowledged, as if its directory was restored from a copy: remove server {} ({}) and let a new server join",
            self.me.node,
            super::removal_command(self.me.node)
        );
        // A creation time of 0 marks the log as unusable. If this write fails, the peers'
        // handshakes trigger the same check after a restart.
        let _ = blocking(|| self.log.set_dir_creation_time(0));
        (self.on_event)(ClusterEvent::Ended(why.clone()));
        Err(why)
    }

    /// Records a leader's request before Raft gets it. Stops this server if the leader's entries
    /// differ from entries that this server has already applied. openraft does not compare applied
    /// entries. It would continue after them, and the store would diverge permanently.
    pub(super) fn accept_append(
        &self,
        request: &AppendEntriesRequest<RaftTypes>,
    ) -> io::Result<()> {
        self.observations.lock().record_leader_contact();

        let Some(own) = StoreSnapshot(self.db.snapshot()).last_applied()? else { return Ok(()) };
        let own = own.id();
        let theirs = request.entries.iter().map(|entry| entry.log_id);
        let mut theirs = request.prev_log_id.into_iter().chain(theirs);
        let differs = theirs.any(|it| it.index <= own.index && it > own);
        // Ignore a request from a former leader, which may have entries that were never committed.
        let is_current = || Some(request.vote) >= self.log.last_vote();
        if !(differs && is_current()) {
            return Ok(());
        }

        let why = format!(
            "this server's store has writes that the other servers have lost, as if one of them was restored from a copy: save the data that you need from this store, remove server {} ({}) and let a new server join",
            self.me.node,
            super::removal_command(self.me.node)
        );
        (self.on_event)(ClusterEvent::Ended(why.clone()));
        Err(io::Error::other(why))
    }
}
