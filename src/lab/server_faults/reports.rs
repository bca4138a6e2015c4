//! Checks that the servers' health reports agree with the injected faults.
//!
//! A report may lag behind a fault, and more so on a busy machine. Each check therefore polls until
//! the report is right, and fails only after [`REPORT_TIMEOUT`].

use std::fmt;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use super::ClusterTestError;
use super::servers::http_address;
use crate::cluster::ClusterStatus;
use crate::runtime::waiting;
use crate::server::RespClient;
use crate::server::cluster_client::{query_status, status_from_leader};
use crate::server::local_cluster::LocalCluster;

/// How long a server may take to report a fault or a recovery.
const REPORT_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a server may take to reply. A failing readiness check takes five seconds.
const REPLY_TIMEOUT: Duration = Duration::from_secs(15);

/// The maximum number of bytes that are read of an HTTP response. The change feed of a busy cluster
/// may never end.
const RESPONSE_SIZE_MAX: u64 = 1 << 20;

/// A way in which a server reports the health of its cluster.
#[derive(Clone, Copy, Debug)]
enum Report {
    HasLeader,
    Leads,
    Status,
    CaughtUp,
    Readiness,
    ChangeFeed,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Report::HasLeader => "beachdb_raft_has_leader",
            Report::Leads => "beachdb_raft_leads",
            Report::Status => "`cluster status`",
            Report::CaughtUp => "`cluster status --caught-up`",
            Report::Readiness => "/health/ready",
            Report::ChangeFeed => "the change feed",
        })
    }
}

impl Report {
    /// The reports that every member of a healthy cluster must give. Only the leader gives
    /// [`Report::Leads`].
    const OF_EVERY_MEMBER: [Report; 5] = [
        Report::HasLeader,
        Report::Status,
        Report::CaughtUp,
        Report::Readiness,
        Report::ChangeFeed,
    ];

    /// Returns whether a server reports success, or `None` if the server does not reply.
    fn is_positive(self, cluster: &LocalCluster, number: u64) -> Option<bool> {
        let get = |path: &str| http_get(http_address(cluster.dir(number))?, path);
        match self {
            Report::HasLeader | Report::Leads => {
                let metrics = get("/metrics")?;
                let name = format!("{self} ");
                metrics.lines().find_map(|line| line.strip_prefix(&name)).map(|value| value != "0")
            }
            Report::Status => Some(status(cluster, number)?.leader.is_some()),
            Report::CaughtUp => {
                let status = status_from_leader(cluster.dir(number), &status(cluster, number)?);
                Some(status.is_some_and(|it| it.is_caught_up()))
            }
            Report::Readiness => is_success(&get("/health/ready")?),
            Report::ChangeFeed => is_success(&get("/v1/changes?since=now")?),
        }
    }

    /// Waits until a server gives the expected report.
    fn wait_for(self, expected: bool, cluster: &LocalCluster, number: u64) -> Result<(), String> {
        let state = if expected { "that the cluster is healthy" } else { "the lost majority" };
        let what = format!("{self} on server {} to report {state}", cluster.node(number));
        wait_until(&what, || self.is_positive(cluster, number) == Some(expected))
    }
}

/// Checks that all reports of these servers show that they have lost the majority.
pub(super) fn expect_outage(cluster: &LocalCluster, servers: &[u64]) -> Result<(), String> {
    let check = &|number: u64| -> Result<(), String> {
        for report in Report::OF_EVERY_MEMBER.into_iter().chain([Report::Leads]) {
            report.wait_for(/* expected */ false, cluster, number)?;
        }
        Ok(())
    };

    // The servers are checked in parallel, because each readiness check can take five seconds.
    std::thread::scope(|scope| {
        let checks: Vec<_> = servers.iter().map(|it| scope.spawn(move || check(*it))).collect();
        for thread in checks {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        }
        Ok(())
    })
}

/// Checks that all servers report a healthy cluster, and that exactly one of them is the leader.
pub(super) fn expect_health(cluster: &LocalCluster) -> Result<(), ClusterTestError> {
    for number in 0..cluster.count() {
        for report in Report::OF_EVERY_MEMBER {
            report.wait_for(/* expected */ true, cluster, number)?;
        }
    }
    let leads = |number: &u64| Report::Leads.is_positive(cluster, *number) == Some(true);
    let has_one_leader = || (0..cluster.count()).filter(leads).count() == 1;
    Ok(wait_until("beachdb_raft_leads to be 1 on exactly one server", has_one_leader)?)
}

/// Polls `is_done` until it is true. `what` completes the sentence "the test waited for".
pub(super) fn wait_until(what: &str, mut is_done: impl FnMut() -> bool) -> Result<(), String> {
    let began = waiting::now();
    while !is_done() {
        if began.elapsed() > REPORT_TIMEOUT {
            return Err(format!("the test waited {} s for {what}", REPORT_TIMEOUT.as_secs()));
        }
        waiting::pause(Duration::from_millis(50));
    }
    Ok(())
}

/// Asks a server for the status from which `beach cluster status` derives its exit status.
pub(super) fn status(cluster: &LocalCluster, number: u64) -> Option<ClusterStatus> {
    let address = cluster.addresses()[number as usize];
    query_status(&mut RespClient::connect_with_timeout(address, REPLY_TIMEOUT).ok()?)
}

/// Returns the server that the first server names as the leader.
pub(super) fn leader(cluster: &LocalCluster) -> Option<u64> {
    let node = status(cluster, 0)?.leader?;
    (0..cluster.count()).find(|number| cluster.node(*number) == node)
}

/// Sends a request, and returns its connection. HTTP/1.0 has no chunked encoding, so the response's
/// body needs no decoding.
pub(super) fn send_get(address: SocketAddr, path: &str, timeout: Duration) -> Option<TcpStream> {
    let mut stream = TcpStream::connect_timeout(&address, timeout).ok()?;
    stream.set_read_timeout(Some(timeout)).ok()?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).ok()?;
    Some(stream)
}

/// Returns the response to a request, including its header.
fn http_get(address: SocketAddr, path: &str) -> Option<String> {
    let stream = send_get(address, path, REPLY_TIMEOUT)?;
    let mut response = Vec::new();
    stream.take(RESPONSE_SIZE_MAX).read_to_end(&mut response).ok()?;
    Some(String::from_utf8_lossy(&response).into_owned())
}

/// Returns whether an HTTP response reports success, or `None` if it reports neither success nor an
/// outage. A streamed response reports an outage in its last line.
fn is_success(response: &str) -> Option<bool> {
    match response.split(' ').nth(1)? {
        "200" => Some(!response.lines().next_back()?.starts_with(r#"{"t":"error""#)),
        "503" => Some(false),
        _ => None,
    }
}
