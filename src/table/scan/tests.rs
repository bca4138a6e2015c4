use std::cmp::Reverse;
use std::sync::atomic::Ordering;

use proptest::prelude::*;

use super::*;
use crate::table::testing::*;
use crate::table::{TableCounter, TableStats, TableWriter, WriterOptions};
use crate::vfs::File;

/// Reads all entries, block by block.
fn scan(table: &Arc<Table>) -> Result<Model> {
    let mut model = Model::new();
    let mut scan = TableScan::new(Arc::clone(table));
    assert!(scan.entry().is_none() && !scan.step());
    while scan.next_block()? {
        loop {
            let (block, entry) = scan.entry().unwrap();
            assert_eq!(scan.trailer(), block.trailer(entry));
            let key = (block.user_key(entry), Reverse(block.trailer(entry)));
            model.insert(key, block.value(entry).to_vec());
            if !scan.step() {
                break;
            }
        }
    }
    assert!(scan.entry().is_none() && scan.stored().is_none());
    Ok(model)
}

/// Builds ascending keys with values of these sizes. Half of the bytes of each value are
/// pseudo-random.
fn model_of(sizes: impl IntoIterator<Item = usize>) -> Model {
    let entry = |(i, size): (u64, usize)| {
        let byte =
            |j: usize| if j.is_multiple_of(2) { (j * j * 31 + i as usize * 7) as u8 } else { 0 };
        ((format!("key{i:07}").into_bytes(), Reverse(put(i + 1))), (0..size).map(byte).collect())
    };
    (0..).zip(sizes).map(entry).collect()
}

