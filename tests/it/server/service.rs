//! Operating a server: it shuts down cleanly, the command line keeps working beside it, and it
//! survives a full disk.

use std::fs::File;
use std::os::unix::net::UnixListener;
use std::process::Stdio;
use std::time::Duration;

use beachdb::{Db, Options, Strategy};
use rustix::process::Signal;

use super::{ServerProcess, beach, request, served};
use crate::support::process::Command;
use crate::support::skips::{Need, has, skip};
use crate::support::{RunResult, by_tier};

/// Everything received before SIGTERM is answered and durable; the status is 0, and no files are left over.
#[test]
fn a_server_answers_all_received_requests_before_it_shuts_down() {
    let (home, mut server) = served(&[]);
    let dir = home.path().join("sand");
    let mut client = server.connect();
    let requests: Vec<u8> =
        (0..5000).flat_map(|number| request(&["SET", &format!("k{number}"), "v"])).collect();
    client.send(&requests);
    assert_eq!(client.read_reply(), b"+OK\r\n");
    server.process.signal(Signal::TERM);
    let answered =
        1 + std::iter::from_fn(|| Some(client.read_reply()).filter(|it| it == b"+OK\r\n")).count();
    assert_eq!(server.process.wait().expect("an end").code(), Some(0));
    let RunResult { code, out, .. } = beach(&dir, &["scan", "--count"]);
    assert_eq!((code, out.trim().parse::<usize>().ok()), (0, Some(answered)));
    assert_eq!(answered, 5000);
    assert!(!dir.join("SOCKET").exists());
}

/// Two large values are always written together, in commits that take long enough for reads to be
/// served meanwhile. A read of both keys sees either both old values or both new ones.
#[test]
fn several_keys_are_read_from_one_snapshot() {
    let (_home, server) = served(&[]);
    let port = server.port;
    let writer = std::thread::spawn(move || {
        let mut client = super::Connection::to(port);
        for number in 0..by_tier(12, 60) {
            let value = format!("{number:03}{}", "x".repeat(700_000));
            assert_eq!(client.call(&["MSET", "a", &value, "b", &value]), "+OK\r\n");
        }
    });
    let (mut client, mut seen) = (server.connect(), std::collections::BTreeSet::new());
    while !writer.is_finished() {
        let both = client.call(&["MGET", "a", "b"]);
        let halves: Vec<&str> = both.split("$700003\r\n").skip(1).map(|half| &half[..3]).collect();
        let is_before_first_write = seen.is_empty() && both == "*2\r\n$-1\r\n$-1\r\n";
        let is_one_write = matches!(halves[..], [a, b] if a == b);
        assert!(is_before_first_write || is_one_write, "{halves:?} in {} bytes", both.len());
        seen.extend(halves.first().map(|half| (*half).to_owned()));
    }
    writer.join().expect("the writer");
    assert!(seen.len() > 2, "{seen:?}");
}

/// A `BITFIELD` increment that overflows writes no field, but still pads the string with zeros. The
/// padding counts towards the transaction's size limit.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_transaction_cannot_fill_the_memory_with_zeros() {
    let (_home, server) = served(&["--durability", "none"]);
    let mut client = server.connect();
    client.call(&["MULTI"]);
    for key in ["a", "b"] {
        let words = ["BITFIELD", key, "OVERFLOW", "FAIL", "INCRBY", "u1", "1900000000", "2"];
        assert_eq!(client.call(&words), "+QUEUED\r\n");
    }
    let part = "x".repeat(50_000_000);
    client.call(&["MSET", "c", &part, "d", &part]);
    let answers = client.call(&["EXEC"]);
    let refusal = "because of command 2: ERR the transaction exceeds the write size limit\r\n";
    assert!(answers.starts_with("-EXECABORT") && answers.ends_with(refusal), "{answers}");
    assert_eq!(client.call(&["EXISTS", "a", "b", "c", "d"]), ":0\r\n");
}

