//! A server starts or stops while a command is on its way to the store.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};

use rustix::process::Signal;

use crate::server::ServerProcess;
use crate::support::{RunResult, TestDir};

/// Reads a request, and returns its first word.
fn read_request(input: &mut BufReader<&UnixStream>) -> Option<String> {
    let mut lines = input.lines().map_while(Result::ok);
    let count: usize = lines.next()?.strip_prefix('*')?.parse().ok()?;
    let words: Vec<String> = lines.skip(1).step_by(2).take(count).collect();
    words.into_iter().next()
}

/// Runs a command beside a mock of a server, which answers until it has read the request `last`, and then stops.
fn run_while_a_server_stops(dir: &TestDir, last: &str, line: &str) -> RunResult {
    let listener = UnixListener::bind(dir.db_path("SOCKET")).expect("a socket");
    let running = dir.start(&line.split(' ').collect::<Vec<_>>());

    let (socket, _) = listener.accept().expect("a connection");
    fs::remove_file(dir.db_path("SOCKET")).expect("the socket is removed");
    let mut input = BufReader::new(&socket);
    let mut is_queuing = false;
    loop {
        let request = read_request(&mut input).expect(line);
        if request == last {
            break;
        }
        let reply = match request.as_str() {
            "EXEC" => "*2\r\n+OK\r\n+OK\r\n",
            _ if is_queuing => "+QUEUED\r\n",
            _ => "+OK\r\n",
        };
        is_queuing |= request == "MULTI";
        (&socket).write_all(reply.as_bytes()).expect("a reply");
    }
    socket.shutdown(std::net::Shutdown::Both).expect("a shutdown");
    running.wait()
}

#[test]
fn a_read_falls_back_to_the_files_if_the_server_stops() {
    let dir = TestDir::with(&[("tide", "low")]);
    run_while_a_server_stops(&dir, "APPLY", "get tide").expect(0).prints("low\n").quietly();
    run_while_a_server_stops(&dir, "APPLY", "exists wind").expect(1);
    run_while_a_server_stops(&dir, "APPLY", "ttl tide").expect(0).prints("never\n");
    run_while_a_server_stops(&dir, "APPLY", "scan t").expect(0).prints("tide\tlow\n");
    for last in ["KEYSPACE", "EXPLAIN"] {
        let explained = run_while_a_server_stops(&dir, last, "explain get tide").expect(0);
        assert!(!explained.text().contains("in the server"), "{}", explained.text());
    }
}

#[test]
fn a_write_that_was_not_sent_runs_once_in_the_local_store() {
    let dir = TestDir::with(&[("orders", "0")]);
    run_while_a_server_stops(&dir, "PING", "incr orders").expect(0).prints("1\n");
    run_while_a_server_stops(&dir, "KEYSPACE", "incr orders").expect(0).prints("2\n").quietly();

    // This batch has several chunks, and the server stops during the first.
    let increment = r#"{"op":"incr","key":"orders"}"#;
    let file = dir.file("batch", format!("{increment}\n").repeat(5000));
    run_while_a_server_stops(&dir, "MULTI", &format!("apply {}", file.display())).expect(0);
    dir.run(["get", "orders"]).prints("5002\n");
}

#[test]
fn a_write_that_was_sent_but_not_answered_is_not_repeated() {
    let dir = TestDir::with(&[("orders", "0")]);
    for (last, line) in [("EXEC", "incr orders"), ("CONFIG", "config bloom-bits=12")] {
        let before = dir.file_states();
        run_while_a_server_stops(&dir, last, line).expect(5).stderr_has("is unknown");
        assert!(dir.file_states() == before, "{line}");
    }
}

/// Another process holds the lock. If the command waited for it, it would fail although its write is stored.
#[test]
fn the_summary_of_an_answered_write_needs_no_lock() {
    let dir = TestDir::with(&[("tide", "low")]);
    let _holder = dir.hold_lock();
    let put = run_while_a_server_stops(&dir, "INFO", "--wait 0 --json put tide high").expect(0);
    assert_eq!(put.objects()[0]["seq"], 1);
}

/// A command that took the compaction over would keep the restarted server out of the store.
#[test]
fn a_compaction_that_a_stop_interrupts_is_left_to_the_user() {
    let dir = TestDir::with(&[("tide", "low")]);
    for (last, line) in
        [("COMPACT", "flush"), ("COMPACT", "compact"), ("COMPACTSTEP", "compact --step")]
    {
        run_while_a_server_stops(&dir, last, line).expect(4).stderr_has("the same command again");
    }
    assert_eq!(dir.names(".sst"), [""; 0]);
}

