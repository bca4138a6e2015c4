//! Runs a cluster on this machine, with each server in a child process. The servers exit when the
//! parent process does.

#![allow(clippy::disallowed_methods, reason = "the child processes use real directories")]

use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;

use crate::cluster::ClusterStatus;
use crate::runtime::waiting;
use crate::server::RespClient;
use crate::server::cluster_client::query_status;
use crate::sys::processes::{ChildProcess, ProcessSignal};

/// The state of a server's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ServerCondition {
    Down,
    Starting,
    Up,
    Paused,
}

#[derive(Debug)]
struct Member {
    /// The server's node number in the cluster.
    node: AtomicU64,
    dir: PathBuf,
    listen: SocketAddr,
    peer_listen: SocketAddr,
    process: Mutex<Option<ChildProcess>>,
    condition: Mutex<ServerCondition>,
}

/// Builds the command that runs `program` as a server for the store in `dir`. The server runs until
/// its standard input is closed. The caller appends the cluster options of `beach serve`.
pub(crate) type ServerCommand = fn(number: u64, program: &Path, dir: &Path) -> Command;

/// A server's address for clients, and its address for the other servers.
pub(crate) type ServerAddresses = [SocketAddr; 2];

/// How long a server may take to answer a status request.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// The ports for the servers. They are below the ephemeral range, because an outgoing connection
/// could take an ephemeral port while its server is down.
const PORTS: Range<u16> = 20_000..32_000;

/// A cluster of child processes. Dropping it kills them.
#[derive(Debug)]
pub(crate) struct LocalCluster {
    members: Vec<Member>,
    /// The path of `beach-server`.
    program: PathBuf,
    command: ServerCommand,
    has_raft: bool,
}

/// Free addresses of this machine for `count` servers.
pub(crate) fn free_addresses(count: u64) -> io::Result<Vec<ServerAddresses>> {
    let skipped = std::process::id() as usize * 61 % PORTS.len();
    let mut ports = PORTS.cycle().skip(skipped).take(PORTS.len());
    let mut free = || {
        let listener = ports.find_map(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok());
        listener.ok_or(io::ErrorKind::AddrInUse)?.local_addr()
    };
    (0..count).map(|_| Ok([free()?, free()?])).collect()
}

impl LocalCluster {
    /// Starts a cluster with a server for each of these addresses.
    pub(crate) fn start(
        dir: &Path,
        program: &Path,
        addresses: Vec<ServerAddresses>,
        command: ServerCommand,
    ) -> io::Result<LocalCluster> {
        let cluster = LocalCluster::new(dir, program, addresses, command);
        let first = cluster.members[0].peer_listen.to_string();
        fs::create_dir_all(dir)?;
        let mut init = Command::new(program);
        init.args(["--quiet", "cluster", "init"]).arg(cluster.dir(0)).env_remove("BEACH_DB");
        if !ChildProcess::start(&mut init)?.wait()?.success() {
            return Err(io::Error::other("could not create the cluster; see the error above"));
        }

        cluster.run(0, &[])?;
        for number in 1..cluster.count() {
            cluster.run(number, &["--join", &first])?;
        }
        Ok(cluster)
    }

    /// Starts one server that belongs to no cluster.
    pub(crate) fn start_without_raft(
        dir: &Path,
        program: &Path,
        command: ServerCommand,
    ) -> io::Result<LocalCluster> {
        let servers = LocalCluster::new(dir, program, free_addresses(1)?, command);
        let alone = LocalCluster { has_raft: false, ..servers };
        alone.restart(0)?;
        Ok(alone)
    }

    fn new(
        dir: &Path,
        program: &Path,
        addresses: Vec<ServerAddresses>,
        command: ServerCommand,
    ) -> LocalCluster {
        let mut members = Vec::new();
        for (number, [listen, peer_listen]) in (1..).zip(addresses) {
            members.push(Member {
                node: AtomicU64::new(number),
                dir: dir.join(format!("n{number}")),
                listen,
                peer_listen,
                process: Mutex::default(),
                condition: Mutex::new(ServerCondition::Down),
            });
        }
        LocalCluster { members, program: program.to_owned(), command, has_raft: true }
    }

    fn run(&self, number: u64, words: &[&str]) -> io::Result<()> {
        let member = &self.members[number as usize];
        let mut process = member.process.lock();
        if process.as_mut().is_some_and(ChildProcess::is_running) {
            return Ok(());
        }

        *member.condition.lock() = ServerCondition::Starting;
        process.insert(ChildProcess::start(&mut self.command_line(number, words))?).line()?;
        *member.condition.lock() = ServerCondition::Up;
        Ok(())
    }

    fn command_line(&self, number: u64, words: &[&str]) -> Command {
        let member = &self.members[number as usize];
        let mut command = (self.command)(number, &self.program, &member.dir);
        command.arg("--listen").arg(member.listen.to_string());
        if self.has_raft {
            command.arg("--node").arg(member.node.load(Ordering::Acquire).to_string());
            command.arg("--peer-listen").arg(member.peer_listen.to_string()).args(words);
        }
        // Use a separate process group, so that Ctrl-C does not reach the server. Also, if this
        // process dies while the server is paused, the kernel resumes the server, which then exits.
        command.process_group(0);
        command
    }

