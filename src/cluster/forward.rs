//! Proxies clients from a server that is not the leader: sends their requests to the leader, and
//! relays its replies.
//!
//! A former leader *hands back* its forwarded clients, so that their requests run on the next
//! leader. After its last reply, it sends a marker that the proxy has chosen, a line of JSON with
//! the client's session, and every byte of the requests that it has not run.

use std::future::pending;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream as StdStream;
use std::sync::Arc;
use std::time::Duration;

use memchr::memmem;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::{Instant, sleep, timeout};

use super::entry::{ClusterNode, from_json, to_json};
use super::io_error;
use super::shared::NodeShared;
use super::transport::{ConnectionPurpose, PeerConnection, PeerRejection};
use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;

/// How long a client waits for a leader. A longer election timeout than the default extends it.
pub(crate) const LEADERLESS_MAX: Duration = Duration::from_secs(10);

/// How long a former leader that has failed may still send pending replies.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(200);

/// How long a former leader may take to finish a client's request, send its reply and hand it back.
pub(super) const HANDBACK_MAX: Duration = Duration::from_secs(60);

/// The proxy reads up to this many bytes at a time.
const BUFFER_SIZE: usize = 8 << 10;

/// The error that a client gets if there is still no leader after [`LEADERLESS_MAX`].
pub(crate) const NO_LEADER_ERROR: &str =
    "CLUSTERDOWN there is no leader: a majority of the servers must be reachable";

/// A client to be forwarded to the leader.
#[derive(Debug)]
pub(crate) struct ForwardedClient {
    /// The client's connection.
    pub socket: OwnedFd,
    /// The client's session state, which is sent to the leader.
    pub introduction: String,
    /// Replies that have not been sent to the client yet.
    pub output: Vec<u8>,
    /// Requests that have not been answered yet.
    pub input: Vec<u8>,
}

/// The state that the proxy needs to move a forwarded client from one leader to the next.
#[derive(Debug)]
pub(crate) struct Handback {
    /// The text with which a leader ends its replies.
    pub(crate) marker: String,
    /// The number of requests at the start of the input that the client already has replies to.
    /// They are `MULTI` and the queued commands, whose replies take one line each.
    pub(crate) repeated: usize,
}

impl Handback {
    /// Returns a marker that no client can guess. It has no newline, so the end of a reply is never
    /// held back as the possible start of a marker.
    pub(crate) fn new_marker() -> String {
        let random = ThreadRuntime::default();
        format!("\0{:016x}{:016x}", random.random_u64(), random.random_u64())
    }
}

/// The line that follows the marker.
#[derive(Debug, Serialize, Deserialize)]
struct ReturnedSession {
    introduction: String,
    repeated: usize,
}

/// Wraps a socket as a Unix stream even if it is TCP: reads and writes work the same on every kind
/// of stream socket.
fn async_socket(socket: OwnedFd) -> io::Result<UnixStream> {
    UnixStream::from_std(StdStream::from(socket))
}

/// Returns a forwarded client to the server that has forwarded it.
pub(super) async fn hand_back(client: ForwardedClient, handback: Handback) -> io::Result<()> {
    let mut socket = async_socket(client.socket)?;
    let session =
        ReturnedSession { introduction: client.introduction, repeated: handback.repeated };
    let session = to_json(&session)?;
    for bytes in [&client.output, handback.marker.as_bytes(), &session, b"\n", &client.input] {
        socket.write_all(bytes).await?;
    }
    // More requests may be on their way, until the proxy has seen the marker.
    let (mut requests, mut echo) = socket.split();
    tokio::io::copy(&mut requests, &mut echo).await?;
    socket.shutdown().await
}

/// Proxies a client to the leader, and to each leader after it, until one side disconnects. If a
/// leader fails, the client has to reconnect.
pub(super) async fn forward_to_leader(
    node: Arc<NodeShared>,
    client: ForwardedClient,
    handback: Handback,
) -> io::Result<()> {
    let mut socket = async_socket(client.socket)?;
    socket.write_all(&client.output).await?;
    let mut relay = Relay { introduction: client.introduction, unsent: client.input, handback };
    loop {
        let (leader, connection) = match find_leader(&node, &relay.introduction).await {
            Ok(found) => found,
            Err(why) => return socket.write_all(format!("-{why}\r\n").as_bytes()).await,
        };
        let is_handed_back = tokio::select! {
            relayed = relay.run(&mut socket, connection.into_stream()) => relayed?,
            () = leader_lost(&node, leader) => false,
        };
        if !is_handed_back {
            return socket.shutdown().await;
        }
    }
}

