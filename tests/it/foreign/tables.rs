//! Single SSTables of other engines: those in `fixtures/rocksdb/tables`, and some that the tests
//! build.
#![allow(clippy::disallowed_methods, reason = "these tests copy and damage other programs' files")]

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use beachdb::foreign::format::record::masked;
use beachdb::foreign::store::doctor;
use beachdb::foreign::store::parts::{ForeignItem, is_foreign_table, read_foreign_table};
use beachdb::format::coding::put_varint;
use beachdb::vfs::sim::SimVfs;
use beachdb::vfs::{Access, File, Vfs};

use crate::cli::schema::assert_valid;
use crate::support::{RunResult, TestDir, by_tier};

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(name)
}

fn table(name: &str) -> Vec<u8> {
    fs::read(fixture(&format!("rocksdb/tables/{name}.sst"))).expect("a fixture")
}

/// Returns the name and the bytes of every fixture in a supported format.
pub(super) fn tables() -> Vec<(String, Vec<u8>)> {
    let all = fs::read_dir(fixture("rocksdb/tables")).expect("a directory");
    let names =
        all.map(|it| it.expect("an entry").file_name().to_string_lossy().replace(".sst", ""));
    let all: Vec<_> =
        names.filter(|it| !it.contains("bzip2")).map(|it| (it.clone(), table(&it))).collect();
    assert_eq!(all.len(), 22);
    all
}

fn file(bytes: &[u8]) -> Arc<dyn File> {
    let vfs = SimVfs::new();
    vfs.install("/table", bytes).expect("a file");
    vfs.open(Path::new("/table"), Access::Read).expect("a file")
}

/// The result of reading an SSTable.
#[derive(Debug, Default)]
struct Listing {
    /// For each data block, its byte range including the trailer, and one line per entry: key,
    /// sequence number, kind and the CRC-32 of the value.
    blocks: Vec<(Range<usize>, String)>,
    ranges: Vec<String>,
    corrupt: u64,
}

impl Listing {
    fn of(bytes: &[u8], key: Option<&[u8]>) -> beachdb::Result<Listing> {
        let mut all = Listing::default();
        let totals =
            read_foreign_table::<beachdb::Error>(&file(bytes), (key, true), &mut |item| {
                match item {
                    ForeignItem::Block(it) if it.position.is_some() => {
                        all.blocks.push((
                            it.handle.offset as usize..it.handle.end() as usize,
                            String::new(),
                        ));
                    }
                    ForeignItem::Entry(it) if it.kind.id() == "del_range" => {
                        all.ranges.push(format!(
                            "{}..{}",
                            it.key.escape_ascii(),
                            it.value.escape_ascii()
                        ));
                    }
                    ForeignItem::Entry(it) => {
                        let line = line(it.key, it.seqno.0, it.kind.id(), it.value);
                        all.blocks.last_mut().expect("a block").1 += &line;
                    }
                    _ => {}
                }
                Ok(())
            })?;

        Ok(Listing { corrupt: totals.corrupt, ..all })
    }

    fn lines(&self) -> String {
        self.lines_outside(&(0..0))
    }

    fn lines_outside(&self, lost: &Range<usize>) -> String {
        let intact =
            self.blocks.iter().filter(|(it, _)| it.end <= lost.start || lost.end <= it.start);
        intact.map(|it| &*it.1).collect()
    }
}

fn line(key: &[u8], seqno: u64, kind: &str, value: &[u8]) -> String {
    format!("{} {seqno} {kind} {:08x}\n", key.escape_ascii(), crc32fast::hash(value))
}

/// Writes `bytes` to a file named `it` in a new directory, and runs `beach-sstDump` there.
fn tool(bytes: &[u8], line: &str) -> RunResult {
    tool_in(&TestDir::new(), bytes, line)
}

fn tool_in(dir: &TestDir, bytes: &[u8], line: &str) -> RunResult {
    dir.file("it", bytes);
    let words = line.split(' ').map(|it| it.strip_prefix('@').map_or(it.into(), fixture));
    RunResult::of(dir.command("beach-sstDump").args(words)).without_signal()
}

