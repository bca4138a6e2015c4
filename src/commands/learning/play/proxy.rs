//! The proxy between the browser and the store's process. It forwards requests, records the
//! acknowledged writes, and restarts the process after it has ended.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::channel::Sender;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1 as client;
use hyper::header::HOST;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::RwLock;
use tokio::time::timeout;

use super::store::StoreProcess;
use crate::cli::scratch::ScratchDir;
use crate::cli::{CliResult, fields};
use crate::commands::serving::demo_server::{
    Body, DisconnectedError, error_response, event, full, method_not_allowed, run_to_completion,
    send, stream,
};
use crate::text::json;
use crate::web_ui::live::practice::{
    DEMO_REFUSED, InitialContent, Ledger, VALUE_SIZE_MAX, VALUE_TOO_LARGE, Verdict,
};

/// How long to wait before reconnecting to the store's process.
const RETRY: Duration = Duration::from_millis(20);

/// How long a request waits for the store's process, which may have been paused from outside.
const RESPONSE_WAIT_MAX: Duration = Duration::from_secs(30);

/// A process that ends by itself, or by a signal from outside, is restarted this many times in a row.
const RESTARTS_MAX: u32 = 5;

/// Who sends a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Writer {
    User,
    /// The page, while it puts and deletes by itself.
    Demo,
}

/// A practice store.
#[derive(Debug)]
pub(super) struct Practice {
    /// Whether anybody but the demo has written to the store. Each write holds this lock, which is
    /// taken before `running`.
    has_user_writes: tokio::sync::Mutex<bool>,
    running: RwLock<StoreState>,
    ledger: Mutex<Ledger>,
    /// This is dropped last, after the process has been killed.
    home: ScratchDir,
}

#[derive(Debug)]
struct StoreState {
    /// The process, or the reason why there is none.
    process: Result<StoreProcess, String>,
    generation: Generation,
    /// The number of restarts since the user last killed or reset the store.
    restarts: u32,
    /// Whether SIGKILL ended the previous process.
    was_killed: bool,
    /// The result of checking the acknowledged writes after the last restart. `None` for a new store.
    verdict: Option<Verdict>,
}

/// Identifies one process of one store.
#[derive(Clone, Copy, Debug, Default)]
struct Generation {
    /// The number of stores that were created before this one.
    store: u64,
    /// The number of processes that have ended.
    ends: u64,
}

impl StoreState {
    fn port(&self) -> io::Result<u16> {
        self.process.as_ref().map(|it| it.port).map_err(|why| io::Error::other(why.clone()))
    }

    /// Ends the process, and records why none is running.
    fn stop(&mut self, why: String) {
        if let Ok(mut process) = std::mem::replace(&mut self.process, Err(why)) {
            self.was_killed = process.kill();
            self.generation.ends += 1;
        }
    }
}

impl Practice {
    pub(super) fn begin(content: InitialContent) -> CliResult<Arc<Practice>> {
        let home = ScratchDir::create("play")?;
        let running = RwLock::new(StoreState {
            process: Ok(StoreProcess::start(&store_dir(&home, 0), Some(content))?),
            generation: Generation::default(),
            restarts: 0,
            was_killed: false,
            verdict: None,
        });
        let ledger = Mutex::new(Ledger::of(content));
        Ok(Arc::new(Practice { has_user_writes: false.into(), running, ledger, home }))
    }

    /// Handles a request from the web UI.
    pub(super) async fn handle_request(
        self: Arc<Practice>,
        request: Request<Incoming>,
        writer: Writer,
    ) -> io::Result<Response<Body>> {
        let path = request.uri().path();
        match (request.method(), path) {
            (&Method::GET, "/v1/events") => self.events().await,
            (&Method::GET, "/practice/demo") => {
                let allowed = !*self.has_user_writes.lock().await;
                Ok(Response::new(full(json::line(&fields!(allowed)))))
            }
            (&Method::POST, "/practice/kill") => {
                run_to_completion(async move { self.kill().await }).await?;
                Ok(Response::new(full("")))
            }
            (&Method::POST, "/practice/begin") => {
                let content = InitialContent::from_query(request.uri().query().unwrap_or_default());
                run_to_completion(async move { self.reset(content).await }).await?;
                Ok(Response::new(full("")))
            }
            (&Method::PUT | &Method::DELETE, _) if path.starts_with("/v1/keys/") => {
                run_to_completion(async move { self.write(request, writer).await }).await
            }
            (&Method::GET, _) => self.read(&request).await,
            _ => Ok(method_not_allowed()),
        }
    }

