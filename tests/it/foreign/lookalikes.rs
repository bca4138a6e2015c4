//! Healthy files of other programs that resemble corrupt files of ours.
#![allow(clippy::disallowed_methods, reason = "these tests write other programs' files")]

use std::fs;

use super::rocksdb::copy;
use crate::support::RunResult;

fn with_crc(bytes: &[u8]) -> Vec<u8> {
    [bytes, &crc32c::crc32c(bytes).to_be_bytes()].concat()
}

/// The files follow the format documents of the BeachDB that is written in Go.
#[test]
fn the_files_of_the_go_project_are_named() {
    let store = copy("ttl");
    store.db_files().try_for_each(fs::remove_file).expect("an empty directory");

    let record = |magic: &[u8]| {
        let payload = [3; 40];
        [magic, &[1, 1, 0, 0, 0, 40], &crc32c::crc32c(&payload).to_be_bytes(), &payload].concat()
    };
    let table = [vec![7; 90], with_crc(&[&b"BEACHSST"[..], &[0; 28]].concat())].concat();
    for (name, bytes) in [
        ("CURRENT", b"MANIFEST-000001\n".to_vec()),
        ("MANIFEST-000001", record(b"BEACHMAN")),
        ("beachdb.wal", record(b"BEACHWAL")),
        ("00000000000000000001.sst", table),
    ] {
        fs::write(store.db_path(name), bytes).expect("a file");
    }

    for (tool, line) in [
        ("beach", "scan"),
        ("beach", "check"),
        ("beach", "put tide low"),
        ("beach", "repair -o new"),
        ("beach", "diff db db"),
        ("beach-walDump", "db"),
        ("beach-walDump", "db/beachdb.wal"),
        ("beach-manifest", "db"),
        ("beach-manifest", "db/MANIFEST-000001"),
        ("beach-sstDump", "db"),
        ("beach-sstDump", "db/00000000000000000001.sst"),
    ] {
        let RunResult { code: status, err: said, .. } = store.tool_line(tool, line, "");
        assert!(status == 5 && said.contains("written in Go"), "{tool} {line}: {status} {said}");
    }

    assert_eq!(store.db_files().count(), 4);
}

#[test]
fn blob_files_are_named() {
    let store = copy("columns-in-blobs");
    let pebble = [&[1; 100][..], "\u{1fab3}\u{1f980}".as_bytes()].concat();
    fs::write(store.db_path("000006.blob"), pebble).expect("a file");
    for (name, engine) in [("db/000006.blob", "Pebble"), ("db/000013.blob", "RocksDB")] {
        for tool in ["beach-sstDump", "beach-walDump"] {
            let RunResult { code: status, err: said, .. } = store.tool_line(tool, name, "");
            assert!(status == 5 && said.contains(&format!("a blob file of {engine}")), "{said}");
        }
    }
}

#[test]
fn web_storage_in_sqlite_is_named() {
    let store = copy("ttl");
    let profile = store.path("profile/Default");
    fs::create_dir_all(&profile).expect("a directory");
    fs::write(profile.join("LocalStorage"), "SQLite format 3\0CREATE TABLE map_entries(")
        .expect("a file");
    for path in ["profile", "profile/Default/LocalStorage"] {
        let RunResult { code: status, err: said, .. } =
            store.beach_line(&format!("--db {path} scan"));
        assert!(status == 5 && said.contains("in SQLite, which BeachDB does not read"), "{said}");
    }
}

#[test]
fn a_renamed_copy_of_indexeddb_in_sqlite_is_named() {
    let store = copy("ttl");
    fs::create_dir_all(store.path("copy/site")).expect("a directory");
    fs::write(store.path("copy/site/ABC"), "SQLite format 3\0CREATE TABLE indexed_db_metadata")
        .expect("a file");
    assert!(
        store.beach_line("--db copy scan").err.contains("in SQLite, which BeachDB does not read")
    );
}
