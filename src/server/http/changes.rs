//! `/v1/changes`: the change feed, which streams the durable writes to this server's store from a
//! given position.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::channel::{SendError, Sender};
use hyper::Request;
use hyper::body::{Bytes, Incoming};
use tokio::sync::oneshot;
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};

use super::keys::HeldValue;
use super::response::{HttpError, HttpResponse, streamed};
use super::{AsyncRespClient, HttpClient, check_reply, find, flag_in, query_of};
use crate::Error;
use crate::cluster::{CUT_OFF, Replica};
use crate::server::limits::IDLE_TIMEOUT;
use crate::server::network::body_memory::MemoryPermit;
use crate::server::network::client_socket::ClientHandle;
use crate::server::network::listener_state::ListenerState;
use crate::text::changes::ChangeLines;
use crate::text::{fields, json};

/// The target size in bytes of one chunk of the change feed. A larger write batch is read only
/// after memory has been reserved for it.
const LINES_SIZE: usize = 64 << 10;

/// The minimum interval between two syncs requested by one consumer.
const SYNC_INTERVAL: Duration = Duration::from_millis(50);

/// After this long without a change, the position is sent again as a heartbeat, so that both ends
/// detect a dead peer.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);

/// The heartbeat interval once the client has closed its sending side. Only a failed write shows
/// that the client has disconnected.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// How often an idle consumer checks whether this server is cut off from its cluster.
const CUT_OFF_INTERVAL: Duration = Duration::from_millis(500);

/// Encoded lines of the change feed, and the permit for the memory that they use.
struct HeldLines {
    bytes: Vec<u8>,
    permit: Option<MemoryPermit>,
}

impl HttpClient<'_> {
    /// `GET /v1/changes`
    pub(super) async fn changes(
        &self,
        request: &Request<Incoming>,
    ) -> Result<HttpResponse, HttpError> {
        let query = query_of(request, &["since", "follow"])?;
        let since = find(&query, "since").map(String::from_utf8_lossy);
        let follows = flag_in(&query, "follow")?;

        // Use a new connection: the previous one may have been forwarded to the cluster's leader.
        let mut conn = self.log_in(request.headers().get(hyper::header::AUTHORIZATION)).await?;
        check_reply(conn.call(&["CHANGES"]).await?)?;

        block_in_place(|| catch_up(self.state))?;
        let feed = block_in_place(|| {
            self.state.server.with(|it| ChangeLines::since(&it.db, since.as_deref()))
        });
        let feed = feed.unwrap_or(Err(Error::Closed))?;
        let mut consumer = ChangeConsumer {
            state: Arc::clone(self.state),
            peer: Arc::clone(&self.peer),
            conn,
            feed,
            follows,
        };
        // Read before sending the status, because the position may no longer be available.
        let first = consumer.read().await?;

        let (mut out, response) = streamed("application/x-ndjson");
        tokio::spawn(async move {
            match consumer.run(first, &mut out).await {
                Some(Ok(())) => finish(Vec::new(), out).await,
                Some(Err(error)) => {
                    let (status, error) = error.into_parts();
                    let status = status.as_u16();
                    finish(json::line(&fields!("error", error, status)), out).await;
                }
                None => out.abort(io::ErrorKind::ConnectionAborted.into()),
            }
        });
        Ok(response)
    }
}

struct ChangeConsumer {
    state: Arc<ListenerState>,
    peer: Arc<ClientHandle>,
    conn: AsyncRespClient,
    feed: ChangeLines,
    follows: bool,
}

impl ChangeConsumer {
    /// Streams changes. Returns `None` if the client disconnects or loses its permissions, or if
    /// the store is closed.
    async fn run(
        mut self,
        first: HeldLines,
        out: &mut Sender<Bytes, io::Error>,
    ) -> Option<Result<(), HttpError>> {
        let mut lines = first;
        loop {
            // A slow client must not hold on to a store that the server needs to reopen.
            let mut sent = std::pin::pin!(send_lines(lines, out));
            loop {
                match timeout(SYNC_INTERVAL, &mut sent).await {
                    Ok(Ok(())) => break,
                    Ok(Err(_)) => return None,
                    Err(_) if self.feed.changes.is_closed() => return None,
                    Err(_) => {}
                }
            }

            lines = loop {
                // If the user loses permission, the event loop closes `conn`, and the check below
                // ends the stream.
                let next = self.feed.changes.next_write()?;
                if !self.conn.is_connected() || self.feed.changes.is_closed() {
                    return None;
                }
                match self.read().await {
                    Err(error) => {
                        if !matches!(error, Error::NotInMemory | Error::Closed) {
                            self.state.server.with(|server| server.note_store_error(&error));
                        }
                        return Some(Err(error.into()));
                    }
                    Ok(lines) if !lines.bytes.is_empty() => break lines,
                    Ok(_) if is_cut_off(&self.state) => {
                        let why = format!("could not follow the cluster: {CUT_OFF}");
                        return Some(Err(HttpError::unavailable(why)));
                    }
                    Ok(_) if !self.follows => return Some(Ok(())),
                    Ok(_) if self.feed.changes.awaits_sync => {
                        sleep(SYNC_INTERVAL).await;
                        let reply = check_reply(self.conn.call(&["CHANGES"]).await.ok()?);
                        if reply.is_err() && !is_cut_off(&self.state) {
                            return None;
                        }
                    }
                    Ok(_) => tokio::select! {
                        () = next => {}
                        () = wait_until_cut_off(&self.state) => {}
                        () = sleep(HEARTBEAT_INTERVAL) => self.feed.last_emitted = None,
                        () = probe_due(&self.peer) => self.feed.last_emitted = None,
                        _ = self.conn.read_header() => return None,
                    },
                }
            };
        }
    }

