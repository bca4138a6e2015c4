//! The HTTP API, and TLS connections.

use std::io::{BufRead, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use rustix::process::Signal;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use super::{ServerProcess, read_reply, request, served, until};
use crate::support::process::Command;

pub(super) const HTTP: &[&str] = &["--http", "127.0.0.1:0"];

/// A response: status, headers and body.
pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    headers: String,
    pub(crate) body: String,
}

impl HttpResponse {
    pub(super) fn header(&self, name: &str) -> &str {
        let line = self.headers.lines().find_map(|line| line.strip_prefix(name));
        line.and_then(|it| it.strip_prefix(": ")).unwrap_or_default()
    }
}

/// Sends an HTTP request and checks that the response's status is documented. `head` holds the
/// request line and the headers.
pub(crate) fn http_call(server: &ServerProcess, head: &str, body: &str) -> HttpResponse {
    let answer = http_call_port(server.http.expect("HTTP"), head, body).expect("an answer");
    check_documented(head.lines().next().unwrap_or_default(), answer.status);
    answer
}

/// Sends an HTTP request to any server on a local port. Fails if the port is closed.
pub(crate) fn http_call_port(port: u16, head: &str, body: &str) -> std::io::Result<HttpResponse> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    let (line, headers) = head.split_once('\n').unwrap_or((head, ""));
    let headers = headers.lines().map(|line| format!("{line}\r\n")).collect::<String>();
    let size = body.len();
    let request = format!("{line} HTTP/1.0\r\n{headers}Content-Length: {size}\r\n\r\n{body}");
    stream.write_all(request.as_bytes())?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer)?;
    let answer = String::from_utf8_lossy(&answer).into_owned();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or_else(|| panic!("{answer:?}"));
    let status = head.split(' ').nth(1).and_then(|it| it.parse().ok()).expect("a status");
    Ok(HttpResponse { status, headers: head.to_owned(), body: body.to_owned() })
}

/// Every response in any test must be described in `docs/openapi.json`.
fn check_documented(line: &str, status: u16) {
    let all: serde_json::Value =
        serde_json::from_str(include_str!("../../../docs/openapi.json")).expect("JSON");
    let (method, address) = line.split_once(' ').expect("a method");
    let path = address.split('?').next().unwrap_or_default();
    let path = if path.starts_with("/v1/keys/") { "/v1/keys/{key}" } else { path };
    let path = if path.starts_with("/v1/files/") { "/v1/files/{name}" } else { path };
    let described = &all["paths"][path][method.to_lowercase()]["responses"];
    let wanted = match (all["paths"].get(path), described.is_null()) {
        (None, _) => status == 404,
        (_, true) => status == 405,
        (_, false) => !described[status.to_string()].is_null(),
    };
    assert!(wanted, "{line} answers {status}, and docs/openapi.json does not say so");
}

/// Each documented parameter is accepted, and no other.
#[test]
fn the_openapi_description_is_complete() {
    let (_home, server) = served(HTTP);
    let all = http_call(&server, "GET /openapi.json", "").body;
    let all: serde_json::Value = serde_json::from_str(&all).expect("JSON");

    for (path, methods) in all["paths"].as_object().expect("paths") {
        for method in ["get", "put", "post", "delete"] {
            let parts = [&methods["parameters"], &methods[method]["parameters"]];
            let names = parts.iter().filter_map(|it| it.as_array()).flatten();
            let names = names
                .filter(|it| it["in"] == "query")
                .map(|it| it["name"].as_str().expect("a name"));
            let query: String = names.map(|name| format!("{name}=1&")).collect();
            let method = method.to_uppercase();

            if path == "/v1/events" && method == "GET" {
                // This endpoint accepts no parameters, and a successful response never ends.
                assert_eq!(http_call(&server, "GET /v1/events?other=1", "").status, 400);
                continue;
            }

            let answer = http_call(&server, &format!("{method} {path}?{query}"), "");
            assert!(!answer.body.contains("unknown parameter"), "{}", answer.body);
            if path.starts_with("/v1") && answer.status != 405 {
                assert_eq!(
                    http_call(&server, &format!("{method} {path}?{query}other=1"), "").status,
                    400
                );
            }
        }
    }
}