/// Scans an SSTable that is several times `WINDOW_SIZE`, and has one block larger than
/// `WINDOW_SIZE`. Every entry must be returned with few reads, and the blocks must be counted in
/// the statistics.
#[test]
fn a_scan_reads_many_blocks_at_once() {
    for compression in [Compression::None, Compression::Lz4] {
        let large = [3 * WINDOW_SIZE as usize, 10];
        let model = model_of([300; 5_000].into_iter().chain(large).chain([300; 1_000]));
        let (vfs, meta) = write(&model, 99, options(4096, compression));
        let stats = Arc::new(TableStats::default());
        let table = Table::open(&vfs, path(), &meta, None).unwrap().with_stats(Arc::clone(&stats));
        let table = Arc::new(table);

        let before = vfs.0.reads.load(Ordering::Relaxed);
        assert!(scan(&table).unwrap() == model);
        let reads = (vfs.0.reads.load(Ordering::Relaxed) - before) as u64;

        let blocks = table.block_count() as u64;
        let bytes = meta.filter.offset;
        let leaves = u64::from(meta.index.size) / 4096 + 1;
        let few = 2 * bytes / WINDOW_SIZE + 4 + leaves;
        assert!(reads <= few, "{reads} reads of {bytes} bytes");
        assert_eq!(stats.get(TableCounter::BlockRead), blocks);
        assert_eq!(stats.get(TableCounter::BlockBytesRead), bytes);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    /// Adds blocks to another SSTable, mixed with single entries. All entries must survive, whether
    /// a block is copied, joined or split.
    #[test]
    fn blocks_added_to_another_table_keep_their_entries(
        sizes in prop::collection::vec(0..400usize, 1..300),
        from in (prop::sample::select(vec![1usize, 500, 1000, 2000]), any::<bool>()),
        to in (prop::sample::select(vec![1usize, 500, 1000, 2000]), any::<bool>()),
        apart in prop::collection::vec(any::<bool>(), 1..20),
    ) {
        let form = |lz4| if lz4 { Compression::Lz4 } else { Compression::None };
        let model = model_of(sizes);
        let (vfs, meta) = write(&model, 99, options(from.0, form(from.1)));
        let table = open(&vfs, &meta).unwrap();
        let file = MemFile::new(path());
        let options = options(to.0, form(to.1));
        let mut writer = TableWriter::new(Arc::clone(&file) as Arc<dyn File>, options, origin(5));

        let mut scan = TableScan::new(Arc::clone(&table));
        let mut count = 0;
        while scan.next_block().unwrap() {
            let stored = scan.stored().unwrap();
            if apart[count % apart.len()] {
                let block = stored.block;
                for i in 0..block.count() {
                    writer.add(&block.user_key(i), block.trailer(i), block.value(i)).unwrap();
                }
            } else {
                writer.add_block(&stored).unwrap();
            }
            count += 1;
        }

        let copy = writer.finish().unwrap();
        let copied = open(&OneFile(file), &copy).unwrap();
        prop_assert_eq!(self::scan(&copied).unwrap(), model);
        let properties = copied.verify().unwrap();
        let original = table.properties().unwrap();
        prop_assert_eq!(properties.raw_key_bytes, original.raw_key_bytes);
        prop_assert_eq!(properties.distinct_keys, original.distinct_keys);
        prop_assert_eq!((&copy.smallest, &copy.largest), (&meta.smallest, &meta.largest));
        prop_assert_eq!((copy.min_seqno, copy.max_seqno), (meta.min_seqno, meta.max_seqno));
    }
}

/// Mixes copied blocks with single entries. Most blocks must be copied verbatim, and every block
/// but the last must be between half and twice the target size.
#[test]
fn copied_blocks_stay_near_their_target_size() {
    let model = model_of([90; 2_000]);
    let (vfs, meta) = write(&model, 99, options(2_000, Compression::None));
    let table = open(&vfs, &meta).unwrap();
    let file = MemFile::new(path());
    let options = options(2_000, Compression::None);
    let mut writer = TableWriter::new(Arc::clone(&file) as Arc<dyn File>, options, origin(5));

    let mut scan = TableScan::new(Arc::clone(&table));
    let mut copied = 0;
    for position in 0.. {
        if !scan.next_block().unwrap() {
            break;
        }
        let stored = scan.stored().unwrap();
        if position % 5 > 0 {
            copied += u64::from(writer.add_block(&stored).unwrap());
            continue;
        }
        for i in 0..stored.block.count() {
            writer.add(&stored.block.user_key(i), stored.block.trailer(i), b"short").unwrap();
        }
    }

    let meta = writer.finish().unwrap();
    let table = open(&OneFile(file), &meta).unwrap();
    let count = table.block_count();
    let sizes = (0..count - 1).map(|i| table.data_block(i, false).unwrap().size());
    let sizes: Vec<usize> = sizes.collect();
    assert!(sizes.iter().all(|&size| (1_000..4_000).contains(&size)), "{sizes:?}");
    assert!(copied * 2 > count as u64, "{copied} of {count} copied");
}

/// Blocks that are much smaller or much larger than the target size are rebuilt instead of copied.
#[test]
fn blocks_far_from_the_target_size_are_rebuilt() {
    for size in [400, 16_000] {
        let (vfs, meta) = write(&model_of([90; 1_000]), 99, options(size, Compression::None));
        let table = open(&vfs, &meta).unwrap();
        let file = MemFile::new(path());
        let options = options(2_000, Compression::None);
        let mut writer = TableWriter::new(Arc::clone(&file) as Arc<dyn File>, options, origin(5));
        let mut scan = TableScan::new(table);
        while scan.next_block().unwrap() {
            let copied = writer.add_block(&scan.stored().unwrap()).unwrap();
            assert!(!copied || scan.entry().unwrap().0.size() >= 1_000);
        }
        let meta = writer.finish().unwrap();
        let table = open(&OneFile(file), &meta).unwrap();
        let sizes = (0..table.block_count() - 1).map(|i| table.data_block(i, false).unwrap());
        assert!(sizes.map(|block| block.size()).all(|size| (1_000..=2_000).contains(&size)));
    }
}

/// Changes each byte of the data blocks in turn. The scan must report corruption at exactly the
/// affected block.
#[test]
fn every_changed_byte_of_the_data_is_found() {
    for compression in [Compression::None, Compression::Lz4] {
        let model = small_model(60);
        let (vfs, meta) = write(&model, 99, options(300, compression));
        let bytes = vfs.bytes();
        for at in 0..meta.filter.offset as usize {
            let mut corrupt = bytes.clone();
            corrupt[at] ^= 0x10;
            let table = open(&vfs.with(corrupt), &meta).unwrap();
            match scan(&table) {
                Err(Error::Corruption(corruption)) => {
                    let offset = corruption.offset.unwrap();
                    let index = table.index().unwrap();
                    let mut blocks = (0..index.count()).map(|i| index.handle(i));
                    let hit = blocks.rfind(|h| h.offset <= at as u64).unwrap();
                    assert_eq!(offset, hit.offset, "byte {at}");
                }
                other => panic!("byte {at}: {other:?}"),
            }
        }
    }
}

/// Forges blocks with valid checksums whose keys contradict the index.
#[test]
fn a_scan_checks_the_neighbours_of_a_block() {
    let error = |forgery: ForgedTable| {
        let (table, _) = Table::open_file(&forgery.write(), path()).unwrap();
        scan(&Arc::new(table)).unwrap_err().to_string()
    };
    let overlap = ForgedTable::new(&[&[("c", put(1))], &[("b", put(1)), ("d", put(1))]]);
    let found = error(overlap);
    assert!(
        found.contains("its first key does not sort after the previous block's last key"),
        "{found}"
    );

    let other = ForgedTable::new(&[&[("a", put(1))], &[("d", put(1))]]);
    let found = error(ForgedTable { first_index_key: Some("b"), ..other });
    assert!(found.contains("its last key does not match its index entry"), "{found}");
}

/// After an I/O error, the scan stays at its end. A truncated file also ends a scan with an error.
#[test]
fn an_error_ends_a_scan() {
    let (vfs, meta) = write(&small_model(60), 99, options(300, Compression::None));
    let table = open(&vfs, &meta).unwrap();
    let mut scan = TableScan::new(Arc::clone(&table));
    vfs.0.broken.store(true, Ordering::Relaxed);
    assert!(matches!(scan.next_block(), Err(Error::Io { .. })));
    vfs.0.broken.store(false, Ordering::Relaxed);
    assert!(!scan.next_block().unwrap() && scan.entry().is_none());

    table.data_block(0, true).unwrap();
    vfs.0.bytes.lock().truncate(200);
    let mut scan = TableScan::new(table);
    let error = scan.next_block().unwrap_err().to_string();
    assert!(error.contains("the file ends after 200 of"), "{error}");
}

/// With `sync_bytes`, the writer syncs at about that interval, and once more at the end.
#[test]
fn a_writer_syncs_periodically_with_sync_bytes() {
    let syncs = |sync_bytes| {
        let file = MemFile::new(path());
        let options = WriterOptions {
            compression: Compression::None,
            sync_bytes,
            ..WriterOptions::default()
        };
        let mut writer = TableWriter::new(Arc::clone(&file) as Arc<dyn File>, options, origin(5));
        for i in 0..4_000u64 {
            writer.add(&i.to_be_bytes(), put(i + 1), &[7; 1000]).unwrap();
        }
        writer.finish().unwrap();
        file.syncs.load(Ordering::Relaxed)
    };
    assert_eq!(syncs(None), 1);
    assert_eq!(syncs(Some(1 << 20)), 4);
    assert_eq!(syncs(Some(1 << 30)), 1);
}
