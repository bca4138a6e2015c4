//! Large values: clients take turns, no request is rejected, and the server stays within its memory
//! limit.

use std::path::Path;

use beachdb::runtime::random::SplitMix64;
use beachdb::{Db, Options, Strategy};

use super::{Connection, ServerProcess, request, served};

const MIB: usize = 1 << 20;
const MEMORY: &[&str] = &["--memory", "64M", "--durability", "none"];

/// Returns incompressible bytes.
fn noise(size: usize) -> Vec<u8> {
    let mut random = SplitMix64::new(1);
    (0..size / 8).flat_map(|_| random.next_u64().to_le_bytes()).collect()
}

fn is_reply(reply: &[u8], value: &[u8]) -> bool {
    reply.strip_suffix(b"\r\n").is_some_and(|reply| reply.ends_with(value))
}

/// Returns the server's peak resident memory in MiB, excluding file-backed pages such as its
/// executable. On other systems than Linux, records a skip and returns 0.
fn peak_mib(server: &ServerProcess) -> usize {
    if !crate::support::skips::is_linux() {
        return 0;
    }
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.process.id()))
        .expect("its state");
    let kib = |name| {
        let figure = status.lines().find_map(|line| line.strip_prefix(name)).expect("a figure");
        figure.trim().trim_end_matches(" kB").parse::<usize>().expect("a number")
    };
    (kib("VmHWM:") - kib("RssFile:")) / 1024
}

fn run_clients_in_parallel(
    server: &ServerProcess,
    clients: usize,
    work: impl Fn(&str, Connection) + Sync,
) {
    std::thread::scope(|scope| {
        for number in 0..clients {
            let (client, work) = (server.connect(), &work);
            scope.spawn(move || work(&number.to_string(), client));
        }
    });
}

/// Starts a server on a store in which the key `large` has this value and is only in an SSTable.
fn served_from_disk(store: &Path, value: &[u8]) -> beachdb::Result<ServerProcess> {
    let db = Db::open(store)?;
    db.put("large", value)?;
    db.compact_all()?;
    db.close()?;
    Ok(ServerProcess::start(store, MEMORY))
}

/// The limit holds for `GET` and `MGET`, and also for a value that is small on disk because it
/// compresses well.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn readers_of_large_values_wait_for_memory() -> beachdb::Result<()> {
    for value in [noise(30 * MIB), vec![7; 30 * MIB]] {
        let home = tempfile::tempdir().expect("a directory");
        let server = served_from_disk(home.path(), &value)?;
        run_clients_in_parallel(&server, 12, |name, mut client| {
            client.send(&request(&[if name < "4" { "GET" } else { "MGET" }, "large"]));
            assert_eq!(server.connect().call(&["GET", "small"]), "$-1\r\n");
            assert!(is_reply(&client.read_reply(), &value));
        });
        assert!(peak_mib(&server) < 128, "{} MiB", peak_mib(&server));
    }
    Ok(())
}

/// An HTTP page of pairs that contains a large value is subject to the same memory limit as a read
/// of that value.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn unread_http_pages_wait_for_memory() {
    let (_home, server) = served(&[MEMORY, &["--http", "127.0.0.1:0"]].concat());
    assert_eq!(server.connect().call(&["SET", "large", &"x".repeat(8 * MIB)]), "+OK\r\n");
    let begin = |_| {
        let mut client = Connection::to(server.http.expect("HTTP"));
        client.send(b"GET /v1/keys HTTP/1.1\r\nHost: localhost\r\n\r\n");
        client
    };
    let _stuck: Vec<Connection> = (0..40).map(begin).collect();
    std::thread::sleep(std::time::Duration::from_secs(2));
    assert!(peak_mib(&server) < 192, "{} MiB", peak_mib(&server));
}

/// A write command first fetches the values that it needs to examine.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_write_releases_the_memory_of_the_values_it_read() -> beachdb::Result<()> {
    let (home, value) = (tempfile::tempdir().expect("a directory"), vec![7; 40 * MIB]);
    let server = served_from_disk(home.path(), &value)?;
    let (mut writer, mut reader) = (server.connect(), server.connect());
    assert_eq!(writer.call(&["SETNX", "large", "1"]), ":0\r\n");
    assert_eq!(reader.call(&["EXISTS", "large"]), ":1\r\n");
    reader.send(&request(&["GET", "large"]));
    assert!(is_reply(&reader.read_reply(), &value));
    Ok(())
}

