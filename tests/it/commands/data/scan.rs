//! `scan`, and what happens if its output pipe is closed early.

use std::collections::BTreeMap;

use beachdb::{Db, Durability, WriteBatch};

use crate::support::{RunResult, RunningProcess, TestDir, operation};

fn fruit() -> TestDir {
    TestDir::with(&[("apple", "1"), ("apricot", "2"), ("banana", "3"), ("cherry", "4"), ("é", "5")])
}

fn keys(ran: &RunResult) -> Vec<&str> {
    ran.text().lines().map(|line| line.split('\t').next().expect("a key")).collect()
}

/// `--match` takes Redis-style patterns, and combines with the other range options.
#[test]
fn a_pattern_picks_keys() {
    let place = fruit();
    for (line, expected) in [
        (&["--match", "ap*"][..], &["apple", "apricot"][..]),
        (&["--match", "*r*"], &["apricot", "cherry"]),
        (&["--match", "[bc]??*y", "--reverse"], &["cherry"]),
        (&["--match", "*", "--limit", "1"], &["apple"]),
        (&["--match", "*a*", "--from", "b"], &["banana"]),
        (&["--match", "a"], &[]),
    ] {
        assert_eq!(keys(&place.run([&["scan"], line].concat()).expect(0)), expected, "{line:?}");
    }
}

/// Tries bounds on, between and beyond the keys, in both directions, in the memtable and in an
/// SSTable. Each result is compared with the same range of an ordered map.
#[test]
fn ranges_are_those_of_an_ordered_map() {
    let place = fruit();
    let map: BTreeMap<&str, ()> =
        ["apple", "apricot", "banana", "cherry", "é"].map(|key| (key, ())).into();
    for flushed in [false, true] {
        if flushed {
            place.run(["flush"]).expect(0).prints("");
        }
        for from in ["", "apricot", "b", "z", "\u{ffff}"] {
            for to in ["apple", "banana", "c", "\u{ffff}"] {
                let within = |key: &&&str| (from..to).contains(*key);
                let mut expected: Vec<&str> = map.keys().filter(within).copied().collect();
                let line = ["scan", "--from", from, "--to", to];
                assert_eq!(keys(&place.run(line).expect(0)), expected);
                expected.reverse();
                let line = ["scan", "--reverse", "--from", from, "--to", to];
                assert_eq!(keys(&place.run(line).expect(0)), expected);
            }
        }
    }
}

/// Checks the exact output of each option, alone and in combinations.
#[test]
fn each_option_gives_the_expected_output() {
    let place = fruit();
    let all = "apple\t1\napricot\t2\nbanana\t3\ncherry\t4\né\t5\n";
    place.run(["scan"]).expect(0).prints(all).quietly();
    place.run(["scan", "--prefix", "ap"]).expect(0).prints("apple\t1\napricot\t2\n");
    place.run(["scan", "--limit", "2"]).expect(0).prints("apple\t1\napricot\t2\n");
    place.run(["scan", "--limit", "0"]).expect(0).prints("");
    place.run(["scan", "--reverse", "--limit", "1"]).expect(0).prints("é\t5\n");
    place.run(["scan", "--keys-only", "--prefix", "b"]).expect(0).prints("banana\n");
    place.run(["scan", "--count"]).expect(0).prints("5\n");
    place.run(["scan", "--count", "--limit", "3"]).expect(0).prints("3\n");
    place.run(["scan", "--count", "--prefix", "zz"]).expect(0).prints("0\n");
    place.run(["scan", "--prefix", "zz"]).expect(0).prints("").quietly();
    place.run(["scan", "--from", "c", "--to", "b"]).expect(0).prints("");
    place.run(["scan", "-0", "--prefix", "a"]).expect(0).prints("apple\t1\0apricot\t2\0");
    place.run(["scan", "-0", "--keys-only", "--limit", "2"]).expect(0).prints("apple\0apricot\0");
    place.run(["scan", "--enc", "hex", "--prefix", "62"]).expect(0).prints("62616e616e61\t33\n");
    place.run(["scan", "--count", "--keys-only"]).expect(2);
    place.run(["scan", "--limit", "-1"]).expect(2);
}

