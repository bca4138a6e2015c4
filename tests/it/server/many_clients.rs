//! Many clients at once: all of them can connect and log in, and all get their replies.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::{Connection, ServerProcess, request, served};
use crate::support::process::Command;
use crate::support::skips::{can_open_files, is_linux};

/// A thousand clients log in as the same user at once, as after a restart. Real clients time out
/// after a few seconds.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_thousand_clients_log_in_at_once() {
    if !can_open_files(4096) {
        return;
    }

    let home = tempfile::tempdir().expect("a directory");
    let users = home.path().join("users.txt");
    let made = Command::new("beach").arg("user").arg(&users).arg("app").output();
    let password = String::from_utf8(made.expect("it runs").stdout).expect("text");
    let password = password.trim();
    let users = users.display().to_string();
    let mut server = ServerProcess::start(&home.path().join("sand"), &["--users", &users]);

    let began = Instant::now();
    let mut clients: Vec<Connection> = (0..1000).map(|_| server.connect()).collect();
    let login = request(&["AUTH", "app", password]);
    for client in &mut clients {
        client.send(&login);
    }
    for client in &mut clients {
        assert_eq!(client.read_reply(), b"+OK\r\n");
    }
    assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());

    // The successful logins do not let in a client with the wrong password or user name.
    let mut client = server.connect();
    assert!(client.call(&["AUTH", "app", "x"]).starts_with("-WRONGPASS"));
    assert!(client.call(&["AUTH", "ap", password]).starts_with("-WRONGPASS"));
    assert!(client.call(&["GET", "a"]).starts_with("-NOAUTH"));

    // Each wrong password is hashed anew, and 500 take twenty seconds of CPU time. The hashing is
    // skipped for clients that have disconnected.
    let mut guesses = (0..).map(|n| request(&["AUTH", "app", &format!("guess {n}")]));
    let began = Instant::now();
    for (mut client, guess) in clients.drain(500..).zip(&mut guesses) {
        client.send(&guess);
    }
    assert!(client.call(&["AUTH", "app", "y"]).starts_with("-WRONGPASS"));

    // The hashing is also skipped once the server is shutting down.
    for (client, guess) in clients.iter_mut().zip(guesses) {
        client.send(&guess);
    }
    server.process.signal(Signal::TERM);
    assert!(server.process.wait().expect("its end").success());
    assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
}

/// Starts more `KEYS` searches than there are worker threads. Each would take minutes.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_login_does_not_wait_for_long_commands() {
    let home = tempfile::tempdir().expect("a directory");
    let users = home.path().join("users.txt").display().to_string();
    let [first, second] = ["first", "second"].map(|name| {
        let made = Command::new("beach").args(["user", &users, name, "--role", "write"]).output();
        String::from_utf8(made.expect("it runs").stdout).expect("text").trim().to_owned()
    });
    let options = ["--users", &users, "--durability", "none"];
    let server = ServerProcess::start(&home.path().join("sand"), &options);

    let mut clients: Vec<Connection> = (0..8).map(|_| server.connect()).collect();
    for client in &mut clients {
        assert_eq!(client.call(&["AUTH", "first", &first]), "+OK\r\n");
    }

    for number in 0..400 {
        let key = format!("{}{number}", "a".repeat(10_000));
        assert_eq!(clients[0].call(&["SET", &key, "v"]), "+OK\r\n");
    }

    let search = request(&["KEYS", &format!("*{}b*", "a".repeat(5000))]);
    for client in &mut clients {
        client.send(&search);
    }
    std::thread::sleep(Duration::from_millis(100));

    let began = Instant::now();
    assert_eq!(server.connect().call(&["AUTH", "second", &second]), "+OK\r\n");
    assert!(began.elapsed() < Duration::from_secs(10), "{:?}", began.elapsed());
}

/// Some libraries send a whole pipeline before they read the first reply.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_pipeline_is_answered_however_long_it_is() {
    let (_home, server) = served(&["--durability", "none"]);
    let mut client = server.connect();
    let value = "v".repeat(100);
    const COUNT: usize = 250_000;
    // Over 30 MB in total, which is more than all buffers between client and server hold.
    for part in 0..COUNT / 1000 {
        let requests = (0..1000).flat_map(|n| request(&["SET", &format!("{part}:{n}"), &value]));
        client.send(&requests.collect::<Vec<u8>>());
    }
    for _ in 0..COUNT {
        assert_eq!(client.read_reply(), b"+OK\r\n");
    }
    assert_eq!(client.call(&["DBSIZE"]), format!(":{COUNT}\r\n"));
    // These replies also exceed all buffers, and none is read before the last request is sent.
    let part = request(&["ECHO", &value]).repeat(1000);
    for _ in 0..COUNT / 1000 {
        client.send(&part);
    }
    let wanted = format!("$100\r\n{value}\r\n");
    for _ in 0..COUNT {
        assert_eq!(client.read_reply(), wanted.as_bytes());
    }
}

