//! Tests requests that hit uncached data half-way, on a disk without a page cache.

use std::sync::atomic::Ordering;

use super::*;
use crate::runtime::random::SplitMix64;
use crate::server::execution::dispatch::{COLD_TRIES_MAX, process_requests};
use crate::server::store::dataset::Dataset;
use crate::support::by_tier;
use crate::{Durability, WriteBatch};

const KEYS: u64 = 600;

/// A server that has just started, and its only client.
struct TestServer {
    state: Arc<ServerState>,
    client: Option<Box<Client>>,
    /// Whether the server blocks on the disk inside its transactions, instead of rolling back on a
    /// cache miss.
    may_block: bool,
}

impl TestServer {
    fn start(vfs: &SimVfs, may_block: bool) -> TestServer {
        let options = Options::new().vfs(Arc::new(vfs.clone()));
        let db = options.runtime(Arc::new(InlineRuntime::new(1))).open(DIR).unwrap();

        let client = Some(Box::new(Client::new(ClientInfo::default())));
        TestServer { state: Arc::new(server_of(db)), client, may_block }
    }

    /// Runs one request as the event loop and its worker threads would.
    fn call(&mut self, words: &[&str]) -> String {
        let state = &self.state;
        let mut client = self.client.take().unwrap();
        let bytes = request(words);
        client.input.space()[..bytes.len()].copy_from_slice(&bytes);
        client.input.filled(bytes.len());

        let mut reason = BlockReason::Yield;
        while client.input.size() > 0 {
            reason = match reason {
                BlockReason::Disk | BlockReason::Slow => {
                    process_blocking(&mut client, state, reason)
                }
                BlockReason::Transaction => {
                    if self.may_block {
                        client.cold_tries = COLD_TRIES_MAX;
                        client.needs_background_commit = true;
                    }
                    let inline_room = (!client.needs_background_commit).then_some(usize::MAX);
                    let read = state.db.stats().reads.blocks_read;
                    let group =
                        Arc::new(Mutex::new(vec![GroupMember { index: 0, client, reason }]));
                    let run = state.db.transact(run_group(state, &group, inline_room)).unwrap();
                    state.settle_databases(&run.databases);
                    let waited = state.db.stats().reads.blocks_read > read;
                    assert!(self.may_block || !waited, "others have waited for the disk");

                    let member = group.lock().pop().unwrap();
                    client = member.client;
                    client.confirm();
                    member.reason
                }
                _ => process_requests(&mut client, &mut Dataset::read_only(state, false)),
            };
        }
        String::from_utf8(std::mem::take(&mut self.client.insert(client).output)).unwrap()
    }

    fn counters(&self) -> [u64; 3] {
        let stats = &self.state.stats;
        let all = [&stats.hits, &stats.misses, &stats.errors];
        all.map(|counter| counter.load(Ordering::Relaxed))
    }
}

/// Returns a disk with keys in SSTables. Each value is the name of another key.
fn filled() -> SimVfs {
    let vfs = SimVfs::new();
    let mut batch = WriteBatch::new();
    for number in 0..KEYS {
        batch.put(format!("k{number}"), format!("k{:<400}", (number * 7 + 1) % KEYS));
    }
    let db = Arc::clone(&TestServer::start(&vfs, true).state.db);
    db.write(batch, Durability::Sync).unwrap();
    db.flush().unwrap();
    vfs
}

/// A script that writes, ignores errors, and follows a chain of keys that the request does not
/// name.
const WALK: &str = "local key, seen = KEYS[1], {redis.call('incr', 'walks')}
    for step = 1, 3 do
        local ok, value = pcall(redis.call, 'getset', key, 'k' .. step)
        key = ok and value and value:match('k%d+') or 'k0'
        seen[step + 1] = key
    end
    return seen";

