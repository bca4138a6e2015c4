//! `/v1/events`: the events that an observer gets, compared with what the store reports.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use super::http::http_call;
use super::{ServerProcess, served};
use crate::support::process::Command;

const HTTP: &[&str] = &["--http", "127.0.0.1:0"];

/// Iterates over the events from `/v1/events`. The stream ends when the server stops.
pub(crate) struct EventLines(BufReader<TcpStream>);

impl EventLines {
    pub(crate) fn open(port: u16) -> EventLines {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
        stream.set_read_timeout(Some(Duration::from_secs(60))).expect("an option");
        stream.write_all(b"GET /v1/events HTTP/1.1\r\nHost: localhost\r\n\r\n").expect("sent");
        EventLines(BufReader::new(stream))
    }
}

impl Iterator for EventLines {
    type Item = Value;

    fn next(&mut self) -> Option<Value> {
        let mut line = String::new();
        while self.0.read_line(&mut line).expect("a line") > 0 {
            if let Some(event) = line.strip_prefix("data: ") {
                return Some(serde_json::from_str(event).expect("JSON"));
            }
            line.clear();
        }
        None
    }
}

/// A stream of events, and the LSM tree rebuilt from them.
struct EventStream {
    lines: EventLines,
    /// The level of each SSTable, by file number.
    tables: BTreeMap<u64, usize>,
    /// The kinds of events received so far.
    kinds: BTreeSet<String>,
}

impl EventStream {
    fn open(server: &ServerProcess) -> EventStream {
        let lines = EventLines::open(server.http.expect("HTTP"));
        let (tables, kinds) = Default::default();
        let mut events = EventStream { lines, tables, kinds };
        let hello = events.next().expect("a beginning");
        assert_eq!(hello["t"], "hello");
        events
    }

    /// Reads and applies the next event. Returns `None` if the stream has ended.
    fn next(&mut self) -> Option<Value> {
        self.lines.next().inspect(|event| self.apply(event))
    }

    fn until(&mut self, t: &str) -> Value {
        loop {
            let event = self.next().expect("more events");
            if event["t"] == t {
                return event;
            }
        }
    }

    fn apply(&mut self, event: &Value) {
        let number = |table: &Value| table["n"].as_u64().expect("a number");
        let kind = event["t"].as_str().expect("a kind");
        self.kinds.insert(kind.to_owned());

        match kind {
            "hello" => {
                let levels = event["state"]["levels"].as_array().expect("levels");
                let tables = levels.iter().enumerate().flat_map(|(level, tables)| {
                    tables.as_array().expect("tables").iter().map(move |it| (number(it), level))
                });
                self.tables = tables.collect();
            }
            "flush_split" => {
                let new = event["tables"].as_array().expect("tables");
                self.tables.extend(new.iter().map(|table| (number(table), 0)));
            }
            "flush_ended" => {
                self.tables.extend(event.get("table").map(|table| (number(table), 0)));
            }
            "compaction_ended" => {
                for gone in event["gone"].as_array().expect("numbers") {
                    self.tables.remove(&gone.as_u64().expect("a number"));
                }
                let level = event["output"].as_u64().expect("a level") as usize;
                let new = event["tables"].as_array().expect("tables");
                self.tables.extend(new.iter().map(|table| (number(table), level)));
            }
            _ => {}
        }
    }
}

fn stats(dir: &std::path::Path) -> Value {
    let mut command = Command::new("beach");
    let output = command.arg("--db").arg(dir).args(["stats", "--json"]).output().expect("it runs");
    let line = output.stdout.split(|byte| *byte == b'\n').next().expect("a line");
    serde_json::from_slice(line).expect("JSON")
}

/// Follows a put, a delete and a flush step by step, and checks the event fields that the web UI
/// shows.
#[test]
fn each_step_of_a_write_emits_an_event() {
    let (_home, server) = served(HTTP);
    let mut redis = server.connect();
    redis.call(&["SET", "kiwi", "29"]);
    let mut events = EventStream::open(&server);
    events.until("tick");

    redis.call(&["SET", "fig", "<b>12</b>"]);
    redis.call(&["DEL", "kiwi"]);
    let write = events.until("write");
    assert_eq!((&write["key"], &write["value"]), (&"fig".into(), &"<b>12</b>".into()));
    let synced = events.until("synced");
    assert!(synced["seq"].as_u64() >= write["seq"].as_u64(), "{synced} after {write}");
    assert!(synced["upto"].as_u64() >= write["at"].as_u64(), "{synced} after {write}");
    assert_eq!(events.until("write")["value"], Value::Null);

    // `FLUSHDB` triggers a memtable flush, to free disk space at once.
    redis.call(&["SELECT", "5"]);
    redis.call(&["FLUSHDB"]);
    events.until("rotated");
    let job = events.until("flush_begun")["job"].clone();
    let ended = events.until("flush_ended");
    assert_eq!(ended["job"], job);

    let list = ended["table"]["list"].as_array().expect("few entries");
    let find = |key: &str| list.iter().find(|entry| entry["key"] == key).expect("an entry");
    assert_eq!(find("fig")["value"], "<b>12</b>");
    assert_eq!(find("kiwi")["value"], Value::Null);

    // A new observer starts with the same SSTables.
    let again = EventStream::open(&server);
    assert_eq!(again.tables, events.tables);
}

