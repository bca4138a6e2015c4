//! The servers of a cluster, each in its own process.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::network::ServerNetworks;
use super::{ClusterTest, ClusterTestError, Scope};
use crate::cluster::NodeOptions;
use crate::format::batch::TIME_KEY;
use crate::format::filename::CLUSTER_LOG;
use crate::lab::model::oracle::owned;
use crate::lab::tiny_options;
use crate::runtime::threads::ThreadRuntime;
use crate::runtime::wrong_clock::WrongClock;
use crate::runtime::{Runtime, waiting};
use crate::server::local_cluster::{LocalCluster, free_addresses};
use crate::server::{Server, ServerOptions};
use crate::vfs::fault::{FaultVfs, OpKind};
use crate::vfs::os::OsVfs;
use crate::vfs::{Access, Vfs};
use crate::{Clock, Db, Error, Key, Keyspace};

/// How long after the last write the servers may still differ.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(10);

/// How far a skewed clock is ahead.
const SKEW_MS: u64 = 7_200_000;

/// A fault to inject into a server's disk or clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::EnumString, strum::IntoStaticStr)]
pub(super) enum MachineFault {
    SlowDisk,
    /// No fsync returns.
    StalledDisk,
    /// No fsync of the store returns, but those of the Raft log still do.
    StalledStore,
    /// The disk reports little free space, but writes succeed.
    NearlyFullDisk,
    /// Writes that need more space fail.
    FullDisk,
    SkewedClock,
    /// The test is corrupting the server's SSTables.
    Corruption,
}

/// The path of the control file next to a store, which names the fault to inject.
fn fault_file(dir: &Path) -> PathBuf {
    dir.with_extension("fault")
}

fn read_fault(file: &Path) -> Option<MachineFault> {
    std::fs::read_to_string(file).ok()?.parse().ok()
}

/// The path of the file next to a store to which its server writes its HTTP address.
fn http_file(dir: &Path) -> PathBuf {
    dir.with_extension("http")
}

/// Returns the HTTP address of a running server. The port changes with each start.
pub(super) fn http_address(dir: &Path) -> Option<SocketAddr> {
    std::fs::read_to_string(http_file(dir)).ok()?.parse().ok()
}

/// Returns the index of the last entry that a server has purged from its Raft log. Returns `None`
/// if there is no such entry, or if the server changed the files while they were being read.
pub(super) fn last_purged_index(dir: &Path) -> Option<u64> {
    let purged = waiting::retry_while_moved(|| {
        let log = Db::open_read_only(dir.join(CLUSTER_LOG))?;
        Ok(log.get("purged")?.map(|it| it.to_vec()))
    });
    let purged = purged.ok()??;
    let log_id: serde_json::Value = serde_json::from_slice(&purged).ok()?;
    log_id["index"].as_u64()
}

/// Injects a fault into a server from now on, or heals the server.
pub(super) fn set_fault(dir: &Path, fault: Option<MachineFault>) -> io::Result<()> {
    // The file is replaced atomically, so that the server is not healed between two faults.
    let next = dir.with_extension("next-fault");
    std::fs::write(&next, fault.map_or("", <&str>::from))?;
    std::fs::rename(next, fault_file(dir))
}

/// Overwrites some bytes in the first block of each SSTable of a store.
pub(super) fn corrupt_tables(dir: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        // The server may have just removed the file.
        if path.extension().is_some_and(|it| it == "sst")
            && let Ok(file) = OsVfs.open(&path, Access::ReadWrite)
        {
            file.write_at(b"corrupt", 8).map_err(io::Error::other)?;
        }
    }
    Ok(())
}

/// Returns a file system that injects the fault named in the control file. It sets `was_full` when
/// it fails a call.
fn faulty_disk(dir: &Path, was_full: Arc<AtomicBool>) -> Arc<dyn Vfs> {
    let file = fault_file(dir);
    let same_file = file.clone();
    let log_dir = dir.join(CLUSTER_LOG);
    let disk = FaultVfs::watched(Arc::new(OsVfs), move |call, path, _| {
        if !matches!(call, OpKind::Create | OpKind::Allocate | OpKind::Sync) {
            return Ok(());
        }

        let is_stalled = || match read_fault(&file) {
            Some(MachineFault::StalledStore) => !path.starts_with(&log_dir),
            fault => fault == Some(MachineFault::StalledDisk),
        };
        while call == OpKind::Sync && is_stalled() {
            waiting::pause(Duration::from_millis(20));
        }

        match (read_fault(&file), call) {
            (Some(MachineFault::SlowDisk), OpKind::Sync) => {
                waiting::pause(Duration::from_millis(150))
            }
            (Some(MachineFault::FullDisk), OpKind::Create | OpKind::Allocate) => {
                was_full.store(true, Ordering::Release);
                return Err(Error::io("extend", path, io::ErrorKind::StorageFull.into()));
            }
            _ => {}
        }
        Ok(())
    });

    Arc::new(
        disk.nearly_full_while(move || {
            read_fault(&same_file) == Some(MachineFault::NearlyFullDisk)
        }),
    )
}

