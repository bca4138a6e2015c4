//! The command line behaves the same alone, beside a server and on any member of a cluster.

use beachdb::runtime::random::SplitMix64;

use super::*;
use crate::support::by_tier;

/// Generates a command line. There are few keys and values, so that conditions often hold.
fn random_command(random: &mut SplitMix64) -> Vec<&'static str> {
    let mut pick = |choices: &[&'static str]| choices[random.below(choices.len() as u64) as usize];
    let keys = ["a", "b", "a:1", "a:2", "log:9", "tagged", "ü x", "absent"];
    let key = pick(&keys);
    let other = pick(&keys);
    let value = pick(&["", "1", "+007", "9223372036854775807", "text\t\\"]);
    let ttl = pick(&["1h", "0", "1e17"]);
    let pattern = pick(&["a*", "*:?", "[^a-t]*", "[!a]", "*x"]);

    let template = pick(&[
        "put KEY VALUE",
        "put KEY VALUE",
        "put OTHER VALUE",
        "put KEY VALUE --ttl TTL",
        "put KEY VALUE --if-absent",
        "put KEY 1 --if-equals VALUE",
        "incr KEY",
        "incr KEY -5",
        "get KEY OTHER",
        "get KEY --default VALUE",
        "exists KEY OTHER",
        "ttl KEY",
        "expire KEY TTL",
        "expire KEY never",
        "rename KEY OTHER",
        "rename KEY OTHER --if-absent",
        "del KEY OTHER",
        "del KEY --if-equals VALUE",
        "del --prefix KEY",
        "del --from KEY --to OTHER",
        "del --match PATTERN",
        "del --match PATTERN --dry-run",
        "scan",
        "scan --reverse --to KEY",
        "keys PATTERN",
        "dump",
        "keyspaces",
        "keyspaces --drop users",
        "load rows.tsv",
        "apply operations.ndjson",
    ]);

    let options =
        [pick(&["--in=users", "--in=1", "", "", "", ""]), pick(&["--json", "-q", "", ""])];
    let word = |word| match word {
        "KEY" => key,
        "OTHER" => other,
        "VALUE" => value,
        "TTL" => ttl,
        "PATTERN" => pattern,
        _ => word,
    };
    options.into_iter().filter(|it| !it.is_empty()).chain(template.split(' ').map(word)).collect()
}

