//! A request that does not fit into the process's memory limit gets an error, and the server lives.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use beachdb::Db;
use tempfile::TempDir;

use super::http::http_call;
use super::{ServerProcess, request, until};
use crate::support::by_tier;
use crate::support::process::Command;
use crate::support::skips::{Need, has};

const LIMIT_MIB: usize = 160;
const VALUE_SIZE: usize = 500_000;
const SERVE: &str = "beach --db \"$0\" serve --listen 127.0.0.1:0 --http 127.0.0.1:0 --memory 16M";

/// Starts a server under the limit, on a store with this many large values named `doc:N`.
fn limited_server(count: usize) -> (TempDir, ServerProcess) {
    server_with_limit(LIMIT_MIB, count)
}

fn server_with_limit(limit_mib: usize, count: usize) -> (TempDir, ServerProcess) {
    let home = tempfile::tempdir().expect("a directory");
    let db = Db::open(home.path()).expect("a store");
    let value = vec![b'x'; VALUE_SIZE];
    for number in 0..count {
        db.put(format!("doc:{number}"), &value).expect("a put");
    }
    db.flush().and_then(|()| db.close()).expect("a flush");

    let server = start_with_limit(home.path(), Some(limit_mib), "");
    (home, server)
}

pub(super) fn start_with_limit(
    dir: &Path,
    limit_mib: Option<usize>,
    options: &str,
) -> ServerProcess {
    let ulimit = limit_mib.map_or(String::new(), |mib| format!("ulimit -d {};", mib << 10));
    let mut command = Command::new("sh");
    command.args(["-c", &format!("{ulimit} exec {SERVE} -q {options}")]).arg(dir);
    ServerProcess::run(command, /* has_http */ true)
}

fn assert_serves(server: &ServerProcess) {
    assert_eq!(server.connect().call(&["SET", "small", "1"]), "+OK\r\n");
    assert_eq!(http_call(server, "GET /v1/keys/small", "").body, "1");
}

#[test]
fn a_reply_that_does_not_fit_is_refused_even_for_many_clients_at_once() {
    let (_home, server) = limited_server(by_tier(250, 1000));
    let keys = ["doc:0"; 400];
    let collect =
        "local all = {} for n = 1, 120 do all[n] = redis.call('get', 'doc:0') .. n end return all";

    for words in [
        vec!["RANGE", "", ""],
        [&["MGET"], &keys[..]].concat(),
        [&["APPLY", "GET", "default"], &keys[..]].concat(),
        vec!["EVAL_RO", "return redis.call('range', '', '')", "0"],
        vec!["EVAL_RO", collect, "0"],
        vec!["SETRANGE", "huge", "200000000", "x"],
    ] {
        let mut clients: Vec<_> = (0..by_tier(3, 20)).map(|_| server.connect()).collect();
        for client in &mut clients {
            client.send(&request(&words));
        }
        assert_serves(&server);

        for client in &mut clients {
            let reply = client.read_reply();
            assert!(reply.starts_with(b"-"), "{} gave {} bytes", words[0], reply.len());
            assert_eq!(client.call(&["PING"]), "+PONG\r\n");
        }
    }

    assert!(server.connect().call(&["RANGE", "", "", "LIMIT", "10"]).len() > 10 * VALUE_SIZE);
}

/// Each script needs 10 MB for a while. Half of the scripts write, and must do so exactly once.
#[test]
fn large_scripts_that_fit_one_at_a_time_take_turns() {
    let (_home, server) = server_with_limit(256, 1);
    let collect = "local all = {} for n = 1, 20 do all[n] = redis.call('get', 'doc:0') .. n end
        for n = 1, 2000000 do end return #all";
    let count_and_collect = format!("redis.call('incr', 'runs') {collect}");

    let mut clients: Vec<_> = (0..4).map(|_| server.connect()).collect();
    for client in &mut clients {
        client.send(&request(&["EVAL_RO", collect, "0"]));
        client.send(&request(&["EVAL", &count_and_collect, "0"]));
    }
    assert_serves(&server);
    for client in &mut clients {
        for _ in 0..2 {
            assert_eq!(String::from_utf8_lossy(&client.read_reply()), ":20\r\n");
        }
    }
    assert_eq!(clients[0].call(&["GET", "runs"]), "$1\r\n4\r\n");
}

#[test]
fn a_transaction_that_does_not_fit_writes_nothing() {
    let (_home, server) = limited_server(1);
    let value = "y".repeat(VALUE_SIZE);
    // In turn, the queue, the batch and the reply are too large.
    for (words, count) in
        [(&["SET", "k", &value][..], 400), (&["SET", "k", &value], 100), (&["GET", "doc:0"], 400)]
    {
        let mut client = server.connect();
        client.call(&["MULTI"]);
        client.call(&["SET", "first", "1"]);
        let mut replies: String = (0..count).map(|_| client.call(words)).collect();
        assert_serves(&server);
        replies += &client.call(&["EXEC"]);
        assert!(
            replies.contains("OOM") && replies.contains("-EXECABORT"),
            "{count} of {}",
            words[0]
        );
        assert_eq!(client.call(&["EXISTS", "first", "k"]), ":0\r\n");
    }
}

