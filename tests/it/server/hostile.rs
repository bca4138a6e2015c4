//! Slow, malformed and very numerous clients get clear errors, and do not affect other clients.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::http::http_call;
use super::{Connection, ServerProcess, request, served};
use crate::support::process::Command;
use crate::support::skips::is_linux;

/// Returns the resident memory of the server's process, in bytes.
fn memory(server: &ServerProcess) -> u64 {
    status(server, "VmRSS:")
}

/// Returns a memory size from the server's `/proc/PID/status`, in bytes.
fn status(server: &ServerProcess, name: &str) -> u64 {
    let path = format!("/proc/{}/status", server.process.id());
    if !is_linux() {
        return 0;
    }
    let status = std::fs::read_to_string(path).expect("the status of the server");
    let line = status.lines().find_map(|line| line.strip_prefix(name)).expect("its size");
    line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") << 10
}

/// Sends `bytes` and returns everything that the server writes until it closes the connection.
fn read_until_closed(port: u16, bytes: &[u8]) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
    stream.set_read_timeout(Some(Duration::from_secs(60))).expect("an option");
    stream.write_all(bytes).expect("sent");
    let mut words = Vec::new();
    stream.read_to_end(&mut words).expect("the server closes it");
    String::from_utf8_lossy(&words).into_owned()
}

#[test]
fn a_malformed_request_gets_a_clear_error_and_closes_the_connection() {
    let (_home, server) = served(&[]);
    for (bytes, wanted) in [
        (&b"*x\r\n"[..], "-ERR Protocol error: invalid multibulk length\r\n"),
        (b"*99999999999\r\n", "-ERR Protocol error: invalid multibulk length\r\n"),
        (b"*1\r\n$99999999999\r\n", "-ERR Protocol error: invalid bulk length\r\n"),
        (b"*1\r\n*1\r\n*1\r\n*1\r\n", "-ERR Protocol error: expected '$', got '*'\r\n"),
        (b"set k \"v\r\n", "-ERR Protocol error: unbalanced quotes in request\r\n"),
        (&[b'a'; 70_000], "-ERR Protocol error: too big inline request\r\n"),
        // A web page submits a form to the RESP port. None of the request's lines may run as a
        // command.
        (b"POST / HTTP/1.1\r\nHost: here\r\n\r\nFLUSHALL\r\n", ""),
    ] {
        assert_eq!(read_until_closed(server.port, bytes), wanted);
    }
    let http = read_until_closed(server.port, b"GET / HTTP/1.1\r\nHost: here\r\n\r\n");
    assert!(http.starts_with("-ERR wrong number of arguments for 'get'"), "{http}");
    assert_eq!(server.connect().call(&["PING"]), "+PONG\r\n");
}

