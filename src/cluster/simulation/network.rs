//! The simulated network, which delays and loses messages.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use tokio::time::{sleep, timeout};

use super::world::{SimNode, World, ms};
use crate::cluster::entry::{ClusterNode, RaftTypes};
use crate::cluster::health::{PeerReport, Prober};
use crate::cluster::io_error;
use crate::cluster::messages::{AppendReply, VoteMessage};
use crate::cluster::state_machine::StoreSnapshot;

/// How long a server waits for a reply from a peer whose disk has stalled.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// One incarnation of a server on the network.
#[derive(Clone)]
pub(super) struct SimNetwork {
    pub(super) world: Arc<World>,
    pub(super) number: u64,
    pub(super) incarnation: u64,
}

pub(super) struct SimPeer {
    network: SimNetwork,
    to: u64,
}

impl SimNetwork {
    pub(super) fn peer(&self, to: u64) -> SimPeer {
        SimPeer { network: self.clone(), to }
    }

    /// Simulates the delivery of a message. The message is lost if the link is broken or the sender
    /// has crashed. A small share of the other messages is lost at random.
    async fn deliver(&self, to: u64) -> io::Result<SimNode> {
        let SimNetwork { world, number, incarnation } = self;
        let delay = world.below(4);
        let is_lost = world.below(100) == 0;
        sleep(ms(delay)).await;

        let is_alive = world.node(*number).is_some_and(|node| node.incarnation == *incarnation);
        let is_broken = world.broken_links.lock().contains(&(*number, to));
        if is_alive
            && !is_broken
            && !is_lost
            && let Some(target) = world.node(to)
        {
            return Ok(target);
        }
        sleep(ms(100)).await;
        Err(io_error("the message was lost"))
    }
}

impl SimPeer {
    /// Sends the peer a request, and returns the reply if it gets through.
    async fn call<T, F: Future<Output = io::Result<T>>>(
        &self,
        request: impl FnOnce(SimNode) -> F,
    ) -> Result<T, Unreachable<RaftTypes>> {
        let exchange = async {
            let target = self.network.deliver(self.to).await?;
            let incarnation = target.incarnation;
            let answer = timeout(REPLY_TIMEOUT, request(target)).await?;
            let responder = SimNetwork { number: self.to, incarnation, ..self.network.clone() };
            responder.deliver(self.network.number).await?;
            answer
        };
        exchange.await.map_err(|error| Unreachable::new(&error))
    }
}

impl RaftNetworkFactory<RaftTypes> for SimNetwork {
    type Network = SimPeer;

    async fn new_client(&mut self, to: u64, _peer: &ClusterNode) -> SimPeer {
        self.peer(to)
    }
}

impl Prober for SimPeer {
    async fn probe(&mut self) -> io::Result<PeerReport> {
        self.call(async |node| node.shared.report()).await.map_err(io_error)
    }
}

impl RaftNetworkV2<RaftTypes> for SimPeer {
    type SnapshotData = StoreSnapshot;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<RaftTypes>,
        _: RPCOption,
    ) -> Result<AppendResult<RaftTypes>, RPCError<RaftTypes>> {
        let append = |node: SimNode| async move {
            node.shared.accept_append(&rpc)?;
            let answer = node.raft.append_entries(rpc.clone()).await.map_err(io_error)?;
            AppendReply::of(answer).into_result(&rpc)
        };
        Ok(self.call(append).await?)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<RaftTypes>,
        _: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RPCError<RaftTypes>> {
        let vote = |node: SimNode| async move {
            let request = VoteMessage::of(&rpc).into_request(node.shared.log.last_vote());
            node.raft.vote(request).await.map_err(io_error)
        };
        Ok(self.call(vote).await?)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<RaftTypes>,
        _: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RPCError<RaftTypes>> {
        let vote = |node: SimNode| async move {
            // As in `serve_rpcs`, a pre-vote never counts as a leadership transfer.
            let request = VoteMessage::of(&rpc).into_request(None);
            node.raft.pre_vote(request).await.map_err(io_error)
        };
        Ok(self.call(vote).await?)
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<RaftTypes>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<RaftTypes>, RPCError<RaftTypes>> {
        let transfer = |node: SimNode| async move {
            node.raft.handle_transfer_leader(rpc).await.map_err(io_error)
        };
        Ok(self.call(transfer).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<RaftTypes>,
        snapshot: SnapshotOf<RaftTypes, StoreSnapshot>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<RaftTypes>, StreamingError<RaftTypes>> {
        let install = |node: SimNode| async move {
            node.raft.install_full_snapshot(vote, snapshot).await.map_err(io_error)
        };
        Ok(self.call(install).await?)
    }
}
