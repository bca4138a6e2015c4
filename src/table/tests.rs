use std::cmp::Reverse;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use proptest::prelude::*;

use super::testing::*;
use super::*;
use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::format::bloom_filter;
use crate::format::key::Trailer;
use crate::format::table::Properties;
use crate::support::by_tier;
use crate::types::{SeqNo, ValueKind};
use crate::vfs::File;

mod golden;

/// The newest version at or below `seqno`, according to the model.
fn model_get(model: &Model, user_key: &[u8], seqno: SeqNo) -> Option<(Trailer, Vec<u8>)> {
    let from = (user_key.to_vec(), Reverse(Trailer::seek(seqno)));
    let ((found, Reverse(trailer)), value) = model.range(from..).next()?;
    (found == user_key).then(|| (*trailer, value.clone()))
}

fn get(table: &Table, user_key: &[u8], seqno: SeqNo) -> Result<Option<(Trailer, Vec<u8>)>> {
    let found = table.get(user_key, seqno, bloom_filter::hash(user_key))?;
    Ok(found.map(|(trailer, value)| (trailer, value.value().to_vec())))
}

type Entry = (Vec<u8>, Trailer, Vec<u8>);

fn at(iter: &TableIter) -> Option<Entry> {
    if !iter.valid() {
        return None;
    }
    let (user_key, trailer) = iter.key();
    Some((user_key.to_vec(), trailer, iter.value_pinned().to_vec()))
}

type ModelEntry<'a> = (&'a (Vec<u8>, Reverse<Trailer>), &'a Vec<u8>);

fn entry(found: Option<ModelEntry<'_>>) -> Option<Entry> {
    found.map(|((user_key, Reverse(trailer)), value)| (user_key.clone(), *trailer, value.clone()))
}

fn keys() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        8 => proptest::collection::vec(prop_oneof![Just(0u8), Just(b'a'), Just(255)], 1..6),
        8 => (0..40u32).prop_map(|i| format!("common prefix {i:03}").into_bytes()),
        4 => proptest::collection::vec(any::<u8>(), 1..40),
        1 => (0..5u8, 60_000..=65_535usize).prop_map(|(byte, size)| vec![byte; size]),
    ]
}

fn values() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        2 => Just(Vec::new()),
        8 => proptest::collection::vec(any::<u8>(), 0..40),
        4 => (any::<u8>(), 0..900usize).prop_map(|(byte, size)| vec![byte; size]),
        1 => (any::<u8>(), 60_000..80_000usize).prop_map(|(byte, size)| vec![byte; size]),
    ]
}

fn models() -> impl Strategy<Value = Model> {
    let trailers = (1..12u64, any::<bool>()).prop_map(|(seqno, put)| {
        Trailer::new(SeqNo(seqno), if put { ValueKind::Put } else { ValueKind::Delete })
    });
    let entries = proptest::collection::vec((keys(), trailers, values()), 1..120);
    entries.prop_map(|entries| {
        entries
            .into_iter()
            .map(|(user_key, trailer, value)| ((user_key, Reverse(trailer)), value))
            .collect()
    })
}

