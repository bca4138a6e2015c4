//! What the members of a cluster report about failures.

use super::*;
use crate::server::changes::follow as follow_changes;
use crate::support::process::Command;

impl TestCluster {
    /// Starts three servers that write their server logs to files.
    pub(super) fn with_logs(election_timeout: &str) -> TestCluster {
        let home = tempfile::tempdir().expect("a directory");
        let peer_ports = vec![free_port(), free_port(), free_port()];
        let first = format!("127.0.0.1:{}", peer_ports[0]);
        let mut servers = TestCluster { home, peer_ports, running: vec![None, None, None] };
        init_cluster(&servers.dir(1));
        servers.start_with_log(1, election_timeout, &[]);
        servers.start_with_log(2, election_timeout, &["--join", &first]);
        servers.start_with_log(3, election_timeout, &["--join", &first]);
        servers.wait_for_voters(3);
        servers
    }

    pub(super) fn start_with_log(&mut self, number: usize, election_timeout: &str, words: &[&str]) {
        let own = format!("127.0.0.1:{}", self.peer_ports[number - 1]);
        let path = self.dir(number).with_extension("log");
        let log = fs::File::options().create(true).append(true).open(path).expect("a file");
        let mut command = Command::new("beach");
        command.arg("--db").arg(self.dir(number)).args(["serve", "-q", "--log", "text"]);
        command.args(["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--peer-listen", &own]);
        command.args(["--node", &number.to_string(), "--election-timeout", election_timeout]);
        command.args(words).stderr(log);
        self.running[number - 1] = Some(ServerProcess::run(command, true));
    }

    pub(super) fn log(&self, number: usize) -> String {
        fs::read_to_string(self.dir(number).with_extension("log")).expect("a server log")
    }

    pub(super) fn wait_for_log(&self, number: usize, text: &str) {
        until(text, || self.log(number).contains(text).then_some(()));
    }

    pub(super) fn wait_for_metric(&self, number: usize, line: &str) {
        let wanted = format!("\n{line}\n");
        until(line, || self.call(number, &["METRICS"]).contains(&wanted).then_some(()));
    }

