//! `cluster demo`: runs three servers and some writing clients, with a web UI that shows the
//! servers and can kill, pause and partition them.

mod load;
mod status;
mod trace;

use std::io;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use hyper::body::Incoming;
use hyper::{Method, Request, Response, StatusCode};
use tokio::runtime::Runtime;

use crate::cli::scratch::ScratchDir;
use crate::cli::{CliResult, CommandError, Output, fields, waiting};
use crate::commands::args::DemoServerArgs;
use crate::commands::serving::demo_server::{
    self, Body, error_response, event, full, method_not_allowed, run_to_completion, send, stream,
};
use crate::server::local_cluster::{LocalCluster, ServerCondition, free_addresses};
use crate::server::{RespClient, RespValue};
use crate::sys::processes::ProcessSignal;
use crate::web_ui::page::PageMode;
use load::Load;
use status::ClusterMonitor;
use trace::ServerTracer;

const SERVERS: u64 = 3;

/// How often the servers' state is sent to the web UI.
const UPDATE_INTERVAL: Duration = Duration::from_millis(100);

/// How long to wait at startup until all servers are voters.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// How long to wait for a server's reply, which should come immediately.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// The servers and clients that the web UI shows.
#[derive(Debug)]
struct ClusterDemo {
    cluster: LocalCluster,
    began: Instant,
    monitor: ClusterMonitor,
    tracers: Vec<ServerTracer>,
    load: Load,
    is_over: AtomicBool,
    /// The directory of the stores; declared last, so that it is removed after the servers have stopped.
    _home: ScratchDir,
}

/// The running demo; dropping it stops everything.
#[derive(Debug)]
struct RunningDemo {
    web_server: Option<Runtime>,
    demo: Arc<ClusterDemo>,
    threads: Vec<JoinHandle<()>>,
}

/// Runs the demo until a signal arrives.
pub(super) fn demo(options: &DemoServerArgs, out: &mut Output) -> CliResult {
    demo_server::run_until_signal(options, "a cluster of three servers", out, RunningDemo::begin)
}

/// The command `beach serve`, without this process's `BEACH_` variables.
fn serve(_: u64, program: &Path, dir: &Path) -> Command {
    let mut command = Command::new(program);
    let names = std::env::vars_os().map(|(name, _)| name);
    for name in names.filter(|it| it.as_encoded_bytes().starts_with(b"BEACH_")) {
        command.env_remove(name);
    }
    command.arg("--db").arg(dir).args(["-q", "serve", "--attended", "--memory", "64M"]);
    command
}

/// Parses a path such as `/servers/2/kill` into the server's number, starting at 1, and the action.
fn parse_action(path: &str) -> Option<(u64, &str)> {
    let (number, action) = path.strip_prefix("/servers/")?.split_once('/')?;
    let number = number.parse().ok()?;
    (1..=SERVERS).contains(&number).then_some((number, action))
}

impl RunningDemo {
    fn begin(listener: TcpListener) -> CliResult<RunningDemo> {
        let home = ScratchDir::create("cluster")?;
        let program = crate::cli::server_process::program()?;
        let cluster = free_addresses(SERVERS)
            .and_then(|addresses| LocalCluster::start(home.path(), &program, addresses, serve));
        let cluster = cluster.map_err(CommandError::trying("start the servers"))?;
        cluster
            .wait_until_ready(START_TIMEOUT, /* fully_applied */ false)
            .map_err(CommandError::trying("start a cluster"))?;

        let demo = Arc::new(ClusterDemo {
            cluster,
            began: waiting::now(),
            monitor: ClusterMonitor::default(),
            tracers: (0..SERVERS).map(|_| ServerTracer::default()).collect(),
            load: Load::new(),
            is_over: AtomicBool::new(false),
            _home: home,
        });
        let mut running =
            RunningDemo { web_server: None, demo: Arc::clone(&demo), threads: Vec::new() };
        running.spawn(ClusterDemo::poll_servers)?;
        for number in 0..SERVERS {
            running.spawn(move |demo| demo.trace_server(number))?;
        }
        for client in 0..load::CLIENTS {
            running.spawn(move |demo| demo.write(client))?;
        }

        let answer = move |request| Arc::clone(&demo).handle_request(request);
        running.web_server = Some(demo_server::open(listener, PageMode::Cluster, answer)?);
        Ok(running)
    }