fn all_options() -> impl Strategy<Value = WriterOptions> {
    let compression = prop_oneof![Just(Compression::None), Just(Compression::Lz4)];
    (prop_oneof![Just(1usize), 30..300usize, Just(4096)], compression, 0..14u32).prop_map(
        |(block_size, compression, filter_bits_per_key)| WriterOptions {
            block_size,
            compression,
            filter_bits_per_key,
            sync_bytes: None,
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_tier(10, 150)))]

    /// Writes random entries, with many versions of some keys. The SSTable must match a BTreeMap
    /// for gets of every key at every sequence number, for seeks to and between all keys, and for
    /// scans in both directions.
    #[test]
    fn a_table_answers_like_a_sorted_map(
        model in models(),
        options in all_options(),
        other_keys in proptest::collection::vec(keys(), 0..20),
    ) {
        let (vfs, meta) = write(&model, 99, options);
        let table = open(&vfs, &meta).unwrap();
        prop_assert_eq!(meta.entries, model.len() as u64);
        prop_assert_eq!(&scan(&table).unwrap(), &model);

        let mut iter = TableIter::new(Arc::clone(&table));
        iter.last().unwrap();
        for expected in model.iter().rev() {
            prop_assert_eq!(at(&iter), entry(Some(expected)));
            iter.prev().unwrap();
        }
        prop_assert!(!iter.valid());

        let present = model.keys().map(|(user_key, _)| user_key.clone());
        let index = table.index().unwrap();
        let separators = (0..index.count()).map(|i| index.block().user_key(i));
        for user_key in present.chain(other_keys).chain(separators) {
            for seqno in [0, 1, 5, 11, 12].map(SeqNo) {
                let expected = model_get(&model, &user_key, seqno);
                prop_assert_eq!(get(&table, &user_key, seqno).unwrap(), expected);
            }
            for trailer in [Trailer::FIRST, put(5), Trailer::seek(SeqNo(7)), Trailer::LAST] {
                let key = (user_key.clone(), Reverse(trailer));
                iter.seek(&user_key, trailer).unwrap();
                prop_assert_eq!(at(&iter), entry(model.range(key.clone()..).next()));
                iter.seek_before(&user_key, trailer).unwrap();
                prop_assert_eq!(at(&iter), entry(model.range(..key.clone()).next_back()));
                iter.next().unwrap();
                let first = model.range((Bound::Included(key), Bound::Unbounded)).next();
                if model.range(..(user_key.clone(), Reverse(trailer))).next_back().is_some() {
                    prop_assert_eq!(at(&iter), entry(first));
                }
            }
        }

        let (opened, properties) = Table::open_file(&vfs, path()).unwrap();
        prop_assert_eq!(opened.meta(), &meta);
        prop_assert_eq!(&opened.verify().unwrap(), &properties);
    }

    /// With several random bytes overwritten, reads return an error or the data that was written.
    #[test]
    fn random_corruption_never_gives_wrong_data(
        corruption in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..5),
        lz4 in any::<bool>(),
    ) {
        let compression = if lz4 { Compression::Lz4 } else { Compression::None };
        let model = small_model(60);
        let (vfs, meta) = write(&model, 99, options(200, compression));
        let mut bytes = vfs.bytes();
        for (index, byte) in corruption {
            let at = index.index(bytes.len());
            bytes[at] = byte;
        }
        check_corrupt(&vfs.with(bytes), &meta, &model);
    }
}

/// Reads everything in every possible way. Each read must fail or return correct data.
fn check_corrupt(vfs: &OneFile, meta: &TableMeta, model: &Model) {
    let by_itself = Table::open_file(vfs, path());
    if let Ok(found) = by_itself.and_then(|(table, _)| scan(&Arc::new(table))) {
        assert_eq!(&found, model);
    }
    let Ok(table) = open(vfs, meta) else { return };
    for (user_key, Reverse(trailer)) in model.keys() {
        if let Ok(found) = get(&table, user_key, trailer.seqno()) {
            assert_eq!(found, model_get(model, user_key, trailer.seqno()));
        }
    }
    if let Ok(found) = scan(&table) {
        assert_eq!(&found, model);
    }
}

/// Flips each bit of a small SSTable in turn. Verification must report corruption with an offset,
/// and every read must return an error or the data that was written.
#[test]
fn every_flipped_bit_is_found() {
    let model = small_model(24);
    for compression in [Compression::None, Compression::Lz4] {
        let (vfs, meta) = write(&model, 0x1234_5678_9abc_def0, options(150, compression));
        let bytes = vfs.bytes();
        for bit in (0..bytes.len() * 8).step_by(by_tier(37, 1)) {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let corrupt = vfs.with(flipped);

            let error = match open(&corrupt, &meta) {
                Ok(table) => table.verify().map(|_| ()).unwrap_err(),
                Err(error) => error,
            };
            let Error::Corruption(corruption) = &error else { panic!("bit {bit}: {error}") };
            assert!(corruption.offset.is_some_and(|offset| offset <= bit as u64 / 8), "{error}");

            let by_itself =
                Table::open_file(&corrupt, path()).and_then(|(table, _)| table.verify());
            assert!(matches!(by_itself, Err(Error::Corruption(_))), "bit {bit}: {by_itself:?}");
            check_corrupt(&corrupt, &meta, &model);
        }
    }
}