fn random_command(random: &mut SplitMix64) -> Vec<String> {
    let [a, b, c] = [(); 3].map(|()| format!("k{}", random.below(KEYS)));
    let database = random.below(16).to_string();
    let words: &[&str] = match random.below(14) {
        0 => &["INCR", "counter"],
        1 => &["INCR", &a],
        2 => &["DEL", &a, &b, &c],
        3 => &["MGET", &a, "counter", "none"],
        4 => &["APPEND", &a, "+"],
        5 => &["RENAME", &a, &b],
        6 => &["COPY", &a, &b, "DB", &database],
        7 => &["MOVE", &a, "20"],
        8 => &["RANGE", &a, "", "LIMIT", "2", "KEYSONLY"],
        9 => &["DELRANGE", &a, &format!("{a}5")],
        10 => &["SELECT", if random.below(3) == 0 { &database } else { "0" }],
        11 => &["LOGADD", "k3", &a],
        _ => &["EVAL", WALK, "1", &a],
    };
    words.iter().map(|word| (*word).to_owned()).collect()
}

/// Sends the same random commands, transactions and scripts to two freshly started servers. One
/// blocks on the disk wherever it needs to. The other never reads a block inside a transaction.
/// Their replies, counters and keys must match.
#[test]
fn a_request_that_meets_cold_data_is_undone_and_rehearsed() {
    let disks = [filled(), filled()];
    let mut random = SplitMix64::new(40);
    let mut rehearsals = 0;
    for round in 0..by_tier(10, 60) {
        let mut servers = [TestServer::start(&disks[0], true), TestServer::start(&disks[1], false)];
        let mut commands: Vec<_> = (0..6).map(|_| random_command(&mut random)).collect();
        if round % 3 > 0 {
            commands =
                [vec![vec!["MULTI".to_owned()]], commands, vec![vec!["EXEC".to_owned()]]].concat();
        }

        for command in &commands {
            let words: Vec<_> = command.iter().map(String::as_str).collect();
            assert_eq!(servers[0].call(&words), servers[1].call(&words), "{commands:?}");
        }
        assert_eq!(servers[0].counters(), servers[1].counters(), "{commands:?}");
        rehearsals += servers[1].state.stats.cold.load(Ordering::Relaxed);

        // Compare the keyspaces, and in every tenth round all keys too.
        let [waiting, undoing] = servers.map(|mut server| {
            server.state.db.flush().unwrap();
            let mut contents = String::new();
            if round % 10 == 9 {
                for database in 0..16 {
                    contents += &server.call(&["SELECT", &database.to_string()]);
                    contents += &server.call(&["RANGE", "", ""]);
                }
            }
            contents + &server.call(&["KEYSPACES"])
        });
        assert!(waiting == undoing, "round {round}");
    }
    assert!(rehearsals > by_tier(10, 60), "{rehearsals}");
}

/// A script deletes a key, then fails to write another because the disk is full. The delete must be
/// rolled back, even though the script catches the error.
#[test]
fn a_script_that_meets_a_full_disk_is_undone() {
    let mut server = TestServer::start(&filled(), false);
    server.state.is_disk_full.store(true, Ordering::Release);
    let script = "redis.call('del', 'k1') pcall(redis.pcall, 'set', 'k2', 'v') return 1";
    assert!(server.call(&["EVAL", script, "0"]).starts_with("-MISCONF the disk is nearly full"));
    assert_eq!(server.call(&["EVAL", "return redis.call('del', 'k1')", "0"]), ":1\r\n");
}

/// A command that cannot be rolled back (`SCRIPT FLUSH`) runs exactly once, although the
/// transaction has cache misses before and after it.
#[test]
fn a_transaction_with_lasting_commands_runs_once() {
    let mut server = TestServer::start(&filled(), false);
    server.call(&["SCRIPT", "LOAD", "return 1"]);
    let name = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
    let commands: [&[&str]; _] = [
        &["MULTI"],
        &["DEL", "k1"],
        &["EVALSHA", name, "0"],
        &["SCRIPT", "FLUSH"],
        &["DEL", "k500"],
    ];
    for words in commands {
        server.call(words);
    }
    assert_eq!(server.call(&["EXEC"]), "*4\r\n:1\r\n:1\r\n+OK\r\n:1\r\n");
}
