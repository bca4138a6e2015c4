//! Outgoing Raft RPCs: openraft's network implementation.

use std::future::Future;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, Fuse, Stream, StreamExt};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, timeout};

use super::entry::{ClusterNode, RaftTypes};
use super::health::{PeerReport, Prober};
use super::messages::{
    AppendMessage, AppendReply, PeerRequest, SnapshotMessage, SnapshotReply, TransferMessage,
    TransferReply, VoteMessage, VoteReply,
};
use super::shared::NodeShared;
use super::state_machine::StoreSnapshot;
use super::transport::{ConnectionPurpose, PeerConnection, PeerRejection};
use super::{blocking, io_error};
use crate::{StoredKey, WriteBatch};

/// The timeout for an append RPC with entries. It is long, so that entries are not sent again just because the
/// peer's disk is slow.
const APPEND_MAX: Duration = Duration::from_secs(10);

/// How long sending one chunk of a snapshot may take.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

/// How long the receiver may take to install a complete snapshot.
const INSTALL_MAX: Duration = Duration::from_secs(3600);

/// The approximate size in bytes of each message of a snapshot transfer.
const CHUNK_SIZE: usize = 1 << 20;
/// After each snapshot message, the sender pauses this many times as long as the message took, to
/// leave resources for clients.
const PAUSE: u32 = 2;

/// How long a new commit index is held back so that it can be sent with the next entries.
const COMMIT_DELAY_MAX: Duration = Duration::from_millis(10);

type AppendOutcome = Result<AppendResult<RaftTypes>, RPCError<RaftTypes>>;

/// Connects to the other servers.
#[derive(Clone, Debug)]
pub(super) struct Peers {
    pub(super) node: Arc<NodeShared>,
}

/// The RPC client for one peer.
#[derive(Debug)]
pub(super) struct PeerClient {
    node: Arc<NodeShared>,
    number: u64,
    peer: ClusterNode,
    connection: Option<PeerConnection>,
}

impl RaftNetworkFactory<RaftTypes> for Peers {
    type Network = PeerClient;

    async fn new_client(&mut self, number: u64, peer: &ClusterNode) -> PeerClient {
        PeerClient::new(&self.node, number, peer)
    }
}

impl PeerClient {
    pub(super) fn new(node: &Arc<NodeShared>, number: u64, peer: &ClusterNode) -> PeerClient {
        PeerClient { node: Arc::clone(node), number, peer: peer.clone(), connection: None }
    }

    /// Returns the peer's commit index, or `None` unless the peer confirms that it is the leader.
    pub(super) async fn read_index(mut self) -> Option<u64> {
        let limit = self.node.transport.timing.reachable();
        self.call(&PeerRequest::ReadIndex, &[], limit).await.ok()
    }

    async fn connect(&self) -> io::Result<PeerConnection> {
        // The peer's address may have changed since this client was created.
        let announced = self.node.announced.lock().get(&self.number).cloned();
        let listed = self.node.members().remove(&self.number);
        let peer = announced.as_ref().or(listed.as_ref()).unwrap_or(&self.peer);
        let connected = self.node.connect_to(self.number, peer, ConnectionPurpose::Raft).await;
        if announced.is_some() && !matches!(connected, Ok(Ok(_))) {
            // The peer may have moved back. Otherwise it announces the address again.
            self.node.announced.lock().remove(&self.number);
        }

        match connected? {
            Ok(connection) => Ok(connection),
            Err(PeerRejection::Refused(why)) => Err(io_error(why)),
            Err(PeerRejection::Elsewhere(_)) => Err(io_error("the peer is not ready")),
        }
    }

    async fn call<T: DeserializeOwned>(
        &mut self,
        request: &PeerRequest,
        bytes: &[u8],
        within: Duration,
    ) -> Result<T, RPCError<RaftTypes>> {
        // Take the connection, so that a request that is cancelled half-way leaves no partial reply
        // for the next request.
        let cached = self.connection.take();
        let was_connected = cached.is_some();
        let exchange = async {
            let mut connection = match cached {
                Some(connection) => connection,
                None => self.connect().await?,
            };
            connection.send(request, bytes).await?;
            let (reply, _) = connection.receive::<Result<T, String>>().await?;
            Ok::<_, io::Error>((connection, reply.map_err(io_error)?))
        };

        match timeout(within, exchange).await.unwrap_or_else(|late| Err(io_error(late))) {
            Ok((connection, reply)) => {
                self.connection = Some(connection);
                Ok(reply)
            }
            // The peer may have restarted and be listening again, so do not report it as
            // unreachable.
            Err(error) if was_connected => Err(NetworkError::new(&error).into()),
            Err(error) => Err(Unreachable::new(&error).into()),
        }
    }