#[test]
fn a_key_is_a_resource_with_conditional_requests() {
    let (_home, server) = served(HTTP);
    let answer = |head: &str, body: &str| http_call(&server, head, body);
    let status = |head: &str, body: &str| answer(head, body).status;

    assert_eq!(status("GET /v1/keys/tide", ""), 404);
    assert_eq!(status("PUT /v1/keys/tide\nIf-Match: *", "low"), 412);
    assert_eq!(status("PUT /v1/keys/tide\nIf-None-Match: *", "low"), 201);
    assert_eq!(status("PUT /v1/keys/tide\nIf-None-Match: *", "high"), 412);

    let low = answer("GET /v1/keys/tide", "");
    assert_eq!((low.status, &*low.body), (200, "low"));
    let tag = low.header("etag");
    assert_eq!(status(&format!("GET /v1/keys/tide\nIf-None-Match: {tag}"), ""), 304);

    let changed = answer(&format!("PUT /v1/keys/tide?ttl=90s\nIf-Match: {tag}"), "high");
    assert_eq!(changed.status, 204);
    assert_eq!(status(&format!("DELETE /v1/keys/tide\nIf-Match: {tag}"), ""), 412);
    let high = answer("GET /v1/keys/tide", "");
    assert_eq!((&*high.body, high.header("etag")), ("high", changed.header("etag")));
    assert!(high.header("beach-expires-ms").parse::<u64>().is_ok());

    // HTTP and Redis clients read each other's writes, including a key with arbitrary bytes and another keyspace.
    assert_eq!(status("PUT /v1/keys/a%2Fb/%00?in=7", "odd"), 204);
    let mut client = server.connect();
    client.call(&["SELECT", "7"]);
    assert_eq!(client.call(&["GET", "a/b/\0"]), "$3\r\nodd\r\n");

    assert_eq!(status("DELETE /v1/keys/tide", ""), 204);
    assert_eq!(status("GET /v1/keys/tide", ""), 404);

    for (head, wanted) in [
        ("PUT /v1/keys/a?tll=5", "unknown parameter \\\"tll\\\""),
        ("PUT /v1/keys/a?ttl=soon", "ttl: "),
        ("PATCH /v1/keys/a", "GET, HEAD, PUT, DELETE"),
        ("GET /v1/events?a=1", "takes no parameters"),
        ("GET /v1/files/999999.sst?part=0", "there is no file 999999.sst"),
        ("GET /v2/keys", "see /openapi.json"),
        ("POST /metrics", "method not allowed"),
    ] {
        let wrong = answer(head, "x");
        assert!(wrong.status >= 400 && wrong.body.contains(wanted), "{head}: {}", wrong.body);
    }
}

#[test]
fn ranges_are_paginated_with_next_links() {
    let (_home, server) = served(HTTP);
    let mut client = server.connect();
    let keys: Vec<String> = (0..25).map(|number| format!("k%{number:02} ä")).collect();
    for key in keys.iter().map(|key| &**key).chain(["j", "l"]) {
        client.call(&["SET", key, "v"]);
    }

    for reverse in ["", "&reverse"] {
        let mut next = format!("/v1/keys?prefix=k%25&limit=10{reverse}");
        let mut found = Vec::new();
        while !next.is_empty() {
            let page = http_call(&server, &format!("GET {next}"), "").body;
            let lines: Vec<serde_json::Value> =
                page.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
            let (end, pairs) = lines.split_last().expect("an end");
            assert_eq!(end["records"], pairs.len());
            found.extend(pairs.iter().map(|it| it["key"].as_str().expect("a key").to_owned()));
            next = end["next"].as_str().unwrap_or_default().to_owned();
        }

        if !reverse.is_empty() {
            found.reverse();
        }
        assert_eq!(found, keys);
    }

    let page = http_call(&server, "GET /v1/keys?from=k&to=k%250&keys_only=1", "").body;
    assert_eq!(page, "{\"t\":\"summary\",\"records\":0,\"complete\":true}\n");
    let last = http_call(&server, "GET /v1/keys?from=l&keys_only", "").body;
    assert!(last.starts_with("{\"t\":\"entry\",\"key\":\"l\"}\n"), "{last}");
}