/// Returns a runtime whose wall clock is ahead while the control file says so.
fn faulty_clock(dir: &Path) -> impl Runtime + use<> {
    let fault_file = fault_file(dir);
    let distort = move |now_ms| match read_fault(&fault_file) {
        Some(MachineFault::SkewedClock) => now_ms + SKEW_MS,
        _ => now_ms,
    };
    WrongClock { runtime: ThreadRuntime::default(), distort }
}

/// A server of the test, with a tiny store and Raft log, on a disk and with a clock that the test
/// can break.
pub(crate) struct TestMember {
    pub(crate) server: Server,
    was_full: Arc<AtomicBool>,
    fault_file: PathBuf,
}

impl TestMember {
    pub(crate) fn bind(
        dir: &Path,
        listen: SocketAddr,
        node: Option<NodeOptions>,
    ) -> crate::Result<TestMember> {
        let was_full = Arc::new(AtomicBool::new(false));
        let clock = faulty_clock(dir);
        let store_options =
            tiny_options().vfs(faulty_disk(dir, Arc::clone(&was_full))).runtime(Arc::new(clock));

        // The Raft log is so small that a server that was down for a while needs a snapshot.
        let log_options = store_options.clone();
        let cluster = node.map(|node| NodeOptions { log_size: 64 << 10, log_options, ..node });
        let clock = if cluster.is_some() { Clock::Written } else { Clock::System };
        let http = Some(SocketAddr::new(listen.ip(), 0));
        let options = ServerOptions { cluster, http, ..ServerOptions::new(listen) };
        let server = Server::bind(store_options.clock(clock).open(dir)?, dir, &options)?;

        let http = server.http_address().map(|it| it.to_string()).unwrap_or_default();
        let file = http_file(dir);
        std::fs::write(&file, http).map_err(|error| Error::io("write", &file, error))?;
        Ok(TestMember { server, was_full, fault_file: fault_file(dir) })
    }

    /// Serves until the server stops, and returns whether it stopped cleanly. A failure that the
    /// test has caused on purpose is no error, because its message would look like a test failure.
    pub(crate) fn run(self) -> crate::Result<bool> {
        match self.server.run() {
            Err(_) if self.was_full.load(Ordering::Acquire) => Ok(false),
            Err(_) if read_fault(&self.fault_file) == Some(MachineFault::Corruption) => Ok(false),
            Err(error) if error.to_string().contains(crate::cluster::REMOVED) => Ok(false),
            stopped => stopped.map(|()| true),
        }
    }
}

/// Starts the servers of a test, each in its own network namespace if `networks` is given.
pub(super) fn start_servers(
    test: &ClusterTest<'_>,
    networks: Option<&ServerNetworks>,
) -> io::Result<LocalCluster> {
    fn member(mut command: Command, dir: &Path) -> Command {
        command.arg("member").arg("--dir").arg(dir);
        command
    }

    let ClusterTest { dir, program, scope, .. } = *test;
    let command = |_, program: &Path, dir: &Path| member(Command::new(program), dir);
    let Scope::Cluster { server_count: count, .. } = scope else {
        return LocalCluster::start_without_raft(dir, program, command);
    };
    let Some(networks) = networks else {
        return LocalCluster::start(dir, program, free_addresses(count)?, command);
    };
    let addresses = |number| [7379, 7381].map(|it| SocketAddr::new(networks.address(number), it));
    LocalCluster::start(
        dir,
        program,
        (0..count).map(addresses).collect(),
        |number, program, dir| member(ServerNetworks::command(number, program), dir),
    )
}

/// Waits until all servers have caught up, kills them, and checks that they hold the same data.
pub(super) fn compare(cluster: &LocalCluster) -> Result<(), ClusterTestError> {
    cluster.wait_until_ready(CONVERGENCE_TIMEOUT, /* fully_applied */ true)?;
    for number in 0..cluster.count() {
        cluster.kill(number);
    }

    let read = |number| -> crate::Result<Vec<_>> {
        let db = Db::open_read_only(cluster.dir(number))?;
        let mut pairs = db.everything().map(owned).collect::<crate::Result<Vec<_>>>()?;
        // Ignore the Raft metadata, because the servers' log positions may differ.
        // For the same reason, ignore the time, which even an idle leader may commit.
        let own = Keyspace::SYSTEM.key("raft ");
        pairs.retain(|(key, _)| !key.starts_with(own.stored().as_ref()) && *key != TIME_KEY);
        Ok(pairs)
    };

    let first = read(0)?;
    for number in 1..cluster.count() {
        let found = read(number)?;
        if found != first {
            let equal = first.iter().zip(&found).take_while(|(a, b)| a == b).count();
            let differs = first.get(equal).or(found.get(equal));
            let key = differs.map(|(key, _)| key.escape_ascii().to_string()).unwrap_or_default();
            let sizes = format!("{} pairs and the first server has {}", found.len(), first.len());
            let dir = cluster.dir(number).display();
            return Err(format!("{dir} has {sizes}; they differ at the key {key}").into());
        }
    }
    Ok(())
}
