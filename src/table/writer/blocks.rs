//! Copies whole blocks from other SSTables into a new one.

use super::{BUFFER_SIZE, TableWriter};
use crate::error::Result;
use crate::format::block::Block;
use crate::format::key::Trailer;
use crate::format::table::Handle;
use crate::table::RawBlock;

impl TableWriter {
    /// Appends all entries of a block from another SSTable. Their user keys must be distinct and
    /// greater than the last key added. Returns whether the block was copied verbatim.
    ///
    /// The source block is copied if its size is near the target and this SSTable would have stored
    /// it with the same compression. Before the copy, the writer finishes its current block. If the
    /// current block is still too small, the writer instead appends the entries to it and then
    /// finishes it, so that the next source block can be copied.
    ///
    /// # Errors
    /// As [`TableWriter::add`].
    pub fn add_block(&mut self, stored: &RawBlock<'_>) -> Result<bool> {
        self.check()?;
        let block = stored.block;
        let target = self.options.block_size;
        let size = block.size();
        let good_size = size >= target / 2 && (block.count() == 1 || size <= target + target / 2);
        let same_form = stored.compression == self.options.compression || stored.incompressible;
        if !good_size || !same_form || self.uses_zstd() {
            self.add_entries(block)?;
            return Ok(false);
        }

        if self.block.is_empty() || block.is_huge() || self.block.size() >= target as u64 / 2 {
            self.copy_block(stored)?;
            return Ok(true);
        }

        self.join_block(block)?;
        Ok(false)
    }

    fn add_entries(&mut self, block: &Block) -> Result<()> {
        let mut user_key = Vec::new();
        for entry in 0..block.count() {
            block.user_key_into(entry, &mut user_key);
            self.add(&user_key, block.trailer(entry), block.value(entry))?;
        }
        Ok(())
    }

    fn copy_block(&mut self, stored: &RawBlock<'_>) -> Result<()> {
        self.finish_block()?;
        self.count_block(stored.block);

        let offset = self.offset();
        let (source, source_offset) = stored.place;
        let (bytes, checksum) = self.sealer.relocate(stored.sealed, source, source_offset, offset);
        self.put_chunks(bytes.chunks(BUFFER_SIZE).chain([&checksum[..]]))?;

        let size = stored.sealed.len() as u32;
        let bounds = self.take_bounds(stored.block.user_key(0));
        self.add_to_index(bounds, Handle { offset, size })
    }

    /// Appends the entries to the block being built, and then finishes that block, even if it
    /// exceeds its target size.
    fn join_block(&mut self, block: &Block) -> Result<()> {
        let mut user_key = Vec::new();
        for entry in 0..block.count() {
            block.user_key_into(entry, &mut user_key);
            self.block.add(&user_key, block.trailer(entry), block.value(entry));
        }
        self.count_block(block);
        self.finish_block()
    }

    /// Adds the entries of a block to the counts and the Bloom filter.
    fn count_block(&mut self, block: &Block) {
        assert!(block.compare(0, &self.user_key, Trailer::LAST).is_gt(), "keys must ascend");
        for entry in 0..block.count() {
            block.user_key_into(entry, &mut self.user_key);
            self.trailer = block.trailer(entry);
            self.count(self.user_key.len(), self.trailer, block.value(entry));
            self.begin_key();
        }
    }
}
