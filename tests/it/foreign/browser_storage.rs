//! Decodes IndexedDB and session storage. Chromium wrote `fixtures/leveldb/indexeddb`, and the tests
//! build the other stores row by row.
#![allow(clippy::disallowed_methods, reason = "these tests write other programs' files")]

use std::fs;

use beachdb::format::coding::{put_field, put_sized, put_varint};
use serde_json::{Value, json};

use super::wals::{PLAIN, encode_wal, manifest};
use crate::cli::schema::assert_valid;
use crate::cli::terminal;
use crate::support::process::Command;
use crate::support::{RunResult, TestDir};

const CHAT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/leveldb/indexeddb/chat.leveldb");

/// A key with its value, or with `None` for a deletion.
type Row = (Vec<u8>, Option<Vec<u8>>);

/// Copies the fixture without its blobs.
fn chat() -> TestDir {
    TestDir::copy_of("indexeddb/chat.leveldb")
}

/// Builds a store whose WAL has these rows.
fn leveldb(comparator: &str, rows: &[Row]) -> TestDir {
    let mut batch = [&1u64.to_le_bytes()[..], &(rows.len() as u32).to_le_bytes()].concat();
    for (key, value) in rows {
        put_field(&mut batch, u8::from(value.is_some()), key);
        if let Some(value) = value {
            put_sized(&mut batch, value);
        }
    }
    let store = chat();
    store.change("000003.log", |wal| *wal = encode_wal(PLAIN, 0, &[batch]));
    store.change("MANIFEST-000002", |it| *it = manifest(&[&format!("1 {comparator} 2 3 3 4 4 0")]));
    store
}

/// Builds an IndexedDB with the database `d` and the object store `я`.
fn indexeddb(rows: &[Row]) -> TestDir {
    let names = [row(b"\0\0\0\0\xc9\0\x01\0d", b"\x01"), row(b"\0\x01\0\0\x32\x01\0", b"\x04\x4f")];
    leveldb("idb_cmp1", &[&names, rows].concat())
}

fn row(key: &[u8], value: &[u8]) -> Row {
    (key.to_vec(), Some(value.to_vec()))
}

fn record_key(encoded: &[u8]) -> Vec<u8> {
    [b"\0\x01\x01\x01", encoded].concat()
}

fn number(key: f64) -> Vec<u8> {
    record_key(&[&[3][..], &key.to_le_bytes()].concat())
}

fn field(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    put_field(&mut bytes, tag, content);
    bytes
}

fn serialized(text: &str) -> Vec<u8> {
    [b"\xff\x14\xff\x0f", &field(b'"', text.as_bytes())[..]].concat()
}

fn value(version: u64, text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    put_varint(&mut bytes, version);
    [bytes, serialized(text)].concat()
}

fn put(key: f64, text: &str) -> Row {
    row(&number(key), &value(1, text))
}

/// The row that holds the state of transaction 7.
fn transaction(is_open: bool) -> Row {
    row(b"\0\0\0\0\x32\x01\x07", if is_open { b"\x0a\x02\x08\x01" } else { b"" })
}

fn undo_key(index: i64) -> Vec<u8> {
    [&b"\0\0\0\0\x32\x02\x07\0"[..], &(i64::MAX - index).to_be_bytes()].concat()
}

/// A task of transaction 7 that restores a row.
fn undo(index: i64, (key, value): Row) -> Row {
    let task = match value {
        Some(value) => field(0x0a, &[field(0x0a, &key), field(0x12, &value)].concat()),
        None => field(0x12, &field(0x0a, &key)),
    };
    row(&undo_key(index), &task)
}

/// Returns some columns of a command's output, with `; ` between the lines. Also checks the exit
/// status and the JSON output.
#[track_caller]
fn columns(store: &TestDir, line: &str, status: i32, indexes: &[usize]) -> String {
    let (text, json) = (store.beach_line(line), store.beach_line(&format!("{line} --json")));
    assert_eq!((text.code, json.code), (status, status), "{line}: {}", text.err);
    assert_valid(&line[..4], &json.out);
    let pick = |line: &str| {
        let cells: Vec<_> = line.split('\t').collect();
        indexes.iter().map(|index| cells[*index]).collect::<Vec<_>>().join(" ")
    };
    text.out.lines().map(pick).collect::<Vec<_>>().join("; ")
}