/// The digests are computed from RocksDB's listing, or from the input that it was given. A lookup
/// through the index also finds the first key of each block, and reads few blocks.
#[test]
fn every_format_has_the_entries_that_were_written() -> beachdb::Result<()> {
    for (name, bytes) in tables() {
        let all = Listing::of(&bytes, None)?;
        let digest = match &name[..2] {
            _ if name.ends_with("samekeys") => 0xdf86_6854,
            "v6" | "v7" => 0x46e9_84a3,
            _ => 0xc908_af86,
        };

        let lines = all.lines();
        // RocksDB's listing omits the keys that the range deletions cover.
        let is_covered = |line: &&str| *name < *"v6" && ("key/00050".."key/00070").contains(line);
        let (covered, listed): (String, String) = lines.split_inclusive('\n').partition(is_covered);
        assert_eq!((crc32fast::hash(listed.as_bytes()), all.corrupt), (digest, 0), "{name}");
        assert_eq!(covered.lines().count(), if *name < *"v6" { 20 } else { 0 }, "{name}");
        assert!(all.ranges[0].starts_with("key/00050..key/000"), "{name}: {:?}", all.ranges);

        for (_, block) in &all.blocks {
            let key = block.split(' ').next().expect("a key");
            let found = Listing::of(&bytes, Some(key.as_bytes()))?;
            let versions =
                lines.split_inclusive('\n').filter(|it| it.starts_with(&format!("{key} ")));
            assert_eq!(found.lines(), versions.collect::<String>(), "{name}");
            assert!(found.blocks.iter().filter(|it| it.1.is_empty()).count() <= 2, "{name} {key}");
        }
    }

    Ok(())
}

/// Flips bits in a data block, in its trailer, and at regular intervals after the data blocks.
/// Older footers have no checksum, so they are left out.
#[test]
fn one_flipped_bit_is_restored_with_every_checksum() -> beachdb::Result<()> {
    for (name, sound) in tables().into_iter().filter(|it| &it.0[2..7] != "-none") {
        let all = Listing::of(&sound, None)?;
        let (block, data_end) = (&all.blocks[1].0, all.blocks.last().expect("a block").0.end);
        let end = sound.len() - if *name < *"v6" { 53 } else { 0 };
        let others = (data_end..end).rev().step_by(173).filter(|_| !name.ends_with("aligned"));

        for at in [block.start, block.end - 5, block.end - 2].into_iter().chain(others) {
            let mut bytes = sound.clone();
            bytes[at] ^= 1 << (at % 8);
            let found = doctor(file(&bytes))?;
            let cures: Vec<_> =
                found.iter().map(|it| it.cure.as_ref().map(|it| (it.offset, &*it.bytes))).collect();
            assert_eq!(cures, [Some((at as u64, &sound[at..=at]))], "{name} {found:?}");
        }

        let mut bytes = sound.clone();
        bytes[block.start + 9] ^= 4;
        let read = Listing::of(&bytes, None)?;
        assert_eq!((read.lines(), read.corrupt), (all.lines(), 1), "{name}");
    }

    for name in
        ["v0-crc32c-lz4", "v1-xxhash-lz4", "v4-xxhash64-zstd-restart16", "v7-xxh3-zstd-trained"]
    {
        let mut bytes = table(name);
        bytes[100] ^= 1;
        let dir = TestDir::new();
        let RunResult { code: status, out: printed, .. } =
            tool_in(&dir, &bytes, "--json doctor it --write-fixed fixed");
        let fixed = fs::read(dir.path("fixed")).ok();
        assert_valid("sstDump-doctor", &printed);
        assert_eq!((status, fixed), (0, Some(table(name))), "{name}");
    }

    Ok(())
}

/// The cases are: no footer, no footer and a corrupt first block, nothing after the data blocks,
/// and a corrupt index or meta index.
#[test]
fn intact_blocks_are_found_without_footer_or_index() -> beachdb::Result<()> {
    for (name, sound) in tables().into_iter().step_by(by_tier(9, 1)) {
        let all = Listing::of(&sound, None)?;
        let data_end = all.blocks.last().expect("a block").0.end;
        let has_dictionary = name.ends_with("dictionary") || name.ends_with("trained");

        for (size, lost) in [
            (sound.len() - 53, 0..0),
            (sound.len() - 53, 20..60),
            (data_end, 0..0),
            (sound.len(), data_end + 3..data_end + 9),
            (sound.len(), sound.len() - 70..sound.len() - 64),
        ] {
            // Without a checksum, corruption goes unnoticed. Only the meta index identifies the
            // dictionary block.
            if name.contains("-none-") && !lost.is_empty()
                || has_dictionary && (size == data_end || lost.start == size - 70)
                || name.ends_with("aligned") && lost.start > data_end && lost.end < data_end + 10
            {
                continue;
            }

            // This case is slow: every offset in the corrupt first block is tried with every
            // checksum type.
            if lost.start == 20 && !name.starts_with("v6") {
                continue;
            }

            let mut bytes = sound[..size].to_vec();
            bytes[lost.clone()].fill(0x55);
            let read = Listing::of(&bytes, None)?;
            assert_eq!(read.lines(), all.lines_outside(&lost), "{name} {size} {lost:?}");
            assert!(
                read.corrupt > 0 && (size == data_end || read.ranges == all.ranges),
                "{name} {size} {lost:?}"
            );
            assert!(
                lost.start == 20 || has_dictionary || is_foreign_table(&file(&bytes)),
                "{name}"
            );
        }
    }

    Ok(())
}