#[test]
fn a_batch_is_atomic() {
    let (_home, server) = served(HTTP);
    let good = r#"{"op":"put","key":"a","value":"1"}
{"op":"put","key":"b","value":"2","keyspace":"side"}

{"op":"del","key":"none"}"#;
    let done = http_call(&server, "POST /v1/batch", good);
    assert_eq!(done.body, "{\"t\":\"summary\",\"operations\":3,\"complete\":true}\n");
    assert_eq!(http_call(&server, "GET /v1/keys/b?in=side", "").body, "2");
    assert_eq!(http_call(&server, "GET /v1/keys/b", "").status, 404);
    let bad = "{\"op\":\"put\",\"key\":\"a\",\"value\":\"9\"}\n{\"op\":\"puf\"}";
    let refused = http_call(&server, "POST /v1/batch", bad);
    assert!(refused.status == 400 && refused.body.contains("line 2: "), "{}", refused.body);
    assert_eq!(http_call(&server, "GET /v1/keys/a", "").body, "1");
}

/// Checks requirements of RFC 9110.
#[test]
fn statuses_are_what_http_clients_expect() {
    let (_home, server) = served(HTTP);
    let answer = |head: &str, body: &str| http_call(&server, head, body);
    assert_eq!(answer("PUT /v1/keys/tide", "low").status, 204);
    let tag = answer("GET /v1/keys/tide", "").header("etag").to_owned();
    let batch = r#"{"op":"put","key":"x","value":"1"}"#;
    let timeless = r#"{"op":"put","key":"x","value":"1","ttl":"soon"}"#;
    for (head, body, wanted) in [
        // The rest of an interrupted upload.
        ("PUT /v1/keys/tide\nContent-Range: bytes 2-2/3", "w", 400),
        ("PUT /v1/keys/x?ttl=0", "1", 400),
        (&format!("PUT /v1/keys/tide\nIf-Match: W/{tag}"), "high", 412),
        (&format!("GET /v1/keys/tide\nIf-None-Match: W/{tag}"), "", 304),
        (&format!("GET /v1/keys/tide\nIf-Match: {tag}\nIf-None-Match: {tag}"), "", 304),
        ("GET /v1/keys/tide\nHost: localhost\nHost: localhost", "", 400),
        ("POST /v1/batch\nIf-None-Match: *", batch, 400),
        ("POST /v1/batch", timeless, 400),
    ] {
        let got = answer(head, body);
        assert_eq!(got.status, wanted, "{head}: {}", got.body);
    }
    assert_eq!(answer("POST /metrics", "").header("allow"), "GET, HEAD");
    assert_eq!(answer("GET /v1/batch", "").header("allow"), "POST");
    assert_eq!(answer("GET /v1/keys/x", "").status, 404);
    assert_eq!(answer("GET /v1/keys/tide", "").body, "low");

    // An oversized body is refused before it has arrived. A request without a `Host` header is
    // refused too.
    let half = "PUT /v1/keys/x HTTP/1.1\r\nHost: localhost\r\nContent-Length: 300000000\r\n\r\nx";
    for (sent, wanted) in [(half, b"HTTP/1.1 413"), ("GET / HTTP/1.1\r\n\r\n", b"HTTP/1.1 400")] {
        let mut stream = TcpStream::connect(("127.0.0.1", server.http.expect("HTTP"))).expect("it");
        stream.write_all(sent.as_bytes()).expect("sent");
        let mut begin = [0; 12];
        stream.read_exact(&mut begin).expect("an answer");
        assert_eq!(&begin, wanted);
    }
}

