use std::ops::Range;
use std::sync::Barrier;
use std::time::Instant;

use super::*;
use crate::format::block::Builder;
use crate::format::key::Trailer;

fn block(value_size: usize) -> Arc<CachedBlock> {
    let mut builder = Builder::new();
    builder.add(b"key", Trailer(1 << 8), &vec![7; value_size]);
    let mut content = Vec::new();
    builder.finish(&mut content);
    Arc::new(CachedBlock::new(Block::new(content).unwrap()))
}

fn cache_of(blocks: u64) -> Arc<BlockCache> {
    Arc::new(BlockCache::new(blocks * block(1000).weight()))
}

/// Acts like a reader: uses the block if it is cached, else inserts it. Returns whether it was cached.
fn read(table: &TableBlocks, position: usize) -> bool {
    let is_cached = table.get(position).is_some();
    if !is_cached {
        table.insert(position, &block(1000));
    }
    is_cached
}

fn read_all(table: &TableBlocks, positions: Range<usize>) {
    for position in positions {
        read(table, position);
    }
}

/// Checks the invariants: sizes and counts match the blocks in the slots.
fn check(cache: &BlockCache, tables: &[&TableBlocks]) {
    let queues = cache.queues.lock();
    let kept: Vec<_> = tables
        .iter()
        .flat_map(|table| table.slots.blocks.iter().filter_map(|slot| slot.lock().clone()))
        .collect();
    let size: u64 = kept.iter().map(|block| block.weight()).sum();
    let young = kept.iter().filter(|block| !block.old.load(Ordering::Relaxed));
    let young: u64 = young.map(|block| block.weight()).sum();

    assert_eq!((queues.size, queues.young_size), (size, young));
    assert_eq!(queues.counts.blocks, kept.len() as u64);
    assert_eq!(cache.size(), size);
    let counts = queues.counts;
    assert_eq!(counts.inserted, counts.blocks + counts.evicted + counts.forgotten);
    assert!(size <= cache.capacity());
}

/// The same block index in two SSTables refers to two different blocks.
#[test]
fn blocks_are_keyed_by_table_and_position() {
    let cache = cache_of(100);
    let [one, two] = [10, 10].map(|count| TableBlocks::new(Arc::clone(&cache), count));
    one.insert(0, &block(10));
    assert_eq!(one.get(0).as_ref().unwrap().value(0).len(), 10);
    assert!(two.get(0).is_none());
    assert!(one.get(1).is_none());
    check(&cache, &[&one, &two]);
}

/// Inserts ten times the capacity into caches of several sizes, including zero, and shrinks one
/// afterwards.
#[test]
fn the_cache_stays_within_its_capacity() {
    for capacity in [0, 10_000, 1 << 20] {
        let cache = Arc::new(BlockCache::new(capacity));
        let count = capacity as usize / 400 + 10;
        let table = TableBlocks::new(Arc::clone(&cache), count);
        for position in 0..count {
            table.insert(position, &block(4000));
            check(&cache, &[&table]);
        }
        assert_eq!(cache.size() == 0, capacity == 0);
        cache.set_limits(capacity / 2, (0, u64::MAX), 0);
        check(&cache, &[&table]);
    }
}

/// Reads a hot set twice, then scans ten times the capacity. The hot set must still be cached.
#[test]
fn a_long_scan_evicts_only_its_own_blocks() {
    let cache = cache_of(100);
    let table = TableBlocks::new(Arc::clone(&cache), 2000);
    for _ in 0..2 {
        read_all(&table, 0..50);
    }
    for position in 1000..2000 {
        assert!(!read(&table, position));
    }
    assert_eq!((0..50).filter(|&position| read(&table, position)).count(), 50);
    check(&cache, &[&table]);
}

/// A block that is read again soon after its eviction survives the next scan.
#[test]
fn a_recently_evicted_block_reenters_the_old_queue() {
    let cache = cache_of(100);
    let table = TableBlocks::new(Arc::clone(&cache), 2000);
    read_all(&table, 0..101);
    assert!(!read(&table, 0), "the first was dropped");
    for position in 1000..1500 {
        read(&table, position);
    }
    assert!(read(&table, 0));
    assert!(!read(&table, 1));
    check(&cache, &[&table]);
}

/// Blocks that are no longer used are eventually evicted, however hot they were.
#[test]
fn a_new_hot_set_replaces_the_old_one() {
    let cache = cache_of(100);
    let table = TableBlocks::new(Arc::clone(&cache), 2000);
    for set in [0, 1000] {
        for _ in 0..20 {
            read_all(&table, set..set + 80);
        }
        let hits = (set..set + 80).filter(|&position| read(&table, position)).count();
        assert!(hits >= 76, "{hits} of 80");
    }
    check(&cache, &[&table]);
}

