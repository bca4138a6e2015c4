//! The commands of `beach` beside a server that does not answer.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::thread;
use std::time::{Duration, Instant};

use beachdb::sys::processes::{ProcessSignal, signal_process};
use rustix::process::Signal;

use super::served;
use crate::server::beach;
use crate::support::RunResult;
use crate::support::process::Command;

#[test]
fn reads_use_the_files_and_writes_give_up_while_the_server_is_suspended() {
    let (home, server) = served(&[]);
    let dir = home.path().join("sand");
    server.connect().call(&["SET", "tide", "low"]);
    signal_process(server.process.id(), ProcessSignal::Pause);

    let run = |line: &str| {
        let words: Vec<&str> = line.split(' ').chain(["--wait", "1"]).collect();
        beach(&dir, &words)
    };
    thread::scope(|scope| {
        for line in ["get tide", "exists tide", "ttl tide", "explain get tide"] {
            scope.spawn(move || {
                let RunResult { code: status, err: errors, .. } = run(line);
                assert!(status == 0 && errors.contains("reading the store's files"), "{errors}");
            });
        }
        for line in ["put tide high", "del tide", "flush", "compact", "config memtable=4K"] {
            scope.spawn(move || {
                let RunResult { code: status, err: errors, .. } = run(line);
                assert!(status == 4 && errors.contains("nothing was sent"), "{line}: {errors}");
            });
        }
        for (line, status) in [("cluster status", 4), ("keyspaces --set-name #7 a", 4)] {
            scope.spawn(move || assert_eq!(run(line).code, status, "{line}"));
        }
    });

    server.process.signal(Signal::CONT);
    assert_eq!(server.connect().call(&["GET", "tide"]), "$3\r\nlow\r\n");
}

/// Answers `PING` and the selection of the default keyspace, and nothing else. After `COMPACT`, it answers once `delay` has passed.
fn answer_only_greetings(connection: UnixStream, delay: Duration) {
    for line in BufReader::new(&connection).lines().map_while(Result::ok) {
        let reply = match line.as_str() {
            "PING" => "+PONG\r\n",
            "default" => "+OK\r\n",
            "COMPACT" => {
                thread::sleep(delay);
                ":1\r\n"
            }
            _ => continue,
        };
        let _ = (&connection).write_all(reply.as_bytes());
    }
}

/// The three commands share one test, because each has to wait for a minute.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_sent_write_has_a_limit_but_a_flush_waits_while_the_server_answers() {
    let home = tempfile::tempdir().expect("a directory");
    let listener = UnixListener::bind(home.path().join("SOCKET")).expect("a socket");
    thread::spawn(move || {
        for connection in listener.incoming().map_while(Result::ok) {
            thread::spawn(|| answer_only_greetings(connection, Duration::from_secs(68)));
        }
    });
    let run = |words: &[&str]| {
        let mut command = Command::new("beach");
        command.arg("--db").arg(home.path()).args(words).timeout(Duration::from_secs(150));
        command.output().expect("it runs")
    };

    thread::scope(|scope| {
        scope.spawn(|| assert_eq!(run(&["flush"]).status.code(), Some(0)));
        // The server never selects this keyspace, so the write is not sent.
        scope.spawn(|| assert_eq!(run(&["--in", "a", "put", "b", "c"]).status.code(), Some(4)));

        let began = Instant::now();
        let put = run(&["put", "tide", "high"]);
        let errors = String::from_utf8_lossy(&put.stderr);
        assert!(put.status.code() == Some(5) && errors.contains("is unknown"), "{errors}");
        assert!(began.elapsed() >= Duration::from_secs(65));
    });
}