/// Waits until a leader can no longer be expected to answer or to hand back its clients.
async fn leader_lost(node: &NodeShared, leader: u64) {
    let timing = node.transport.timing;
    let mut leaders = node.leader.subscribe();
    let leads =
        |now: &Option<(u64, ClusterNode)>| now.as_ref().is_some_and(|(now, _)| *now == leader);
    let still_works = || {
        let Some(metrics) = node.metrics() else { return false };
        let observations = node.observations.lock();
        !observations.is_silent(&metrics, leader) && !observations.is_stalled(leader)
    };
    let replaced = async {
        // The loop repeats if the same server is elected again.
        while leaders.wait_for(|now| !leads(now)).await.is_ok() {
            let began = Instant::now();
            while !leads(&node.leader()) {
                sleep(timing.scaled(DRAIN_TIMEOUT)).await;
                if !still_works() || began.elapsed() > HANDBACK_MAX {
                    return;
                }
            }
        }
    };

    // Without a majority, no other server replaces a leader that hangs.
    let silent = async {
        loop {
            sleep(timing.outage()).await;
            if node.working_leader() != Some(node.me.node)
                && !node.observations.lock().has_leader_contact(timing.outage())
            {
                break;
            }
        }
    };

    tokio::select! {
        () = replaced => {}
        () = silent => {}
        () = node.transport.partitioned() => {}
    }
}

async fn find_leader(node: &NodeShared, session: &str) -> Result<(u64, PeerConnection), String> {
    let began = Instant::now();
    while began.elapsed() < node.transport.timing.scaled(LEADERLESS_MAX) {
        let mut leaders = node.leader.subscribe();
        if let Some((number, peer)) = node.leader() {
            let purpose = ConnectionPurpose::Client(session.to_owned());
            match node.connect_to(number, &peer, purpose).await {
                Ok(Ok(connection)) => return Ok((number, connection)),
                Ok(Err(PeerRejection::Refused(why))) => return Err(format!("CLUSTERDOWN {why}")),
                _ => {}
            }
        }
        let _ = timeout(Duration::from_millis(20), leaders.changed()).await;
    }
    Err(NO_LEADER_ERROR.to_owned())
}

/// The state of a proxied client that outlasts its connection to one leader.
#[derive(Debug)]
struct Relay {
    introduction: String,
    /// Requests that the current leader has not received.
    unsent: Vec<u8>,
    handback: Handback,
}

impl Relay {
    /// Relays requests and replies until the leader disconnects. Returns whether it has handed the
    /// client back.
    async fn run(
        &mut self,
        client: impl AsyncRead + AsyncWrite,
        leader: impl AsyncRead + AsyncWrite,
    ) -> io::Result<bool> {
        let (mut from_client, mut to_client) = tokio::io::split(client);
        let (mut from_leader, mut to_leader) = tokio::io::split(leader);

        let mut sent = 0;
        let requests = async {
            let _ =
                relay_requests(&mut from_client, &mut to_leader, &mut self.unsent, &mut sent).await;
            // The leader may still have replies to send, so only their end ends the relay.
            let _ = to_leader.shutdown().await;
            pending().await
        };
        let rest = tokio::select! {
            rest = relay_replies(&mut from_leader, &mut to_client, &mut self.handback) => rest?,
            () = requests => None,
        };
        let Some(mut rest) = rest else { return Ok(false) };

        // The shutdown may flush TLS records, which the leader must be able to echo meanwhile.
        tokio::try_join!(to_leader.shutdown(), from_leader.read_to_end(&mut rest))?;
        let end =
            memchr::memchr(b'\n', &rest).ok_or_else(|| io_error("the session is truncated"))?;
        let session: ReturnedSession = from_json(&rest[..end])?;
        self.unsent = [&rest[end + 1..], &self.unsent[sent..]].concat();
        self.introduction = session.introduction;
        self.handback.repeated += session.repeated;
        Ok(true)
    }
}