/// Repeatedly opens and closes SSTables. Their blocks must be removed, other blocks must stay, and
/// stale queue entries must not accumulate.
#[test]
fn closing_a_table_removes_its_blocks() {
    let cache = cache_of(100);
    let lasting = TableBlocks::new(Arc::clone(&cache), 10);
    read_all(&lasting, 0..10);

    for _ in 0..1000 {
        let table = TableBlocks::new(Arc::clone(&cache), 50);
        read_all(&table, 0..50);
        check(&cache, &[&lasting, &table]);
    }

    check(&cache, &[&lasting]);
    assert_eq!((0..10).filter(|&position| read(&lasting, position)).count(), 10);
    let queues = cache.queues.lock();
    assert!(queues.young.len() + queues.old.len() < 2 * STALE_MIN);
}

/// Four threads concurrently read, drop and create SSTables with one cache. The totals must stay
/// correct.
#[test]
fn totals_stay_correct_with_many_threads() {
    let cache = cache_of(100);
    let shared = TableBlocks::new(Arc::clone(&cache), 500);

    std::thread::scope(|scope| {
        for thread in 0..4usize {
            let cache = &cache;
            let shared = &shared;
            scope.spawn(move || {
                for round in 0..50 {
                    let own = TableBlocks::new(Arc::clone(cache), 50);
                    for step in 0..50 {
                        read(shared, (thread * 31 + round * 17 + step * 7) % 500);
                        read(&own, step);
                    }
                }
            });
        }
    });

    check(&cache, &[&shared]);
}

/// A store into a lock-free slot costs more with each thread that has read from the cache. Misses,
/// insertions and evictions make no such store, because they do not even allocate these slots.
#[test]
fn only_a_block_that_is_read_often_uses_a_lock_free_slot() {
    let cache = cache_of(100);
    let table = TableBlocks::new(Arc::clone(&cache), 1000);

    read_all(&table, 0..1000);
    assert_eq!(cache.counts().evicted, 900);
    for _ in 1..HOT_READS {
        assert!(read(&table, 999));
    }
    assert!(table.slots.hot.get().is_none());

    assert!(read(&table, 999));
    read_all(&table, 0..50);
    let hot = table.slots.hot.get().expect("lock-free slots");
    assert_eq!(hot.iter().filter(|slot| slot.load().is_some()).count(), 1);
    check(&cache, &[&table]);
}

/// Four hundred idle threads that have read from the cache must not slow down insertion and
/// eviction.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
#[allow(clippy::disallowed_methods, reason = "it measures")]
fn a_miss_costs_the_same_however_many_threads_have_read() {
    const ROUND: usize = 100;
    let cache = cache_of(100);
    let table = TableBlocks::new(Arc::clone(&cache), 40 * ROUND);
    let blocks: Vec<_> = (0..40 * ROUND).map(|_| block(1000)).collect();

    // The machine may be busy, so use the fastest of many rounds.
    let fastest = |rounds: Range<usize>| {
        let times = rounds.map(|round| {
            let start = Instant::now();
            for (position, block) in blocks.iter().enumerate().skip(round * ROUND).take(ROUND) {
                assert!(table.get(position).is_none());
                table.insert(position, block);
            }
            start.elapsed()
        });
        times.min().unwrap()
    };

    let alone = fastest(0..20);

    let readers = Barrier::new(401);
    let measured = Barrier::new(401);
    let beside_others = std::thread::scope(|scope| {
        for _ in 0..400 {
            scope.spawn(|| {
                drop(table.get(0));
                readers.wait();
                measured.wait();
            });
        }
        readers.wait();
        let fastest = fastest(20..40);
        measured.wait();
        fastest
    });

    check(&cache, &[&table]);
    assert!(beside_others < 4 * alone, "{alone:?} alone, {beside_others:?} beside 400 threads");
}

/// An open iterator can cache a block of an obsolete SSTable again, after a compaction has removed
/// it. The slot then has two queue entries.
#[test]
fn a_slot_that_is_filled_again_after_a_removal_is_counted_once() {
    let cache = cache_of(20);
    let table = TableBlocks::new(Arc::clone(&cache), 200);
    read_all(&table, 0..10);
    table.clear();
    read_all(&table, 0..10);
    read_all(&table, 0..10);
    for position in 10..200 {
        read(&table, position);
        check(&cache, &[&table]);
    }
}
