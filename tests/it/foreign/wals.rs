//! WALs and manifests of other engines. The tests use the fixtures, and build files for the cases
//! that the fixtures lack.
#![allow(clippy::disallowed_methods, reason = "these tests make other programs' files")]

use std::fs;
use std::path::Path;

use beachdb::foreign::format::dialect::Dialect;
use beachdb::foreign::format::record::{BLOCK_SIZE, masked};
use beachdb::foreign::store::records::{ForeignPart, RecordFile};
use beachdb::format::coding::{put_sized, put_varint};
use beachdb::inspect::frames::HoleClass;
use beachdb::vfs::sim::SimVfs;
use beachdb::vfs::{Access, Vfs};

use crate::cli::schema::assert_valid;
use crate::support::{RunResult, TestDir};

/// The type code of an unfragmented record, and the size of the fragment header.
pub(super) type FragmentLayout = (u8, usize);

pub(super) const PLAIN: FragmentLayout = (1, 7);
pub(super) const NUMBERED: FragmentLayout = (5, 11);
pub(super) const SYNCED: FragmentLayout = (9, 19);

fn fragment((kind, header): FragmentLayout, wal: u32, data: &[u8]) -> Vec<u8> {
    let head = [&[kind][..], &wal.to_le_bytes(), &[0; 8]].concat();
    let summed = [&head[..header - 6], data].concat();
    let sum = masked(crc32c::crc32c(&summed)).to_le_bytes();
    [&sum[..], &(data.len() as u16).to_le_bytes(), &summed].concat()
}

/// Encodes the records as a log file in the block format of those engines.
pub(super) fn encode_wal(
    (whole, header): FragmentLayout,
    wal: u32,
    records: &[Vec<u8>],
) -> Vec<u8> {
    let mut file = Vec::new();
    for record in records {
        let (mut rest, mut is_first) = (&record[..], true);
        while is_first || !rest.is_empty() {
            if BLOCK_SIZE - file.len() % BLOCK_SIZE < header {
                file.resize(file.len().next_multiple_of(BLOCK_SIZE), 0);
            }
            let data;
            (data, rest) =
                rest.split_at(rest.len().min(BLOCK_SIZE - file.len() % BLOCK_SIZE - header));
            let kind = [[2, 3], [1, 0]][usize::from(is_first)][usize::from(rest.is_empty())];
            file.extend(fragment((whole + kind, header), wal, data));
            is_first = false;
        }
    }
    file
}

/// Encodes space-separated words. A number becomes a varint, and any other word a length-prefixed
/// string in which `!` stands for a key trailer.
fn encoded(words: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    for word in words.split(' ') {
        match word.parse() {
            Ok(number) => put_varint(&mut bytes, number),
            Err(_) => put_sized(&mut bytes, word.replace('!', "\x01\0\0\0\0\0\0\0").as_bytes()),
        }
    }
    bytes
}

pub(super) fn batch(first: u64, count: u32, items: &str) -> Vec<u8> {
    [&first.to_le_bytes()[..], &count.to_le_bytes(), &encoded(items)].concat()
}

pub(super) fn manifest(edits: &[&str]) -> Vec<u8> {
    encode_wal(PLAIN, 0, &edits.iter().copied().map(encoded).collect::<Vec<_>>())
}

/// Parses `bytes` as WAL number 9, and returns its records and the classes of its holes.
fn read(bytes: &[u8]) -> (Vec<Vec<u8>>, Vec<HoleClass>) {
    let (vfs, path) = (SimVfs::new(), Path::new("/db/log"));
    vfs.install(path, bytes).expect("a file");
    let file = vfs.open(path, Access::Read).expect("a file");
    let (mut records, mut holes) = (Vec::new(), Vec::new());
    let wal = RecordFile { dialect: Dialect::RocksDb, is_wal: true, number: Some(9) };
    let walked = wal.walk::<beachdb::Error>(&*file, bytes.len() as u64, &mut |part| {
        match part {
            ForeignPart::Record(record) => records.push(record.bytes.to_vec()),
            ForeignPart::Hole(hole) => holes.push(hole.class),
            _ => {}
        }
        Ok(())
    });
    walked.expect("it is read");
    (records, holes)
}

