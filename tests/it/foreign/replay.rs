//! WALs that rarer features write: write-prepared transactions, unlogged writes, WAL failover and
//! ingestion.
#![allow(clippy::disallowed_methods, reason = "these tests change other programs' files")]

use std::fs;

use super::rocksdb::{batch_record, copy, find_without_locations};
use crate::support::{RunResult, TestDir};

/// Creates a WAL from batches, each with its first sequence number, operation count and items.
fn write_wal(store: &TestDir, name: &str, batches: &[(u64, u32, &str)]) {
    let records = batches.iter().flat_map(|it| batch_record(it.0, it.1, it.2));
    fs::write(store.db_path(name), records.collect::<Vec<_>>()).expect("a file");
}

/// The first record has two transactions, and the first transaction repeats a key. Type 13 is the
/// no-op marker. Only the number of the second record shows the transaction policy.
#[test]
fn write_prepared_commits_take_one_sequence_number_for_each_sub_batch() {
    for (next, [r, q, p]) in [(4, [3, 2, 1]), (6, [5, 4, 3])] {
        let store = copy("prepared");
        let group = "13 1 a v 1 b v 1 k p 1 k q 13 13 1 k r 13";
        write_wal(&store, "000004.log", &[(1, 5, group), (next, 1, "13 0 k 13")]);
        let RunResult { code: status, out: pairs, .. } = store.beach_line("scan");
        assert_eq!((status, &*pairs), (0, "a\tv\nb\tv\n"));
        let older =
            [(r, 'r'), (q, 'q'), (p, 'p')].map(|it| format!("k #{} PUT {} shadowed", it.0, it.1));
        assert_eq!(find_without_locations(&store, "find --values k")[1..], older);
    }
}

/// A WAL that is newer than the OPTIONS file must have a predecessor, so the same gap is a loss.
#[test]
fn an_unlogged_write_is_not_a_missing_wal() {
    let store = copy("unlogged");
    let RunResult { code: status, out: checked, .. } = store.beach_line("check");
    assert!(status == 0 && checked.contains("BW016 notice"), "{checked}");
    assert_eq!(store.beach_line("scan").code, 0);
    fs::rename(store.db_path("000009.log"), store.db_path("000013.log")).expect("renamed");
    assert_eq!(store.beach_line("scan").code, 3);
}

/// Returns a Pebble store that failed over and back. Two segments have the operand `q`.
fn failed_over() -> TestDir {
    let store = copy("../pebble");
    store.change("OPTIONS-000003", |it| it.extend(b"[WAL Failover]\n  secondary_dir=second\n"));
    fs::create_dir(store.path("second")).expect("a directory");
    write_wal(&store, "000020.log", &[(90_001, 1, "2 z p"), (90_002, 1, "2 z q")]);
    write_wal(&store, "../second/000020-001.log", &[(90_002, 1, "2 z q"), (90_003, 1, "2 z r")]);
    write_wal(&store, "000020-002.log", &[(90_004, 1, "2 z s")]);
    store
}

#[test]
fn failover_segments_are_joined_and_losses_are_reported() {
    const SECOND: &str = "../second/000020-001.log";
    type Change = fn(&TestDir);
    let cases: [(Change, i32, &str, &str); 6] = [
        (|_| {}, 0, "pqrs", "reading WALs from second"),
        (|it| it.change("000020.log", |it| it[35..].fill(9)), 0, "pqrs", ""),
        (|it| it.change(SECOND, |it| it[35..].fill(9)), 3, "pqs", "BW004"),
        (|it| it.change(SECOND, |it| it.truncate(35)), 6, "pqs", "does not repeat"),
        (|it| fs::remove_file(it.db_path(SECOND)).expect("removed"), 6, "pqs", "segment 1"),
        (|it| fs::remove_dir_all(it.path("second")).expect("removed"), 6, "pqs", "ln -s"),
    ];
    for (change, status, value, message) in cases {
        let store = failed_over();
        change(&store);
        let RunResult { code: ended, out: printed, err: said, .. } =
            store.beach_line("get --raw z");
        assert_eq!((ended, &*printed, said.contains(message)), (status, value, true), "{said}");
    }
    let dump = failed_over().tool_line("beach-walDump", "db", "").out;
    let places = ["20.log", "20-001.log", "20-002.log"].map(|it| dump.find(it).expect("a segment"));
    assert!(places.is_sorted(), "{dump}");
}

#[test]
fn the_suggested_link_supplies_a_moved_wal_directory() {
    let store = failed_over();
    fs::rename(store.path("second"), store.path("moved")).expect("a directory");
    let said = store.beach_line("get --raw z").err;
    let (_, link) = said.lines().find_map(|line| line.split_once("run: ")).expect("a command");

    let mut shell = crate::support::process::Command::new("sh");
    shell.args(["-c", &link.replace("/PATH", "\"$PWD/moved\"")]).current_dir(store.root());
    assert!(shell.output().expect("a shell").status.success(), "{link}");
    assert_eq!(store.beach_line("get --raw z").out, "pqrs");
}

/// Type 22 is Pebble's record of an ingested SSTable.
#[test]
fn unsupported_content_is_skipped_only_in_obsolete_files() {
    let (store, batches) = (copy("../pebble"), [(1, 1, "22 x"), (2, 1, "1 z old")]);
    write_wal(&store, "000002.log", &batches);
    let RunResult { code: status, out: found, err: said, .. } = store.beach_line("find --values z");
    assert!(status == 0 && found.contains("old") && said.contains("ingested"), "{said}");
    write_wal(&store, "000020.log", &batches);
    assert_eq!(store.beach_line("find z").code, 5);
    let (store, plain) = (copy("prepared"), copy("plain-table"));
    let table = plain.db_files().find(|it| it.extension().is_some_and(|it| it == "sst"));
    fs::copy(table.expect("an SSTable"), store.db_path("000002.sst")).expect("a copy");
    assert_eq!(store.beach_line("find a").code, 0);
}