/// Sends `buffer`, and then the client's further requests. If this future is dropped,
/// `buffer[*sent..]` is what the leader has not been sent.
async fn relay_requests(
    client: &mut (impl AsyncRead + Unpin),
    leader: &mut (impl AsyncWrite + Unpin),
    buffer: &mut Vec<u8>,
    sent: &mut usize,
) -> io::Result<()> {
    loop {
        while *sent < buffer.len() {
            match leader.write(&buffer[*sent..]).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                size => *sent += size,
            }
        }
        leader.flush().await?;

        buffer.clear();
        *sent = 0;
        buffer.shrink_to(BUFFER_SIZE);
        buffer.reserve(BUFFER_SIZE);
        if client.read_buf(buffer).await? == 0 {
            return Ok(());
        }
    }
}

/// Relays replies up to the marker, and returns the bytes that were read after it. Returns `None`
/// if the leader disconnects without a marker.
async fn relay_replies(
    leader: &mut (impl AsyncRead + Unpin),
    client: &mut (impl AsyncWrite + Unpin),
    Handback { marker, repeated }: &mut Handback,
) -> io::Result<Option<Vec<u8>>> {
    let marker = marker.as_bytes();
    let mut buffer = Vec::with_capacity(BUFFER_SIZE);
    let finder = memmem::Finder::new(marker);
    while leader.read_buf(&mut buffer).await? > 0 {
        // Hold back the end of the buffer if it may be the start of the marker.
        let found = finder.find(&buffer);
        let held_size = (0..marker.len()).rev().find(|size| buffer.ends_with(&marker[..*size]));
        let end = found.unwrap_or(buffer.len() - held_size.unwrap_or(0));

        // Skip the replies that the client has already received from an earlier leader.
        let mut replies = &buffer[..end];
        while *repeated > 0 && !replies.is_empty() {
            match memchr::memchr(b'\n', replies) {
                Some(line_end) => {
                    *repeated -= 1;
                    replies = &replies[line_end + 1..];
                }
                None => replies = &[],
            }
        }

        client.write_all(replies).await?;
        if found.is_some() {
            return Ok(Some(buffer.split_off(end + marker.len())));
        }
        buffer.drain(..end);
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;

    use super::*;

    const MARKER: &str = "\0marker";

    /// The leader answers the first request and hands back the others. Pipes of every small size
    /// split the marker, the dropped reply and the requests at every position.
    #[test]
    fn a_handback_loses_and_repeats_no_byte() {
        for pipe_size in 1..40 {
            let (mut client, mut proxy_front) = duplex(1024);
            let (proxy_back, mut leader) = duplex(pipe_size);
            let handback = Handback { marker: MARKER.to_owned(), repeated: 1 };
            let unsent = b"first;second;".to_vec();
            let mut relay = Relay { introduction: "old".to_owned(), unsent, handback };

            let lead = async {
                leader.read_exact(&mut [0; 6]).await?;
                let session = r#"{"introduction":"new","repeated":2}"#;
                let replies = format!("+OK\r\n$4\r\n\0mar\r\n{MARKER}{session}\n");
                leader.write_all(replies.as_bytes()).await?;
                let (mut requests, mut echo) = tokio::io::split(leader);
                tokio::io::copy(&mut requests, &mut echo).await?;
                echo.shutdown().await
            };
            let mut replies = Vec::new();
            let mut unread = Vec::new();
            let test = async {
                client.write_all(b"third;").await?;
                client.shutdown().await?;
                assert!(tokio::try_join!(relay.run(&mut proxy_front, proxy_back), lead)?.0);
                proxy_front.read_to_end(&mut unread).await?;
                proxy_front.shutdown().await?;
                client.read_to_end(&mut replies).await
            };
            tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(test).unwrap();

            assert_eq!(replies, b"$4\r\n\0mar\r\n", "{pipe_size}");
            assert_eq!([relay.unsent, unread].concat(), b"second;third;", "{pipe_size}");
            assert_eq!((relay.introduction.as_str(), relay.handback.repeated), ("new", 2));
        }
    }
}
