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
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use serde::de::DeserializeOwned;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep, timeout};

use super::entry::{ClusterNode, RaftTypes};
use super::failed;
use super::machine::StoreMoment;
use super::shared::NodeShared;
use super::wire::{Dismissal, PeerErrand, PeerRequest, Wire, write_entries};
use crate::{StoredKey, WriteBatch};

/// How long an append may take: a slow disk is no reason to send the entries again.
const APPEND_MAX: Duration = Duration::from_secs(10);

/// How long sending one chunk of a snapshot may take.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// How long the receiver may take to install a complete snapshot.
const INSTALL_MAX: Duration = Duration::from_secs(3600);

/// Bytes of a snapshot per message. After each message, the sender pauses `PAUSE` times as long as
/// the message took, to leave resources for clients.
const PIECE_SIZE: usize = 1 << 20;
const PAUSE: u32 = 2;

/// How long a new commit index is held back so that it can be sent with the next entries.
const NEWS_MAX: Duration = Duration::from_millis(10);

type AppendAnswer = Result<StreamAppendResult<RaftTypes>, RPCError<RaftTypes>>;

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
    place: ClusterNode,
    wire: Option<Wire>,
}

impl RaftNetworkFactory<RaftTypes> for Peers {
    type Network = PeerClient;

    async fn new_client(&mut self, number: u64, place: &ClusterNode) -> PeerClient {
        PeerClient { node: Arc::clone(&self.node), number, place: place.clone(), wire: None }
    }
}

impl PeerClient {
    async fn connect(&self) -> io::Result<Wire> {
        // The peer's address may have changed since this client was created.
        let place = self.node.members().remove(&self.number).unwrap_or_else(|| self.place.clone());
        match self.node.call(self.number, &place, PeerErrand::Raft).await? {
            Ok(wire) => Ok(wire),
            Err(Dismissal::Refused(why)) => Err(failed(why)),
            Err(Dismissal::Elsewhere(_)) => Err(failed("it is not ready")),
        }
    }

    async fn ask<T: DeserializeOwned>(
        &mut self,
        request: &PeerRequest,
        bytes: &[u8],
        within: Duration,
    ) -> Result<T, RPCError<RaftTypes>> {
        // Take the connection, so that a request that is cancelled half-way leaves no partial reply
        // for the next request.
        let known = self.wire.take();
        let was_connected = known.is_some();
        let asked = async {
            let mut wire = match known {
                Some(wire) => wire,
                None => self.connect().await?,
            };
            wire.say(request, bytes).await?;
            let (answer, _) = wire.hear::<Result<T, String>>().await?;
            Ok::<_, io::Error>((wire, answer.map_err(failed)?))
        };
        match timeout(within, asked).await.unwrap_or_else(|late| Err(failed(late))) {
            Ok((wire, answer)) => {
                self.wire = Some(wire);
                Ok(answer)
            }
            // The peer may have restarted and be listening again, so do not report it as
            // unreachable.
            Err(error) if was_connected => Err(NetworkError::new(&error).into()),
            Err(error) => Err(Unreachable::new(&error).into()),
        }
    }

    /// Sends a snapshot as the store's key-value pairs, in key order.
    async fn send_store(
        &self,
        vote: VoteOf<RaftTypes>,
        snapshot: SnapshotOf<RaftTypes, StoreMoment>,
    ) -> io::Result<SnapshotResponse<RaftTypes>> {
        let mut wire = self.connect().await?;
        // The other server will need the log after the snapshot.
        let _kept = self.node.keep_log_from(snapshot.meta.last_log_id.map_or(0, |last| last.index));
        wire.say(&PeerRequest::Snapshot(vote, snapshot.meta), &[]).await?;
        let mut pairs = snapshot.snapshot.0.everything();
        loop {
            let (began, mut piece) = (Instant::now(), WriteBatch::new());
            block_in_place(|| {
                while piece.size_bytes() < PIECE_SIZE
                    && let Some(pair) = pairs.next()
                {
                    let (key, value) = pair.map_err(failed)?;
                    piece.put_with(StoredKey::from_stored(key), &value, value.attributes());
                }
                piece.check().map_err(failed)
            })?;
            timeout(SILENCE_MAX, wire.say(&PeerRequest::Pairs, piece.as_bytes())).await??;
            if piece.is_empty() {
                break;
            }
            // Clients need CPU and disk too, and the other server may share them.
            sleep(began.elapsed() * PAUSE).await;
        }
        let (answer, _) = timeout(INSTALL_MAX, wire.hear::<Result<_, String>>()).await??;
        answer.map_err(failed)
    }
}

/// Briefly holds back a request that only advances the commit index, so that it can be combined
/// with the next entries.
fn without_bare_commits(
    requests: impl Stream<Item = AppendEntriesRequest<RaftTypes>> + Send + Unpin + 'static,
) -> BoxStream<'static, AppendEntriesRequest<RaftTypes>> {
    let next = async |mut requests: Fuse<_>| {
        let mut next: AppendEntriesRequest<RaftTypes> = requests.next().await?;
        while next.entries.is_empty()
            && let Ok(Some(later)) = timeout(NEWS_MAX, requests.next()).await
        {
            next = later;
        }
        Some((next, requests))
    };
    Box::pin(stream::unfold(requests.fuse(), next))
}

impl RaftNetworkV2<RaftTypes> for PeerClient {
    type SnapshotData = StoreMoment;

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, AppendAnswer>, RPCError<RaftTypes>>>
    where
        S: Stream<Item = AppendEntriesRequest<RaftTypes>> + Send + Unpin + 'static,
    {
        stream_append_sequential(self, without_bare_commits(input), option)
    }

    async fn append_entries(
        &mut self,
        mut rpc: AppendEntriesRequest<RaftTypes>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<RaftTypes>, RPCError<RaftTypes>> {
        let entries = write_entries(&std::mem::take(&mut rpc.entries));
        let entries = entries.map_err(|error| Unreachable::new(&error))?;
        self.ask(&PeerRequest::Append(rpc), &entries, APPEND_MAX).await
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RPCError<RaftTypes>> {
        self.ask(&PeerRequest::Vote(rpc), &[], option.hard_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RPCError<RaftTypes>> {
        self.ask(&PeerRequest::PreVote(rpc), &[], option.hard_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<RaftTypes>,
        snapshot: SnapshotOf<RaftTypes, StoreMoment>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<RaftTypes>, StreamingError<RaftTypes>> {
        let cancel = pin!(cancel);
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = self.send_store(vote, snapshot) => {
                sent.map_err(|error| Unreachable::new(&error).into())
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<RaftTypes>, RPCError<RaftTypes>> {
        self.ask(&PeerRequest::Transfer(request), &[], option.hard_ttl()).await
    }
}