/// The values include a file, a compressed value and a value in a blob.
#[test]
fn records_and_rows_have_the_values_that_chromium_stored() {
    let scan = |option| -> Vec<Value> {
        let mut command = Command::new("beach");
        let ran = command.current_dir(CHAT).args(["--db", ".", "scan", "--json", option]).assert();
        let text = String::from_utf8(ran.success().get_output().stdout.clone()).expect("text");
        text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
    };

    let (records, rows) = (scan("--records"), scan("--decode=chromium"));
    let [control, _, long, random, russian, _, _summary] = &records[..] else {
        panic!("six records")
    };

    let value = json!({"text": "plain control", "amount": 1250});
    assert_eq!(
        *control,
        json!({"t": "record", "database": "chat", "store": "m", "key": "control", "value": value})
    );
    assert!(long["value"]["log"].to_string().contains("the password is swordfish"));
    assert_eq!(random["value"]["t"].as_str().map(str::len), Some(87_399));
    assert_eq!(russian["value"]["text"], "Привет, встреча в 5");
    assert_eq!(russian["value"]["file"]["name"], "a.txt");

    assert_eq!(rows.len(), scan("--quiet").len());
    for it in &records[..6] {
        assert!(
            rows.iter().any(|row| row["decoded_key"] == it["key"] && row["decoded"] == it["value"])
        );
    }
}

#[test]
fn a_terminal_shows_records_unless_an_option_refers_to_rows() {
    if !terminal::is_available() {
        return;
    }
    for (line, has_records) in [
        ("scan --match ru", true),
        ("find ru", true),
        ("scan --match ru --enc escape", false),
        ("find --match ru --values --physical", false),
    ] {
        let mut command = Command::new("beach");
        command.args(["--db", CHAT, "--decode", "chromium"]).args(line.split(' '));
        let (is_success, shown) = terminal::run(command);
        assert!(is_success && shown.contains("Привет"), "{shown}");
        assert_eq!(shown.contains("\"ru\""), has_records, "{shown}");
    }
}