/// One client sends a request byte by byte, and another never finishes its request.
#[test]
fn partial_requests_do_not_block_other_clients() {
    let (_home, server) = served(&[]);
    let (mut slow, mut half) = (server.connect(), server.connect());
    half.send(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1000000\r\nabc");
    for byte in request(&["SET", "k", "slowly"]) {
        slow.send(&[byte]);
        assert_eq!(server.connect().call(&["PING"]), "+PONG\r\n");
    }
    assert_eq!(slow.read_reply(), b"+OK\r\n");
    assert_eq!(server.connect().call(&["GET", "k"]), "$6\r\nslowly\r\n");
}

/// A hundred thousand requests are sent before the first reply is read. The replies to a second
/// pipeline would take far more memory than a client may use.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_client_that_reads_late_gets_every_reply_and_uses_little_memory() {
    let (_home, server) = served(&["--durability", "none"]);
    let count = 100_000;
    let mut client = server.connect();
    client.send(&request(&["INCR", "n"]).repeat(count));
    for number in 1..=count {
        assert_eq!(client.read_reply(), format!(":{number}\r\n").into_bytes());
    }
    let value = "x".repeat(10_000);
    client.call(&["SET", "large", &value]);
    let before = memory(&server);
    client.send(&request(&["GET", "large"]).repeat(20_000));
    std::thread::sleep(Duration::from_millis(300));
    assert_eq!(server.connect().call(&["PING"]), "+PONG\r\n");
    let taken = memory(&server).saturating_sub(before);
    assert!(taken < 100 << 20, "{taken} bytes for one client that does not read");
    for _ in 0..20_000 {
        assert_eq!(client.read_reply().len(), value.len() + "$10000\r\n\r\n".len());
    }
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn thousands_of_idle_connections_cost_little() {
    beachdb::runtime::limits::raise_open_files();
    let (_home, server) = served(&[]);
    let mut client = server.connect();
    client.call(&["SET", "k", "v"]);
    let before = memory(&server);
    let connect = |_| TcpStream::connect(("127.0.0.1", server.port));
    let idle: Vec<_> = (0..9000).map_while(|number| connect(number).ok()).collect();
    assert!(idle.len() > 500, "only {} connections", idle.len());
    let began = Instant::now();
    for _ in 0..100 {
        assert_eq!(client.call(&["GET", "k"]), "$1\r\nv\r\n");
    }
    assert!(began.elapsed() < Duration::from_secs(2));
    let each = memory(&server).saturating_sub(before) / idle.len() as u64;
    assert!(each < 4096, "{each} bytes for an idle connection");
}

#[test]
fn a_client_over_the_limit_gets_an_error() {
    let (_home, server) = served(&[]);
    let mut first = server.connect();
    assert_eq!(first.call(&["CONFIG", "SET", "maxclients", "2"]), "+OK\r\n");
    let mut second = server.connect();
    assert_eq!(second.call(&["PING"]), "+PONG\r\n");
    assert_eq!(server.connect().read_reply(), b"-ERR max number of clients reached\r\n");
    drop(second);
    assert_eq!(first.call(&["PING"]), "+PONG\r\n");
}

#[test]
fn commands_are_refused_until_the_client_authenticates() {
    let home = tempfile::tempdir().expect("a directory");
    let file = home.path().join("password");
    std::fs::write(&file, "open sesame\n").expect("written");
    let file = file.to_str().expect("a path");
    let server = ServerProcess::start(&home.path().join("sand"), &["--password-file", file]);
    let mut client = server.connect();
    for words in [&["GET", "k"][..], &["MULTI"], &["CONFIG", "GET", "requirepass"], &["PING"]] {
        assert_eq!(client.call(words), "-NOAUTH Authentication required.\r\n");
    }
    assert!(client.call(&["AUTH", "open"]).starts_with("-WRONGPASS"));
    assert!(client.call(&["HELLO", "3"]).starts_with("-NOAUTH"));
    assert_eq!(client.call(&["AUTH", "open sesame"]), "+OK\r\n");
    assert_eq!(client.call(&["GET", "k"]), "$-1\r\n");
    assert_eq!(
        read_until_closed(server.port, b"*11\r\n"),
        "-ERR Protocol error: unauthenticated multibulk length\r\n"
    );
    client.call(&["CONFIG", "SET", "requirepass", "another"]);
    assert_eq!(client.call(&["GET", "k"]), "$-1\r\n", "whoever was let in stays");
    client.call(&["CONFIG", "SET", "requirepass", "open sesame"]);
    let mut greeting = server.connect();
    assert!(greeting.call(&["HELLO", "3", "AUTH", "default", "open sesame"]).starts_with("%7"));
}

/// A hundred clients each request a gigabyte and read nothing. Their requests wait, and a client
/// gets all its replies once it reads.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn stuck_clients_do_not_affect_others() {
    let (_home, server) = served(&["--durability", "none"]);
    let mut stuck: Vec<Connection> = (0..100).map(|_| server.connect()).collect();
    let value = "x".repeat(1 << 20);
    stuck[0].call(&["SET", "large", &value]);
    for client in &mut stuck {
        client.send(&request(&["GET", "large"]).repeat(1000));
    }
    for _ in 0..50 {
        assert_eq!(server.connect().call(&["INCR", "n"]).get(..1), Some(":"));
    }
    assert!(memory(&server) < 600 << 20, "{} bytes", memory(&server));
    for _ in 0..1000 {
        assert_eq!(stuck[99].read_reply().len(), value.len() + "$1048576\r\n\r\n".len());
    }
}

