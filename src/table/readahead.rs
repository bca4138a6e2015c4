//! Readahead: when a scan misses a block in the cache, the next blocks in the scan's direction are
//! read with it. The amount grows with each consecutive read.

use std::sync::Arc;

use super::cache::CachedBlock;
use super::leaf::Leaf;
use super::nonblocking::{from_memory, is_from_memory};
use super::reader::Table;
use super::window::{BlockWindow, Direction};
use crate::error::Result;
use crate::format::block::{Block, HUGE_SIZE};
use crate::runtime::probe::Probe;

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
    /// The index of the last block that was missed in the cache.
    last: Option<usize>,
    /// Whether the first block of the current run was in the operating system's page cache.
    is_in_page_cache: bool,
    /// The number of consecutive cache misses that were each next to the one before.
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
        direction: Direction,
        fill_cache: bool,
    ) -> Result<Arc<CachedBlock>> {
        let block =
            table.run_block_read(position, || self.read(table, leaf, position, direction))?;
        self.last = Some(position);
        let fill_cache = fill_cache && !(self.is_in_page_cache && table.cache_declines());
        Ok(table.cache_block(leaf, position, fill_cache, block))
    }

    fn read(
        &mut self,
        table: &Table,
        leaf: &Leaf,
        position: usize,
        direction: Direction,
    ) -> Result<Block> {
        let handle = leaf.handle(position);
        let is_adjacent = self.last.is_some_and(|last| last.abs_diff(position) == 1);
        self.run = if is_adjacent { self.run.saturating_add(1) } else { 0 };
        if self.run < SEQUENTIAL_MISSES_MIN {
            self.size = WINDOW_MIN;
        }

        if self.window.sealed(handle).is_none() {
            if self.run == 0 && u64::from(handle.size) < WINDOW_MIN {
                // A thread that may block waits for only this block, unless the scan has found its
                // blocks in the page cache so far. The non-blocking read of the window starts a
                // background read if the window is not in the page cache.
                if !is_from_memory() && !self.is_in_page_cache {
                    let block = table.read_data_block(leaf, position);
                    let _ = from_memory(|| self.window.read(table, handle, WINDOW_MIN, direction));
                    return block;
                }

                let (read, _) =
                    from_memory(|| self.window.read(table, handle, WINDOW_MIN, direction));
                self.is_in_page_cache = read.is_ok();
                // A backward window may lack its first pages although this block is in memory.
                if is_from_memory() && direction == Direction::Forward {
                    read?;
                }
            } else if self.run >= SEQUENTIAL_MISSES_MIN && (handle.size as usize) < HUGE_SIZE {
                // Ignore errors, which may concern a later block. Only a failure to read this block
                // is reported.
                let _ = self.window.read(table, handle, self.size, direction);
                Probe::ReadAhead.hit();
                self.size = (self.size * 2).min(WINDOW_MAX);
            }
        }

        match self.window.sealed(handle) {
            Some(sealed) => table.decode_data_block(leaf, position, sealed),
            None => table.read_data_block(leaf, position),
        }
    }
}
