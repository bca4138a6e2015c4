//! Finds an SSTable's Zstandard dictionary, without relying on the footer or the index.

use std::sync::OnceLock;

use super::block::read_part;
use super::search::{BlockSearch, ScannedRegion};
use crate::error::Result;
use crate::format::block::zstd::Dictionary;
use crate::format::block::{Codec, verify};
use crate::types::FileId;
use crate::vfs::File;

/// The dictionary of one SSTable. It is searched for when the first block needs it.
#[derive(Debug, Default)]
pub(super) struct LazyDictionary(OnceLock<Option<Dictionary>>);

impl LazyDictionary {
    /// Returns the dictionary, if a block with this codec needs it and an intact copy exists.
    pub(super) fn get(
        &self,
        file: &dyn File,
        id: FileId,
        codec: Codec,
    ) -> Result<Option<&Dictionary>> {
        if codec == Codec::ZstdDictionary && self.0.get().is_none() {
            let found = find(file, id)?;
            self.0.get_or_init(|| found);
        }
        Ok(self.0.get().and_then(Option::as_ref))
    }
}

fn find(file: &dyn File, id: FileId) -> Result<Option<Dictionary>> {
    let mut search = BlockSearch::new(file, id, 0, file.size()?);
    while let Some(region) = search.next()? {
        let ScannedRegion::Block(_, handle) = region else { continue };
        let bytes = read_part(file, handle)?;
        let block = verify(&bytes, id, handle.offset).ok();
        if let Some(dictionary) = block.and_then(|block| block.carried_dictionary()) {
            return Ok(Some(dictionary));
        }
    }
    Ok(None)
}
