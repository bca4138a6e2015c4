//! Reads a table once, from the first entry to the last, for merges.
//!
//! Unlike [`TableIter`](super::TableIter), it bypasses the block cache, which is for readers, and
//! fetches many blocks with one read. Blocks get the same checks as any data block. These ensure
//! that keys ascend from block to block; within a block, the caller has to check that.

use std::sync::Arc;

use super::cache::{Cached, LentMemory};
use super::leaf::Leaf;
use super::reader::Table;
use super::window::BlockWindow;
use crate::error::{Error, Result};
use crate::format::block::{self, Block, BlockKind, Compression, HUGE_SIZE, TRAILER_SIZE};
use crate::format::key::Trailer;
use crate::format::table::Handle;
use crate::types::FileId;

/// Bytes read at a time; a larger block is read alone.
const WINDOW_SIZE: u64 = 512 << 10;

/// A position in a table that only moves forward. Initially, at the end and after an error, it is
/// not on an entry.
#[derive(Debug)]
pub struct TableScan {
    table: Arc<Table>,
    /// The part of the index with the current block.
    leaf: Option<Arc<Cached<Leaf>>>,
    window: BlockWindow,
    /// The current block, `None` if not on an entry, and the position of the next one.
    block: Option<Block>,
    next: usize,
    compression: Compression,
    /// Whether any block so far was stored compressed: then compression was tried on all of them.
    compressing: bool,
    entry: usize,
    /// Memory for the content of the next block.
    content: Vec<u8>,
    /// Counts a large block towards the store's memory.
    lent: Option<LentMemory>,
    /// The current block is a stand-in: see [`TableScan::set_aside`].
    is_aside: bool,
}

/// A verified data block in its stored form.
#[derive(Clone, Copy, Debug)]
pub struct Stored<'a> {
    /// Its entries.
    pub block: &'a Block,
    /// Its bytes in the file, including the trailer.
    pub sealed: &'a [u8],
    /// How they were made from its content.
    pub compression: Compression,
    /// Whether compression was tried and did not help: the block is stored uncompressed, after a
    /// compressed one in the same table.
    pub incompressible: bool,
    /// The file's id, and the block's offset in it.
    pub place: (FileId, u64),
}

impl TableScan {
    /// A scan of a table, before its first block.
    #[must_use]
    pub fn new(table: Arc<Table>) -> TableScan {
        TableScan {
            table,
            leaf: None,
            window: BlockWindow::default(),
            block: None,
            next: 0,
            compression: Compression::None,
            compressing: false,
            entry: 0,
            content: Vec::new(),
            lent: None,
            is_aside: false,
        }
    }

    /// Starts a scan of another table, reusing this one's memory.
    #[must_use]
    pub fn reused_for(self, table: Arc<Table>) -> TableScan {
        let content = self.block.map_or(self.content, Block::into_content);
        TableScan { window: self.window.emptied(), content, ..TableScan::new(table) }
    }

    /// The table that it reads.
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

    /// The current block in its stored form, unless that is huge and not compressed.
    #[must_use]
    pub fn stored(&self) -> Option<Stored<'_>> {
        let (block, leaf) = (self.block.as_ref()?, self.leaf.as_ref()?);
        let position = self.next - 1;
        Some(Stored {
            block,
            sealed: self.window.sealed(leaf.handle(position))?,
            compression: self.compression,
            incompressible: self.compressing && self.compression == Compression::None,
            place: (self.table.meta().id, leaf.handle(position).offset),
        })
    }

    /// Size of the current block in the file, in bytes.
    #[must_use]
    pub fn block_bytes(&self) -> u64 {
        let leaf = self.leaf.as_ref().filter(|_| self.block.is_some());
        leaf.map_or(0, |leaf| u64::from(leaf.handle(self.next - 1).size))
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
    /// As [`Table::get`]; the scan has then ended for good.
    pub fn next_block(&mut self) -> Result<bool> {
        (self.lent, self.is_aside) = (None, false);
        self.window.let_go_of_huge();
        if let Some(block) = self.block.take().filter(|block| block.size() < HUGE_SIZE) {
            self.content = block.into_content();
        }
        let position = self.next;
        if position == self.table.block_count() {
            return Ok(false);
        }
        // After an error there is nothing more to read.
        self.next = self.table.block_count();
        let leaf = match self.leaf.take().filter(|leaf| leaf.positions().contains(&position)) {
            Some(leaf) => leaf,
            None => self.table.leaf_of(position, false)?.into(),
        };
        let block = self.read(&leaf, position)?;
        if block.size() as u64 > WINDOW_SIZE {
            // Twice, since it is also there in its stored form, or compressed for the next table.
            let cache = self.table.holding().cache.as_ref();
            self.lent = cache.map(|cache| cache.lend(2 * block.size() as u64));
        }
        (self.leaf, self.block) = (Some(leaf), Some(block));
        (self.entry, self.next) = (0, position + 1);
        Ok(true)
    }

    /// Lets go of a huge value until [`TableScan::take_up`]; its key stays.
    pub(crate) fn set_aside(&mut self) {
        if let Some(block) = self.block.as_mut().filter(|block| block.is_huge()) {
            (*block, self.lent, self.is_aside) = (block.stand_in(), None, true);
            self.window.let_go_of_huge();
        }
    }

    /// Reads a value again that was set aside.
    pub(crate) fn take_up(&mut self) -> Result<()> {
        if self.is_aside {
            self.next -= 1;
            self.next_block()?;
        }
        Ok(())
    }

    fn read(&mut self, leaf: &Leaf, position: usize) -> Result<Block> {
        let handle = leaf.handle(position);
        // One that is stored as it is would be there twice, and costs nothing to seal again.
        if handle.size as usize >= HUGE_SIZE && !self.is_compressed(handle)? {
            return self.table.read_data_block(leaf, position);
        }
        if self.window.sealed(handle).is_none() {
            self.window.read(&self.table, handle, WINDOW_SIZE)?;
        }
        self.table.count_read(1, u64::from(handle.size));
        let mut content = std::mem::take(&mut self.content);
        let Some(sealed) = self.window.sealed(handle) else {
            let detail = "data block: the file ends within it";
            return Err(Error::corruption(self.table.path(), handle.offset, detail));
        };
        let id = self.table.meta().id;
        let stored = block::unseal_into(BlockKind::Data, sealed, id, handle.offset, &mut content);
        self.compression =
            stored.map_err(|reason| Error::corruption(self.table.path(), handle.offset, reason))?;
        self.compressing |= self.compression != Compression::None;
        self.table.accept_data_block(leaf, position, content)
    }

    /// Whether a block is compressed, if its trailer is to be believed.
    fn is_compressed(&self, handle: Handle) -> Result<bool> {
        let mut trailer = [0; TRAILER_SIZE];
        let offset = handle.offset + u64::from(handle.size) - TRAILER_SIZE as u64;
        self.table.file().read_at(&mut trailer, offset)?;
        Ok(block::stated_size(&trailer) > handle.size)
    }
}

#[cfg(test)]
mod tests;
