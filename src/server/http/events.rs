//! `/v1/events`: the store's activity, as server-sent events.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::channel::Sender;
use hyper::Request;
use hyper::body::{Bytes, Incoming};
use hyper::header::{CACHE_CONTROL, HeaderValue};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::block_in_place;
use tokio::time::{MissedTickBehavior, interval};

use super::response::{HttpError, HttpResponse, streamed};
use super::{HttpClient, LoopSession, check_reply, query_of};
use crate::Result;
use crate::runtime::Runtime;
use crate::server::network::client_socket::ClientHandle;
use crate::server::state::ServerState;
use crate::server::store::reopening::StateSlot;
use crate::web_ui::live::{FeedItem, ObserverState, ShownFiles};

/// How often gauges are sent.
const TICK: Duration = Duration::from_millis(250);

/// The number of ticks without output after which a heartbeat is sent, so that both ends detect a
/// dead peer.
const SILENT_TICKS: u32 = 60;

/// Replaces [`SILENT_TICKS`] once the client has closed its sending side. Only a failed write shows
/// that the client has disconnected.
const PROBE_TICKS: u32 = 2;

impl HttpClient<'_> {
    /// `GET /v1/events`
    pub(super) async fn events(
        &self,
        request: &Request<Incoming>,
    ) -> Result<HttpResponse, HttpError> {
        query_of(request, &[])?;
        let mut session = self.take_session(request.headers(), None).await?;
        check_reply(session.conn.call(&["EVENTS"]).await?)?;

        let (out, mut response) = streamed("text/event-stream");
        let server = self.state.server.clone();
        let peer = Arc::clone(&self.peer);
        tokio::spawn(async move {
            // Ignore the error: the stream has ended, so there is no client to report it to.
            let _ = watch(&server, &peer, session, out).await;
        });
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        Ok(response)
    }
}

/// Sends events until the client disconnects or loses its permissions, or the server stops.
async fn watch(
    server: &StateSlot,
    peer: &ClientHandle,
    mut session: LoopSession,
    mut out: Sender<Bytes, io::Error>,
) -> io::Result<()> {
    let mut watcher: Receiver<Arc<FeedItem>> =
        with_state(server, |server| Ok(server.feed.watch()))?;
    let dir = with_state(server, |server| Ok(server.dir.clone()))?;
    let mut observer = ObserverState::new(ShownFiles::in_dir(dir));
    // How many times the store had been reopened when its full state was last sent to the client.
    let mut reopened = None;
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut silent = 0;

    loop {
        let lines = tokio::select! {
            // Poll in this order, because the full state must be sent first.
            biased;
            // The event loop sends nothing unrequested, so this fires only when it closes the
            // connection of a user who has lost access.
            _ = session.conn.read_header() => return Ok(()),
            _ = ticks.tick() => with_state(server, |server| {
                let times = server.metrics.lock().reopened;
                let mut lines = Vec::new();
                if reopened != Some(times) {
                    reopened = Some(times);
                    lines.push(observer.hello(&server.db, &server.feed)?);
                    lines.push(ObserverState::opened(&server.db));
                }
                let now_us = server.runtime.monotonic_us();
                lines.extend(observer.tick(&server.db, &server.feed, now_us)?);
                Ok(lines)
            })?,
            item = watcher.recv() => match item {
                Ok(item) => with_state(server, |server| {
                    Ok(observer.change(&item, &server.db, server.runtime.monotonic_us()))
                })?,
                Err(RecvError::Lagged(missed)) => {
                    observer.missed = missed;
                    with_state(server, |server| {
                        watcher = server.feed.watch();
                        Ok(vec![observer.hello(&server.db, &server.feed)?])
                    })?
                }
                Err(RecvError::Closed) => return Err(io::ErrorKind::UnexpectedEof.into()),
            },
        };

        silent = if lines.is_empty() { silent + 1 } else { 0 };
        if silent == SILENT_TICKS || (silent >= PROBE_TICKS && peer.is_read_closed()) {
            silent = 0;
            out.send_data(":\n\n".into()).await.map_err(|_| io::ErrorKind::BrokenPipe)?;
        }
        for line in lines {
            let event = [b"data: ", &line[..], b"\n\n"].concat();
            out.send_data(event.into()).await.map_err(|_| io::ErrorKind::BrokenPipe)?;
        }
    }
}

/// Runs a function with the server's state. May block, for example while the store is being
/// reopened.
fn with_state<T>(
    server: &StateSlot,
    work: impl FnOnce(&ServerState) -> Result<T>,
) -> io::Result<T> {
    let found = block_in_place(|| server.with(work)).ok_or(io::ErrorKind::UnexpectedEof)?;
    found.map_err(io::Error::other)
}