/// Runs a dump tool. Also validates the JSON output of the same command.
fn run_dump(store: &TestDir, tool: &str, line: &str) -> RunResult {
    let ran = store.tool_line(tool, line, "");
    let json = store.tool_line(tool, &format!("{line} --json"), "");
    assert_valid(
        if tool == "beach-walDump" { "wal-foreign" } else { "manifest-foreign" },
        &json.out,
    );
    assert_eq!(ran.code, json.code);
    ran
}

/// Calls [`run_dump`] on a file that has these bytes and a name that does not reveal its format.
fn run_dump_on_bytes(tool: &str, line: &str, bytes: &[u8]) -> RunResult {
    let store = TestDir::copy_of("small");
    fs::write(store.path("it"), bytes).expect("a file");
    run_dump(&store, tool, format!("{line} it").trim_start())
}

#[track_caller]
fn assert_output(ran: RunResult, expected: i32, parts: &[&str]) {
    let said = ran.all_output();
    assert_contains(&said, parts);
    assert_eq!(ran.code, expected, "{said}");
}

#[track_caller]
fn assert_contains(said: &str, parts: &[&str]) {
    for part in parts {
        assert!(said.contains(part), "{part}\nis not in\n{said}");
    }
}

fn filled(sizes: &[usize]) -> Vec<Vec<u8>> {
    sizes.iter().zip(0xe0..).map(|(size, byte)| vec![byte; *size]).collect()
}

/// Flips bits in the checksum, size, type, log number and data, for each header size. That includes
/// the last record, where a larger size looks like a torn tail.
#[test]
fn every_flipped_bit_is_restored_and_no_truncation_is_corruption() {
    let records = filled(&[3, 0, 20]);
    for layout in [PLAIN, NUMBERED, SYNCED] {
        let sound = encode_wal(layout, 9, &records);
        for at in 0..sound.len() {
            for bit in 0..8 {
                let mut bytes = sound.clone();
                bytes[at] ^= 1 << bit;
                assert_eq!(
                    read(&bytes),
                    (records.clone(), vec![HoleClass::FlippedBit]),
                    "{layout:?} {at} {bit}"
                );

                bytes[at] ^= 1 << ((bit + 1) % 8);
                let (left, holes) = read(&bytes);
                assert!(
                    left.len() == 2 && !holes.contains(&HoleClass::FlippedBit),
                    "{layout:?} {at} {bit}"
                );
            }

            let (left, holes) = read(&sound[..at]);
            assert!(
                records.starts_with(&left) && holes.iter().all(|it| *it == HoleClass::TornTail),
                "{layout:?} {at}"
            );
        }
    }
}

/// The size of the first record varies, so that the rest of its block takes every size that needs
/// padding or an empty fragment.
#[test]
fn records_span_blocks_and_one_corrupt_fragment_loses_its_record() {
    for layout in [PLAIN, NUMBERED, SYNCED] {
        for left in 0..22 {
            let records = filled(&[BLOCK_SIZE - layout.1 - left, 70_000, 5]);
            assert_eq!(
                read(&encode_wal(layout, 9, &records)),
                (records, vec![]),
                "{layout:?} {left}"
            );
        }
        let records = filled(&[5, 70_000, 5]);
        let mut bytes = encode_wal(layout, 9, &records);
        bytes[40_000] ^= 8;
        assert_eq!(read(&bytes), (records.clone(), vec![HoleClass::FlippedBit]));
        bytes[66_000] ^= 3;
        assert_eq!(
            read(&bytes),
            (vec![records[0].clone(), records[2].clone()], vec![HoleClass::Hole])
        );
    }
}