/// Every truncation and a few extensions of a file are rejected, with and without the manifest's
/// metadata.
#[test]
fn every_truncation_is_detected() {
    let model = small_model(24);
    let (vfs, meta) = write(&model, 99, options(150, Compression::Lz4));
    let bytes = vfs.bytes();
    for cut in 0..bytes.len() {
        let short = vfs.with(bytes[..cut].to_vec());
        assert!(matches!(open(&short, &meta), Err(Error::Corruption(_))), "cut at {cut}");
        let by_itself = Table::open_file(&short, path()).map(|_| ()).unwrap_err();
        assert!(matches!(by_itself, Error::NotOurs { .. }), "cut at {cut}: {by_itself}");
    }

    for extra in [vec![0], vec![0; 4096], bytes.clone()] {
        let long = vfs.with([&bytes[..], &extra].concat());
        assert!(matches!(open(&long, &meta), Err(Error::Corruption(_))));
        assert!(Table::open_file(&long, path()).is_err());
        let front = vfs.with([&extra[..], &bytes].concat());
        assert!(Table::open_file(&front, path()).is_err());
    }
}

/// Swaps blocks of equal size within an SSTable, and between two SSTables that differ only in their
/// id. The bytes are intact, but in the wrong place.
#[test]
fn a_block_in_the_wrong_place_is_found() {
    let mut model = Model::new();
    for i in 0..100u64 {
        model.insert((format!("key{i:03}").into_bytes(), Reverse(put(7))), vec![b'v'; 20]);
    }
    let (vfs, meta) = write(&model, 99, options(300, Compression::None));
    let (other, _) = write(&model, 98, options(300, Compression::None));
    let bytes = vfs.bytes();
    let table = open(&vfs, &meta).unwrap();
    let index = table.index().unwrap();
    let handles: Vec<_> = (0..index.count()).map(|i| index.handle(i)).collect();
    let second = (1..handles.len()).find(|&i| handles[i].size == handles[0].size).unwrap();
    let size = handles[0].size as usize;
    let there = handles[second].offset as usize;

    let mut swapped = bytes.clone();
    swapped.copy_within(there..there + size, 0);
    swapped[there..there + size].copy_from_slice(&bytes[..size]);
    let mut mixed = bytes;
    mixed[..size].copy_from_slice(&other.bytes()[..size]);

    for moved in [swapped, mixed] {
        let table = open(&vfs.with(moved), &meta).unwrap();
        let text = get(&table, b"key000", SeqNo(9)).unwrap_err().to_string();
        let expected = "db/000007.sst@0x0 is corrupt: data block: checksum mismatch (stored ";
        assert!(text.starts_with(expected), "{text}");
        assert!(matches!(scan(&table), Err(Error::Corruption(_))));
    }

    let text = open(&vfs.with(other.bytes()), &meta).unwrap_err().to_string();
    assert!(text.contains("file id is 0000000000000062, the manifest records 0000000000000063"));
}

/// An SSTable is rejected if its size, id, handles or keys do not match the manifest. A missing
/// file is not reported as corruption.
#[test]
fn the_manifest_and_the_file_must_agree() {
    let model = small_model(24);
    let (vfs, meta) = write(&model, 99, options(150, Compression::Lz4));

    type Change = fn(&mut TableMeta);
    let wrong: [(Change, &str); 6] = [
        (|meta| meta.size += 1, "bytes, the manifest records"),
        (|meta| meta.size -= 1, "bytes, the manifest records"),
        (
            |meta| meta.id.0 += 1,
            "file id is 0000000000000063, the manifest records 0000000000000064",
        ),
        (|meta| meta.filter.size -= 1, "block locations do not match the manifest"),
        (|meta| meta.index.offset += 1, "block locations do not match the manifest"),
        (|meta| meta.largest.user.push(0), "its last key is not"),
    ];
    for (change, reason) in wrong {
        let mut meta = meta.clone();
        change(&mut meta);
        let error = open(&vfs, &meta).unwrap_err();
        assert!(matches!(error, Error::Corruption(_)), "{error}");
        assert!(error.to_string().contains(reason), "{error}, expected {reason}");
    }

    let mut smaller = meta.clone();
    smaller.smallest.user.push(0);
    let table = open(&vfs, &smaller).unwrap();
    assert!(matches!(scan(&table), Err(Error::Corruption(_))));

    let missing = Table::open(&vfs, Path::new("db/000008.sst"), &meta, None).unwrap_err();
    assert!(missing.is_not_found());
}

