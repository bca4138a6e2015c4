//! Incoming connections from peers. After a handshake, a peer sends Raft RPCs or forwards a client.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::either::Either;

use super::io_error;
use super::messages::{AppendReply, PeerRequest, SnapshotReply, TransferReply, VoteReply};
use super::shared::{ClusterEvent, NodeShared};
use super::snapshot_receiver::SnapshotReceiver;
use super::transport::{
    ConnectionPurpose, ENFORCES_RIGHTS, Handshake, PeerConnection, PeerRejection, PeerStream,
};
use crate::sys::relay::relay_to_event_loop;

/// How long a new connection may take to send its handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long to wait when there are no file descriptors for another connection.
const RETRY: Duration = Duration::from_millis(100);

/// The minimum time between two log lines about rejected connections. A rejected server retries
/// many times a second.
const REJECTION_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The state that all incoming connections share.
#[derive(Debug, Default)]
struct Incoming {
    snapshots: SnapshotReceiver,
    rejections: Mutex<RejectionLog>,
}

impl Incoming {
    fn log_rejection(&self, why: &str, from: SocketAddr) {
        let suppressed = self.rejections.lock().record(Instant::now());
        if let Some(suppressed) = suppressed {
            tracing::warn!(%why, %from, suppressed, "rejected a connection from another server");
        }
    }
}

/// Limits the rate of log lines about rejected connections.
#[derive(Debug, Default)]
struct RejectionLog {
    last_logged: Option<Instant>,
    suppressed: u64,
}

impl RejectionLog {
    /// Counts a rejection. If it should be logged, returns the number of rejections that were
    /// suppressed since the previous line.
    fn record(&mut self, now: Instant) -> Option<u64> {
        if self.last_logged.is_some_and(|last| now < last + REJECTION_LOG_INTERVAL) {
            self.suppressed += 1;
            return None;
        }
        self.last_logged = Some(now);
        Some(std::mem::take(&mut self.suppressed))
    }
}

pub(super) async fn accept_peers(node: Arc<NodeShared>, listener: TcpListener) {
    let incoming = Arc::new(Incoming::default());
    loop {
        match listener.accept().await {
            Ok((stream, from)) => {
                tokio::spawn(serve_connection(
                    Arc::clone(&node),
                    Arc::clone(&incoming),
                    stream,
                    from,
                ));
            }
            Err(_) => sleep(RETRY).await,
        }
    }
}

/// Serves one incoming connection. An error closes only this connection, and the peer reconnects.
async fn serve_connection(
    node: Arc<NodeShared>,
    incoming: Arc<Incoming>,
    stream: TcpStream,
    from: SocketAddr,
) {
    let accepting = async {
        let mut connection = PeerConnection::accept(stream, &node.transport).await?;
        let (handshake, _) = connection.receive_handshake::<Handshake>().await?;
        Ok::<_, io::Error>((connection, handshake))
    };
    let limit = node.transport.timing.scaled(HANDSHAKE_TIMEOUT);
    let (mut connection, handshake) = match timeout(limit, accepting).await {
        Ok(Ok(accepted)) => accepted,
        // The peer's certificate or its first message is invalid.
        Ok(Err(why)) if why.kind() == ErrorKind::InvalidData => {
            incoming.log_rejection(&why.to_string(), from);
            return;
        }
        // The peer has disconnected or is silent, as with a load balancer's check of the port.
        _ => return,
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
    if let Some(PeerRejection::Refused(why)) = &rejection {
        incoming.log_rejection(why, from);
    }
    let answer = match rejection {
        Some(rejection) => Err(rejection),
        None => Ok(&node.me.cluster),
    };
    if connection.send(&answer, ENFORCES_RIGHTS).await.is_err() || answer.is_err() {
        return;
    }

    match handshake.errand {
        ConnectionPurpose::Join(_) => {}
        ConnectionPurpose::Raft => {
            let _ = serve_rpcs(&node, &incoming.snapshots, connection).await;
        }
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
    let secured = match stream {
        Either::Left(stream) => {
            (node.on_event)(ClusterEvent::Guest(stream.into_std()?.into(), session));
            return Ok(());
        }
        Either::Right(secured) => secured,
    };
    let (ours, theirs) = UnixStream::pair()?;
    (node.on_event)(ClusterEvent::Guest(theirs.into_std()?.into(), session));
    tokio::select! {
        () = relay_to_event_loop(secured, ours) => Ok(()),
        () = node.transport.partitioned() => Ok(()),
    }
}

/// Serves another server's requests until it disconnects.
async fn serve_rpcs(
    node: &NodeShared,
    snapshots: &SnapshotReceiver,
    mut connection: PeerConnection,
) -> io::Result<()> {
    loop {
        let (request, bytes) = connection.receive().await?;
        match request {
            PeerRequest::Append(message) => {
                let request = message.decode(&bytes)?;
                node.accept_append(&request)?;
                let answer = node.raft()?.append_entries(request).await;
                reply(&mut connection, answer.map(AppendReply::of)).await?;
            }
            PeerRequest::Vote(message) => {
                let answer = node.raft()?.vote(message.into_request(node.log.last_vote())).await;
                reply(&mut connection, answer.map(VoteReply::of)).await?;
            }
            PeerRequest::PreVote(message) => {
                let answer = node.raft()?.pre_vote(message.into_request(None)).await;
                reply(&mut connection, answer.map(VoteReply::of)).await?;
            }
            PeerRequest::Transfer(message) => {
                let answer = node.raft()?.handle_transfer_leader(message.into_request()).await;
                reply(&mut connection, answer.map(TransferReply::of)).await?;
            }
            PeerRequest::Snapshot(vote, message) => {
                let meta = message.into_meta()?;
                let (returned, answer) =
                    snapshots.receive(node, connection, vote.into(), meta).await?;
                connection = returned;
                reply(&mut connection, answer.map(SnapshotReply::of)).await?;
            }
            PeerRequest::Report => reply(&mut connection, node.report()).await?,
            PeerRequest::ReadIndex => reply(&mut connection, node.read_index().await).await?,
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
            Some((node, life)) if node != self.me.node || life != self.me.life => {
                Err(format!("the server at this address is not node {node}"))
            }
            _ => self.check_acknowledged(handshake.acknowledged),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_rejections_are_logged_once_per_interval_with_their_count() {
        let mut log = RejectionLog::default();
        let start = Instant::now();
        let logged = [0, 1, 9, 10, 11, 60].map(|it| log.record(start + Duration::from_secs(it)));
        assert_eq!(logged, [Some(0), None, None, Some(2), None, Some(1)]);
    }
}