/// WAL 9 reuses the file of WAL 4, and is interrupted at every byte.
#[test]
fn a_recycled_wal_ends_where_the_older_records_begin() {
    let (records, older) =
        (filled(&[30, 7, 30]), encode_wal(NUMBERED, 4, &vec![vec![7; 19]; 1200]));
    let own = encode_wal(NUMBERED, 9, &records);
    let over = |own: &[u8]| [own, &older[own.len()..]].concat();
    for end in 11..own.len() {
        let (left, holes) = read(&over(&own[..end]));
        assert!(
            records.starts_with(&left) && !holes.contains(&HoleClass::Hole),
            "{end}: {holes:?}"
        );
    }
    assert_eq!((read(&older), read(&over(&own))), ((vec![], vec![]), (records.clone(), vec![])));
    // Corruption is detected if it is followed by a record of the same WAL, by Pebble's closing
    // fragment, or by the end of the file.
    let closed = [&own[..], b"\0\0\0\0\0\0\x05\x0a\0\0\0"].concat();
    assert_eq!(read(&over(&closed)), (records, vec![]));
    for (mut bytes, at) in [(over(&own), 55), (over(&closed), 90), (own.clone(), 90)] {
        bytes[at] ^= 3;
        let (left, holes) = read(&bytes);
        assert_eq!((left.len(), holes), (2, vec![HoleClass::Hole]), "{at}");
    }
}

/// The expected counts come from the engines' own tools.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_wals_of_the_fixtures_are_dumped() {
    for (name, line, parts) in [
        ("small", "db", &["WAL 10 of LevelDB, 607 bytes"][..]),
        (
            "small",
            "--ops --key k00002 db/000010.log",
            &["of LevelDB, RocksDB or Pebble", "\"k00002\"#428,DEL\n"],
        ),
        (
            "../rocksdb/compressed-log",
            "db/000004.log",
            &["of RocksDB", "Zstandard", "202 operations (seqno 1..202)"],
        ),
        ("../rocksdb/recycled-log", "db", &["WAL 14 of RocksDB", "40036 batch ok  seqno 1241"]),
        (
            "../rocksdb/families",
            "--ops db",
            &["\"m00001\"#1277,MERGE", "#1278,DEL_RANGE up to \"k00210\"", "[blobs] \""],
        ),
        (
            "../rocksdb/logs",
            "db/reused",
            &["WAL 37 of RocksDB", "left by log 32,", "(seqno 12001..12030)"],
        ),
        ("../rocksdb/timestamps", "--ops --key k00001 db", &["in the log"]),
        (
            "../rocksdb/prepared",
            "--ops --key b db",
            &["\"b\"#?,PUT", "commit \"committed\", seqno 3..3"],
        ),
        (
            "../pebble",
            "--ops --old db",
            &[
                "old WAL 4 of Pebble",
                "(already flushed)",
                "the log was closed",
                "186039 left by log 2,",
            ],
        ),
    ] {
        assert_output(run_dump(&TestDir::copy_of(name), "beach-walDump", line), 0, parts);
    }

    let store = TestDir::copy_of("../rocksdb/killed");
    let said =
        run_dump(&store, "beach-walDump", "--ops --from-seq 15000 --to-seq 15002 db").all_output();
    assert_eq!(said.lines().filter(|line| line.starts_with("    ")).count(), 3, "{said}");
}

/// The corruption includes the fragment that declares the compression of all later records.
#[test]
fn corruption_in_a_wal_is_reported_with_its_offset() {
    let store = TestDir::copy_of("../rocksdb/compressed-log");
    store.change("000004.log", |it| {
        it[..4].fill(1);
        it[0x70] ^= 3;
        it[0x110] ^= 16;
    });
    let parts = [
        "0x00000000       11 hole  CORRUPT BW004",
        "0x00000059       78 hole  CORRUPT BW004",
        "(bit 4 at 0x110)",
        "seqno 3, 1 op; its engine skips it",
        "between seqno 1 and 3, 1 operation missing",
        "201 operations",
        "3 corrupt places",
    ];
    assert_output(run_dump(&store, "beach-walDump", "db"), 3, &parts);
    let store = TestDir::copy_of("small");
    fs::remove_file(store.db_path("000010.log")).expect("removed");
    assert_output(run_dump(&store, "beach-walDump", "db"), 3, &["db/000010.log: it is missing"]);
}

