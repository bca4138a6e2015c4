//! Generates the seed inputs of `fuzz/corpus` from the files in `fixtures` and from their parts.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::foreign::format::table::unpack::Unpacker;
use crate::foreign::format::table::{ForeignFooter, ForeignHandle};
use crate::format::block::{self, Block};
use crate::format::edit::Edit;
use crate::format::frame::{self, BatchPayload, Decoded};
use crate::format::header::{FileKind, HEADER_SIZE, Header};
use crate::format::table::{FOOTER_SIZE, Footer, Handle};

/// A seed input: its target, its name and its bytes.
type Seed = (&'static str, String, Vec<u8>);

/// The maximum number of frames or data blocks of one file that become seeds.
const PARTS_MAX: usize = 4;

const WALS: [&str; 5] = [
    "v1/keyspaces/000004.wal",
    "v1/crashed/000023.wal",
    "v1/checkpoint/000028.wal",
    "damaged/sound.wal",
    "damaged/torn-tail.wal",
];
const MANIFESTS: [&str; 4] = [
    "v1/keyspaces/MANIFEST-000002",
    "v1/fresh/MANIFEST-000002",
    "v1/levels/MANIFEST-000030",
    "v1/crashed/MANIFEST-000020",
];
const TABLES: [&str; 7] = [
    "v1/keyspaces/000005.sst",
    "v1/keyspaces/000006.sst",
    "v1/levels/000023.sst",
    "v1/checkpoint/000027.sst",
    "damaged/table-sound.sst",
    "v2/keyspaces/000005.sst",
    "v2/levels/000023.sst",
];

const REQUESTS: [(&str, &[u8]); 3] = [
    ("arrays", b"*2\r\n$3\r\nGET\r\n$4\r\na\r\nb\r\n*1\r\n$4\r\nPING\r\n*0\r\n"),
    ("lines", b"set k \"a b\\x41\\n\" 'it\\'s'\r\nPING\n\n"),
    ("length", b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$99999999\r\nabc"),
];

pub(super) fn all() -> Vec<Seed> {
    let mut seeds = Vec::new();
    for path in WALS {
        let bytes = read(path);
        add_frame_seeds(&mut seeds, path, &bytes, FileKind::Wal);
        let end = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0) + 64;
        seeds.push(("log", flatten_path(path), bytes[..end.min(bytes.len())].to_vec()));
    }

    for path in MANIFESTS {
        let bytes = read(path);
        add_frame_seeds(&mut seeds, path, &bytes, FileKind::Manifest);
        seeds.push(("manifest", flatten_path(path), bytes));
    }

    for path in TABLES {
        let bytes = read(path);
        add_block_seeds(&mut seeds, path, &bytes);
        seeds.push(("table", flatten_path(path), bytes));
    }

    for (index, name) in ["MANIFEST-000002\n", "000001.wal", "000003.sst", "CURRENT", "9999999.sst"]
        .iter()
        .enumerate()
    {
        seeds.push(("names", format!("name-{index}"), name.as_bytes().to_vec()));
    }

    // The hints in a manifest whose predecessors were removed: a dropped WAL, a past tree and an
    // ingest.
    let hints = b"\x81\x0b\x04wal's id\x00\x09\x82\x04\x02\x05\x07\x09\x83\x03\x04\x09\x01";
    seeds.push(("edit", "hints".to_owned(), hints.to_vec()));
    seeds.push(("names", "current".to_owned(), read("v1/fresh/CURRENT")));

    for (name, bytes) in REQUESTS {
        seeds.push(("request", name.to_owned(), bytes.to_vec()));
    }

    add_store_seeds(&mut seeds);
    add_foreign_seeds(&mut seeds);
    seeds
}

fn read(path: &str) -> Vec<u8> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(path);
    fs::read(path).expect("a fixture")
}

fn flatten_path(path: &str) -> String {
    path.replace(['/', '.'], "-")
}

