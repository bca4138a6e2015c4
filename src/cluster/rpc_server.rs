//! Incoming connections from peers. After a handshake, a peer sends Raft RPCs or forwards a client.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use openraft::type_config::alias::{SnapshotMetaOf, SnapshotOf, VoteOf};
use serde::Serialize;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tokio_util::either::Either;

use super::entry::RaftTypes;
use super::io_error;
use super::shared::{ClusterEvent, NodeShared};
use super::state_machine::StoreSnapshot;
use super::transport::{
    ConnectionPurpose, Handshake, PeerConnection, PeerRejection, PeerRequest, PeerStream,
    read_entries,
};
use crate::backup::remove;
use crate::{Attributes, Clock, Options, StoredKey, WriteBatch};

/// How long a new connection may take to send its handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long to wait when there are no file descriptors for another connection.
const RETRY: Duration = Duration::from_millis(100);

pub(super) async fn accept_peers(node: Arc<NodeShared>, listener: TcpListener) {
    loop {
        match listener.accept().await {
            Ok((stream, from)) => {
                drop(tokio::spawn(serve_connection(Arc::clone(&node), stream, from)))
            }
            Err(_) => sleep(RETRY).await,
        }
    }
}

/// Serves one incoming connection. An error closes only this connection, and the peer reconnects.
async fn serve_connection(node: Arc<NodeShared>, stream: TcpStream, from: SocketAddr) {
    let accepting = async {
        let accepted = PeerConnection::accept(stream, &node.transport).await;
        let log_rejection = |why: &io::Error| tracing::warn!(%why, %from, "rejected a connection from another server");
        let mut connection = accepted.inspect_err(log_rejection)?;
        let (handshake, _) = connection.receive_handshake::<Handshake>().await?;
        Ok::<_, io::Error>((connection, handshake))
    };
    let Ok(Ok((mut connection, handshake))) = timeout(HANDSHAKE_TIMEOUT, accepting).await else {
        return;
    };
    let rejection = match node.check_handshake(&handshake) {
        Err(why) => Some(PeerRejection::Refused(why)),
        Ok(()) => match &handshake.errand {
            ConnectionPurpose::Join(peer) => node.add_member(handshake.from, peer).await.err(),
            ConnectionPurpose::Client(_) if node.term() == 0 => Some(node.redirect_to_leader()),
            ConnectionPurpose::Client(_) if !node.members().contains_key(&handshake.from) => {
                Some(PeerRejection::Refused("this server was removed from the cluster".to_owned()))
            }
            _ => None,
        },
    };
    let answer = rejection.map_or(Ok(&node.me.cluster), Err);
    if connection.send(&answer, &[]).await.is_err() || answer.is_err() {
        return;
    }
    match handshake.errand {
        ConnectionPurpose::Join(_) => {}
        ConnectionPurpose::Raft => drop(serve_rpcs(&node, connection).await),
        ConnectionPurpose::Client(session) => {
            // If this fails, the client sees its connection close.
            let _ = accept_forwarded_client(&node, connection.into_stream(), session).await;
        }
    }
}

/// Takes a client connection that a peer has forwarded, and passes it to the local server.
async fn accept_forwarded_client(
    node: &NodeShared,
    stream: PeerStream,
    session: String,
) -> io::Result<()> {
    let mut secured = match stream {
        Either::Left(stream) => {
            (node.on_event)(ClusterEvent::Guest(stream.into_std()?.into(), session));
            return Ok(());
        }
        Either::Right(secured) => secured,
    };
    let (mut ours, theirs) = UnixStream::pair()?;
    (node.on_event)(ClusterEvent::Guest(theirs.into_std()?.into(), session));
    tokio::select! {
        copied = copy_bidirectional(&mut secured, &mut ours) => copied.map(drop),
        () = node.transport.partitioned() => Ok(()),
    }
}