/// The values pass through the WAL, memtables, flushes and compactions, and are read back.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn writers_of_large_values_wait_for_memory() {
    let ((_home, server), value) = (served(MEMORY), noise(8 * MIB));
    run_clients_in_parallel(&server, 16, |name, mut client| {
        for round in 0..2 {
            let key = format!("{name}:{round}");
            client.send(&request(&[b"SET", key.as_bytes(), &value, b"EX", b"1000"]));
            client.send(&request(&["GET", &key]));
            assert_eq!(client.read_reply(), b"+OK\r\n");
            assert!(is_reply(&client.read_reply(), &value));
        }
    });
    assert_eq!(server.connect().call(&["DBSIZE"]), ":32\r\n");
    assert!(peak_mib(&server) < 128, "{} MiB", peak_mib(&server));
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_stalled_large_request_is_dropped_when_another_needs_its_memory() {
    let (_home, server) = served(MEMORY);
    let whole = request(&[&b"SET"[..], b"k", &vec![7; 40 * MIB]]);
    let (mut stuck, mut next) = (server.connect(), server.connect());
    stuck.send(&whole[..30 * MIB]);
    assert_eq!(next.call(&["SET", "smaller", &"x".repeat(2 * MIB)]), "+OK\r\n");
    assert!(next.call(&["INFO", "clients"]).contains("connected_clients:2"));
    next.send(&whole);
    assert_eq!((next.read_reply(), stuck.read_reply()), (b"+OK\r\n".to_vec(), Vec::new()));
}

/// Twelve overlapping SSTables each begin with a 16 MiB value. They are scanned in both directions
/// and then compacted.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn scans_and_compactions_hold_one_huge_value_at_a_time() -> beachdb::Result<()> {
    let home = tempfile::tempdir().expect("a directory");
    let value = |key: u8| vec![key; 16 * MIB];
    let db = Options::new().strategy(Strategy::Fifo { size_max: 1 << 40 }).open(home.path())?;
    for key in 0..12 {
        db.put([key], value(key))?;
        db.put("last", [key])?;
        db.flush()?;
    }
    let is_right = |pair: &(Vec<u8>, beachdb::Value)| *pair.1 == *value(pair.0[0]);
    assert_eq!(db.iter().flatten().filter(is_right).count(), 12);
    assert_eq!(db.iter().rev().flatten().filter(is_right).count(), 12);
    db.close()?;
    let server = ServerProcess::start(home.path(), MEMORY);
    assert_eq!(server.connect().call(&["DBSIZE"]), ":13\r\n");
    let db = super::until("they are merged", || {
        Db::open_read_only(home.path()).ok().filter(|db| db.stats().lifetime.compactions > 0)
    });
    assert_eq!(db.iter().flatten().filter(is_right).count(), 12);
    assert!(peak_mib(&server) < 128, "{} MiB", peak_mib(&server));
    Ok(())
}

/// The third value is only announced. The server has 3 GB of address space and the default `--memory`.
#[cfg(target_os = "linux")]
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn an_oversized_request_is_refused_early_and_the_largest_value_is_accepted() {
    let home = tempfile::tempdir().expect("a directory");
    let mut command = super::Command::new("sh");
    command.args(["-c", "ulimit -v 3000000; exec \"$@\"", "sh", env!("CARGO_BIN_EXE_beach"), "-q"]);
    command.args(["--db", "sand", "serve", "--listen", "127.0.0.1:0"]).current_dir(&home);
    // Otherwise glibc reserves address space for each processor.
    command.env("MALLOC_ARENA_MAX", "4");
    let server = ServerProcess::run(command, false);

    let value = vec![0; 255 * MIB];
    let announcement = format!("\r\n$1\r\nk\r\n${}\r\n", value.len());
    let mut client = server.connect();
    client.send(b"*31\r\n$4\r\nMSET");
    for _ in 0..2 {
        client.send(announcement.as_bytes());
        client.send(&value);
    }
    client.send(announcement.as_bytes());
    assert_eq!(client.read_reply(), b"-ERR Protocol error: the request is larger than 512 MiB\r\n");

    let mut client = server.connect();
    client.send(&request(&[b"SET", &b"k"[..], &value]));
    assert_eq!(client.read_reply(), b"+OK\r\n");
}
