//! `check`, `scan` and the dump programs agree with the engine that wrote a store.

use super::rocksdb::copy;
use crate::support::process::Command;
use crate::support::skips::{Need, probe};
use crate::support::{RunResult, TestDir};

/// The script changes each file of real stores, and lets the engine's own library judge them too.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_engines_reach_the_same_verdicts() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/verdicts.py");
    for engine in ["leveldb", "rocksdb"] {
        if probe(
            Need::OtherEngines,
            Command::new("python3").args([script, engine, "--is-installed"]),
        ) {
            let limit = std::time::Duration::from_secs(900);
            Command::new("python3").args([script, engine]).timeout(limit).assert().success();
        }
    }
}

#[test]
fn a_torn_tail_is_corruption_if_later_writes_skip_its_sequence_numbers() {
    for (older_size, newer_size) in [(10_000, usize::MAX), (3, usize::MAX), (10_000, 0)] {
        let store = copy("two-wals");
        store.change("000004.log", |bytes| bytes.truncate(older_size));
        store.change("000010.log", |bytes| bytes.truncate(newer_size));
        for command in ["check", "scan", "get absent", "wal"] {
            let RunResult { code: status, out, err, .. } = store.beach_line(command);
            assert_eq!(status, 3, "{command} with {older_size} and {newer_size} bytes: {err}");
            assert!((out + &err).contains("of this WAL are lost"), "{command}: {err}");
        }
    }
}

#[test]
fn stores_that_the_engine_reopens_pass() {
    for name in ["two-wals", "recovered-tail", "close-marker"] {
        let store = copy(name);
        for command in ["check", "scan", "wal"] {
            let RunResult { code: status, out, err, .. } = store.beach_line(command);
            assert_eq!(status, 0, "{command} on {name}: {out}{err}");
        }
    }
}

#[test]
fn appended_bytes_fail_the_check_but_cost_no_key() {
    let store = copy("two-wals");
    let listing = store.beach_line("scan --keyspace accounts");
    store.change("000011.sst", |bytes| bytes.extend([0; 4096]));

    let RunResult { code: status, out, .. } = store.beach_line("check");
    assert!(status == 3 && out.contains("BT011") && out.contains("the 2947 bytes"), "{out}");
    assert_eq!(store.beach_line("scan --keyspace accounts"), listing);

    // LevelDB ignores the bytes, but `check` must not contradict the dump of the file.
    let store = TestDir::copy_of("small");
    store.change("000005.ldb", |bytes| bytes.extend([7; 100]));
    assert_eq!(["check", "sst", "scan"].map(|command| store.beach_line(command).code), [3, 3, 0]);
    assert_eq!(store.beach_line("scan --count").out, "291\n");
}

#[test]
fn embedded_blobs_are_unsupported_for_check_as_for_scan() {
    let store = copy("embedded-blobs");
    let RunResult { code: status, err, .. } = store.beach_line("check");
    assert!(status != 0 && status != 3 && err.contains("blob"), "{status}: {err}");
    assert_eq!(store.beach_line("scan").code, status);
}

#[test]
fn the_json_of_a_finding_has_the_column_family_and_the_user_keys() {
    let store = copy("two-wals");
    let first_key = store.beach_line("scan --keyspace accounts --keys-only --limit 1").out;
    store.change("000011.sst", |bytes| bytes.truncate(2000));

    let out = store.beach_line("check --json").out;
    let line = out.lines().find(|line| line.contains("BT011")).expect("a finding");
    let finding: serde_json::Value = serde_json::from_str(line).expect("JSON");
    assert_eq!(finding["keyspace"], "accounts");
    assert_eq!(finding["first"], first_key.trim());
}

#[test]
fn a_column_family_with_a_binary_name_has_its_ttl() {
    let store = copy("ttl-binary-name");
    assert_eq!(store.beach_line(r"get --keyspace \x01 a").out, "plain\n");
}

#[test]
fn columnar_range_deletions_survive_the_loss_of_their_footer() {
    let store = TestDir::copy_of("../pebble-columnar/range-deletions");
    let keys = store.beach_line("scan --keys-only").out;
    store.change("000016.sst", |bytes| bytes.truncate(bytes.len() - 8));
    assert_eq!(store.beach_line("scan --keys-only").out, keys);
}

#[test]
fn unverified_says_that_it_cannot_decode_a_columnar_block() {
    let store = TestDir::copy_of("../pebble-columnar/format-7");
    store.change("000031.sst", |bytes| bytes[40..60].fill(0x55));
    let RunResult { code: status, err, .. } = store.beach_line("sst --unverified db/000031.sst");
    assert!(status == 3 && err.contains("cannot decode a corrupt columnar block"), "{err}");
}

#[test]
fn a_listed_browser_key_is_found_even_if_it_is_deleted() {
    let store = TestDir::copy_of("chromium-deleted");
    for (name, value) in [("notes", "first draft"), ("gone", "deleted text")] {
        let RunResult { out, err, .. } = store.beach_line(&format!(
            r"find --decode chromium --values --enc escape file://\x20{name}"
        ));
        assert!(out.contains(value), "{out}{err}");
    }
    let RunResult { code: status, err, .. } =
        store.beach_line(r"exists --decode chromium --enc escape file://\x20notes");
    assert_eq!((status, &*err), (0, ""));
}
