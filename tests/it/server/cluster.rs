//! Raft clusters, from the point of view of an administrator who runs servers and sometimes loses
//! them.
#![allow(clippy::disallowed_methods, reason = "these tests start servers and lose their disks")]

mod commands;
mod erasure;
mod expiry;
mod fairness;
mod fitness;
mod handover;
mod health;
mod history;
mod machine_faults;
mod mistakes;
mod procedures;
mod rights;
mod routes;
mod scripts;
mod slow_disks;
mod suggestions;

use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use beachdb::{Db, Durability, WriteBatch};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::cli::schema::assert_valid;
use crate::server::append_logs::{append, entry, follow};
use crate::server::http::http_call;
use crate::server::{Connection, ServerProcess, free_port, init_cluster, until};
use crate::support::process::Command;
use crate::support::{MINUTE, RunResult, bare, copy_dir};

/// An election timeout that a busy machine does not reach.
const PATIENT: [&str; 2] = ["--election-timeout", "5s"];

/// A cluster whose stores are `n1`, `n2` and so on, in one temporary directory.
pub(super) struct TestCluster {
    running: Vec<Option<ServerProcess>>,
    peer_ports: Vec<u16>,
    /// This comes last, so that the servers end before their directories are removed.
    home: tempfile::TempDir,
}

impl TestCluster {
    fn new(count: usize) -> TestCluster {
        let mut servers = TestCluster::empty();
        for _ in 0..count {
            servers.join();
        }
        servers.wait_for_voters(count);
        servers
    }

    /// Like [`TestCluster::new`], but the leader does not change by itself, even on a busy machine.
    pub(super) fn stable(count: usize) -> TestCluster {
        let mut servers = TestCluster::empty();
        for _ in 0..count {
            servers.join_with(&PATIENT);
        }
        servers.wait_for_voters(count);
        servers
    }

    fn empty() -> TestCluster {
        let home = tempfile::tempdir().expect("a directory");
        TestCluster { home, peer_ports: Vec::new(), running: Vec::new() }
    }

    fn dir(&self, number: usize) -> PathBuf {
        self.home.path().join(format!("n{number}"))
    }

    /// Starts a new server with the next node number. The first server gets a new cluster, and
    /// the others join it.
    fn join(&mut self) {
        self.join_with(&[]);
    }

    fn join_with(&mut self, options: &[&str]) {
        self.peer_ports.push(free_port());
        self.running.push(None);
        let number = self.running.len();
        let first = format!("127.0.0.1:{}", self.peer_ports[0]);
        if number == 1 {
            init_cluster(&self.dir(1));
        }
        self.start(number, &[&["--node", &number.to_string(), "--join", &first], options].concat());
    }

    fn start(&mut self, number: usize, words: &[&str]) {
        let own = format!("127.0.0.1:{}", self.peer_ports[number - 1]);
        let words = [&["--peer-listen", &own, "--http", "127.0.0.1:0"], words].concat();
        self.running[number - 1] = Some(ServerProcess::start(&self.dir(number), &words));
    }

    /// Kills a server and deletes its disk.
    fn lose(&mut self, number: usize) {
        self.kill(number);
        fs::remove_dir_all(self.dir(number)).expect("a lost disk");
    }

    /// Kills a server with SIGKILL.
    fn kill(&mut self, number: usize) {
        self.running[number - 1] = None;
    }

    pub(super) fn connect(&self, number: usize) -> Connection {
        self.running[number - 1].as_ref().expect("it runs").connect()
    }

    /// Runs `beach` on a server's store, and returns the exit status, standard output and standard
    /// error.
    fn beach(&self, number: usize, words: &[&str]) -> RunResult {
        beach(&self.dir(number), words)
    }

    fn status(&self, number: usize) -> Value {
        let out = self.beach(number, &["cluster", "status", "--json"]).out;
        assert_valid("cluster", &out);
        out.lines().last().and_then(|line| serde_json::from_str(line).ok()).unwrap_or_default()
    }

    /// Waits until a running server reports that it is the leader, and returns its number.
    fn leader(&self) -> usize {
        until("somebody leads", || {
            let running = (1..=self.running.len()).filter(|it| self.running[it - 1].is_some());
            running.into_iter().find(|it| self.status(*it)["leader"] == *it as u64)
        })
    }