/// Builds an SSTable without checksums or compression, and with one restart point in each block.
#[derive(Default)]
struct PebbleTableBuilder {
    bytes: Vec<u8>,
    index: Vec<(Vec<u8>, Vec<u8>)>,
}

pub(super) fn varints(numbers: &[usize]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for number in numbers {
        put_varint(&mut bytes, *number as u64);
    }
    bytes
}

pub(super) fn internal_key(key: &str, seqno: u64, kind: u64) -> Vec<u8> {
    [key.as_bytes(), &(seqno << 8 | kind).to_le_bytes()].concat()
}

impl PebbleTableBuilder {
    /// Appends a block, and returns its handle.
    fn raw(&mut self, content: &[u8]) -> Vec<u8> {
        let handle = varints(&[self.bytes.len(), content.len()]);
        self.bytes.extend([content, &[0; 5]].concat());
        handle
    }

    fn block(&mut self, entries: &[(Vec<u8>, Vec<u8>)]) -> Vec<u8> {
        let entry = |(key, value): &(Vec<u8>, Vec<u8>)| {
            [&varints(&[0, key.len(), value.len()])[..], key, value].concat()
        };
        self.raw(
            &entries.iter().flat_map(entry).chain([0, 0, 0, 0, 1, 0, 0, 0]).collect::<Vec<_>>(),
        )
    }

    fn data(&mut self, entries: &[(Vec<u8>, Vec<u8>)]) {
        let handle = self.block(entries);
        self.index.push((entries.last().expect("an entry").0.clone(), handle));
    }

    /// Appends the index, the meta blocks and a Pebble footer, and returns the file's bytes.
    fn finish(mut self, version: u32, mut meta: Vec<(Vec<u8>, Vec<u8>)>) -> Vec<u8> {
        let index = self.block(&self.index.clone());
        let order = (b"rocksdb.comparator".into(), b"leveldb.BytewiseComparator".into());
        meta.push((b"rocksdb.properties".into(), self.block(&[order])));
        let mut footer = [vec![0], self.block(&meta), index].concat();
        footer.resize(41, 0);
        [&self.bytes[..], &footer, &version.to_le_bytes(), "🪳🪳".as_bytes()].concat()
    }
}

/// The format follows Pebble's source code: only a plain value has a prefix byte, and the flag 64
/// in a kind marks a hidden version.
#[test]
fn the_values_of_pebble_are_found_in_their_blocks() -> beachdb::Result<()> {
    let mut built = PebbleTableBuilder::default();
    built.data(&[
        (internal_key("a", 9, 1), b"\0new".into()),
        (internal_key("a", 8, 65), vec![0xa0, 3, 1, 2]),
        (internal_key("a", 7, 65), vec![0xa1, 5, 0, 0]),
        (internal_key("b", 6, 18), b"\x80whole".into()),
        (internal_key("c", 5, 23), vec![7]),
    ]);

    let rows = [(0, &b"older"[..]), (1, b"..old")].map(|(number, values)| {
        let handle = built.raw(values);
        [number, handle[0], 0, handle[1]]
    });
    let values =
        (b"pebble.value_index".into(), [built.raw(rows.as_flattened()), vec![1, 2, 1]].concat());

    let read = Listing::of(&built.finish(4, vec![values]), None)?;
    let expected = [
        line(b"a", 9, "put", b"new"),
        line(b"a", 8, "put", b"old"),
        line(b"a", 7, "put", b"older"),
        line(b"b", 6, "put", b"\x80whole"),
        line(b"c", 5, "del", b""),
    ];
    assert_eq!((read.lines(), read.corrupt), (expected.concat(), 0));
    Ok(())
}