#[test]
fn an_http_batch_that_does_not_fit_gets_503_and_writes_nothing() {
    let (_home, server) = limited_server(0);
    let put = serde_json::json!({"op": "put", "key": "k", "value": "y".repeat(VALUE_SIZE)});
    let batch = format!("{put}\n").repeat(50);

    let response = http_call(&server, "POST /v1/batch", &batch);
    assert_eq!(response.status, 503, "{}", response.body);
    assert_eq!(server.connect().call(&["EXISTS", "k"]), ":0\r\n");
    assert_serves(&server);
}

#[test]
fn unfinished_http_headers_cannot_take_all_memory() {
    let (_home, server) = limited_server(0);
    let long_request = format!("GET /v1/keys/{}", "k".repeat(60_000));
    assert_eq!(http_call(&server, &long_request, "").status, 404);

    // A waiting transaction takes most of the memory, so that one connection is enough.
    let mut hoarder = server.connect();
    let value = "y".repeat(VALUE_SIZE);
    hoarder.call(&["MULTI"]);
    let room = (0..400).take_while(|_| hoarder.call(&["ECHO", &value]).starts_with('+')).count();
    hoarder.call(&["DISCARD"]);
    hoarder.call(&["MULTI"]);
    for _ in 0..room - 12 {
        hoarder.call(&["ECHO", &value]);
    }

    let mut socket =
        TcpStream::connect(("127.0.0.1", server.http.expect("a port"))).expect("a socket");
    write!(socket, "GET / HTTP/1.1\r\nCookie: {}", "c".repeat(300_000)).expect("a write");
    let mut status = [0; 12];
    socket.read_exact(&mut status).expect("a response");
    assert_eq!(&status, b"HTTP/1.1 503");
    assert_serves(&server);
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn the_memory_of_ordinary_traffic_is_free_again_afterwards() {
    let (_home, server) = limited_server(100);
    let value = "y".repeat(VALUE_SIZE);
    std::thread::scope(|scope| {
        for first in 0..20 {
            let mut client = server.connect();
            let value = &value;
            scope.spawn(move || {
                for number in first..first + 150 {
                    let key = format!("doc:{}", number * (first + 1) % 100);
                    let words =
                        if number % 10 == 0 { vec!["SET", &key, value] } else { vec!["GET", &key] };
                    client.try_call(&words);
                }
            });
        }
    });

    let large_read = [&["MGET"][..], &["doc:0"; 50]].concat();
    until("a reply of 25 MB", || {
        server.connect().call(&large_read).starts_with("*50").then_some(())
    });
    assert_eq!(http_call(&server, "GET /health/live", "").status, 200);
}

/// The server reads its limit from substitute files, and nothing enforces it.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
#[allow(clippy::disallowed_methods, reason = "the test writes the files of a control group")]
fn a_server_in_a_container_repeats_a_large_script_and_notices_a_raised_limit() {
    if !has(Need::Mount, "unshare --mount mount -t tmpfs none /sys/fs/cgroup") {
        return;
    }
    let home = tempfile::tempdir().expect("a directory");
    fs::create_dir(home.path().join("memory")).expect("a directory");
    let set_limit = |mib: u64| {
        for name in ["memory.max", "memory/memory.limit_in_bytes"] {
            fs::write(home.path().join(name), (mib << 20).to_string()).expect("a limit");
        }
    };

    set_limit(80);
    let script = format!("mount --bind . /sys/fs/cgroup && exec {SERVE} --log text 2> log");
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", &script, "store"]).current_dir(home.path());
    let server = ServerProcess::run(command, /* has_http */ true);
    let mut client = server.connect();

    client.call(&["CONFIG", "SET", "lua-time-limit", "60000"]);
    let tables = "local all = {} for n = 1, 250000 do all[n] = {n, n} end return #all";
    for _ in 0..6 {
        assert_eq!(client.call(&["EVAL_RO", tables, "0"]), ":250000\r\n");
    }

    client.call(&["SET", "doc", &"x".repeat(VALUE_SIZE)]);
    let large_read = [&["MGET"][..], &["doc"; 160]].concat();
    assert!(client.call(&large_read).starts_with("-OOM"));
    until("the limit in the log", || {
        fs::read_to_string(home.path().join("log")).ok()?.find("limit of 80 MiB (cgroup)")
    });

    set_limit(1000);
    until("a reply of 80 MB", || client.call(&large_read).starts_with("*160").then_some(()));
}
