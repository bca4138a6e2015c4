//! Zstandard in the bottom level: the remembered setting, recompression, and corrupt dictionaries.
#![cfg_attr(not(feature = "zstd"), allow(unused))]

use std::path::{Path, PathBuf};
use std::sync::Arc;

use beachdb::inspect::table::{TableItem, read_table};
use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::sim::SimVfs;
use beachdb::vfs::{Access, Vfs};
use beachdb::{BottomCompression, Db, Error, Options};

use crate::stores::history::DIR;
use crate::stores::orders::{order, put_orders};

const ORDERS: u64 = 2000;

fn options(vfs: &SimVfs) -> Options {
    let options = Options::new().table_size(256 << 10).vfs(Arc::new(vfs.clone()));
    options.runtime(Arc::new(InlineRuntime::new(vfs.dump().len() as u64)))
}

fn open_with(vfs: &SimVfs, compression: BottomCompression) -> Db {
    options(vfs).bottom_compression(compression).open(DIR).expect("open")
}

/// Returns the path and the bytes of the store's only SSTable.
fn only_table(vfs: &SimVfs, db: &Db, dir: &str) -> (PathBuf, Vec<u8>) {
    let [(_, table)] = &db.tables()[..] else { panic!("{:?}", db.tables()) };
    let path = Path::new(dir).join(format!("{}.sst", table.number));
    let bytes = vfs.read_file(&path).expect("the SSTable");
    (path, bytes)
}

/// Returns the format versions of the manifest and of the only SSTable.
fn versions(vfs: &SimVfs, db: &Db, dir: &str) -> (u8, u8) {
    let current = vfs.read_file(Path::new(dir).join("CURRENT")).expect("CURRENT");
    let name = str::from_utf8(&current[..15]).expect("a name");
    let manifest = vfs.read_file(Path::new(dir).join(name)).expect("the manifest");
    let (_, table) = only_table(vfs, db, dir);
    (manifest[8], table[table.len() - 20])
}

/// Counts the orders that a get returns. A get of any other order must report corruption.
fn readable_orders(db: &Db) -> u64 {
    let is_readable = |(key, value): &(String, String)| match db.get(key) {
        Ok(Some(found)) if found == *value => true,
        Err(Error::Corruption(_)) => false,
        other => panic!("{key}: {other:?}"),
    };
    (0..ORDERS).map(order).filter(is_readable).count() as u64
}

#[test]
#[cfg(feature = "zstd")]
fn a_store_and_its_checkpoint_remember_the_setting_until_it_is_changed() {
    let vfs = SimVfs::new();
    let db = options(&vfs).open(DIR).expect("open");
    put_orders(&db, 0..ORDERS);
    db.compact_all().expect("compact");
    assert_eq!(versions(&vfs, &db, DIR), (3, 2));
    let lz4_size = only_table(&vfs, &db, DIR).1.len();
    drop(db);
    drop(open_with(&vfs, BottomCompression::Zstd));

    options(&vfs).open_read_only(DIR).and_then(|db| db.checkpoint("/copy")).expect("checkpoint");
    for dir in [DIR, "/copy"] {
        let db = options(&vfs).open(dir).expect("open");
        assert!(db.recovery().clean, "{dir}");
        db.compact_all().expect("compact");
        assert_eq!((versions(&vfs, &db, dir), readable_orders(&db)), ((4, 4), ORDERS));
        assert!(only_table(&vfs, &db, dir).1.len() < lz4_size);
    }

    let db = open_with(&vfs, BottomCompression::Inherit);
    db.compact_all().expect("compact");
    assert_eq!((versions(&vfs, &db, DIR), readable_orders(&db)), ((3, 2), ORDERS));
}

/// An ingested SSTable reaches the bottom level without a merge.
#[test]
#[cfg(feature = "zstd")]
fn an_ingested_table_is_recompressed_in_the_background() {
    let vfs = SimVfs::new();
    let db = open_with(&vfs, BottomCompression::Zstd);
    let mut writer = db.ingest_writer().expect("a writer");
    (0..ORDERS).map(order).try_for_each(|(key, value)| writer.put(key, value)).expect("put");
    writer.commit().and_then(|_| db.wait_for_compactions()).expect("commit");
    assert_eq!((versions(&vfs, &db, DIR), readable_orders(&db)), ((4, 4), ORDERS));
}

/// A huge value, a value that compresses too well and an incompressible value each come before,
/// inside and after the blocks that the dictionary is trained on.
#[test]
#[cfg(feature = "zstd")]
fn unusual_values_survive_at_any_place() {
    let noise = (0..2000u32).flat_map(|n| crc32fast::hash(n.to_string().as_bytes()).to_le_bytes());
    for value in [vec![7; 2 << 20], vec![0; 1 << 20], noise.collect()] {
        for key in ["a", "order:00400!", "z"] {
            let db = open_with(&SimVfs::new(), BottomCompression::Zstd);
            put_orders(&db, 0..ORDERS);
            db.put(key, &value).and_then(|_| db.compact_all()).expect("compact");
            assert!(db.get(key).expect("get").is_some_and(|found| found == value), "{key}");
            assert_eq!(readable_orders(&db), ORDERS, "{key}");
        }
    }
}