    /// Returns the peer address of a server other than `number`.
    fn next_peer(&self, number: u64) -> String {
        self.members[(number as usize + 1) % self.members.len()].peer_listen.to_string()
    }

    pub(crate) fn has_raft(&self) -> bool {
        self.has_raft
    }

    pub(crate) fn count(&self) -> u64 {
        self.members.len() as u64
    }

    /// The node number of a server in the cluster.
    pub(crate) fn node(&self, number: u64) -> u64 {
        self.members[number as usize].node.load(Ordering::Acquire)
    }

    /// Waits until every server reports that all servers are voters. Until then, the cluster
    /// tolerates fewer failures than its size suggests. With `fully_applied`, also waits until all
    /// servers have applied the whole Raft log.
    pub(crate) fn wait_until_ready(
        &self,
        timeout: Duration,
        fully_applied: bool,
    ) -> io::Result<()> {
        let began = waiting::now();
        let query = |member: &Member| {
            query_status(&mut RespClient::connect_with_timeout(member.listen, STATUS_TIMEOUT).ok()?)
        };

        loop {
            let all: Option<Vec<ClusterStatus>> = self.members.iter().map(query).collect();
            let all = all.unwrap_or_default();
            let votes = |it: &ClusterStatus| it.members.iter().filter(|it| it.votes).count();
            let last = all.iter().map(|it| it.last).max();
            let is_done = |status| {
                votes(status) == self.members.len()
                    && (!fully_applied || Some(status.applied) == last)
            };
            if !all.is_empty() && all.iter().all(is_done) {
                return Ok(());
            }

            if began.elapsed() > timeout {
                let progress = |it: &ClusterStatus| {
                    format!(
                        "; server {} knows {} voters and has applied {} of {} entries",
                        it.node,
                        votes(it),
                        it.applied,
                        it.last
                    )
                };
                let details: String = all.iter().map(progress).collect();
                let what =
                    format!("the servers are not all ready after {} s{details}", timeout.as_secs());
                return Err(io::Error::new(io::ErrorKind::TimedOut, what));
            }
            waiting::pause(Duration::from_millis(20));
        }
    }

    /// The servers' addresses for clients.
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.members.iter().map(|member| member.listen).collect()
    }

    /// The directory of a server's store.
    pub(crate) fn dir(&self, number: u64) -> &Path {
        &self.members[number as usize].dir
    }

    pub(crate) fn condition(&self, number: u64) -> ServerCondition {
        let member = &self.members[number as usize];
        // If the process lock is taken, another thread is starting or killing the server and
        // updates the condition itself.
        if let Some(mut process) = member.process.try_lock()
            && !process.as_mut().is_some_and(ChildProcess::is_running)
        {
            *member.condition.lock() = ServerCondition::Down;
        }
        *member.condition.lock()
    }

    pub(crate) fn kill(&self, number: u64) {
        let member = &self.members[number as usize];
        if let Some(process) = member.process.lock().take() {
            *member.condition.lock() = ServerCondition::Down;
            drop(process);
        }
    }

    pub(crate) fn send_signal(&self, number: u64, signal: ProcessSignal) {
        let member = &self.members[number as usize];
        let process = member.process.lock();
        let Some(process) = &*process else { return };
        process.signal(signal);
        match signal {
            ProcessSignal::Pause => *member.condition.lock() = ServerCondition::Paused,
            ProcessSignal::Continue => *member.condition.lock() = ServerCondition::Up,
            ProcessSignal::End => {}
        }
    }

    /// Shuts a server down gracefully, and waits for it to exit.
    pub(crate) fn shut_down(&self, number: u64) -> io::Result<()> {
        self.send_signal(number, ProcessSignal::End);
        let process = self.members[number as usize].process.lock().take();
        let Some(mut process) = process else { return Ok(()) };
        let status = process.wait()?;
        if !status.success() {
            return Err(io::Error::other(format!("server {} failed: {status}", number + 1)));
        }
        Ok(())
    }

    /// Replaces server `number` with a new server that has an empty store, and that joins the
    /// cluster as node `node`.
    pub(crate) fn replace(&self, number: u64, node: u64) -> io::Result<()> {
        self.kill(number);
        let member = &self.members[number as usize];
        fs::remove_dir_all(&member.dir)?;
        member.node.store(node, Ordering::Release);
        self.run(number, &["--join", &self.next_peer(number)])
    }

    /// Kills a server, empties its directory, and starts it under its old number, with or without
    /// `--join`. Returns whether it has begun to serve clients. It is down afterwards.
    pub(crate) fn serves_after_wipe(&self, number: u64, joins: bool) -> io::Result<bool> {
        self.kill(number);
        fs::remove_dir_all(self.dir(number))?;
        fs::create_dir(self.dir(number))?;

        let peer = self.next_peer(number);
        let words: &[&str] = if joins { &["--join", &peer] } else { &[] };
        let mut command = self.command_line(number, words);
        Ok(ChildProcess::start(command.stderr(Stdio::null()))?.line().is_ok())
    }

    /// Restarts a server, unless it is running.
    pub(crate) fn restart(&self, number: u64) -> io::Result<()> {
        self.run(number, &[])
    }
}
