//! `--unverified` prints the readable beginning of a truncated or corrupt value.
#![allow(clippy::disallowed_methods, reason = "these tests make other programs' files")]

use std::fs;

use beachdb::foreign::format::record::{BLOCK_SIZE, masked};
use serde_json::Value;

use super::tables::{internal_key, tables, varints};
use super::wals::{NUMBERED, PLAIN, SYNCED, batch, encode_wal};
use crate::cli::schema::assert_valid;
use crate::support::{RunResult, TestDir};

/// Returns a compressible value of about 12 bytes for each item.
fn wallet(item_count: u64) -> String {
    let items = (0..item_count).map(|it| format!("item:{},", it * it % 999_983));
    format!("vault:NOT-A-REAL-VAULT,{}", items.collect::<String>())
}

/// Encodes a block with one entry.
fn block(key: &[u8], value: &[u8]) -> Vec<u8> {
    [&varints(&[0, key.len(), value.len()]), key, value, &[0, 0, 0, 0, 1, 0, 0, 0]].concat()
}

/// Builds a LevelDB SSTable with one entry, in a block with Snappy compression.
pub(super) fn leveldb_table(key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut file = Vec::new();
    let mut append = |content: &[u8]| {
        let mut packed = snap::raw::Encoder::new().compress_vec(content).expect("compressed");
        let handle = varints(&[file.len(), packed.len()]);
        packed.push(1);
        file.extend([&packed[..], &masked(crc32c::crc32c(&packed)).to_le_bytes()].concat());
        handle
    };
    let data = append(&block(key, value));
    let mut footer = [append(&[0, 0, 0, 0, 1, 0, 0, 0]), append(&block(key, &data))].concat();
    footer.resize(40, 0);
    [file, footer, 0xdb47_7524_8b80_fb57_u64.to_le_bytes().into()].concat()
}

/// Runs a tool with `--unverified` on a file that has these bytes.
fn recover(store: &TestDir, tool: &str, bytes: &[u8]) -> RunResult {
    store.file("it", bytes);
    let ran = store.tool_line(tool, "--unverified --json it", "");
    assert_valid("unverified", &ran.out);
    ran
}

/// Returns the unverified values that a tool printed.
fn unverified(ran: &RunResult) -> Vec<Value> {
    let objects = ran.out.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    objects.filter(|it| it["t"] == "unverified").collect()
}

fn value(entry: &Value) -> &str {
    entry["value"].as_str().expect("text")
}

/// The zeros replace a fragment's header, and the rest of the value must still be in place.
#[test]
fn a_corrupt_wal_record_yields_every_surviving_byte() {
    let (store, wallet) = (TestDir::copy_of("small"), wallet(8000));
    let records = [batch(1, 1, "1 intact yes"), batch(2, 2, &format!("0 gone 1 data {wallet}"))];
    for layout in [PLAIN, NUMBERED, SYNCED] {
        let mut wal = encode_wal(layout, 9, &records);
        assert!(unverified(&recover(&store, "beach-walDump", &wal).expect(1)).is_empty());
        let ran = recover(&store, "beach-walDump", &wal[..wal.len() - 2000]);
        let found = unverified(&ran);
        assert_eq!((ran.code, found.len(), &found[0]["kind"]), (6, 2, &"del".into()));
        assert!(found[1]["seqno"] == 3 && found[1]["value_size"] == wallet.len());
        assert!(value(&found[1]) == &wallet[..wallet.len() - 2000], "{layout:?}");
        wal[BLOCK_SIZE..][..4096].fill(0);
        let ran = recover(&store, "beach-walDump", &wal);
        let found = unverified(&ran);
        let same = value(&found[1]).bytes().zip(wallet.bytes()).filter(|(a, b)| a == b).count();
        assert_eq!((ran.code, same), (3, wallet.len() - 4096 + layout.1), "{layout:?}");
    }
}

#[test]
fn the_commands_that_miss_a_truncated_value_suggest_the_option() {
    let store = TestDir::copy_of("small");
    let wal = encode_wal(PLAIN, 0, &[batch(500, 1, &format!("1 data {}", wallet(4000)))]);
    for name in ["000010.log", "../renamed"] {
        fs::write(store.db_path(name), &wal[..40_000]).expect("a file");
    }
    for line in ["get data", "find data", "check", "wal db", "wal --pretty db", "wal renamed"] {
        let RunResult { code: status, out: printed, err: said, .. } = store.beach_line(line);
        let all = printed + &said;
        assert!(status < 2 && all.contains("run: beach-walDump --unverified "), "{line}: {all}");
    }
    let printed = store.beach_line("wal --unverified db").out;
    assert!(printed.starts_with("data\t#500\tPUT\tunverified, 39965 of "), "{printed:.99}");
}

/// The truncated file has no intact block, so this also runs the most expensive search for blocks.
#[test]
fn a_corrupt_block_yields_the_beginning_of_its_value() {
    let (store, wallet) = (TestDir::copy_of("small"), wallet(4000));
    let mut table = leveldb_table(&internal_key("data", 7, 1), wallet.as_bytes());
    assert!(unverified(&recover(&store, "beach-sstDump", &table).expect(1)).is_empty());
    let middle = table.len() / 2;
    table[middle..][..4096].fill(0);
    for bytes in [&table[..], &table[..middle]] {
        let ran = recover(&store, "beach-sstDump", bytes);
        let found = unverified(&ran);
        assert_eq!((ran.code, &found[0]["key"]), (3, &"data".into()));
        let printed = store.beach_line("sst --unverified it").out;
        assert!(printed.contains(&wallet[..wallet.len() * 45 / 100]));
        assert!(store.beach_line("sst it").err.contains("run: beach-sstDump --unverified it"));
    }
}

/// Cuts each fixture inside its first block. Zstandard yields only whole blocks of its own, so it
/// gets a larger input.
#[test]
fn every_compression_yields_a_beginning() {
    let store = TestDir::copy_of("small");
    let is_wanted = |name: &str| {
        name < "v6" && !["zstd", "dictionary", "samekeys"].iter().any(|it| name.contains(it))
    };
    for (name, bytes) in tables().into_iter().filter(|it| is_wanted(&it.0)) {
        let found = unverified(&recover(&store, "beach-sstDump", &bytes[..110]));
        let first = found.first().map(value);
        assert_eq!(first, Some("kelp crab gull dune wave gull gull sand"), "{name}");
    }
    let wallet = "NOT-A-REAL-VAULT".repeat(8190) + &wallet(100);
    let content = block(&internal_key("data", 7, 1), wallet.as_bytes());
    let level = ruzstd::encoding::CompressionLevel::Fastest;
    let zstd = ruzstd::encoding::compress_to_vec(&content[..], level);
    for packed in [zstd, miniz_oxide::deflate::compress_to_vec_zlib(&content, 6)] {
        let found = unverified(&recover(&store, "beach-sstDump", &packed[..packed.len() - 50]));
        assert!(value(&found[0]).len() > 130_000 && wallet.starts_with(value(&found[0])));
    }
}