    /// Waits until a server exits, and returns its exit status.
    pub(super) fn wait_for_exit(&mut self, number: usize) -> Option<i32> {
        let process = &mut self.running[number - 1].as_mut().expect("it was started").process;
        until("the server exits", || process.try_wait().expect("a process")).code()
    }
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_follower_without_a_majority_reports_the_outage_everywhere() {
    let mut servers = TestCluster::with_logs("300ms");
    let number = servers.leader() % 3 + 1;
    servers.wait_for_metric(number, "beachdb_raft_has_leader 1");

    let mut lines = follow_changes(servers.running[number - 1].as_ref().expect("it runs"), "");
    assert!(lines.next().is_some_and(|line| line.contains("commit")));
    for other in (1..=3).filter(|it| *it != number) {
        servers.kill(other);
    }
    let last = lines.take(5).find(|line| line.contains(r#""t":"error""#));
    assert!(last.is_some_and(|line| line.contains(r#""status":503"#)));

    servers.wait_for_metric(number, "beachdb_raft_has_leader 0");
    servers.wait_for_log(number, "the cluster has no leader");
    assert_eq!(servers.beach(number, &["cluster", "status"]).code, 1);

    let server = servers.running[number - 1].as_ref().expect("it runs");
    for request in ["GET /health/ready", "GET /v1/changes"] {
        let response = http_call(server, request, "");
        assert!(response.status == 503 && response.body.contains("leader"), "{}", response.body);
    }

    assert!(servers.call(number, &["CHANGES"]).starts_with("-CLUSTERDOWN"));
    let RunResult { code: status, err: why, .. } = servers.beach(number, &["changes"]);
    assert!(status == 4 && why.contains("may lack recent writes"), "{status}: {why}");

    let backups = servers.home.path().join("backups");
    let backup = ["backup", "--allow-stale", backups.to_str().expect("a name")];
    let RunResult { code: status, err: why, .. } = servers.beach(number, &backup);
    assert!(status == 0 && why.contains("may lack recent writes"), "{status}: {why}");
}

/// The second leader has never received a response from the first leader in its own term.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_leader_counts_a_member_that_never_responded_as_failed() {
    let mut servers = TestCluster::with_logs("200ms");
    let first = servers.leader();
    servers.wait_for_metric(first % 3 + 1, "beachdb_raft_has_leader 1");
    servers.kill(first);
    let second = servers.leader();
    servers.wait_for_metric(second, "beachdb_raft_members_unhealthy 1");
    assert_eq!(servers.call(second, &["GET", "k"]), "$-1\r\n");
    servers.kill(6 - first - second);
    servers.wait_for_metric(second, "beachdb_raft_leads 0");
    assert!(servers.connect(second).call(&["SET", "k", "v"]).starts_with('-'));
    let metrics = servers.call(second, &["METRICS"]);
    assert_eq!(metrics.matches("\nbeachdb_raft_leader_changes_total ").count(), 1);
    assert_eq!(metrics.matches("\nbeachdb_raft_proposals_failed_total ").count(), 1);
    assert!(!metrics.contains("\nbeachdb_raft_leader_changes_total 0\n"), "{metrics}");
    assert!(!metrics.contains("\nbeachdb_raft_proposals_failed_total 0\n"), "{metrics}");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_member_is_reported_when_it_joins_stops_returns_and_is_removed() {
    let mut servers = TestCluster::with_logs("500ms");
    let leader = servers.leader();
    let (stopped, asked) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let caught_up =
        |servers: &TestCluster| servers.beach(asked, &["cluster", "status", "--caught-up"]);
    let version = env!("CARGO_PKG_VERSION");
    until("all members are healthy and show their versions", || {
        let RunResult { code: status, out, .. } = caught_up(&servers);
        (status == 0 && out.matches(version).count() == 3).then_some(())
    });
    servers.wait_for_log(1, "a member joined the cluster node=3");

    let process = Pid::from_child(&servers.running[stopped - 1].as_ref().expect("it runs").process);
    kill_process(process, Signal::TERM).expect("it runs");
    assert_eq!(servers.wait_for_exit(stopped), Some(0));
    let RunResult { code: status, err: why, .. } =
        servers.beach(asked, &["cluster", "transfer", &stopped.to_string()]);
    assert!(status == 2 && why.contains("cannot be reached"), "{status}: {why}");
    let RunResult { code: status, out, .. } = caught_up(&servers);
    assert!(status == 1 && out.contains("unreachable"), "{status}: {out}");
    servers.wait_for_log(leader, &format!("a member is unreachable node={stopped}"));

    servers.start_with_log(stopped, "500ms", &[]);
    until("all members have caught up", || (caught_up(&servers).code == 0).then_some(()));
    servers.wait_for_log(leader, &format!("a member is reachable again node={stopped}"));
    for log in (1..=3).map(|number| servers.log(number)) {
        assert!(!log.contains("ERROR"), "{log}");
    }

    assert_eq!(servers.call(asked, &["RAFT", "REMOVE", &stopped.to_string()]), "+OK\r\n");
    assert_eq!(servers.wait_for_exit(stopped), Some(5));
    servers.wait_for_log(stopped, "this server was removed from the cluster");
    servers.wait_for_log(leader, &format!("a member was removed from the cluster node={stopped}"));
}

#[test]
fn an_election_timeout_outside_the_range_is_refused() {
    let home = tempfile::tempdir().expect("a directory");
    for timeout in ["0", "99ms", "61s"] {
        let words = ["serve", "--peer-listen", "127.0.0.1:0", "--election-timeout", timeout];
        let RunResult { code: status, err: why, .. } = beach(&home.path().join("n1"), &words);
        assert!(status == 2 && why.contains("between 100ms and 60s"), "{status}: {why}");
    }
}