    fn wait_for_voters(&self, count: usize) {
        until("all have a vote", || {
            let out = self.beach(1, &["cluster", "status", "--json"]).out;
            let votes = out.matches(r#""leads""#).count() + out.matches(r#""follows""#).count();
            (votes == count).then_some(())
        });
    }

    /// Sends a command to a server, and retries while the connection is closed or the reply is
    /// `-TRYAGAIN`.
    fn call(&self, number: usize, words: &[&str]) -> String {
        until("an answer", || {
            let answer = self.connect(number).try_call(words);
            let is_none = answer.is_empty() || answer.starts_with("-TRYAGAIN");
            (!is_none).then_some(answer)
        })
    }
}

fn beach(dir: &Path, words: &[&str]) -> RunResult {
    RunResult::of_text(bare().arg("--db").arg(dir).args(words).timeout(MINUTE))
}

/// Every server serves the same data, even after the leader is killed, and so does the old leader
/// once it restarts.
#[test]
fn three_servers_serve_the_same_data() {
    let mut servers = TestCluster::new(3);
    for number in 1..=3 {
        assert_eq!(servers.call(number, &["SET", &format!("k{number}"), "v"]), "+OK\r\n");
    }
    let all = "*3\r\n$1\r\nv\r\n$1\r\nv\r\n$1\r\nv\r\n";
    assert!((1..=3).all(|it| servers.call(it, &["MGET", "k1", "k2", "k3"]) == all));

    // A transaction can begin at any server, and the command line goes through the server of its store.
    let replies = until("one leader lasts for the transaction", || {
        servers.call(3, &["DEL", "n"]);
        let mut client = servers.connect(3);
        let replies = [&["MULTI"][..], &["INCR", "n"], &["EXEC"]].map(|it| client.try_call(it));
        let is_cut_off = replies.iter().any(|it| it.is_empty() || it.starts_with("-TRYAGAIN"));
        (!is_cut_off).then_some(replies)
    });
    assert_eq!(replies, ["+OK\r\n", "+QUEUED\r\n", "*1\r\n:1\r\n"]);

    // A command fails with status 5 if the leader changes meanwhile.
    let got =
        until("a reply", || Some(servers.beach(2, &["get", "n"])).filter(|ran| ran.code != 5));
    got.expect(0).prints("1\n").quietly();

    let (leader, figures) = until("the leader's metrics say that it leads", || {
        let leader = servers.leader();
        let figures = servers.call(leader, &["METRICS"]);
        figures.contains("beachdb_raft_leads 1\n").then_some((leader, figures))
    });
    let other = format!("beachdb_raft_silence_seconds{{node=\"{}\"}}", leader % 3 + 1);
    assert!(figures.contains(&other), "{figures}");

    servers.kill(leader);
    let other = leader % 3 + 1;
    assert_eq!(servers.call(other, &["GET", "n"]), "$1\r\n1\r\n");
    assert_eq!(servers.call(other, &["SET", "n", "2"]), "+OK\r\n");
    servers.start(leader, &[]);
    assert_eq!(servers.call(leader, &["GET", "n"]), "$1\r\n2\r\n");
}

/// A single server's store becomes the first of a cluster, and servers that join get all of its data.
#[test]
fn existing_data_is_replicated_to_servers_that_join() {
    let mut servers = TestCluster::empty();
    for words in [&["put", "old", "1"][..], &["--in", "users", "put", "ada", "2"]] {
        assert_eq!(servers.beach(1, words).code, 0);
    }
    servers.join();
    servers.join();
    servers.wait_for_voters(2);
    assert_eq!(servers.call(2, &["GET", "old"]), "$1\r\n1\r\n");
    let found = until("it is in the second one's own files", || {
        let RunResult { code: status, out, .. } = servers.beach(2, &["--in", "users", "scan"]);
        (status == 0 && !out.is_empty()).then_some(out)
    });
    assert_eq!(found, "ada\t2\n");
}

/// A client keeps its selected keyspace across a change of leader, even if that keyspace never had
/// a key.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_client_keeps_its_keyspace_across_a_leader_change() {
    let servers = TestCluster::new(3);
    let leader = servers.leader();
    let mut clients = ["tide", "moon"].map(|name| {
        let mut client = servers.connect(leader);
        assert_eq!(client.call(&["KEYSPACE", name]), "+OK\r\n");
        client
    });
    assert_eq!(clients[1].call(&["SET", "k", "full"]), "+OK\r\n");
    let process = Pid::from_child(&servers.running[leader - 1].as_ref().expect("it runs").process);
    kill_process(process, Signal::STOP).expect("it pauses");
    assert_eq!(servers.call(leader % 3 + 1, &["SET", "k", "v"]), "+OK\r\n");
    kill_process(process, Signal::CONT).expect("it goes on");
    until("it knows who leads", || (servers.leader() != leader).then_some(()));
    let [mut tide, mut moon] = clients;
    let answer = |client: &mut Connection| {
        until("an answer", || {
            Some(client.call(&["GET", "k"])).filter(|answer| !answer.starts_with("-TRYAGAIN"))
        })
    };
    assert_eq!(answer(&mut tide), "$-1\r\n");
    assert_eq!(answer(&mut moon), "$4\r\nfull\r\n");
}