/// Files that are not SSTables and files of later format versions get different errors.
#[test]
fn other_files_and_later_versions_get_different_errors() {
    let (vfs, meta) = write(&small_model(3), 99, WriterOptions::default());
    for bytes in [Vec::new(), b"hello".to_vec(), vec![0; 100], vec![0xff; 5000]] {
        let error = Table::open_file(&vfs.with(bytes), path()).map(|_| ()).unwrap_err();
        assert!(matches!(error, Error::NotOurs { expected: "table", .. }), "{error}");
    }

    let mut bytes = vfs.bytes();
    let offset = bytes.len() - 64;
    let mut footer = crate::format::table::Footer::decode(&bytes[offset..], offset as u64).unwrap();
    footer.version = 3;
    bytes.truncate(offset);
    footer.encode(&mut bytes, offset as u64);
    let later = vfs.with(bytes);

    for error in [
        Table::open_file(&later, path()).map(|_| ()).unwrap_err(),
        open(&later, &meta).map(|_| ()).unwrap_err(),
    ] {
        assert!(matches!(&error, Error::Unsupported { what, .. } if what == "format version 3"));
    }
}

/// A read error during a scan is returned, and not mistaken for the end of the data. The iterator
/// then has no position, and works again once the file is readable.
#[test]
fn a_read_error_is_not_the_end() {
    let model = small_model(60);
    let (vfs, meta) = write(&model, 99, options(150, Compression::Lz4));
    let table = open(&vfs, &meta).unwrap();
    let mut iter = TableIter::new(Arc::clone(&table));
    iter.first().unwrap();

    vfs.0.broken.store(true, Ordering::Relaxed);
    let error = loop {
        assert!(iter.valid());
        if let Err(error) = iter.next() {
            break error;
        }
    };
    assert!(error.io_kind().is_some());
    assert!(!iter.valid());
    assert!(get(&table, b"user0050", SeqNo(9)).is_err());
    assert!(iter.last().is_err() && !iter.valid());

    vfs.0.broken.store(false, Ordering::Relaxed);
    iter.first().unwrap();
    assert!(iter.valid());
}

/// A write error, early or at the end, is returned by that call and by later calls. The SSTable is
/// never reported as finished.
#[test]
fn a_failed_write_fails_the_table() {
    let file = MemFile::new(path());
    let mut writer =
        TableWriter::new(Arc::clone(&file) as _, options(4096, Compression::None), origin(1));
    writer.add(b"a", put(1), &vec![1; 300_000]).unwrap();
    file.broken.store(true, Ordering::Relaxed);
    assert!(writer.add(b"b", put(1), &vec![1; 300_000]).unwrap_err().io_kind().is_some());
    file.broken.store(false, Ordering::Relaxed);
    assert!(writer.add(b"c", put(1), b"").unwrap_err().io_kind().is_some());
    assert!(writer.finish().unwrap_err().io_kind().is_some());
    assert_eq!(file.syncs.load(Ordering::Relaxed), 0);

    let mut writer =
        TableWriter::new(Arc::clone(&file) as _, options(4096, Compression::None), origin(1));
    writer.add(b"a", put(1), b"1").unwrap();
    file.broken.store(true, Ordering::Relaxed);
    assert!(writer.finish().unwrap_err().io_kind().is_some());
}