/// `If-Match: *` requires only that the key exists, so concurrent writes to the key do not make it
/// fail.
#[test]
fn if_match_star_succeeds_despite_concurrent_writes() {
    let (_home, server) = served(&["--http", "127.0.0.1:0", "--durability", "none"]);
    let status =
        |method| http_call(&server, &format!("{method} /v1/keys/k\nIf-Match: *"), "v").status;
    assert_eq!([status("PUT"), status("DELETE")], [412, 412]);
    assert_eq!(server.connect().call(&["SET", "k", "1"]), "+OK\r\n");
    let write = || {
        for _ in 0..50 {
            assert_eq!(status("PUT"), 204);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(write);
        }
    });
    assert_eq!([status("DELETE"), status("DELETE")], [204, 412]);
}

/// The connection stays usable if a request is refused while the client is still sending its body.
#[test]
fn a_refused_body_is_read_to_its_end() {
    let (_home, server) = served(HTTP);
    assert_eq!(http_call(&server, "PUT /v1/keys/k", "1").status, 204);
    let stream = TcpStream::connect(("127.0.0.1", server.http.expect("HTTP"))).expect("it");
    let mut stream = std::io::BufReader::new(stream);
    let body = vec![b'x'; 3_000_000];

    for _ in 0..5 {
        let head = format!(
            "PUT /v1/keys/k HTTP/1.1\r\nHost: localhost\r\nIf-None-Match: *\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        stream.get_mut().write_all(head.as_bytes()).expect("sent");
        std::thread::sleep(std::time::Duration::from_millis(20));
        stream.get_mut().write_all(&body).expect("sent");

        let (mut line, mut size) = (String::new(), 0);
        stream.read_line(&mut line).expect("an answer");
        assert!(line.starts_with("HTTP/1.1 412"), "{line}");
        while line != "\r\n" {
            line.clear();
            stream.read_line(&mut line).expect("a header");
            let length = line.to_lowercase().strip_prefix("content-length: ").map(str::to_owned);
            size = length.map_or(size, |length| length.trim().parse().expect("a size"));
        }
        stream.read_exact(&mut vec![0; size]).expect("its body");
    }

    // If the body takes too long, the response has `Connection: close`.
    let head = "PUT /v1/keys/k HTTP/1.1\r\nHost: localhost\r\nIf-None-Match: *\r\nContent-Length: 1\r\n\r\n";
    stream.get_mut().write_all(head.as_bytes()).expect("sent");
    let answer = std::io::read_to_string(stream).expect("an answer");
    assert!(answer.contains("\r\nconnection: close\r\n"), "{answer}");
}

/// Slow downloads of large values and half-sent batches take memory, but leave some for small requests.
#[test]
fn small_requests_overtake_stalled_large_ones() {
    let (_home, server) = served(&["--http", "127.0.0.1:0", "--memory", "64M"]);
    let port = server.http.expect("HTTP");
    server.connect().call(&["SET", "small", "1"]);
    assert_eq!(http_call(&server, "PUT /v1/keys/large", &"x".repeat(15_000_000)).status, 204);
    let begun = |head: &str| {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
        let request = format!("{head} HTTP/1.1\r\nHost: localhost\r\n");
        stream.write_all(request.as_bytes()).expect("sent");
        stream
    };
    let mut slow: Vec<TcpStream> = (0..6).map(|_| begun("GET /v1/keys/large")).collect();
    for stream in &mut slow {
        stream.write_all(b"\r\n").expect("sent");
    }
    let mut half: Vec<TcpStream> = (0..12).map(|_| begun("POST /v1/batch")).collect();
    let rest = b"Content-Length: 30000000\r\n\r\n{\"op\":";
    for stream in &mut half {
        stream.write_all(rest).expect("sent");
    }
    std::thread::sleep(std::time::Duration::from_millis(300));
    assert_eq!(http_call(&server, "GET /v1/keys/small", "").body, "1");
    let batch = r#"{"op":"put","key":"small","value":"2"}"#;
    assert_eq!(http_call(&server, "POST /v1/batch", batch).status, 200);

    // The small requests have not waited until the server gave up on the large ones.
    for stream in half {
        stream.set_nonblocking(true).expect("an option");
        let unanswered = stream.peek(&mut [0]).map_err(|error| error.kind());
        assert_eq!(unanswered, Err(std::io::ErrorKind::WouldBlock));
    }
}

/// Together the batches exceed the memory for requests, and none is complete before the others have
/// begun.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn concurrent_large_batches_take_turns_for_memory() {
    let (_home, server) = served(&["--http", "127.0.0.1:0", "--memory", "64M"]);
    let (port, piece) = (server.http.expect("HTTP"), vec![b' '; 100_000]);
    let post = || {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
        let head = "POST /v1/batch HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10000000\r\n\r\n";
        stream.write_all(head.as_bytes()).expect("sent");
        for _ in 0..100 {
            stream.write_all(&piece).expect("sent");
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
        let mut begin = [0; 12];
        stream.read_exact(&mut begin).expect("an answer");
        assert_eq!(&begin, b"HTTP/1.1 200");
    };
    std::thread::scope(|scope| {
        for _ in 0..12 {
            scope.spawn(post);
        }
    });
}

/// The connection limit applies to TLS clients too, and equals the `maxclients` that `INFO`
/// reports.
#[test]
fn clients_over_the_limit_are_refused_over_tls() {
    let home = tempfile::tempdir().expect("a directory");
    let [certificate, key] = create_certificate(home.path(), "tls");
    let mut command = Command::new("sh");
    let beach = env!("CARGO_BIN_EXE_beach");
    let run = "ulimit -n 256; exec \"$@\"";
    command.args(["-c", run, "sh", beach, "-q", "--db"]).arg(home.path().join("sand"));
    command.args(["serve", "--listen", "127.0.0.1:0", "--tls-cert", &certificate]);
    let server = ServerProcess::run(command.arg("--tls-key").arg(&key), false);

    let mut clients = vec![connect_tls(server.port, &certificate).expect("TLS")];
    clients[0].write_all(&request(&["INFO", "clients"])).expect("sent");
    let info = read_reply(&mut std::io::BufReader::new(&mut clients[0]));
    let info = String::from_utf8(info).expect("text");
    let most = info.lines().find_map(|line| line.strip_prefix("maxclients:")).expect("a limit");
    let most: usize = most.parse().expect("a number");
    assert!((10..100).contains(&most), "{most}");

    while clients.len() < most {
        clients.push(connect_tls(server.port, &certificate).expect("TLS"));
    }
    let refused = std::panic::catch_unwind(|| connect_tls(server.port, &certificate).map(drop));
    assert!(!matches!(refused, Ok(Ok(()))), "one more than {most}");

    clients.pop();
    super::until("the server notices the closed connection", || {
        clients[0].write_all(&request(&["INFO", "clients"])).expect("sent");
        let info = read_reply(&mut std::io::BufReader::new(&mut clients[0]));
        let fewer = format!("connected_clients:{}\r\n", most - 1);
        String::from_utf8_lossy(&info).contains(&fewer).then_some(())
    });
    connect_tls(server.port, &certificate).expect("a place");
}

/// The client is disconnected after a minute, or sooner if `timeout` is set. The server also closes
/// its sockets.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_client_that_reads_nothing_is_disconnected_over_tls() {
    if !crate::support::skips::is_linux() {
        return;
    }

    let home = tempfile::tempdir().expect("a directory");
    let [certificate, key] = create_certificate(home.path(), "tls");
    let server = ServerProcess::start(
        &home.path().join("sand"),
        &["--tls-cert", &certificate, "--tls-key", &key],
    );

    let sockets = || {
        let files =
            std::fs::read_dir(format!("/proc/{}/fd", server.process.id())).expect("its files");
        let files = files.flatten().filter_map(|file| file.path().read_link().ok());
        files.filter(|file| file.to_string_lossy().starts_with("socket:")).count()
    };

    let mut client = connect_tls(server.port, &certificate).expect("TLS");
    let with_one_client = sockets();
    for words in [&["SET", "k", &"x".repeat(500_000)][..], &["CONFIG", "SET", "timeout", "4"]] {
        client.write_all(&request(words)).expect("sent");
        assert_eq!(read_reply(&mut std::io::BufReader::new(&mut client)), b"+OK\r\n");
    }

    client = connect_tls(server.port, &certificate).expect("TLS");
    client.write_all(&request(&["GET", "k"]).repeat(200)).expect("sent");
    let began = std::time::Instant::now();
    // Each TLS client uses three sockets: its own, and a socket pair to the event loop.
    until("its sockets are closed", || (sockets() == with_one_client - 3).then_some(()));
    assert!(began.elapsed().as_secs() < 8, "twice the time: {:?}", began.elapsed());
}