/// The size of a reply is limited, both for a single command and for a transaction.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_reply_cannot_fill_the_memory() {
    let (_home, server) = served(&["--durability", "none"]);
    let mut client = server.connect();
    client.call(&["SET", "k", &"x".repeat(64 << 20)]);
    let refusal = "-ERR the reply would be larger than 256 MiB; request less data at a time\r\n";
    assert_eq!(client.call(&["MGET", "k", "k", "k", "k", "k", "k"]), refusal);
    client.call(&["MULTI"]);
    for _ in 0..6 {
        client.call(&["GET", "k"]);
    }
    let answers = client.call(&["EXEC"]);
    assert!(answers.starts_with("-EXECABORT") && answers.ends_with(&refusal[1..]));
}

/// An invalid command in a pipeline fails alone: the commands before and after it succeed.
#[test]
fn an_invalid_command_does_not_fail_the_rest_of_its_pipeline() {
    let (_home, server) = served(&[]);
    let mut client = server.connect();
    let long = "x".repeat(70_000);
    let requests = [
        request(&["KEYSPACE", "new"]),
        request(&["SET", "k", "1"]),
        request(&["DELRANGE", &long, ""]),
        request(&["INCR", "k"]),
    ];
    client.send(&requests.concat());
    let said = [0; 4].map(|_| String::from_utf8(client.read_reply()).expect("text"));
    let refusal = "-ERR a key is longer than 65519 bytes\r\n";
    assert_eq!(said, ["+OK\r\n", "+OK\r\n", refusal, ":2\r\n"]);
}

/// A checkpoint replaces the previous one, and nothing else.
#[test]
fn a_checkpoint_replaces_only_a_checkpoint() {
    let home = tempfile::tempdir().expect("a directory");
    let foreign = home.path().join("sand.checkpoint");
    std::fs::create_dir(&foreign).expect("a directory");
    std::fs::write(foreign.join("notes.txt"), "mine").expect("written");
    let server = ServerProcess::start(&home.path().join("sand/"), &[]);
    let mut client = server.connect();
    client.call(&["SET", "k", "1"]);
    let refused = client.call(&["SAVE"]);
    assert!(refused.ends_with("notes.txt does not belong to a checkpoint; move it elsewhere\r\n"));
    std::fs::remove_file(foreign.join("notes.txt")).expect("removed");
    for number in ["1", "2"] {
        client.call(&["SET", "k", number]);
        assert_eq!(client.call(&["SAVE"]), "+OK\r\n");
        beach(&foreign, &["get", "k"]).expect(0).prints(format!("{number}\n")).quietly();
    }
    let mut there: Vec<_> = std::fs::read_dir(home.path()).expect("a list").flatten().collect();
    there.sort_by_key(std::fs::DirEntry::file_name);
    let names: Vec<_> = there.iter().map(std::fs::DirEntry::file_name).collect();
    assert_eq!(names, ["sand", "sand.checkpoint"]);
}

/// The server runs out of file descriptors, so the store refuses a commit before writing anything.
/// The client gets the error, and writes resume once descriptors are available. The server logs
/// both transitions.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_refused_commit_is_reported_and_writes_resume() {
    let home = tempfile::tempdir().expect("a directory");
    let log = home.path().join("log");
    let mut command = Command::new("beach");
    command.arg("--db").arg(home.path().join("sand")).stderr(File::create(&log).expect("a file"));
    command.args(["serve", "--listen", "127.0.0.1:0", "--durability", "none", "--log", "text"]);
    let server = ServerProcess::run(command, false);
    let mut client = server.connect();
    assert_eq!(client.call(&["KEYSPACE", "early"]), "+OK\r\n");

    let pid = server.process.id().to_string();
    let allow = |files: usize| {
        let mut command = Command::new("prlimit");
        command.args(["--pid", &pid, &format!("--nofile={files}:")]).status()
    };
    let open = std::fs::read_dir(format!("/proc/{pid}/fd")).map_or(0, Iterator::count);
    if !allow(open).is_ok_and(|status| status.success()) {
        return skip(Need::UtilLinux);
    }

    let value = "x".repeat(1 << 20);
    let mut set = || client.call(&["SET", "k", &value]);
    let refused = (0..200).map(|_| set()).find(|answer| answer != "+OK\r\n");
    assert!(refused.as_ref().is_some_and(|it| it.starts_with("-MISCONF nothing")), "{refused:?}");

    allow(1000).expect("as before");
    assert!((0..50).any(|_| set() == "+OK\r\n"));
    assert_eq!(client.call(&["KEYSPACE", "late"]), "+OK\r\n");
    assert_eq!(client.call(&["GET", "k"]), "$-1\r\n");

    let lines = |what: &str| {
        let log = std::fs::read_to_string(&log).expect("a log");
        log.lines().filter(|line| line.contains(what)).map(str::to_owned).collect::<Vec<_>>()
    };

    let goes_on = (0..100).any(|_| {
        std::thread::sleep(Duration::from_millis(100));
        assert_eq!(client.call(&["SET", "small", "1"]), "+OK\r\n");
        !lines("writes are accepted again").is_empty()
    });
    let refused = lines("writes are refused");
    assert!(
        goes_on && refused.len() == 1 && refused[0].contains("too many open files"),
        "{refused:?}"
    );
}