/// An SSTable without entries is rejected.
#[test]
fn an_empty_table_is_an_invalid_argument() {
    let writer = TableWriter::new(MemFile::new(path()), WriterOptions::default(), origin(1));
    assert!(matches!(writer.finish(), Err(Error::InvalidArgument(_))));
}

/// Keys that do not ascend are a bug in the caller, and detected when they are written.
#[test]
#[should_panic(expected = "keys must ascend")]
fn keys_out_of_order_are_caught() {
    let mut writer = TableWriter::new(MemFile::new(path()), WriterOptions::default(), origin(1));
    writer.add(b"b", put(1), b"").unwrap();
    let _ = writer.add(b"b", put(2), b"");
}

/// The second read of a block hits the cache. An iterator without caching adds no blocks.
#[test]
fn the_cache_saves_reads() {
    let model = small_model(100);
    let (vfs, meta) = write(&model, 99, options(200, Compression::Lz4));
    let cache = Arc::new(BlockCache::new(1 << 20));
    let stats = Arc::new(TableStats::default());
    let table = Table::open(&vfs, path(), &meta, Some(Arc::clone(&cache))).unwrap();
    let table = Arc::new(table.with_stats(Arc::clone(&stats)));
    let blocks = table.block_count() as u64;

    let mut iter = TableIter::new(Arc::clone(&table)).without_caching();
    iter.first().unwrap();
    while iter.valid() {
        iter.next().unwrap();
    }
    assert_eq!((stats.get(TableCounter::BlockRead), cache.size()), (blocks, 0));

    let reads = || vfs.0.reads.load(Ordering::Relaxed);
    assert_eq!(scan(&table).unwrap(), model);
    assert_eq!(get(&table, b"nobody", SeqNo(99)).unwrap(), None);
    let before = reads();
    assert_eq!(scan(&table).unwrap(), model);
    assert_eq!(get(&table, b"user0042", SeqNo(99)).unwrap().unwrap().1, b"value 42");
    assert_eq!(reads(), before);
    assert_eq!(stats.get(TableCounter::CacheHit), blocks + 1);
}

/// A scan in either direction reads many blocks at once. Random reads do not read ahead.
#[test]
fn a_scan_reads_ahead() {
    let model = small_model(10_000);
    let (vfs, meta) = write(&model, 99, options(200, Compression::Lz4));
    let table = Arc::new(Table::open(&vfs, path(), &meta, None).unwrap());
    let blocks = table.block_count();
    let reads = || vfs.0.reads.load(Ordering::Relaxed);
    let before = reads();
    assert_eq!(scan(&table).unwrap(), model);
    assert!(reads() - before < blocks / 20, "{} reads of {blocks} blocks", reads() - before);

    let mut iter = TableIter::new(Arc::clone(&table));
    let before = reads();
    for i in (0..10_000).rev().step_by(100) {
        iter.seek(format!("user{i:04}").as_bytes(), Trailer::FIRST).unwrap();
        assert!(iter.valid());
    }
    assert_eq!(reads() - before, 100);

    let before = reads();
    iter.last().unwrap();
    for _ in 0..100 {
        iter.prev().unwrap();
    }
    assert!(reads() - before <= 10);
}

/// The Bloom filter saves block reads for absent keys. An absent key that passes the filter counts
/// as a false positive, but a key that is only too new for the read does not.
#[test]
fn the_filter_saves_reads() {
    let model = small_model(2000);
    let (vfs, meta) = write(&model, 99, WriterOptions::default());
    let stats = Arc::new(TableStats::default());
    let table = Table::open(&vfs, path(), &meta, None).unwrap().with_stats(Arc::clone(&stats));

    for i in 0..2000 {
        assert_eq!(get(&table, format!("user{i:04}x").as_bytes(), SeqNo(99)).unwrap(), None);
    }
    let negative = stats.get(TableCounter::FilterNegative);
    let positive = stats.get(TableCounter::FilterFalsePositive);
    assert_eq!((stats.get(TableCounter::FilterPassed), negative + positive), (positive, 2000));
    assert!(positive < 40, "{positive}");

    for i in 0..2000 {
        assert_eq!(get(&table, format!("user{i:04}").as_bytes(), SeqNo(0)).unwrap(), None);
    }
    assert_eq!(stats.get(TableCounter::FilterFalsePositive), positive);
}

