//! The protocol between servers. Each message over TCP is a length prefix and a line of JSON,
//! optionally followed by raw bytes. The connecting side first sends a handshake with its identity,
//! the intended receiver and the purpose of the connection.

use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};
use tokio_util::either::Either;

use super::entry::ClusterNode;
use super::io_error;
use super::timing::Timing;
use crate::VALUE_SIZE_MAX;
use crate::sys::sockets::keep_alive;

/// The protocol version. All servers of a cluster must use the same version.
const PROTOCOL: u32 = 1;

/// The maximum size of a message: the largest value, plus room for the data around it.
const MESSAGE_SIZE_MAX: u32 = (VALUE_SIZE_MAX + (64 << 20)) as u32;

/// The maximum size of a handshake, and of the reply to it.
const HANDSHAKE_SIZE_MAX: u32 = 64 << 10;

/// How long connecting may take, including the reply to the handshake.
const CONNECT_MAX: Duration = Duration::from_secs(2);

/// The first message on a connection.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Handshake {
    protocol: u32,
    /// Whether the sender's clients need a password.
    asks_who: bool,
    /// Empty if the sender has not joined a cluster yet.
    pub(super) cluster: String,
    pub(super) from: u64,
    /// The node number and incarnation id of the intended receiver, or `None` if any server will
    /// do.
    pub(super) to: Option<(u64, u64)>,
    /// The index of the last entry that the receiver has acknowledged to the sender.
    pub(super) acknowledged: u64,
    pub(super) errand: ConnectionPurpose,
}

/// The bytes after the answer to a handshake. They promise that the server, as a leader, enforces the
/// rights in the session of a forwarded client.
pub(super) const ENFORCES_RIGHTS: &[u8] = b"rights";

/// The reason for refusing a peer that does not send [`ENFORCES_RIGHTS`].
const TOO_OLD: &str = "the other server runs a build of beach that is too old to share a cluster with this one; see the upgrade steps in CHANGELOG.md";

/// The purpose of a connection.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ConnectionPurpose {
    /// [`PeerRequest`](super::messages::PeerRequest)s follow.
    Raft,
    /// The sender wants to join the cluster. The reply is the cluster's id.
    Join(ClusterNode),
    /// A forwarded client's bytes follow. The string is the client's session state.
    Client(String),
}

/// The reason why a peer's connection is rejected.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum PeerRejection {
    /// Retrying is pointless.
    Refused(String),
    /// Retry later or at the leader, whose address is given if known.
    Elsewhere(Option<String>),
}

/// Mutual TLS between the servers. The keys can be renewed at any time.
#[derive(Clone)]
pub struct PeerTls(Arc<ArcSwap<PeerKeys>>);

/// The TLS configuration in use: this server's certificate and the certificates that it trusts.
pub struct PeerKeys {
    /// For incoming connections.
    pub acceptor: TlsAcceptor,
    /// For outgoing connections.
    pub connector: TlsConnector,
}

impl PeerTls {
    /// Creates the TLS settings with their initial keys.
    #[must_use]
    pub fn new(keys: PeerKeys) -> PeerTls {
        PeerTls(Arc::new(ArcSwap::from_pointee(keys)))
    }

    /// Replaces the keys. Only new connections are affected.
    pub fn renew(&self, keys: PeerKeys) {
        self.0.store(Arc::new(keys));
    }
}

impl fmt::Debug for PeerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerTls").finish_non_exhaustive()
    }
}

/// The settings shared by all of a server's peer connections.
#[derive(Debug)]
pub(super) struct PeerTransport {
    tls: Option<PeerTls>,
    requires_auth: bool,
    pub(super) timing: Timing,
    /// Simulates a network partition: while this is true, traffic stops without an error.
    pub(super) is_partitioned: watch::Sender<bool>,
}

impl PeerTransport {
    pub(super) fn new(tls: Option<PeerTls>, requires_auth: bool, timing: Timing) -> PeerTransport {
        PeerTransport { tls, requires_auth, timing, is_partitioned: watch::Sender::new(false) }
    }

    /// Builds this server's handshake.
    pub(super) fn handshake(
        &self,
        cluster: &str,
        from: u64,
        to: Option<(u64, u64)>,
        purpose: ConnectionPurpose,
    ) -> Handshake {
        Handshake {
            protocol: PROTOCOL,
            asks_who: self.requires_auth,
            cluster: cluster.to_owned(),
            from,
            to,
            acknowledged: 0,
            errand: purpose,
        }
    }

