//! The proxy between the browser and the store's process. It forwards requests, records the
//! acknowledged writes, and restarts the process after it is killed.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::channel::Sender;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1 as client;
use hyper::header::HOST;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::RwLock;

use super::store::StoreProcess;
use crate::cli::demo_server::{
    Body, DisconnectedError, event, full, method_not_allowed, run_to_completion, send, stream,
};
use crate::cli::scratch::ScratchDir;
use crate::cli::{CliResult, fields};
use crate::web_ui::live::practice::{InitialContent, Ledger, SHOP, VALUE_SIZE_MAX, Verdict};

/// How long to wait before reconnecting to the store's process.
const RETRY: Duration = Duration::from_millis(20);

/// The practice store.
#[derive(Debug)]
pub(super) struct Practice {
    home: ScratchDir,
    running: RwLock<StoreState>,
    ledger: Mutex<Ledger>,
    /// The port of the most recently killed process. This is kept outside `running`, which stays
    /// locked until the next process is up.
    killed: Mutex<Option<u16>>,
}

#[derive(Debug)]
struct StoreState {
    process: StoreProcess,
    /// The number of stores created so far.
    stores: u64,
    /// The result of checking the acknowledged writes after the last kill. `None` for a new store.
    verdict: Option<Verdict>,
}

impl Practice {
    pub(super) fn begin(home: ScratchDir) -> CliResult<Arc<Practice>> {
        let process = StoreProcess::start(&store_dir(&home, 0), SHOP)?;
        let running = RwLock::new(StoreState { process, stores: 0, verdict: None });
        let ledger = Mutex::new(Ledger::of(SHOP));
        Ok(Arc::new(Practice { home, running, ledger, killed: Mutex::new(None) }))
    }

    /// Handles a request from the web UI.
    pub(super) async fn handle_request(
        self: Arc<Practice>,
        request: Request<Incoming>,
    ) -> io::Result<Response<Body>> {
        let path = request.uri().path();
        match (request.method(), path) {
            (&Method::GET, "/v1/events") => Ok(self.events()),
            (&Method::POST, "/practice/kill") => {
                run_to_completion(async move { self.kill().await }).await?;
                Ok(Response::new(full("")))
            }
            (&Method::POST, "/practice/begin") => {
                let beginning =
                    InitialContent::from_query(request.uri().query().unwrap_or_default());
                run_to_completion(async move { self.reset(beginning).await }).await?;
                Ok(Response::new(full("")))
            }
            (&Method::PUT | &Method::DELETE, _) if path.starts_with("/v1/keys/") => {
                run_to_completion(async move { self.write(request).await }).await
            }
            (&Method::GET, _) => self.read(&request).await,
            _ => Ok(method_not_allowed()),
        }
    }

    async fn forward(&self, request: Request<Full<Bytes>>) -> io::Result<Response<Body>> {
        let port = self.running.read().await.process.port;
        Ok(send_request(port, request).await?.map(|body| body.map_err(io::Error::other).boxed()))
    }

    /// Forwards a read. If the process is killed meanwhile, retries with its replacement.
    async fn read(&self, request: &Request<Incoming>) -> io::Result<Response<Body>> {
        loop {
            let port = self.running.read().await.process.port;
            let mut copy = Request::new(Full::default());
            *copy.uri_mut() = request.uri().clone();
            *copy.headers_mut() = request.headers().clone();
            let answer = self.forward(copy).await;
            if answer.is_ok() || self.running.read().await.process.port == port {
                return answer;
            }
        }
    }

    /// Forwards a write and records its outcome in the ledger, which tracks the acknowledged
    /// writes.
    async fn write(&self, request: Request<Incoming>) -> io::Result<Response<Body>> {
        let (head, body) = request.into_parts();
        let body = Limited::new(body, VALUE_SIZE_MAX).collect().await;
        let body = body.map_err(io::Error::other)?.to_bytes();
        let key = head.uri.path_and_query().map_or("/", |it| it.as_str()).to_owned();
        let written = (key, (head.method == Method::PUT).then(|| body.to_vec()));
        let answer = self.forward(Request::from_parts(head, Full::new(body))).await;
        match &answer {
            Ok(answer) if answer.status().is_success() => self.ledger.lock().acknowledge(written),
            Ok(_) => {}
            Err(_) => self.ledger.lock().record_unknown(written),
        }
        answer
    }

