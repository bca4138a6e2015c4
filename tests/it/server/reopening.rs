//! The disk fails under a running server, which then reopens its store.

use std::fs::{self, File};
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::thread::{JoinHandle, sleep};
use std::time::{Duration, Instant};

use beachdb::server::{Server, ServerControl, ServerOptions};
use beachdb::vfs::Vfs;
use beachdb::vfs::fault::{Fault, FaultError, FaultVfs, OpKind, Times};
use beachdb::vfs::os::OsVfs;
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::{Db, Error, Options, Result};
use rustix::process::Signal;

use super::{Connection, ServerProcess};
use crate::support::process::{Child, Command};
use crate::support::skips::{Need, skip};

/// A server in this process.
struct LocalServer {
    port: u16,
    control: ServerControl,
    thread: JoinHandle<Result<()>>,
}

impl LocalServer {
    fn start(vfs: impl Vfs + 'static, dir: &Path) -> LocalServer {
        let store = Options::new().vfs(Arc::new(vfs));
        let db = store.clone().open(dir).expect("a store");
        let address = ([127, 0, 0, 1], 0).into();
        let options = ServerOptions { store: Some(store), ..ServerOptions::new(address) };
        let server = Server::bind(db, dir, &options).expect("a server");
        let (port, control) = (server.address().port(), server.control());
        LocalServer { port, control, thread: std::thread::spawn(|| server.run()) }
    }

    fn stop(self) -> Result<()> {
        self.control.stop();
        self.thread.join().expect("no panic")
    }
}

fn wal_sync_fault(times: Times) -> Fault {
    let path_contains = ".wal".to_owned();
    Fault { op: OpKind::Sync, path_contains, after: 0, times, error: FaultError::Eio }
}

/// Retries a command for as long as it is refused because the store has not been reopened yet.
fn call_until_reopened(client: &mut Connection, words: &[&str]) -> String {
    let began = Instant::now();
    loop {
        let answer = client.call(words);
        if !answer.starts_with("-MISCONF nothing was written") {
            return answer;
        }
        assert!(began.elapsed() < Duration::from_secs(60), "{answer}");
        sleep(Duration::from_millis(5));
    }
}

const UNKNOWN: &str = "-ERR the outcome is unknown";

/// Every few writes an fsync of the WAL fails, which loses the unsynced data. Sometimes the first
/// attempts to reopen the store fail too. Acknowledged writes survive, even a power failure, and
/// each unacknowledged write is applied completely or not at all. Clients stay connected and keep
/// their keyspace and scan cursors.
#[test]
fn a_server_reopens_its_store_after_a_failed_sync() {
    let home = tempfile::tempdir().expect("a directory");
    // The server resolves symbolic links, which the simulated disk does not have.
    let dir = home.path().canonicalize().expect("a directory").join("sand");
    // The server uses the real directory to check whether the disk works.
    fs::create_dir(&dir).expect("a directory");
    let sim = SimVfs::new();
    let vfs = FaultVfs::over_sim(sim.clone());
    let server = LocalServer::start(vfs.clone(), &dir);
    let [mut client, mut watcher, mut named] = [(); 3].map(|()| Connection::to(server.port));

    // Only the second keyspace gets a key, so the store does not record the keyspaces in the order
    // in which they were selected.
    assert_eq!(client.call(&["KEYSPACE", "empty"]), "+OK\r\n");
    assert_eq!(named.call(&["KEYSPACE", "names"]), "+OK\r\n");
    assert_eq!(named.call(&["SET", "ada", "1"]), "+OK\r\n");
    assert_eq!(client.call(&["SELECT", "0"]), "+OK\r\n");

    for key in 0..30 {
        client.call(&["SET", &format!("key{key}"), "1"]);
    }
    let begun = watcher.call(&["SCAN", "0", "COUNT", "10"]);
    let cursor = begun.split("\r\n").nth(2).expect("a cursor").to_owned();

    let (mut last, mut unknown) = (0, 0);
    for round in 1..=60u64 {
        if round % 5 == 0 {
            assert_eq!(watcher.call(&["WATCH", "left"]), "+OK\r\n");
            vfs.add(wal_sync_fault(if round % 15 == 0 { Times::Always } else { Times::Once }));
        }
        if round % 15 == 0 {
            // The disk works again 100 ms after its first failure.
            let (vfs, before) = (vfs.clone(), vfs.injected());
            std::thread::spawn(move || {
                super::until("an fsync fails", || (vfs.injected() > before).then_some(()));
                sleep(Duration::from_millis(100));
                vfs.clear();
            });
        }

        let value = round.to_string();
        let answer = call_until_reopened(&mut client, &["MSET", "left", &value, "right", &value]);
        if answer.starts_with(UNKNOWN) {
            unknown += 1;
        } else {
            assert_eq!(answer, "+OK\r\n");
        }
        assert_eq!(answer.starts_with(UNKNOWN), round % 5 == 0, "{answer}");

        let before = client.call(&["MGET", "left", "right"]);
        assert!(before == pair(round) || before == pair(last), "{before:?} after {last}, {round}");
        if round % 5 == 0 {
            assert_eq!(call_until_reopened(&mut client, &["SET", "again", &value]), "+OK\r\n");
            // The transaction is aborted, because the watched key may have changed.
            assert_eq!(watcher.call(&["MULTI"]), "+OK\r\n");
            assert_eq!(watcher.call(&["SET", "left", "mine"]), "+QUEUED\r\n");
            assert_eq!(watcher.call(&["EXEC"]), "*-1\r\n");
        }

        let after = client.call(&["MGET", "left", "right"]);
        assert!(after == pair(round) || after == pair(last), "{after:?} after {last}, {round}");
        last = if after == pair(round) { round } else { last };
        assert!(round % 5 == 0 || last == round);
    }

    assert_eq!(unknown, 12);
    assert_eq!(named.call(&["GET", "ada"]), "$1\r\n1\r\n");
    assert!(watcher.call(&["SCAN", &cursor, "COUNT", "100"]).contains("key29"));
    assert!(client.call(&["METRICS"]).contains("\nbeachdb_store_reopened_total 12\n"));

    server.stop().expect("a clean end");
    let left = Options::new().vfs(Arc::new(sim.crash(&CrashPlan::LOSE_ALL)));
    let db = left.open(&dir).expect("a store");
    assert_eq!(db.get("left").expect("read").as_deref(), Some(last.to_string().as_bytes()));
    assert_eq!(db.get("again").expect("read").as_deref(), Some(&b"60"[..]));
}