/// Uses keys of nearly maximum length that differ only at the end. The index must stay small
/// relative to the data, for distinct keys and for versions of one key.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_index_stays_small_beside_long_keys() {
    let key = |i: u64| format!("{:03}{:x>65500}{i:03}", i / 10, "").into_bytes();
    let keys = (0..400).map(|i| (key(i), Reverse(put(i))));
    let versions = (0..400).map(|i| (key(i / 10), Reverse(put(i))));
    for keys in [keys.collect::<Vec<_>>(), versions.collect()] {
        let model: Model = keys.into_iter().map(|key| (key, vec![b'v'; 100])).collect();
        let (vfs, meta) = write(&model, 99, options(4096, Compression::None));
        let index = u64::from(meta.index.size);
        let data = meta.filter.offset;
        assert!(index < data / 4, "{index} bytes of index for {data}");
        assert_eq!(scan(&open(&vfs, &meta).unwrap()).unwrap(), model);
    }
}

/// A value larger than the target size gets its own block, and does not affect the blocks of small
/// entries around it.
#[test]
fn a_large_value_gets_a_block_of_its_own() {
    let mut model = Model::new();
    for i in 0..20u64 {
        let size = if i == 10 { 5 << 20 } else { 10 };
        model.insert((format!("key{i:02}").into_bytes(), Reverse(put(i))), vec![i as u8; size]);
    }
    let (vfs, meta) = write(&model, 99, options(4096, Compression::None));
    let table = open(&vfs, &meta).unwrap();
    assert_eq!(table.block_count(), 3);
    assert_eq!(table.data_block(1, false).unwrap().count(), 1);
    assert_eq!(scan(&table).unwrap(), model);
}

/// The properties record the SSTable's origin and correct counts.
#[test]
fn properties_record_origin_and_counts() {
    let model = small_model(100);
    let (vfs, meta) = write(&model, 99, options(200, Compression::Lz4));
    let (table, properties) = Table::open_file(&vfs, path()).unwrap();

    let expected = origin(99);
    let Properties { store, number, level, origin, job, inputs, created_ms, .. } = &properties;
    assert_eq!(
        (store, number, level, origin, job, inputs, created_ms),
        (
            &expected.store,
            &expected.number,
            &expected.level,
            &expected.origin,
            &expected.job,
            &expected.inputs,
            &expected.created_ms
        )
    );

    assert_eq!((properties.entries, properties.tombstones), (140, 20));
    assert_eq!((properties.distinct_keys, properties.raw_key_bytes), (100, 140 * 8));
    assert_eq!(properties.raw_value_bytes, model.values().map(|v| v.len() as u64).sum::<u64>());
    assert_eq!((properties.min_seqno, properties.max_seqno), (SeqNo(1), SeqNo(1095)));
    assert_eq!(properties.data_blocks, table.block_count() as u64);
    assert_eq!((properties.data_bytes, meta.size), (meta.filter.offset, vfs.0.size().unwrap()));
    assert_eq!(properties.smallest.to_string(), "\"user0000\"#1000,DEL");
    assert_eq!(properties.largest.to_string(), "\"user0099\"#100,PUT");
}

/// Returns the errors from `verify` and from a plain scan of a forged SSTable.
fn verify_and_scan(forgery: &ForgedTable) -> (Option<Error>, Option<Error>) {
    match Table::open_file(&forgery.write(), path()) {
        Ok((table, _)) => (table.verify().err(), scan(&Arc::new(table)).err()),
        Err(error) => (Some(error.clone()), Some(error)),
    }
}