    /// Sends a snapshot as the store's key-value pairs, in key order.
    async fn send_snapshot(
        &self,
        vote: VoteOf<RaftTypes>,
        snapshot: SnapshotOf<RaftTypes, StoreSnapshot>,
    ) -> io::Result<SnapshotResponse<RaftTypes>> {
        let mut connection = self.connect().await?;
        // Keep the log entries that follow the snapshot from being purged, because the other server
        // needs them next.
        let _kept = self.node.pin_log_from(snapshot.meta.last_log_id.map_or(0, |last| last.index));
        let request = PeerRequest::Snapshot(vote.into(), SnapshotMessage::of(&snapshot.meta));
        connection.send(&request, &[]).await?;

        let mut pairs = snapshot.snapshot.0.everything();
        loop {
            let began = Instant::now();
            let mut chunk = WriteBatch::new();
            blocking(|| {
                while chunk.size_bytes() < CHUNK_SIZE
                    && let Some(pair) = pairs.next()
                {
                    let (key, value) =
                        pair.inspect_err(|error| self.node.note_error(error)).map_err(io_error)?;
                    chunk.put_with(StoredKey::from_stored(key), &value, value.attributes());
                }
                chunk.check().map_err(io_error)
            })?;

            timeout(CHUNK_TIMEOUT, connection.send(&PeerRequest::Pairs, chunk.as_bytes()))
                .await??;
            if chunk.is_empty() {
                break;
            }

            // Pause to leave CPU and disk time for clients. The other server may even run on the
            // same machine.
            sleep(began.elapsed() * PAUSE).await;
        }

        let (reply, _) = timeout(INSTALL_MAX, connection.receive::<Result<_, String>>()).await??;
        reply.map(SnapshotReply::into_response).map_err(io_error)
    }
}

impl Prober for PeerClient {
    async fn probe(&mut self) -> io::Result<PeerReport> {
        if let Some(connection) = self.connection.take()
            && let Ok((connection, report)) = request_report(connection).await
        {
            self.connection = Some(connection);
            return Ok(report);
        }

        let (connection, report) = request_report(self.connect().await?).await?;
        self.connection = Some(connection);
        Ok(report)
    }
}

async fn request_report(
    mut connection: PeerConnection,
) -> io::Result<(PeerConnection, PeerReport)> {
    connection.send(&PeerRequest::Report, &[]).await?;
    let (report, _) = connection.receive::<Result<PeerReport, String>>().await?;
    Ok((connection, report.map_err(io_error)?))
}

/// Briefly holds back a request that only advances the commit index, so that it can be combined
/// with the next entries.
fn delay_commit_only_requests(
    requests: impl Stream<Item = AppendEntriesRequest<RaftTypes>> + Send + Unpin + 'static,
) -> BoxStream<'static, AppendEntriesRequest<RaftTypes>> {
    let next = async |mut requests: Fuse<_>| {
        let mut next: AppendEntriesRequest<RaftTypes> = requests.next().await?;
        while next.entries.is_empty()
            && let Ok(Some(later)) = timeout(COMMIT_DELAY_MAX, requests.next()).await
        {
            next = later;
        }
        Some((next, requests))
    };
    Box::pin(stream::unfold(requests.fuse(), next))
}

impl RaftNetworkV2<RaftTypes> for PeerClient {
    type SnapshotData = StoreSnapshot;

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, AppendOutcome>, RPCError<RaftTypes>>>
    where
        S: Stream<Item = AppendEntriesRequest<RaftTypes>> + Send + Unpin + 'static,
    {
        stream_append_sequential(self, delay_commit_only_requests(input), option)
    }

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<RaftTypes>,
        _option: RPCOption,
    ) -> AppendOutcome {
        let unreachable = |error: io::Error| Unreachable::new(&error);
        let (message, entries) = AppendMessage::encode(&rpc).map_err(unreachable)?;
        let timing = self.node.transport.timing;
        // Raft sends no further heartbeat until the previous one has returned.
        let limit = if entries.is_empty() { timing.reachable() } else { timing.scaled(APPEND_MAX) };
        let reply: AppendReply = self.call(&PeerRequest::Append(message), &entries, limit).await?;
        Ok(reply.into_result(&rpc).map_err(unreachable)?)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RPCError<RaftTypes>> {
        let request = PeerRequest::Vote(VoteMessage::of(&rpc));
        self.call(&request, &[], option.hard_ttl()).await.map(VoteReply::into_response)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RPCError<RaftTypes>> {
        let request = PeerRequest::PreVote(VoteMessage::of(&rpc));
        self.call(&request, &[], option.hard_ttl()).await.map(VoteReply::into_response)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<RaftTypes>,
        snapshot: SnapshotOf<RaftTypes, StoreSnapshot>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<RaftTypes>, StreamingError<RaftTypes>> {
        let cancel = pin!(cancel);
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = self.send_snapshot(vote, snapshot) => {
                if let Err(why) = &sent && self.node.is_new_problem(self.number, &why.to_string()) {
                    tracing::warn!(%why, node = self.number, "could not send a snapshot");
                }
                sent.map_err(|error| Unreachable::new(&error).into())
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<RaftTypes>, RPCError<RaftTypes>> {
        let request = PeerRequest::Transfer(TransferMessage::of(&request));
        self.call(&request, &[], option.hard_ttl()).await.map(TransferReply::into_response)
    }
}
