//! Runs the tools on stores that RocksDB and Pebble wrote: `fixtures/rocksdb` and
//! `fixtures/pebble`.
#![allow(clippy::disallowed_methods, reason = "these tests copy and damage other programs' files")]

use std::fs;

use beachdb::foreign::format::record::masked;
use beachdb::format::coding::{put_sized, put_varint};
use serde_json::Value;

use crate::cli::schema::assert_valid;
use crate::support::process::Command;
use crate::support::{RunResult, TestDir, by_tier};

/// The number of lines in a listing, and the CRC-32 of the sorted lines.
type Digest = (usize, u32);

/// The listing of each fixture by its own engine: the digest of its [`pairs`], the number of keys
/// with wide columns, and the digest of its [`versions`].
const LISTED: [(&str, Digest, usize, Option<Digest>); 9] = [
    ("10.5-v7", (670, 0xcd23_a097), 0, None),
    ("base", (311, 0xf20a_2f8e), 0, None),
    ("compressed-log", (200, 0x2d02_41ba), 0, Some((202, 0x3c84_7329))),
    ("families", (1146, 0x574e_b475), 3, Some((1244, 0x667f_32f5))),
    ("ingested", (99, 0xdc4b_e3f4), 0, Some((162, 0xaac7_8302))),
    ("killed", (6000, 0xe88d_b6ee), 0, Some((15208, 0x22a9_dd9d))),
    ("recycled-log", (341, 0x4a8a_b45f), 0, Some((1241, 0xb333_a09a))),
    ("timestamps", (49, 0x7705_c115), 0, None),
    ("../pebble", (2801, 0xe6d1_c7c4), 0, None),
];

pub(super) fn copy(name: &str) -> TestDir {
    TestDir::copy_of(&format!("../rocksdb/{name}"))
}

fn digest(mut lines: Vec<String>) -> Digest {
    lines.sort();
    (lines.len(), crc32fast::hash(lines.concat().as_bytes()))
}

/// Runs a command in every keyspace. Returns each output line, mapped by `line` and prefixed with
/// the keyspace.
fn in_each_keyspace(
    store: &TestDir,
    command: &str,
    line: fn(&str) -> Option<String>,
) -> Vec<String> {
    let mut lines = Vec::new();
    for name in store.beach_line("keyspaces").out.lines() {
        let printed = store.beach_line(&format!("--in {name} {command}")).out;
        lines.extend(printed.lines().filter_map(line).map(|it| format!("{name} {it}\n")));
    }
    lines
}

/// Lists each pair as its column family, its key in hexadecimal, and the CRC-32 of its value.
fn pairs(store: &TestDir) -> Vec<String> {
    in_each_keyspace(store, "--enc hex scan", |line| {
        let (key, value) = line.split_once('\t')?;
        Some(format!("{key} {:08x}", crc32fast::hash(&hex::decode(value).ok()?)))
    })
}

/// Lists each version as its column family, key, sequence number and kind. Like RocksDB, omits
/// versions that are dead or covered by a range deletion. The trailing space in the command passes
/// an empty prefix.
fn versions(store: &TestDir) -> Vec<String> {
    in_each_keyspace(store, "--json find --prefix ", |line| {
        let it = serde_json::from_str(line)
            .ok()
            .filter(|it: &Value| it["deleted_by"].is_null() && it["dead"].is_null())?;
        Some(format!(
            "{} {} {}",
            hex::encode(it["key"].as_str()?),
            it["seqno"],
            it["kind"].as_str()?
        ))
    })
}

