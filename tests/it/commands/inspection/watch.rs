//! `stats --watch`, and other commands that work both with and without a running server.

use std::time::Instant;

use rustix::process::Signal;
use serde_json::Value;

use crate::cli::schema::assert_valid;
use crate::server::ServerProcess;
use crate::support::{MINUTE, RunningProcess, TestDir};

/// Reads steps of `stats --watch` until one satisfies the predicate, and returns it. Calls
/// `meanwhile` before each step.
#[track_caller]
fn step(
    watch: &mut RunningProcess,
    mut meanwhile: impl FnMut(),
    is: impl Fn(&Value) -> bool,
) -> Value {
    let began = Instant::now();
    loop {
        meanwhile();
        let line = watch.read_line();
        let step = serde_json::from_str(&line).expect("JSON");
        if is(&step) {
            assert_valid("stats-watch", &line);
            return step;
        }
        assert!(began.elapsed() < MINUTE, "{line}");
    }
}

/// One watch process switches its source between the store's files and a server. It falls back to
/// the files when the server hangs or is killed, and finds the next server.
#[test]
fn a_watch_switches_between_the_files_and_a_server() {
    let place = TestDir::with(&[("a", "1")]);
    let watch = &mut place.start(&["stats", "--watch", "0.05", "--json"]);
    let idle = step(watch, || (), |_| true);
    assert_eq!((&idle["source"], &idle["writes_per_s"]), (&"files".into(), &0.0.into()));
    assert!(["reads_per_s", "stalls", "stalled_us"].iter().all(|it| idle[it].is_null()), "{idle}");

    place.run(["del", "x", "y", "z"]).expect(0);
    let written = step(watch, || (), |it| it["last_seq"] == 4);
    let number = |name: &str| written[name].as_f64().expect("a number");
    assert_eq!((number("writes_per_s") * number("seconds")).round(), 3.0);

    place.run(["flush"]).expect(0);
    step(watch, || (), |it| it["flushes"] == 1);

    for hangs in [true, false] {
        let server = ServerProcess::start(&place.db(), &[]);
        let mut client = server.connect();
        let is_reading = |it: &Value| it["reads_per_s"].as_f64().is_some_and(|rate| rate > 0.0);
        let read = step(watch, || drop(client.call(&["GET", "a"])), is_reading);
        assert_eq!((&read["source"], &read["stalls"]), (&"server".into(), &0.into()));

        // The watch's own requests are not counted.
        step(watch, || (), |it| it["reads_per_s"] == 0.0 && it["slowest_us"].is_null());
        step(watch, || drop(client.call(&["SET", "a", "2"])), |it| it["slowest_us"].is_u64());

        let signal = if hangs { Signal::STOP } else { Signal::KILL };
        server.process.signal(signal);
        step(watch, || (), |it| it["source"] == "files" && it["reads_per_s"].is_null());
    }
}

/// In a pipe, the output is a header and one line per step, with dashes for unknown values. The
/// store is not modified.
#[test]
fn a_watch_ends_after_count_steps() {
    let place = TestDir::with(&[("a", "1")]);
    let before = place.file_states();
    let words = ["stats", "--watch", "10ms", "--count", "2"];
    let ran = place.run(words).expect(0).stderr_has("reads and stalls are not available");
    let lines: Vec<Vec<&str>> =
        ran.text().lines().map(|it| it.split_whitespace().collect()).collect();
    assert_eq!((lines.len(), lines[0][1]), (3, "writes/s"));
    assert_eq!(lines[2][1..], ["0", "-", "-", "0", "B", "0", "-", "0", "0"]);
    let ran = place.run(words.into_iter().chain(["--json"])).expect(0);
    assert_valid("stats-watch", ran.text());
    assert_eq!(ran.objects()[2]["steps"], 2);
    assert_eq!(place.file_states(), before);
    place.run(["stats", "--watch", "0"]).expect(2).stderr_has("at least");
    place.run(["stats", "--count", "1"]).expect(2).stderr_has("--watch");
    TestDir::new().run(["stats", "--watch"]).expect(5).prints("");
}