/// Each mistake that an administrator can make with a cluster's store is refused with advice.
#[test]
fn administrator_mistakes_are_reported_and_change_nothing() {
    let mut servers = TestCluster::new(1);
    assert_eq!(servers.call(1, &["SET", "k", "v"]), "+OK\r\n");
    let own = format!("127.0.0.1:{}", free_port());
    let first = format!("127.0.0.1:{}", servers.peer_ports[0]);

    // Joining fails for an empty store with a used node number, for a store that has keys, and
    // without `--join`.
    let new = servers.home.path().join("new");
    let joins = ["serve", "--listen", "127.0.0.1:0", "--peer-listen", &own, "--join", &first];
    let RunResult { code: status, err: why, .. } =
        beach(&new, &[&joins[..], &["--node", "1"]].concat());
    assert!(status == 2 && why.contains("number 1 belongs or belonged to another server"), "{why}");

    let full = servers.home.path().join("full");
    assert_eq!(beach(&full, &["put", "mine", "1"]).code, 0);
    let RunResult { code: status, err: why, .. } =
        beach(&full, &[&joins[..], &["--node", "2"]].concat());
    assert!(status == 2 && why.contains("already contains keys"), "{why}");
    assert_eq!(beach(&full, &["get", "mine"]).out, "1\n");

    let alone = ["serve", "--listen", "127.0.0.1:0", "--peer-listen", &own, "--node", "2"];
    let RunResult { code: status, err: why, .. } =
        beach(&servers.home.path().join("empty"), &alone);
    assert!(status == 2 && why.contains("does not belong to a cluster yet"), "{why}");
    assert!(!servers.home.path().join("empty").exists());

    servers.kill(1);
    for words in [&["put", "k", "w"][..], &["compact"], &["serve"]] {
        let RunResult { code: status, err: why, .. } = servers.beach(1, words);
        assert!(status == 2 && why.contains("belongs to a cluster"), "{words:?}: {why}");
    }
    let RunResult { code: status, err: why, .. } = servers.beach(1, &["cluster", "init"]);
    assert!(status == 2 && why.contains("is already node 1 of a cluster"), "{why}");
    assert_eq!(servers.beach(1, &["--allow-stale", "get", "k"]).out, "v\n", "it can be read");

    let RunResult { code: status, err: why, .. } =
        beach(&new, &["serve", "--peer-listen", "192.0.2.1:7381"]);
    assert!(status == 2 && why.contains("--peer-ca"), "{why}");

    let secret = servers.home.path().join("secret");
    fs::write(&secret, "tide\n").expect("written");
    let secret = secret.to_str().expect("a name");
    let words = ["serve", "--peer-listen", &own, "--password-file", secret];
    let RunResult { code: status, err: why, .. } = beach(&new, &words);
    assert!(status == 2 && why.contains("bypass the passwords"), "{why}");
}

/// With TLS between servers, a server cannot join without a trusted certificate, or if it admits
/// clients without a password.
#[test]
fn servers_authenticate_each_other_with_certificates() {
    let home = tempfile::tempdir().expect("a directory");
    let file = |name: &str| home.path().join(name).to_str().expect("a name").to_owned();
    for name in ["peers", "strangers"] {
        assert_eq!(beach(home.path(), &["cert", &file(name), "--name", "127.0.0.1"]).code, 0);
    }
    fs::write(file("secret"), "tide\n").expect("written");

    let [cert, key, secret] = ["peers.pem", "peers.key", "secret"].map(file);
    let known = ["--tls-cert", &cert, "--tls-key", &key, "--peer-ca", &cert];
    let guarded = [&known[..], &["--password-file", &secret], &PATIENT].concat();
    let peer_ports = vec![free_port(), free_port()];
    let first = format!("127.0.0.1:{}", peer_ports[0]);
    let mut servers = TestCluster { home, peer_ports, running: vec![None, None] };
    init_cluster(&servers.dir(1));
    servers.start(1, &guarded);

    let own = format!("127.0.0.1:{}", servers.peer_ports[1]);
    let joins = ["serve", "--listen", "127.0.0.1:0", "--peer-listen", &own, "--node", "2"];
    let joins = [&joins[..], &["--join", &first]].concat();
    let RunResult { code: status, err: why, .. } = servers.beach(2, &[&joins[..], &known].concat());
    assert!(status == 2 && why.contains("requires no password from clients"), "{why}");

    let [cert, key] = ["strangers.pem", "strangers.key"].map(|it| servers.home.path().join(it));
    let [cert, key] = [&cert, &key].map(|it| it.to_str().expect("a name"));
    let stranger = ["--tls-cert", cert, "--tls-key", key, "--peer-ca", cert];
    for words in [&[][..], &stranger] {
        let RunResult { code: status, err: why, .. } =
            servers.beach(2, &[&joins[..], words].concat());
        assert!(status == 2 && why.contains("cannot join the cluster"), "{words:?} {why}");
    }

    servers.start(2, &[&guarded[..], &["--node", "2", "--join", &first]].concat());
    servers.wait_for_voters(2);
    assert_eq!(servers.beach(2, &["put", "k", "v"]).code, 0);
    assert_eq!(servers.beach(1, &["get", "k"]).out, "v\n");
}