/// Zeroes each block that carries the dictionary, then the first two, and then all. The engine and the inspection
/// tools must lose the same entries. Finally, the file loses its end.
#[test]
#[cfg(feature = "zstd")]
fn one_intact_copy_of_the_dictionary_is_enough() {
    let vfs = SimVfs::new();
    let db = open_with(&vfs, BottomCompression::Zstd);
    put_orders(&db, 0..ORDERS);
    db.compact_all().expect("compact");
    let (path, intact) = only_table(&vfs, &db, DIR);
    drop(db);

    let inspect = |bytes: &[u8]| {
        vfs.install(&path, bytes).expect("install");
        let (file, mut blocks) = (vfs.open(&path, Access::Read).expect("open"), Vec::new());
        let totals = read_table(&*file, false, &mut |item| {
            if let TableItem::Block(block) = item {
                let start = block.handle.offset as usize;
                blocks.push((start..start + block.handle.size as usize, block.entries));
            }
            Ok::<(), Error>(())
        });
        (totals.expect("the totals").entries, blocks)
    };

    let (_, blocks) = inspect(&intact);
    let carriers: Vec<_> = blocks.iter().filter(|(bytes, _)| intact[bytes.end - 11] == 5).collect();
    let [first, second, last] = carriers[..] else { panic!("{carriers:?}") };
    assert_eq!(Some(last), blocks.last());

    for lost in [&[first][..], &[second], &[first, second], &[first, second, last]] {
        let rest = ORDERS - lost.iter().map(|(_, entries)| entries).sum::<u64>();
        let expected = if lost.len() < 3 { rest } else { 0 };
        let mut bytes = intact.clone();
        for (range, _) in lost {
            bytes[range.clone()].fill(0);
        }
        assert_eq!(inspect(&bytes).0, expected);
        assert_eq!(readable_orders(&options(&vfs).open_read_only(DIR).expect("open")), expected);
    }

    let before_cut = blocks[..5].iter().map(|(_, entries)| entries).sum::<u64>();
    assert_eq!(inspect(&intact[..blocks[5].0.start + 9]).0, before_cut);
}

/// Zeroes all but the last quarter of the Zstandard blocks, which destroys the copies at the start.
/// The orders in that quarter must stay readable, whichever values surround them.
#[test]
#[cfg(feature = "zstd")]
fn the_last_zstandard_block_carries_the_dictionary_whatever_follows_it() {
    // `repetitive` compresses too well for Zstandard. `noise` moves later blocks beyond the first
    // 2 MiB of the file, so that only the search from the end can find their copies.
    let huge = vec![7; 2 << 20];
    let repetitive = vec![0; 1 << 20];
    let mut random = beachdb::runtime::random::SplitMix64::new(1);
    let noise: Vec<u8> = (0..3 << 17).flat_map(|_| random.next_u64().to_le_bytes()).collect();

    let cases = [
        vec![("z1", &huge)],
        vec![("z1", &huge), ("z2", &huge)],
        vec![("z1", &repetitive), ("z2", &repetitive)],
        vec![("z1", &huge), ("z2", &repetitive), ("z3", &huge)],
        vec![("order:01000!", &noise), ("z1", &noise), ("z2", &huge)],
        vec![("a", &huge), ("z1", &huge)],
    ];
    for (case, extras) in cases.into_iter().enumerate() {
        let vfs = SimVfs::new();
        // In such a large memtable, the orders are too small a series for their own SSTable.
        let large_tables = options(&vfs).table_size(64 << 20).memtable_size(1 << 30);
        let db = large_tables.bottom_compression(BottomCompression::Zstd).open(DIR).expect("open");
        put_orders(&db, 0..ORDERS);
        // A huge value ends the sample early, so the dictionary is too small for `repetitive`.
        db.put("order:00500!", &huge).expect("put");
        let begins_with_huge_value = extras[0].0 == "a";
        for (key, value) in extras {
            db.put(key, value).expect("put");
        }
        db.compact_all().expect("compact");
        let (path, mut bytes) = only_table(&vfs, &db, DIR);
        drop(db);

        let mut blocks = Vec::new();
        let file = vfs.open(&path, Access::Read).expect("open");
        read_table(&*file, false, &mut |item| {
            if let TableItem::Block(block) = item {
                let start = block.handle.offset as usize;
                blocks.push((start..start + block.handle.size as usize, block.entries));
            }
            Ok::<(), Error>(())
        })
        .expect("the blocks");

        // An SSTable that begins with a huge value has no dictionary, and uses code 3.
        blocks.retain(|(range, _)| bytes[range.end - 11] >= 3);
        let (last, _) = blocks.last().expect("a Zstandard block");
        let expected_code = if begins_with_huge_value { 3 } else { 5 };
        assert_eq!(bytes[last.end - 11], expected_code, "case {case}");

        let lost = &blocks[..blocks.len() * 3 / 4];
        for (range, _) in lost {
            bytes[range.clone()].fill(0);
        }
        vfs.install(&path, &bytes[..]).expect("install");
        let expected = ORDERS - lost.iter().map(|(_, entries)| entries).sum::<u64>();
        let db = options(&vfs).open_read_only(DIR).expect("open");
        assert_eq!(readable_orders(&db), expected, "case {case}");
    }
}
