//! Reads data blocks, and checks each one internally, against the previous block, and against the
//! index.

use std::ops::Deref;

use super::block::{StoredBlock, WindowReader, explain};
use super::parts::check_data_block;
use crate::error::Result;
use crate::format::block::{Block, BlockKind, Compression, unseal_into};
use crate::format::key::InternalKey;
use crate::format::table::Handle;
use crate::inspect::finding::{Code, Finding};
use crate::table::Index;
use crate::types::FileId;
use crate::vfs::File;

/// Reads the data blocks of a table.
#[derive(Debug)]
pub(super) struct DataReader<F> {
    window: WindowReader<F>,
    id: FileId,
    /// A reused buffer for the next block's content.
    content: Vec<u8>,
}

/// A data block, if it is readable, and the findings about it.
#[derive(Debug)]
pub(super) struct DataBlock {
    /// The block's compression and uncompressed size, if its checksum is correct.
    pub(super) stored: Option<(Compression, u32)>,
    pub(super) block: Option<Block>,
    pub(super) findings: Vec<Finding>,
}

impl<F: Deref<Target: File>> DataReader<F> {
    /// A reader for the data blocks, which end at `limit`.
    pub(super) fn new(file: F, id: FileId, limit: u64) -> DataReader<F> {
        DataReader { window: WindowReader::new(file, limit), id, content: Vec::new() }
    }

    /// Reads the block at `handle`, and checks its keys. `place` holds the SSTable's index and the
    /// block's ordinal in that index. Without an index, the keys must sort after `before`, the last
    /// key of the previous block.
    pub(super) fn read(
        &mut self,
        handle: Handle,
        place: Option<(&Index, usize)>,
        before: Option<&InternalKey>,
    ) -> Result<DataBlock> {
        let mut content = std::mem::take(&mut self.content);
        let path = self.window.file().path().to_owned();
        let finding = |(code, what)| Finding::new(code, &path, what).at_block(handle);
        let lost = |stored, finding| DataBlock { stored, block: None, findings: vec![finding] };
        let bytes = self.window.get(handle.offset, u64::from(handle.size))?;
        if bytes.len() < handle.size as usize {
            let (present, size) = (bytes.len(), handle.size);
            let what = format!("data block: the file ends after {present} of {size} bytes");
            return Ok(lost(None, finding((Code::BlockDamaged, what))));
        }
        let unsealed = unseal_into(BlockKind::Data, bytes, self.id, handle.offset, &mut content);
        let compression = match unsealed {
            Ok(compression) => compression,
            Err(what) => {
                let block = StoredBlock::of(bytes.to_vec(), self.id, BlockKind::Data, handle);
                let why = block.flipped.map_or(String::new(), explain);
                return Ok(lost(None, finding((Code::BlockDamaged, what)).because(why)));
            }
        };
        let stored = Some((compression, content.len() as u32));
        Ok(match Block::new(content) {
            Ok(block) => {
                let findings =
                    check_data_block(&block, place, before).into_iter().map(finding).collect();
                DataBlock { stored, block: Some(block), findings }
            }
            Err(reason) => {
                lost(stored, finding((Code::BlockMalformed, format!("data block: {reason}"))))
            }
        })
    }

    /// Reuses a block's buffer.
    pub(super) fn recycle(&mut self, block: Block) {
        self.content = block.into_content();
    }
}