/// An incomplete body is not stored.
#[test]
fn a_body_that_ends_early_changes_nothing() {
    let (_home, server) = served(HTTP);
    assert_eq!(http_call(&server, "PUT /v1/keys/tide", "low").status, 204);
    let mut stream =
        TcpStream::connect(("127.0.0.1", server.http.expect("HTTP"))).expect("a connection");
    let half = "PUT /v1/keys/tide HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\nhig";
    stream.write_all(half.as_bytes()).expect("sent");
    drop(stream);
    std::thread::sleep(std::time::Duration::from_millis(100));
    assert_eq!(http_call(&server, "GET /v1/keys/tide", "").body, "low");
}

/// Covers cross-origin requests and DNS rebinding, where a foreign host name resolves to this
/// machine.
#[test]
fn requests_with_a_foreign_origin_or_host_are_forbidden() {
    let (_home, server) = served(HTTP);
    let port = server.http.expect("HTTP");
    for (headers, wanted) in [
        (format!("Host: localhost:{port}\nOrigin: http://localhost:{port}"), 404),
        (format!("Host: [::1]:{port}"), 404),
        (format!("Host: LocalHost.:{port}\nOrigin: http://localhost.:{port}"), 404),
        (format!("Host: 127.0.0.1:{port}\nOrigin: https://evil.example"), 403),
        (format!("Host: 127.0.0.1:{port}\nOrigin: null"), 403),
        (format!("Host: evil.example:{port}"), 403),
    ] {
        let got = http_call(&server, &format!("GET /v1/keys/a\n{headers}"), "").status;
        assert_eq!(got, wanted, "{headers}");
    }
}