/// Until the system has cleaned up after a killed server, its socket accepts connections and its lock is held.
#[test]
fn a_server_waits_for_a_killed_predecessor_to_exit() {
    let home = tempfile::tempdir().expect("a directory");
    let dir = home.path().join("sand");
    let killed = Db::open(&dir).expect("a store");
    let socket = UnixListener::bind(dir.join("SOCKET")).expect("a socket");
    let next = std::thread::spawn({
        let dir = dir.clone();
        move || ServerProcess::start(&dir, &["--wait", "60"])
    });
    std::thread::sleep(Duration::from_millis(300));
    drop(socket);
    std::thread::sleep(Duration::from_millis(300));
    drop(killed);
    let next = next.join().expect("it starts");
    assert_eq!(next.connect().call(&["PING"]), "+PONG\r\n");
}

/// If it cannot create its Unix socket, the server warns at startup about what will not work.
#[test]
fn a_server_without_a_unix_socket_prints_a_warning() {
    let home = tempfile::tempdir().expect("a directory");
    let (dir, log) = (home.path().join("sand"), home.path().join("log"));
    assert_eq!(beach(&dir, &["put", "a", "1"]).code, 0);
    // A directory at the socket's path keeps the server from binding it.
    std::fs::create_dir(dir.join("SOCKET")).expect("a directory");
    for options in [&[][..], &["--log", "text"]] {
        let mut command = Command::new("beach");
        command.arg("--db").arg(&dir).args(["serve", "-q", "--listen", "127.0.0.1:0"]);
        command.args(options).stderr(File::create(&log).expect("a file"));
        let mut server = ServerProcess::run(command, false);
        assert_eq!(server.connect().call(&["SHUTDOWN"]), "");
        assert_eq!(server.process.wait().expect("an end").code(), Some(0));
        let said = std::fs::read_to_string(&log).expect("what it said");
        assert!(said.contains("could not create a socket in "), "{said}");
    }
}

/// Simulates a file system without Unix sockets. Commands that write fail, and their error gives
/// the server's TCP address.
#[test]
fn a_command_that_cannot_reach_the_server_reports_its_address() {
    let home = tempfile::tempdir().expect("a directory");
    let dir = home.path().join("sand");
    // The server's second `bind` call is for the Unix socket.
    let mut command = Command::new("strace");
    command.args(["-f", "-qq", "-o", "/dev/null", "-e", "trace=bind"]);
    command.args(["-e", "inject=bind:error=EOPNOTSUPP:when=2", env!("CARGO_BIN_EXE_beach")]);
    command.arg("--db").arg(&dir).args(["serve", "--listen", "127.0.0.1:0"]);
    if !has(Need::Strace, "strace -f -o /dev/null true") {
        return;
    }
    command.stderr(Stdio::piped());
    let mut server = ServerProcess::run(command, false);
    for words in [&["put", "a", "1"][..], &["compact"]] {
        let RunResult { code, err: error, .. } = beach(&dir, words);
        assert_eq!(code, 4, "{error}");
        assert!(error.contains(&format!("its address, 127.0.0.1:{}, or", server.port)), "{error}");
    }
    server.connect().call(&["SHUTDOWN"]);
    server.process.wait().expect("an end");
    assert_eq!(beach(&dir, &["put", "a", "1"]).code, 0);
}