    /// Kills the process, starts a new process on the same files, and checks that every
    /// acknowledged write survived.
    async fn kill(&self) -> io::Result<()> {
        let mut running = self.running.write().await;
        *self.killed.lock() = Some(running.process.port);
        running.process.kill();
        let dir = store_dir(&self.home, running.stores);
        running.process = start_process(dir, InitialContent::Empty).await?;

        let mut found = BTreeMap::new();
        let keys = self.ledger.lock().keys();
        for key in keys {
            let answer = get(running.process.port, &key).await?;
            let is_found = answer.status() == StatusCode::OK;
            let value = answer.into_body().collect().await.map_err(io::Error::other)?.to_bytes();
            found.insert(key, is_found.then(|| value.to_vec()));
        }
        running.verdict = Some(self.ledger.lock().compare(&found));
        Ok(())
    }

    /// Replaces the store with a new one.
    async fn reset(&self, beginning: InitialContent) -> io::Result<()> {
        let mut running = self.running.write().await;
        *self.killed.lock() = None;
        running.process.kill();
        let old = store_dir(&self.home, running.stores);
        running.stores += 1;
        running.process = start_process(store_dir(&self.home, running.stores), beginning).await?;
        running.verdict = None;
        *self.ledger.lock() = Ledger::of(beginning);
        // If this fails, the directory is removed on exit.
        let _ = std::fs::remove_dir_all(old);
        Ok(())
    }

    /// The events of all successive processes as one stream.
    fn events(self: Arc<Practice>) -> Response<Body> {
        stream(async move |mut out| {
            let mut last = None;
            // Ends when the browser disconnects.
            while self.forward_events(&mut last, &mut out).await.is_ok() {
                tokio::time::sleep(RETRY).await;
            }
        })
    }

    /// Forwards the events of the current process, and sends a `killed` event as soon as the
    /// process is killed. After a restart, also sends an `opened` event right after the first
    /// forwarded event. It reports whether the acknowledged writes survived. Fails when the browser
    /// has disconnected.
    async fn forward_events(
        &self,
        last: &mut Option<u16>,
        out: &mut Sender<Bytes, io::Error>,
    ) -> Result<(), DisconnectedError> {
        let (port, verdict, opened_us) = {
            let running = self.running.read().await;
            (running.process.port, running.verdict, running.process.opened_us)
        };
        let verdict = if last.is_some_and(|last| last != port) { verdict } else { None };
        // The process may have been killed again. Its replacement will be up soon.
        let Ok(answer) = get(port, "/v1/events").await else { return Ok(()) };
        *last = Some(port);

        let mut after = verdict
            .map(|verdict| event(&fields!("opened", ..verdict, ms: opened_us as f64 / 1000.0)));
        let mut body = answer.into_body();
        let mut tail = Vec::new();
        while let Some(Ok(frame)) = body.frame().await {
            let Ok(data) = frame.into_data() else { continue };
            tail.extend_from_slice(&data);
            // Forward only complete events. A kill may truncate an event, and the fragment would
            // garble the next event.
            if tail.ends_with(b"\n\n") {
                send(out, std::mem::take(&mut tail).into()).await?;
                if let Some(verdict) = after.take() {
                    send(out, verdict).await?;
                }
            }
        }

        if *self.killed.lock() == Some(port) {
            let acked = self.ledger.lock().acked();
            send(out, event(&fields!("killed", acked))).await?;
        }
        Ok(())
    }
}

fn store_dir(home: &ScratchDir, store: u64) -> PathBuf {
    home.path().join(crate::web_ui::live::practice::name(store))
}

async fn start_process(dir: PathBuf, beginning: InitialContent) -> io::Result<StoreProcess> {
    let started = tokio::task::spawn_blocking(move || StoreProcess::start(&dir, beginning)).await;
    started.map_err(io::Error::other)?.map_err(|error| io::Error::other(error.to_string()))
}

async fn get(port: u16, path: &str) -> io::Result<Response<Incoming>> {
    let request = Request::get(path).header(HOST, "localhost").body(Full::default());
    send_request(port, request.map_err(io::Error::other)?).await
}

/// Sends a request to a process on this machine.
async fn send_request(port: u16, request: Request<Full<Bytes>>) -> io::Result<Response<Incoming>> {
    let stream = TcpStream::connect(("127.0.0.1", port)).await?;
    let (mut sender, connection) =
        client::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    // The connection task ends after the response. Its errors surface through the response.
    tokio::spawn(connection);
    sender.send_request(request).await.map_err(io::Error::other)
}
