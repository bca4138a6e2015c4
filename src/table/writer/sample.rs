//! Holds back the first data blocks of an SSTable, to train its Zstandard dictionary on them.
//!
//! The dictionary is trained on the SSTable's own entries and is never reused for another SSTable,
//! so it cannot keep a deleted value on the disk.

use super::{BlockBounds, TableWriter};
use crate::error::Result;
use crate::format::ZSTD_VERSION;
use crate::format::block::BlockKind;

/// The data blocks that wait for the dictionary.
#[derive(Debug)]
pub(super) struct Sample {
    blocks: Vec<(Vec<u8>, BlockBounds)>,
    /// The total size of their contents, in bytes.
    pub(super) size: u64,
    size_max: u64,
}

impl Sample {
    /// Adds a block, and returns whether the sample is now complete.
    pub(super) fn add(&mut self, content: Vec<u8>, bounds: BlockBounds) -> bool {
        self.size += content.len() as u64;
        self.blocks.push((content, bounds));
        self.size >= self.size_max
    }
}

impl TableWriter {
    /// Makes a new writer compress its data blocks with Zstandard. The caller intends to end the
    /// SSTable at `table_size` bytes.
    #[cfg(feature = "zstd")]
    pub(crate) fn use_zstd(&mut self, table_size: u64) {
        // The sample counts towards the SSTable's size before it is compressed, so it must be too
        // small to make the caller end the SSTable.
        let size_max =
            (table_size / 4).min(crate::format::block::zstd::Encoder::SAMPLE_SIZE as u64);
        self.sample = Some(Sample { blocks: Vec::new(), size: 0, size_max });
        self.properties.format_version = ZSTD_VERSION;
    }

    pub(super) fn uses_zstd(&self) -> bool {
        self.properties.format_version == ZSTD_VERSION
    }

    /// Writes the remaining data blocks. The last one carries a copy of the dictionary.
    pub(super) fn finish_last_block(&mut self) -> Result<()> {
        #[cfg(feature = "zstd")]
        if let Some(encoder) = &mut self.sealer.zstd {
            encoder.is_at_end = true;
        }
        self.finish_block()?;
        self.finish_sample()
    }

    /// Trains the dictionary and writes the blocks that were held back, if there are any.
    pub(super) fn finish_sample(&mut self) -> Result<()> {
        let Some(Sample { blocks, .. }) = self.sample.take() else { return Ok(()) };
        #[cfg(feature = "zstd")]
        {
            let contents: Vec<&[u8]> = blocks.iter().map(|(content, _)| &content[..]).collect();
            let encoder = crate::format::block::zstd::Encoder::new(&contents);
            if encoder.has_dictionary() {
                crate::runtime::probe::Probe::TrainedDictionary.hit();
            }
            self.sealer.zstd = Some(encoder);
        }

        for (content, bounds) in blocks {
            let handle = self.put_block(BlockKind::Data, &content)?;
            self.add_to_index(bounds, handle)?;
        }
        Ok(())
    }
}