/// Forty clients send half of a large transaction and stop. Together that exceeds the server's memory for clients.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn clients_that_use_too_much_memory_are_evicted() {
    let (_home, server) = served(&["--durability", "none", "--memory", "64M"]);
    let mut kept = server.connect();
    assert_eq!(kept.call(&["CLIENT", "NO-EVICT", "ON"]), "+OK\r\n");

    let half = "x".repeat(12 << 20);
    kept.call(&["MULTI"]);
    for _ in 0..3 {
        assert_eq!(kept.call(&["SET", "k", &half]), "+QUEUED\r\n");
    }
    kept.send(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n{half}", 24 << 20).as_bytes());

    let begin =
        [request(&["MULTI"]), request(&["SET", "h", &half[..512 << 10]]).repeat(24)].concat();
    let halves: Vec<TcpStream> = (0..40)
        .map(|_| {
            let mut stream = TcpStream::connect(("127.0.0.1", server.port)).expect("a connection");
            // The server may disconnect this client before everything is sent.
            let _ = stream.write_all(&begin);
            stream
        })
        .collect();

    let info = server.connect().call(&["INFO", "stats"]);
    let evicted = info.lines().find_map(|line| line.strip_prefix("evicted_clients:"));
    assert!(evicted.is_some_and(|count| count.parse::<u64>().is_ok_and(|it| it > 30)), "{info}");
    assert!(memory(&server) < 200 << 20, "{} bytes", memory(&server));

    kept.send(format!("{half}\r\n").as_bytes());
    assert_eq!(kept.read_reply(), b"+QUEUED\r\n");
    assert_eq!(kept.call(&["EXEC"]).matches("+OK").count(), 4);
    drop(halves);

    // A single client may exceed the limit for all clients together.
    assert_eq!(server.connect().call(&["SET", "large", &"x".repeat(100 << 20)]), "+OK\r\n");
}