/// Without this log line, an administrator could not find out why a cluster does not form.
#[test]
fn a_failed_handshake_between_servers_is_logged() {
    let home = tempfile::tempdir().expect("a directory");
    let file = |name: &str| home.path().join(name).to_str().expect("a name").to_owned();
    assert_eq!(beach(home.path(), &["cert", &file("peers"), "--name", "127.0.0.1"]).code, 0);
    let [cert, key, log, store] = ["peers.pem", "peers.key", "log", "n1"].map(file);
    let own = format!("127.0.0.1:{}", free_port());
    let mut command = Command::new("beach");
    command.args(["--db", &store, "serve", "--listen", "127.0.0.1:0", "-q", "--log", "text"]);
    init_cluster(store.as_ref());
    command.args(["--peer-listen", &own]);
    command.args(["--tls-cert", &cert, "--tls-key", &key, "--peer-ca", &cert]);
    command.stderr(fs::File::create(&log).expect("a file"));
    let _server = ServerProcess::run(command, false);
    let mut stranger = TcpStream::connect(&own).expect("a connection");
    stranger.write_all(b"this is not TLS\n").expect("sent");
    until("it is logged", || {
        fs::read_to_string(&log)
            .ok()
            .filter(|it| it.contains("rejected a connection from another server"))
    });
}

/// The certificates have only a host name, as those from a certificate authority do. After they are
/// renewed, a restarted server must be accepted by a server that has only reloaded its certificate.
#[test]
fn peer_certificates_with_host_names_can_be_renewed() {
    let home = tempfile::tempdir().expect("a directory");
    let file = |name: &str| home.path().join(name).to_str().expect("a name").to_owned();
    for name in ["old", "new"] {
        assert_eq!(beach(home.path(), &["cert", &file(name), "--name", "localhost"]).code, 0);
    }

    let [cert, key] = ["used.pem", "used.key"].map(file);
    let use_files = |name: &str| {
        fs::copy(file(&format!("{name}.pem")), &cert).expect("a copy");
        fs::copy(file(&format!("{name}.key")), &key).expect("a copy");
    };
    use_files("old");

    let ports = [free_port(), free_port()];
    let start = |number: usize, words: &[&str]| {
        let own = format!("localhost:{}", ports[number - 1]);
        let words = [&["--peer-listen", &own, "--tls-cert", &cert], words].concat();
        let words = [&words[..], &["--tls-key", &key, "--peer-ca", &cert]].concat();
        ServerProcess::start(&home.path().join(format!("n{number}")), &words)
    };

    let first = format!("localhost:{}", ports[0]);
    init_cluster(&home.path().join("n1"));
    let leader = start(1, &[]);
    let other = start(2, &["--node", "2", "--join", &first]);

    let has = |number: usize, value: &str| {
        let dir = home.path().join(format!("n{number}"));
        until("it has the value", || {
            (beach(&dir, &["scan"]).out == format!("k\t{value}\n")).then_some(())
        });
    };
    assert_eq!(beach(&home.path().join("n1"), &["put", "k", "1"]).code, 0);
    has(2, "1");

    use_files("new");
    let process = rustix::process::Pid::from_child(&leader.process);
    rustix::process::kill_process(process, rustix::process::Signal::HUP).expect("it is alive");
    drop(other);
    let _other = start(2, &[]);

    until("both lead again", || {
        (beach(&home.path().join("n1"), &["put", "k", "2"]).code == 0).then_some(())
    });
    has(2, "2");
}

