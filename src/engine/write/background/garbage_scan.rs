//! Garbage scans: estimate how much space a compaction of an SSTable would free.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::engine::compaction::picker::garbage::{TableGarbage, newest_pending_range_tombstone};
use crate::engine::tree::table_cache::TableFile;
use crate::engine::tree::version::Version;
use crate::engine::write::writer::StoreWriter;
use crate::error::{Error, Result};
use crate::format::block::BlockKind;
use crate::format::range_tombstone::RangeTombstones;
use crate::format::table::Properties;
use crate::format::{BottomCompression, ZSTD_VERSION};
use crate::record::none_if_damaged;
use crate::runtime::Step;
use crate::table::read_block;
use crate::types::{FileNumber, SeqNo};

/// After a garbage scan, the worker pauses this many times as long as the scan took, unless a
/// caller is waiting. This limits the share of time spent on scans.
const TIME_SHARE: u64 = 10;

impl StoreWriter {
    /// Estimates the garbage in the given SSTables, and returns the compaction worker's next step.
    pub(super) fn estimate_garbage(
        &self,
        version: &Version,
        tables: &BTreeSet<FileNumber>,
    ) -> Result<Step> {
        let began = self.reader.files.runtime.monotonic_us();
        let shape = version.shape();
        let limits = self.reader.picker_inputs(self.compactions.is_awaited());

        let mut found = Vec::new();
        for file in version.tables().filter(|file| tables.contains(&file.meta.number)) {
            let newest = newest_pending_range_tombstone(&shape, &limits, &file.meta);
            let deleted = match version.ranges() {
                Some(ranges) if newest.is_some() => {
                    deleted_bytes(file, ranges, limits.oldest_snapshot)
                }
                _ => Ok(0),
            };
            let properties = none_if_damaged(read_properties(file))?;
            let garbage = TableGarbage {
                shadowed: properties.as_ref().map_or(0, older_versions),
                has_other_compression: properties
                    .is_some_and(|it| has_other_compression(&it, version.bottom_compression)),
                deleted: zero_if_corrupt(deleted)?,
                ranges_upto: newest.unwrap_or_default(),
            };
            found.push((file.meta.number, garbage));
        }

        let took = self.reader.files.runtime.monotonic_us().saturating_sub(began);
        let mut state = self.compactions.state.lock();
        state.garbage_estimates.extend(found);
        Ok(if state.up_to_date { Step::After(took * TIME_SHARE) } else { Step::Worked })
    }
}

/// Treats a corrupt SSTable as having no garbage, because compacting it would fail and stop all
/// compactions. Reads of the corrupt data report the error.
fn zero_if_corrupt(waste: Result<u64>) -> Result<u64> {
    match waste {
        Err(Error::Corruption(_)) => Ok(0),
        waste => waste,
    }
}

fn read_properties(file: &TableFile) -> Result<Properties> {
    let meta = &file.meta;
    let content = read_block(&*file.open_file()?, meta.id, BlockKind::Properties, meta.properties)?;
    Properties::decode(&content)
        .map_err(|reason| Error::corruption(file.path(), meta.properties.offset, reason))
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

/// Estimates how many bytes of this SSTable are deleted by range tombstones. Adds up the sizes of
/// the data blocks whose whole key range the tombstones cover.
pub(super) fn deleted_bytes(
    file: &Arc<TableFile>,
    ranges: &RangeTombstones,
    upto: SeqNo,
) -> Result<u64> {
    let table = file.table()?;
    let meta = &file.meta;
    let applied = meta.ranges.applied_upto.max(meta.min_seqno);

    let mut from = meta.smallest.user.clone();
    let mut deleted = 0;
    table.for_each_place(|to, place| {
        if ranges.hide_range(&from, &to, applied, upto) {
            deleted += u64::from(place.size);
        }
        from = to;
    })?;
    Ok(deleted)
}
