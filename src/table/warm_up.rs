//! Loads the data blocks of a new SSTable into the block cache, before readers ask for them. This
//! never evicts another block.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::cache::{Cached, CachedBlock};
use super::leaf::Leaf;
use super::observer::NoObserver;
use super::reader::Table;
use super::window::{BlockWindow, Direction};
use crate::error::Result;
use crate::format::block::{BUFFER_SIZE_MAX, Block};
use crate::format::key::Trailer;
use crate::runtime::probe::Probe;

/// The number of bytes that [`Table::warm_up`] reads at once.
const WINDOW_SIZE: u64 = 128 << 10;

/// A data block that is in the block cache, and that a reader has asked for.
#[derive(Debug)]
pub(crate) struct HotBlock {
    leaf: Arc<Cached<Leaf>>,
    slot: usize,
    /// The user key in the middle of the block.
    pub(crate) key: Vec<u8>,
}

impl Table {
    /// Returns the cached data blocks that readers have asked for.
    pub(crate) fn hot_blocks(&self) -> Vec<HotBlock> {
        let partitions = self.leaves.iter().flat_map(|all| all.peek_all()).map(|(_, leaf)| leaf);
        let mut hot = Vec::new();
        for leaf in self.whole_index().cloned().into_iter().chain(partitions) {
            let Some(blocks) = &leaf.blocks else { continue };
            for (slot, block) in blocks.peek_all().filter(|(_, block)| block.was_read()) {
                let key = block.user_key(block.count() / 2);
                hot.push(HotBlock { leaf: Arc::clone(&leaf), slot, key });
            }
        }
        hot
    }

    /// Removes the data blocks of an obsolete SSTable from the cache.
    pub(crate) fn forget_blocks(&self) {
        if let Some(leaves) = &self.leaves {
            leaves.clear();
        }
        if let Some(index) = self.whole_index()
            && let Some(blocks) = &index.blocks
        {
            blocks.clear();
        }
    }

    /// Removes blocks of obsolete SSTables from the cache. For each of them, caches the block of this
    /// SSTable that holds the same key.
    ///
    /// # Errors
    /// As [`Table::get`].
    pub(crate) fn replace_cached(&self, obsolete: &[HotBlock]) -> Result<()> {
        self.expect_leaf_reads(obsolete.len());
        for old in obsolete {
            // The new block reuses the buffer that this removal frees.
            if let Some(blocks) = &old.leaf.blocks {
                blocks.remove(old.slot);
            }

            let found =
                self.find(&old.key, Trailer::FIRST, /* fill_cache */ true, &mut NoObserver)?;
            let Some((leaf, position)) = found else { continue };
            if !needs_loading(&leaf, position) {
                continue;
            }
            let block = self.read_data_block(&leaf, position)?;
            if self.cache_within(&leaf, position, block, u64::MAX) {
                Probe::ReplacedCachedBlock.hit();
            }
        }
        Ok(())
    }

    /// Caches the data blocks at `positions`, while the cache stays within `size_max` bytes. Returns
    /// `false` if it has reached that size.
    ///
    /// # Errors
    /// As [`Table::get`].
    pub(crate) fn warm_up(&self, positions: Range<usize>, size_max: u64) -> Result<bool> {
        self.expect_leaf_reads(self.block_count());
        let mut window = BlockWindow::default();
        for position in positions {
            let leaf = self.leaf_of(position, /* fill_cache */ true)?;
            if !needs_loading(&leaf, position) {
                continue;
            }

            let handle = leaf.handle(position);
            if window.sealed(handle).is_none() {
                window.read(self, handle, WINDOW_SIZE, Direction::Forward)?;
            }
            let Some(sealed) = window.sealed(handle) else { continue };

            let block = self.decode_data_block(&leaf, position, sealed)?;
            if !self.cache_within(&leaf, position, block, size_max) {
                return Ok(false);
            }
            Probe::WarmedBlock.hit();
        }
        Ok(true)
    }

    /// Announces reads of the index, so that the first of them can load it whole. Loading it later
    /// would remove the blocks that were cached until then.
    fn expect_leaf_reads(&self, count: usize) {
        self.leaf_reads.fetch_max(count.min(self.block_count()) as u32, Ordering::Relaxed);
    }

    /// Caches a block if the cache has free space for it within `size_max` bytes.
    fn cache_within(&self, leaf: &Leaf, position: usize, block: Block, size_max: u64) -> bool {
        let (Some(cache), Some(blocks)) = (&self.cache, &leaf.blocks) else { return false };
        let block = CachedBlock::speculative(block.shrunk());
        let fits = cache.size() + block.weight() <= size_max.min(cache.capacity());
        if fits {
            blocks.insert(leaf.slot(position), &Arc::new(block));
        }
        fits
    }
}

/// Whether a data block is not cached, and is small enough to be loaded speculatively.
fn needs_loading(leaf: &Leaf, position: usize) -> bool {
    leaf.blocks.as_ref().is_some_and(|blocks| blocks.peek(leaf.slot(position)).is_none())
        && leaf.handle(position).size as usize <= BUFFER_SIZE_MAX
}
