//! Setting up members, and the mistakes that operators make while they do so.

use super::*;
use crate::support::skips::{Need, has};

#[test]
fn a_wiped_first_server_refuses_to_start_with_its_usual_options() {
    let mut servers = TestCluster::stable(3);
    assert_eq!(servers.call(1, &["SET", "lock", "held"]), "+OK\r\n");
    assert_eq!(servers.beach(1, &["cluster", "transfer", "2"]).code, 0);
    servers.lose(1);

    let [own, other] = [0, 1].map(|it| format!("127.0.0.1:{}", servers.peer_ports[it]));
    let serve = ["serve", "--listen", "0", "--node", "1", "--peer-listen", &own];
    let RunResult { code: status, err: why, .. } = servers.beach(1, &serve);
    assert!(status == 2 && why.contains("does not belong to a cluster yet"), "{why}");
    let RunResult { code: status, err: why, .. } =
        servers.beach(1, &[&serve[..], &["--join", &other]].concat());
    assert!(status == 2 && why.contains("belongs or belonged to another server"), "{why}");
    assert_eq!(servers.call(2, &["GET", "lock"]), "$4\r\nheld\r\n");
}

/// The rebuild of a cluster compares its survivors by these two numbers.
#[test]
fn a_new_cluster_keeps_the_stores_keys_and_reports_the_term_of_its_last_entry() {
    let mut servers = TestCluster::empty();
    assert_eq!(servers.beach(1, &["put", "tide", "low"]).code, 0);
    let RunResult { code: status, out, .. } =
        servers.beach(1, &["cluster", "init", "--node", "7", "--json"]);
    assert_eq!(status, 0);
    assert_valid("cluster", &out);

    (servers.peer_ports, servers.running) = (vec![free_port()], vec![None]);
    servers.start(1, &[]);
    let address = format!("127.0.0.1:{}", servers.peer_ports[0]);
    assert!(servers.beach(1, &["cluster", "status"]).out.contains(&address));
    assert_eq!(servers.beach(1, &["get", "tide"]).out, "low\n");
    let status = servers.status(1);
    assert_eq!(status["node"], 7);
    // `cluster init` writes an entry of term 0. A slow start can need more than one election.
    assert!(status["term"].as_u64() > Some(0), "{status}");
    assert_eq!(status["last_term"], status["term"]);
}

/// Follows "Restore a cluster from a backup" in `docs/server/cluster.md`. Then even a majority of the old
/// members returns, and lists the new first member's number and address.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn old_members_do_not_stop_a_restored_cluster() {
    let mut servers = TestCluster::with_logs("2s");
    assert_eq!(servers.beach(1, &["--in", "sessions", "put", "ada", "1", "--ttl", "1h"]).code, 0);
    let backup = servers.home.path().join("backup");
    assert_eq!(servers.beach(2, &["backup", backup.to_str().expect("a name")]).code, 0);
    for number in 1..=3 {
        servers.kill(number);
    }
    servers.lose(1);
    assert_eq!(servers.beach(1, &["restore", backup.to_str().expect("a name")]).code, 0);
    init_cluster(&servers.dir(1));
    servers.start_with_log(1, "2s", &[]);

    for number in 2..=3 {
        servers.start_with_log(number, "2s", &[]);
    }
    until("the old members elect a leader", || {
        (servers.call(2, &["SET", "old", "1"]) == "+OK\r\n").then_some(())
    });
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!(servers.call(1, &["EXISTS", "old"]), ":0\r\n");
    servers.join_with(&PATIENT);
    servers.wait_for_voters(2);
    assert!(servers.beach(4, &["--in", "sessions", "scan"]).out.starts_with("ada\t1"));
}

/// A relay stands for the mapped port of a container.
#[test]
fn a_member_can_advertise_another_address() {
    let mut servers = TestCluster::stable(1);

    let mapped = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let advertised = mapped.local_addr().expect("an address").to_string();
    let (own_port, relayed) = (free_port(), std::sync::Arc::new(AtomicBool::new(false)));
    let has_relayed = std::sync::Arc::clone(&relayed);
    std::thread::spawn(move || {
        for outside in mapped.incoming().flatten() {
            let Ok(inside) = TcpStream::connect(("127.0.0.1", own_port)) else { continue };
            has_relayed.store(true, Ordering::Release);
            for (from, to) in [(&outside, &inside), (&inside, &outside)] {
                let [mut from, mut to] = [from, to].map(|it| it.try_clone().expect("a socket"));
                std::thread::spawn(move || std::io::copy(&mut from, &mut to));
            }
        }
    });

    servers.peer_ports.push(own_port);
    servers.running.push(None);
    let first = format!("127.0.0.1:{}", servers.peer_ports[0]);
    let words = ["--node", "2", "--join", &first, "--peer-advertise", &advertised];
    servers.start(2, &[&words[..], &PATIENT].concat());
    servers.wait_for_voters(2);

    assert!(servers.beach(1, &["cluster", "status"]).out.contains(&advertised));
    assert!(relayed.load(Ordering::Acquire));

    for address in ["db1", "0.0.0.0:7381", "db1:0"] {
        let RunResult { code: status, err: why, .. } =
            servers.beach(3, &["serve", "--peer-listen", "0", "--peer-advertise", address]);
        assert!(status == 2 && why.contains("like db1:7381"), "{why}");
    }
}

