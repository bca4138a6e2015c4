//! The change feed, consumed over HTTP and with `beach changes`.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;

use serde_json::Value;

use super::http::http_call;
use super::{ServerProcess, served};
use crate::support::RunResult;
use crate::support::process::Command;

const HTTP: &[&str] = &["--http", "127.0.0.1:0"];

/// Runs a shell command line in `dir`, and returns its exit status and standard output.
fn shell(dir: &Path, line: &str) -> RunResult {
    let line = line.replace("beach ", "beach -q ");
    RunResult::of_text(Command::new("sh").args(["-c", &line]).current_dir(dir))
}

/// Returns the change feed position in the last of these lines.
pub(crate) fn position(lines: &str) -> String {
    let last: Value = serde_json::from_str(lines.lines().last().expect("a line")).expect("JSON");
    last["position"].as_str().unwrap_or_else(|| panic!("{lines}")).to_owned()
}

/// Follows the change feed over HTTP, and returns the JSON lines of the endless response.
pub(crate) fn follow(server: &ServerProcess, query: &str) -> impl Iterator<Item = String> + use<> {
    let mut stream =
        TcpStream::connect(("127.0.0.1", server.http.expect("HTTP"))).expect("a server");
    stream.set_read_timeout(Some(std::time::Duration::from_secs(60))).expect("a timeout");
    write!(stream, "GET /v1/changes?follow&{query} HTTP/1.0\r\n\r\n").expect("it is sent");
    BufReader::new(stream).lines().map(|it| it.expect("a line")).filter(|it| it.starts_with('{'))
}

/// The feed covers keyspaces, TTLs, range deletes, a large value and a bulk load. It is resumed
/// after the server is killed, with durability `sync` and `none`.
#[test]
fn applying_the_change_feed_reproduces_the_store() {
    for durability in ["sync", "none"] {
        let options = [HTTP, &["--durability", durability]].concat();
        let (home, server) = served(&options);
        let mut client = server.connect();
        let large = "v".repeat(300_000);
        for words in [
            &["MSET", "a", "1", "b", "2", "c", "\0\n"][..],
            &["SET", "lease", "ada", "EX", "9000"],
            &["SET", "large", &large],
            &["KEYSPACE", "users"],
            &["MSET", "ada", "1", "bob", "2"],
            &["DELRANGE", "b", ""],
        ] {
            assert!(!client.call(words).starts_with('-'));
        }
        let copy = |lines: &str| {
            std::fs::write(home.path().join("lines"), lines).expect("a file");
            let line = "beach --db copy apply --batch 0 lines && beach diff sand copy";
            shell(home.path(), line).expect(0).prints("");
        };
        let RunResult { code: status, out: printed, .. } =
            shell(home.path(), "beach --db sand changes");
        let first = http_call(&server, "GET /v1/changes", "").body;
        assert!(status == 0 && printed == first, "{printed}");
        copy(&first);

        client.call(&["FLUSHDB"]);
        drop(server);
        assert_eq!(
            shell(home.path(), r"printf 'a\t7\nz\t8\n' | beach --db sand load --sorted -").code,
            0
        );
        let server = ServerProcess::start(&home.path().join("sand"), &options);
        server.connect().call(&["DEL", "b"]);
        copy(&http_call(&server, &format!("GET /v1/changes?since={}", position(&first)), "").body);
    }
}

#[test]
fn consumers_receive_each_transaction_as_it_commits() {
    for durability in ["sync", "none"] {
        let (home, server) = served(&[HTTP, &["--durability", durability]].concat());

        let mut command = Command::new("beach");
        command
            .args(["changes", "--since", "now", "--follow", "--db"])
            .arg(home.path().join("sand"));
        let mut tool = command.stdout(Stdio::piped()).spawn().expect("it starts");
        let printed = BufReader::new(tool.stdout.take().expect("a pipe")).lines();

        let both: [Box<dyn Iterator<Item = String>>; 2] = [
            Box::new(follow(&server, "since=now")),
            Box::new(printed.map(|it| it.expect("a line"))),
        ];
        let mut both = both.map(|mut lines| lines.next().map(|_| lines).expect("a position"));

        let mut client = server.connect();
        for round in ["1", "2"] {
            assert_eq!(http_call(&server, "GET /health/ready", "").status, 200);
            for words in [&["MULTI"][..], &["INCR", "n"], &["SET", "m", "x"], &["EXEC"]] {
                client.call(words);
            }
            for lines in &mut both {
                let told: Vec<_> = lines.skip_while(|it| it.contains("commit")).take(3).collect();
                assert_eq!(told[0], format!(r#"{{"op":"put","key":"n","value":"{round}"}}"#));
                assert!(told[1].contains(r#""key":"m""#) && !position(&told[2]).is_empty());
            }
        }
    }
}

/// A consumer must resync after a repair or a restore, even if it is running during the restore.
#[test]
fn a_consumer_must_resync_after_a_restore_or_repair() {
    let home = tempfile::tempdir().expect("a directory");
    let run = |line: &str| shell(home.path(), line);
    let made =
        run("beach --db sand put a 1 && beach --db sand backup all && beach --db sand changes");
    let position = position(&made.out);
    assert_eq!(run("cp -r sand hurt; rm hurt/CURRENT; beach --db hurt repair -o mended").code, 0);
    assert_eq!(run(&format!("beach --db mended changes --since {position}")).code, 4);
    assert_eq!(run("beach --db sand changes --since yesterday").code, 2);
    let line = "{ beach --db sand changes --since now -f; echo $?; } |
        { read begun; mv sand before; beach --db sand restore all > /dev/null; cat; }";
    assert_eq!(run(line).out, "4\n");
    let server = ServerProcess::start(&home.path().join("sand"), HTTP);
    let gone = http_call(&server, &format!("GET /v1/changes?since={position}"), "");
    assert!(gone.status == 410 && gone.body.contains("resync"), "{}", gone.body);
    assert_eq!(http_call(&server, "GET /v1/changes?since=yesterday", "").status, 400);
}

#[test]
fn the_change_feed_requires_permission_to_read_all_keys() {
    let home = tempfile::tempdir().expect("a directory");
    let users = "echo open > secret; beach user users all --role read --password-file secret &&
        beach user users some --role write --prefix a --password-file secret";
    assert_eq!(shell(home.path(), users).code, 0);
    let users = home.path().join("users");
    let options = [HTTP, &["--users", users.to_str().expect("text")]].concat();
    let server = ServerProcess::start(&home.path().join("sand"), &options);
    for (who, status) in [("all:wrong", 401), ("some:open", 403), ("all:open", 200)] {
        let head = format!("GET /v1/changes\nAuthorization: Bearer {who}");
        assert_eq!(http_call(&server, &head, "").status, status);
    }
    assert_eq!(http_call(&server, "GET /v1/changes", "").status, 401);
}
