//! Append logs: the store assigns the keys of entries, and consumers wait for new entries.

use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::Value;

use super::http::{HTTP, http_call};
use super::{Connection, ServerProcess, served, until};
use crate::server::beach;

pub(crate) fn entry(number: usize) -> String {
    format!("log:{number:020}")
}

/// Appends over HTTP, and returns the key.
pub(crate) fn append(server: &ServerProcess, query: &str, value: &str) -> Option<String> {
    let answer = http_call(server, &format!("POST /v1/keys/log:{query}"), value);
    let body: Value = serde_json::from_str(&answer.body).expect("JSON");
    body["key"].as_str().filter(|_| answer.status == 201).map(str::to_owned)
}

/// Long-polls the append log until it has read `count` entries, and returns their keys and values.
/// Retries on status 503.
pub(crate) fn follow(server: &ServerProcess, count: usize) -> Vec<(String, String)> {
    let (mut next, mut seen) = ("/v1/keys?prefix=log:0000&wait=60s".to_owned(), Vec::new());
    while seen.len() < count {
        let page = until("a page", || {
            Some(http_call(server, &format!("GET {next}"), "")).filter(|it| it.status != 503)
        });
        assert!(
            page.body.contains("entry"),
            "nobody woke it after {:?}: {}",
            seen.last(),
            page.body
        );
        for line in page.body.lines() {
            let line: Value = serde_json::from_str(line).expect("JSON");
            let text = |name: &str| line[name].as_str().expect(name).to_owned();
            if line["t"] == "entry" {
                seen.push((text("key"), text("value")));
            } else {
                next = text("next");
            }
        }
    }
    seen
}

/// Returns a counter from `INFO stats`.
fn info_counter(client: &mut Connection, name: &str) -> usize {
    let all = client.call(&["INFO", "stats"]);
    all.lines().find_map(|line| line.strip_prefix(name)?[1..].parse().ok()).expect(name)
}

/// Eight writers append, over HTTP and RESP. Each consumer sees every value once, under the key
/// that was returned to its writer.
#[test]
fn consumers_miss_no_entry() {
    let (_home, server) = served(HTTP);
    // The consumers must not get the entries of a neighbouring append log.
    server.connect().call(&["LOGADD", "log:dead:", "neighbour"]);

    let count = AtomicUsize::new(0);
    let write = |is_http: bool| {
        let mut client = server.connect();
        let values = (0..40).map(|_| count.fetch_add(1, Ordering::Relaxed).to_string());
        let add = |value: String| {
            if is_http {
                (append(&server, "", &value).expect("a key"), value)
            } else {
                (client.call(&["LOGADD", "log:", &value])[5..].trim_end().to_owned(), value)
            }
        };
        values.map(add).collect::<Vec<_>>()
    };

    std::thread::scope(|scope| {
        let followers = [(); 3].map(|()| scope.spawn(|| follow(&server, 320)));
        let writers: Vec<_> = (0..8).map(|n| scope.spawn(move || write(n % 2 == 0))).collect();
        let mut written: Vec<_> = writers.into_iter().flat_map(|it| it.join().unwrap()).collect();
        written.sort();
        assert!(written.iter().map(|it| it.0.clone()).eq((1..=320).map(entry)));
        for follower in followers {
            assert_eq!(follower.join().unwrap(), written);
        }
    });
}

/// Keys keep increasing after the newest entries are deleted or expire, and after the server is
/// killed.
#[test]
fn an_append_log_never_reuses_a_key() {
    let (home, mut server) = served(HTTP);
    let dir = home.path().join("sand");
    let mut number = 0;
    let mut add = |server: &ServerProcess, query: &str| {
        number += 1;
        assert_eq!(append(server, query, "v"), Some(entry(number)));
    };

    // These keys have the prefix but are not entries of the append log.
    server.connect().call(&[
        "MSET",
        "log:",
        "",
        "log:2026-01-01",
        "",
        "log:0000x",
        "",
        "log:z",
        "",
    ]);

    add(&server, "");
    for loss in [&["DEL", &entry(1)][..], &["DELRANGE", "log:", "log;"], &["FLUSHALL"]] {
        server.connect().call(loss);
        add(&server, "?ttl=1ms");
        until("it expires", || {
            (server.connect().call(&["KEYS", "log:00000*"]) == "*0\r\n").then_some(())
        });

        assert_eq!(beach(&dir, &["compact"]).code, 0);
        add(&server, "?ttl=1ms");
        drop(server);
        server = ServerProcess::start(&dir, HTTP);
        add(&server, "");
    }

    // Each keyspace has its own numbering, and a prefix need not be text.
    let other = http_call(&server, "POST /v1/keys/%FF?in=a+b", "there");
    assert_eq!(other.header("location"), "/v1/keys/%FF00000000000000000001?in=a%20b");
    assert_eq!(http_call(&server, &format!("GET {}", other.header("location")), "").body, "there");
    assert_eq!(append(&server, "?in=a+b", &"v".repeat(3 << 20)), Some(entry(1)));
    assert_eq!(http_call(&server, "POST /v1/keys/log:\nIf-None-Match: *", "").status, 400);
    assert!(server.connect().call(&["LOGADD", &"k".repeat(65_500), "v"]).contains("longer"));
    drop(server);

    // The numbering continues without a server, and also in a copy that has only the entries.
    let (dump, line) = (home.path().join("dump"), home.path().join("line"));
    std::fs::write(&dump, beach(&dir, &["dump"]).out).expect("a file");
    std::fs::write(&line, r#"{"op":"append","prefix":"log:","value":"v"}"#).expect("a file");
    let copy = home.path().join("copy");
    assert_eq!(beach(&copy, &["load", dump.to_str().expect("text")]).code, 0);
    for dir in [&dir, &copy] {
        assert_eq!(beach(dir, &["apply", line.to_str().expect("text")]).out, entry(11) + "\n");
    }
}

/// A waiting consumer sends no commands to the event loop while other keys are written. Its wait
/// ends with a new entry, a timeout or a server shutdown.
#[test]
fn a_waiting_consumer_does_not_poll() {
    let (_home, mut server) = served(&[HTTP, &["--durability", "none"]].concat());
    let mut client = server.connect();
    let ranges = |client: &mut Connection| {
        let all = client.call(&["INFO", "commandstats"]);
        all.split_once("cmdstat_range:calls=").map(|(_, rest)| rest[..2].to_owned())
    };

    std::thread::scope(|scope| {
        let follower = scope.spawn(|| follow(&server, 1));
        until("it waits", || ranges(&mut client));
        let before = info_counter(&mut client, "total_commands_processed");
        for _ in 0..200 {
            client.call(&["SET", "elsewhere", "1"]);
        }
        assert_eq!(info_counter(&mut client, "total_commands_processed"), before + 201);

        client.call(&["LOGADD", "log:", "v"]);
        assert_eq!(follower.join().unwrap(), [(entry(1), "v".to_owned())]);
    });

    let empty =
        r#"{"t":"summary","records":0,"next":"/v1/keys?prefix=none&wait=1ms","complete":true}"#;
    assert_eq!(http_call(&server, "GET /v1/keys?prefix=none&wait=1ms", "").body.trim_end(), empty);

    std::thread::scope(|scope| {
        let follower = scope.spawn(|| http_call(&server, "GET /v1/keys?prefix=none&wait=1h", ""));
        until("it waits", || ranges(&mut client).filter(|calls| calls == "4,"));
        client.try_call(&["SHUTDOWN"]);
        assert!(follower.join().unwrap().body.contains("\"records\":0"));
    });
    assert!(server.process.wait().expect("its end").success());
}
