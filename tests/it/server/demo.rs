//! `beach cluster demo`: its three servers, the state that its web UI receives, and the faults that
//! the web UI can inject.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use serde_json::Value;

use super::events::EventLines;
use super::http::http_call_port;
use super::web_ui::{WebUiProcess, visit};

/// A running demo, and the event stream that its web UI receives.
struct WatchedDemo {
    demo: WebUiProcess,
    port: u16,
    events: EventLines,
}

impl WatchedDemo {
    fn start(home: &std::path::Path) -> WatchedDemo {
        let demo = WebUiProcess::start(&["cluster", "demo"], home);
        let port = demo.address.trim_end_matches('/').rsplit(':').next().expect("a port");
        let port = port.parse().expect("a number");
        WatchedDemo { demo, port, events: EventLines::open(port) }
    }

    /// Waits for an event that matches.
    fn until<T>(&mut self, what: &str, check: impl Fn(&Value) -> Option<T>) -> T {
        let began = Instant::now();
        for state in &mut self.events {
            if let Some(found) = check(&state) {
                return found;
            }
            assert!(began.elapsed() < Duration::from_secs(60), "{what} did not happen: {state}");
        }
        panic!("it ended before {what} happened");
    }

    fn send_action(&self, server: u64, order: &str) {
        let head = format!("POST /servers/{server}/{order}");
        let answer = http_call_port(self.port, &head, "").expect("an answer");
        assert_eq!(answer.status, 200, "{}", answer.body);
    }
}

fn number_at(of: &Value, path: &str) -> u64 {
    of.pointer(path).and_then(Value::as_u64).unwrap_or_default()
}

fn servers(state: &Value) -> impl Iterator<Item = &Value> {
    state["servers"].as_array().expect("servers").iter()
}

/// Returns the term and node id of the leader among the running, connected servers.
fn leader(state: &Value) -> Option<(u64, u64)> {
    let running = servers(state).filter(|it| it["process"] == "up" && it["is_cut"] == false);
    let leading = running.filter(|it| it["status"]["leader"] == it["node"]);
    leading.map(|it| (number_at(it, "/status/term"), number_at(it, "/node"))).max()
}

/// Kills, pauses and disconnects the leader in turn. Each time another server takes over, writes
/// continue, and the old leader catches up.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_demo_cluster_survives_the_loss_of_its_leader() {
    let home = tempfile::tempdir().expect("a directory");
    let mut demo = WatchedDemo::start(home.path());
    for (harm, remedy) in [("kill", "start"), ("pause", "continue"), ("pull", "plug")] {
        let (term, first) = demo.until("a leader", leader);
        demo.send_action(first, harm);
        let answered = demo.until("another leader", |state| {
            let other = leader(state).filter(|(other, _)| *other > term);
            other.map(|_| number_at(state, "/load/answered"))
        });
        let last = demo.until("an answer", |state| {
            let goes_on = number_at(state, "/load/answered") > answered;
            goes_on.then(|| servers(state).map(|it| number_at(it, "/status/applied")).max())?
        });
        demo.send_action(first, remedy);
        let lost = demo.until("the same store everywhere", |state| {
            let have_all = servers(state).all(|it| number_at(it, "/status/applied") >= last);
            have_all.then(|| number_at(state, "/load/lost"))
        });
        assert_eq!(lost, 0, "answered writes are lost");
    }
    demo.demo.stop(home.path());
}

/// A paused server keeps its last status, which the web UI must not compare with the newer ones.
#[test]
fn the_demo_reports_roles_and_marks_an_outdated_status() {
    let home = tempfile::tempdir().expect("a directory");
    let mut demo = WatchedDemo::start(home.path());
    demo.until("a leader and two followers", |state| {
        let fresh = || servers(state).filter(|it| it["is_fresh"] == true);
        let count = |role: &str| fresh().filter(|it| it["status"]["role"] == role).count();
        (count("leader") == 1 && count("follower") == 2).then_some(())
    });

    demo.send_action(2, "pause");
    let paused = demo.until("an outdated status", |state| {
        let server = &state["servers"][1];
        (server["is_fresh"] == false).then(|| server.clone())
    });
    assert_eq!(paused["status"]["node"], 2);
    demo.demo.stop(home.path());
}

/// Even a paused server ends when the demo is killed.
#[test]
fn killing_the_demo_ends_all_its_servers() {
    let home = tempfile::tempdir().expect("a directory");
    let mut demo = WatchedDemo::start(home.path());
    let addresses: Vec<SocketAddr> = demo.until("three servers", |state| {
        let members = state["servers"][0]["status"]["members"].as_array()?;
        let address = |it: &Value| it["address"].as_str()?.parse().ok();
        members.iter().map(address).collect()
    });
    demo.send_action(2, "pause");
    demo.demo.process.kill().expect("it was there");
    demo.demo.process.wait().expect("an end");
    let began = Instant::now();
    // A paused server does not refuse connections.
    let is_gone = |address| match TcpStream::connect_timeout(address, Duration::from_secs(1)) {
        Ok(_) => false,
        Err(error) => error.kind() == ErrorKind::ConnectionRefused,
    };
    while !addresses.iter().all(is_gone) {
        assert!(began.elapsed() < Duration::from_secs(60), "a server runs on");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Checks in a browser that the web UI shows a write in slow motion and the leader, and explains
/// what happens when the leader is killed or partitioned.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_web_ui_shows_and_explains_a_cluster() {
    let home = tempfile::tempdir().expect("a directory");
    let demo = WebUiProcess::start(&["cluster", "demo"], home.path());
    visit("cluster", &demo.address, home.path());
    demo.stop(home.path());
}
