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
use super::failed;
use super::machine::StoreMoment;
use super::shared::{ClusterNews, NodeShared};
use super::wire::{Dismissal, Greeting, PeerErrand, PeerRequest, PeerStream, Wire, read_entries};
use crate::backup::remove;
use crate::{Attributes, Clock, Options, StoredKey, WriteBatch};

/// How long a new connection may take to send its handshake.
const GREETING_MAX: Duration = Duration::from_secs(5);

/// How long to wait when there are no file descriptors for another connection.
const RETRY: Duration = Duration::from_millis(100);

pub(super) async fn receive(node: Arc<NodeShared>, listener: TcpListener) {
    loop {
        match listener.accept().await {
            Ok((stream, from)) => drop(tokio::spawn(welcome(Arc::clone(&node), stream, from))),
            Err(_) => sleep(RETRY).await,
        }
    }
}

/// Serves one incoming connection. An error closes only this connection, and the peer reconnects.
async fn welcome(node: Arc<NodeShared>, stream: TcpStream, from: SocketAddr) {
    let greeted = async {
        let accepted = Wire::accept(stream, &node.cable).await;
        let tell = |why: &io::Error| tracing::warn!(%why, %from, "another server was not let in");
        let mut wire = accepted.inspect_err(tell)?;
        let (greeting, _) = wire.hear_short::<Greeting>().await?;
        Ok::<_, io::Error>((wire, greeting))
    };
    let Ok(Ok((mut wire, greeting))) = timeout(GREETING_MAX, greeted).await else { return };
    let dismissal = match node.check(&greeting) {
        Err(why) => Some(Dismissal::Refused(why)),
        Ok(()) => match &greeting.errand {
            PeerErrand::Join(place) => node.admit(greeting.from, place).await.err(),
            PeerErrand::Client(_) if node.term() == 0 => Some(node.elsewhere()),
            PeerErrand::Client(_) if !node.members().contains_key(&greeting.from) => {
                Some(Dismissal::Refused("this server was removed from the cluster".to_owned()))
            }
            _ => None,
        },
    };
    let answer = dismissal.map_or(Ok(&node.me.cluster), Err);
    if wire.say(&answer, &[]).await.is_err() || answer.is_err() {
        return;
    }
    match greeting.errand {
        PeerErrand::Join(_) => {}
        PeerErrand::Raft => drop(converse(&node, wire).await),
        PeerErrand::Client(introduction) => {
            // If this fails, the client sees its connection close.
            let _ = introduce(&node, wire.into_stream(), introduction).await;
        }
    }
}

/// Passes a client that a peer has forwarded to the local server.
async fn introduce(node: &NodeShared, stream: PeerStream, introduction: String) -> io::Result<()> {
    let mut secured = match stream {
        Either::Left(stream) => {
            (node.tell)(ClusterNews::Guest(stream.into_std()?.into(), introduction));
            return Ok(());
        }
        Either::Right(secured) => secured,
    };
    let (mut ours, theirs) = UnixStream::pair()?;
    (node.tell)(ClusterNews::Guest(theirs.into_std()?.into(), introduction));
    tokio::select! {
        talked = copy_bidirectional(&mut secured, &mut ours) => talked.map(drop),
        () = node.cable.pulled() => Ok(()),
    }
}

/// Serves another server's requests until it disconnects.
async fn converse(node: &NodeShared, mut wire: Wire) -> io::Result<()> {
    loop {
        let (request, bytes) = wire.hear().await?;
        match request {
            PeerRequest::Append(mut request) => {
                let index = request.prev_log_id.map_or(0, |before| before.index + 1);
                request.entries = read_entries(index, &bytes)?;
                node.check_history(&request)?;
                let answer = node.raft()?.append_entries(request).await;
                reply(&mut wire, answer).await?;
            }
            PeerRequest::Vote(request) => {
                reply(&mut wire, node.raft()?.vote(request).await).await?
            }
            PeerRequest::PreVote(request) => {
                reply(&mut wire, node.raft()?.pre_vote(request).await).await?
            }
            PeerRequest::Transfer(request) => {
                reply(&mut wire, node.raft()?.handle_transfer_leader(request).await).await?
            }
            PeerRequest::Snapshot(vote, meta) => wire = take_store(node, wire, vote, meta).await?,
            PeerRequest::Pairs => return Err(failed("pairs of no snapshot")),
        }
    }
}

async fn reply<T: Serialize>(
    wire: &mut Wire,
    answer: Result<T, impl std::fmt::Display>,
) -> io::Result<()> {
    wire.say(&answer.map_err(|error| error.to_string()), &[]).await
}

/// Receives and installs a snapshot. It is staged in a separate store, so that a partial transfer
/// changes nothing.
async fn take_store(
    node: &NodeShared,
    mut wire: Wire,
    vote: VoteOf<RaftTypes>,
    meta: SnapshotMetaOf<RaftTypes>,
) -> io::Result<Wire> {
    let dir = node.incoming_dir.clone();
    let place = dir.clone();
    let handle = Handle::current();
    let receive = move || {
        remove(&place).map_err(failed)?;
        let options = Options::new().create(true).clock(Clock::Written);
        let options = options.permissions_of(place.parent().unwrap_or(&place));
        let db = options.open(&place).map_err(failed)?;
        let mut incoming = db.ingest_writer().map_err(failed)?.with_own();
        loop {
            let (request, bytes) = handle.block_on(wire.hear::<PeerRequest>())?;
            if !matches!(request, PeerRequest::Pairs) {
                return Err(failed("a snapshot without an end"));
            }
            let pairs = WriteBatch::from_bytes(&bytes).map_err(failed)?;
            if pairs.is_empty() {
                break;
            }
            for pair in pairs.ops() {
                let (attributes, value) = Attributes::of(pair.kind(), pair.value());
                let key = StoredKey::from_stored(pair.key());
                incoming.put_with(key, value, attributes).map_err(failed)?;
            }
        }
        incoming.commit().map_err(failed)?;
        Ok::<_, io::Error>((db, wire))
    };
    let (db, mut wire) = spawn_blocking(receive).await.map_err(failed)??;
    let snapshot = SnapshotOf::<RaftTypes, _> { meta, snapshot: StoreMoment(db.snapshot()) };
    let answer = node.raft()?.install_full_snapshot(vote, snapshot).await;
    reply(&mut wire, answer).await?;
    let clear = move || {
        drop(db);
        remove(&dir)
    };
    spawn_blocking(clear).await.map_err(failed)?.map_err(failed)?;
    Ok(wire)
}

impl NodeShared {
    /// Validates the sender and the intended receiver of a handshake. The error is the reason for
    /// the rejection.
    fn check(&self, greeting: &Greeting) -> Result<(), String> {
        self.cable.check(greeting)?;
        let is_new = matches!(greeting.errand, PeerErrand::Join(_));
        if !is_new && greeting.cluster != self.me.cluster {
            return Err("this is a server of another cluster".to_owned());
        }
        match greeting.to {
            Some(wanted) if wanted != (self.me.node, self.me.life) => {
                Err(format!("this server is not number {}", wanted.0))
            }
            _ => self.check_memory(greeting.acknowledged),
        }
    }
}
