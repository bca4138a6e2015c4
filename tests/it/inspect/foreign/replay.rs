//! WALs that rarer features write: write-prepared transactions, unlogged writes, WAL failover and
//! ingestion.
#![allow(clippy::disallowed_methods, reason = "these tests change other programs' files")]

use std::fs;

use super::leveldb::StoreCopy;
use super::rocksdb::{batch_record, copy, find_without_locations};

/// Creates a WAL from batches, each with its first sequence number, operation count and items.
fn write_wal(store: &StoreCopy, name: &str, batches: &[(u64, u32, &str)]) {
    let records = batches.iter().flat_map(|it| batch_record(it.0, it.1, it.2));
    fs::write(store.path(name), records.collect::<Vec<_>>()).expect("a file");
}

/// The first record has two transactions, and the first transaction repeats a key. Type 13 is the
/// no-op marker. Only the number of the second record shows the transaction policy.
#[test]
fn write_prepared_commits_take_one_sequence_number_for_each_sub_batch() {
    for (next, [r, q, p]) in [(4, [3, 2, 1]), (6, [5, 4, 3])] {
        let store = copy("prepared");
        let group = "13 1 a v 1 b v 1 k p 1 k q 13 13 1 k r 13";
        write_wal(&store, "000004.log", &[(1, 5, group), (next, 1, "13 0 k 13")]);
        let (status, pairs, _) = store.beach("scan");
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
    let (status, checked, _) = store.beach("check");
    assert!(status == 0 && checked.contains("BW016 notice"), "{checked}");
    assert_eq!(store.beach("scan").0, 0);
    fs::rename(store.path("000009.log"), store.path("000013.log")).expect("renamed");
    assert_eq!(store.beach("scan").0, 3);
}

/// Returns a Pebble store that failed over and back. Two segments have the operand `q`.
fn failed_over() -> StoreCopy {
    let store = copy("../pebble");
    store.change("OPTIONS-000003", |it| it.extend(b"[WAL Failover]\n  secondary_dir=second\n"));
    fs::create_dir(store.path("../second")).expect("a directory");
    write_wal(&store, "000020.log", &[(90_001, 1, "2 z p"), (90_002, 1, "2 z q")]);
    write_wal(&store, "../second/000020-001.log", &[(90_002, 1, "2 z q"), (90_003, 1, "2 z r")]);
    write_wal(&store, "000020-002.log", &[(90_004, 1, "2 z s")]);
    store
}

#[test]
fn failover_segments_are_joined_and_losses_are_reported() {
    const SECOND: &str = "../second/000020-001.log";
    type Change = fn(&StoreCopy);
    let cases: [(Change, i32, &str, &str); 6] = [
        (|_| {}, 0, "pqrs", "reading WALs from second"),
        (|it| it.change("000020.log", |it| it[35..].fill(9)), 0, "pqrs", ""),
        (|it| it.change(SECOND, |it| it[35..].fill(9)), 3, "pqs", "BW004"),
        (|it| it.change(SECOND, |it| it.truncate(35)), 6, "pqs", "does not repeat"),
        (|it| fs::remove_file(it.path(SECOND)).expect("removed"), 6, "pqs", "segment 1"),
        (|it| fs::remove_dir_all(it.path("../second")).expect("removed"), 6, "pqs", "ln -s"),
    ];
    for (change, status, value, message) in cases {
        let store = failed_over();
        change(&store);
        let (ended, printed, said) = store.beach("get --raw z");
        assert_eq!((ended, &*printed, said.contains(message)), (status, value, true), "{said}");
    }
    let dump = failed_over().tool("beach-walDump", "db", "").1;
    let places = ["20.log", "20-001.log", "20-002.log"].map(|it| dump.find(it).expect("a segment"));
    assert!(places.is_sorted(), "{dump}");
}

#[test]
fn the_suggested_link_supplies_a_moved_wal_directory() {
    let store = failed_over();
    fs::rename(store.path("../second"), store.path("../moved")).expect("a directory");
    let (_, _, said) = store.beach("get --raw z");
    let (_, link) = said.lines().find_map(|line| line.split_once("run: ")).expect("a command");

    let mut shell = crate::support::process::Command::new("sh");
    shell.args(["-c", &link.replace("/PATH", "\"$PWD/moved\"")]).current_dir(store.path(".."));
    assert!(shell.output().expect("a shell").status.success(), "{link}");
    assert_eq!(store.beach("get --raw z").1, "pqrs");
}

/// Type 22 is Pebble's record of an ingested SSTable.
#[test]
fn unsupported_content_is_skipped_only_in_obsolete_files() {
    let (store, batches) = (copy("../pebble"), [(1, 1, "22 x"), (2, 1, "1 z old")]);
    write_wal(&store, "000002.log", &batches);
    let (status, found, said) = store.beach("find --values z");
    assert!(status == 0 && found.contains("old") && said.contains("ingested"), "{said}");
    write_wal(&store, "000020.log", &batches);
    assert_eq!(store.beach("find z").0, 5);
    let (store, plain) = (copy("prepared"), copy("plain-table"));
    let table = plain.files().find(|it| it.extension().is_some_and(|it| it == "sst"));
    fs::copy(table.expect("an SSTable"), store.path("000002.sst")).expect("a copy");
    assert_eq!(store.beach("find a").0, 0);
}
