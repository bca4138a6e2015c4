//! The web server shared by `play` and `cluster demo`. It serves the web UI and opens it in the
//! browser. Behind it run real stores or servers that the user can break.

use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process::{Command, Stdio};
use std::time::Duration;

use http_body_util::channel::{Channel, Sender};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1 as server;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::runtime::{Builder, Runtime};

use crate::cli::{CliResult, CommandError, Output, ShutdownGuard, Status, fields, waiting};
use crate::commands::args::DemoServerArgs;
use crate::commands::serving::serve::address_in_use_error;
use crate::server::check_origin;
use crate::text::json;
use crate::web_ui::page::{self, PageMode};

pub(crate) type Body = BoxBody<Bytes, io::Error>;

/// The default address. It differs from the addresses of `serve`, because the web UI is often left
/// running.
const DEFAULT_ADDRESS: SocketAddr =
    SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 7390);

/// How often to check for signals.
const SIGNAL_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long to wait after accepting a connection failed, for example for lack of file descriptors.
const RETRY: Duration = Duration::from_millis(200);

/// Binds the listener, calls `begin` to start serving, and waits for a signal. The value that
/// `begin` returns is dropped only after the signal.
pub(crate) fn run_until_signal<T>(
    options: &DemoServerArgs,
    what: &str,
    out: &mut Output,
    begin: impl FnOnce(TcpListener) -> CliResult<T>,
) -> CliResult {
    let failed = CommandError::trying("listen for browsers");
    let listener = match options.http {
        Some(address) => TcpListener::bind(address),
        None => TcpListener::bind(DEFAULT_ADDRESS)
            .or_else(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0))),
    };
    let listener = listener.map_err(|error| match (options.http, error.kind()) {
        (Some(address), io::ErrorKind::AddrInUse) => address_in_use_error("--http", address),
        _ => failed(error),
    })?;
    let address = listener.local_addr().map_err(&failed)?;
    if !address.ip().is_loopback() {
        let what = "anyone who can reach the web UI can change or kill the demo's stores and servers; use a loopback address";
        return Err(CommandError::Usage(what.to_owned()));
    }

    let shutdown = ShutdownGuard::begin();
    let _shown = begin(listener)?;
    let page = format!("http://{address}/");
    out.line(format_args!("{page} shows {what}; press Ctrl-C to stop"))?;
    out.report(fields!("listening", http: &page))?;
    out.flush_stdout()?;
    if !options.no_browser {
        open_browser(&page);
    }

    while shutdown.check().is_ok() {
        waiting::pause(SIGNAL_POLL_INTERVAL);
    }
    out.end(Status::Done, fields!(http: page))
}

/// Opens a page in the browser, if this machine has a graphical session.
fn open_browser(page: &str) {
    let has_screen = ["DISPLAY", "WAYLAND_DISPLAY"].iter().any(|it| std::env::var_os(it).is_some());
    let program = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
    if has_screen || cfg!(target_os = "macos") {
        // A failure can be ignored, because the address has been printed too.
        let _ = Command::new(program).arg(page).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    }
}

/// Serves the files of the web UI and passes all other requests to `handler`, until the returned
/// runtime is dropped.
pub(crate) fn open<F>(
    listener: TcpListener,
    mode: PageMode,
    handler: impl Fn(Request<Incoming>) -> F + Clone + Send + Sync + 'static,
) -> CliResult<Runtime>
where
    F: Future<Output = io::Result<Response<Body>>> + Send + 'static,
{
    let failed = CommandError::trying("start the web server");
    let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.map_err(&failed)?;
    listener.set_nonblocking(true).map_err(&failed)?;
    let inside = runtime.enter();
    let listener = tokio::net::TcpListener::from_std(listener).map_err(&failed)?;

    runtime.spawn(async move {
        loop {
            let Ok((socket, _)) = listener.accept().await else {
                tokio::time::sleep(RETRY).await;
                continue;
            };
            let handler = handler.clone();
            let service = service_fn(move |request| respond(request, mode, handler.clone()));
            // An error only ends this connection.
            tokio::spawn(server::Builder::new().serve_connection(TokioIo::new(socket), service));
        }
    });
    drop(inside);
    Ok(runtime)
}

async fn respond<F: Future<Output = io::Result<Response<Body>>>>(
    request: Request<Incoming>,
    mode: PageMode,
    handler: impl FnOnce(Request<Incoming>) -> F,
) -> Result<Response<Body>, Infallible> {
    if let Err(why) = check_origin(request.headers(), /* is_open */ true) {
        return Ok(error_response(StatusCode::FORBIDDEN, why));
    }

    let path = request.uri().path();
    let file = match path.strip_prefix("/page/") {
        Some(name) => page::file(name).map(|(kind, file)| (kind, file.to_owned())),
        None => (path == "/").then(|| ("text/html", page::front(mode))),
    };
    if request.method() == Method::GET
        && let Some((kind, file)) = file
    {
        let mut page = Response::new(full(file));
        if let Ok(kind) = HeaderValue::try_from(format!("{kind}; charset=utf-8")) {
            page.headers_mut().insert(CONTENT_TYPE, kind);
        }
        let policy = HeaderValue::from_static(page::POLICY);
        page.headers_mut().insert(CONTENT_SECURITY_POLICY, policy);
        return Ok(page);
    }

    let failed = |error: io::Error| error_response(StatusCode::BAD_GATEWAY, error.to_string());
    Ok(handler(request).await.unwrap_or_else(failed))
}

/// Runs work to completion even if the browser disconnects.
pub(crate) async fn run_to_completion<T: Send + 'static>(
    work: impl Future<Output = io::Result<T>> + Send + 'static,
) -> io::Result<T> {
    tokio::spawn(work).await.map_err(io::Error::other)?
}

/// The browser has disconnected.
pub(crate) struct DisconnectedError;

/// Returns a response that streams the events that `produce` sends.
pub(crate) fn stream<F: Future<Output = ()> + Send + 'static>(
    produce: impl FnOnce(Sender<Bytes, io::Error>) -> F,
) -> Response<Body> {
    let (out, body) = Channel::new(4);
    tokio::spawn(produce(out));
    let mut page = Response::new(body.boxed());
    page.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    page
}

pub(crate) async fn send(
    out: &mut Sender<Bytes, io::Error>,
    data: Bytes,
) -> Result<(), DisconnectedError> {
    out.send_data(data).await.map_err(|_| DisconnectedError)
}

pub(crate) fn event(fields: &impl serde::Serialize) -> Bytes {
    [b"data: ", &json::object(fields)[..], b"\n\n"].concat().into()
}

pub(crate) fn full(body: impl Into<Bytes>) -> Body {
    Full::new(body.into()).map_err(|never: Infallible| match never {}).boxed()
}

pub(crate) fn error_response(status: StatusCode, error: String) -> Response<Body> {
    let mut response = Response::new(full(json::line(&fields!("error", error))));
    *response.status_mut() = status;
    response
}

pub(crate) fn method_not_allowed() -> Response<Body> {
    error_response(StatusCode::METHOD_NOT_ALLOWED, "method not allowed".to_owned())
}