#[test]
fn the_command_from_cluster_add_runs_as_printed() {
    let mut servers = TestCluster::empty();
    let home = servers.home.path().to_owned();
    let file = |name: &str| home.join(name).to_str().expect("a name").to_owned();
    assert_eq!(beach(&home, &["cert", &file("our peers"), "--name", "127.0.0.1"]).code, 0);
    fs::write(file("secret"), "tide\n").expect("written");
    let [cert, key, secret] = ["our peers.pem", "our peers.key", "secret"].map(file);
    let words =
        ["--tls-cert", &cert, "--tls-key", &key, "--peer-ca", &cert, "--password-file", &secret];
    // The new server takes the ports after these, which other tests must not be given.
    let ports = [(); 12].map(|()| free_port());
    (servers.peer_ports, servers.running) = (vec![ports[0]], vec![None]);
    init_cluster(&servers.dir(1));
    servers.start(1, &[&words[..], &PATIENT].concat());
    let printed = until("a command", || {
        Some(servers.beach(1, &["cluster", "add"])).filter(|it| it.code == 0)
    })
    .out;
    assert!(printed.contains("--election-timeout 5000ms"), "{printed}");
    let mut shell = Command::new("sh");
    let arguments = printed.strip_prefix("beach ").expect("a command of beach");
    shell.args(["-c", &format!(r#"exec "$0" -q {arguments}"#), env!("CARGO_BIN_EXE_beach")]);
    let _second = ServerProcess::run(shell, false);
    servers.wait_for_voters(2);
    assert_eq!(servers.beach(2, &["put", "tide", "low"]).code, 0);
}

#[test]
fn passwords_that_cross_a_network_unencrypted_get_a_warning() {
    let home = tempfile::tempdir().expect("a directory");
    let (store, users) = (home.path().join("store"), home.path().join("users"));
    fs::write(&users, "").expect("written");
    let users = users.to_str().expect("a name");

    for (listen, warns) in [("127.0.0.1:7379", false), ("0.0.0.0:7379", true)] {
        let RunResult { code: status, err, .. } =
            beach(&store, &["serve", "--check-config", "--users", users, "--listen", listen]);
        assert_eq!((status, err.contains("unencrypted")), (0, warns), "{err}");
    }
}

/// The server that moves lacks the last entry, so it cannot become the leader and commit its address.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_member_that_the_majority_needs_can_change_its_address() {
    let mut servers = TestCluster::new(3);
    servers.kill(3);
    let write = |servers: &TestCluster| {
        until("a write", || (servers.call(1, &["SET", "k", "v"]) == "+OK\r\n").then_some(()));
    };
    write(&servers);
    servers.kill(2);
    until("the outage", || servers.status(1)["leader"].is_null().then_some(()));

    servers.peer_ports[2] = free_port();
    servers.start(3, &[]);
    write(&servers);
}

#[test]
fn a_certificate_that_the_peers_would_reject_is_refused() {
    let mut servers = TestCluster::empty();
    let home = servers.home.path().to_owned();
    let file = |name: &str| home.join(name).to_str().expect("a name").to_owned();
    for name in ["live", "untrusted"] {
        assert_eq!(beach(&home, &["cert", &file(name), "--name", "127.0.0.1"]).code, 0);
    }
    let [cert, key, trusted] = ["live.pem", "live.key", "trusted.pem"].map(file);
    fs::copy(&cert, &trusted).expect("a copy");
    let tls = ["--tls-cert", &cert, "--tls-key", &key, "--peer-ca", &trusted];
    init_cluster(&home.join("other"));
    init_cluster(&servers.dir(1));
    let assert_refused = |more: &[&str]| {
        let serve =
            ["serve", "--node", "1", "--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"];
        let RunResult { code: status, err: why, .. } =
            beach(&home.join("other"), &[&serve[..], &tls, more].concat());
        assert!(status == 2 && why.contains("other servers would reject"), "{more:?}: {why}");
    };
    assert_refused(&["--check-config", "--peer-advertise", "127.0.0.9:7381"]);

    servers.peer_ports.push(free_port());
    servers.running.push(None);
    servers.start_with_log(1, "5s", &tls);
    fs::copy(file("untrusted.pem"), &cert).expect("a copy");
    fs::copy(file("untrusted.key"), &key).expect("a copy");
    let process = Pid::from_child(&servers.running[0].as_ref().expect("it runs").process);
    kill_process(process, Signal::HUP).expect("it is alive");
    servers.wait_for_log(1, "kept the previous files");

    assert_refused(&["--check-config"]);
    assert_refused(&[]);
}

/// The follower has 64 descriptors for clients, and each forwarded client takes two.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn forwarded_clients_count_towards_the_limit_on_descriptors() {
    let servers = TestCluster::stable(1);
    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -n 128; exec \"$@\"", "sh", env!("CARGO_BIN_EXE_beach"), "-q"]);
    command.arg("--db").arg(servers.dir(2)).args(["serve", "--listen", "127.0.0.1:0"]);
    command.args(["--node", "2", "--peer-listen", "127.0.0.1:0"]).args(PATIENT);
    command.args(["--join", &format!("127.0.0.1:{}", servers.peer_ports[0])]);
    let follower = ServerProcess::run(command, false);
    servers.wait_for_voters(2);

    let mut clients: Vec<_> = (0..32).map(|_| follower.connect()).collect();
    for client in &mut clients {
        assert_eq!(client.call(&["GET", "k"]), "$-1\r\n");
    }
    assert_eq!(
        follower.connect().try_call(&["GET", "k"]),
        "-ERR max number of clients reached\r\n"
    );

    drop(clients);
    until("a client is admitted", || {
        (follower.connect().try_call(&["GET", "k"]) == "$-1\r\n").then_some(())
    });
}