    /// Reads the next lines. They are empty if the consumer has caught up and has already been sent
    /// its position.
    async fn read(&mut self) -> Result<HeldLines, Error> {
        let mut lines = Vec::new();
        let mut held = None;
        self.feed.changes.batch_size_max = LINES_SIZE;
        loop {
            let feed = &mut self.feed;
            block_in_place(|| {
                while lines.len() < LINES_SIZE {
                    let Some(change) = feed.changes.next().transpose()? else { break };
                    feed.add(&change, &mut lines);
                    feed.changes.batch_size_max = LINES_SIZE;
                }
                Ok::<(), Error>(())
            })?;

            let needed = feed.changes.oversized_batch_size;
            if needed == 0 || !lines.is_empty() {
                feed.add_position(&mut lines);
                if held.is_none() && lines.len() > 2 * LINES_SIZE {
                    // This chunk is large, but no memory has been reserved for it. It was read from
                    // SSTables, so its size was not known in advance.
                    let permit = self.peer.memory.acquire_for_feed(lines.len()).await;
                    held = Some(permit.ok_or(Error::NotInMemory)?);
                }
                return Ok(HeldLines { bytes: lines, permit: held });
            }

            // Reserve memory for three copies: the WAL record, the decoded batch and its lines.
            drop(held.take());
            let permit = self.peer.memory.acquire_for_feed(3 * needed).await;
            held = Some(permit.ok_or(Error::NotInMemory)?);
            feed.changes.batch_size_max = needed;
        }
    }
}

/// Sends a chunk. If the chunk has reserved memory, also waits until it is consumed, so that a
/// paused consumer holds the memory of only one chunk.
async fn send_lines(lines: HeldLines, out: &mut Sender<Bytes, io::Error>) -> Result<(), SendError> {
    let HeldLines { bytes: value, permit } = lines;
    let Some(permit) = permit else { return out.send_data(value.into()).await };
    let (held, taken) = oneshot::channel::<()>();
    out.send_data(Bytes::from_owner(HeldValue { value, _held: (permit, held) })).await?;
    let _ = timeout(IDLE_TIMEOUT, taken).await;
    Ok(())
}

/// Waits until it is time to test with a heartbeat whether the client has disconnected.
async fn probe_due(peer: &ClientHandle) {
    peer.read_closed().await;
    sleep(PROBE_INTERVAL).await;
}

/// Lets a cluster member catch up with its leader. Fails if it may still lack acknowledged writes.
fn catch_up(state: &ListenerState) -> Result<(), HttpError> {
    let caught_up = state.server.with(|server| {
        let Some(node) = server.node.get() else { return Ok(()) };
        node.prepare_full_read().map_err(HttpError::unavailable)?;
        // The change feed has only durable writes.
        Ok(server.db.sync()?)
    });
    caught_up.unwrap_or(Err(Error::Closed.into()))
}

/// Whether this server is a cluster member that has had no leader for some time.
fn is_cut_off(state: &ListenerState) -> bool {
    state.server.with(|it| it.node.get().is_some_and(Replica::is_cut_off)).unwrap_or(false)
}

async fn wait_until_cut_off(state: &ListenerState) {
    loop {
        sleep(CUT_OFF_INTERVAL).await;
        if is_cut_off(state) {
            return;
        }
    }
}

/// Sends the last chunk and waits until it is consumed. If the sender were dropped earlier, the
/// channel could lose the chunk.
async fn finish(last: Vec<u8>, mut out: Sender<Bytes, io::Error>) {
    let (held, taken) = oneshot::channel::<()>();
    if out.send_data(Bytes::from_owner(HeldValue { value: last, _held: held })).await.is_ok() {
        let _ = timeout(IDLE_TIMEOUT, taken).await;
    }
}
