//! Proxies clients from a server that is not the leader: sends their requests to the leader, and
//! relays its replies.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream as StdStream;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncWriteExt, copy_bidirectional};
use tokio::net::UnixStream;
use tokio::time::{Instant, sleep};

use super::shared::NodeShared;
use super::transport::{ConnectionPurpose, PeerConnection, PeerRejection};

/// How long a client waits for a leader. A longer election timeout than the default extends it.
pub const LEADERLESS_MAX: Duration = Duration::from_secs(10);

/// How long a former leader may still send pending replies.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(200);

/// The error that a client gets if there is still no leader after [`LEADERLESS_MAX`].
pub const NO_LEADER_ERROR: &str =
    "CLUSTERDOWN there is no leader: a majority of the servers must be reachable";

/// A client to be forwarded to the leader.
#[derive(Debug)]
pub struct ForwardedClient {
    /// The client's connection.
    pub socket: OwnedFd,
    /// The client's session state, which is sent to the leader.
    pub introduction: String,
    /// Replies that have not been sent to the client yet.
    pub output: Vec<u8>,
    /// Requests that have not been answered yet.
    pub input: Vec<u8>,
}

/// Proxies a client to the leader until one side disconnects. If the leader disconnects, the client
/// has to reconnect.
pub(super) async fn forward_to_leader(node: Arc<NodeShared>, client: ForwardedClient) {
    let _ = proxy(&node, client).await;
}

async fn proxy(node: &NodeShared, client: ForwardedClient) -> io::Result<()> {
    // Wrap the socket as a Unix stream even if it is TCP: reads and writes work the same on every
    // kind of stream socket.
    let mut socket = UnixStream::from_std(StdStream::from(client.socket))?;
    socket.write_all(&client.output).await?;
    let (leader_id, connection) = match find_leader(node, &client.introduction).await {
        Ok(found) => found,
        Err(why) => return socket.write_all(format!("-{why}\r\n").as_bytes()).await,
    };
    let mut leader = connection.into_stream();
    leader.write_all(&client.input).await?;
    let mut leaders = node.leader.subscribe();
    // Disconnect when the leader changes. Otherwise the client would wait for a former leader that
    // hangs.
    let replaced = async {
        let _ = leaders.wait_for(|now| now.as_ref().is_none_or(|(now, _)| *now != leader_id)).await;
        sleep(node.transport.timing.scaled(DRAIN_TIMEOUT)).await;
    };
    // Without a majority, no other server replaces a leader that hangs.
    let silent = async {
        let outage = node.transport.timing.outage();
        loop {
            sleep(outage).await;
            if !node.observations.lock().has_leader_contact(outage) {
                break;
            }
        }
    };
    tokio::select! {
        copied = copy_bidirectional(&mut socket, &mut leader) => copied.map(drop),
        () = replaced => Ok(()),
        () = silent => Ok(()),
        () = node.transport.partitioned() => Ok(()),
    }
}

async fn find_leader(node: &NodeShared, session: &str) -> Result<(u64, PeerConnection), String> {
    let began = Instant::now();
    while began.elapsed() < node.transport.timing.scaled(LEADERLESS_MAX) {
        if let Some((number, peer)) = node.leader() {
            let purpose = ConnectionPurpose::Client(session.to_owned());
            match node.connect_to(number, &peer, purpose).await {
                Ok(Ok(connection)) => return Ok((number, connection)),
                Ok(Err(PeerRejection::Refused(why))) => return Err(format!("CLUSTERDOWN {why}")),
                _ => {}
            }
        }
        sleep(Duration::from_millis(20)).await;
    }
    Err(NO_LEADER_ERROR.to_owned())
}