#[test]
fn the_advice_for_a_certificate_from_openssl_makes_it_valid() {
    if !has(Need::OpenSsl, "openssl version") {
        return;
    }
    let home = tempfile::tempdir().expect("a directory");
    let check = |options: &str| {
        let script = format!(
            "openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out pem -subj /CN=db \
                -addext subjectAltName=IP:127.0.0.1 {options}
            beach --db n1 serve --node 1 --peer-listen 127.0.0.1:7381 --join 7382 --check-config \
                --tls-cert pem --tls-key key --peer-ca pem"
        );
        Command::new("sh").args(["-c", &script]).current_dir(&home).output().expect("a shell")
    };

    let why = String::from_utf8(check("-addext basicConstraints=CA:TRUE").stderr).expect("text");
    let (_, advice) = why.split_once("add: ").expect(&why);
    assert!(check(advice.trim_end().trim_end_matches(')')).status.success());
}

/// The systemd unit restarts a server after any status except 2 and 3.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_join_that_times_out_is_an_io_error() {
    let absent = format!("127.0.0.1:{}", free_port());
    let words = ["serve", "--listen", "0", "--peer-listen", "0", "--node", "2", "--join", &absent];
    let RunResult { code: status, err: why, .. } = TestCluster::empty().beach(2, &words);
    assert!(status == 5 && why.contains("could not join the cluster"), "{status}: {why}");
}

#[test]
fn a_body_that_exceeds_the_write_size_limit_gets_413() {
    let servers = TestCluster::stable(1);
    assert_eq!(servers.call(1, &["SET", "first", "1"]), "+OK\r\n");
    let server = servers.running[0].as_ref().expect("it runs");
    let value = "x".repeat(24 << 20);
    let batch = format!(r#"{{"op":"put","key":"large","value":"{value}"}}"#);

    for (head, body) in [
        ("PUT /v1/keys/large", &value),
        ("PUT /v1/keys/large\nIf-None-Match: *", &value),
        ("POST /v1/keys/log", &value),
        ("POST /v1/batch", &batch),
    ] {
        let response = http_call(server, head, body);
        assert_eq!(response.status, 413, "{head}: {}", response.body);
    }
}

/// The partition makes the removal either time out or meet the next leader. Both leave it open
/// whether the change will be committed.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_removal_with_an_unknown_outcome_exits_with_5() {
    let servers = TestCluster::stable(3);
    assert_eq!(servers.call(1, &["SET", "tide", "low"]), "+OK\r\n");
    assert_eq!(servers.call(1, &["RAFT", "ISOLATE", "ON"]), "+OK\r\n");

    let RunResult { code: status, err: error, .. } = std::thread::scope(|scope| {
        let dir = servers.dir(1);
        let removal = scope.spawn(move || beach(&dir, &["cluster", "remove", "3"]));
        until("another server leads", || {
            servers.status(2)["leader"].as_u64().filter(|leader| *leader != 1)
        });
        assert_eq!(servers.call(1, &["RAFT", "ISOLATE", "OFF"]), "+OK\r\n");
        removal.join().expect("the command ends")
    });
    assert_eq!(status, 5, "{error}");
    assert!(error.contains("the outcome is unknown") && !error.contains("Some("), "{error}");
}
