//! Each kind of failure is reported as what it is, through every route.

use std::fs;
use std::path::Path;

use beachdb::Db;
use beachdb::backup::BackupDir;

use super::http::{HTTP, http_call};
use super::{ServerProcess, served, until};
use crate::server::beach;
use crate::support::process::Command;
use crate::support::{RunResult, noise};

/// A failure, the requests that meet it, and the reports that they must give.
struct Failure {
    /// Breaks the store in this directory, after its server has started.
    cause: fn(&Path) -> Option<BackupDir>,
    commands: &'static [&'static [&'static str]],
    code: &'static str,
    /// The head and the body of each request.
    requests: &'static [(&'static str, &'static str)],
    http_status: u16,
    command_lines: &'static [&'static [&'static str]],
    exit_status: i32,
    is_logged: bool,
}

const FAILURES: [Failure; 4] = [
    Failure {
        cause: |_| None,
        commands: &[
            &["LOGADD", "room1", "x"],
            &["EVAL", "return redis.call('LOGADD', 'a1', 1)", "0"],
        ],
        code: "ERR",
        requests: &[
            ("POST /v1/keys/room1", "x"),
            ("POST /v1/batch", r#"{"op":"append","prefix":"room1","value":"x"}"#),
        ],
        http_status: 400,
        command_lines: &[&["incr", "k500"], &["--in", "#2", "compact"]],
        exit_status: 2,
        is_logged: false,
    },
    Failure {
        cause: |dir| {
            let mut bytes = fs::read(table_in(dir)).expect("an SSTable");
            let middle = bytes.len() / 2;
            bytes[middle - 20_000..middle + 20_000].fill(7);
            fs::write(table_in(dir), bytes).expect("an SSTable");
            None
        },
        commands: &[
            &["GET", "k500"],
            &["DEL", "k500"],
            &["DBSIZE"],
            &["EVAL", "return redis.pcall('GET', 'k500')", "0"],
            &["COMPACT", "ERASEHISTORY"],
            &["BACKUP"],
        ],
        code: "CORRUPT",
        requests: &[
            ("GET /v1/keys/k500", ""),
            ("DELETE /v1/keys/k500", ""),
            ("PUT /v1/keys/k500\nIf-None-Match: *", "x"),
            ("GET /v1/keys", ""),
            ("GET /v1/keys?count", ""),
            ("GET /v1/changes", ""),
            ("POST /v1/batch", r#"{"op":"expect","key":"k500","value":"1"}"#),
        ],
        http_status: 500,
        command_lines: &[&["get", "k500"], &["incr", "k500"], &["compact", "--erase-history"]],
        exit_status: 3,
        is_logged: true,
    },
    Failure {
        cause: |dir| BackupDir::open(&dir.with_file_name("backups"), dir).ok(),
        commands: &[&["BACKUP"]],
        code: "LOCKED",
        requests: &[],
        http_status: 503,
        command_lines: &[&["--wait", "0", "backup", "backups"]],
        exit_status: 4,
        is_logged: false,
    },
    Failure {
        // Every read of a directory fails, even for root.
        cause: |dir| {
            fs::create_dir(dir.join("SETTINGS")).expect("a directory");
            None
        },
        commands: &[&["CONFIG", "SAVE", "old-logs=1M"], &["SAVE"], &["BACKUP"]],
        code: "IOERR",
        requests: &[],
        http_status: 500,
        command_lines: &[&["config", "old-logs=1M"]],
        exit_status: 5,
        is_logged: true,
    },
];

fn table_in(dir: &Path) -> std::path::PathBuf {
    let mut paths = fs::read_dir(dir).expect("a store").map(|it| it.expect("a file").path());
    paths.find(|path| path.extension().is_some_and(|it| it == "sst")).expect("an SSTable")
}

#[test]
fn each_kind_of_failure_has_its_code_its_statuses_and_its_log_line() {
    for failure in FAILURES {
        let home = tempfile::tempdir().expect("a directory");
        let dir = home.path().join("shop");
        let db = Db::open(&dir).expect("a store");
        for number in 0..1000 {
            db.put_buffered(format!("k{number:03}"), noise(number, 100)).expect("a put");
        }
        db.flush().and_then(|()| db.close()).expect("an SSTable");

        // A running server may have cached the SSTable, so it is broken before the start.
        let is_in_files = failure.code == "CORRUPT";
        if is_in_files {
            (failure.cause)(&dir);
        }
        let log = home.path().join("log");
        let mut serve = Command::new("beach");
        serve
            .current_dir(home.path())
            .args(["--db", "shop", "serve", "--listen", "0", "--http", "0"]);
        serve.args(["--log", "text", "--backup-dir", "backups"]);
        serve.stderr(fs::File::create(&log).expect("a file"));
        let server = ServerProcess::run(serve, true);
        let _held = if is_in_files { None } else { (failure.cause)(&dir) };

        for command in failure.commands {
            let reply = server.connect().call(command);
            assert!(reply.starts_with(&format!("-{} ", failure.code)), "{command:?}: {reply:.200}");
        }
        for (head, body) in failure.requests {
            let response = http_call(&server, head, body);
            assert_eq!(response.status, failure.http_status, "{head}: {:.200}", response.body);
        }
        for words in failure.command_lines {
            let mut command = Command::new("beach");
            let ran = command.current_dir(home.path()).args(["--db", "shop"]).args(*words).output();
            assert_eq!(ran.expect("it runs").status.code(), Some(failure.exit_status), "{words:?}");
        }

        let lines = || fs::read_to_string(&log).expect("the log");
        if failure.is_logged {
            let is_report = |line: &str| line.contains(failure.code) && line.contains("shop/");
            until("the failure is logged", || lines().lines().any(is_report).then_some(()));
        } else {
            assert!(!lines().contains("a request failed"), "{}", lines());
        }
    }
}

#[test]
fn http_refuses_what_it_does_not_understand() {
    let (_home, server) = served(HTTP);
    server.connect().call(&["MSET", "a", "1", "b", "2"]);
    let put = r#"{"op":"put","key":"note","value":"1"}"#;
    for (head, status) in [
        ("GET /v1/keys?reverse=no", 400),
        ("GET /v1/keys?keys_only=2", 400),
        ("GET /v1/changes?follow=never", 400),
        ("PUT /v1/keys/note?ttl=5s&ttl=1h", 400),
        ("PUT /v1/keys/note\nContent-Encoding: gzip", 415),
        ("POST /v1/keys/note\nContent-Encoding: br", 415),
        ("POST /v1/keys/note\nContent-Range: bytes 0-1/9", 400),
        ("POST /v1/batch\nContent-Encoding: gzip", 415),
    ] {
        assert_eq!(http_call(&server, head, put).status, status, "{head}");
    }

    let plain = http_call(&server, "GET /v1/keys", "").body;
    assert_eq!(plain.lines().count(), 3);
    let unset = "GET /v1/keys?reverse=False&keys_only=FALSE&count=0";
    assert_eq!(http_call(&server, unset, "").body, plain);
    let saved = http_call(&server, "POST /v1/batch", &format!("\u{feff}{put}\r{put}\r\n"));
    assert!(saved.body.contains(r#""operations":2"#), "{}", saved.body);
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_limit_on_a_reply_includes_its_last_part() {
    let (_home, server) = served(&["--durability", "none"]);
    let mut client = server.connect();
    client.call(&["SETRANGE", "v", &(100 << 20).to_string(), "x"]);
    assert!(client.call(&["MGET", "v", "v", "v"]).starts_with("-ERR the reply would be larger"));

    for command in [&["MULTI"][..], &["MGET", "v", "v"], &["GET", "v"]] {
        client.call(command);
    }
    assert!(
        client.call(&["EXEC"]).starts_with("-EXECABORT nothing was written because of command 2")
    );
}

#[test]
fn save_replaces_only_its_own_untouched_checkpoint() {
    let (home, server) = served(&[]);
    let checkpoint = home.path().join("sand.checkpoint");
    let kept = home.path().join("sand.checkpoint.old");
    let mut client = server.connect();
    for _ in 0..2 {
        assert_eq!(client.call(&["SAVE"]), "+OK\r\n");
        assert_eq!(beach(&checkpoint, &["get", "own"]).code, 1);
    }

    assert_eq!(beach(&checkpoint, &["put", "own", "1"]).code, 0);
    for command in ["SAVE", "BGSAVE"] {
        assert!(client.call(&[command]).contains("move it elsewhere"));
    }
    fs::rename(&checkpoint, &kept).expect("a rename");
    assert_eq!(client.call(&["SAVE"]), "+OK\r\n");
    assert_eq!(beach(&kept, &["get", "own"]).out, "1\n");

    // A new store in the place of a lost one must not replace the only copy of its data.
    drop(server);
    fs::remove_dir_all(home.path().join("sand")).expect("a loss");
    let server = ServerProcess::start(&home.path().join("sand"), &[]);
    assert!(server.connect().call(&["SAVE"]).contains("move it elsewhere"));
}

#[test]
fn a_benchmark_neither_harms_data_nor_reports_a_meaningless_rate() {
    let (home, server) = served(&[]);
    let address = format!("127.0.0.1:{}", server.port);
    let dir = home.path().join("shop");
    let load = |words: &[&str]| beach(&dir, &[&["bench", "--server", &address], words].concat());
    for words in [
        &["--clients", "0"][..],
        &["--pipeline", "0"],
        &["--rate", "0"],
        &["--num", "0"],
        &["--ops", "0"],
        &["--threads", "2"],
        &["fillseq"],
    ] {
        assert_eq!(load(words).code, 2, "{words:?}");
    }

    let mut client = server.connect();
    client.call(&["SET", "ney:000000000000", "mine"]);
    assert_eq!(load(&["--ops", "10"]).code, 2);
    assert_eq!(client.call(&["DBSIZE"]), ":1\r\n");
    let RunResult { code: status, out: rate, err: why, .. } =
        load(&["--ops", "10", "--num", "1", "--mix", "incr", "--use-existing"]);
    assert!(status == 5 && rate.is_empty() && why.contains("not an integer"), "{why}");

    assert_eq!(beach(&dir, &["put", "a", "1"]).code, 0);
    let trace = home.path().join("trace.csv");
    fs::write(&trace, "earlier").expect("a file");
    let current = dir.join("CURRENT");
    for words in [
        &["--trace", trace.to_str().expect("a name")][..],
        &["--use-existing", "--trace", current.to_str().expect("a name")],
        &["--use-existing", "--compression", "zstd"],
    ] {
        assert_eq!(beach(&dir, &[&["bench", "readrandom", "--num", "9"], words].concat()).code, 2);
    }
    assert_eq!(fs::read_to_string(&trace).expect("the trace"), "earlier");
    assert_eq!(beach(&dir, &["get", "a"]).out, "1\n");
}