/// Removes the sequence numbers, the keyspace numbers and the times, and checksums of times.
fn without_numbers(text: &str) -> String {
    let mut text = text.to_owned();
    for label in ["\"seq\":", "\"number\":", "_ms\":", "--undo-delete ", "crc32\":\"", "CRC-32 "] {
        let parts = text.split(label).enumerate().map(|(index, part)| match index {
            0 => part,
            _ => part.trim_start_matches(|c: char| c.is_ascii_hexdigit() || c == '.'),
        });
        text = parts.collect::<Vec<_>>().join(label);
    }
    let is_ttl = |line: &str| line.strip_suffix('s').is_some_and(|it| it.parse::<f64>().is_ok());
    text.lines()
        .map(|line| if is_ttl(line) { "TTL\n".to_owned() } else { format!("{line}\n") })
        .collect()
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn random_commands_give_the_same_results_alone_beside_a_server_and_on_a_follower() {
    let servers = TestCluster::stable(2);
    let home = servers.home.path();
    let follower = servers.dir(3 - servers.leader());
    let _server = ServerProcess::start(&home.join("served"), &[]);

    fs::write(home.join("rows.tsv"), "a:1\t5\nb\tloaded\n").expect("a file");
    let operations = r#"{"op":"put","key":"tagged","value":"4","tag":3}
        {"op":"append","prefix":"log:","value":"entry"}
        {"op":"incr","key":"b"}"#;
    fs::write(home.join("operations.ndjson"), operations).expect("a file");

    let stores = [home.join("alone"), home.join("served"), follower];
    let run = |dir: &PathBuf, words: &[&str]| {
        let mut command = Command::new("beach");
        let ran =
            command.current_dir(home).arg("--db").arg(dir).args(words).output().expect("it runs");
        let text =
            |bytes| String::from_utf8_lossy(bytes).replace(dir.to_str().expect("a name"), "DB");
        // A server can override the saved setting, so only a served store's undo hint has this remark.
        let messages = text(&ran.stderr).replace(" (or the server's --old-logs)", "");
        (ran.status.code(), without_numbers(&text(&ran.stdout)), without_numbers(&messages))
    };

    let mut random =
        SplitMix64::new(std::env::var("BEACH_SEED").map_or(1, |it| it.parse().expect("a seed")));
    let commands = (0..by_tier(80, 600)).map(|_| random_command(&mut random));
    let first = vec!["-q", "apply", "operations.ndjson"];
    let mut statuses = std::collections::BTreeSet::new();

    for (number, words) in [first].into_iter().chain(commands).chain([vec!["dump"]]).enumerate() {
        let [alone, served, follower] = stores.each_ref().map(|dir| run(dir, &words));
        assert_eq!(served, alone, "command {number} beside a server: {words:?}");
        assert_eq!(follower, alone, "command {number} on a follower: {words:?}");
        statuses.insert(alone.0);
    }
    assert_eq!(Vec::from_iter(statuses), [Some(0), Some(1), Some(2)]);
}

#[test]
fn a_counter_that_a_follower_creates_has_its_ttl_on_every_member() {
    let servers = TestCluster::stable(2);
    let follower = 3 - servers.leader();

    assert_eq!(servers.beach(follower, &["incr", "requests", "--ttl", "1h"]).out, "1\n");
    assert_eq!(servers.beach(follower, &["incr", "requests", "--ttl", "9h"]).out, "2\n");

    for member in [1, 2] {
        let left = servers.beach(member, &["ttl", "requests"]).out;
        let seconds: f64 = left.trim_end_matches("s\n").parse().expect("a TTL");
        assert!((3000.0..3700.0).contains(&seconds), "member {member}: {left}");
    }
}

/// The leader has joined later, so its sequence numbers are lower than the follower's.
#[test]
fn the_undo_command_of_a_follower_restores_the_latest_values() {
    let mut servers = TestCluster::stable(1);
    for _ in 0..20 {
        servers.call(1, &["INCR", "offset:a"]);
    }
    servers.join_with(&PATIENT);
    servers.wait_for_voters(2);
    until("the new member leads", || {
        (servers.beach(1, &["cluster", "transfer", "2"]).code == 0).then_some(())
    });
    for (selector, sum) in [(["--prefix", "offset:"], "21\n"), (["--match", "*:a"], "22\n")] {
        assert_eq!(servers.beach(1, &["incr", "offset:a"]).out, sum);
        let hint = servers.beach(1, &[&["del"], &selector[..]].concat()).err;
        let (_, command) = hint.split_once("run:").expect("an undo command");
        Command::new("sh").args(["-c", command.trim()]).assert().success();
        assert_eq!(servers.beach(2, &["get", "offset:a"]).out, sum);
    }
}

#[test]
fn a_member_without_a_leader_or_a_server_lists_its_keys_as_stale() {
    let mut servers = TestCluster::stable(2);
    let follower = 3 - servers.leader();
    assert_eq!(servers.beach(follower, &["put", "tide", "low"]).code, 0);
    assert!(!servers.beach(follower, &["dump"]).out.contains("stale"));

    for (number, why) in
        [(3 - follower, "not in contact with a leader"), (follower, "does not respond")]
    {
        servers.kill(number);
        for name in ["scan", "dump"] {
            // On a busy machine, a running server can also miss the limit of `--wait`.
            let RunResult { code: status, out, err: warning, .. } = until(why, || {
                let ran = servers
                    .beach(follower, &["-q", "--json", "--allow-stale", "--wait", "1", name]);
                ran.err.contains(why).then_some(ran)
            });
            assert_eq!(status, 0, "{warning}");
            assert!(out.contains("tide") && out.contains(r#""stale":true"#), "{out}");
            assert_valid(name, &out);
        }
    }

    let dump = servers.beach(follower, &["dump", "--allow-stale"]).out;
    let mut load = Command::new("beach");
    load.arg("--db")
        .arg(servers.home.path().join("rescued"))
        .arg("load")
        .write_stdin(dump)
        .assert()
        .success();
}

/// The first member has enough data that its snapshot is still on its way when the commands start.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_joining_member_waits_or_refuses_instead_of_listing_nothing() {
    let mut servers = TestCluster::empty();
    let db = Db::open(servers.dir(1)).expect("a store");
    let mut batch = WriteBatch::new();
    for number in 0..200_000 {
        batch.put(format!("k{number}"), [b'v'; 200]);
    }
    db.write(batch, Durability::Sync).and_then(|_| db.close()).expect("a write");
    servers.join_with(&PATIENT);
    servers.join_with(&PATIENT);
    servers.beach(2, &["scan", "--count", "--wait", "60"]).expect(0).prints("200000\n").quietly();
    servers.wait_for_voters(2);
    servers.join_with(&PATIENT);
    servers.kill(1);
    servers.kill(2);
    let RunResult { code: status, out, err: why, .. } = servers.beach(3, &["dump", "--wait", "1"]);
    assert!(status == 4 && out.is_empty() && why.contains("first snapshot"), "{status}: {why}");
    let response = http_call(servers.running[2].as_ref().expect("it runs"), "GET /v1/changes", "");
    assert_eq!(response.status, 503, "{}", response.body);
}

#[test]
fn each_member_has_its_own_settings() {
    let cluster = TestCluster::stable(2);
    assert_eq!(cluster.beach(2, &["config", "strategy=leveled"]).code, 0);
    assert!(cluster.beach(2, &["config"]).out.contains("leveled"));
    assert!(!cluster.beach(1, &["config"]).out.contains("leveled"));
}

/// The member's files may lack writes that the cluster has acknowledged.
#[test]
fn a_get_does_not_read_the_files_of_a_suspended_member() {
    use beachdb::sys::processes::{ProcessSignal, signal_process};

    let cluster = TestCluster::stable(1);
    cluster.call(1, &["SET", "tide", "low"]);
    let member = cluster.running.iter().flatten().next().expect("a server");
    signal_process(member.process.id(), ProcessSignal::Pause);

    let RunResult { code: status, out: value, err: errors, .. } =
        cluster.beach(1, &["get", "tide", "--wait", "1"]);
    assert_eq!((status, value.as_str()), (4, ""), "{errors}");
}

/// The Raft log is a store too, but it has no leader to catch up with.
#[test]
fn the_raft_log_of_a_member_can_be_scanned() {
    let cluster = TestCluster::stable(1);
    let RunResult { code: status, out: keys, err: errors, .. } =
        beach(&cluster.dir(1).join("raft"), &["scan", "--keys-only"]);
    assert!(status == 0 && errors.is_empty() && keys.contains("vote\n"), "{keys}{errors}");
}
