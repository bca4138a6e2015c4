//! The steps in which the compaction worker reads SSTables to find out which are worth a rewrite.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::engine::compaction::TreeShape;
use crate::engine::compaction::garbage::{self, GarbageSample};
use crate::engine::compaction::neighbours::UnflushedDeletes;
use crate::engine::compaction::picker::bottom::TableFacts;
use crate::engine::compaction::picker::delete_only::range_tombstones_kept_by;
use crate::engine::compaction::picker::reclaim::{
    GarbageEstimate, GarbageEstimates, Reclaimer, SampleSize,
};
use crate::engine::compaction::state::SamplePause;
use crate::engine::tree::table_cache::TableFile;
use crate::engine::tree::version::Version;
use crate::engine::write::writer::StoreWriter;
use crate::error::{Error, Result};
use crate::format::block::BlockKind;
use crate::format::table::{Properties, TableMeta};
use crate::format::{BottomCompression, ZSTD_VERSION};
use crate::record::none_if_damaged;
use crate::table::read_block;
use crate::types::{FileNumber, Level};

/// After a step that found nothing to rewrite, the worker does other work or sleeps for this many
/// times as long as the step took, unless a caller is waiting.
const TIME_SHARE: u64 = 20;

/// The number of blocks in a small and in a large sample.
const SMALL_SAMPLE_BLOCKS: u64 = 32;
const LARGE_SAMPLE_BLOCKS: u64 = 256;

/// One step ends when it has sampled this many SSTables, or has read this many bytes of them.
const STEP_TABLES_MAX: usize = 32;
const STEP_BYTES_MAX: u64 = 128 << 20;

impl StoreWriter {
    /// Estimates the garbage in the first few of `tables`.
    pub(super) fn sample_garbage(
        &self,
        version: &Version,
        tables: &[(FileNumber, SampleSize)],
        unflushed: Option<&UnflushedDeletes>,
    ) -> Result<()> {
        let began_us = self.reader.files.runtime.monotonic_us();
        let shape = version.shape();
        let limits = self.reader.picker_inputs(/* idle */ false);
        let horizon = self.reader.horizon();
        let reclaimer = Reclaimer {
            shape: &shape,
            limits: &limits,
            horizon: &horizon,
            estimates: &GarbageEstimates::new(),
            unflushed_upto: unflushed.map(|deletes| deletes.upto),
        };

        let mut bytes_read = 0;
        let mut has_found_job = false;
        for &(number, sample_size) in tables.iter().take(STEP_TABLES_MAX) {
            if bytes_read >= STEP_BYTES_MAX || self.compactions.is_closing() {
                break;
            }
            let Some((level, file)) = find_table(version, number) else { continue };
            let blocks = match sample_size {
                SampleSize::Small => SMALL_SAMPLE_BLOCKS,
                SampleSize::Large => LARGE_SAMPLE_BLOCKS,
            };

            // A corrupt SSTable counts as having no garbage, because compacting it would fail and
            // stop all compactions. Reads of the corrupt data report the error.
            let mut sample = GarbageSample::default();
            if unflushed.is_some() || may_have_garbage(&shape, level, file)? {
                let taken = garbage::sample(version, level, file, blocks, &horizon, unflushed);
                sample = none_if_damaged(taken)?.unwrap_or_default();
            }
            bytes_read += sample.bytes_read;

            let estimate = GarbageEstimate {
                bytes: (file.meta.size as f64 * sample.share()) as u64,
                range_tombstone_bytes: range_tombstones_kept_by(&shape, &limits, &file.meta),
                cause: sample.cause(),
                sample_size,
                surroundings: reclaimer.surroundings(&file.meta),
                held_by: sample.is_held.then(|| horizon.clone()),
                expires_ms: sample.expires_ms(),
            };
            has_found_job |= estimate.is_mostly_garbage(&file.meta);
            self.compactions.state.lock().garbage_estimates.insert(number, estimate);
        }

        if !has_found_job {
            self.pause_after_reading(version, began_us);
            self.compactions.state.lock().reclaim_credit = 0;
        }
        Ok(())
    }

    /// Reads the properties of the given SSTables.
    pub(super) fn read_facts(
        &self,
        version: &Version,
        tables: &BTreeSet<FileNumber>,
    ) -> Result<()> {
        let began_us = self.reader.files.runtime.monotonic_us();
        for file in version.tables().filter(|file| tables.contains(&file.meta.number)) {
            let facts = match none_if_damaged(read_properties(file))? {
                Some(properties) => TableFacts {
                    shadowed: older_versions(&properties),
                    has_other_compression: has_other_compression(
                        &properties,
                        version.bottom_compression,
                    ),
                },
                None => TableFacts::default(),
            };
            self.compactions.state.lock().facts.insert(file.meta.number, facts);
        }
        self.pause_after_reading(version, began_us);
        Ok(())
    }

    /// Delays the next samples. The more garbage a store has, the rarer such a pause is.
    fn pause_after_reading(&self, version: &Version, began_us: u64) {
        let now_us = self.reader.files.runtime.monotonic_us();
        let until_us = now_us + now_us.saturating_sub(began_us) * TIME_SHARE;
        let size: u64 = version.tables().map(|file| file.meta.size).sum();
        self.compactions.state.lock().sample_pause =
            SamplePause { until_us, until_size: size + size / 2 };
    }
}

fn find_table(version: &Version, number: FileNumber) -> Option<(Level, &Arc<TableFile>)> {
    (0u8..).map(Level).zip(&version.levels).find_map(|(level, files)| {
        Some((level, files.iter().find(|file| file.meta.number == number)?))
    })
}

/// Whether an SSTable needs a sample. Most SSTables of a load in key order do not.
fn may_have_garbage(shape: &TreeShape<'_>, level: Level, file: &TableFile) -> Result<bool> {
    let table = &*file.meta;
    let is_newer_overlap =
        |other: &&TableMeta| other.max_seqno > table.min_seqno && other.overlaps(table);
    let mut searched_before = shape.levels[..usize::from(level.0).max(1)].iter().flatten();
    let may_be_hidden = searched_before.any(|it| it.number != table.number && is_newer_overlap(it))
        || shape.ranges.is_some_and(|it| it.touch(&table.smallest.user, &table.largest.user));
    if may_be_hidden || table.tombstones > 0 || table.has_ttls() {
        return Ok(true);
    }

    let properties = none_if_damaged(read_properties(file))?;
    Ok(properties.is_some_and(|it| older_versions(&it) > 0))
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
