//! The two levels of an SSTable's partitioned index: the root, which points to leaves, and the
//! leaves, which point to data blocks.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use super::cache::{BlockCache, CacheItem, TableBlocks};
use super::index::{Index, SearchableBlock};
use crate::format::block::{Block, TRAILER_SIZE};
use crate::format::key::{InternalKey, Trailer};
use crate::format::table::{
    BlockPlace, Handle, LeafPlace, TableMeta, is_large_block, may_end_with,
};

/// One partition of the index: the locations of consecutive data blocks, and their block cache
/// slots. A "position" is a data block's index in the whole SSTable, not in this leaf.
#[derive(Debug)]
pub struct Leaf {
    index: Index,
    place: LeafSpan,
    /// The last index key of the previous leaf, or `None` in the first leaf.
    before: Option<InternalKey>,
    pub(super) blocks: Option<TableBlocks<Block>>,
    /// One bit for each data block that has been checked against the index. When the block is read
    /// again, its checksum is enough, and the index keys need not be loaded from main memory.
    checked: Box<[AtomicU8]>,
}

/// The range of data blocks that a leaf covers.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeafSpan {
    /// The index of the leaf's first data block among all data blocks of the SSTable.
    pub(super) first: usize,
    /// Whether this is the SSTable's last leaf.
    pub(super) is_last: bool,
}

impl CacheItem for Leaf {
    fn memory_size(&self) -> u64 {
        let before = self.before.as_ref().map_or(0, |key| key.user.len() as u64);
        self.index.size()
            + before
            + self.checked.len() as u64
            + self.blocks.as_ref().map_or(0, TableBlocks::size)
    }
}

impl Leaf {
    pub(super) fn new(
        index: Index,
        place: LeafSpan,
        before: Option<InternalKey>,
        cache: Option<Arc<BlockCache>>,
    ) -> Leaf {
        let blocks = cache.map(|cache| TableBlocks::new(cache, index.count()));
        let checked = (0..index.count().div_ceil(8)).map(|_| AtomicU8::new(0)).collect();
        Leaf { index, place, before, blocks, checked }
    }

    /// Returns the indexes of the leaf's data blocks among all data blocks of the SSTable.
    #[must_use]
    #[inline]
    pub fn positions(&self) -> Range<usize> {
        self.place.first..self.place.first + self.index.count()
    }

    /// Returns the position of the only data block in this leaf that can hold the key, or the end
    /// of [`Leaf::positions`] if there is none.
    #[must_use]
    #[inline]
    pub fn find(&self, user_key: &[u8], trailer: Trailer) -> usize {
        self.place.first + self.index.find(user_key, trailer)
    }

    /// The handle of the data block at `position`.
    #[must_use]
    #[inline]
    pub fn handle(&self, position: usize) -> Handle {
        self.index.handle(self.slot(position))
    }

    /// Returns the index key of the data block at `position`.
    #[must_use]
    pub fn user_key(&self, position: usize) -> Vec<u8> {
        self.index.block().user_key(self.slot(position))
    }

    /// Returns the key of the value that fills the data block at `position`, if that block is large
    /// and the index has its whole key.
    pub(super) fn large_value(&self, position: usize) -> Option<InternalKey> {
        let key = self.index.block().key(self.slot(position));
        let is_value = key.trailer != Trailer::LAST && !key.trailer.is_tombstone();
        (is_value && is_large_block(self.handle(position), &key.user)).then_some(key)
    }

    /// Returns the latest expiry time in the data block at `position`, or `None` if any of its
    /// entries never expires.
    pub(super) fn expires_ms(&self, position: usize) -> Option<u64> {
        BlockPlace::decode(self.index.block().value(self.slot(position)))?.expires_ms
    }

    /// Converts a data block's index in the SSTable to its index in this leaf.
    #[inline]
    pub(super) fn slot(&self, position: usize) -> usize {
        position - self.place.first
    }

    /// Returns whether the index entry of the previous data block (at `position - 1`) has this user
    /// key.
    pub(super) fn follows(&self, position: usize, user_key: &[u8]) -> bool {
        match self.slot(position).checked_sub(1) {
            Some(before) => self.index.block().key_is(before, user_key),
            None => self.before.as_ref().is_some_and(|before| before.user == user_key),
        }
    }

    /// Checks a data block against the index. Its keys must follow the previous block's index key,
    /// and must not exceed its own index key. Its last key must also be consistent with its index
    /// key.
    pub(super) fn check_neighbours(
        &self,
        block: &Block,
        position: usize,
        smallest: &InternalKey,
    ) -> Result<(), String> {
        let slot = self.slot(position);
        let checked = &self.checked[slot / 8];
        let bit = 1 << (slot % 8);
        if checked.load(Ordering::Relaxed) & bit != 0 {
            return Ok(());
        }

        let index = self.index.block();
        let is_last = self.place.is_last && slot + 1 == index.count();
        let last = block.count() - 1;
        if !may_end_with((index, slot), is_last, &block.user_key(last), block.trailer(last)) {
            return Err("its last key does not match its index entry".to_owned());
        }

        let follows = match (slot.checked_sub(1), &self.before) {
            (Some(before), _) => {
                let user_key = index.user_key(before);
                block.compare(0, &user_key, index.trailer(before)).is_gt()
            }
            (None, Some(before)) => block.compare(0, &before.user, before.trailer).is_gt(),
            (None, None) => block.compare(0, &smallest.user, smallest.trailer).is_eq(),
        };
        if !follows {
            return Err(
                "its first key does not sort after the previous block's last key".to_owned()
            );
        }

        checked.fetch_or(bit, Ordering::Relaxed);
        Ok(())
    }
}