/// The second batch is a group of batches that were written together. A commit marker in it shifts
/// the sequence numbers of the operations that follow.
#[test]
fn every_item_of_a_batch_is_shown() {
    let mut wal = fragment((10, 7), 0, b"\x03\0\0\0\x02\0");
    wal.extend(fragment((130, 7), 0, &[4u64, 99, 7].map(u64::to_le_bytes).concat()));
    wal.extend(fragment((200, 7), 0, b"later"));
    let records = [
        batch(1, 8, "4 1 a 5 1 a v 6 2 a v 8 1 a 14 1 a b 16 1 a v 23 1 a v 25 3 att v 3 hello"),
        batch(9, 4, "13 9 1 p v 7 q 10 tx 1 r v 21 at tx 0 s"),
        batch(13, 1, "12 other 11 earlier 0 t"),
    ];
    wal.extend(encode_wal(PLAIN, 0, &records));

    let listed = r#"    [family 1] "a"#.to_owned() + "\"#1,DEL\n";
    let parts = [
        &listed,
        "[family 2] \"a\"#3,MERGE = \"v\"",
        "#4,DEL\n",
        "#5,DEL_RANGE up to \"b\"",
        "#6,BLOB",
        "#7,COLUMNS",
        "#8,PUT_TIMED",
        "note \"hello\"",
        "begin\n    \"p\"#?,PUT = \"v\"\n    \"q\"#?,DEL\n    prepare \"tx\"\n    \"r\"#9,PUT",
        "commit \"tx\" \"at\", seqno 10..11\n    \"s\"#12,DEL",
        "rollback \"other\"\n    commit \"earlier\"\n    \"t\"#?,DEL",
        "2 bytes in family 3",
        "follows log 4, which has 99 bytes and ends with seqno 7",
    ];
    assert_output(run_dump_on_bytes("beach-walDump", "--ops", &wal), 0, &parts);
    assert_output(run_dump_on_bytes("beach-walDump", "--ops --key a", &wal), 0, &["\"att\"#8"]);

    let pebble = encode_wal(SYNCED, 9, &[batch(1, 1, "23 a size 3 note"), batch(2, 2, "0 a")]);
    assert_output(
        run_dump_on_bytes("beach-walDump", "--ops", &pebble),
        3,
        &["of Pebble", "#1,DEL\n", "BW008"],
    );
}