/// Forges SSTables with valid checksums, as a buggy writer might produce. Every reader detects
/// errors across blocks, and `verify` detects errors within a block.
#[test]
fn invalid_tables_with_valid_checksums_are_detected() {
    let honest =
        || ForgedTable::new(&[&[("a", put(1)), ("b", put(1)), ("c", put(1))], &[("d", put(1))]]);
    assert!(matches!(verify_and_scan(&honest()), (None, None)));

    let overlap =
        ForgedTable::new(&[&[("a", put(1)), ("c", put(1))], &[("b", put(1)), ("d", put(1))]]);
    let gap = ForgedTable { gap_after: Some(0), ..honest() };
    let end = ForgedTable { gap_after: Some(1), ..honest() };
    let index = ForgedTable { first_index_key: Some("cc"), ..honest() };
    for (forgery, expected) in [
        (overlap, "its first key does not sort after the previous block's last key"),
        (gap, "index block: entry 1 begins at"),
        (end, "index block: data blocks end at"),
        (index, "its last key does not match its index entry"),
    ] {
        let (Some(verified), Some(scanned)) = verify_and_scan(&forgery) else {
            panic!("{expected}")
        };
        assert!(verified.to_string().contains(expected), "{verified}, expected {expected}");
        assert!(scanned.to_string().contains(expected), "{scanned}, expected {expected}");
    }

    let order = ForgedTable::new(&[&[("a", put(1)), ("c", put(1)), ("b", put(1)), ("d", put(1))]]);
    let hidden = ForgedTable { hidden: Some("b"), ..honest() };
    let count = ForgedTable { entries: 5, ..honest() };
    for (forgery, expected) in [
        (order, "the key of entry 2 is not greater than the previous key"),
        (hidden, "the Bloom filter wrongly rules out key \"b\""),
        (count, "it records 5 entries in 2 blocks, but the SSTable has 4 in 2"),
    ] {
        let verified = verify_and_scan(&forgery).0.unwrap().to_string();
        assert!(verified.contains(expected), "{verified}, expected {expected}");
    }
}

/// Kind 3 is reserved for later versions. An SSTable with such an entry is rejected instead of
/// being read without it.
#[test]
fn entries_of_unknown_kind_are_unsupported() {
    let reserved = Trailer(1 << 8 | 3);
    let forgery = ForgedTable::new(&[&[("a", put(1)), ("b", reserved)]]);
    let (table, _) = Table::open_file(&forgery.write(), path()).unwrap();
    for error in [get(&table, b"a", SeqNo(9)).unwrap_err(), scan(&Arc::new(table)).unwrap_err()] {
        assert!(matches!(&error, Error::Unsupported { what, .. } if what == "an entry of kind 3"));
    }
}

/// Expired blocks are skipped. The skip must stop before it would expose an older version of a key
/// as the newest version.
#[test]
fn expired_blocks_are_skipped_unless_they_hide_an_older_version() {
    let expires = |at_ms| Attributes::expiring(at_ms).before(b"gone");
    let expiring = |seqno| Trailer::new(SeqNo(seqno), ValueKind::PutWith);
    let mut model = Model::new();
    for n in 0..300u64 {
        let user_key = format!("a{n:03}").into_bytes();
        model.insert((user_key, Reverse(expiring(9))), expires(n + 1));
    }
    model.insert((b"b".to_vec(), Reverse(expiring(9))), expires(5));
    model.insert((b"b".to_vec(), Reverse(put(3))), b"older".to_vec());
    model.insert((b"c".to_vec(), Reverse(expiring(9))), expires(7));
    model.insert((b"d".to_vec(), Reverse(put(1))), b"there".to_vec());

    // Each entry has a block of its own.
    let (vfs, meta) = write(&model, 99, options(1, Compression::None));
    let mut iter = TableIter::new(open(&vfs, &meta).unwrap());
    let mut until = |user_key: &[u8], now_ms| {
        iter.seek(user_key, Trailer::FIRST).unwrap();
        let (end, latest_ms) = iter.expired_until(now_ms).unwrap()?;
        iter.seek(&end, Trailer::FIRST).unwrap();
        Some((String::from_utf8_lossy(iter.key().0).into_owned(), latest_ms))
    };

    assert_eq!(until(b"a000", 200), Some(("a200".to_owned(), 200)));
    assert_eq!(until(b"a000", 1_000), Some(("b".to_owned(), 300)), "and not what it hides");
    assert_eq!(until(b"c", 6), None);
    assert_eq!(until(b"d", 1_000), None);
}
