//! Reads an SSTable once, from the first entry to the last, for compactions.
//!
//! Unlike [`TableIter`](super::TableIter), a scan bypasses the block cache, which is reserved for
//! user reads, and fetches many blocks with one read. Each block gets the usual checks, which
//! ensure that keys ascend from block to block. The caller must check the order within a block.

use std::sync::Arc;

use super::cache::{CacheReservation, Cached};
use super::leaf::Leaf;
use super::reader::Table;
use super::window::{BlockWindow, Direction};
use crate::error::{Error, Result};
use crate::format::block::{self, Block, Codec, Compression, HUGE_SIZE, TRAILER_SIZE};
use crate::format::key::Trailer;
use crate::format::table::Handle;
use crate::types::FileId;

/// Bytes read at a time; a larger block is read alone.
const WINDOW_SIZE: u64 = 512 << 10;

/// A forward-only cursor over an SSTable. It has no current entry before the first block is read,
/// at the end, or after an error.
#[derive(Debug)]
pub struct TableScan {
    table: Arc<Table>,
    /// The index leaf that lists the current block.
    leaf: Option<Arc<Cached<Leaf>>>,
    window: BlockWindow,
    /// The current block, or `None` if the scan is not on an entry.
    block: Option<Block>,
    /// The index of the next block in the SSTable.
    next: usize,
    codec: Codec,
    /// Whether any block so far was stored compressed. If so, the writer tried to compress every
    /// block.
    compressing: bool,
    entry: usize,
    /// Memory for the content of the next block.
    content: Vec<u8>,
    /// Charges a large block to the store's memory budget.
    reservation: Option<CacheReservation>,
    /// Whether [`TableScan::release_value`] has freed the current value. The current block is then
    /// only a placeholder.
    is_released: bool,
}

/// A verified data block in its on-disk form.
#[derive(Clone, Copy, Debug)]
pub struct RawBlock<'a> {
    /// The decoded entries.
    pub block: &'a Block,
    /// The block's bytes in the file, including the trailer.
    pub sealed: &'a [u8],
    /// The compression of those bytes.
    pub compression: Compression,
    /// Whether compression was tried and did not help. This is inferred when an uncompressed block
    /// follows a compressed block in the same SSTable.
    pub incompressible: bool,
    /// Where the block was read from: the file's id and the block's byte offset.
    pub place: (FileId, u64),
}

impl TableScan {
    /// Creates a scan of an SSTable, positioned before the first block.
    #[must_use]
    pub fn new(table: Arc<Table>) -> TableScan {
        TableScan {
            table,
            leaf: None,
            window: BlockWindow::default(),
            block: None,
            next: 0,
            codec: Codec::None,
            compressing: false,
            entry: 0,
            content: Vec::new(),
            reservation: None,
            is_released: false,
        }
    }

    /// Starts a scan of another SSTable, reusing this scan's buffers.
    #[must_use]
    pub fn reused_for(self, table: Arc<Table>) -> TableScan {
        let content = self.block.map_or(self.content, Block::into_content);
        TableScan { window: self.window.emptied(), content, ..TableScan::new(table) }
    }

    /// Returns the SSTable that the scan reads.
    #[must_use]
    pub fn table(&self) -> &Arc<Table> {
        &self.table
    }

    /// The current block and the position of the current entry in it; `None` if not on an entry.
    #[must_use]
    #[inline]
    pub fn entry(&self) -> Option<(&Block, usize)> {
        Some((self.block.as_ref()?, self.entry))
    }

    /// Sequence number and kind of the current entry; meaningless if not on an entry.
    #[must_use]
    #[inline]
    pub fn trailer(&self) -> Trailer {
        self.entry().map_or(Trailer::LAST, |(block, entry)| block.trailer(entry))
    }