/// The terminal view has no column for times, which these WALs do not record.
#[test]
fn the_terminal_view_shows_merges_column_families_and_transactions() {
    let shown = |store: &TestDir, line: &str| {
        let ran = store.tool_line("beach-walDump", line, "").expect(0);
        assert!(!ran.out.contains("UTC") && !ran.out.contains("TTL"), "{}", ran.out);
        ran.out.split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let store = TestDir::copy_of("../rocksdb/families");
    let parts = ["(WAL of RocksDB)", "1277 merge default m00001", "up to k00210", " blobs "];
    assert_contains(&shown(&store, "--pretty db"), &parts);
    let records = [batch(1, 2, "9 1 p v 0 q 10 tx"), batch(1, 0, "11 tx")];
    fs::write(store.path("it"), encode_wal(PLAIN, 0, &records)).expect("a file");
    let rows = "┌ begin │ put p v prepared │ del q prepared └ prepare tx \
        ─ commit tx as seqno 1 to 2 2 operations in 2 batches, no corruption.";
    assert_contains(&shown(&store, "--pretty it"), &[rows]);
}

/// The expected content is the same as `ldb manifest_dump` shows.
#[test]
fn the_manifests_of_the_fixtures_are_dumped() {
    let store = TestDir::copy_of("../rocksdb/families");
    let parts = [
        "+ L0 table 20: 1757 bytes, seqno 406..465, \"b00000\" .. \"b00059\"",
        "- family 4",
        "next file 25, last seqno 1266\n",
        "family 2, reverse: order example.ReverseOrder, logs count from 18",
        "blob file 21: 40 values, 8934 bytes; garbage: 0 values",
    ];
    assert_output(run_dump(&store, "beach-manifest", "db"), 0, &parts);

    let ran = run_dump(&store, "beach-manifest", "lsm --at 2 db/MANIFEST-000005");
    let said = ran.all_output();
    assert!(ran.code == 0 && said.contains("after edit 2,") && !said.contains("blobs"), "{said}");
    assert_eq!(run_dump(&store, "beach-manifest", "--at 999 db").code, 2);

    assert_output(
        run_dump(&TestDir::copy_of("../pebble"), "beach-manifest", "lsm"),
        0,
        &["of Pebble", "logs count from 7"],
    );

    type Corrupt = fn(&mut Vec<u8>);
    for (corrupt, parts) in [
        ((|it| it[20] ^= 4) as Corrupt, ["BM002", "logs count from 10"]),
        (|it| it[20] ^= 5, ["BM004", "later edits could not be applied"]),
        (|it| it.truncate(112), ["BM011", "BM007"]),
    ] {
        let store = TestDir::copy_of("small");
        store.change("MANIFEST-000008", corrupt);
        assert_output(run_dump(&store, "beach-manifest", "db"), 3, &parts);
    }
}

#[test]
fn every_edit_tag_is_applied_and_an_incomplete_group_is_ignored() {
    let edits = [
        "1 order 2 4 3 20 4 7 5 1 k! 9 0 10 3 203 2 8193 me 8300 skipped",
        "200 1 201 second 1 other 2 5",
        "7 0 10 99 a! b! 100 1 11 99 c! d! 1 2 102 2 12 1 99 e! f! 3 4 103 3 13 99 g! h! 5 6 4 \x0e 40 skipped 65 \x01 1",
        "400 14 5 50 crc sum 2 skipped 0 8194 15 2 20 crc sum 0 401 14 1 10 0 8195 15 2 20 0",
        "8196 3 1 8199 \x04\x02\x22\x01 8196 5 1 8197 2 8200 \x04",
        "6 0 10 300 1",
        "200 1 7 0 16 99 i! j! 300 0",
        "6 1 11 300 2",
        "200 1 202 300 1",
    ];

    let ran = run_dump_on_bytes("beach-manifest", "lsm", &manifest(&edits));
    let said = ran.all_output().split_whitespace().collect::<Vec<_>>().join(" ");
    let version = "next file 20, last seqno 7 without 2 edits of a group that is not whole \
        family 0, default: order order, logs count from 4 level table size keys \
        L1 11 99 B \"c\" .. \"d\" L2 12 99 B \"e\" .. \"f\" L3 13 99 B \"g\" .. \"h\" \
        blob file 14: 5 values, 50 bytes; garbage: 1 value, 10 bytes \
        family 1, second: order other, logs count from 5 level table size keys L0 16 99 B \"i\" .. \"j\" \
        log 4 is synced up to 0x22 log 5 is tracked it: 9 edits, no corruption";
    assert_contains(&said, &[version]);
    assert_eq!(ran.code, 0, "{said}");

    for wrong in ["4 8", "4 8 300 5"] {
        let broken = manifest(&[&edits[..], &[wrong]].concat());
        assert_output(
            run_dump_on_bytes("beach-manifest", "", &broken),
            3,
            &["BM008", "last seqno 7\n"],
        );
    }

    assert_output(
        run_dump_on_bytes("beach-manifest", "", &manifest(&[edits[0], "200 7 2 5"])),
        3,
        &["BM008"],
    );

    let pebble =
        manifest(&["1 order 3 9 4 0", "104 0 5 99 1 a! b! c! d! 1 2 6 \x07 1 11 0 5 10 a b 0 7"]);
    assert_output(
        run_dump_on_bytes("beach-manifest", "", &pebble),
        0,
        &["of Pebble", "seqno 1..2, \"a\" .. \"b\""],
    );
}

/// Each edit replaces an SSTable and tracks a WAL.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_hundred_thousand_edits_leave_a_small_version() {
    let edit = |n: u64| {
        encoded(&format!(
            "2 {n} 3 {n} 4 {n} 6 1 {} 100 1 {n} 9 a! b! 1 2 8196 {n} 1 8197 {n}",
            n - 1
        ))
    };
    let bytes = encode_wal(PLAIN, 0, &(1..=100_000).map(edit).collect::<Vec<_>>());
    let ran = run_dump_on_bytes("beach-manifest", "lsm", &bytes);
    let said = ran.all_output();
    assert!(
        ran.code == 0 && said.lines().count() == 7 && said.contains("after edit 100000,"),
        "{said}"
    );
}