/// A directory restored from an earlier copy lacks writes that its server had acknowledged.
/// Together with a server that was down, it would form a majority without those writes. The server
/// detects a replaced directory itself. If the files were overwritten in place, the other servers
/// detect it.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_server_restored_to_an_earlier_state_is_refused() {
    let mut servers = TestCluster::new(3);
    assert_eq!(servers.call(1, &["SET", "k", "old"]), "+OK\r\n");

    let leader = servers.leader();
    let (back, away) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    servers.kill(back);
    let (dir, copy) = (servers.dir(back), servers.home.path().join("copy"));
    copy_dir(&dir, &copy);
    servers.start(back, &[]);
    until("it is up to date", || (servers.beach(back, &["scan"]).out == "k\told\n").then_some(()));

    servers.kill(away);
    assert_eq!(servers.call(leader, &["SET", "k", "new"]), "+OK\r\n");
    until("it has it", || (servers.beach(back, &["scan"]).out == "k\tnew\n").then_some(()));

    servers.kill(leader);
    servers.kill(back);
    let kept = servers.home.path().join("kept");
    fs::rename(&dir, &kept).expect("away with it");
    copy_dir(&copy, &dir);
    servers.start(away, &[]);

    let own = format!("127.0.0.1:{}", servers.peer_ports[back - 1]);
    let again = ["serve", "--listen", "127.0.0.1:0", "--peer-listen", &own];
    for words in [&again[..], &[&again[..], &["--check-config"]].concat()] {
        let RunResult { code: status, err: why, .. } = servers.beach(back, words);
        assert!(status == 2 && why.contains(&format!("cluster remove {back}")), "{status}: {why}");
    }

    fs::remove_dir_all(&dir).expect("away with it");
    fs::rename(&kept, &dir).expect("back");
    servers.start(back, &[]);
    servers.start(leader, &[]);
    assert_eq!(servers.call(leader, &["GET", "k"]), "$3\r\nnew\r\n");

    // Now overwrite the files in place, on a follower that has replied to the current leader.
    let leader = servers.leader();
    let back = leader % 3 + 1;
    let (dir, copy) = (servers.dir(back), servers.home.path().join("older"));
    servers.kill(back);
    copy_dir(&dir, &copy);
    servers.start(back, &[]);

    assert_eq!(servers.call(leader, &["SET", "k", "newest"]), "+OK\r\n");
    until("it has it", || (servers.beach(back, &["scan"]).out == "k\tnewest\n").then_some(()));
    servers.kill(back);
    restore_in_place(&copy, &dir);

    let own = format!("127.0.0.1:{}", servers.peer_ports[back - 1]);
    let again = ["serve", "--listen", "127.0.0.1:0", "--peer-listen", &own];
    let mut messages = Vec::new();
    for wanted in [5, 2] {
        let RunResult { code: status, err: why, .. } = servers.beach(back, &again);
        assert!(status == wanted && why.contains("cluster remove"), "{status}: {why}");
        messages.push(why);
    }

    servers.remove_as_advised(&messages[0], back, leader);
    assert_eq!(servers.call(leader, &["GET", "k"]), "$6\r\nnewest\r\n");

    // A server without a quorum returns an error instead of making its clients wait forever.
    for number in 1..=3 {
        servers.kill(number);
    }
    servers.start(leader, &[]);
    let mut client = servers.connect(leader);
    let answer = client.call(&["GET", "k"]);
    assert!(answer.starts_with("-CLUSTERDOWN there is no leader"), "{answer}");
    assert_eq!(client.try_call(&["GET", "k"]), "", "the next request must not wait again");
}

/// If no running server can detect that a directory was restored, the cluster continues without
/// some writes. The server that still has those writes must stop instead of silently following the
/// new leader.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_server_with_writes_that_the_others_lost_stops() {
    let mut servers = TestCluster::new(3);
    let leader = servers.leader();
    let (back, away) = (leader % 3 + 1, (leader + 1) % 3 + 1);

    let (dir, copy) = (servers.dir(back), servers.home.path().join("copy"));
    servers.kill(back);
    copy_dir(&dir, &copy);
    servers.start(back, &[]);

    servers.kill(away);
    let set = |servers: &TestCluster, number, key| {
        until("it is written", || {
            (servers.call(number, &["SET", key, "1"]) == "+OK\r\n").then_some(())
        });
    };
    set(&servers, leader, "lost");
    until("it has it", || (servers.beach(leader, &["scan"]).out == "lost\t1\n").then_some(()));

    servers.kill(leader);
    servers.kill(back);
    restore_in_place(&copy, &dir);
    servers.start(back, &[]);
    servers.start(away, &[]);
    set(&servers, away, "later");

    let own = format!("127.0.0.1:{}", servers.peer_ports[leader - 1]);
    let again = ["serve", "--listen", "127.0.0.1:0", "--peer-listen", &own];
    let RunResult { code: status, err: why, .. } = servers.beach(leader, &again);
    assert!(status == 5 && why.contains("the other servers have lost"), "{status}: {why}");
    assert_eq!(servers.beach(leader, &["scan", "--allow-stale"]).out, "lost\t1\n");
    servers.remove_as_advised(&why, leader, away);
}

