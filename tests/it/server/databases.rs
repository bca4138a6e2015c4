//! Numbered databases are keyspaces, and every interface shows the same keys in them.

use std::collections::BTreeSet;
use std::path::Path;

use beachdb::{Db, Keyspace};

use super::http::{HTTP, http_call};
use super::{ServerProcess, beach, served};

/// Makes the store that an earlier release left after `SET price old`, `SELECT 1`, `SET price new` and
/// `SWAPDB 0 1`.
pub(super) fn make_swapped_store(dir: &Path) {
    let others: Vec<String> = (2..16).map(|number| number.to_string()).collect();
    let table = format!("1\ndefault\n{}", others.join("\n"));
    let db = Db::open(dir).expect("a store");
    for (keyspace, key, value) in
        [("default", "price", "old"), ("1", "price", "new"), ("beach server", "databases", &table)]
    {
        db.open_keyspace(keyspace).and_then(|it| it.put(key, value)).expect("a put");
    }
}

#[test]
fn any_number_selects_the_keyspace_of_that_name() {
    let (home, server) = served(HTTP);
    let mut client = server.connect();
    for number in ["0", "15", "16", "20", "99999999999"] {
        assert_eq!(client.call(&["SELECT", number]), "+OK\r\n");
        assert_eq!(client.call(&["SET", "price", number]), "+OK\r\n");
        assert!(client.call(&["CLIENT", "INFO"]).contains(&format!(" db={number} ")));
    }
    assert_eq!(client.call(&["MOVE", "price", "21"]), ":1\r\n");
    assert!(client.call(&["SWAPDB", "0", "1"]).starts_with("-ERR unknown command"));

    assert_eq!(http_call(&server, "GET /v1/keys/price", "").body, "0");
    assert_eq!(http_call(&server, "GET /v1/keys/price?in=20", "").body, "20");
    let value = beach(&home.path().join("sand"), &["--in", "21", "get", "price"]).out;
    assert_eq!(value, "99999999999\n");
    assert!(client.call(&["INFO", "keyspace"]).contains("db20:keys=1,"));
}

#[test]
fn a_store_that_was_swapped_and_its_backup_keep_their_databases() {
    let home = tempfile::tempdir().expect("a directory");
    let [shop, backups, restored] = ["shop", "backups", "new"].map(|it| home.path().join(it));
    make_swapped_store(&shop);
    let backups = backups.to_str().expect("a name");
    assert_eq!(beach(&shop, &["backup", backups]).code, 0);
    assert_eq!(beach(&restored, &["restore", backups]).code, 0);

    for dir in [shop, restored] {
        let server = ServerProcess::start(&dir, &[]);
        let mut client = server.connect();
        assert_eq!(client.call(&["GET", "price"]), "$3\r\nnew\r\n");
        assert_eq!(beach(&dir, &["get", "price"]).out, "old\n");
        assert_eq!(client.call(&["FLUSHALL"]), "+OK\r\n");
        assert_eq!(beach(&dir, &["put", "price", "next"]).code, 0);

        drop(server);
        let server = ServerProcess::start(&dir, &[]);
        let mut client = server.connect();
        client.call(&["SELECT", "1"]);
        assert_eq!(client.call(&["GET", "price"]), "$4\r\nnext\r\n");
    }
}

#[test]
fn only_a_keyspace_without_a_name_has_a_number_and_flushall_empties_every_keyspace() {
    let home = tempfile::tempdir().expect("a directory");
    let dir = home.path().join("shop");
    let db = Db::open(&dir).expect("a store");
    db.open_keyspace("payroll").and_then(|it| it.put("ada", "9000")).expect("a put");
    db.put("#5".parse::<Keyspace>().expect("a number").key("ada"), "lost").expect("a put");
    drop(db);

    let server = ServerProcess::start(&dir, HTTP);
    let mut client = server.connect();
    assert!(client.call(&["KEYSPACE", "#2"]).contains("has lost its name"));
    assert_eq!(http_call(&server, "GET /v1/keys/ada?in=%232", "").status, 400);
    assert_eq!(http_call(&server, "PUT /v1/keys/ada?in=%FF", "1").status, 400);
    assert_eq!(beach(&dir, &["--in", "#2", "get", "ada"]).code, 2);
    assert_eq!(http_call(&server, "GET /v1/keys/ada?in=%235", "").body, "lost");

    for command in [&["SET", "a", "1"][..], &["SELECT", "20"], &["SET", "a", "1"], &["FLUSHALL"]] {
        assert_eq!(client.call(command), "+OK\r\n");
    }
    assert_eq!(beach(&dir, &["keyspaces"]).out, "");
}

/// Each of the 40 keys is missed with a probability below 10⁻²⁰.
#[test]
fn randomkey_returns_every_key() {
    let (_home, server) = served(&[]);
    let mut client = server.connect();
    let mut keys: Vec<String> = (0..36).map(|number| format!("user:{number}")).collect();
    keys.extend(["", "\0", "config", "user:"].map(str::to_owned));
    for key in &keys {
        client.call(&["SET", key, "1"]);
    }

    let found: BTreeSet<_> = (0..2000).map(|_| client.call(&["RANDOMKEY"])).collect();
    assert_eq!(found, keys.iter().map(|key| format!("${}\r\n{key}\r\n", key.len())).collect());
}

#[test]
fn dbsize_is_exact_in_a_transaction_and_in_a_script() {
    let (_home, server) = served(&["--durability", "none"]);
    let mut client = server.connect();
    let fill = "for i = tonumber(ARGV[1]), 12000 do redis.call('SET', 100000 + i, i) end";
    for first in ["1", "10001", "10001"] {
        client.call(&["EVAL", fill, "0", first]);
    }

    assert_eq!(client.call(&["EVAL", "return redis.call('DBSIZE')", "0"]), ":12000\r\n");
    client.call(&["MULTI"]);
    client.call(&["DBSIZE"]);
    assert_eq!(client.call(&["EXEC"]), "*1\r\n:12000\r\n");
}

#[test]
fn the_next_url_continues_after_every_key() {
    let (_home, server) = served(HTTP);
    let mut client = server.connect();
    let long = "\u{1}".repeat(65_000);
    let keys = ["", &format!("{long}1"), &format!("{long}2"), "a", "z"];
    for key in keys {
        client.call(&["SET", key, "1"]);
    }

    let follow = |first: &str| {
        let mut found = Vec::new();
        let mut next = Some(first.to_owned());
        while let Some(url) = next.take().filter(|_| found.len() < 10) {
            for line in http_call(&server, &format!("GET {url}"), "").body.lines() {
                let line: serde_json::Value = serde_json::from_str(line).expect("JSON");
                found.extend(line["key"].as_str().map(str::to_owned));
                next = line["next"].as_str().map(str::to_owned);
            }
        }
        found
    };
    assert!(follow("/v1/keys?limit=1") == keys);
    assert!(follow("/v1/keys?limit=1&to=c&reverse").iter().rev().eq(&keys[..4]));
    assert_eq!(http_call(&server, "GET /v1/keys?cursor=1", "").status, 410);
}