/// While the server is busy, the kernel queues new connections in the listen backlog. If the
/// backlog were too small, clients would retry only after a second.
#[test]
fn the_listen_backlog_holds_hundreds_of_connections() {
    let (_home, server) = served(&[]);
    // The kernel caps every backlog. The default cap is 128 on macOS and before Linux 5.4.
    let cap = std::fs::read_to_string("/proc/sys/net/core/somaxconn").ok();
    let count = cap.and_then(|it| it.trim().parse().ok()).unwrap_or(128).min(600);
    server.process.signal(Signal::STOP);
    let address = SocketAddr::from(([127, 0, 0, 1], server.port));
    // The server stays suspended, so no retry of a connection beyond the backlog can succeed.
    let connect = || TcpStream::connect_timeout(&address, Duration::from_secs(60));
    let mut first = connect().expect("it is queued");
    // A connection stays in the backlog after its client has closed it, so few descriptors suffice.
    for _ in 1..count {
        drop(connect().expect("it is queued"));
    }
    server.process.signal(Signal::CONT);
    first.write_all(&request(&["PING"])).expect("sent");
    assert_eq!(super::read_reply(&mut std::io::BufReader::new(first)), b"+PONG\r\n");
}

/// With TCP keepalive, a connection to a vanished client is eventually closed, and an idle
/// connection does not appear dead.
#[test]
fn connections_use_tcp_keepalive() {
    let (_home, server) = served(&["--http", "127.0.0.1:0"]);
    let (client, web) = (server.connect(), Connection::to(server.http.expect("HTTP")));
    if !is_linux() {
        return;
    }
    for port in [server.port, server.http.expect("HTTP")] {
        let here = format!("0100007F:{port:04X}");
        // The server sets the option when it accepts the connection.
        super::until("an established connection has a keepalive timer", || {
            let sockets = std::fs::read_to_string("/proc/net/tcp").expect("the system's sockets");
            let mut open = sockets.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
            // State 01 is established, and timer 02 is keepalive.
            let found = open.find(|it| it.get(1) == Some(&&*here) && it[3] == "01")?;
            found[5].starts_with("02:").then_some(())
        });
    }
    drop((client, web));
}

/// Checks details of replies that client libraries and dashboards assume.
#[test]
fn replies_have_the_details_that_libraries_rely_on() {
    let (_home, server) = served(&[]);
    let mut client = server.connect();
    for key in 0..100 {
        client.call(&["SET", &format!("user:{key:02}"), "1"]);
        client.call(&["SET", &format!("zone:{key:02}"), "1"]);
    }

    // A cursor must be below 2^53, so that it is exact as a JavaScript number. Only keys with the
    // pattern's prefix count towards `COUNT`.
    let (mut cursor, mut found, mut pages) = ("0".to_owned(), 0, 0);
    while pages == 0 || cursor != "0" {
        let page = client.call(&["SCAN", &cursor, "MATCH", "user:*", "COUNT", "10"]);
        cursor = page.lines().nth(2).expect("a cursor").to_owned();
        assert!(cursor.parse::<u64>().expect("a number") < 1 << 53);
        found += page.matches("user:").count();
        pages += 1;
    }
    assert_eq!((found, pages), (100, 11));

    let count = client.call(&["COMMAND", "COUNT"]);
    assert!(client.call(&["COMMAND"]).starts_with(&count.replace(':', "*")));

    let info = client.call(&["INFO"]);
    for field in [
        "used_memory_rss:",
        "used_memory_human:",
        "evicted_keys:0",
        "instantaneous_ops_per_sec:",
        "used_cpu_user:",
        "cluster_enabled:0",
        "role:master",
    ] {
        assert!(info.contains(&format!("\r\n{field}")), "{field} is not in {info}");
    }

    for (words, wrong) in [
        (&["CONFIG", "SET", "save", "nonsense"][..], "Invalid save parameters"),
        (&["CONFIG", "SET", "notify-keyspace-events", "KEA"], "notify-keyspace-events"),
        (&["CLIENT", "KILL", "TYPE", "nosuch"], "Unknown client type 'nosuch'"),
        (&["SLOWLOG", "GET", "1", "2"], "wrong number of arguments"),
    ] {
        let answer = client.call(words);
        assert!(answer.starts_with('-') && answer.contains(wrong), "{words:?}: {answer}");
    }

    assert_eq!(client.call(&["CONFIG", "SET", "save", "3600 1"]), "+OK\r\n");
    assert_eq!(client.call(&["CONFIG", "SET", "tcp-keepalive", "60"]), "+OK\r\n");
}
