//! A copy of another engine's store is exact, or it fails. A selection means the keys as they are listed.

use std::fs;

use super::rocksdb::copy;
use crate::cli::schema::assert_valid;
use crate::support::{RunResult, TestDir};

#[test]
fn only_a_lenient_load_accepts_the_dump_of_a_store_that_lost_keys() {
    let store = TestDir::copy_of("small");
    fs::remove_file(store.db_path("000005.ldb")).expect("an SSTable");
    assert_valid("dump", &store.beach_line("dump").out);

    for format in ["ndjson", "tsv", "csv"] {
        let RunResult { code: status, out: dump, .. } =
            store.beach_line(&format!("dump --format {format}"));
        assert_eq!(status, 3);
        let load =
            |options| store.tool_line("beach", &format!("--db {format} load {options}"), &dump);

        let RunResult { code: status, err: why, .. } = load("--sorted");
        assert!(status == 3 && why.contains("the dump is incomplete"), "{format}: {why}");
        assert_ne!(store.beach_line(&format!("--db {format} scan --count")).out, "112\n");
        assert_eq!(load("--lenient").code, 6);
        assert_eq!(store.beach_line(&format!("--db {format} scan --count")).out, "112\n");
    }
}

#[test]
fn an_unknown_comparator_gives_status_6_until_it_is_trusted() {
    let store = TestDir::copy_of("reverse");
    for line in ["scan", "get absent", "dump", "diff db db", "find --prefix k"] {
        let RunResult { code: status, out, err: why, .. } = store.beach_line(line);
        assert!(status == 6 && (out + &why).contains("--trust-comparator"), "{line}: {why}");
        assert!(store.beach_line(&format!("{line} --trust-comparator")).code <= 1, "{line}");
    }
    assert_eq!(store.beach_line("check").code, 0);
    assert_eq!(copy("families").beach_line("scan --in blobs").code, 0);
}

/// The bytes 15 and 3 stand for a range deletion, and for an integer key of rocksdict.
#[test]
fn a_range_deletion_of_rocksdict_applies_unless_it_has_integer_keys() {
    for (range, status) in [("a c", 0), ("\u{3}a \u{3}c", 6)] {
        let store = copy("prepared");
        store.append_edit("1 rocksdict");
        store.create_wal(10, 100, 1, &format!("15 {range}"));
        let RunResult { code: found, out, err: why, .. } = store.beach_line("scan --keys-only");
        assert_eq!((found, out == "c\n"), (status, status == 0), "{out}{why}");
    }
}

#[test]
fn diff_pairs_a_renamed_column_family_with_the_keyspace_that_load_made() {
    let store = copy("prepared");
    for edit in ["200 1 201 empty", "200 2 201 #tags", "200 3 201 users"] {
        store.append_edit(edit);
    }
    store.create_wal(10, 100, 2, "5 2 k tagged 5 3 k named");
    let dump = store.beach_line("dump").out;
    assert_eq!(store.tool_line("beach", "--db new load --sorted", &dump).code, 0);

    for line in ["diff db new", "diff new db", "diff db new --in #3"] {
        let RunResult { code: status, out, err: why, .. } = store.beach_line(line);
        assert_eq!(status, 0, "{line}: {out}{why}");
    }
}

#[test]
fn a_later_format_of_pebble_is_refused() {
    let store = TestDir::copy_of("../pebble-columnar/format-7");
    for (version, status) in [("026", 0), ("027", 5)] {
        fs::write(store.db_path(&format!("marker.format-version.000099.{version}")), "")
            .expect("a file");
        for line in ["scan", "dump", "check"] {
            assert_eq!(store.beach_line(line).code, status, "{version} {line}");
        }
    }
}

#[test]
fn options_select_decoded_keys_as_they_are_listed_or_are_refused() {
    let store = TestDir::copy_of("chromium");
    let count =
        |line: &str| store.beach_line(&format!("scan --count --decode=chromium {line}")).out;
    assert_ne!(count("--prefix http://127"), "0\n");
    assert_eq!(count("--prefix http://127"), count("--match http://127*"));

    for key in ["05", "0c", "1e"] {
        assert_eq!(
            store.beach_line(&format!("--db new put --enc hex 00000000000000{key} 76")).code,
            0
        );
    }
    let run = |line: &str| store.beach_line(&format!("--db new --decode-keys uint-be {line}"));
    for line in ["scan --prefix 12", "find 12", "find --prefix 1", "wal --key 12"] {
        let RunResult { code: status, out, err: why, .. } = run(line);
        assert!(status == 0 && out.contains("12") && !out.contains("30\t"), "{line}: {out}{why}");
    }
    for line in
        ["scan --from 10", "dump --to 20", "del --dry-run --prefix 1", "diff new new --prefix 1"]
    {
        assert_eq!(run(line).code, 2, "{line}");
    }
    assert_eq!(run("scan --keys-only --enc hex --from 000000000000000a").out, "12\n30\n");
}

#[test]
fn in_selects_an_object_store_of_an_indexeddb() {
    let store = TestDir::copy_of("indexeddb/chat.leveldb");
    let all = store.beach_line("scan --records --keys-only").out;
    let selected = store.beach_line("scan --records --keys-only --in m").out;
    let expected = all.lines().filter(|line| line.starts_with("chat\tm\t"));
    assert!(!selected.is_empty() && selected.lines().eq(expected), "{selected}");

    for line in ["scan --records --in mm", "find --records --in mm control"] {
        let RunResult { code: status, err: why, .. } = store.beach_line(line);
        assert!(status == 2 && why.contains("the nearest name is m"), "{why}");
    }
}