/// Also loads a dump into a new store, which `diff` must find equal.
#[test]
fn every_store_is_listed_as_its_engine_lists_it() {
    for (name, listed, wide, all) in
        LISTED.into_iter().filter(|(_, (pairs, _), ..)| *pairs < by_tier(200, usize::MAX))
    {
        let store = copy(name);
        assert_eq!(digest(pairs(&store)), listed, "{name}");
        assert_eq!(all.map(|_| digest(versions(&store))), all, "{name}");

        let RunResult { code: status, out: checked, .. } = store.beach_line("check");
        assert_eq!(status, 0, "{name}: {checked}");

        let expected = if wide > 0 { 6 } else { 0 };
        let RunResult { code: status, out: dump, err: said, .. } = store.beach_line("dump");
        assert_eq!(status, expected, "{name}: {said}");
        assert_eq!(said.contains(&format!("warning: {wide} key")), wide > 0, "{said}");

        // The dump of a store with named columns is incomplete, so only a lenient load accepts it.
        let load = format!("--db new load --no-sync {}-", if wide > 0 { "--lenient " } else { "" });
        assert_eq!(store.tool_line("beach", &load, &dump).code, expected, "{name}");
        let RunResult { code: status, out: differences, .. } =
            store.beach_line("--json diff db new --trust-comparator");
        assert_valid("diff", &differences);
        let summary: Value = serde_json::from_str(&differences).expect("only a summary");
        assert_eq!((status, &summary["equal"]), (expected, &listed.0.into()), "{name}");

        let size: u64 = store.db_files().map(|it| it.metadata().expect("a file").len()).sum();
        assert!(
            store.beach_line("--json du").out.contains(&format!(r#""summary","bytes":{size},"#)),
            "{name}"
        );
    }
}

#[test]
fn no_command_changes_the_store_and_writes_suggest_a_migration() {
    super::leveldb::assert_no_command_changes("../rocksdb/base", "MANIFEST-000005");
}

/// Each case has a file, its corruption, and the expected number of surviving pairs and finding.
/// Every surviving pair is correct.
#[test]
fn corruption_is_reported_and_the_rest_is_read() {
    type Corrupt = fn(&mut Vec<u8>);
    let cases: [(&str, Corrupt, usize, &str); 9] = [
        ("000011.sst", |it| it[992] ^= 4, 311, "BT005 corruption L"),
        ("000011.sst", |it| it[7990] ^= 4, 311, "BT004"),
        ("000011.sst", |it| it[2048..2560].fill(0), 297, "db/000011.sst@0x7cf+279"),
        ("000011.sst", |it| it.truncate(8439), 311, "BT011"),
        ("000013.blob", |it| it[100] ^= 4, 310, "BS012 corruption db/000013.blob@0x1e+"),
        ("000013.blob", |it| it.truncate(2800), 310, "BS012"),
        ("MANIFEST-000005", |it| it[20] ^= 4, 311, "BM002"),
        ("MANIFEST-000005", |it| it[20..30].fill(7), 311, "BM004"),
        ("CURRENT", |it| it.fill(0), 311, "BC002"),
    ];
    let sound = pairs(&copy("base"));
    for (name, corrupt, count, finding) in cases {
        let store = copy("base");
        store.change(name, corrupt);
        let (left, RunResult { code: status, out: checked, .. }) =
            (pairs(&store), store.beach_line("check"));
        assert!(status == 3 && checked.contains(finding), "{finding}: {checked}");
        assert_eq!((store.beach_line("dump").code, left.len()), (3, count), "{finding}");
        assert!(left.iter().all(|it| sound.contains(it)), "{finding}");
    }
}

#[test]
fn a_missing_file_is_named_with_the_option_that_may_explain_it() {
    for (name, finding) in
        [("000011.sst", "BT013"), ("000013.blob", "BS012"), ("000014.log", "BW013")]
    {
        let store = copy("base");
        fs::remove_file(store.db_path(name)).expect("removed");
        store.change("OPTIONS-000009", |it| it.extend(b"  wal_dir=/fast/logs\n"));
        let RunResult { code: status, err: said, .. } = store.beach_line("dump");
        assert!(status == 3 && said.contains(finding) && said.contains(name), "{said}");
        assert_eq!(said.contains("wal_dir=/fast/logs"), finding == "BW013", "{said}");
    }
}

/// The loss shows as a gap in the sequence numbers between the SSTables and the next WAL.
#[test]
fn a_missing_first_wal_is_noticed() {
    let store = copy("killed");
    fs::remove_file(store.db_path("000017.log")).expect("removed");
    let RunResult { code: status, err: said, .. } = store.beach_line("get a/00000");
    assert!(status == 3 && said.contains("BW013 corruption db/000017.log"), "{said}");
}

/// The directory has only SSTables, as in a Flink checkpoint, and more of them than the limit on
/// open files.
#[test]
fn column_families_are_recovered_from_the_sstables_alone() {
    let store = copy("families");
    fs::remove_file(store.db_path("000018.log")).expect("removed");
    let sound = store.beach_line("scan --in dictionary").out;
    for (count, path) in store.db_files().collect::<Vec<_>>().into_iter().enumerate() {
        let copies = if path.ends_with("000020.sst") { 200 } else { 1 };
        for copy in (0..copies).filter(|_| path.extension().is_some_and(|it| it == "sst")) {
            let name = format!("{copy:08x}-0000-4000-8000-{count:012x}");
            fs::hard_link(&path, store.db_path(&name)).expect("a link");
        }
        fs::remove_file(path).expect("removed");
    }
    let script =
        r#"ulimit -n 100; "$0" keyspaces; "$0" scan --in dictionary; "$0" check | tail -1"#;
    let mut shell = Command::new("sh");
    shell.args(["-c", script, env!("CARGO_BIN_EXE_beach")]).env("BEACH_DB", store.db());
    let printed = String::from_utf8(shell.output().expect("it runs").stdout).expect("text");
    let expected = format!("default\nblobs\nreverse\ndictionary\n{sound}corruption: ");
    assert!(printed.starts_with(&expected) && printed.contains(" in 203 files"), "{printed}");
}

/// Returns the output lines of `find` without the locations of the versions.
pub(super) fn find_without_locations(store: &TestDir, line: &str) -> Vec<String> {
    let fate = |line: &str| line.split('\t').take(5).collect::<Vec<_>>().join(" ");
    store.beach_line(line).out.lines().map(fate).collect()
}

#[test]
fn merge_operands_blobs_columns_and_transactions_are_shown() {
    let store = copy("families");
    for (line, status, shown) in [
        (
            "get m00000 --merge-operator none",
            6,
            r#"{"t":"operand","key":"m00000","seqno":383,"value":"2"}"#,
        ),
        ("exists m00000", 0, r#""found":1"#),
        ("scan --reverse --count --merge-operator none", 6, r#""unmerged":20,"engine":"rocksdb""#),
        ("find m00000", 0, r#""kind":"merge","value_size":1,"fate":"merged""#),
        ("find --values wide", 0, r#"{"name":"city","value_size":6,"value":"Ostend"}"#),
        ("find --in blobs b00001", 0, r#""blob":{"path":"db/000021.blob","offset":68}"#),
        ("keyspaces", 0, r#""name":"empty""#),
    ] {
        let RunResult { code: ended, out: printed, .. } =
            store.beach_line(&format!("--json {line}"));
        assert!(ended == status && printed.contains(shown), "{line}: {ended} {printed}");
        assert_valid(line.split(' ').next().expect("a command"), &printed);
    }

    assert_eq!(store.beach_line("get --raw m00000").out, "0,1,2");

    let (store, get) = (copy("merged"), "get --enc hex 00000000000000003030303030303030");
    let RunResult { code: status, out: printed, .. } = store.beach_line(get);
    assert_eq!(
        (status, &*printed),
        (6, "operand\t#4\t7a22212f\noperand\t#3\t5e7b5668\nbase\t#1\t5e7b5668\n")
    );

    let RunResult { code: status, out: json, .. } = store.beach_line(&format!("--json {get}"));
    assert!(status == 6 && !json.is_empty(), "status {status}: {json}");
    assert_valid("get", &json);

    let store = copy("timestamps");
    assert_eq!(store.beach_line("get k00000 k00001").out, "at 300\nin the log\n");
    assert!(store.beach_line("find k00001").out.contains("\ttimestamp 500\n"));

    let store = copy("prepared");
    assert_eq!(store.beach_line("scan").out, "a\tplain\nb\tby a transaction\nc\tin between\n");
    let all = store.beach_line("find --prefix ").out;
    assert!(all.contains("is pending") && all.contains("was rolled back"), "{all}");

    let RunResult { code: status, out: printed, err: said, .. } =
        copy("plain-table").beach_line("scan");
    assert!(status == 5 && printed.is_empty() && said.contains("PlainTable"), "{said}");
}

/// Encodes one record of a WAL or a manifest.
fn record(bytes: &[u8]) -> Vec<u8> {
    let summed = [&[1], bytes].concat();
    let sum = masked(crc32c::crc32c(&summed)).to_le_bytes();
    [&sum[..], &(bytes.len() as u16).to_le_bytes(), &summed].concat()
}

/// Encodes space-separated words. A number becomes a varint, and any other word a length-prefixed
/// string. A final `%` stands for the trailer that ends a range deletion, and `!` for any other
/// trailer.
fn encoded(words: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    for word in words.split(' ') {
        match (word.parse(), word.split_at(word.len() - 1)) {
            (Ok(number), _) => put_varint(&mut bytes, number),
            (_, (key, "%")) => put_sized(&mut bytes, &[key.as_bytes(), &[15], &[255; 7]].concat()),
            (_, (key, "!")) => put_sized(&mut bytes, &[key.as_bytes(), &[1], &[0; 7]].concat()),
            _ => put_sized(&mut bytes, word.as_bytes()),
        }
    }
    bytes
}

/// Encodes a WAL record with one batch.
pub(super) fn batch_record(first: u64, count: u32, items: &str) -> Vec<u8> {
    record(&[&first.to_le_bytes()[..], &count.to_le_bytes(), &encoded(items)].concat())
}

impl TestDir {
    pub(super) fn append_edit(&self, edit: &str) {
        self.change("MANIFEST-000005", |it| it.extend(record(&encoded(edit))));
    }

    /// Creates a WAL with one batch.
    pub(super) fn create_wal(&self, number: u64, first: u64, count: u32, items: &str) {
        fs::write(self.db_path(&format!("{number:06}.log")), batch_record(first, count, items))
            .expect("a log");
    }
}

/// Column family 1 was flushed after WAL 10, family 0 was not, and family 7 is unknown. A
/// transaction is live if the WAL that has its commit is live.
#[test]
fn a_wal_can_be_live_for_only_some_column_families() {
    let store = copy("prepared");
    store.append_edit("200 1 201 other 2 11");
    store.create_wal(10, 100, 4, "1 x kept 5 1 x flushed 5 7 x dropped 9 5 1 y late 10 name");
    store.create_wal(11, 200, 2, "5 1 y early 11 name 5 1 z after");
    assert_eq!(store.beach_line("get x").out, "kept\n");
    let expected = [
        "[other] x #101 PUT flushed dead: a table has it",
        "[other] y #201 PUT late returned",
        "[other] y #200 PUT early shadowed",
        "[other] z #202 PUT after returned",
    ];
    assert_eq!(find_without_locations(&store, "--in other find --values --prefix "), expected);
    assert_eq!(store.beach_line("--in other scan").out, "y\tlate\nz\tafter\n");
    assert!(store.beach_line("--in #8 find x").out.contains("family was dropped"));
    assert_eq!(store.beach_line("--in #8 get x").code, 1);
}

#[test]
fn range_deletions_follow_the_order_of_their_family() {
    for (order, status, left) in [
        ("leveldb.BytewiseComparator", 0, "c\nd\n"),
        ("rocksdb.ReverseBytewiseComparator", 0, "a\nb\nc\n"),
        ("its.Own", 6, "a\nb\nc\nd\n"),
    ] {
        let store = copy("prepared");
        store.append_edit(&format!("200 1 201 other 1 {order} 2 4"));
        store.create_wal(10, 100, 6, "5 1 a v 5 1 b v 5 1 c v 5 1 d v 14 1 a c 14 1 d c");
        let RunResult { code: ended, out: printed, err: said, .. } =
            store.beach_line("--in other scan --keys-only");
        assert_eq!(
            (ended, &*printed, said.contains("BS011")),
            (status, left, status == 6),
            "{order}"
        );
        assert_eq!(store.beach_line("scan").code, 0);
    }
}

/// The SSTable deletes the range from `key/00050` to `key/00070`, but only up to its own largest
/// key. The next SSTable may have newer versions whose sequence numbers were zeroed.
#[test]
fn a_range_deletion_ends_with_its_table() {
    for (largest, status) in [("key/00065%", 0), ("key/00065!", 1)] {
        let store = copy("prepared");
        let table = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/rocksdb/tables/v5-xxh3-lz4.sst");
        let size = fs::copy(table, store.db_path("000002.sst")).expect("a table");
        store.append_edit(&format!("100 1 2 {size} a! {largest} 1 9999"));
        store.create_wal(10, 0, 1, "1 key/00065 v");
        let found = store.beach_line("find key/00065").out;
        let is_deleted =
            found.lines().find(|it| it.contains("\t#0\t")).map(|it| it.contains("range"));
        assert_eq!(is_deleted, Some(status == 1), "{found}");
    }
}

#[test]
fn the_manifest_reveals_lost_wals_and_overlapping_tables() {
    for (edit, finding) in [
        ("8196 15 2 1 1", "BW013 corruption db/000015.log"),
        ("8196 14 2 700 1", "BW007 corruption db/000014.log@0x261+91"),
        ("100 5 11 9139 k! l! 1 9 100 5 15 2098 k1! m! 1 9 6 0 11 6 0 15 6 1 11 6 6 11", "BS001"),
    ] {
        let store = copy("base");
        store.append_edit(edit);
        let RunResult { code: status, out: checked, .. } = store.beach_line("check");
        assert!(status == 3 && checked.contains(finding), "{checked}");
    }
}