#[test]
fn keys_of_every_type_are_decoded_sorted_and_matched() {
    let others: [&[u8]; 5] = [
        b"\x04\x02\x01\x01\0a\x04\0",
        b"\x06\x02\0\xff",
        b"\x01\x02\x4f\x60\x59\x7d",
        b"\x01\x03\0a\0b\0c",
        b"\x02\0\0\0\0\0\0\0\0",
    ];
    let keys = others.map(record_key).into_iter().chain([10.0, 1.0, -2.5, 2.0].map(number));
    let store = indexeddb(&keys.map(|key| row(&key, &value(1, "v"))).collect::<Vec<_>>());
    let scan = |options, indexes| columns(&store, &format!("scan --records {options}"), 0, indexes);
    let all = r#"-2.5; 1; 2; 10; "1970-01-01T00:00:00.000Z"; "abc"; "你好"; "00ff"; ["a",[]]"#;
    assert_eq!(scan("--keys-only", &[2]), all);
    assert_eq!(scan("--match 你*", &[0, 1, 2, 3]), r#"d я "你好" "v""#);
    assert_eq!(scan("--reverse --limit 2", &[2]), r#"["a",[]]; "00ff""#);
    assert_eq!(scan("--prefix 1 --count", &[0]), "3");
    assert_eq!(scan("--match 2 --values-only", &[0]), r#""v""#);
}

/// As varints, these versions look like the header of a serialized value.
#[test]
fn a_version_number_is_not_taken_for_a_header() {
    let store =
        indexeddb(&[2303, 2431, 2559, 2687].map(|it| row(&number(it as f64), &value(it, "ok"))));
    assert_eq!(columns(&store, "scan --decode chromium --match 2???", 0, &[1]), "ok; ok; ok; ok");
}

/// The transaction deletes 1 and 5, overwrites 2 twice, and creates 3.
#[test]
fn an_open_transaction_is_undone() {
    let mut rows = [1.0, 2.0, 4.0, 5.0].map(|key| put(key, "old")).to_vec();
    rows.extend([(number(1.0), None), (number(5.0), None), put(2.0, "new"), put(3.0, "new")]);
    rows.extend([transaction(true), undo(0, put(1.0, "old")), undo(1, put(5.0, "old"))]);
    rows.extend([undo(2, put(2.0, "old")), undo(3, (number(3.0), None))]);
    rows.extend([put(2.0, "newer"), undo(4, put(2.0, "new"))]);
    let store = indexeddb(&rows);
    assert_eq!(
        columns(&store, "scan --records", 0, &[2, 3]),
        r#"1 "old"; 2 "old"; 4 "old"; 5 "old""#
    );
    assert_eq!(columns(&store, "scan --records --reverse --limit 3", 0, &[2]), "5; 4; 2");
    let pending = "dead: its transaction is pending";
    assert_eq!(
        columns(&store, "find --records 2", 0, &[6]),
        format!("{pending}; {pending}; returned")
    );
    let RunResult { code: status, err: warning, .. } = store.beach_line("scan --decode chromium");
    assert!(status == 6 && warning.contains("1 uncommitted transaction"), "{warning}");

    rows.push(row(&undo_key(5), b"invalid"));
    assert_eq!(indexeddb(&rows).beach_line("scan --records").code, 6);
    rows.push(transaction(false));
    assert_eq!(
        columns(&indexeddb(&rows), "scan --records", 0, &[2, 3]),
        r#"2 "newer"; 3 "new"; 4 "old""#
    );
}

/// Chromium deletes a database's name at once, and its records some time later.
#[test]
fn only_find_shows_the_records_of_a_deleted_database() {
    let range = [field(0x0a, b"\0\x01\0\0\0"), field(0x12, b"\0\x02\0\0\0")].concat();
    let store = indexeddb(&[
        put(1.0, "gone"),
        row(b"\0\x02\x01\x01\x01\0", &value(1, "kept")),
        (b"\0\0\0\0\xc9\0\x01\0d".to_vec(), None),
        row(b"\0\0\0\0\x32\x02\x07\x01\0\0\0\0\0\0\0\0", &field(0x12, &range)),
        transaction(false),
    ]);
    assert_eq!(columns(&store, "scan --records", 0, &[0, 1, 3]), r#"#2 #1 "kept""#);
    assert_eq!(columns(&store, "find --records 1", 0, &[0, 1, 5, 6]), r#"d я "gone" shadowed"#);
    assert_eq!(store.beach_line("find --records 9").code, 1);
}

/// Both blobs have the same size, so only the sequence numbers assign them to their versions.
#[test]
fn each_version_of_a_deleted_record_gets_its_own_blob() {
    let (key, list) = (b"\0\x01\x01\x01\x01\x01\0k", b"\0\x01\x01\x03\x01\x01\0k");
    let store = indexeddb(&[
        row(key, b"\x01\xff\x11\x01\x0e\0"),
        row(list, b"\0\x02\0\x0e"),
        row(key, b"\x02\xff\x11\x01\x0e\0"),
        row(list, b"\0\xab\x02\0\x0e"),
        (key.to_vec(), None),
        (list.to_vec(), None),
    ]);
    let compressed = [b"\xff\x11\x02\x09\x20", &serialized("new")[..]].concat();
    for (name, content) in [("00/2", serialized("original")), ("01/12b", compressed)] {
        let path = store.path("db.blob/1").join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        fs::write(path, content).expect("a blob");
    }
    assert_eq!(
        columns(&store, "find --records k", 0, &[4, 5]),
        r#"DEL ; PUT "new"; PUT "original""#
    );
    assert!(
        columns(&store, "find --decode chromium --values --match k", 0, &[3])
            .contains("new; original")
    );
    store.change("../db.blob/1/00/2", |blob| blob.push(0));
    assert!(columns(&store, "find --records k", 6, &[5]).contains("the expected 14 bytes"));
}

#[test]
fn records_that_cannot_be_decoded_are_counted() {
    let store = indexeddb(&[
        put(1.0, "intact"),
        row(&number(2.0), b"\x01some text"),
        row(&number(3.0), b"\x01\xff\x11\x02\xff\xff\xff\xff\x0f"),
        row(&record_key(&b"\x04\x01".repeat(100_000)), &value(1, "deep")),
    ]);
    let values = columns(&store, "scan --records", 6, &[3]);
    assert!(["intact", "some text", "deep"].iter().all(|it| values.contains(it)), "{values}");
    assert!(store.beach_line("scan --records").err.contains("could not fully decode 3 records"));
    for line in ["scan --records", "scan --decode chromium", "find --records rand"] {
        let RunResult { code: status, out: json, .. } =
            chat().beach_line(&format!("{line} --json"));
        assert!(
            status == 6 && json.contains("1/00/2 is missing") && json.contains(r#""undecoded":1"#)
        );
    }
}

#[test]
fn a_single_file_is_decoded() {
    let store = chat();
    for name in ["CURRENT", "MANIFEST-000002"] {
        fs::remove_file(store.db_path(name)).expect("a file");
    }
    for (tool, line) in [
        ("beach-walDump", "--ops --decode chromium db/000003.log"),
        ("beach-walDump", "--ops --json --decode chromium db/000003.log"),
        ("beach", "wal --decode chromium db/000003.log --ops"),
    ] {
        let RunResult { code: status, out: listed, err: warning, .. } =
            store.tool_line(tool, line, "");
        assert!(status == 6 && warning.contains("1 record;"), "{line}: {warning}");
        assert!(listed.contains("Привет") && listed.contains("password is swordfish"), "{line}");
    }
    assert!(store.beach_line("scan --records").out.contains("chat\tm\t\"ru\"\t{\"text\":\"Привет"));
}

#[test]
fn session_storage_is_decoded() {
    let text: Vec<_> = "一 Привет".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let store = leveldb(
        "leveldb.BytewiseComparator",
        &[row(b"map-12-tab", &text), row(b"next-map-id", b"13")],
    );
    assert_eq!(columns(&store, "scan --decode chromium", 0, &[1]), "一 Привет; 13");
    assert_eq!(store.beach_line("get --decode chromium map-12-tab").out, "一 Привет\n");
    for mistake in ["scan --records", "scan --decode jsno", "get map-12-tab --decode jsno"] {
        assert_eq!(store.beach_line(mistake).code, 2, "{mistake}");
    }
}

/// The rows are those that Chromium writes for these items.
#[test]
fn a_value_of_local_storage_reaches_a_script_unescaped() {
    let wide = |units: &[u16]| {
        [0].into_iter().chain(units.iter().flat_map(|it| it.to_le_bytes())).collect::<Vec<u8>>()
    };
    let state = r#"{"name":"Ада \"A\""}"#;
    let store = leveldb(
        "leveldb.BytewiseComparator",
        &[
            row(b"META:site", b"\x08\xed\xc6\xa3\xa8\xee\xca\xf0\x17\x10>"),
            row(b"_site\0\x01draft", &wide(&[0x41f, 0xd83d])),
            row(b"_site\0\x01state", &wide(&state.encode_utf16().collect::<Vec<_>>())),
        ],
    );

    let mut get = Command::new("beach");
    get.arg("--db").arg(store.db()).args([
        "get",
        "--raw",
        "--decode",
        "chromium",
        "--",
        "site state",
    ]);
    assert_eq!(get.output().expect("it runs").stdout, state.as_bytes());

    assert_eq!(
        store.beach_line("scan --decode chromium -0 --match *state").out,
        format!("site state\t{state}\0")
    );
    assert_eq!(
        store.beach_line("scan --decode chromium --values-only --match *draft").out,
        "П\u{fffd}\n"
    );

    let metadata = store.beach_line("scan --decode chromium --values-only META").out;
    assert!(
        metadata.starts_with(r#"{"modified":"2026-12-29T"#) && metadata.contains(r#""size":62"#),
        "{metadata}"
    );
}

#[test]
fn a_plain_scan_and_a_wrong_path_lead_to_the_records() {
    let store = chat();
    assert!(store.beach_line("scan").err.contains("`scan --records`"));
    let RunResult { code: status, err: said, .. } = store.beach_line("--db typo scan --records");
    assert!(status == 5 && !said.contains("is not one"), "{said}");
}

#[test]
fn a_quota_exceeded_error_is_decoded() {
    let stored = hex::decode(
        "02ff15fe000000000000000000000000ff105c710466756c6c00010000000000001440000000000000000000",
    );
    let store = indexeddb(&[row(&number(1.0), &stored.expect("hex"))]);
    let RunResult { code: status, out, .. } = store.beach_line("scan --records --values-only");
    let error =
        json!({"$type": "QuotaExceededError", "message": "full", "quota": 5, "requested": null});
    assert_eq!((status, serde_json::from_str::<Value>(&out).ok()), (0, Some(error)), "{out}");
}