/// The index is three times as large as the part that is kept in memory.
#[test]
fn a_large_index_is_read_in_parts() -> beachdb::Result<()> {
    let (mut built, key) = (PebbleTableBuilder::default(), |it: u64| format!("{it:0200}"));
    for number in 0..3500 {
        built.data(&[(internal_key(&key(number), number, 1), Vec::new())]);
    }
    let bytes = built.finish(2, Vec::new());
    let line = |it| line(key(it).as_bytes(), it, "put", b"");
    let read = Listing::of(&bytes, None)?;
    assert!(read.corrupt == 0 && read.lines() == (0..3500).map(line).collect::<String>());
    let found = Listing::of(&bytes, Some(key(3000).as_bytes()))?;
    assert_eq!((found.lines(), found.blocks.len()), (line(3000), 2));
    Ok(())
}

#[test]
fn unsupported_formats_and_commands_are_named_in_the_error() {
    let changed = |name: &str, at: Option<usize>, byte| {
        let mut bytes = table(name);
        let at = at.unwrap_or(bytes.len() - 12);
        bytes[at] = byte;
        bytes
    };
    let trailer = Listing::of(&table("v5-none-none"), None).expect("a table").blocks[0].0.end - 5;

    for (bytes, line, name) in [
        (table("v2-xxhash64-bzip2"), "it", "bzip2"),
        (changed("v5-none-none", Some(trailer), 6), "it", "Xpress"),
        (changed("v5-none-none", Some(trailer), 0x81), "doctor it", "application-defined"),
        (changed("v5-xxh3-lz4", None, 9), "it", "a RocksDB SSTable in format 9"),
        (PebbleTableBuilder::default().finish(8, Vec::new()), "it", "a Pebble SSTable in format 8"),
        (Vec::new(), "@rocksdb/plain-table/000009.sst", "RocksDB's PlainTable format"),
        (table("v5-xxh3-lz4"), "--layout it", "--layout supports only BeachDB's SSTables"),
        (table("v5-xxh3-lz4"), "--block 0 it", "--block supports only BeachDB's SSTables"),
        (table("v5-xxh3-lz4"), "at it 0", "`at` supports only BeachDB's SSTables"),
        (Vec::new(), "get @rocksdb/base k", "find KEY"),
    ] {
        let RunResult { code: status, err: said, .. } = tool(&bytes, line);
        assert!(
            status == 5 && said.contains(name) && said.lines().count() == 1,
            "{line}: {status} {said}"
        );
    }
}

#[test]
fn range_keys_are_refused_in_a_store_but_not_in_a_single_sstable() {
    let mut builder = PebbleTableBuilder::default();
    builder.data(&[(internal_key("tide", 1, 1), b"low".to_vec())]);
    let range_keys = builder.block(&[(internal_key("a", 2, 21), Vec::new())]);
    let bytes = builder.finish(2, vec![(b"pebble.range_key".into(), range_keys)]);
    let RunResult { code: status, out, err: said, .. } = tool(&bytes, "--entries it");
    assert!(status == 0 && out.contains("low") && said.contains("range keys"), "{out}{said}");
    let store = TestDir::copy_of("../pebble");
    store.change("000005.sst", |old| *old = bytes);
    let RunResult { code: status, err: said, .. } = store.beach_line("scan");
    assert!(status == 5 && said.contains("a Pebble range key"), "{said}");
}