/// Line ends and tabs in a pair cannot be mistaken for separators; with `-0` nothing is escaped, so
/// an ambiguous pair is refused.
#[test]
fn a_pair_is_one_line_whatever_is_in_it() {
    let place = TestDir::with(&[("a\tb", "1\n2"), ("c", "\u{0}")]);
    place.run(["scan"]).expect(0).prints("a\\tb\t1\\n2\nc\t\\x00\n");
    place.run(["scan", "-0", "--keys-only"]).expect(0).prints("a\tb\0c\0");
    place.run(["scan", "-0"]).expect(2).stderr_has("contains a separator");
    place
        .run(["scan", "-0", "--enc", "hex"])
        .expect(0)
        .prints("610962\t310a32\0".to_owned() + "63\t00\0");
}

/// The output exceeds the pipe's buffer, and the pipe is closed after one line. The command exits
/// with status 0 and prints no error.
#[test]
fn a_closed_pipe_ends_quietly_with_0() {
    let place = TestDir::new();
    let lines: String = (0..20_000).map(|n| operation(&format!("k{n:06}"), "v")).collect();
    place.feed(&["apply", "--batch", "0"], lines).expect(0);
    for words in [
        &["scan"][..],
        &["scan", "--json"],
        &["scan", "--reverse", "--keys-only"],
        &["dump"],
        &["dump", "--format", "csv"],
        &["dump", "--format", "tsv"],
    ] {
        let ran = read_one_line(place.start(words));
        assert_eq!((ran.code, ran.err.as_str()), (0, ""), "{words:?}");
    }
}

fn read_one_line(mut running: RunningProcess) -> RunResult {
    assert!(!running.read_line().is_empty());
    drop(running.child().stdout.take());
    running.wait()
}

/// Creates a store that was written while the system clock was a day ahead. Returns it with the
/// correct time in milliseconds.
pub(crate) fn after_a_wrong_clock() -> (TestDir, u64) {
    let place = TestDir::new();
    let db = Db::open(place.db()).expect("a store");
    let now_ms = db.now_ms();
    let ahead = WriteBatch::new().set_time(now_ms + 86_400_000).clone();
    db.write(ahead, Durability::Sync).expect("a write");
    db.close().expect("a store");
    (place, now_ms)
}

/// The store's own clock is a day ahead, but expiry times are printed according to the system
/// clock.
#[test]
fn expiry_times_are_printed_by_the_system_clock() {
    let (place, now_ms) = after_a_wrong_clock();
    place.run(["put", "--ttl", "1h", "session", "ada"]).expect(0);
    for words in
        [&["scan", "--json"][..], &["get", "--json", "session"], &["ttl", "--json", "session"]]
    {
        let told = &place.run(words).expect(0).objects()[0];
        let left_ms = told["expires_ms"].as_u64().expect("a deadline").saturating_sub(now_ms);
        assert!((3_500_000..4_000_000).contains(&left_ms), "{words:?}: {told}");
    }
    let told = place.run(["scan", "--ttl"]).expect(0);
    let right = TestDir::new();
    right.run(["put", "--ttl", "1h", "session", "ada"]).expect(0);
    let expected = right.run(["scan", "--ttl"]).expect(0);
    // Compare only the date and the hour, and skip the check near the end of an hour.
    let hour = |ran: &RunResult| ran.text().split('\t').nth(2).map(|time| time[..13].to_owned());
    assert!(hour(&told) == hour(&expected) || now_ms % 3_600_000 > 3_500_000, "{told:?}");
}

/// No process has the store open while the one-second TTL runs out.
#[test]
fn a_key_expires_on_time_after_the_clock_was_wrong() {
    let (place, _) = after_a_wrong_clock();
    place.run(["put", "--ttl", "1h", "session", "ada"]).expect(0);
    place.run(["put", "--ttl", "1s", "lock", "ada"]).expect(0);
    let deadline = || {
        let told = &place.run(["ttl", "--json", "session"]).expect(0).objects()[0];
        told["expires_ms"].as_u64().expect("a deadline")
    };
    let before = deadline();
    #[allow(clippy::disallowed_methods, reason = "real time has to pass")]
    std::thread::sleep(std::time::Duration::from_millis(1100));
    place.run(["get", "lock"]).expect(1);
    place.run(["put", "--if-absent", "lock", "bob"]).expect(0);
    assert!(deadline().abs_diff(before) < 500, "{before}, then {}", deadline());
}
