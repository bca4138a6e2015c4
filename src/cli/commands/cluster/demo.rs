//! `cluster demo`: runs three servers and some writing clients, with a web UI that shows the
//! servers and can kill, pause and disconnect them.

mod load;
mod sight;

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

use crate::cli::commands::stage::{
    self, Body, StageArgs, event, full, no_use, send, stream, to_its_end, told,
};
use crate::cli::crew::{ServerCondition, ServerCrew, free_addresses};
use crate::cli::scratch::ScratchDir;
use crate::cli::{CommandError, Outcome, Output, fields, waiting};
use crate::page::PageMode;
use crate::runtime::processes::ProcessOrder;
use crate::server::{Answer, Caller};
use load::Load;
use sight::Sight;

const SERVERS: u64 = 3;

/// How often the servers' state is sent to the web UI.
const BEAT: Duration = Duration::from_millis(100);

/// How long to wait at startup until all servers are voters.
const START_MAX: Duration = Duration::from_secs(60);

/// How long to wait for a server's reply, which should come immediately.
const PATIENCE: Duration = Duration::from_secs(1);

/// The servers and clients that the web UI shows.
#[derive(Debug)]
struct ClusterDemo {
    crew: ServerCrew,
    began: Instant,
    /// The last known state of each server.
    sights: Vec<Sight>,
    load: Load,
    is_over: AtomicBool,
    /// The directory of the stores; declared last, so that it is removed after the servers have stopped.
    _home: ScratchDir,
}

/// The running demo; dropping it stops everything.
#[derive(Debug)]
struct RunningDemo {
    door: Option<Runtime>,
    demo: Arc<ClusterDemo>,
    threads: Vec<JoinHandle<()>>,
}

/// Runs the demo until a signal arrives.
pub(super) fn demo(wanted: &StageArgs, out: &mut Output) -> Outcome {
    stage::show(wanted, "a cluster of three servers", out, RunningDemo::begin)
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

impl RunningDemo {
    fn begin(listener: TcpListener) -> Outcome<RunningDemo> {
        let home = ScratchDir::create("cluster")?;
        let crew = free_addresses(SERVERS).and_then(|it| ServerCrew::start(&home.0, it, serve));
        let crew = crew.map_err(CommandError::trying("start the servers"))?;
        crew.settle(START_MAX, false).map_err(CommandError::trying("begin a cluster"))?;
        let sights = (0..SERVERS).map(|_| Sight::default()).collect();
        let (began, is_over) = (waiting::now(), AtomicBool::new(false));
        let demo = ClusterDemo { crew, began, sights, load: Load::new(), is_over, _home: home };
        let demo = Arc::new(demo);
        let mut running = RunningDemo { door: None, demo: Arc::clone(&demo), threads: Vec::new() };
        for number in 0..SERVERS {
            running.spawn(move |demo| demo.look_at(number))?;
        }
        for client in 0..load::CLIENTS {
            running.spawn(move |demo| demo.write(client))?;
        }
        let answer = move |request| Arc::clone(&demo).answer(request);
        running.door = Some(stage::open(listener, PageMode::Cluster, answer)?);
        Ok(running)
    }

    fn spawn(&mut self, work: impl FnOnce(&ClusterDemo) + Send + 'static) -> Outcome<()> {
        let demo = Arc::clone(&self.demo);
        let thread = std::thread::Builder::new().spawn(move || work(&demo));
        self.threads.push(thread.map_err(CommandError::trying("start a thread"))?);
        Ok(())
    }
}

impl Drop for RunningDemo {
    fn drop(&mut self) {
        self.demo.is_over.store(true, Ordering::Release);
        drop(self.door.take());
        // Unblocks the threads that wait for a reply.
        (0..SERVERS).for_each(|number| self.demo.crew.kill(number));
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
    fn connect(&self, number: u64) -> Option<Caller> {
        if self.crew.condition(number) != ServerCondition::Up {
            return None;
        }
        Caller::connect_with_patience(self.crew.addresses()[number as usize], PATIENCE).ok()
    }

    /// Handles requests from the web UI: `/v1/events`, and actions such as `/servers/2/kill`.
    async fn answer(self: Arc<Self>, request: Request<Incoming>) -> io::Result<Response<Body>> {
        let path = request.uri().path().to_owned();
        if (request.method(), &*path) == (&Method::GET, "/v1/events") {
            return Ok(stream(async move |mut out| {
                // Ends when the browser disconnects.
                while send(&mut out, event(&self.state())).await.is_ok() {
                    tokio::time::sleep(BEAT).await;
                }
            }));
        }
        let order = path.strip_prefix("/servers/").and_then(|it| it.split_once('/'));
        let number = order.and_then(|(number, _)| number.parse().ok());
        let Some((number, (_, order))) =
            number.zip(order).filter(|(number, _)| (1..=SERVERS).contains(number))
        else {
            return Ok(told(StatusCode::NOT_FOUND, "not found".to_owned()));
        };
        if request.method() != Method::POST {
            return Ok(no_use());
        }
        let order = order.to_owned();
        let obey = tokio::task::spawn_blocking(move || self.obey(number - 1, &order));
        to_its_end(async { obey.await.map_err(io::Error::other)? }).await?;
        Ok(Response::new(full("")))
    }

    /// Carries out an action on a server.
    fn obey(&self, number: u64, order: &str) -> io::Result<()> {
        match order {
            "kill" => self.crew.kill(number),
            "start" => {
                self.sights[number as usize].cable(false);
                self.crew.restart(number)?;
            }
            "pause" => self.crew.tell(number, ProcessOrder::Pause),
            "continue" => self.crew.tell(number, ProcessOrder::Continue),
            "pull" | "plug" => {
                let is_pulled = order == "pull";
                let mut server = self.connect(number).ok_or(io::ErrorKind::NotConnected)?;
                let answer =
                    server.ask(&["RAFT", "ISOLATE", if is_pulled { "ON" } else { "OFF" }])?;
                if answer != Answer::Word("OK".to_owned()) {
                    return Err(io::Error::other(format!("unexpected reply: {answer:?}")));
                }
                self.sights[number as usize].cable(is_pulled);
            }
            _ => return Err(io::Error::other("unknown action")),
        }
        Ok(())
    }

    /// The current state of servers and clients.
    fn state(&self) -> impl serde::Serialize + use<> {
        let sight =
            |(number, sight): (u64, &Sight)| sight.state(number + 1, self.crew.condition(number));
        let servers: Vec<_> = (0..).zip(&self.sights).map(sight).collect();
        let ms = self.began.elapsed().as_millis() as u64;
        fields!("cluster", ms, servers, load: self.load.state())
    }
}
