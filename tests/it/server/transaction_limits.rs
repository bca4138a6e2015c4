//! A transaction that meets a limit of the server writes nothing, however it is sent.

use std::path::Path;

use serde_json::json;

use super::http::http_call;
use super::memory_limit::start_with_limit;
use super::{ServerProcess, free_port, served, until};
use crate::support::process::Command;

const MIB: usize = 1 << 20;

/// A command that meets a limit. Each transaction deletes `old` and sets `new` before it.
struct Case {
    /// A part of the error.
    error: &'static str,
    /// The words of the command. A script can run it too, unless it is a script itself.
    words: Vec<String>,
    repeats: usize,
    /// The status of an HTTP batch. A batch can express only a `SET`.
    status: u16,
}

fn case(error: &'static str, words: &[&str]) -> Case {
    let words = words.iter().map(|word| (*word).to_owned()).collect();
    Case { error, words, repeats: 1, status: 400 }
}

/// The values stay below 1 MiB, because a larger request that does not fit ends its connection.
fn megabytes(error: &'static str, count: usize) -> Case {
    Case { repeats: count, ..case(error, &["SET", "k", &"x".repeat(1_000_000)]) }
}

fn size_limits(is_cluster: bool) -> Vec<Case> {
    let hoard = "local all = {} for n = 1, 99 do all[n] = redis.call('get', 'large') .. n end";
    let mut cases = vec![
        case("key is", &["SET", &"k".repeat(65_530), "v"]),
        case("maximum allowed size", &["SETRANGE", "k", "300000000", "x"]),
        case("bit offset", &["SETBIT", "k", "3000000000", "1"]),
        case("bit offset", &["BITFIELD", "k", "SET", "u8", "#300000000", "1"]),
        case("larger than 256 MiB", &[&["MGET"][..], &["large"; 260]].concat()),
        case("memory for LCS", &["LCS", "large", "large"]),
        case("limit of 4 MiB", &["EVAL", &" ".repeat(5 * MIB), "0"]),
        case("64 MiB of memory", &["EVAL", hoard, "0"]),
        Case { repeats: 330, ..case("write size limit", &["COPY", "large", "k", "REPLACE"]) },
    ];
    if is_cluster {
        cases.push(Case { status: 413, ..megabytes("write size limit", 23) });
    }
    cases
}

/// The writes of the cluster would fit, but not with their copies for the followers.
fn memory_limits(is_cluster: bool) -> Vec<Case> {
    let writes = megabytes("OOM", if is_cluster { 15 } else { 31 });
    vec![Case { status: 503, ..writes }, case("OOM", &["SETRANGE", "k", "200000000", "x"])]
}

fn check(case: &Case, server: &ServerProcess, dir: &Path) {
    let words: Vec<&str> = case.words.iter().map(String::as_str).collect();
    let assert_refused = |route: &str, reply: &str| {
        let shown: String = reply.replace("+QUEUED\r\n", "").chars().take(300).collect();
        assert!(reply.contains(case.error), "{} in {route}: {shown}", case.error);
        let found = server.connect().call(&["MGET", "old", "new"]);
        assert_eq!(found, "*2\r\n$1\r\n1\r\n$-1\r\n", "{} in {route}", case.error);
    };

    let mut client = server.connect();
    let mut commands = vec![&["MULTI"][..], &["DEL", "old"], &["SET", "new", "1"]];
    commands.extend(vec![&words[..]; case.repeats]);
    commands.push(&["EXEC"]);
    let replies: String = commands.iter().map(|command| client.call(command)).collect();
    assert_refused("MULTI", &replies);

    if words[0] != "EVAL" {
        // A script needs no queue, so more of its writes fit into the memory.
        let script = format!(
            "redis.call('del', 'old') redis.call('set', 'new', 1)
            for n = 1, {} do redis.pcall(unpack(ARGV)) end",
            2 * case.repeats
        );
        assert_refused("a script", &client.call(&[&["EVAL", &script, "0"], &words[..]].concat()));
    }

    let ["SET", key, value] = words[..] else { return };
    let put =
        |key: &str, value: &str| format!("{}\n", json!({"op": "put", "key": key, "value": value}));
    let delete = format!("{}\n", json!({"op": "del", "key": "old"}));
    let batch = delete + &put("new", "1") + &put(key, value).repeat(case.repeats);
    let response = http_call(server, "POST /v1/batch", &batch);
    assert_eq!(response.status, case.status, "{}", response.body);
    assert_refused("an HTTP batch", &response.body);

    let commit = "{\"op\":\"commit\"}\n";
    let input = put("earlier", "1") + commit + &batch + commit;
    let mut apply = Command::new("beach");
    apply.arg("--db").arg(dir).args(["apply"]).write_stdin(input);
    assert_refused("apply", &String::from_utf8_lossy(&apply.output().expect("it runs").stderr));
    // The large batches of the other clients must not have evicted this idle one.
    assert_eq!(client.call(&["DEL", "earlier"]), ":1\r\n");
}

