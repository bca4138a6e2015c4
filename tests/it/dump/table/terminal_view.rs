//! The terminal view of `beach-sstDump`, and its ways to name a store.
#![allow(clippy::disallowed_methods, reason = "these tests prepare files for the tool")]

use std::fs;
use std::path::{Path, PathBuf};

use beachdb::inspect::Compression;

use crate::inspect::table::builders::{read, small, table};
use crate::support::{RunResult, SST, TestDir};

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(name)
}

/// Runs the tool at 80 columns. An empty `beach_db` counts as unset.
fn run(beach: &TestDir, beach_db: &str, words: &[&str]) -> RunResult {
    let mut command = beach.command(SST);
    RunResult::of_text(command.env("COLUMNS", "80").env("BEACH_DB", beach_db).args(words))
}

/// Returns the terminal view of a path. Checks that the view fits 80 columns, and that its exit
/// status is that of the physical view.
fn pretty(beach: &TestDir, path: &str) -> RunResult {
    let ran = run(beach, "", &["--pretty", path]);
    assert!(ran.out.lines().all(|line| line.chars().count() <= 80), "{}", ran.out);
    assert_eq!(ran.code, run(beach, "", &["--physical", path]).code, "{path}: {}", ran.err);
    ran
}

fn pretty_file(bytes: &[u8]) -> RunResult {
    let beach = TestDir::sand();
    fs::write(beach.path("t.sst"), bytes).expect("a file");
    pretty(&beach, "t.sst")
}

fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part} is missing from:\n{text}");
    }
}

#[test]
fn a_file_is_shown_as_a_summary_a_bar_and_its_first_entries() {
    let ran = pretty_file(&small(Compression::Lz4));
    assert_has(
        &ran.out,
        &[
            "first key     shore:000\nlast key      shore:023\n",
            "28, including 4 tombstones",
            "compression   lz4",
            "compaction of 2 SSTables into L1, job 3, 2023-11-14 22:13:20 UTC",
            "█ data blocks",
            "▒ Bloom filter",
            "  102  put   shore:002  sand 2\n",
            "and 18 more entries",
        ],
    );
    assert_eq!(ran.err, "");
}

#[test]
fn long_keys_and_values_are_shortened() {
    let entry = (vec![b'k'; 500], 1, Some(vec![0x1b; 500]));
    let ran = pretty_file(&table(1, 160, Compression::None, [entry]));
    assert!(!ran.out.contains('\x1b'));
    assert_has(&ran.out, &["k…"]);
    assert_eq!(ran.err, "");
}

#[test]
fn the_first_findings_are_shown_and_the_others_are_counted() {
    let mut bytes = small(Compression::None);
    let mut blocks = read(&bytes).expect("a reading").parts;
    blocks.retain(|part| part.name.starts_with("data block"));
    for block in &blocks {
        bytes[block.offset as usize + 10] ^= 0xff;
    }
    let ran = pretty_file(&bytes);
    assert_eq!((ran.code, ran.out.matches("corruption BT005 at offset 0x").count()), (3, 5));
    assert_has(&ran.out, &[&format!("and {} more finding", blocks.len() - 5)]);
}

#[test]
fn a_store_has_one_row_for_each_sstable_and_a_total() {
    let beach = TestDir::busy();
    let names = beach.names(".sst");
    let ran = pretty(&beach, "sand");
    assert_eq!(ran.out.matches(".sst").count(), names.len(), "{}", ran.out);
    assert_has(&ran.out, &["tombstones  first key", &format!("total: {} SSTable", names.len())]);
    beach.change(&names[0], |bytes| bytes[20] ^= 0x11);
    let ran = pretty(&beach, "sand");
    assert_eq!(ran.code, 3);
    assert_has(&ran.out, &["corruption BT005 at offset 0x0"]);
}

#[test]
fn keyspaces_appear_by_name() {
    let beach = TestDir::sand();
    for words in [&["put", "--in", "users", "ada", "1"][..], &["flush"]] {
        assert_eq!(beach.tool("beach", &[words, &["--db", "sand"]].concat()).code, 0);
    }
    let ran = pretty(&beach, &format!("sand/{}", beach.names(".sst")[0]));
    assert_has(&ran.out, &["[users] ada", "flush into L0, job "]);
}

#[test]
fn a_store_without_sstables_names_beach_flush() {
    let beach = TestDir::wal_of(1);
    assert_has(&pretty(&beach, "sand").out, &["has no SSTables", "beach flush"]);
    let piped = run(&beach, "", &["sand"]);
    assert_eq!((piped.code, piped.out.as_str()), (0, ""));
    assert_has(&piped.err, &["has no SSTables", "beach flush"]);
    assert!(!run(&beach, "", &["nowhere"]).err.contains("beach flush"));
}

#[test]
fn foreign_sstables_and_stores_have_the_same_view() {
    let mut bytes = fs::read(fixture("rocksdb/tables/v0-crc32c-lz4.sst")).expect("a fixture");
    assert_has(
        &pretty_file(&bytes).out,
        &[
            "first key     key/00000\nlast key      key/00249\n",
            "261, including 4 tombstones, in 14 data blocks",
            "rocksdb.BuiltinBloomFilter",
            "RocksDB SSTable",
            "and 251 more entries",
        ],
    );
    bytes[20] ^= 0xff;
    let corrupt = pretty_file(&bytes);
    assert_eq!(corrupt.code, 3);
    assert_has(&corrupt.out, &["at offset 0x0"]);
    let store = pretty(&TestDir::sand(), &fixture("rocksdb/base").to_string_lossy());
    assert_has(&store.out, &["tombstones  first key", "total: "]);
}

#[test]
fn the_db_option_and_the_environment_replace_the_path() {
    let beach = TestDir::busy();
    for command in [&[][..], &["histogram"], &["doctor"]] {
        let expected = run(&beach, "", &[command, &["sand"]].concat()).out;
        assert!(!expected.is_empty());
        assert_eq!(run(&beach, "", &[command, &["--db", "sand"]].concat()).out, expected);
        assert_eq!(run(&beach, "sand", command).out, expected);
        assert_eq!(run(&beach, "", command).code, 2);
    }
}
