//! The HTTP API: keys as resources, paginated ranges, and batches. Each request is translated into
//! commands for the event loop, which executes them and checks permissions.
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

mod changes;
mod events;
mod keys;
mod lookup;
mod query;
mod ranges;
mod response;
mod web_ui;

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use hyper::header::{AUTHORIZATION, CONNECTION, EXPECT, HOST, HeaderMap, HeaderValue, ORIGIN};
use hyper::{Method, Request, StatusCode, Version};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::network::client_socket::ClientHandle;
use super::network::listener_state::ListenerState;
use super::resp::async_client::AsyncRespClient;
use super::resp::client::RespValue;
use crate::cluster::{Impairment, NO_LEADER_ERROR, Replica};
use crate::text::encode::decode_base64;
use crate::text::fields;
use query::{
    Query, check_plain_body, decoded, duration_in, find, flag_in, keyspace_in, parse_query,
    query_of,
};
use response::{HttpError, HttpResponse, object, text};

/// The OpenAPI description of the API.
const OPENAPI: &str = include_str!("../../docs/openapi.json");

/// The server reads and discards the body of a failed request. If the client sends nothing for this
/// long, the server assumes that the client is waiting for the response.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(300);

/// The server discards a body for at most this long. It then answers, and closes the connection.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(5);

/// A health check fails if the event loop does not reply within this time.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection to the event loop, with its user and keyspace.
#[derive(Debug)]
struct LoopSession {
    conn: AsyncRespClient,
    authorization: Option<HeaderValue>,
    /// `None` until a request needs a keyspace.
    keyspace: Option<Vec<u8>>,
    /// The server's count of leader changes when this session was opened.
    leader_changes: Option<u64>,
}

/// The state of one HTTP connection.
#[derive(Debug)]
pub(super) struct HttpClient<'a> {
    state: &'a Arc<ListenerState>,
    address: SocketAddr,
    peer: Arc<ClientHandle>,
    session: Mutex<Option<LoopSession>>,
}

