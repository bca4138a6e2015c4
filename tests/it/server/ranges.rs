//! Range requests: selecting keys by prefix or pattern, at a cost proportional to the result. Also
//! flushes, compactions and syncs on request.

use std::path::Path;

use beachdb::{Durability, Options, Strategy, WriteBatch};

use super::http::{HTTP, http_call};
use super::{Connection, ServerProcess, served};
use crate::server::beach;

#[test]
fn ranges_can_be_selected_by_prefix_and_counted() {
    let (home, server) = served(HTTP);
    let mut client = server.connect();
    let keys = (0..1500).map(|number| format!("on:{number:04}")).collect::<Vec<_>>();
    let pairs = keys.iter().map(|key| &**key).chain(["on", "on;"]).flat_map(|key| [key, "v"]);
    client.call(&["MSET"].into_iter().chain(pairs).collect::<Vec<_>>());

    for (words, wanted) in [
        ("RANGE   PREFIX on: COUNT", ":1500\r\n"),
        ("RANGE on:1490 z COUNT PREFIX on:", ":10\r\n"),
        ("RANGE a on:0003 PREFIX on: COUNT", ":3\r\n"),
        ("RANGE x  PREFIX on: COUNT", ":0\r\n"),
        ("RANGE   COUNT LIMIT 7", ":7\r\n"),
        ("RANGE   PREFIX on: REV LIMIT 1 KEYSONLY", "*1\r\n$7\r\non:1499\r\n"),
        ("RANGE   PREFIX", "-ERR syntax error\r\n"),
        ("DELRANGE a z PREFIXES on:", "-ERR syntax error\r\n"),
        (
            "DELRANGE   PREFIX ",
            "-ERR the range has neither a start nor an end; use FLUSHDB to delete all keys\r\n",
        ),
        ("DELRANGE x  PREFIX on:", "+OK\r\n"),
        ("DELRANGE   PREFIX on:00", "+OK\r\n"),
    ] {
        assert_eq!(client.call(&words.split(' ').collect::<Vec<_>>()), wanted, "{words}");
    }

    let counted = http_call(&server, "GET /v1/keys?prefix=on:&count", "").body;
    assert_eq!(counted, "{\"t\":\"summary\",\"records\":1400,\"complete\":true}\n");
    assert_eq!(
        beach(&home.path().join("sand"), &["scan", "--prefix", "on:", "--count"]).out,
        "1400\n"
    );
}

/// Writes these keys into a new SSTable.
fn add_table(dir: &Path, keys: impl Iterator<Item = String>) {
    let options = Options::new().strategy(Strategy::Fifo { size_max: u64::MAX });
    let (db, mut batch) = (options.open(dir).expect("a store"), WriteBatch::new());
    for key in keys {
        batch.put(key, [7; 100]);
    }
    db.write(batch, Durability::Buffered).and_then(|_| db.flush()).expect("written");
}

/// Returns the number of SSTable blocks that the server has read so far.
fn blocks(client: &mut Connection) -> u64 {
    let figures = client.call(&["METRICS"]);
    let lines = figures.lines().filter(|line| line.starts_with("beachdb_block_reads_total"));
    lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum()
}

/// A pattern with a literal prefix finds three keys among hundreds of blocks, and reads only a few
/// blocks.
#[test]
fn a_pattern_seeks_to_its_literal_prefix() {
    let home = tempfile::tempdir().expect("a directory");
    let dir = home.path().join("sand");
    add_table(&dir, (0..30_000).map(|n| format!("room:{}:{}", n / 3, n % 3)));
    let server = ServerProcess::start(&dir, &[]);
    let mut client = server.connect();
    let before = blocks(&mut client);
    let members = "*3\r\n$8\r\nroom:7:0\r\n$8\r\nroom:7:1\r\n$8\r\nroom:7:2\r\n";
    assert_eq!(client.call(&["KEYS", "room:7:*"]), members);
    assert_eq!(
        client.call(&["SCAN", "0", "MATCH", "room:7:?"]),
        format!("*2\r\n$1\r\n0\r\n{members}")
    );
    assert_eq!(client.call(&["KEYS", "\\room\\:7:*"]), members);
    let few = blocks(&mut client) - before;
    assert_eq!(client.call(&["KEYS", "*m:7:*"]), members);
    assert!(few < 20 && blocks(&mut client) - before > 200, "{few}");
}

/// `flush` and `compact` print the same report as without a server, and the server's clients stay
/// connected.
#[test]
fn a_running_server_flushes_and_compacts() {
    let (home, server) = served(&[]);
    let (there, here) = (home.path().join("sand"), home.path().join("own"));
    let mut client = server.connect();

    for words in [
        "put a 1",
        "put b 1",
        "--in side put a 1",
        "flush --json",
        "put a 2",
        "--in side del a",
        "--in side compact",
        "compact --from z --to a",
        "del b",
        "compact --from b",
        "compact",
        "compact --erase-history",
    ] {
        let words: Vec<_> = words.split(' ').collect();
        let [there, here] = [&there, &here].map(|dir| beach(dir, &words));
        // Ignore sizes, which depend on the timestamps in the SSTables.
        let steady = |out: &str| out.lines().filter(|it| !it.contains(" B")).collect::<String>();
        assert_eq!(
            (there.code, steady(&there.out)),
            (0, steady(&here.out)),
            "{words:?}: {}",
            there.err
        );
    }

    let report = beach(&there, &["compact", "--json"]).out;
    crate::cli::schema::assert_valid("compact", &report);
    assert!(report.contains("\"tables\":1,") && report.contains("\"entries\":2,"), "{report}");
    assert_eq!(client.call(&["RANGE", "", ""]), "*2\r\n$1\r\na\r\n$1\r\n2\r\n");
}

/// A client forces an fsync with `WAITAOF`, on a server that never syncs by itself.
#[test]
fn a_write_is_synced_on_demand() {
    let (_home, server) = served(&["--durability", "none"]);
    let mut client = server.connect();
    let syncs = |client: &mut Connection| {
        let figures = client.call(&["METRICS"]);
        let line = figures.lines().find(|line| line.contains("sync") && line.contains("_count "));
        line.and_then(|it| it.rsplit(' ').next()?.parse::<u64>().ok()).expect("a figure")
    };
    client.call(&["SET", "a", "1"]);
    let before = syncs(&mut client);
    client.call(&["SET", "offset", "1"]);
    assert_eq!(syncs(&mut client), before);
    assert_eq!(client.call(&["WAITAOF", "1", "0", "0"]), "*2\r\n:1\r\n:0\r\n");
    assert_eq!(syncs(&mut client), before + 1);
}
