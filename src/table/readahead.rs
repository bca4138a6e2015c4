//! Readahead: when a scan misses a block in the cache, the following blocks are read with it. The
//! amount grows with each consecutive read.

use std::sync::Arc;

use super::cache::CachedBlock;
use super::leaf::Leaf;
use super::nonblocking::{from_memory, is_from_memory};
use super::reader::Table;
use super::window::BlockWindow;
use crate::error::Result;
use crate::format::block::{Block, HUGE_SIZE};

/// After this many cache misses on consecutive blocks, a scan reads ahead synchronously instead of
/// only prefetching in the background.
const SEQUENTIAL_MISSES_MIN: u32 = 2;

/// The initial readahead size, in bytes. Reading this much from disk takes hardly longer than
/// reading one block.
const WINDOW_MIN: u64 = 8 << 10;
/// The maximum readahead size, in bytes. The size doubles with each read until it reaches this
/// limit.
const WINDOW_MAX: u64 = 256 << 10;

/// The readahead state of a scan.
#[derive(Debug, Default)]
pub(super) struct ReadAhead {
    /// The index of the block that follows the last block missed in the cache.
    next: usize,
    /// The number of consecutive cache misses that each continued at block `next`.
    run: u32,
    window: BlockWindow,
    /// Bytes to read next time.
    size: u64,
}

impl ReadAhead {
    /// Loads the block at `position` after a cache miss.
    #[cold]
    pub(super) fn load(
        &mut self,
        table: &Table,
        leaf: &Leaf,
        position: usize,
        fill_cache: bool,
    ) -> Result<Arc<CachedBlock>> {
        let block = table.reading_block(position, || self.read(table, leaf, position))?;
        self.next = position + 1;
        Ok(table.cache_block(leaf, position, fill_cache, block))
    }

    fn read(&mut self, table: &Table, leaf: &Leaf, position: usize) -> Result<Block> {
        let handle = leaf.handle(position);
        let run =
            if position == self.next && position > 0 { self.run.saturating_add(1) } else { 0 };
        (self.run, self.size) =
            (run, if run < SEQUENTIAL_MISSES_MIN { WINDOW_MIN } else { self.size });
        if self.window.sealed(handle).is_none() {
            let is_backwards = position + 2 == self.next;
            if run == 0 && !is_backwards && u64::from(handle.size) < WINDOW_MIN {
                // A thread that may block reads only this block from disk. Every thread then tries
                // a non-blocking read of the readahead window, which starts a background read if
                // the window is not in the page cache.
                let block = (!is_from_memory()).then(|| table.read_data_block(leaf, position));
                let prefetched = from_memory(|| self.window.read(table, handle, WINDOW_MIN)).0;
                if let Some(block) = block {
                    return block;
                }
                prefetched?;
            } else if run >= SEQUENTIAL_MISSES_MIN && (handle.size as usize) < HUGE_SIZE {
                // Ignore errors, which may concern a later block. Only a failure to read this block
                // is reported.
                let _ = self.window.read(table, handle, self.size);
                self.size = (self.size * 2).min(WINDOW_MAX);
            }
        }
        let Some(sealed) = self.window.sealed(handle) else {
            return table.read_data_block(leaf, position);
        };
        let mut content = Vec::new();
        table.unpack(sealed, handle.offset, &mut content)?;
        table.validate_data_block(leaf, position, content)
    }
}