    /// Checks that the sender is compatible with this server. The error is the reason why it is
    /// not.
    pub(super) fn check(&self, handshake: &Handshake) -> Result<(), String> {
        let why = if handshake.protocol != PROTOCOL {
            "the servers run different versions of beach: all servers need the same version"
        } else if !handshake.asks_who && self.requires_auth {
            "the connecting server requires no password from clients, but the other does: all servers need the same users"
        } else if handshake.asks_who && !self.requires_auth {
            "the connecting server requires a password from clients, but the other does not: all servers need the same users"
        } else {
            return Ok(());
        };
        Err(why.to_owned())
    }

    async fn wait_for_partition_state(&self, is_partitioned: bool) {
        // The watch channel's sender lives as long as `self`, so this cannot fail.
        let _ = self.is_partitioned.subscribe().wait_for(|it| *it == is_partitioned).await;
    }

    /// Waits until a simulated partition starts.
    pub(super) async fn partitioned(&self) {
        self.wait_for_partition_state(true).await;
    }
}

/// Returns the name for which the certificate of the server at `address` must be valid.
pub(crate) fn server_name(address: &str) -> io::Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_matches(['[', ']']).to_owned().try_into().map_err(io_error)
}

/// The idle time after which TCP keepalive probes start.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(300);

/// A stream between two servers: plain TCP if they are on the same machine, and TLS otherwise.
pub(super) type PeerStream = Either<TcpStream, Box<TlsStream<TcpStream>>>;

/// A connection between two servers.
#[derive(Debug)]
pub(super) struct PeerConnection {
    stream: BufReader<PeerStream>,
    transport: Arc<PeerTransport>,
}

impl PeerConnection {
    fn new(stream: PeerStream, transport: &Arc<PeerTransport>) -> PeerConnection {
        let transport = Arc::clone(transport);
        PeerConnection { stream: BufReader::new(stream), transport }
    }

    /// Accepts a connection.
    pub(super) async fn accept(
        stream: TcpStream,
        transport: &Arc<PeerTransport>,
    ) -> io::Result<PeerConnection> {
        // Disable Nagle's algorithm. If that fails, small messages are only delayed.
        let _ = stream.set_nodelay(true);
        keep_alive(&stream, KEEPALIVE_IDLE);
        let stream = match &transport.tls {
            None => Either::Left(stream),
            Some(tls) => {
                let accepted = tls.0.load().acceptor.accept(stream);
                Either::Right(Box::new(accepted.await?.into()))
            }
        };
        Ok(PeerConnection::new(stream, transport))
    }

    /// Connects to a peer, sends the handshake, and returns the connection with the peer's cluster
    /// id.
    ///
    /// # Errors
    /// An I/O error when the peer cannot be reached; a [`PeerRejection`] when it rejects the
    /// handshake.
    pub(super) async fn connect(
        address: &str,
        transport: &Arc<PeerTransport>,
        handshake: &Handshake,
    ) -> io::Result<Result<(PeerConnection, String), PeerRejection>> {
        let connect = async {
            let stream = TcpStream::connect(address).await?;
            let _ = stream.set_nodelay(true);
            keep_alive(&stream, KEEPALIVE_IDLE);
            let stream = match &transport.tls {
                None => Either::Left(stream),
                Some(tls) => {
                    let name = server_name(address)?;
                    let connected = tls.0.load().connector.connect(name, stream);
                    Either::Right(Box::new(connected.await?.into()))
                }
            };

            let mut connection = PeerConnection::new(stream, transport);
            connection.send(handshake, &[]).await?;
            let (answer, bytes) =
                connection.receive_handshake::<Result<String, PeerRejection>>().await?;
            if !bytes.starts_with(ENFORCES_RIGHTS) {
                return Ok(Err(PeerRejection::Refused(TOO_OLD.to_owned())));
            }
            Ok(answer.map(|cluster| (connection, cluster)))
        };

        // The timeout is needed because the kernel accepts connections even for a stopped process.
        let limit = transport.timing.scaled(CONNECT_MAX);
        timeout(limit, connect).await.unwrap_or_else(|late| Err(io_error(late)))
    }

    /// Sends a message, with bytes after it.
    pub(super) async fn send(&mut self, message: &impl Serialize, bytes: &[u8]) -> io::Result<()> {
        let mut frame = vec![0; 4];
        serde_json::to_writer(&mut frame, message)?;
        frame.push(b'\n');
        frame.extend_from_slice(bytes);
        let size = u32::try_from(frame.len() - 4).map_err(io_error)?;
        frame[..4].copy_from_slice(&size.to_le_bytes());
        self.transport.wait_for_partition_state(false).await;
        self.stream.get_mut().write_all(&frame).await?;
        self.stream.get_mut().flush().await
    }

    /// Receives the next message, and the bytes after it.
    pub(super) async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<(T, Vec<u8>)> {
        let frame = read_frame(&mut self.stream, MESSAGE_SIZE_MAX).await?;
        self.deliver(frame).await
    }