/// One client pipelines requests that each rewrite 5 MB. Another client's small write waits for one
/// or two of them, not for all.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn large_writes_take_turns_with_others() {
    let (_home, server) = served(&[]);
    let (mut heavy, mut light) = (server.connect(), server.connect());
    let set = |bit: u32| request(&["SETBIT", "k", &(40_000_000 + bit).to_string(), "1"]);
    heavy.send(&(0..60).flat_map(set).collect::<Vec<u8>>());
    let began = std::time::Instant::now();
    assert_eq!(heavy.read_reply(), b":0\r\n");
    assert_eq!(light.call(&["SET", "small", "1"]), "+OK\r\n");
    let waited = began.elapsed();
    for _ in 1..60 {
        heavy.read_reply();
    }
    assert!(waited < began.elapsed() / 3, "{waited:?} of {:?}", began.elapsed());
}

/// The same commands with a server and without one give the same output and status.
#[test]
fn point_operations_are_the_same_beside_a_server() {
    let (home, server) = served(&[]);
    let (there, here) = (home.path().join("sand"), home.path().join("own"));
    for store in [&there, &here] {
        assert_eq!(beach(store, &["put", "begun", "1"]).code, 0);
    }

    for words in [
        &["put", "a", "1"][..],
        &["get", "a"],
        &["get", "a", "none"],
        &["get", "--json", "a"],
        &["get", "--raw", "a"],
        &["put", "--if-absent", "a", "2"],
        &["put", "--if-equals", "1", "a", "2"],
        &["put", "--if-equals", "1", "a", "3"],
        &["incr", "a", "40"],
        &["incr", "a", "9223372036854775807"],
        &["put", "word", "low"],
        &["incr", "word"],
        &["put", "agent", "007"],
        &["incr", "agent"],
        &["ttl", "a"],
        &["ttl", "none"],
        &["--in", "users", "put", "ada", "1"],
        &["--in", "users", "get", "ada", "a"],
        &["--in", "nobody", "get", "ada"],
        &["del", "a", "none"],
        &["get", "a"],
        &["put", "", "an empty key"],
        &["put", "b1", "1"],
        &["put", "b2", "1"],
        &["put", "c", "1"],
        &["-q", "del", "word", "--prefix", "b"],
        &["--enc", "hex", "put", "00ff", "ff00"],
        &["scan"],
        &["keyspaces"],
    ] {
        assert_eq!(beach(&there, words), beach(&here, words), "{words:?}");
    }

    let left = beach(&there, &["put", "--ttl", "9000s", "t", "v"]).out;
    assert_eq!(left, "");
    assert!(beach(&there, &["ttl", "t"]).out.starts_with("89"));
    assert_eq!(server.connect().call(&["GET", "c"]), "$1\r\n1\r\n");

    drop(server);
    // A killed server leaves a stale socket, which does not confuse commands or the next server.
    assert!(there.join("SOCKET").exists());
    beach(&there, &["get", "c"]).expect(0).prints("1\n").quietly();
    assert_eq!(beach(&there, &["check"]).code, 0);
    let again = ServerProcess::start(&there, &[]);
    assert_eq!(again.connect().call(&["GET", "c"]), "$1\r\n1\r\n");
}

/// A shell script that runs a server on a 64 MiB file system, mounted in the script's own
/// namespace.
const FULL_DISK: &str = r#"
mount -t tmpfs -o size=64m none "$DIR" || exit
"$BEACH" --db "$DIR/db" -q put first 0; "$BEACH" --db "$DIR/db" -q flush >/dev/null
"$BEACH" --db "$DIR/db" -q serve --listen 127.0.0.1:0 >"$DIR/address" &
while ! [ -s "$DIR/address" ]; do sleep 0.05; done
run() { said=$("$BEACH" --db "$DIR/db" "$@" </dev/null 2>&1 >/dev/null); echo "$? $1 $2"; }
run put early 1
ls "$DIR/db" | grep -c wal.old
cat /dev/zero >"$DIR/filler" 2>/dev/null
sleep 4
run put late 2
case "$said" in *"nearly full"*) echo "and why" ;; esac
ls "$DIR/db" | grep -c wal.old
run get early
run del early
run get early
rm "$DIR/filler"
sleep 4
run put late 3
run get late
"#;