    /// Returns the current block in its on-disk form. Returns `None` if it is huge and
    /// uncompressed, or if it uses Zstandard, whose dictionary belongs to this SSTable.
    #[must_use]
    pub fn stored(&self) -> Option<RawBlock<'_>> {
        let block = self.block.as_ref()?;
        let handle = self.leaf.as_ref()?.handle(self.next - 1);
        Some(RawBlock {
            block,
            sealed: self.window.sealed(handle)?,
            compression: self.codec.compression()?,
            incompressible: self.compressing && self.codec == Codec::None,
            place: (self.table.meta().id, handle.offset),
        })
    }

    /// Size of the current block in the file, in bytes.
    #[must_use]
    pub fn block_bytes(&self) -> u64 {
        match (&self.leaf, &self.block) {
            (Some(leaf), Some(_)) => u64::from(leaf.handle(self.next - 1).size),
            _ => 0,
        }
    }

    /// Moves to the next entry in the current block; returns `false` and does not move if there is none.
    #[inline]
    pub fn step(&mut self) -> bool {
        let Some(block) = &self.block else { return false };
        let more = self.entry + 1 < block.count();
        self.entry += usize::from(more);
        more
    }

    /// Moves to the first entry of the next block; returns `false` after the last block.
    ///
    /// # Errors
    /// As [`Table::get`]. The scan cannot continue after an error.
    pub fn next_block(&mut self) -> Result<bool> {
        self.reservation = None;
        self.is_released = false;
        self.window.release_if_huge();
        if let Some(block) = self.block.take().filter(|block| block.size() < HUGE_SIZE) {
            self.content = block.into_content();
        }

        let position = self.next;
        if position == self.table.block_count() {
            return Ok(false);
        }

        // Move to the end first, so that the scan cannot continue if one of the reads below fails.
        self.next = self.table.block_count();
        let leaf = match self.leaf.take().filter(|leaf| leaf.positions().contains(&position)) {
            Some(leaf) => leaf,
            None => self.table.leaf_of(position, /* fill_cache */ false)?.into(),
        };
        let block = self.read(&leaf, position)?;
        if block.size() as u64 > WINDOW_SIZE {
            // Reserve twice the size, because a second copy is in memory too: the block's on-disk
            // bytes, or its compressed form for the output SSTable.
            let cache = self.table.account().cache.as_ref();
            self.reservation = cache.map(|cache| cache.reserve(2 * block.size() as u64));
        }

        self.leaf = Some(leaf);
        self.block = Some(block);
        self.entry = 0;
        self.next = position + 1;
        Ok(true)
    }

    /// Frees a huge value until [`TableScan::reload_value`]. The key stays available.
    pub(crate) fn release_value(&mut self) {
        if let Some(block) = &mut self.block
            && block.is_huge()
        {
            *block = block.key_only_placeholder();
            self.reservation = None;
            self.is_released = true;
            self.window.release_if_huge();
        }
    }

    /// Reads the current value again if it was released.
    pub(crate) fn reload_value(&mut self) -> Result<()> {
        if self.is_released {
            self.next -= 1;
            self.next_block()?;
        }
        Ok(())
    }

    fn read(&mut self, leaf: &Leaf, position: usize) -> Result<Block> {
        let handle = leaf.handle(position);
        // Read a huge uncompressed block directly, not through the readahead window, which would
        // keep a second copy in memory. A compaction then cannot copy the stored block to its output
        // and must encode it again, which is cheap.
        if handle.size as usize >= HUGE_SIZE && !self.is_compressed(handle)? {
            return self.table.read_data_block(leaf, position);
        }

        if self.window.sealed(handle).is_none() {
            self.window.read(&self.table, handle, WINDOW_SIZE, Direction::Forward)?;
        }
        let mut content = std::mem::take(&mut self.content);
        let Some(sealed) = self.window.sealed(handle) else {
            let detail = "data block: the file ends within it";
            return Err(Error::corruption(self.table.path(), handle.offset, detail));
        };
        self.codec = self.table.unpack(sealed, handle.offset, &mut content)?;
        self.compressing |= self.codec != Codec::None;
        self.table.validate_data_block(leaf, position, content)
    }

    /// Returns whether a block is compressed, according to its unverified trailer.
    fn is_compressed(&self, handle: Handle) -> Result<bool> {
        let mut trailer = [0; TRAILER_SIZE];
        let offset = handle.offset + u64::from(handle.size) - TRAILER_SIZE as u64;
        self.table.file().read_at(&mut trailer, offset)?;
        Ok(block::stated_size(&trailer) > handle.size)
    }
}

#[cfg(test)]
mod tests;