    /// Restarts the process if it has ended without an order from the page.
    pub(super) async fn restart_if_ended(&self) {
        let mut running = self.running.write().await;
        if running.process.as_mut().is_ok_and(|process| !process.is_running()) {
            running.restarts += 1;
            self.restart(&mut running).await;
        }
    }

    /// Ends the process for good. The files are removed after the last request.
    pub(super) async fn discard(&self) {
        self.running.write().await.stop("the lesson's store was discarded".to_owned());
    }

    async fn forward(&self, request: Request<Full<Bytes>>) -> io::Result<Response<Body>> {
        let port = self.running.read().await.port()?;
        Ok(send_request(port, request).await?.map(|body| body.map_err(io::Error::other).boxed()))
    }

    /// Forwards a read. If the process is killed meanwhile, retries with its replacement.
    async fn read(&self, request: &Request<Incoming>) -> io::Result<Response<Body>> {
        loop {
            let port = self.running.read().await.port()?;
            let mut copy = Request::new(Full::default());
            *copy.uri_mut() = request.uri().clone();
            *copy.headers_mut() = request.headers().clone();
            let answer = self.forward(copy).await;
            if answer.is_ok() || self.running.read().await.port()? == port {
                return answer;
            }
        }
    }

    /// Forwards a write and records its outcome in the ledger, which tracks the acknowledged
    /// writes.
    async fn write(
        &self,
        request: Request<Incoming>,
        writer: Writer,
    ) -> io::Result<Response<Body>> {
        let (head, body) = request.into_parts();
        let body = Limited::new(body, VALUE_SIZE_MAX).collect().await;
        if body.as_ref().is_err_and(|error| error.is::<LengthLimitError>()) {
            return Ok(error_response(StatusCode::PAYLOAD_TOO_LARGE, VALUE_TOO_LARGE.to_owned()));
        }
        let body = body.map_err(io::Error::other)?.to_bytes();
        let key = head.uri.path_and_query().map_or("/", |it| it.as_str()).to_owned();
        let written = (key, (head.method == Method::PUT).then(|| body.to_vec()));

        let mut has_user_writes = self.has_user_writes.lock().await;
        if writer == Writer::Demo && *has_user_writes {
            return Ok(error_response(StatusCode::CONFLICT, DEMO_REFUSED.to_owned()));
        }
        *has_user_writes |= writer == Writer::User;

        let answer = self.forward(Request::from_parts(head, Full::new(body))).await;
        match &answer {
            Ok(answer) if answer.status().is_success() => self.ledger.lock().acknowledge(written),
            Ok(_) => {}
            Err(_) => self.ledger.lock().record_unknown(written),
        }
        answer
    }

    /// Kills the process on the user's order, and waits for its replacement.
    async fn kill(&self) -> io::Result<()> {
        let mut running = self.running.write().await;
        running.restarts = 0;
        self.restart(&mut running).await;
        running.port().map(drop)
    }

    /// Starts a new process on the same files, and checks that every acknowledged write survived.
    async fn restart(&self, running: &mut StoreState) {
        running.stop(format!(
            "the store's process has ended again after {RESTARTS_MAX} restarts, so it stays down. \
             Press Kill −9 to recover the store"
        ));
        if running.restarts > RESTARTS_MAX {
            return;
        }

        running.process =
            start_process(store_dir(&self.home, running.generation.store), None).await;
        // If the check fails, the process has ended again, and the next restart repeats the check.
        running.verdict = self.check_ledger(running).await.ok();
    }