impl<'a> HttpClient<'a> {
    pub(super) fn new(
        state: &'a Arc<ListenerState>,
        address: SocketAddr,
        peer: Arc<ClientHandle>,
    ) -> HttpClient<'a> {
        HttpClient { state, address, peer, session: Mutex::default() }
    }

    /// Answers a request.
    pub(super) async fn handle(
        &self,
        mut request: Request<Incoming>,
    ) -> Result<HttpResponse, Infallible> {
        let _in_progress = Arc::clone(&self.state.requests);
        let error = match self.route(&mut request).await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        if let HttpError::Store(error) = &error {
            self.state.server.with(|server| server.note_store_error(error));
        }

        // Drain the body, or a client that is still sending may see only a broken connection. A
        // client that sent `Expect` is already waiting for the response.
        let expects_continue = request.headers().contains_key(EXPECT);
        let mut is_read = request.body().is_end_stream();
        let began = Instant::now();
        while !expects_continue && !is_read && began.elapsed() < DRAIN_TIME_MAX {
            match timeout(DRAIN_TIMEOUT, request.body_mut().frame()).await {
                Ok(Some(Ok(_))) => {}
                Ok(None) => is_read = true,
                _ => break,
            }
        }

        let mut response = error.into_response();
        if !is_read {
            // The body is unread, so the client must not reuse this connection.
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        Ok(response)
    }

    async fn route(&self, request: &mut Request<Incoming>) -> Result<HttpResponse, HttpError> {
        let hosts = request.headers().get_all(HOST).iter().count();
        if hosts > 1 || (hosts == 0 && request.version() == Version::HTTP_11) {
            return Err(HttpError::bad_request(format!("expected one Host header, found {hosts}")));
        }
        let is_open = self.state.server.with(|server| !server.requires_auth()).unwrap_or(false);
        check_origin(request.headers(), is_open).map_err(HttpError::forbidden)?;

        let path = request.uri().path().to_owned();
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        if !is_read {
            check_plain_body(request.headers())?;
        }
        if let Some(key) = path.strip_prefix("/v1/keys/") {
            return self.key(request, &decoded(key)).await;
        }
        let only_reads = || Err(HttpError::MethodNotAllowed("GET, HEAD"));
        if let Some(key) = path.strip_prefix("/v1/explain/") {
            return if is_read { self.explain(request, &decoded(key)).await } else { only_reads() };
        }
        if let Some(name) = path.strip_prefix("/v1/files/") {
            return if is_read { self.file(request, name).await } else { only_reads() };
        }
        if is_read
            && let Some(name) = path.strip_prefix("/page/")
            && let Some(response) = web_ui::asset(name)
        {
            return Ok(response);
        }

        match &*path {
            "/v1/keys" if is_read => self.range(request).await,
            "/v1/events" if is_read => self.events(request).await,
            "/v1/changes" if is_read => self.changes(request).await,
            "/v1/batch" if request.method() == Method::POST => self.batch(request).await,
            "/metrics" if is_read => self.metrics(request).await,
            "/health/live" if is_read => self.live().await,
            "/health/ready" if is_read => self.ready().await,
            "/openapi.json" if is_read => Ok(text(StatusCode::OK, "application/json", OPENAPI)),
            "/" if is_read => self.index(request).await,
            "/v1/batch" => Err(HttpError::MethodNotAllowed("POST")),
            "/v1/keys" | "/v1/events" | "/metrics" | "/health/live" | "/health/ready"
            | "/v1/changes" | "/openapi.json" | "/" => only_reads(),
            _ => {
                let what = format!("unknown path {path}; see /openapi.json");
                Err(HttpError::Status(StatusCode::NOT_FOUND, what))
            }
        }
    }

    /// `/health/live`: whether the event loop replies.
    async fn live(&self) -> Result<HttpResponse, HttpError> {
        // Any reply will do.
        match self.probe("PING").await {
            Ok(_) => Ok(object(StatusCode::OK, &fields!("live", live: true))),
            Err(_) => {
                Err(HttpError::unavailable("the server's event loop does not respond".to_owned()))
            }
        }
    }

    /// `/health/ready`: whether a write succeeds.
    async fn ready(&self) -> Result<HttpResponse, HttpError> {
        let has_leader = self.state.server.with(|it| it.node.get().map(Replica::has_leader));
        if has_leader.flatten() == Some(false) {
            return Err(HttpError::unavailable(NO_LEADER_ERROR.to_owned()));
        }

        // A member with a wrong clock serves its clients as well as any other.
        let impairments = self.state.server.with(|it| it.node.get().map(Replica::impairments));
        if let Some(impairments) = impairments.flatten()
            && let Some(found) = impairments.into_iter().find(|it| *it != Impairment::ClockSkew)
        {
            return Err(HttpError::unavailable(format!(
                "this server is unfit: {}",
                found.description()
            )));
        }

        match self.probe("READY").await {
            Ok(RespValue::Refusal(why)) => Err(HttpError::unavailable(why)),
            Ok(_) => Ok(object(StatusCode::OK, &fields!("ready", ready: true))),
            Err(error) if error.kind() == ErrorKind::TimedOut => {
                let what = "the test write took longer than five seconds";
                Err(HttpError::unavailable(what.to_owned()))
            }
            Err(error) => Err(HttpError::unavailable(error.to_string())),
        }
    }

    /// Sends a command to the event loop without credentials, and waits for the reply with a
    /// timeout.
    async fn probe(&self, word: &str) -> io::Result<RespValue> {
        let mut conn = AsyncRespClient::new(self.state.connect_to_loop(self.address)?);
        timeout(PROBE_TIMEOUT, conn.call(&[word]))
            .await
            .unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
    }

    /// Checks that the request's user has the permission for `EVENTS`, which is needed to observe
    /// the store's activity and files.
    async fn check_may_observe(&self, request: &Request<Incoming>) -> Result<(), HttpError> {
        let mut session = self.take_session(request.headers(), None).await?;
        let answer = session.conn.call(&["EVENTS"]).await?;
        self.keep_session(session).await;
        check_reply(answer).map(drop)
    }

    /// `/metrics`. Uses a new connection, because the previous one may have been forwarded to the
    /// cluster's leader.
    async fn metrics(&self, request: &Request<Incoming>) -> Result<HttpResponse, HttpError> {
        let mut conn = self.log_in(request.headers().get(AUTHORIZATION)).await?;
        match conn.call(&["METRICS"]).await? {
            RespValue::Bytes(Some(metrics)) => {
                Ok(text(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", metrics))
            }
            other => Err(other.into()),
        }
    }

    /// Opens a new connection to the event loop, authenticated by an `Authorization` header.
    async fn log_in(
        &self,
        authorization: Option<&HeaderValue>,
    ) -> Result<AsyncRespClient, HttpError> {
        let mut conn = AsyncRespClient::new(self.state.connect_to_loop(self.address)?);
        if let Some(authorization) = authorization {
            check_reply(conn.call(&credentials(authorization)?).await?)?;
        }
        Ok(conn)
    }

    /// Returns a session with the event loop, with `keyspace` selected if it is given. Reuses the
    /// previous session if it has the same user.
    async fn take_session(
        &self,
        headers: &HeaderMap,
        keyspace: Option<&[u8]>,
    ) -> Result<LoopSession, HttpError> {
        let authorization = headers.get(AUTHORIZATION);
        let leader_changes =
            self.state.server.with(|server| server.leader_changes.load(Ordering::Acquire));
        let last = self.session.lock().await.take();
        let last = last.filter(|session| {
            session.authorization.as_ref() == authorization
                && session.leader_changes == leader_changes
                && session.conn.is_connected()
        });
        let mut session = match last {
            Some(last) => last,
            None => {
                let conn = self.log_in(authorization).await?;
                LoopSession {
                    conn,
                    authorization: authorization.cloned(),
                    keyspace: None,
                    leader_changes,
                }
            }
        };

        if let Some(keyspace) = keyspace
            && session.keyspace.as_deref() != Some(keyspace)
        {
            // Select the keyspace even if it is the default, because database 0 may be another one.
            check_reply(session.conn.call(&[b"KEYSPACE", keyspace]).await?)?;
            session.keyspace = Some(keyspace.to_vec());
        }
        Ok(session)
    }

    /// Keeps a session for the next request.
    async fn keep_session(&self, session: LoopSession) {
        *self.session.lock().await = Some(session);
    }
}

fn check_reply(answer: RespValue) -> Result<RespValue, HttpError> {
    match answer {
        RespValue::Refusal(why) => Err(HttpError::Command(why)),
        answer => Ok(answer),
    }
}

/// The authentication command for an `Authorization` header.
fn credentials(header: &HeaderValue) -> Result<Vec<Vec<u8>>, HttpError> {
    let wrong = || {
        HttpError::bad_request(
            "invalid Authorization header: expected Basic or Bearer credentials".to_owned(),
        )
    };
    let (scheme, token) =
        header.to_str().ok().and_then(|it| it.split_once(' ')).ok_or_else(wrong)?;
    let token = if scheme.eq_ignore_ascii_case("basic") {
        decode_base64(token.trim().as_bytes()).map_err(HttpError::bad_request)?
    } else if scheme.eq_ignore_ascii_case("bearer") {
        token.trim().as_bytes().to_vec()
    } else {
        return Err(wrong());
    };

    let mut words = vec![b"AUTH".to_vec()];
    match token.iter().position(|byte| *byte == b':') {
        Some(colon) => words.extend([token[..colon].to_vec(), token[colon + 1..].to_vec()]),
        None => words.push(token),
    }
    // Without a user name, `AUTH` logs in as the default user.
    words.retain(|word| !word.is_empty());
    Ok(words)
}

/// Rejects cross-site requests from browsers. If the server requires no authentication (`is_open`),
/// also rejects host names other than `localhost`, to prevent DNS rebinding.
pub(crate) fn check_origin(headers: &HeaderMap, is_open: bool) -> Result<(), String> {
    let text = |name| headers.get(name).and_then(|it: &HeaderValue| it.to_str().ok());
    let host = text(HOST).unwrap_or_default();

    // The last colon precedes the port, unless it is inside an IPv6 address.
    let name = match host.rsplit_once(':') {
        Some((name, port)) if !port.contains(']') => name,
        _ => host,
    };
    let name = name.trim_end_matches('.');
    let address = name.trim_start_matches('[').trim_end_matches(']');
    let is_here = name.is_empty() || name.eq_ignore_ascii_case("localhost");
    let is_local = is_here || address.parse::<IpAddr>().is_ok();
    if is_open && !is_local {
        return Err(format!(
            "host name {host} is not allowed on a server without authentication; use the server's IP address or localhost"
        ));
    }

    let is_own = |origin: &str| {
        origin.split_once("://").is_some_and(|(_, it)| it.eq_ignore_ascii_case(host))
    };
    match text(ORIGIN) {
        Some(origin) if !is_own(origin) => {
            Err(format!("cross-origin requests from {origin} are not allowed"))
        }
        _ => Ok(()),
    }
}

impl From<io::Error> for HttpError {
    fn from(error: io::Error) -> HttpError {
        if error.kind() == io::ErrorKind::OutOfMemory {
            return HttpError::Command(super::request_error::OUT_OF_MEMORY.to_owned());
        }
        HttpError::unavailable(format!(
            "the server is stopping, its leader has changed, or it has given up waiting for this client: {error}"
        ))
    }
}

impl From<RespValue> for HttpError {
    fn from(answer: RespValue) -> HttpError {
        match answer {
            RespValue::Refusal(why) => HttpError::Command(why),
            other => {
                let what = format!("unexpected reply: {}", other.describe());
                HttpError::Status(StatusCode::INTERNAL_SERVER_ERROR, what)
            }
        }
    }
}