/// The top-level index, which finds the leaf that may hold a key.
#[derive(Debug)]
pub(super) struct TableRoot {
    keys: SearchableBlock,
    starts: Vec<LeafStart>,
    /// For each leaf, whether its key order has been verified. When the leaf is read again, its
    /// checksum proves that the keys are unchanged.
    order_verified: Vec<AtomicBool>,
    /// Number of data blocks.
    blocks: usize,
}

/// Where an index leaf begins.
#[derive(Debug)]
struct LeafStart {
    /// The leaf's byte offset in the file.
    offset: u64,
    /// The index of the leaf's first data block.
    first_block: usize,
}

/// Consecutive data blocks in which all entries have expired.
pub(super) struct ExpiredBlocks {
    /// The position of the first data block after them.
    pub(super) end: usize,
    /// Their latest expiry time, or 0 if there are no such blocks.
    pub(super) latest_ms: u64,
}

impl TableRoot {
    /// Creates the root, and checks that the leaves fill the index block and end with the SSTable's
    /// last key.
    pub(super) fn new(leaves: Block, meta: &TableMeta) -> Result<TableRoot, String> {
        let keys = SearchableBlock::new(leaves).with_heads();
        if !keys.ends_with(&meta.largest) {
            return Err(format!("its last key is not {}", meta.largest));
        }

        let mut starts = Vec::with_capacity(keys.block.count());
        let mut offset = meta.index.offset;
        let mut blocks = 0;
        for number in 0..keys.block.count() {
            let place = LeafPlace::decode(keys.block.value(number))
                .filter(|place| place.blocks > 0)
                .ok_or_else(|| format!("entry {number} is not a valid index leaf handle"))?;
            starts.push(LeafStart { offset, first_block: blocks });
            offset += u64::from(place.size);
            blocks += place.blocks as usize;
        }
        let end = meta.index.end().unwrap_or(0);
        if offset + TRAILER_SIZE as u64 != end {
            return Err("its leaves do not fill the index block".to_owned());
        }

        let order_verified = starts.iter().map(|_| AtomicBool::new(false)).collect();
        Ok(TableRoot { keys, starts, order_verified, blocks })
    }

    fn leaf(&self, number: usize) -> LeafPlace {
        // `new` has already decoded this entry successfully.
        let place = LeafPlace::decode(self.keys.block.value(number));
        place.unwrap_or(LeafPlace { size: 0, checksum: 0, blocks: 0, expires_ms: None })
    }

    /// Number of leaves.
    pub(super) fn count(&self) -> usize {
        self.starts.len()
    }

    /// Number of data blocks.
    pub(super) fn blocks(&self) -> usize {
        self.blocks
    }

    /// Returns the number of the only leaf that can hold the key, or the leaf count if there is
    /// none.
    #[inline]
    pub(super) fn find(&self, user_key: &[u8], trailer: Trailer) -> usize {
        self.keys.find(user_key, trailer)
    }

    /// Returns the number of the leaf that lists the data block with index `position`.
    pub(super) fn leaf_of(&self, position: usize) -> usize {
        self.starts.partition_point(|start| start.first_block <= position) - 1
    }

    /// Returns the handle and checksum of a leaf.
    pub(super) fn place(&self, number: usize) -> (Handle, u32) {
        let LeafPlace { size, checksum, .. } = self.leaf(number);
        (Handle { offset: self.starts[number].offset, size }, checksum)
    }

    /// Skips consecutive index leaves in which all entries have expired. The first leaf examined
    /// begins at data block `position`.
    pub(super) fn skip_expired(&self, position: usize, now_ms: u64) -> ExpiredBlocks {
        let mut number = self.leaf_of(position);
        let mut latest_ms = 0;
        while number < self.count()
            && let Some(expires_ms) = self.leaf(number).expires_ms
            && expires_ms <= now_ms
        {
            latest_ms = latest_ms.max(expires_ms);
            number += 1;
        }
        let end = self.starts.get(number).map_or(self.blocks, |start| start.first_block);
        ExpiredBlocks { end, latest_ms }
    }

    /// Decodes a leaf, and checks that it matches its entry in the root.
    pub(super) fn open_leaf(
        &self,
        number: usize,
        content: Vec<u8>,
        data_end: u64,
        cache: Option<&Arc<BlockCache>>,
    ) -> Result<Leaf, String> {
        let block = Block::new(content)?;
        if !self.order_verified[number].load(Ordering::Relaxed) {
            block.verify_order()?;
            self.order_verified[number].store(true, Ordering::Relaxed);
        }

        // The data blocks of the first and the last leaf must reach the ends of the data.
        let is_last = number + 1 == self.count();
        let start = (number == 0).then_some(0);
        let end = is_last.then_some(data_end);
        let index = Index::of_blocks(block, start, end)?;

        let last_keys = &self.keys.block;
        index.check_last(&last_keys.key(number))?;
        let before = number.checked_sub(1).map(|previous| last_keys.key(previous));
        let follows = |key: &InternalKey| index.block().compare(0, &key.user, key.trailer).is_gt();
        if index.count() != self.leaf(number).blocks as usize
            || !before.as_ref().is_none_or(follows)
        {
            return Err("the leaf does not match its entry in the root block".to_owned());
        }

        let span = LeafSpan { first: self.starts[number].first_block, is_last };
        Ok(Leaf::new(index, span, before, cache.cloned()))
    }

    /// Memory used, in bytes.
    pub(super) fn size(&self) -> u64 {
        self.keys.size() + self.count() as u64 * 17
    }
}