/// The other servers find a server at its new address, even if it is the leader. A removed server
/// detects its removal and stops.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_server_can_change_its_address_and_stops_when_removed() {
    let mut servers = TestCluster::new(2);
    assert_eq!(servers.call(1, &["SET", "k", "v"]), "+OK\r\n");
    servers.kill(1);
    servers.peer_ports[0] = free_port();
    servers.start(1, &[]);
    assert_eq!(servers.call(2, &["GET", "k"]), "$1\r\nv\r\n");
    let leader = servers.leader();
    let RunResult { code: status, err: why, .. } =
        servers.beach(3 - leader, &["cluster", "remove", &leader.to_string()]);
    assert_eq!(status, 0, "{why}");
    until("it ends", || {
        let why = servers.beach(leader, &["cluster", "status"]).err;
        why.contains("no server has").then_some(())
    });
    assert_eq!(servers.call(3 - leader, &["GET", "k"]), "$1\r\nv\r\n");
    // The Raft log is protected from command-line writes even when its server is not running.
    let log = servers.dir(leader).join("raft");
    let RunResult { code: status, err: why, .. } = beach(&log, &["del", "node"]);
    assert!(status == 2 && why.contains("belongs to a cluster"), "{why}");
}

/// A copy of a store must not pose as the original server, and a member of another cluster stays in its own.
#[test]
fn a_copied_store_is_refused_and_a_member_of_another_cluster_ignores_join() {
    let servers = TestCluster::new(2);
    let copy = servers.home.path().join("copy");
    copy_dir(&servers.dir(2), &copy);
    let own = format!("127.0.0.1:{}", free_port());
    let serve = ["serve", "--listen", "127.0.0.1:0", "--peer-listen", &own];
    let RunResult { code: status, err: why, .. } = beach(&copy, &serve);
    assert!(status == 2 && why.contains("was restored or copied"), "{status} {why}");
    assert_eq!(servers.call(2, &["SET", "k", "v"]), "+OK\r\n");
    let mut others = TestCluster::new(1);
    others.kill(1);
    let first = format!("127.0.0.1:{}", servers.peer_ports[0]);
    others.start(1, &["--join", &first]);
    assert_eq!(others.call(1, &["GET", "k"]), "$-1\r\n");
    assert_ne!(others.status(1)["cluster"], servers.status(1)["cluster"]);
}

