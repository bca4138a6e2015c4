//! HTTP clients that pause or disconnect, and HTTP writes during a shutdown.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use rustix::process::Signal;

use super::http::{HTTP, http_call};
use super::{ServerProcess, served, until};
use crate::support::process::Command;

const MEMORY: &[&str] = &["--http", "127.0.0.1:0", "--memory", "16M", "--durability", "none"];

/// Sends the head of a request. Reads time out well before the server's one-minute limits.
fn begin(server: &ServerProcess, line: &str, headers: &str) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", server.http.expect("HTTP"))).expect("it");
    stream.set_read_timeout(Some(Duration::from_secs(30))).expect("a timeout");
    let head = format!("{line} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n");
    stream.write_all(head.as_bytes()).expect("sent");
    stream
}

/// Reads the head of a response, and returns its status.
fn status(stream: &TcpStream) -> u16 {
    let lines = BufReader::with_capacity(1, stream).lines().map(|it| it.expect("a line"));
    let head: Vec<String> = lines.take_while(|it| !it.is_empty()).collect();
    head[0].split(' ').nth(1).and_then(|it| it.parse().ok()).expect("a status")
}

/// Waits until the event loop has this many clients, apart from the client that asks.
fn wait_for_clients(server: &ServerProcess, count: usize) {
    let (mut client, wanted) = (server.connect(), format!("connected_clients:{}\r\n", count + 1));
    until(&wanted, || client.call(&["INFO", "clients"]).contains(&wanted).then_some(()));
}

/// The values exceed the socket buffers, and a single value fills the change feed's memory.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn paused_consumers_do_not_block_other_requests() {
    let (_home, server) = served(MEMORY);
    let paused = [(); 2].map(|()| begin(&server, "GET /v1/changes?follow&since=now", ""));
    assert_eq!(paused.each_ref().map(status), [200; 2]);
    let (mut client, value) = (server.connect(), "x".repeat(1_000_000));
    for number in 0..12 {
        assert_eq!(client.call(&["SET", &number.to_string(), &value]), "+OK\r\n");
        assert_eq!(status(&begin(&server, "GET /v1/keys/0", "")), 200);
    }
}

/// The value exceeds the socket buffers, and fills the memory for its size class.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_paused_download_loses_its_memory_to_a_waiting_request() {
    let (_home, server) = served(MEMORY);
    assert_eq!(server.connect().call(&["SET", "large", &"x".repeat(12 << 20)]), "+OK\r\n");
    let paused = begin(&server, "GET /v1/keys/large", "");
    assert_eq!(status(&paused), 200);
    assert_eq!(status(&begin(&server, "GET /v1/keys/large", "")), 200);
}

/// Each upload announces a body that fills its size class. The upload that gets the memory first
/// is refused, and the other upload can then finish.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_paused_upload_loses_its_memory_to_a_waiting_request() {
    let (_home, server) = served(MEMORY);
    let uploads = [(); 2].map(|()| {
        let mut stream = begin(&server, "POST /v1/batch", "Content-Length: 4000000\r\n");
        stream.write_all(&vec![b' '; 70_000]).expect("sent");
        stream.set_read_timeout(Some(Duration::from_millis(10))).expect("a timeout");
        stream
    });
    let refused = until("a response", || uploads.iter().position(|it| it.peek(&mut [0]).is_ok()));
    assert_eq!(status(&uploads[refused]), 503);
    let mut other = &uploads[1 - refused];
    other.set_read_timeout(Some(Duration::from_secs(30))).expect("a timeout");
    other.write_all(&vec![b' '; 3_930_000]).expect("sent");
    assert_eq!(status(other), 200);
}

#[test]
fn a_half_closed_long_poll_releases_its_session_and_still_gets_its_key() {
    let (_home, server) = served(HTTP);
    let mut reader = begin(&server, "GET /v1/keys?prefix=log:&wait=60s", "");
    wait_for_clients(&server, 1);
    reader.shutdown(Shutdown::Write).expect("a half-close");
    wait_for_clients(&server, 0);
    assert_eq!(server.connect().call(&["SET", "log:1", "first"]), "+OK\r\n");
    let mut response = String::new();
    reader.read_to_string(&mut response).expect("a response");
    assert!(response.contains("\"value\":\"first\""), "{response}");
}

/// With 300 file descriptors, the server has fewer than 50 connection slots.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn disconnected_long_polls_give_up_their_connection_slots() {
    let home = tempfile::tempdir().expect("a directory");
    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -n 300; exec \"$@\"", "sh", env!("CARGO_BIN_EXE_beach"), "-q"]);
    command.arg("--db").arg(home.path().join("sand"));
    command.args(["serve", "--listen", "127.0.0.1:0"]).args(HTTP);
    let server = ServerProcess::run(command, true);
    for _ in 0..50 {
        drop(begin(&server, "GET /v1/keys?prefix=log:&wait=60s", ""));
    }
    assert!((0..10).any(|_| status(&begin(&server, "GET /health/live", "")) == 200));
}

/// `100 Continue` shows that a write has begun, and a refused connection shows that the shutdown
/// has begun. The bodies are sent only after both.
#[test]
fn http_writes_in_progress_complete_during_a_shutdown() {
    let (home, mut server) = served(HTTP);
    let batch = r#"{"op":"put","key":"b","value":"2"}"#;
    let writes = [("PUT /v1/keys/a", "1", 204), ("POST /v1/batch", batch, 200)];
    let streams = writes.map(|(line, body, _)| {
        let headers = format!("Expect: 100-continue\r\nContent-Length: {}\r\n", body.len());
        let stream = begin(&server, line, &headers);
        assert_eq!(status(&stream), 100);
        stream
    });
    server.process.signal(Signal::TERM);
    until("it stops listening", || TcpStream::connect(("127.0.0.1", server.port)).err());
    for (mut stream, (_, body, wanted)) in streams.into_iter().zip(writes) {
        stream.write_all(body.as_bytes()).expect("sent");
        assert_eq!(status(&stream), wanted);
    }
    assert!(server.process.wait().expect("its end").success());
    let server = ServerProcess::start(&home.path().join("sand"), HTTP);
    assert_eq!(http_call(&server, "GET /v1/keys/a", "").body, "1");
    assert_eq!(http_call(&server, "GET /v1/keys/b", "").body, "2");
}
