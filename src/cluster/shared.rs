//! What the parts of a node share: who it is, who leads, and how it calls the others.

use std::fmt;
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use openraft::{Raft, RaftMetrics};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::block_in_place;

use super::entry::{ClusterNode, NodeIdentity, RaftTypes};
use super::failed;
use super::log::RaftLog;
use super::machine::{StateMachine, StoreMoment};
use super::wire::{Cable, Dismissal, PeerErrand, Wire};
use crate::Db;

/// The running Raft instance.
pub(super) type RaftHandle = Raft<RaftTypes, StateMachine>;

/// What the cluster reports to its server.
#[derive(Debug)]
pub enum ClusterNews {
    /// The leader has changed: to another server, to this one, or to none.
    Leader,
    /// Raft has stopped, and why: this server cannot go on.
    Ended(String),
    /// A client passed on by another server, and what that server says about it.
    Guest(OwnedFd, String),
}

/// Reports it, from any thread.
pub type TellNews = Box<dyn Fn(ClusterNews) + Send + Sync>;

/// A running node, as its tasks see it.
pub(super) struct NodeShared {
    pub(super) me: NodeIdentity,
    pub(super) db: Arc<Db>,
    /// Where another server's store is received.
    pub(super) incoming_dir: PathBuf,
    /// Where it listens for other servers.
    pub(super) address: String,
    pub(super) cable: Arc<Cable>,
    pub(super) log: RaftLog,
    /// Why another server last refused this one, so that each reason is logged once.
    pub(super) refusal: Mutex<String>,
    pub(super) raft: OnceLock<RaftHandle>,
    /// The term in which it leads and has applied everything committed before; 0 otherwise.
    pub(super) term: AtomicU64,
    pub(super) leader: watch::Sender<Option<(u64, ClusterNode)>>,
    /// Where the log is kept from, for others: see [`NodeShared::keep_log_from`].
    pub(super) kept: Mutex<Vec<u64>>,
    pub(super) tell: TellNews,
}

impl fmt::Debug for NodeShared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeShared").field("me", &self.me).finish_non_exhaustive()
    }
}

impl NodeShared {
    pub(super) fn metrics(&self) -> Option<RaftMetrics<RaftTypes>> {
        self.raft.get().map(|raft| raft.metrics().borrow_watched().clone())
    }

    pub(super) fn raft(&self) -> io::Result<&RaftHandle> {
        self.raft.get().ok_or_else(|| failed("it is not ready"))
    }

    pub(super) fn term(&self) -> u64 {
        self.term.load(Ordering::Acquire)
    }

    pub(super) fn leader(&self) -> Option<(u64, ClusterNode)> {
        self.leader.borrow().clone()
    }

    pub(super) fn elsewhere(&self) -> Dismissal {
        let leader = self.leader().filter(|(number, _)| *number != self.me.node);
        Dismissal::Elsewhere(leader.map(|(_, place)| place.address))
    }

    /// Connects to another server of the cluster.
    pub(super) async fn call(
        &self,
        number: u64,
        place: &ClusterNode,
        errand: PeerErrand,
    ) -> io::Result<Result<Wire, Dismissal>> {
        let to = Some((number, place.life));
        let mut greeting = self.cable.greeting(&self.me.cluster, self.me.node, to, errand);
        greeting.acknowledged = self.acknowledged_by(number);
        let connected = Wire::connect(&place.address, &self.cable, &greeting).await;
        let refusal = match &connected {
            Ok(Err(Dismissal::Refused(why))) => Some(why.clone()),
            // They do not trust each other's certificates.
            Err(error) if error.kind() == ErrorKind::InvalidData => Some(error.to_string()),
            _ => None,
        };
        if let Some(why) = refusal
            && *self.refusal.lock() != why
        {
            tracing::warn!(%why, address = place.address, "refused by another server");
            *self.refusal.lock() = why;
        }
        Ok(connected?.map(|(wire, _)| wire))
    }

    /// The last entry that another server has acknowledged for good: uncommitted ones may be replaced.
    fn acknowledged_by(&self, number: u64) -> u64 {
        let has = || {
            let metrics = self.metrics()?;
            let has = metrics.replication.as_ref()?.get(&number).copied()??;
            Some(has.index.min(metrics.local_committed?.index))
        };
        has().unwrap_or_default()
    }

    /// Ends this server if it has lost entries that it had acknowledged, and keeps it from starting again.
    pub(super) fn check_memory(&self, acknowledged: u64) -> Result<(), String> {
        // Of a snapshot that was just installed, only the store may know yet.
        let applied = self.log.applied().load(Ordering::Acquire);
        if self.log.last_index().max(applied) >= acknowledged {
            return Ok(());
        }
        let why = format!(
            "it lacks writes that it had acknowledged, as if its directory was put back: remove server {} (beach cluster remove {}) and let a new one join",
            self.me.node, self.me.node
        );
        // If that cannot be noted, the others tell it again.
        let _ = block_in_place(|| self.log.set_birth(0));
        (self.tell)(ClusterNews::Ended(why.clone()));
        Err(why)
    }

    /// Ends this server if a leader has other entries where its store has applied some. openraft does not compare those: it would
    /// go on after them, with a store that differs from the others for good.
    pub(super) fn check_history(
        &self,
        request: &AppendEntriesRequest<RaftTypes>,
    ) -> io::Result<()> {
        let Some(own) = StoreMoment(self.db.snapshot()).last_applied()? else { return Ok(()) };
        let own = own.id();
        let theirs = request.entries.iter().map(|entry| entry.log_id);
        let mut theirs = request.prev_log_id.into_iter().chain(theirs);
        let differs = theirs.any(|it| it.index <= own.index && it > own);
        // A former leader may have entries that were never committed.
        let is_current = || Some(request.vote) >= self.log.last_vote();
        if !(differs && is_current()) {
            return Ok(());
        }
        let why = format!(
            "its store has writes that the others have lost, as if the directory of one of them was put back: save what is needed from it, remove server {} (beach cluster remove {}) and let a new one join",
            self.me.node, self.me.node
        );
        (self.tell)(ClusterNews::Ended(why.clone()));
        Err(io::Error::other(why))
    }
}