#[test]
fn health_checks_and_metrics_are_accurate() {
    let (home, mut server) = served(HTTP);
    assert_eq!(http_call(&server, "GET /health/live", "").status, 200);
    assert_eq!(http_call(&server, "GET /health/ready", "").status, 200);

    let mut client = server.connect();
    for _ in 0..3 {
        client.call(&["SET", "k", "v"]);
    }
    client.call(&["SET", "k"]);

    let page = http_call(&server, "GET /metrics", "").body;
    for line in [
        "beachdb_command_duration_seconds_count{command=\"set\"} 4",
        "beachdb_refusals_total{code=\"ERR\"} 1",
    ] {
        assert!(page.lines().any(|it| it == line), "{line} is not in\n{page}");
    }

    // The store is moved away under the server, so writes are no longer possible.
    std::fs::rename(home.path().join("sand"), home.path().join("gone")).expect("moved");
    std::fs::remove_dir_all(home.path().join("gone")).expect("removed");
    std::thread::sleep(std::time::Duration::from_millis(1100));
    let ready = std::panic::catch_unwind(|| http_call(&server, "GET /health/ready", "").status);
    match ready {
        Ok(status) => assert_eq!(status, 503),
        // The request may fail only because the server has exited.
        Err(_) => {
            super::until("the server exits", || server.process.try_wait().expect("a status"));
        }
    }
}

fn create_certificate(home: &Path, name: &str) -> [String; 2] {
    let path = home.join(name);
    let made = Command::new("beach").arg("cert").arg(&path).output();
    assert!(made.expect("it runs").status.success());
    ["pem", "key"].map(|end| format!("{}.{end}", path.display()))
}

type TlsStream = StreamOwned<ClientConnection, TcpStream>;