/// The disk fills up while the server runs. Puts are refused, so no write fails and the retained WAL stays.
/// Reads and deletes still work. Once there is space again, puts succeed without intervention.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_full_disk_is_survived() {
    if !has(Need::Mount, "unshare --mount --pid --fork mount -t tmpfs none /mnt") {
        return;
    }
    let mut command = Command::new("unshare");
    command.args(["--mount", "--pid", "--fork", "--kill-child", "sh", "-c", FULL_DISK]);
    let home = tempfile::tempdir().expect("a directory");
    command.env("BEACH", env!("CARGO_BIN_EXE_beach")).env("DIR", home.path());
    let output = command.output().expect("the shell runs");
    let said = String::from_utf8_lossy(&output.stdout);
    let wanted = "0 put early\n1\n5 put late\nand why\n1\n0 get early\n0 del early\n1 get early\n0 put late\n0 get late\n";
    assert_eq!(said, wanted, "{}", String::from_utf8_lossy(&output.stderr));
}

/// Compactions left over by an earlier process run even without writes.
#[test]
fn a_server_runs_pending_compactions_without_writes() {
    let home = tempfile::tempdir().expect("a directory");
    let dir = home.path().join("sand");
    // With these options, a store never compacts.
    let db = Options::new().strategy(Strategy::Fifo { size_max: u64::MAX }).open(&dir);
    let db = db.expect("open");
    for number in 0..8 {
        db.put("tide", number.to_string()).expect("written");
        db.flush().expect("flushed");
    }
    db.close().expect("closed");
    let server = ServerProcess::start(&dir, &[]);
    let is_merged = || beach(&dir, &["stats", "--json"]).out.contains("\"tables\":1,");
    super::until("the server compacts the store", || is_merged().then_some(()));
    drop(server);
}

/// `rewind` reads the store's files while the server runs, and `apply` writes the result through
/// the server in atomic batches.
#[test]
fn a_deleted_range_is_brought_back_while_the_server_runs() {
    let (home, server) = served(&[]);
    let (dir, file) = (home.path().join("sand"), home.path().join("operations"));
    let apply = |lines: &str, words: &[&str]| {
        std::fs::write(&file, lines).expect("write");
        beach(&dir, &[&["apply", file.to_str().expect("text")], words].concat())
    };
    let put = |n| {
        format!(
            r#"{{"op":"put","keyspace":"u","key":"k{n}","value":"v","expires_ms":9999999999999}}"#
        )
    };
    let puts: Vec<String> = (0..700).map(put).collect();
    let RunResult { code, out: ack, err, .. } = apply(&puts.join("\n"), &["--batch", "0", "--ack"]);
    assert_eq!(code, 0, "{err}");
    let seqno = serde_json::from_str::<serde_json::Value>(&ack).expect("an ack")["seq"].to_string();
    let before = beach(&dir, &["dump"]).out;
    let mistake =
        "{\"op\":\"del_range\",\"from\":\"k1\"}\n{\"op\":\"put\",\"key\":\"new\",\"value\":\"\"}";
    assert_eq!(apply(mistake, &["--in", "u"]).code, 0);

    let RunResult { code, out: operations, err, .. } =
        beach(&dir, &["--in", "u", "rewind", "--to-seq", &seqno]);
    assert_eq!((code, operations.lines().count()), (0, 700), "{err}");
    let wrong = operations.clone() + r#"{"op":"put","key":"a","value":"","tag":256}"#;
    assert_eq!(apply(&wrong, &["--batch", "0"]).code, 2);
    assert_eq!(beach(&dir, &["--in", "u", "scan", "--count"]).out, "2\n");
    assert_eq!(
        apply(&operations, &["--batch", "300"]).err,
        "applied 700 operations in 3 batches\n"
    );
    assert_eq!(beach(&dir, &["dump"]).out, before);
    assert_eq!(server.connect().call(&["EXISTS", "new", "k1"]), ":0\r\n");
}