fn add_frame_seeds(seeds: &mut Vec<Seed>, path: &str, bytes: &[u8], kind: FileKind) {
    let header = Header::decode(bytes, kind).expect("a sound header");
    seeds.push(("header", flatten_path(path), bytes[..HEADER_SIZE].to_vec()));

    let (mut at, mut count) = (HEADER_SIZE, 0);
    while let Decoded::Frame { kind, payload, size, .. } =
        frame::decode(&bytes[at..], header.id, at as u64)
    {
        let name = format!("{}-{count}", flatten_path(path));
        if count < PARTS_MAX || kind == frame::FrameKind::Close {
            seeds.push(("frame", name.clone(), bytes[at..at + size].to_vec()));
            seeds.push(
                match BatchPayload::decode(payload).ok().filter(|_| kind == frame::FrameKind::Batch)
                {
                    Some(content) => ("batch", name.clone(), content.batch.to_vec()),
                    None => ("payload", name.clone(), payload.to_vec()),
                },
            );
            if kind == frame::FrameKind::Batch {
                seeds.push(("payload", name.clone(), payload.to_vec()));
            }
        }

        if kind == frame::FrameKind::Edit {
            let edit = Edit::decode(payload).expect("a sound edit");
            for (_, table) in edit.tables_added.iter().take(1) {
                let mut meta = Vec::new();
                table.encode(&mut meta);
                seeds.push(("table_meta", name.clone(), meta));
            }
            if count < 4 {
                seeds.push(("edit", name, payload.to_vec()));
            }
        }

        at += size;
        count += 1;
    }
}

fn add_block_seeds(seeds: &mut Vec<Seed>, path: &str, bytes: &[u8]) {
    let start = bytes.len() - FOOTER_SIZE;
    let footer = Footer::decode(&bytes[start..], start as u64).expect("a sound footer");
    let name = flatten_path(path);
    let stored = |handle: Handle| {
        bytes[handle.offset as usize..handle.offset as usize + handle.size as usize].to_vec()
    };
    let content = |kind, handle: Handle| {
        block::unseal(kind, stored(handle), footer.id, handle.offset).expect("a sound block")
    };

    seeds.push(("footer", name.clone(), bytes[start..].to_vec()));
    seeds.push(("filter", name.clone(), content(block::BlockKind::Filter, footer.filter)));
    seeds.push((
        "properties",
        name.clone(),
        content(block::BlockKind::Properties, footer.properties),
    ));
    if let Some(root) = footer.root(bytes.len() as u64) {
        seeds.push(("root", name.clone(), content(block::BlockKind::Root, root)));
    }

    let index = content(block::BlockKind::Index, footer.index);
    let data_end = footer.filter.offset.to_le_bytes();
    seeds.push(("index", name.clone(), [&data_end, index.as_slice()].concat()));

    let index = Block::new(index).expect("a sound index");
    for position in 0..index.count().min(PARTS_MAX) {
        let handle = Handle::decode(index.value(position)).expect("a sound handle");
        let name = format!("{name}-{position}");
        seeds.push(("sealed_block", name.clone(), stored(handle)));
        seeds.push(("block", name, content(block::BlockKind::Data, handle)));
    }
    seeds.push(("block", format!("{name}-index"), index.into_content()));
}

fn add_store_seeds(seeds: &mut Vec<Seed>) {
    for (name, corruptions) in [
        ("untouched", vec![0x81]),
        ("flip", vec![1, 0, 1, 40, 0]),
        ("cut-log", vec![0x82, 2, 5, 100, 0]),
        ("length", vec![0x81, 3, 2, 68, 0, 7, 3, 3, 30, 0, 4]),
        ("missing", vec![3, 6, 2, 0, 0]),
        ("twice", vec![0x82, 8, 4, 0, 0, 3, 99]),
        ("spliced", vec![0x81, 5, 3, 0, 1, 64, 0, 4, 7, 2, 200, 0]),
    ] {
        seeds.push(("store", name.to_owned(), corruptions));
    }

    for (name, files) in [
        (
            "fresh",
            [
                (0, 0, "v1/fresh/CURRENT"),
                (1, 2, "v1/fresh/MANIFEST-000002"),
                (2, 1, "v1/fresh/000001.wal"),
            ],
        ),
        (
            "torn",
            [
                (0, 0, "v1/fresh/CURRENT"),
                (1, 2, "v1/fresh/MANIFEST-000002"),
                (2, 1, "damaged/cut.wal"),
            ],
        ),
        (
            "table",
            [
                (0, 0, "v1/fresh/CURRENT"),
                (3, 3, "v1/checkpoint/000027.sst"),
                (2, 1, "damaged/cut.wal"),
            ],
        ),
    ] {
        let mut bytes = vec![0x80];
        for (kind, number, path) in files {
            let mut content = read(path);
            content.truncate(content.iter().rposition(|byte| *byte != 0).unwrap_or(0) + 1);
            bytes.extend_from_slice(&[kind, number]);
            bytes.extend_from_slice(&(content.len() as u16).to_le_bytes());
            bytes.extend_from_slice(&content);
        }
        seeds.push(("archive", name.to_owned(), bytes));
    }
}