/// Opens a TLS connection, and checks it with `PING`.
fn connect_tls(port: u16, certificate: &str) -> std::io::Result<TlsStream> {
    let mut stream = open_tls(port, certificate)?;
    stream.write_all(&request(&["PING"]))?;
    assert_eq!(read_reply(&mut std::io::BufReader::new(&mut stream)), b"+PONG\r\n");
    Ok(stream)
}

/// Opens a TLS connection that trusts only this certificate.
pub(super) fn open_tls(port: u16, certificate: &str) -> std::io::Result<TlsStream> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(certificate).expect("PEM")).expect("a certificate");
    #[allow(deprecated, reason = "as the server's")]
    let keys = Arc::new(tokio_rustls::rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(keys);
    let config = config.with_safe_default_protocol_versions().expect("versions");
    let config = Arc::new(config.with_root_certificates(roots).with_no_client_auth());
    let name = ServerName::try_from("localhost").expect("a name");
    let client = ClientConnection::new(config, name).expect("a client");
    Ok(StreamOwned::new(client, TcpStream::connect(("127.0.0.1", port))?))
}

#[test]
fn tls_works_and_its_certificate_is_reloaded_on_sighup() {
    let home = tempfile::tempdir().expect("a directory");
    let [certificate, key] = create_certificate(home.path(), "tls");
    let store = home.path().join("sand");
    let options = ["--http", "127.0.0.1:0", "--tls-cert", &certificate, "--tls-key", &key];
    let server = ServerProcess::start(&store, &options);

    let mut before = connect_tls(server.port, &certificate).expect("TLS");
    let value = "x".repeat(3_000_000);
    before.write_all(&request(&["SET", "k", &value])).expect("sent");
    let mut reader = std::io::BufReader::new(&mut before);
    assert_eq!(read_reply(&mut reader), b"+OK\r\n");

    // A plaintext request gets no value back, and does not block other clients.
    let mut plain = TcpStream::connect(("127.0.0.1", server.port)).expect("a connection");
    plain.write_all(&request(&["GET", "k"])).expect("sent");
    let mut said = Vec::new();
    let _ = plain.read_to_end(&mut said);
    assert!(!said.starts_with(b"$"));

    let [new, new_key] = create_certificate(home.path(), "new");
    std::fs::rename(&new_key, &key).expect("replaced");
    std::fs::copy(&new, &certificate).expect("replaced");
    server.process.signal(Signal::HUP);
    until("the new certificate is served", || connect_tls(server.port, &new).ok());

    before.write_all(&request(&["STRLEN", "k"])).expect("sent");
    assert_eq!(read_reply(&mut std::io::BufReader::new(&mut before)), b":3000000\r\n");
}

/// Every page of results links to the next one, however large the pairs are.
#[test]
fn pagination_reaches_the_last_key_with_large_values() {
    let (_home, server) = served(HTTP);
    let value = "v".repeat(5000);
    let lines = |range: std::ops::Range<u32>| -> String {
        range
            .map(|n| format!("{{\"op\":\"put\",\"key\":\"{n:05}\",\"value\":\"{value}\"}}\n"))
            .collect()
    };

    for part in 0..4 {
        let batch = http_call(&server, "POST /v1/batch", &lines(part * 500..(part + 1) * 500));
        assert_eq!(batch.status, 200, "{}", batch.body);
    }

    let (mut address, mut count) = ("/v1/keys?limit=100000".to_owned(), 0);
    loop {
        let page = http_call(&server, &format!("GET {address}"), "").body;
        let end: serde_json::Value =
            serde_json::from_str(page.lines().last().expect("an end")).expect("JSON");
        count += end["records"].as_u64().expect("a count");
        match end["next"].as_str() {
            Some(next) => next.clone_into(&mut address),
            None => break,
        }
    }
    assert_eq!(count, 2000);
}

