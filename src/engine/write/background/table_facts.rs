//! Reads the properties of SSTables, for the facts that the picker does not find in the manifest.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::engine::compaction::picker::bottom::TableFacts;
use crate::engine::tree::table_cache::TableFile;
use crate::engine::tree::version::Version;
use crate::engine::write::writer::StoreWriter;
use crate::error::Result;
use crate::format::block::TRAILER_SIZE;
use crate::format::key::Trailer;
use crate::format::table::Properties;
use crate::format::{BottomCompression, ZSTD_VERSION, bloom_filter};
use crate::record::none_if_corrupt;
use crate::types::FileNumber;

impl StoreWriter {
    /// Reads the facts of the given SSTables. A corrupt one gets none, because its rewrite would fail.
    pub(super) fn read_facts(
        &self,
        version: &Version,
        tables: &BTreeSet<FileNumber>,
    ) -> Result<()> {
        for file in version.tables().filter(|file| tables.contains(&file.meta.number)) {
            let facts = none_if_corrupt(self.facts_of(file, version))?.unwrap_or_default();
            self.compactions.state.lock().facts.insert(file.meta.number, facts);
        }
        Ok(())
    }

    fn facts_of(&self, file: &Arc<TableFile>, version: &Version) -> Result<TableFacts> {
        let properties = file.properties()?;
        let bloom_bits = self.reader.options.bloom_bits();
        let filter_size = bloom_filter::content_size(properties.distinct_keys, bloom_bits);
        let has_other_filter =
            u64::from(file.meta.filter.size) != filter_size + TRAILER_SIZE as u64;
        let has_other_blocks = properties.block_settings != self.reader.options.block_settings();
        Ok(TableFacts {
            shadowed: older_versions(&properties),
            has_other_compression: has_other_compression(&properties, version.bottom_compression),
            has_other_settings: has_other_filter || has_other_blocks || self.is_too_large(file)?,
        })
    }

    /// Whether an SSTable is larger than a compaction would make it with the chosen `table_size`. Its
    /// last key does not count, because an SSTable can end only between two keys.
    fn is_too_large(&self, file: &Arc<TableFile>) -> Result<bool> {
        let Some(target) = self.reader.options.settings.table_size else { return Ok(false) };
        let size_max = target.saturating_add(target / 2);
        if file.meta.data_size() <= size_max {
            return Ok(false);
        }
        Ok(file.table()?.place_of(&file.meta.largest.user, Trailer::FIRST)?.start > size_max)
    }
}

/// Returns a lower bound on the number of entries that a newer version of the same key hides.
fn older_versions(table: &Properties) -> u64 {
    // Range tombstones are not versions of a key, so leave them out.
    let versions = table.entries.saturating_sub(table.ranges.tombstones.len() as u64);
    versions.saturating_sub(table.distinct_keys)
}

/// Whether the SSTable lacks the wanted compression, and this build could write that compression.
fn has_other_compression(table: &Properties, wanted: BottomCompression) -> bool {
    let is_zstd = table.format_version == ZSTD_VERSION;
    match wanted {
        BottomCompression::Inherit => is_zstd,
        BottomCompression::Zstd => !is_zstd && cfg!(feature = "zstd"),
    }
}