#[test]
fn unsupported_records_and_commands_are_named_in_the_error() {
    let wal = |items| encode_wal(NUMBERED, 9, &[batch(1, 1, "0 a"), batch(2, 1, items)]);
    let edit = |edit| manifest(&["1 order", edit]);

    for (tool, line, bytes, what) in [
        ("beach-walDump", "", wal("19 a b"), "a Pebble range key"),
        ("beach-walDump", "", wal("26 a"), "ingested"),
        ("beach-walDump", "", wal("99 a"), "an operation of type 99"),
        ("beach-walDump", "", fragment((9, 7), 0, b"\x04\0\0\0"), "compression 4"),
        ("beach-walDump", "", fragment((14, 7), 0, b"new"), "a record of type 14"),
        ("beach-walDump", "", edit("2 4"), "run: beach-manifest it"),
        (
            "beach-walDump",
            "--since 5m",
            wal("0 b"),
            "RocksDB or Pebble wrote it, and selecting by time",
        ),
        ("beach-walDump", "--follow", wal("0 b"), "following a WAL works only on"),
        ("beach-walDump", "salvage --dry-run", wal("0 b"), "salvage works only on"),
        ("beach-manifest", "", edit("105 7 99"), "Pebble virtual SSTables"),
        ("beach-manifest", "", edit("103 0 5 99 a! b! 1 2 90 new 1"), "field 90"),
        ("beach-manifest", "", edit("500 1"), "tag 500"),
        ("beach-manifest", "", wal("0 b"), "run: beach-walDump it"),
        ("beach-manifest", "summarize", edit("2 4"), "every command except lsm"),
    ] {
        assert_output(run_dump_on_bytes(tool, line, &bytes), 5, &[what]);
    }
}

/// RocksDB would read the type 24 as a put, but only Pebble ends a WAL with that marker.
#[test]
fn an_excise_in_a_closed_wal_of_pebble_is_refused() {
    let mut bytes = encode_wal(NUMBERED, 11, &[batch(1000, 1, "24 user:0000 user:9999")]);
    bytes.extend([0, 0, 0, 0, 0, 0, 5, 12, 0, 0, 0]);
    assert_output(run_dump_on_bytes("beach-walDump", "", &bytes), 5, &["excised"]);
}

#[test]
fn two_wals_with_the_same_sequence_numbers_are_corruption() {
    for (second_seqno, expected) in [(2, 0), (1, 3)] {
        let store = TestDir::copy_of("small");
        for file in store.db_files().collect::<Vec<_>>() {
            fs::remove_file(file).expect("a file");
        }
        let wal = |seqno| encode_wal(PLAIN, 0, &[batch(seqno, 1, "1 price low")]);
        for (name, bytes) in [
            ("CURRENT", b"MANIFEST-000002\n".to_vec()),
            ("MANIFEST-000002", manifest(&["1 leveldb.BytewiseComparator 2 3 3 4 4 0"])),
            ("000003.log", wal(1)),
            ("000007.log", wal(second_seqno)),
        ] {
            fs::write(store.db_path(name), bytes).expect("a file");
        }

        for command in ["check", "scan", "wal"] {
            let RunResult { code: status, out, err, .. } = store.beach_line(command);
            assert_eq!(status, expected, "{command}: {out}{err}");
            assert_eq!((out + &err).contains("two copies"), expected == 3, "{command}");
        }
    }
}