/// Starts a single server or three members, with the stores `1`, `2` and `3`. The first one leads.
fn start(home: &Path, is_cluster: bool, limit_mib: Option<usize>) -> Vec<ServerProcess> {
    if !is_cluster {
        return vec![start_with_limit(&home.join("1"), limit_mib, "")];
    }

    let peers = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    super::init_cluster(&home.join("1"));
    let mut servers = Vec::new();
    for (number, peer) in (1..).zip(&peers) {
        let how = format!("--join {}", peers[0]);
        let options = format!("--node {number} --peer-listen {peer} --election-timeout 5s {how}");
        servers.push(start_with_limit(&home.join(number.to_string()), limit_mib, &options));
    }
    servers
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_transaction_that_meets_a_limit_writes_nothing() {
    for is_cluster in [false, true] {
        for (limit_mib, cases) in
            [(None, size_limits(is_cluster)), (Some(160), memory_limits(is_cluster))]
        {
            let home = tempfile::tempdir().expect("a directory");
            let servers = start(home.path(), is_cluster, limit_mib);
            let large = "x".repeat(MIB);
            until("the first write", || {
                let reply = servers[0].connect().try_call(&["MSET", "old", "1", "large", &large]);
                (reply == "+OK\r\n").then_some(())
            });
            servers[0].connect().call(&["CONFIG", "SET", "lua-time-limit", "60000"]);

            for case in &cases {
                check(case, &servers[0], &home.path().join("1"));
            }
        }
    }
}

#[test]
fn only_a_limit_rolls_back_the_other_commands_of_a_transaction() {
    let (_home, server) = served(&[]);
    let mut client = server.connect();
    client.call(&["CONFIG", "SET", "lua-time-limit", "500"]);

    for (words, kept) in [
        (&["INCR", "text"][..], ":1\r\n"),
        (&["EVAL", "return redis.error_reply('OOM of my own')", "0"], ":1\r\n"),
        (&["SETBIT", "k", "4294967296", "1"], ":1\r\n"),
        (&["SETBIT", "k", "4294967295", "1"], ":0\r\n"),
        (&["SETRANGE", "k", "300000000", "x"], ":0\r\n"),
        (&["EVAL", "while true do end", "0"], ":0\r\n"),
    ] {
        client.call(&["MULTI"]);
        client.call(&["SET", "text", "tide"]);
        client.call(words);
        let reply = client.call(&["EXEC"]);
        assert_eq!(client.call(&["DEL", "text"]), kept, "{words:?}: {reply}");
    }
}

#[test]
fn a_read_of_bits_beyond_the_size_limit_returns_zero() {
    let (_home, server) = served(&[]);
    let mut client = server.connect();
    client.call(&["SETBIT", "k", "7", "1"]);

    for offset in ["3000000000", "4294967295"] {
        assert_eq!(client.call(&["GETBIT", "k", offset]), ":0\r\n");
        for command in ["BITFIELD", "BITFIELD_RO"] {
            assert_eq!(client.call(&[command, "k", "GET", "i64", offset]), "*1\r\n:0\r\n");
        }
        assert!(
            client.call(&["BITFIELD", "k", "INCRBY", "u8", offset, "1"]).contains("bit offset")
        );
    }
    assert!(client.call(&["GETBIT", "k", "4294967296"]).contains("bit offset"));
}
