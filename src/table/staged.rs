//! Looks up several keys in cached blocks, in stages.
//!
//! A lookup waits for main memory at each step: for the cache slot, the block's bookkeeping, its
//! keys and the value. Each address is known only after the step before. So each stage takes one
//! step for all keys and prefetches what the next step reads, and the waits of the keys overlap.
//!
//! Nothing here reads a file. A lookup that does not find its key leaves the statistics unchanged,
//! because the caller repeats it as an ordinary get.

use super::cache::{BlockGuard, TableBlocks};
use super::entry::BlockEntry;
use super::reader::Table;
use super::stats::TableCounter;
use crate::format::key::Trailer;
use crate::runtime::cpu_cache::{prefetch, prefetch_bytes};
use crate::types::SeqNo;

/// The most cache lines that are prefetched of a block's keys. A search in a larger block reads
/// only a few of its lines.
const KEY_LINES_MAX: usize = 20;

/// The most cache lines that are prefetched of a value. The processor recognises a longer read.
const VALUE_LINES_MAX: usize = 4;

/// A key, and the first SSTable whose Bloom filter lets it pass.
pub(crate) struct StagedLookup<'k> {
    /// The caller's number for this key.
    pub(crate) key_index: usize,
    pub(crate) user_key: &'k [u8],
    pub(crate) table: &'k Table,
    /// The number of Bloom filters that ruled the key out before.
    pub(crate) filter_negatives: u64,
}

impl Table {
    /// Prefetches the line of the Bloom filter for a key with this hash.
    #[inline]
    pub(crate) fn prefetch_filter(&self, hash: u64) {
        if let Some(filter) = self.filter.whole() {
            prefetch(filter.line_address(hash));
        }
    }

    /// Returns whether a key with this hash passes the Bloom filter, or `None` if the filter is not
    /// loaded whole.
    #[inline]
    pub(crate) fn passes_loaded_filter(&self, hash: u64) -> Option<bool> {
        self.filter.whole().map(|filter| filter.may_contain(hash))
    }

    /// Returns this SSTable's cache slots, and the slot of the only block that can hold the key.
    fn slot_of(&self, user_key: &[u8], target: Trailer) -> Option<(&TableBlocks, usize)> {
        let index = self.whole_index()?;
        let position = index.find(user_key, target);
        let blocks = index.blocks.as_ref()?;
        (position < index.positions().end).then_some((blocks, position))
    }
}

/// Finds the newest version of each key with a sequence number of at most `seqno`, and passes it to
/// `found` with the key's number. Skips a key that is not in a cached block of its SSTable.
pub(crate) fn get_cached(
    lookups: &[StagedLookup<'_>],
    seqno: SeqNo,
    mut found: impl FnMut(usize, Trailer, BlockEntry),
) {
    let target = Trailer::seek(seqno);

    // Stage 1: search each index, and prefetch the block's cache slot.
    let mut slots = Vec::with_capacity(lookups.len());
    for lookup in lookups {
        if let Some((blocks, slot)) = lookup.table.slot_of(lookup.user_key, target) {
            blocks.prefetch_slot(slot);
            slots.push((lookup, blocks, slot));
        }
    }

    // Stage 2: read each slot, and prefetch the block's bookkeeping.
    for (_, blocks, slot) in &slots {
        blocks.prefetch_bookkeeping(*slot);
    }

    // Stage 3: take each block from the cache, and prefetch its keys.
    let mut cached = Vec::with_capacity(slots.len());
    for (lookup, blocks, slot) in slots {
        if let Some(block) = BlockGuard::into_inner(blocks.get(slot)) {
            prefetch_bytes(block.searched_bytes(), KEY_LINES_MAX);
            cached.push((lookup, block));
        }
    }

    // Stage 4: search each block, and prefetch the value.
    for (lookup, block) in cached {
        let index = block.lower_bound(lookup.user_key, target);
        if index == block.count() || !block.key_is(index, lookup.user_key) {
            continue;
        }
        let trailer = block.trailer(index);
        let value = block.value_range(index);
        prefetch_bytes(&block.content()[value.clone()], VALUE_LINES_MAX);

        let stats = lookup.table.stats();
        stats.add(TableCounter::FilterNegative, lookup.filter_negatives);
        stats.count(TableCounter::FilterPassed);
        stats.count(TableCounter::CacheHit);
        found(
            lookup.key_index,
            trailer,
            BlockEntry::new(value, BlockGuard::from_inner(Some(block))),
        );
    }
}