/// Runs clients that send as fast as the network allows, and read replies without ever waiting for
/// one.
fn flood(port: u16, clients: usize, is_enough: &AtomicBool) {
    let requests: Vec<u8> = (0..1000)
        .flat_map(|number| {
            let key = format!("key:{number}");
            [request(&["SET", &key, &"x".repeat(100)]), request(&["GET", &key])].concat()
        })
        .collect();
    let connect = |_| {
        let stream = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
        stream.set_nonblocking(true).expect("an option");
        (stream, 0)
    };
    let (mut streams, mut answers): (Vec<_>, _) =
        ((0..clients).map(connect).collect(), [0; 65_536]);
    while !is_enough.load(Ordering::Acquire) {
        for (stream, sent) in &mut streams {
            // Bytes that do not fit in the socket buffer are sent in the next round.
            *sent = (*sent + stream.write(&requests[*sent..]).unwrap_or(0)) % requests.len();
            let _ = stream.read(&mut answers);
        }
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Far more requests arrive than the server can answer. A client that sends one request at a time
/// waits only for one short turn of each other client, not for their whole pipelines. Memory stays
/// within its limits, and the server is still responsive after the flood.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_flood_is_survived() {
    let (_home, server) = served(&["--memory", "64M"]);
    let (port, is_enough) = (server.port, AtomicBool::new(false));
    let mut client = server.connect();
    let (mut waits, mut most) = (Vec::new(), 0);
    let mut ask = || {
        let began = Instant::now();
        assert_eq!(client.call(&["SET", "mine", "1"]), "+OK\r\n");
        began.elapsed()
    };

    std::thread::scope(|scope| {
        scope.spawn(|| flood(port, 200, &is_enough));
        let has_begun = (0..600).any(|_| {
            std::thread::sleep(Duration::from_millis(100));
            server.connect().call(&["EXISTS", "key:1"]) == ":1\r\n"
        });

        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(3) {
            waits.push(ask());
            most = most.max(memory(&server));
        }
        is_enough.store(true, Ordering::Release);
        assert!(has_begun, "no request of the flood was served");
    });

    let after = ask();
    waits.sort();
    assert!(waits[waits.len() / 2] < Duration::from_secs(1), "{waits:?}");
    assert!(after < Duration::from_secs(1), "{after:?}");
    assert!(most < 200 << 20, "{most} bytes");
}

/// There are more idle HTTP connections than the server's file descriptor limit allows for. Other
/// clients and the store still get descriptors.
#[test]
fn idle_browsers_leave_descriptors_to_others() {
    let home = tempfile::tempdir().expect("a directory");
    let mut command = Command::new("sh");
    let serve =
        "ulimit -n 256; exec \"$0\" --db sand serve --listen 127.0.0.1:0 --http 127.0.0.1:0 -q";
    command.args(["-c", serve, env!("CARGO_BIN_EXE_beach")]).current_dir(home.path());
    let server = ServerProcess::run(command, true);
    let http = server.http.expect("HTTP");
    let idle: Vec<TcpStream> =
        (0..100).map_while(|_| TcpStream::connect(("127.0.0.1", http)).ok()).collect();
    assert_eq!(idle.len(), 100);
    std::thread::sleep(Duration::from_millis(300));
    assert_eq!(server.connect().call(&["SET", "k", "v"]), "+OK\r\n");
    assert_eq!(server.connect().call(&["SAVE"]), "+OK\r\n");
    drop(idle);
    assert_eq!(http_call(&server, "GET /v1/keys/k", "").body, "v");
}

/// Each HTTP client requests a large value and reads none of it, which adds up to gigabytes. These
/// clients wait for each other, while other clients are served.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn browsers_that_do_not_read_take_little_memory() {
    let (_home, server) =
        served(&["--durability", "none", "--memory", "64M", "--http", "127.0.0.1:0"]);
    let mut client = server.connect();
    client.call(&["SET", "large", &"x".repeat(8 << 20)]);
    let before = memory(&server);

    let stuck: Vec<TcpStream> = (0..300)
        .map(|_| {
            let http = server.http.expect("HTTP");
            let mut stream = TcpStream::connect(("127.0.0.1", http)).expect("a connection");
            stream
                .write_all(b"GET /v1/keys/large HTTP/1.1\r\nHost: localhost\r\n\r\n")
                .expect("sent");
            stream
        })
        .collect();
    std::thread::sleep(Duration::from_millis(700));

    let taken = || memory(&server).saturating_sub(before);
    // Many responses were in progress at once. Most of the later clients get a response that asks
    // them to retry.
    let is_little = (0..30).any(|_| {
        taken() < 200 << 20 || {
            std::thread::sleep(Duration::from_millis(100));
            false
        }
    });
    assert!(is_little, "{} bytes for {} who do not read", taken(), stuck.len());

    let most = status(&server, "VmHWM:");
    assert!(most < 800 << 20, "{most} bytes at a time for {} who do not read", stuck.len());
    assert_eq!(client.call(&["STRLEN", "large"]), format!(":{}\r\n", 8 << 20));

    drop(stuck);
    // Until the stuck clients time out, other requests for the large value must be retried.
    let is_back = || http_call(&server, "GET /v1/keys/large", "").body.len() == 8 << 20;
    let is_back_soon = (0..50).any(|_| {
        is_back() || {
            std::thread::sleep(Duration::from_millis(100));
            false
        }
    });
    assert!(is_back_soon);
}

/// Sends SIGTERM during a `KEYS` command whose pattern takes minutes to match.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_long_search_does_not_delay_shutdown() {
    let (_home, mut server) = served(&["--durability", "none"]);
    let mut client = server.connect();
    for number in 0..400 {
        let key = format!("{}{number}", "a".repeat(10_000));
        assert_eq!(client.call(&["SET", &key, "v"]), "+OK\r\n");
    }
    client.send(&request(&["KEYS", &format!("*{}b*", "a".repeat(5000))]));
    std::thread::sleep(Duration::from_millis(300));
    let began = Instant::now();
    server.process.signal(Signal::TERM);
    assert_eq!(server.process.wait().expect("an end").code(), Some(0));
    assert!(began.elapsed() < Duration::from_secs(12), "{:?}", began.elapsed());
}

/// A client's name and library name are kept while it is connected and appear in `CLIENT LIST`, so
/// their length is limited.
#[test]
fn client_names_have_a_length_limit() {
    let (_home, server) = served(&[]);
    let mut client = server.connect();
    let long = "n".repeat(1025);
    for words in [&["CLIENT", "SETNAME", &long][..], &["CLIENT", "SETINFO", "LIB-NAME", &long]] {
        assert!(client.call(words).starts_with("-ERR Client names cannot have more than"));
    }
    assert_eq!(client.call(&["CLIENT", "SETNAME", &long[1..]]), "+OK\r\n");
}