/// Checks the text and the JSON output of each command for each engine. The file's name does not
/// reveal its format.
#[test]
fn the_tool_shows_a_table_of_any_engine() {
    let (sound, mut corrupt) = (table("v5-xxh3-partitioned"), table("v5-xxh3-partitioned"));
    corrupt[20..30].fill(0);
    let read = |name| fs::read(fixture(name)).expect("a fixture");

    for (bytes, line, status, shown) in [
        (&sound[..], "it", 0, "it: table of RocksDB, format 5, checksum xxh3, 9099 bytes\n"),
        (&sound, "it", 0, "    rocksdb.column.family.name \"default\"\n"),
        (
            &sound,
            "--entries it",
            0,
            "    \"key/00000\"#1,PUT = \"kelp crab gull dune wave gull gull sand\"\n",
        ),
        (&sound, "get it key/00052", 0, ",DEL_RANGE up to \"key/000"),
        (&sound, "get it nowhere", 1, "\"nowhere\" is not in the table; searched 0 blocks\n"),
        (&sound, "histogram it", 0, "key sizes in bytes: 261 counted"),
        (&corrupt, "it", 3, "block 0     CORRUPT  BT005: data block 0: checksum mismatch"),
        (&corrupt, "get it key/00000", 3, "CORRUPT BT005"),
        (&sound[..3000], "it", 3, "it: table of LevelDB, RocksDB or Pebble, checksum xxh3"),
        (&table("v7-none-snappy"), "it", 0, "notice BT015: it was written without checksums"),
        (&read("pebble/000006.sst"), "it", 0, "it: table of Pebble, format 2"),
        (&read("leveldb/small/000005.ldb"), "get it k00002", 0, "entry 2: \"k00002\"#3,PUT"),
        (&[], "--entries @rocksdb/ingested/000008.sst", 0, "no corruption"),
        (&[], "--entries @rocksdb/families", 0, ",BLOB = "),
        (&[], "--entries @leveldb/minecraft", 0, "  deflate, "),
    ] {
        let RunResult { code: ended, out: printed, err: said, .. } = tool(bytes, line);
        assert!(ended == status && printed.contains(shown), "{line}: {ended} {said}\n{printed}");

        let RunResult { code: ended, out: printed, .. } = tool(bytes, &format!("--json {line}"));
        assert_eq!(ended, status, "{line}");
        assert!(!printed.is_empty(), "{line} printed nothing");

        let verb = ["get", "histogram"].into_iter().find(|it| line.starts_with(it));
        // It is enough to validate one object of each shape.
        let mut lines: Vec<_> = printed.lines().collect();
        lines.sort_by_key(|it| (it.get(..12), it.matches("\":").count()));
        lines.dedup_by_key(|it| (it.get(..12), it.matches("\":").count()));
        assert_valid(
            &verb.map_or("sstDump".to_owned(), |it| format!("sstDump-{it}")),
            &lines.join("\n"),
        );
    }
}

/// One key is too short for a sequence number, and the other has no valid kind.
#[test]
fn an_sstable_with_plain_keys_is_read() -> beachdb::Result<()> {
    for key in [&b"a"[..], b"dense/kernel/weights"] {
        let bytes = super::unverified::leveldb_table(key, b"value");
        let read = Listing::of(&bytes, Some(key))?;
        assert_eq!((read.lines(), read.corrupt), (line(key, 0, "put", b"value"), 0));
        let RunResult { code: status, err: said, .. } = tool(&bytes, "it");
        assert!(status == 0 && said.contains("plain keys"), "{said}");
    }
    Ok(())
}

/// In the corrupt region, every fourth offset follows a possible trailer. A search that checksums
/// the rest of the file from each of those offsets uses up its budget before the intact blocks.
#[test]
fn blocks_are_found_after_a_large_corrupt_region() -> beachdb::Result<()> {
    let sound = fs::read(fixture("leveldb/small/000005.ldb")).expect("a fixture");
    let noise = b"\x01\xff\xff\xff".repeat(24_000);
    let bytes = [&noise[..], b"\xff", &sound[..sound.len() - 48]].concat();
    assert_eq!(Listing::of(&bytes, None)?.lines(), Listing::of(&sound, None)?.lines());
    Ok(())
}

/// The last entry of a table in LevelDB's format also gives the only key of the index.
#[test]
fn an_entry_of_an_unknown_type_is_refused_wherever_it_is() {
    let sealed = |bytes: &mut Vec<u8>, entries: &[(Vec<u8>, Vec<u8>)]| {
        let mut block = PebbleTableBuilder::default();
        block.block(entries);
        let summed = &block.bytes[..block.bytes.len() - 4];
        let handle = varints(&[bytes.len(), summed.len() - 1]);
        bytes.extend([summed, &masked(crc32c::crc32c(summed)).to_le_bytes()].concat());
        handle
    };
    for kinds in [[1, 0, 42], [42, 0, 1]] {
        let entry = |(key, kind)| (internal_key(key, 1, kind), Vec::new());
        let entries: Vec<_> = ["a", "b", "c"].into_iter().zip(kinds).map(entry).collect();
        let mut bytes = Vec::new();
        let data = sealed(&mut bytes, &entries);
        let meta = sealed(&mut bytes, &[]);
        let mut footer = [meta, sealed(&mut bytes, &[(entries[2].0.clone(), data)])].concat();
        footer.resize(40, 0);
        bytes.extend([&footer[..], &0xdb47_7524_8b80_fb57_u64.to_le_bytes()].concat());

        let RunResult { code: status, err: why, .. } = tool(&bytes, "it");
        assert!(status == 5 && why.contains("an entry of type 42"), "{status}: {why}");
    }
}
