//! Keys with TTLs in a cluster.

use super::fitness::random_text;
use super::*;
use crate::server::request;

/// A script that runs for `ARGV[1]` milliseconds.
const PAUSE: &str = "local function now()
        local time = redis.call('TIME')
        return time[1] * 1000 + time[2] / 1000
    end
    local ends = now() + ARGV[1]
    while now() < ends do end";

impl TestCluster {
    fn last_entry(&self) -> u64 {
        self.status(1)["last"].as_u64().expect("an index")
    }

    fn sstable_size(&self, number: usize) -> u64 {
        let files = fs::read_dir(self.dir(number)).expect("a store").flatten();
        let tables = files.filter(|file| file.path().extension().is_some_and(|it| it == "sst"));
        tables.filter_map(|file| Some(file.metadata().ok()?.len())).sum()
    }
}

#[test]
fn no_time_passes_within_a_transaction() {
    let servers = TestCluster::stable(2);
    let single = ServerProcess::start(&servers.dir(9), &[]);
    for mut client in [single.connect(), servers.connect(1), servers.connect(2)] {
        client.call(&["MULTI"]);
        client.call(&["SET", "rate", "7", "PX", "1"]);
        client.call(&["EVAL", PAUSE, "0", "5"]);
        client.call(&["INCR", "rate"]);
        client.call(&["PTTL", "rate"]);
        assert_eq!(client.call(&["EXEC"]), "*4\r\n+OK\r\n$-1\r\n:8\r\n:1\r\n");
    }
}

/// A script keeps the renewal's commit open until the test kills it. Meanwhile the deadline passes.
#[test]
fn only_the_reads_of_a_key_past_its_deadline_wait_for_its_renewal() {
    let servers = TestCluster::stable(1);
    let mut renewer = servers.connect(1);
    assert_eq!(servers.call(1, &["CONFIG", "SET", "lua-time-limit", "60000"]), "+OK\r\n");
    assert_eq!(renewer.call(&["SET", "other", "1"]), "+OK\r\n");
    let reads: [&[&str]; 4] = [
        &["GET", "lease"],
        &["MGET", "other", "lease"],
        &["RANGE", "", ""],
        &["EVAL_RO", "return redis.pcall('GET', 'lease')", "0"],
    ];

    let readers = until("the renewal comes in time", || {
        renewer.call(&["MULTI"]);
        renewer.call(&["PERSIST", "lease"]);
        renewer.call(&["EVAL", PAUSE, "0", "60000"]);
        servers.call(1, &["SET", "lease", "held", "PX", "300"]);
        renewer.send(&request(&["EXEC"]));
        std::thread::sleep(Duration::from_millis(400));

        let mut readers = reads.map(|_| servers.connect(1));
        for (reader, words) in readers.iter_mut().zip(reads) {
            reader.send(&request(words));
        }
        assert_eq!(servers.call(1, &["GET", "other"]), "$1\r\n1\r\n");

        until("the script runs", || {
            (servers.call(1, &["SCRIPT", "KILL"]) == "+OK\r\n").then_some(())
        });
        renewer.read_reply().starts_with(b"*2\r\n:1\r\n").then_some(readers)
    });

    for (mut reader, words) in readers.into_iter().zip(reads) {
        assert!(String::from_utf8_lossy(&reader.read_reply()).contains("held"), "{words:?}");
    }
}

/// The key that lasts keeps the leader from committing its time by itself.
#[test]
fn a_read_that_finds_a_key_expired_commits_the_time_once() {
    let servers = TestCluster::stable(2);
    servers.call(1, &["SET", "lasting", "1", "EX", "9999"]);
    for (words, reply) in [
        (&["GET", "tide"][..], "$-1\r\n"),
        (&["KEYS", "t*"], "*0\r\n"),
        (&["DBSIZE"], ":1\r\n"),
        (&["PERSIST", "tide"], ":0\r\n"),
    ] {
        servers.call(1, &["SET", "tide", "low", "PX", "1"]);
        let before = servers.last_entry();
        std::thread::sleep(Duration::from_millis(5));
        for number in [2, 1] {
            assert_eq!(servers.call(number, words), reply);
            assert_eq!(servers.last_entry(), before + 1, "{words:?}");
        }
    }
}

#[test]
fn an_absolute_expiry_time_is_returned_exactly() {
    let servers = TestCluster::stable(1);
    let mut client = servers.connect(1);
    for _ in 0..100 {
        client.call(&["SET", "tide", "low", "PXAT", "9000000000000"]);
        assert_eq!(client.call(&["PEXPIRETIME", "tide"]), ":9000000000000\r\n");
    }
}

/// Only the follower has the data in an SSTable. A store checks for garbage once a minute.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_quiet_cluster_frees_expired_data_and_then_writes_nothing() {
    let servers = TestCluster::stable(2);
    let value = random_text(100_000);
    for number in 0..20 {
        servers.call(1, &["SET", &format!("session:{number}"), &value, "EX", "20"]);
    }
    servers.beach(2, &["scan", "--count"]);
    assert_eq!(servers.beach(2, &["flush"]).code, 0);
    assert!(servers.sstable_size(2) > 500_000);
    let before = servers.last_entry();

    std::thread::sleep(Duration::from_secs(40));
    until("the space is free", || (servers.sstable_size(2) < 50_000).then_some(()));
    assert_eq!(servers.last_entry(), before + 1);
}

/// A key that has expired for one client stays expired for all clients, even under a new leader.
#[test]
fn an_expired_key_stays_expired_after_a_failover() {
    let mut servers = TestCluster::new(3);
    assert_eq!(servers.call(1, &["SET", "tide", "low", "PX", "300"]), "+OK\r\n");
    assert_eq!(servers.call(1, &["SET", "moon", "full", "EX", "1000"]), "+OK\r\n");
    until("it expires", || (servers.call(2, &["GET", "tide"]) == "$-1\r\n").then_some(()));
    let leader = servers.leader();
    servers.kill(leader);
    let other = leader % 3 + 1;
    assert_eq!(servers.call(other, &["MGET", "tide", "moon"]), "*2\r\n$-1\r\n$4\r\nfull\r\n");
    assert_eq!(servers.call(other, &["SET", "tide", "high", "NX"]), "+OK\r\n");
}

/// The previous leader's clock was a day ahead. Absolute expiry times are still interpreted by the
/// current leader's system clock.
#[test]
fn expiry_times_use_the_clock_of_the_current_leader() {
    let mut servers = TestCluster::empty();
    let db = Db::open(servers.dir(1)).expect("a store");
    let now_ms = db.now_ms();
    let ahead = WriteBatch::new().set_time(now_ms + 86_400_000).clone();
    db.write(ahead, Durability::Sync).expect("a write");
    db.close().expect("a store");
    servers.join();
    let soon_s = now_ms / 1000 + 3600;
    let soon = soon_s.to_string();
    assert_eq!(servers.call(1, &["SET", "at", "v", "EXAT", &soon]), "+OK\r\n");
    assert_eq!(servers.call(1, &["SET", "plain", "v"]), "+OK\r\n");
    assert_eq!(servers.call(1, &["EXPIREAT", "plain", &soon]), ":1\r\n");
    assert_eq!(servers.call(1, &["MGET", "at", "plain"]), "*2\r\n$1\r\nv\r\n$1\r\nv\r\n");
    for key in ["at", "plain"] {
        let told = servers.call(1, &["EXPIRETIME", key]);
        let told_s: u64 = told.trim().trim_start_matches(':').parse().expect("a time");
        assert!(told_s.abs_diff(soon_s) < 60, "{told_s}, not {soon_s}");
    }
}