fn stop(mut server: ServerProcess) {
    server.process.signal(Signal::TERM);
    assert!(server.process.wait().expect("a status").success());
}

#[test]
fn a_command_that_reads_a_pipe_follows_a_restart_and_a_stop() {
    let dir = TestDir::with(&[("orders", "0")]);
    let server = ServerProcess::start(&dir.db(), &[]);
    let mut apply = dir.start(&["apply", "--batch", "1"]);
    let mut increment = || {
        apply.write("{\"op\":\"incr\",\"key\":\"orders\"}\n");
        apply.read_line()
    };
    assert_eq!(increment(), "1");

    stop(server);
    let server = ServerProcess::start(&dir.db(), &[]);
    assert_eq!(increment(), "2");
    assert_eq!(server.connect().call(&["GET", "orders"]), "$1\r\n2\r\n");

    stop(server);
    assert_eq!(increment(), "3");
    apply.wait().expect(0);
}

/// The command's first connection reaches a mock that hangs up, as if there were no server. The real server's
/// socket is back in place when the command finds the store locked.
#[test]
fn every_write_goes_through_a_server_that_starts_while_it_waits_for_the_lock() {
    let dir = TestDir::with(&[("tide", "low")]);
    let _server = ServerProcess::start(&dir.db(), &[]);
    let socket = dir.db_path("SOCKET");
    let hidden = dir.path("hidden");

    for (line, status) in [
        ("put tide high", 0),
        ("flush", 0),
        ("compact --level 0", 0),
        ("compact --step", 1),
        ("compact", 0),
        ("config bloom-bits=12", 0),
        ("keyspaces --set-name #7 orders", 4),
    ] {
        fs::rename(&socket, &hidden).expect("the socket is hidden");
        let mock = UnixListener::bind(&socket).expect("a socket");
        let running = dir.start(&line.split(' ').collect::<Vec<_>>());
        let connection = mock.accept().expect("a connection");
        fs::rename(&hidden, &socket).expect("the socket is back");
        drop(connection);

        let ended = running.wait();
        assert_eq!(ended.code, status, "{line}: {}", ended.err);
    }
}

/// Lets several clients increment a counter through the socket in `dir`, and calls `stop` meanwhile. Requires a
/// reply to each request whose send has succeeded, and returns the number of increments.
#[cfg(target_os = "linux")]
pub(crate) fn count_answered_writes(dir: &std::path::Path, stop: impl FnOnce()) -> u64 {
    let increment = |socket: &UnixStream| {
        (&*socket).write_all(b"*2\r\n$4\r\nINCR\r\n$6\r\norders\r\n").ok()?;
        let mut reply = String::new();
        let read = BufReader::new(socket).read_line(&mut reply);
        let is_certain = reply.starts_with(':') || reply.starts_with("-TRYAGAIN");
        assert!(is_certain, "a request was sent, but got {reply:?} and {read:?}");
        Some(u64::from(reply.starts_with(':')))
    };

    std::thread::scope(|scope| {
        let mut clients = Vec::new();
        for _ in 0..8 {
            let socket = UnixStream::connect(dir.join("SOCKET")).expect("a connection");
            let first = increment(&socket).expect("the server runs");
            clients.push(
                scope.spawn(move || first + std::iter::from_fn(|| increment(&socket)).sum::<u64>()),
            );
        }
        stop();
        clients.into_iter().map(|client| client.join().expect("a client")).sum()
    })
}

#[test]
#[cfg(target_os = "linux")]
fn a_stopping_server_answers_every_request_that_a_local_client_could_send() {
    let dir = TestDir::new();
    let mut count = 0;
    for _ in 0..3 {
        let server = ServerProcess::start(&dir.db(), &[]);
        count += count_answered_writes(&dir.db(), || stop(server));
    }
    dir.run(["get", "orders"]).prints(format!("{count}\n"));
}

/// The mock is busy for the first two requests of each connection.
#[test]
fn a_compaction_waits_for_another_in_the_server_as_it_waits_for_the_lock() {
    let dir = TestDir::with(&[("tide", "low")]);
    let listener = UnixListener::bind(dir.db_path("SOCKET")).expect("a socket");
    let busy = "-BUSY another COMPACT is running\r\n";

    for (wait, status) in [("600", 1), ("0", 4)] {
        let running = dir.start(&["compact", "--step", "--wait", wait]);
        let (socket, _) = listener.accept().expect("a connection");
        let mut input = BufReader::new(&socket);
        for reply in ["+PONG\r\n", busy, busy, "$-1\r\n", "$2\r\n[]\r\n"] {
            if read_request(&mut input).is_some() {
                (&socket).write_all(reply.as_bytes()).expect("a reply");
            }
        }
        running.wait().expect(status);
    }
}
