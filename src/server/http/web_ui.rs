//! The web UI at `/`, and two endpoints that it needs: `/v1/explain` traces a get, and `/v1/files`
//! shows the contents of a file.

use hyper::body::Incoming;
use hyper::header::{
    ACCEPT, AUTHORIZATION, CACHE_CONTROL, CONTENT_SECURITY_POLICY, HeaderMap, HeaderValue,
};
use hyper::{Request, StatusCode};
use tokio::task::block_in_place;

use super::response::{HttpError, HttpResponse, ask_for_login, text};
use super::{HttpClient, RespValue, credentials, find, keyspace_in, query_of};
use crate::server::Role;
use crate::server::clients::auth::DEFAULT_USER;
use crate::server::state::ServerState;
use crate::web_ui::live::ShownFiles;
use crate::web_ui::page::{self, PageMode};

/// The reply at `/` for clients that do not ask for HTML.
const FRONT: &str = "BeachDB

/                in a browser: the web UI
/v1/keys/KEY     GET, PUT, DELETE: the raw value of a key
/v1/keys         GET ?from= &to= &prefix= &limit=: pairs in key order
/v1/batch        POST: an atomic batch of operations
/v1/changes      the change feed
/v1/explain/KEY  the steps of a GET
/v1/files/NAME   GET ?part= or ?at=: the annotated bytes of an SSTable or WAL
/v1/events       a stream of engine events
/metrics         metrics for Prometheus
/health/live     whether the server responds
/health/ready    whether a write succeeds
/openapi.json    the OpenAPI description of these routes
";

/// The reply at `/` for a browser whose user may see only a part of the store.
const FORBIDDEN: &str =
    "The web UI shows the whole store, so it needs a user who may read all keys.\n";

/// The reply at `/` for a browser without a valid login.
const UNAUTHORIZED: &str =
    "The web UI needs a valid user name and password. Reload the page to log in.\n";

impl HttpClient<'_> {
    /// `/`: the web UI for browsers, and a short text for other clients.
    pub(super) async fn index(
        &self,
        request: &Request<Incoming>,
    ) -> Result<HttpResponse, HttpError> {
        let accepts = request.headers().get(ACCEPT).and_then(|it| it.to_str().ok());
        if !accepts.is_some_and(|it| it.contains("text/html")) {
            return Ok(text(StatusCode::OK, "text/plain; charset=utf-8", FRONT));
        }
        // Authenticate here: a browser prompts for a password on this request, but not on later
        // ones.
        if let Err(error) = self.check_may_observe(request).await {
            return Ok(refusal_for_browser(error));
        }
        let mode = self.state.server.with(|server| page_mode(server, request.headers()));
        let mode = mode.unwrap_or(PageMode::Watch);
        let mut page = text(StatusCode::OK, "text/html; charset=utf-8", page::front(mode));
        let policy = HeaderValue::from_static(page::POLICY);
        page.headers_mut().insert(CONTENT_SECURITY_POLICY, policy);
        Ok(page)
    }

    /// `GET /v1/explain/KEY`
    pub(super) async fn explain(
        &self,
        request: &Request<Incoming>,
        key: &[u8],
    ) -> Result<HttpResponse, HttpError> {
        let query = query_of(request, &["in"])?;
        let mut session = self.take_session(request.headers(), Some(keyspace_in(&query))).await?;
        let answer = session.conn.call(&[b"EXPLAIN", key]).await?;
        self.keep_session(session).await;
        match answer {
            RespValue::Bytes(Some(steps)) => Ok(text(StatusCode::OK, "application/json", steps)),
            other => Err(other.into()),
        }
    }

    /// `GET /v1/files/NAME`: the SSTable part or WAL record that contains a given byte.
    pub(super) async fn file(
        &self,
        request: &Request<Incoming>,
        name: &str,
    ) -> Result<HttpResponse, HttpError> {
        let query = query_of(request, &["part", "at"])?;
        self.check_may_observe(request).await?;
        let param = |name| find(&query, name).and_then(|it| str::from_utf8(it).ok());
        let dir = self.state.server.with(|server| server.dir.clone()).unwrap_or_default();
        match block_in_place(|| ShownFiles::in_dir(dir).explain(name, param("part"), param("at"))) {
            Ok(Some(lines)) => Ok(text(StatusCode::OK, "application/x-ndjson", lines)),
            Ok(None) => {
                Err(HttpError::Status(StatusCode::NOT_FOUND, format!("there is no file {name}")))
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Returns what the page offers to the user of a request that has just been authenticated.
fn page_mode(server: &ServerState, headers: &HeaderMap) -> PageMode {
    let login = headers.get(AUTHORIZATION).and_then(|header| credentials(header).ok());
    let user = match login.as_deref() {
        Some([_, password]) => server.users.authenticate_cached(DEFAULT_USER, password),
        Some([_, name, password]) => {
            server.users.authenticate_cached(&String::from_utf8_lossy(name), password)
        }
        _ => None,
    };
    if user.is_some_and(|user| user.role == Role::Read) {
        return PageMode::Reader;
    }
    if server.page_writes { PageMode::Write } else { PageMode::Watch }
}

/// Returns an error as a sentence, because a browser shows the reply at `/` as it is.
fn refusal_for_browser(error: HttpError) -> HttpResponse {
    let (status, what) = error.into_parts();
    let sentence = match status {
        StatusCode::UNAUTHORIZED => UNAUTHORIZED.to_owned(),
        StatusCode::FORBIDDEN => FORBIDDEN.to_owned(),
        _ => format!("The web UI cannot start: {what}\n"),
    };
    let mut response = text(status, "text/plain; charset=utf-8", sentence);
    ask_for_login(&mut response);
    response
}

/// Returns a static file of the web UI.
pub(super) fn asset(name: &str) -> Option<HttpResponse> {
    let (kind, content) = page::file(name)?;
    let mut page = text(StatusCode::OK, kind, content);
    page.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    Some(page)
}
