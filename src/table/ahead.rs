//! Readahead: a scan that finds several consecutive blocks missing from the cache reads many with
//! one file read.

use std::sync::Arc;

use super::cache::CachedBlock;
use super::leaf::Leaf;
use super::reader::Table;
use super::window::BlockWindow;
use crate::error::{Error, Result};
use crate::format::block::{BlockKind, HUGE_SIZE, unseal_into};

/// Number of consecutive blocks read one by one before readahead starts.
const RUN_MIN: u32 = 2;

/// Minimum and maximum readahead in bytes; it doubles each time.
const WINDOW_MIN: u64 = 8 << 10;
const WINDOW_MAX: u64 = 256 << 10;

/// The readahead state of a scan.
#[derive(Debug, Default)]
pub(super) struct ReadAhead {
    /// The block after the last cache miss, and the number of consecutive misses.
    next: usize,
    run: u32,
    window: BlockWindow,
    /// Bytes to read next time.
    size: u64,
}

impl ReadAhead {
    /// The block at `position`, which is not in the cache.
    #[cold]
    pub(super) fn load(
        &mut self,
        table: &Table,
        leaf: &Leaf,
        position: usize,
        keep: bool,
    ) -> Result<Arc<CachedBlock>> {
        self.run = if position == self.next { self.run.saturating_add(1) } else { 0 };
        self.next = position + 1;
        if self.run < RUN_MIN {
            self.size = WINDOW_MIN;
            return table.load_block(leaf, position, keep);
        }
        let handle = leaf.handle(position);
        if self.window.sealed(handle).is_none() && (handle.size as usize) < HUGE_SIZE {
            // An error may be about a later block, so ignore it: only reading this block counts.
            let _ = self.window.read(table, (position, handle), self.size);
            self.size = (self.size * 2).min(WINDOW_MAX);
        }
        let Some(sealed) = self.window.sealed(handle) else {
            return table.load_block(leaf, position, keep);
        };
        table.count_read(1, u64::from(handle.size));
        let mut content = Vec::new();
        unseal_into(BlockKind::Data, sealed, table.meta().id, handle.offset, &mut content)
            .map_err(|reason| Error::corruption(table.path(), handle.offset, reason))?;
        let block = table.accept_data_block(leaf, position, content)?;
        Ok(table.keep_block(leaf, position, keep, block))
    }
}
