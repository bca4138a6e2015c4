//! A server on a disk whose fsyncs do not return.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use beachdb::Options;
use beachdb::server::{Server, ServerOptions};
use beachdb::vfs::fault::{FaultVfs, OpKind};
use beachdb::vfs::os::OsVfs;

use super::{Connection, request, until};
use crate::stores::movable_clock::MovableClock;

#[derive(Default)]
struct Stall {
    is_on: AtomicBool,
    has_struck: AtomicBool,
}

/// The first write waits behind the fsync of each second. The others are short requests that make the
/// WAL grow, which takes an fsync of the WAL and then one of the manifest.
#[test]
fn reads_and_metrics_are_answered_while_an_fsync_hangs() -> beachdb::Result<()> {
    for (file, offset) in [(".wal", "0"), (".wal", "900000"), ("MANIFEST", "900000")] {
        let stall = Arc::new(Stall::default());
        let seen = Arc::clone(&stall);
        let disk = FaultVfs::watched(Arc::new(OsVfs), move |call, path, _| {
            let is_selected = call == OpKind::Sync && path.to_string_lossy().contains(file);
            while is_selected && seen.is_on.load(Ordering::SeqCst) {
                seen.has_struck.store(true, Ordering::SeqCst);
                std::thread::sleep(Duration::from_millis(5));
            }
            Ok(())
        });

        let home = tempfile::tempdir().expect("a directory");
        let db = Options::new().vfs(Arc::new(disk)).log_size(64 << 10).open(&home)?;
        db.put("quiet", "1")?;
        let options = ServerOptions {
            appendfsync: "everysec",
            ..ServerOptions::new(([127, 0, 0, 1], 0).into())
        };
        let server = Server::bind(db, home.path(), &options)?;
        let port = server.address().port();
        let control = server.control();
        let running = std::thread::spawn(move || server.run());

        stall.is_on.store(true, Ordering::SeqCst);
        let mut writer = Connection::to(port);
        writer.send(&request(&["SETRANGE", "busy", offset, "x"]));
        until("an fsync hangs", || stall.has_struck.load(Ordering::SeqCst).then_some(()));
        writer.send(&request(&["SET", "busy", "again"]));

        let mut reader = Connection::to(port);
        assert_eq!(reader.call(&["PING"]), "+PONG\r\n", "{file} {offset}");
        assert_eq!(reader.call(&["GET", "quiet"]), "$1\r\n1\r\n", "{file} {offset}");
        assert!(reader.call(&["METRICS"]).contains("beachdb_"), "{file} {offset}");

        stall.is_on.store(false, Ordering::SeqCst);
        assert!(writer.read_reply().starts_with(b":"));
        assert_eq!(writer.read_reply(), b"+OK\r\n");
        control.stop();
        running.join().expect("the server's thread")?;
    }
    Ok(())
}

/// The renewal runs before the key's expiry time, and its fsync returns only after that time.
#[test]
fn no_read_misses_a_key_that_a_running_commit_renews() -> beachdb::Result<()> {
    let stall = Arc::new(Stall::default());
    let seen = Arc::clone(&stall);
    let disk = FaultVfs::watched(Arc::new(OsVfs), move |call, _, _| {
        while call == OpKind::Sync && seen.is_on.load(Ordering::SeqCst) {
            seen.has_struck.store(true, Ordering::SeqCst);
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    });
    let clock = Arc::new(MovableClock::default());

    let home = tempfile::tempdir().expect("a directory");
    let db = Options::new().vfs(Arc::new(disk)).runtime(clock.clone()).open(&home)?;
    let server = Server::bind(db, home.path(), &ServerOptions::new(([127, 0, 0, 1], 0).into()))?;
    let port = server.address().port();
    let control = server.control();
    let running = std::thread::spawn(move || server.run());

    let mut writer = Connection::to(port);
    assert_eq!(writer.call(&["SET", "lease", "ada", "EX", "3600"]), "+OK\r\n");
    assert_eq!(writer.call(&["SET", "quiet", "1"]), "+OK\r\n");
    stall.is_on.store(true, Ordering::SeqCst);
    // The large value moves the commit off the thread that answers the readers.
    let large = "x".repeat(1 << 20);
    writer.send(&request(&[
        "EVAL",
        "redis.call('persist', KEYS[1]) return 1",
        "1",
        "lease",
        &large,
    ]));
    until("an fsync hangs", || stall.has_struck.load(Ordering::SeqCst).then_some(()));
    clock.set_ahead_ms(7_200_000);

    let reads: [(&[&str], &str); 3] = [
        (&["GET", "lease"], "$3\r\nada\r\n"),
        (&["EXISTS", "lease", "quiet"], ":2\r\n"),
        (&["DBSIZE"], ":2\r\n"),
    ];
    let mut readers = Vec::new();
    for (words, _) in reads {
        readers.push_mut(Connection::to(port)).send(&request(words));
    }
    // This answer comes after the first attempt of each earlier read, and does not wait itself.
    assert_eq!(Connection::to(port).call(&["GET", "quiet"]), "$1\r\n1\r\n");

    stall.is_on.store(false, Ordering::SeqCst);
    assert_eq!(writer.read_reply(), b":1\r\n");
    for (reader, (words, expected)) in readers.iter_mut().zip(reads) {
        assert_eq!(String::from_utf8_lossy(&reader.read_reply()), expected, "{words:?}");
    }
    control.stop();
    running.join().expect("the server's thread")
}
