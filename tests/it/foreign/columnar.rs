//! Pebble's columnar SSTables. The digests are those of an independent decoder.
#![allow(clippy::disallowed_methods, reason = "these tests change other programs' files")]

use std::fs;
use std::path::Path;

use beachdb::foreign::store::parts::{ForeignItem, read_foreign_table};
use beachdb::vfs::sim::SimVfs;
use beachdb::vfs::{Access, Vfs};

use crate::support::{RunResult, TestDir, by_tier};

fn copy(format: u32) -> TestDir {
    TestDir::copy_of(&format!("../pebble-columnar/format-{format}"))
}

/// Reads an SSTable, and returns its keys and values with the number of problems.
fn read(bytes: &[u8]) -> beachdb::Result<(Vec<Vec<u8>>, u64)> {
    let (disk, mut entries) = (SimVfs::new(), Vec::new());
    disk.install("table", bytes)?;
    let file = disk.open(Path::new("table"), Access::Read)?;
    let totals = read_foreign_table::<beachdb::Error>(&file, (None, true), &mut |item| {
        if let ForeignItem::Entry(entry) = item {
            entries.push([entry.key, entry.value].concat());
        }
        Ok(())
    })?;
    Ok((entries, totals.corrupt))
}

#[test]
fn every_command_reads_the_stores_of_kubo() {
    for (format, digest) in [(5, (295, 0xfeaa_69b9)), (7, (295, 0xd147_4ec0))] {
        let store = copy(format);
        assert_eq!(store.digest(""), digest);
        assert_eq!(store.beach_line("check").code, 0);
        let keys = store.beach_line("scan --keys-only").out;
        for key in keys.lines().step_by(70) {
            let pair =
                store.beach_line(&format!("scan --enc hex --values-only {}", hex::encode(key))).out;
            assert_eq!(store.beach_line(&format!("get --enc hex {}", hex::encode(key))).out, pair);
            assert_eq!(store.beach_line(&format!("find {key}")).code, 0);
        }
        assert_eq!(
            store
                .tool_line("beach", "--db new load --no-sync -", &store.beach_line("dump").out)
                .code,
            0
        );
        assert_eq!(store.beach_line("diff db new").code, 0);
        let RunResult { code: status, out, .. } =
            store.tool_line("beach-sstDump", "--entries db/000031.sst", "");
        assert!(status == 0 && out.contains(&format!("table of Pebble, format {format}")), "{out}");
    }
}

/// Format 5 has no checksum in its footer of 53 bytes.
#[test]
fn a_flipped_bit_is_reported_and_corrected_wherever_there_is_a_checksum() -> beachdb::Result<()> {
    for (format, unchecked_size) in [(5, 53), (7, 0)] {
        let mut bytes = fs::read(copy(format).db_path("000031.sst")).expect("an SSTable");
        let (entries, problems) = read(&bytes)?;
        assert!(entries.len() > 10 && problems == 0);
        let footer = 8 * (bytes.len() - 61);
        let bits = (0..footer).step_by(by_tier(331, 7)).chain((footer..).step_by(by_tier(13, 1)));
        let end = 8 * (bytes.len() - unchecked_size);
        for bit in bits.take_while(|bit| *bit < end) {
            bytes[bit / 8] ^= 1 << (bit % 8);
            let (found, problems) = read(&bytes)?;
            assert!(problems > 0 && found == entries, "format {format}, bit {bit}");
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
    }
    Ok(())
}

#[test]
fn the_data_blocks_are_found_without_a_footer() -> beachdb::Result<()> {
    for format in [5, 7] {
        let bytes = fs::read(copy(format).db_path("000031.sst")).expect("an SSTable");
        for lost_size in [20, 400] {
            let (entries, problems) = read(&bytes[..bytes.len() - lost_size])?;
            assert!(problems > 0 && entries == read(&bytes)?.0, "format {format}, {lost_size}");
        }
    }
    Ok(())
}

#[test]
fn an_unknown_key_schema_is_refused_by_name() {
    let mut bytes = fs::read(copy(5).db_path("000031.sst")).expect("an SSTable");
    let name = bytes.windows(10).position(|it| it == b"DefaultKey").expect("a schema");
    let dump = copy(5).tool_line("beach-sstDump", "db/000031.sst", "").out;
    let place: Vec<_> = dump
        .lines()
        .find(|it| it.contains("rocksdb.properties"))
        .expect("a block")
        .split_whitespace()
        .collect();
    let start = usize::from_str_radix(&place[0][2..], 16).expect("an offset");
    let end = start + place[1].parse::<usize>().expect("a size") + 1;
    bytes[name] = b'd';
    let sum = beachdb::foreign::format::record::masked(crc32c::crc32c(&bytes[start..end]));
    bytes[end..end + 4].copy_from_slice(&sum.to_le_bytes());
    let error = read(&bytes).expect_err("a refusal").to_string();
    assert!(error.contains("key schema \"defaultKeySchema("), "{error}");
}
