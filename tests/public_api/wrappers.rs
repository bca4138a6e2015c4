//! Checks that the deprecated wrappers still do what their names promise.

use std::path::Path;
use std::sync::Arc;

use beachdb::format::block::BlockKind;
use beachdb::format::filter;
use beachdb::format::key::{InternalKey, Trailer};
use beachdb::format::table::{BlockPlace, Handle, IndexBuilder};
use beachdb::table::{self, BlockCache, Table, TableMeta, TableStats};
use beachdb::vfs::sim::SimVfs;
use beachdb::vfs::{Access, Vfs};
use beachdb::{Options, Result, SeqNo, ValueKind};

const PATH: &str = "/tables/1.sst";

/// Writes an SSTable with the keys `key 0000` to `key 1999`, which fill several data blocks.
fn write_table() -> Result<(Arc<SimVfs>, TableMeta)> {
    let vfs = Arc::new(SimVfs::new());
    vfs.create_dir_all(Path::new("/tables"))?;
    let mut builder = Options::new().vfs(vfs.clone()).build_table(PATH)?;
    for number in 0..2000 {
        builder.put(format!("key {number:04}"), "a value")?;
    }
    Ok((vfs, builder.finish()?))
}

/// The default builder would shorten `apple` to the separator `b`.
#[test]
fn with_whole_keys_indexes_each_block_by_its_last_key() {
    let mut builder = IndexBuilder::with_whole_keys();
    for (key, offset) in [(b"apple", 0), (b"melon", 100)] {
        let trailer = Trailer::new(SeqNo(1), ValueKind::Put);
        let place = BlockPlace { handle: Handle { offset, size: 100 }, expires_ms: None };
        builder.add(key, InternalKey { user: key.to_vec(), trailer }, place);
    }
    let mut content = Vec::new();
    builder.finish(&mut content);
    let index = table::Index::new(content, 200).unwrap();
    assert_eq!([0, 1].map(|position| index.block().user_key(position)), [b"apple", b"melon"]);
}

/// The offsets must match those of the open table, and a wrong end of the data blocks must be rejected.
#[test]
fn verified_index_returns_the_offsets_of_the_data_blocks() -> Result<()> {
    let (vfs, meta) = write_table()?;
    let mut expected = Vec::new();
    let table = Table::open(&*vfs, Path::new(PATH), &meta, None)?;
    table.for_each_place(|_, handle| expected.push(handle.offset))?;
    expected.push(meta.filter.offset);

    let file = vfs.open(Path::new(PATH), Access::Read)?;
    let content = table::read_block(&*file, meta.id, BlockKind::Index, meta.index)?;
    let (block, offsets) = table::verified_index(content.clone(), meta.filter.offset).unwrap();
    assert_eq!((block.count(), offsets), (table.block_count(), expected));
    assert!(table::verified_index(content, meta.filter.offset + 1).is_err());
    Ok(())
}

/// An open table takes memory from the cache's total, but must not reduce a capacity that was set explicitly.
#[test]
fn set_capacity_fixes_the_capacity_and_evicts_the_excess() -> Result<()> {
    let (vfs, meta) = write_table()?;
    let cache = Arc::new(BlockCache::new(0));
    let table = Table::open(&*vfs, Path::new(PATH), &meta, Some(cache.clone()))?;
    cache.set_capacity(1 << 20);
    assert_eq!(cache.capacity(), 1 << 20);
    table.data_block(0, true)?;
    assert!(cache.size() > 0);
    cache.set_capacity(0);
    assert_eq!((cache.capacity(), cache.size()), (0, 0));
    Ok(())
}

/// The same absent key is rejected by an intact Bloom filter and accepted once the filter is corrupt.
#[test]
fn may_contain_rules_out_a_key_only_if_the_filter_is_readable() -> Result<()> {
    let (vfs, meta) = write_table()?;
    let open = || Table::open(&*vfs, Path::new(PATH), &meta, None);
    assert!(open()?.may_contain(filter::hash(b"key 0007")));
    assert!(!open()?.may_contain(filter::hash(b"absent")));
    vfs.corrupt(PATH, |bytes| bytes[meta.filter.offset as usize] ^= 1)?;
    assert!(open()?.may_contain(filter::hash(b"absent")));
    Ok(())
}

/// After a lookup has loaded the Bloom filter and the index, the size equals the sum of the two statistics.
#[test]
fn pinned_size_counts_the_filter_and_the_index() -> Result<()> {
    let (vfs, meta) = write_table()?;
    let stats = Arc::new(TableStats::default());
    let table = Table::open(&*vfs, Path::new(PATH), &meta, None)?.with_stats(stats.clone());
    assert!(table.get(b"key 0007", SeqNo::MAX, filter::hash(b"key 0007"))?.is_some());
    assert!(stats.filter_bytes() > 0 && stats.index_bytes() > 0);
    assert_eq!(table.pinned_size(), stats.filter_bytes() + stats.index_bytes());
    Ok(())
}