    /// Receives a connection's first message, with a small size limit.
    ///
    /// This bypasses the read buffer, whose contents `into_stream` would lose. A leader that hands a
    /// client back at once sends its marker right behind its answer to the handshake.
    pub(super) async fn receive_handshake<T: DeserializeOwned>(
        &mut self,
    ) -> io::Result<(T, Vec<u8>)> {
        let frame = read_frame(self.stream.get_mut(), HANDSHAKE_SIZE_MAX).await?;
        self.deliver(frame).await
    }

    /// Decodes a frame, as soon as no simulated partition holds it back.
    async fn deliver<T: DeserializeOwned>(&self, mut frame: Vec<u8>) -> io::Result<(T, Vec<u8>)> {
        self.transport.wait_for_partition_state(false).await;

        let end = frame.iter().position(|byte| *byte == b'\n').unwrap_or(frame.len());
        let message = serde_json::from_slice(&frame[..end])?;
        frame.drain(..frame.len().min(end + 1));
        Ok((message, frame))
    }

    /// Returns the underlying stream. Call this right after the handshake, when the read buffer is
    /// empty.
    pub(super) fn into_stream(self) -> PeerStream {
        self.stream.into_inner()
    }
}

/// Reads a length prefix, and then exactly that many bytes.
async fn read_frame(stream: &mut (impl AsyncRead + Unpin), size_max: u32) -> io::Result<Vec<u8>> {
    let size = stream.read_u32_le().await?;
    if size > size_max {
        return Err(io::Error::new(
            ErrorKind::InvalidData,
            "the peer does not use the cluster protocol; if it requires TLS, give --tls-cert, --tls-key and --peer-ca",
        ));
    }

    // Grow the buffer as bytes arrive, instead of trusting the announced size.
    let mut frame = Vec::new();
    stream.take(size.into()).read_to_end(&mut frame).await?;
    if frame.len() < size as usize {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    Ok(frame)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;
    use crate::cluster::ELECTION_TIMEOUT;

    /// Connects to a peer that answers the handshake with these bytes, in one write.
    async fn connect_to_peer_that_sends(
        bytes: &[u8],
    ) -> io::Result<Result<(PeerConnection, String), PeerRejection>> {
        let timing = Timing { election: ELECTION_TIMEOUT * 20 };
        let transport = Arc::new(PeerTransport::new(None, /* requires_auth */ false, timing));
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();

        let leader = async {
            let (stream, _) = listener.accept().await?;
            let mut connection = PeerConnection::accept(stream, &transport).await?;
            connection.receive_handshake::<Handshake>().await?;
            connection.into_stream().write_all(bytes).await
        };
        let handshake = transport.handshake("c", 1, None, ConnectionPurpose::Client(String::new()));
        let proxy = PeerConnection::connect(&address, &transport, &handshake);
        Ok(tokio::try_join!(leader, proxy)?.1)
    }

    /// If a proxy missed the marker of a handback, its client would get its own requests as replies.
    #[tokio::test]
    async fn bytes_right_behind_the_handshake_stay_in_the_stream() -> io::Result<()> {
        let answer = connect_to_peer_that_sends(b"\x11\0\0\0{\"Ok\":\"c\"}\nrightsmarker").await?;

        let (connection, _) = answer.expect("an accepted handshake");
        let mut rest = String::new();
        connection.into_stream().read_to_string(&mut rest).await?;
        assert_eq!(rest, "marker");
        Ok(())
    }

    #[tokio::test]
    async fn a_peer_that_ignores_the_rights_of_forwarded_clients_is_refused() -> io::Result<()> {
        let answer = connect_to_peer_that_sends(b"\x0b\0\0\0{\"Ok\":\"c\"}\n").await?;
        assert!(matches!(answer, Err(PeerRejection::Refused(why)) if why == TOO_OLD));
        Ok(())
    }

    /// These bytes are those that servers of format version 4 send.
    #[test]
    fn handshakes_keep_their_encoding() {
        for json in [
            r#"{"protocol":1,"asks_who":false,"cluster":"44bfc254a4f972d7","from":1,"to":[2,6838600373078651517],"acknowledged":0,"errand":"Raft"}"#,
            r#"{"protocol":1,"asks_who":false,"cluster":"","from":2,"to":null,"acknowledged":0,"errand":{"Join":{"address":"127.0.0.1:23112","life":6838600373078651517}}}"#,
        ] {
            let handshake: Handshake = serde_json::from_str(json).unwrap();
            assert_eq!(handshake.protocol, PROTOCOL);
            assert_eq!(serde_json::to_string(&handshake).unwrap(), json);
        }
    }
}