/// Adds stores and files of other engines. The first byte of each seed selects LevelDB, RocksDB or
/// Pebble.
fn add_foreign_seeds(seeds: &mut Vec<Seed>) {
    for (engine, dir) in [
        (0, "leveldb/small"),
        (1, "rocksdb/base"),
        (1, "rocksdb/ingested"),
        (1, "rocksdb/prepared"),
        (1, "rocksdb/timestamps"),
    ] {
        let listed = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(dir));
        let mut files = BTreeSet::new();
        for file in listed.expect("a fixture").flatten() {
            let name = file.file_name().to_string_lossy().replace(".ldb", ".sst");
            let kind = ["CURRENT", "MANIFEST", ".log", ".sst", ".blob"]
                .iter()
                .position(|it| name.contains(it));
            let number = name.replace(|it: char| !it.is_ascii_digit(), "").parse().unwrap_or(0);
            let content = fs::read(file.path()).expect("a fixture");
            let size = (content.len() as u16).to_le_bytes();
            files.extend(kind.map(|kind| [&[kind as u8, number], &size, &content[..]].concat()));
        }

        let bytes = [engine].into_iter().chain(files.into_iter().flatten());
        seeds.push(("foreign_store", flatten_path(dir), bytes.collect()));
    }

    for (engine, path, size_max) in [
        (0, "leveldb/small/000009.ldb", usize::MAX),
        (0, "leveldb/small/000010.log", usize::MAX),
        (1, "rocksdb/10.5-v7/000026.sst", usize::MAX),
        (1, "rocksdb/families/000018.log", usize::MAX),
        (1, "rocksdb/families/MANIFEST-000005", usize::MAX),
        (1, "rocksdb/compressed-log/000004.log", 600),
        (1, "rocksdb/recycled-log/000014.log", 600),
        (1, "rocksdb/tables/v6-xxhash-zlib-dictionary.sst", usize::MAX),
        (1, "rocksdb/tables/v7-xxh3-zstd-trained.sst", usize::MAX),
        (1, "rocksdb/tables/v7-xxhash64-lz4-dictionary.sst", usize::MAX),
        (2, "pebble/000007.log", 600),
        (2, COLUMNAR, usize::MAX),
    ] {
        let bytes = [engine].into_iter().chain(read(path).into_iter().take(size_max));
        seeds.push(("foreign_file", flatten_path(path), bytes.collect()));
    }

    add_columnar_seeds(seeds).expect("an SSTable");
}

const COLUMNAR: &str = "pebble-columnar/format-7/000031.sst";

/// Adds the decompressed blocks of a columnar SSTable, because few mutations survive decompression.
fn add_columnar_seeds(seeds: &mut Vec<Seed>) -> Option<()> {
    let bytes = read(COLUMNAR);
    let footer = ForeignFooter::decode(&bytes, bytes.len() as u64).ok()?;
    let first_size = footer.format.checksum.block_sizes(&bytes, 0).next()?;
    let data = ForeignHandle { offset: 0, size: first_size as u64 };
    for (name, handle) in [("data", data), ("index", footer.index?), ("meta", footer.meta)] {
        let (sealed, mut content) =
            (&bytes[handle.offset as usize..handle.end() as usize], Vec::new());
        Unpacker::default().unpack(footer.format, sealed, &mut content).ok()?;
        seeds.push(("foreign_content", format!("columnar-{name}"), content));
    }
    Some(())
}