#[test]
fn a_split_flush_reports_all_its_sstables() {
    let (_home, server) = served(HTTP);
    let mut redis = server.connect();
    let value = "v".repeat(100_000);
    for number in 0..40 {
        redis.call(&["SET", &format!("{}:{number:02}", number % 2), &value]);
    }
    let mut events = EventStream::open(&server);
    events.until("tick");

    redis.call(&["SELECT", "5"]);
    redis.call(&["FLUSHDB"]);
    // A new `hello` may replace the flush's own events.
    while events.tables.is_empty() {
        events.next().expect("more events");
    }
    assert!(events.tables.len() >= 2, "{:?}", events.kinds);
}

/// After flushes and compactions, the tree rebuilt from the events matches the store's statistics.
#[test]
fn the_tree_rebuilt_from_events_matches_the_store() {
    let (home, server) = served(&["--http", "127.0.0.1:0", "--durability", "none"]);
    let mut events = EventStream::open(&server);
    let (mut redis, mut other) = (server.connect(), server.connect());
    other.call(&["SELECT", "5"]);

    // Random values keep the flushed SSTables large enough for a compaction to report its progress.
    let mut random = beachdb::runtime::random::SplitMix64::new(1);
    let value: String = (0..250).map(|_| format!("{:016x}", random.next_u64())).collect();
    let sand = home.path().join("sand");

    // The server may resend its full state in a new `hello`. It then omits the events of the jobs
    // that this state includes, so the test must not wait for any particular event.
    let wanted =
        "tick rotated flush_begun flush_ended compaction_begun merged compaction_ended".split(' ');
    for round in 0_u64.. {
        if round >= 8 && wanted.clone().all(|kind| events.kinds.contains(kind)) {
            break;
        }
        assert!(round < 64, "some kinds of event are missing from {:?}", events.kinds);

        let pairs = (0..200).flat_map(|key| [format!("{key:04}-{round}"), value.clone()]);
        let words: Vec<String> = ["MSET".to_owned()].into_iter().chain(pairs).collect();
        assert_eq!(redis.call(&words.iter().map(String::as_str).collect::<Vec<_>>()), "+OK\r\n");
        // `FLUSHDB` triggers a memtable flush, to free disk space at once.
        other.call(&["FLUSHDB"]);

        loop {
            let stats = stats(&sand);
            let in_l0 = events.tables.values().filter(|level| **level == 0).count();
            let is_same = stats["l0_tables"] == in_l0 && stats["tables"] == events.tables.len();
            if is_same && stats["flushes"].as_u64() > Some(round) {
                break;
            }
            events.next().expect("more events");
        }
    }
}

/// Only users who may read all keys get events; a user who loses that right gets no more.
#[test]
fn events_require_permission_to_read_all_keys() {
    let (home, server) = served(HTTP);
    drop(server);

    let file = home.path().join("users.txt");
    let user = |options: &[&str]| {
        let mut command = Command::new("beach");
        command.current_dir(home.path()).args(["user", "users.txt"]).args(options);
        let output = command.output().expect("it runs");
        assert!(output.status.success(), "{output:?}");
    };

    std::fs::write(home.path().join("secret"), "open\n").expect("written");
    user(&["ann", "--role", "read", "--password-file", "secret"]);
    user(&["bob", "--role", "write", "--prefix", "b:", "--password-file", "secret"]);
    let options = ["--http", "127.0.0.1:0", "--users", file.to_str().expect("text")];
    let server = ServerProcess::start(&home.path().join("sand"), &options);

    assert_eq!(http_call(&server, "GET /v1/events", "").status, 401);
    // bob:open
    assert_eq!(
        http_call(&server, "GET /v1/events\nAuthorization: Basic Ym9iOm9wZW4=", "").status,
        403
    );

    let address = ("127.0.0.1", server.http.expect("HTTP"));
    let mut stream = TcpStream::connect(address).expect("a connection");
    // ann:open
    stream
        .write_all(b"GET /v1/events HTTP/1.0\r\nAuthorization: Basic YW5uOm9wZW4=\r\n\r\n")
        .expect("sent");
    stream.set_read_timeout(Some(Duration::from_secs(60))).expect("an option");
    let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.starts_with("data: {\"t\":\"hello\"")));

    user(&["ann", "--remove"]);
    server.process.signal(Signal::HUP);
    // Counting the lines blocks until the server ends the stream.
    assert!(lines.count() < 100);
}
