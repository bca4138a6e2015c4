//! Reads data blocks, and checks each one internally, against the previous block, and against the
//! index.

use std::ops::Deref;

use super::block::{StoredBlock, explain};
use super::dictionary::LazyDictionary;
use super::parts::check_data_block;
use crate::error::Result;
use crate::format::block::{Block, BlockKind, verify_kind};
use crate::format::key::InternalKey;
use crate::format::table::Handle;
use crate::inspect::finding::{Code, Finding};
use crate::record::FileWindow;
use crate::table::Index;
use crate::types::FileId;
use crate::vfs::File;

/// Reads the data blocks of a table.
#[derive(Debug)]
pub(super) struct DataReader<F> {
    file: F,
    window: FileWindow<F>,
    dictionary: LazyDictionary,
    id: FileId,
    /// A reused buffer for the next block's content.
    content: Vec<u8>,
}

/// A data block, if it is readable, and the findings about it.
#[derive(Debug)]
pub(super) struct DataBlock {
    /// See [`BlockReport::stored`](super::BlockReport::stored).
    pub(super) stored: Option<(&'static str, u32)>,
    pub(super) block: Option<Block>,
    pub(super) findings: Vec<Finding>,
}

impl<'f, F: Deref<Target = dyn File + 'f> + Clone> DataReader<F> {
    /// A reader for the data blocks, which end at `limit`.
    pub(super) fn new(file: F, id: FileId, limit: u64) -> DataReader<F> {
        let window = FileWindow::growing(file.clone(), limit);
        DataReader { file, window, dictionary: LazyDictionary::default(), id, content: Vec::new() }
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
        let file = &*self.file;
        let id = self.id;
        let finding = |(code, what)| Finding::new(code, file.path(), what).at_block(handle);
        let lost = |stored, finding| DataBlock { stored, block: None, findings: vec![finding] };

        let bytes = self.window.get(handle.offset, u64::from(handle.size))?;
        if bytes.len() < handle.size as usize {
            let present = bytes.len();
            let size = handle.size;
            let what = format!("data block: the file ends after {present} of {size} bytes");
            return Ok(lost(None, finding((Code::BlockCorrupt, what))));
        }

        let unsealed = match verify_kind(BlockKind::Data, bytes, id, handle.offset) {
            Ok(block) => {
                let dictionary = self.dictionary.get(file, id, block.codec)?;
                block.unpack(dictionary, &mut content).map(|()| block.codec)
            }
            Err(reason) => Err(reason),
        };
        let codec = match unsealed {
            Ok(codec) => codec,
            Err(what) => {
                let block = StoredBlock::read(file, id, BlockKind::Data, handle, &self.dictionary)?;
                let why = block.flipped.map_or(String::new(), explain);
                return Ok(lost(None, finding((Code::BlockCorrupt, what)).because(why)));
            }
        };

        let stored = Some((codec.algorithm(), content.len() as u32));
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