    fn spawn(&mut self, work: impl FnOnce(&ClusterDemo) + Send + 'static) -> CliResult<()> {
        let demo = Arc::clone(&self.demo);
        let thread = std::thread::Builder::new().spawn(move || work(&demo));
        self.threads.push(thread.map_err(CommandError::trying("start a thread"))?);
        Ok(())
    }
}

impl Drop for RunningDemo {
    fn drop(&mut self) {
        self.demo.is_over.store(true, Ordering::Release);
        drop(self.web_server.take());
        // Kill the servers before joining the threads, to unblock any thread that waits for a
        // reply.
        for number in 0..SERVERS {
            self.demo.cluster.kill(number);
        }
        for thread in self.threads.drain(..) {
            // If the thread panicked, it has printed why.
            let _ = thread.join();
        }
    }
}

impl ClusterDemo {
    fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Acquire)
    }

    /// Connects to a server, if it is up.
    fn connect(&self, number: u64) -> Option<RespClient> {
        if self.cluster.condition(number) != ServerCondition::Up {
            return None;
        }
        RespClient::connect_with_timeout(self.cluster.addresses()[number as usize], REPLY_TIMEOUT)
            .ok()
    }

    /// Handles requests from the web UI: `/v1/events`, and actions such as `/servers/2/kill`.
    async fn handle_request(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> io::Result<Response<Body>> {
        let path = request.uri().path().to_owned();
        if request.method() == Method::GET && path == "/v1/events" {
            return Ok(stream(async move |mut out| {
                // Ends when the browser disconnects.
                while send(&mut out, event(&self.state())).await.is_ok() {
                    tokio::time::sleep(UPDATE_INTERVAL).await;
                }
            }));
        }

        let Some((number, action)) = parse_action(&path) else {
            return Ok(error_response(StatusCode::NOT_FOUND, "not found".to_owned()));
        };
        if request.method() != Method::POST {
            return Ok(method_not_allowed());
        }

        let action = action.to_owned();
        let task = tokio::task::spawn_blocking(move || self.run_action(number - 1, &action));
        run_to_completion(async { task.await.map_err(io::Error::other)? }).await?;
        Ok(Response::new(full("")))
    }

    /// Carries out an action on a server.
    fn run_action(&self, number: u64, action: &str) -> io::Result<()> {
        match action {
            "kill" => self.cluster.kill(number),
            "start" => {
                self.monitor.set_isolated(number, false);
                self.cluster.restart(number)?;
            }
            "pause" => self.cluster.send_signal(number, ProcessSignal::Pause),
            "continue" => self.cluster.send_signal(number, ProcessSignal::Continue),
            "pull" | "plug" => {
                let is_isolated = action == "pull";
                let mut server = self.connect(number).ok_or(io::ErrorKind::NotConnected)?;
                let answer =
                    server.call(&["RAFT", "ISOLATE", if is_isolated { "ON" } else { "OFF" }])?;
                if answer != RespValue::Word("OK".to_owned()) {
                    return Err(io::Error::other(format!(
                        "unexpected reply: {}",
                        answer.describe()
                    )));
                }
                self.monitor.set_isolated(number, is_isolated);
            }
            _ => return Err(io::Error::other("unknown action")),
        }
        Ok(())
    }

    /// The current state of servers and clients.
    fn state(&self) -> impl serde::Serialize + use<> {
        let servers = self.monitor.state(&self.cluster);
        let ms = self.began.elapsed().as_millis() as u64;
        fields!("cluster", ms, servers, load: self.load.state())
    }
}