/// A Raft follower serves its own change feed, which continues across a change of leader. It
/// refuses a position from another server's feed.
#[test]
fn each_server_has_its_own_change_feed() {
    use crate::server::changes::{follow, position};
    let mut servers = TestCluster::new(3);
    let leader = servers.leader();
    let number = leader % 3 + 1;
    // With NX, a retry after a change of leader adds no second put to the feed.
    servers.call(leader, &["SET", "a", "1", "NX"]);
    let of_leader = until("the put is in the feed", || {
        Some(servers.beach(leader, &["changes"]).out).filter(|it| it.contains(r#""op":"put""#))
    });
    let first_put = of_leader.lines().find(|it| !it.contains("commit")).expect("a put");
    assert!(first_put.starts_with(r#"{"op":"put","key":"a","#), "{of_leader}");
    assert!(!of_leader.contains("raft"), "{of_leader}");
    let lines = follow(servers.running[number - 1].as_ref().expect("it runs"), "");
    let mut puts = lines.filter(|it| !it.contains("commit"));
    assert_eq!(puts.next().as_deref(), Some(first_put));
    servers.kill(leader);
    servers.call(servers.leader(), &["SET", "b", "2"]);
    assert_eq!(puts.next().as_deref(), Some(r#"{"op":"put","key":"b","value":"2"}"#));
    assert_eq!(servers.beach(number, &["changes", "--since", &position(&of_leader)]).code, 4);
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn http_statuses_are_accurate_when_the_leader_fails() {
    let mut servers = TestCluster::new(3);
    let leader = servers.leader();
    let (number, doomed) = (leader % 3 + 1, servers.running[leader - 1].take());
    let follower = servers.running[number - 1].as_ref().expect("it runs");
    assert!(follower.connect().call(&["INFO", "replication"]).contains("role:master"));

    // Reuse one connection, as a proxy does. The metrics are the follower's own, even after a read
    // was forwarded to the leader.
    let mut proxy =
        TcpStream::connect(("127.0.0.1", follower.http.expect("HTTP"))).expect("a connection");
    let head = "HTTP/1.1\r\nHost: localhost\r\n";
    write!(proxy, "GET /v1/keys/a {head}\r\nGET /metrics {head}Connection: close\r\n\r\n")
        .expect("sent");
    assert!(std::io::read_to_string(proxy).expect("text").contains("\nbeachdb_raft_leads 0"));

    let (count, is_over) = (AtomicUsize::new(0), AtomicBool::new(false));
    let put = || {
        let key = count.fetch_add(1, Ordering::Relaxed).to_string();
        (http_call(follower, &format!("PUT /v1/keys/{key}"), "1").status, key)
    };
    let write =
        || std::iter::from_fn(|| (!is_over.load(Ordering::Relaxed)).then(put)).collect::<Vec<_>>();

    let written: Vec<_> = std::thread::scope(|scope| {
        let writers: Vec<_> = (0..24).map(|_| scope.spawn(write)).collect();
        until("they write", || (count.load(Ordering::Relaxed) > 200).then_some(()));
        drop(doomed);
        is_over.store(true, Ordering::Relaxed);
        writers.into_iter().flat_map(|writer| writer.join().expect("a writer")).collect()
    });

    let keys = until("another leads", || {
        Some(servers.call(number, &["KEYS", "*"])).filter(|it| it.starts_with('*'))
    });
    for (status, key) in written {
        let is_there = keys.lines().any(|line| line == key);
        assert!(
            matches!((status, is_there), (204, true) | (503, false) | (500, _)),
            "{key}: {status}"
        );
    }

    servers.kill(number % 3 + 1);
    let alone = servers.running[number - 1].as_ref().expect("it runs");
    assert_eq!(http_call(alone, "GET /v1/keys/0", "").status, 503);
}

/// The writes go through a follower while the leader shuts down.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn every_http_write_has_a_known_outcome_when_the_leader_shuts_down() {
    let mut servers = TestCluster::new(3);
    let leader = servers.leader();
    let mut stopping = servers.running[leader - 1].take().expect("it runs");
    let follower = servers.running[leader % 3].as_ref().expect("it runs");

    let (count, is_over) = (AtomicUsize::new(0), AtomicBool::new(false));
    let put = || {
        let key = count.fetch_add(1, Ordering::Relaxed).to_string();
        (http_call(follower, &format!("PUT /v1/keys/{key}"), "1").status, key)
    };
    let write =
        || std::iter::from_fn(|| (!is_over.load(Ordering::Relaxed)).then(put)).collect::<Vec<_>>();

    let written: Vec<_> = std::thread::scope(|scope| {
        let writers: Vec<_> = (0..8).map(|_| scope.spawn(write)).collect();
        until("they write", || (count.load(Ordering::Relaxed) > 100).then_some(()));
        kill_process(Pid::from_child(&stopping.process), Signal::TERM).expect("it is alive");
        stopping.process.wait().expect("its end");
        is_over.store(true, Ordering::Relaxed);
        writers.into_iter().flat_map(|writer| writer.join().expect("a writer")).collect()
    });

    let keys = servers.call(leader % 3 + 1, &["KEYS", "*"]);
    for (status, key) in written {
        let is_there = keys.lines().any(|line| line == key);
        assert!(matches!((status, is_there), (204, true) | (503, false)), "{key}: {status}");
    }
}

/// All requests go through a follower, and the leader is killed. A consumer of the append log keeps
/// waiting throughout, a repeated conditional batch is refused, and the key of a deleted entry is
/// not reused.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn conditional_batches_and_append_logs_survive_a_failover() {
    let mut servers = TestCluster::stable(3);
    let leader = servers.leader();
    let (number, doomed) = (leader % 3 + 1, servers.running[leader - 1].take());
    let server = servers.running[number - 1].as_ref().expect("it runs");

    let file = servers.home.path().join("batch");
    let batch = r#"{"op":"expect","key":"done","absent":true}
        {"op":"put","key":"done","value":""}
        {"op":"append","prefix":"log:","value":"first"}
        {"op":"append","prefix":"log:","value":"gone"}
        {"op":"del","key":"log:00000000000000000002"}"#;
    fs::write(&file, batch).expect("a file");
    let apply = || servers.beach(number, &["apply", file.to_str().expect("text")]);

    std::thread::scope(|scope| {
        let follower = scope.spawn(|| follow(server, 2));
        // This batch is too large for one Raft proposal, so none of it may be written.
        let large = format!(r#"{{"op":"put","key":"done","value":"{}"}}"#, "v".repeat(11 << 20));
        assert_eq!(http_call(server, "POST /v1/batch", &format!("{large}\n{large}")).status, 413);
        assert_eq!(apply().out, format!("{}\n{}\n", entry(1), entry(2)));

        drop(doomed);
        until("the batch is refused", || (apply().code == 1).then_some(()));
        assert_eq!(until("it is appended", || append(server, "", "last")), entry(3));
        let seen = [(entry(1), "first".to_owned()), (entry(3), "last".to_owned())];
        assert_eq!(follower.join().expect("a follower"), seen);
    });

    for number in (1..=3).filter(|it| *it != leader) {
        assert_eq!(servers.beach(number, &["compact", "--from", "log:"]).code, 0);
        assert!(servers.beach(number, &["lsm", "--json"]).out.contains(r#""t":"table""#));
    }
}

/// Replaces the files of a store and its Raft log with those in `copy`, but keeps the directories
/// themselves.
fn restore_in_place(copy: &Path, dir: &Path) {
    for place in ["", "raft"] {
        let files = |dir: &Path| fs::read_dir(dir.join(place)).expect("files").flatten();
        let is_file = |it: &fs::DirEntry| it.path().is_file();
        for file in files(dir).filter(is_file) {
            fs::remove_file(file.path()).expect("removed");
        }
        for file in files(copy).filter(is_file) {
            fs::copy(file.path(), dir.join(place).join(file.file_name())).expect("a copy");
        }
    }
}

/// Follows the procedures in `docs/server/cluster.md`, "Recover from a failure".
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_documented_recovery_procedures_work() {
    let (mut servers, mut expected) = TestCluster::realistic();

    // A disk is lost: the others remove that server, and a new one joins.
    servers.lose(1);
    let leader = servers.leader();
    servers.beach(leader, &["cluster", "remove", "1"]).expect(0).prints("").quietly();

    servers.peer_ports[0] = servers.peer_ports[leader - 1];
    let RunResult { code: status, out: said, .. } = servers.beach(leader, &["cluster", "add"]);
    let join = format!("--join 127.0.0.1:{}\n", servers.peer_ports[0]);
    assert!(status == 0 && said.contains("--node 4 ") && said.ends_with(&join), "{said}");
    servers.join();
    servers.write_more(4, &mut expected);
    servers.assert_all_hold(&expected);

    // A majority is lost: the remaining server starts a cluster of its own.
    servers.lose(2);
    servers.lose(3);
    servers.kill(4);
    let RunResult { code: status, err: said, .. } = servers.beach(4, &["cluster", "recover"]);
    assert!(status == 0 && said.contains("cluster init"), "{said}");
    expected.assert_in(&servers.dir(4));

    init_cluster(&servers.dir(4));
    servers.start(4, &[]);
    servers.write_more(4, &mut expected);
    servers.peer_ports[0] = servers.peer_ports[3];
    servers.join();
    servers.assert_all_hold(&expected);
}

/// A short campaign; `beach-crash cluster` can run for any length of time.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn clients_see_one_consistent_store_under_random_faults() {
    let home = tempfile::tempdir().expect("a directory");
    let mut command = Command::new("beach-crash");
    let words = ["cluster", "--duration", "10", "--json", "--dir"];
    let output = command.args(words).arg(home.path().join("c")).output().expect("it runs");
    let (out, why) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert_valid("crash-cluster", &out);
    let summary: Value = serde_json::from_str(out.trim()).expect("a summary");
    assert!(output.status.success() && summary["violations"] == 0, "{out}{why}");
    assert!(summary["actions"].as_u64() > Some(100), "{out}");
    assert!(
        ["outages", "snapshots", "expiries"].iter().all(|it| summary[*it].as_u64() > Some(0)),
        "{out}"
    );
}

/// With this seed, the campaign's first fault is a disk that stays full for three seconds, which stops that server.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_disk_that_the_campaign_fills_is_not_reported_as_an_error() {
    let home = tempfile::tempdir().expect("a directory");
    let mut command = Command::new("beach-crash");
    command.args(["cluster", "--seed", "37", "--duration", "1", "--json", "--dir"]);
    let output = command.arg(home.path().join("c")).output().expect("it runs");
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
    let summary: Value = serde_json::from_slice(&output.stdout).expect("a summary");
    assert_eq!((&summary["full_disks"], &summary["violations"]), (&1.into(), &0.into()));
}