fn pair(number: u64) -> String {
    let value = number.to_string();
    let value =
        if number == 0 { "$-1\r\n".to_owned() } else { format!("${}\r\n{value}\r\n", value.len()) };
    format!("*2\r\n{}", value.repeat(2))
}

/// Reopening finds a corrupt `CURRENT` file, so the server stops with a corruption error.
#[test]
fn a_server_stops_if_reopening_finds_corruption() {
    let home = tempfile::tempdir().expect("a directory");
    let dir = home.path().join("sand");
    let vfs = FaultVfs::new(Arc::new(OsVfs));
    let server = LocalServer::start(vfs.clone(), &dir);
    let mut client = Connection::to(server.port);
    assert_eq!(client.call(&["SET", "a", "1"]), "+OK\r\n");
    fs::write(dir.join("CURRENT"), "nonsense").expect("written");
    vfs.add(wal_sync_fault(Times::Once));
    assert!(client.call(&["SET", "a", "2"]).starts_with(UNKNOWN));
    assert_eq!(client.read_reply(), b"");
    let ended = server.thread.join().expect("no panic");
    assert!(matches!(ended, Err(Error::Corruption(_))), "{ended:?}");
}

/// An attached `strace` that makes every `fdatasync` of a process fail, until this value is
/// dropped.
struct FailingSyncs(Child);

impl FailingSyncs {
    fn of(process: &Child) -> Option<FailingSyncs> {
        let mut strace = Command::new("strace");
        strace.args(["-f", "-qq", "-e", "trace=fdatasync", "-e", "inject=fdatasync:error=EIO"]);
        strace.args(["-o", "/dev/null", "-p", &process.id().to_string()]);
        strace.stderr(Stdio::null()).spawn().ok().map(FailingSyncs)
    }
}

impl Drop for FailingSyncs {
    fn drop(&mut self) {
        // On SIGINT, `strace` detaches from the process.
        if let Ok(None) = self.0.try_wait() {
            self.0.signal(Signal::INT);
            let _ = self.0.wait();
        }
    }
}

/// While the disk fails, reads work and writes are refused. The server logs both facts.
#[test]
fn keys_can_be_read_while_the_disk_fails() {
    let home = tempfile::tempdir().expect("a directory");
    let (dir, log) = (home.path().join("sand"), home.path().join("log"));
    let mut command = Command::new("beach");
    command.arg("--db").arg(&dir).args(["serve", "--listen", "127.0.0.1:0", "--log", "text"]);
    command.stderr(File::create(&log).expect("a file"));
    let mut server = ServerProcess::run(command, false);
    let mut client = server.connect();
    assert_eq!(client.call(&["SET", "a", "1"]), "+OK\r\n");

    let Some(mut failing) = FailingSyncs::of(&server.process) else {
        return skip(Need::Strace);
    };
    let answer = loop {
        let answer = client.call(&["SET", "b", "1"]);
        if answer != "+OK\r\n" {
            break answer;
        }
        if failing.0.try_wait().expect("a status").is_some() {
            return skip(Need::Strace);
        }
    };
    assert!(answer.starts_with(UNKNOWN), "{answer}");

    for _ in 0..20 {
        assert_eq!(client.call(&["GET", "a"]), "$1\r\n1\r\n");
        let refused = client.call(&["SET", "a", "2"]);
        assert!(refused.starts_with("-MISCONF nothing was written: "), "{refused}");
        sleep(Duration::from_millis(50));
    }

    drop(failing);
    assert_eq!(call_until_reopened(&mut client, &["SET", "a", "3"]), "+OK\r\n");
    assert_eq!(client.call(&["GET", "a"]), "$1\r\n3\r\n");

    client.call(&["SHUTDOWN"]);
    assert_eq!(server.process.wait().expect("an end").code(), Some(0));
    let log = fs::read_to_string(log).expect("a log");
    for line in ["the outcome of a write is unknown", "keys can only be read", "open again"] {
        assert!(log.contains(line), "{line}: {log}");
    }
    assert_eq!(Db::open(&dir).and_then(|db| Ok(db.get("a")?.is_some())).ok(), Some(true));
}