    async fn check_ledger(&self, running: &StoreState) -> io::Result<Verdict> {
        let mut found = BTreeMap::new();
        let keys = self.ledger.lock().keys();
        for key in keys {
            let answer = get(running.port()?, &key).await?;
            let is_found = answer.status() == StatusCode::OK;
            let value = answer.into_body().collect().await.map_err(io::Error::other)?.to_bytes();
            found.insert(key, is_found.then(|| value.to_vec()));
        }
        Ok(self.ledger.lock().compare(&found))
    }

    /// Replaces the store with a new one.
    async fn reset(&self, content: InitialContent) -> io::Result<()> {
        let mut has_user_writes = self.has_user_writes.lock().await;
        let mut running = self.running.write().await;
        running.stop("the store is being replaced".to_owned());
        // If this fails, the directory is removed on exit.
        let _ = std::fs::remove_dir_all(store_dir(&self.home, running.generation.store));

        running.generation.store += 1;
        running.restarts = 0;
        running.verdict = None;
        *has_user_writes = false;
        *self.ledger.lock() = Ledger::of(content);
        let dir = store_dir(&self.home, running.generation.store);
        running.process = start_process(dir, Some(content)).await;
        running.port().map(drop)
    }

    /// Streams the events of all successive processes. Fails with the reason if no process runs.
    async fn events(self: Arc<Practice>) -> io::Result<Response<Body>> {
        let mut seen = {
            let running = self.running.read().await;
            running.port()?;
            running.generation
        };
        Ok(stream(async move |mut out| {
            while self.forward_events(&mut seen, &mut out).await.is_ok() {
                tokio::time::sleep(RETRY).await;
            }
        }))
    }

    /// Forwards the events of the current process. If that has replaced the process in `seen`, a
    /// `killed` event comes first, and an `opened` event follows the first forwarded event. That
    /// one reports whether the acknowledged writes survived.
    ///
    /// Fails when the browser has disconnected, or no process runs any more.
    async fn forward_events(
        &self,
        seen: &mut Generation,
        out: &mut Sender<Bytes, io::Error>,
    ) -> Result<(), DisconnectedError> {
        let running = self.running.read().await;
        let was_restarted =
            running.generation.store == seen.store && running.generation.ends > seen.ends;
        *seen = running.generation;
        let port = running.port();
        let exited = (!running.was_killed).then_some(true);
        let mut after = None;
        if was_restarted && let (Ok(process), Some(verdict)) = (&running.process, running.verdict) {
            let ms = process.opened_us as f64 / 1000.0;
            after = Some(event(&fields!("opened", ..verdict, ms)));
        }
        // A slow browser must not hold the lock.
        drop(running);

        if was_restarted {
            send(out, event(&fields!("killed", exited))).await?;
        }
        let port = port.map_err(|_| DisconnectedError)?;
        // The process may have ended again. Its replacement will be up soon.
        let Ok(answer) = get(port, "/v1/events").await else { return Ok(()) };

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
        Ok(())
    }
}

fn store_dir(home: &ScratchDir, store: u64) -> PathBuf {
    home.path().join(crate::web_ui::live::practice::name(store))
}

async fn start_process(
    dir: PathBuf,
    content: Option<InitialContent>,
) -> Result<StoreProcess, String> {
    let failed = |error: String| format!("the store did not start: {error}");
    let started = tokio::task::spawn_blocking(move || StoreProcess::start(&dir, content)).await;
    started.map_err(|error| failed(error.to_string()))?.map_err(|error| failed(error.to_string()))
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

    let Ok(response) = timeout(RESPONSE_WAIT_MAX, sender.send_request(request)).await else {
        let why = "the store's process does not respond. Press Kill −9 to recover the store";
        return Err(io::Error::new(io::ErrorKind::TimedOut, why));
    };
    response.map_err(io::Error::other)
}