/// A batch with an invalid operation is rejected before anything is written. In a valid batch, each
/// operation goes to the keyspace that it names.
#[test]
fn a_batch_is_validated_before_anything_is_written() {
    let (_home, server) = served(HTTP);
    let status = |body: &str| http_call(&server, "POST /v1/batch", body).status;
    let put = r#"{"op":"put","key":"k","value":"v"}"#;
    assert_eq!(status(put), 200);
    for wrong in [
        r#"{"op":"del","key":"k","keyspace":""}"#,
        r#"{"op":"put","key":"x","value":"v","tll":"5s"}"#,
        r#"{"op":"del_range","from":"a","end":"b"}"#,
    ] {
        assert_eq!(
            status(&format!("{}\n{wrong}", put.replace("\"k\"", "\"astray\""))),
            400,
            "{wrong}"
        );
        assert_eq!(http_call(&server, "GET /v1/keys/astray", "").status, 404, "{wrong}");
        assert_eq!(http_call(&server, "GET /v1/keys/k", "").status, 200, "{wrong}");
    }
    let there = r#"{"op":"put","key":"k","value":"there","keyspace":"other"}"#;
    assert_eq!(status(&format!("{there}\n{put}")), 200);
    assert_eq!(http_call(&server, "GET /v1/keys/k?in=other", "").body, "there");
    assert_eq!(http_call(&server, "GET /v1/keys/k", "").body, "v");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn an_oversized_upload_is_ended_although_it_never_pauses() {
    use std::time::{Duration, Instant};

    let (_home, server) = served(&["--http", "127.0.0.1:0"]);
    let mut stream = TcpStream::connect(("127.0.0.1", server.http.expect("HTTP"))).expect("it");
    let head = "PUT /v1/keys/x HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100000000000\r\n\r\n";
    stream.write_all(head.as_bytes()).expect("sent");

    let began = Instant::now();
    while stream.write_all(&[0; 4096]).is_ok() {
        assert!(began.elapsed() < Duration::from_secs(30), "the server is still reading");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// The server asks for the body after it has checked the condition. Another client writes just then.
#[test]
fn if_match_compares_the_value_at_the_commit() {
    let (_home, server) = served(HTTP);
    for (meanwhile, status) in [(["EXPIRE", "k", "600"], " 204 "), (["SET", "k", "other"], " 412 ")]
    {
        let stored = http_call(&server, "PUT /v1/keys/k", "old");
        let tag = stored.header("etag");
        let mut stream =
            TcpStream::connect(("127.0.0.1", server.http.expect("HTTP"))).expect("a server");
        let head =
            "Host: localhost\r\nConnection: close\r\nExpect: 100-continue\r\nContent-Length: 3";
        write!(stream, "PUT /v1/keys/k HTTP/1.1\r\n{head}\r\nIf-Match: {tag}\r\n\r\n")
            .expect("sent");
        stream.read_exact(&mut [0; "HTTP/1.1 100 Continue\r\n\r\n".len()]).expect("a response");

        server.connect().call(&meanwhile);
        stream.write_all(b"new").expect("sent");
        let response = std::io::read_to_string(stream).expect("a response");
        assert!(response.starts_with(&format!("HTTP/1.1{status}")), "{meanwhile:?}: {response}");
    }
}

/// The script runs until it is killed, so a GET that waited for it would never return.
#[test]
fn a_get_does_not_wait_for_a_script() {
    let (_home, server) = super::served(&["--http", "127.0.0.1:0"]);
    let mut writer = server.connect();
    writer.call(&["CONFIG", "SET", "lua-time-limit", "3600000"]);
    writer.call(&["SET", "page", "1", "PXAT", "9000000000000"]);
    writer.call(&["APPLY", "PUT", "tagged", "1", "TAG", "7"]);
    writer.send(&super::request(&["EVAL", "while true do end", "0"]));
    std::thread::sleep(std::time::Duration::from_millis(300));

    let page = http_call(&server, "GET /v1/keys/page", "");
    assert_eq!((page.body.as_str(), page.header("beach-expires-ms")), ("1", "9000000000000"));
    assert_eq!(http_call(&server, "GET /v1/keys/page?in=unused", "").status, 404);
    assert!(http_call(&server, "GET /v1/keys/tagged", "").body.contains("WRONGTYPE"));
    super::until("the script still runs", || {
        (server.connect().call(&["SCRIPT", "KILL"]) == "+OK\r\n").then_some(())
    });
}
