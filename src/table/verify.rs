//! Verifies a whole SSTable.

use super::parts::read_block;
use super::reader::{Table, read_whole_index};
use crate::error::{Error, Result};
use crate::format::block::BlockKind;
use crate::format::bloom_filter;
use crate::format::table::{Properties, Root};

impl Table {
    /// Verifies the whole SSTable. Reads every block from the file, and checks the order of all
    /// keys, that the Bloom filter matches every key, and the counts in the properties.
    ///
    /// # Errors
    /// The first problem found, with the same variants as [`Table::get`].
    pub fn verify(&self) -> Result<Properties> {
        let properties = self.properties()?;
        self.verify_parts()?;
        let filter = self.read_filter()?;
        let whole = read_whole_index(self.file(), self.meta(), None)?;

        let mut entries = 0;
        for position in whole.positions() {
            let handle = whole.handle(position);
            let block = self.read_data_block(&whole, position)?;
            block.verify_order().map_err(|reason| self.corrupt(handle, reason))?;
            entries += block.count() as u64;
            for entry in 0..block.count() {
                let user_key = block.user_key(entry);
                if !filter.may_contain(bloom_filter::hash(&user_key)) {
                    let key = user_key.escape_ascii();
                    let reason = format!("the Bloom filter wrongly rules out key \"{key}\"");
                    return Err(self.corrupt(handle, reason));
                }
            }
        }

        let blocks = whole.positions().len() as u64;
        if properties.entries != entries || properties.data_blocks != blocks {
            let detail = format!(
                "properties block: it records {} entries in {} blocks, but the SSTable has {entries} in {blocks}",
                properties.entries, properties.data_blocks
            );
            return Err(Error::corruption(self.path(), self.meta().properties.offset, detail));
        }
        Ok(properties)
    }

    /// Verifies everything except the data blocks: the Bloom filter, the index and the root.
    ///
    /// # Errors
    /// As [`Table::verify`].
    pub fn verify_parts(&self) -> Result<()> {
        let file = self.file();
        let meta = self.meta();
        let Some(place) = meta.root() else {
            self.read_filter()?;
            self.index()?;
            return Ok(());
        };

        let content = |kind, handle| read_block(file, meta.id, kind, handle);
        let filter = content(BlockKind::Filter, meta.filter)?;
        let index = content(BlockKind::Index, meta.index)?;
        let root = content(BlockKind::Root, place)?;
        let rebuilt =
            Root::build(meta.id, (meta.filter.offset, &filter), (meta.index.offset, &index));
        if rebuilt == Ok(root) {
            return Ok(());
        }
        let detail = "root block: it does not match the Bloom filter and the index";
        Err(Error::corruption(self.path(), place.offset, detail))
    }
}