/// Serves another server's requests until it disconnects.
async fn serve_rpcs(node: &NodeShared, mut connection: PeerConnection) -> io::Result<()> {
    loop {
        let (request, bytes) = connection.receive().await?;
        match request {
            PeerRequest::Append(mut request) => {
                let index = request.prev_log_id.map_or(0, |before| before.index + 1);
                request.entries = read_entries(index, &bytes)?;
                node.check_history(&request)?;
                let answer = node.raft()?.append_entries(request).await;
                reply(&mut connection, answer).await?;
            }
            PeerRequest::Vote(request) => {
                reply(&mut connection, node.raft()?.vote(request).await).await?
            }
            PeerRequest::PreVote(request) => {
                reply(&mut connection, node.raft()?.pre_vote(request).await).await?
            }
            PeerRequest::Transfer(request) => {
                reply(&mut connection, node.raft()?.handle_transfer_leader(request).await).await?
            }
            PeerRequest::Snapshot(vote, meta) => {
                connection = receive_snapshot(node, connection, vote, meta).await?
            }
            PeerRequest::Pairs => {
                return Err(io_error("received snapshot data outside a snapshot transfer"));
            }
        }
    }
}

async fn reply<T: Serialize>(
    connection: &mut PeerConnection,
    answer: Result<T, impl std::fmt::Display>,
) -> io::Result<()> {
    connection.send(&answer.map_err(|error| error.to_string()), &[]).await
}

/// Receives and installs a snapshot. It is staged in a separate store, so that a partial transfer
/// changes nothing.
async fn receive_snapshot(
    node: &NodeShared,
    mut connection: PeerConnection,
    vote: VoteOf<RaftTypes>,
    meta: SnapshotMetaOf<RaftTypes>,
) -> io::Result<PeerConnection> {
    let dir = node.incoming_dir.clone();
    let staging_dir = dir.clone();
    let handle = Handle::current();
    let receive = move || {
        remove(&staging_dir).map_err(io_error)?;
        let options = Options::new().create(true).clock(Clock::Written);
        let options = options.permissions_of(staging_dir.parent().unwrap_or(&staging_dir));
        let db = options.open(&staging_dir).map_err(io_error)?;
        let mut incoming = db.ingest_writer().map_err(io_error)?.allow_system_keyspace();
        loop {
            let (request, bytes) = handle.block_on(connection.receive::<PeerRequest>())?;
            if !matches!(request, PeerRequest::Pairs) {
                return Err(io_error("received another request before the end of the snapshot"));
            }
            let pairs = WriteBatch::from_bytes(&bytes).map_err(io_error)?;
            if pairs.is_empty() {
                break;
            }
            for pair in pairs.ops() {
                let (attributes, value) = Attributes::of(pair.kind(), pair.value());
                let key = StoredKey::from_stored(pair.key());
                incoming.put_with(key, value, attributes).map_err(io_error)?;
            }
        }
        incoming.commit().map_err(io_error)?;
        Ok::<_, io::Error>((db, connection))
    };
    let (db, mut connection) = spawn_blocking(receive).await.map_err(io_error)??;
    let snapshot = SnapshotOf::<RaftTypes, _> { meta, snapshot: StoreSnapshot(db.snapshot()) };
    let answer = node.raft()?.install_full_snapshot(vote, snapshot).await;
    reply(&mut connection, answer).await?;
    let clear = move || {
        drop(db);
        remove(&dir)
    };
    spawn_blocking(clear).await.map_err(io_error)?.map_err(io_error)?;
    Ok(connection)
}

impl NodeShared {
    /// Validates the sender and the intended receiver of a handshake. The error is the reason for
    /// the rejection.
    fn check_handshake(&self, handshake: &Handshake) -> Result<(), String> {
        self.transport.check(handshake)?;
        let is_new = matches!(handshake.errand, ConnectionPurpose::Join(_));
        if !is_new && handshake.cluster != self.me.cluster {
            return Err("the two servers belong to different clusters".to_owned());
        }
        match handshake.to {
            Some(target) if target != (self.me.node, self.me.life) => {
                Err(format!("the server at this address is not node {}", target.0))
            }
            _ => self.check_acknowledged(handshake.acknowledged),
        }
    }
}