/// `del --if-equals` lets only the holder of a lock key release it.
#[test]
fn a_conditional_delete_is_the_same_with_and_without_a_server() {
    for is_served in [false, true] {
        let place = TestDir::with(&[("lock", "ada")]);
        let _server = is_served.then(|| ServerProcess::start(&place.db(), &[]));
        place.run(["del", "lock", "--if-equals", "bob"]).expect(1).stderr_has("nothing changed");
        place.run(["del", "lock", "other", "--if-equals", "ada"]).expect(2).stderr_has("one key");
        place.run(["del", "--prefix", "l", "--if-equals", "ada"]).expect(2);
        place.run(["get", "lock"]).expect(0).prints("ada\n");
        let ran = place.run(["del", "lock", "--if-equals", "ada", "--json"]).expect(0).quietly();
        assert_eq!(ran.objects()[0]["written"], true);
        place.run(["get", "lock"]).expect(1);
        place.run(["del", "lock", "--if-equals", ""]).expect(1);
    }
}

/// Every command that takes `--in` and creates no keyspace reports a missing keyspace once.
#[test]
fn a_missing_keyspace_is_reported() {
    let place = TestDir::new();
    for name in ["audio", "audit", "prices"] {
        place.run(["--in", name, "put", "a", "1"]).expect(0);
    }

    let db = place.db().display().to_string();
    let told = |name: &str, line: &str, code| {
        let words = line.split(' ').map(|word| if word == "STORE" { db.as_str() } else { word });
        let ran = place.run(["--in", name].into_iter().chain(words)).expect(code);
        ran.err.matches(&format!("has no keyspace {name}; the nearest name is audit\n")).count()
    };

    assert_eq!(told("audti", "compact", 2), 1);
    assert_eq!(told("AUDIT", "diff STORE STORE", 2), 1);
    place.run(["keyspaces", "--drop", "price"]).expect(1).stderr_has("the nearest name is prices");

    for is_served in [false, true] {
        let _server = is_served.then(|| ServerProcess::start(&place.db(), &[]));
        for line in
            ["scan", "keys", "scan --delimiter /", "del a", "del --prefix a", "del a --dry-run"]
        {
            assert_eq!(told("audti", line, 0), 1, "{line}");
        }
        for line in ["dump", "lsm", "find a"] {
            assert_eq!(told("audti", line, 2), 1, "{line}");
        }

        let conditional = ["del a --if-equals 1", "put a 2 --if-equals 1"];
        for line in ["get a", "exists a", "ttl a", "explain get a"].iter().chain(&conditional) {
            assert_eq!(told("audti", line, 1), 1, "{line}");
        }

        place.run(["--in", "audti", "get", "a", "-q"]).expect(1).quietly();
        for name in ["audit", "default"] {
            place.run(["--in", name, "get", "none", "--json"]).expect(1).quietly();
        }
    }
}

#[test]
fn a_range_tombstone_is_not_explained_as_a_value() {
    let place = TestDir::with(&[("b", "1"), ("c", "2")]);
    place.run(["flush"]).expect(0);
    place.run(["del", "--from", "b", "--to", "d"]).expect(0);
    place.run(["flush"]).expect(0);
    let explained = place.run(["explain", "get", "b"]).expect(1);
    assert!(explained.text().contains("range tombstone #3"), "{}", explained.text());
}

/// A get in the server takes the same steps as one in a separate process, but its second get finds
/// the block in the cache.
#[test]
fn a_get_is_explained_by_the_server() {
    let place = TestDir::with(&[("a", "1"), ("b", "22"), ("c", "3"), ("d", "4")]);
    place.run(["put", "e", "5", "--ttl", "0s"]).expect(0);
    place.run(["flush"]).expect(0);
    place.run(["del", "c"]).expect(0);
    place.run(["del", "--prefix", "d"]).expect(0);

    let explain = |key: &str| {
        let ran = place.run(["explain", "get", key, "--json"]);
        assert_valid("explain-get", ran.text());
        (ran.code, ran.objects())
    };

    let steady = |key: &str| {
        let (code, mut objects) = explain(key);
        for object in objects.iter_mut().filter_map(Value::as_object_mut) {
            // A get that finds an expired value makes the server record the time, which changes the
            // sequence number.
            let is_summary = object["t"] == "summary";
            object.retain(|name, _| {
                let varies = ["us", "bytes_read", "opened", "cached", "served"].contains(&&**name);
                !(varies || is_summary && name == "seqno")
            });
        }
        (code, objects)
    };

    let keys = ["b", "bb", "c", "d", "e", "z"];
    let alone = keys.map(steady);
    let _server = ServerProcess::start(&place.db(), &[]);
    assert_eq!(keys.map(steady), alone);

    let (_, again) = explain("b");
    assert_eq!((&again[1]["cached"], &again[2]["served"]), (&true.into(), &true.into()));
    place.run(["explain", "get", "b"]).expect(0).stderr_has("stats --watch");
}
