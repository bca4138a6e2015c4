//! Finds the SSTables in which garbage lies together, such as those of a drained queue.
//!
//! A survey of the whole store overlooks them if they are a small part of it. The manifest shows which
//! SSTables may be affected, so only these *suspects* are sampled.

use std::sync::Arc;

use super::garbage::Surveyor;
use super::picker::KeySpan;
use super::picker::delete_only::has_range_garbage;
use super::picker::reclaim::{Survey, TableSample};
use super::{PickerInputs, TreeShape};
use crate::engine::tree::table_cache::TableFile;
use crate::error::Result;
use crate::format::table::TableMeta;
use crate::types::{Level, SeqNo};

/// The first sample of a suspect has few blocks. A larger sample confirms that it is dense.
const FIRST_BLOCKS: u64 = 4;
const CONFIRMING_BLOCKS: u64 = 32;

/// An SSTable has many deletes if there is a point tombstone for one in this many of its entries.
const ENTRIES_PER_DELETE: u64 = 4;

/// The result of a search for dense garbage.
pub(crate) struct DenseGarbage {
    /// The SSTables that are worth a rewrite.
    pub(crate) tables: Vec<TableSample>,
    /// The bytes that further such rewrites would free after a flush.
    pub(crate) freed_by_flush: u64,
    /// Whether a snapshot keeps garbage in a suspect.
    pub(crate) is_held: bool,
    /// At this time, expired values may have made another SSTable dense.
    pub(crate) valid_until_ms: u64,
}

struct Suspect<'a> {
    level: Level,
    file: &'a Arc<TableFile>,
    has_many_deletes: bool,
    /// Whether the survey of the whole store has met its garbage.
    looks_dense: bool,
}

/// Samples up to `suspects_max` SSTables. `survey` is that of the whole store.
pub(crate) fn search(
    surveyor: &Surveyor<'_>,
    survey: &Survey,
    suspects_max: usize,
) -> Result<DenseGarbage> {
    let now_ms = surveyor.horizon.now_ms();
    let shape = surveyor.superversion.version.shape();
    let half_times = shape.levels.iter().flatten().map(|table| table.expiry.half_ms);
    let mut found = DenseGarbage {
        tables: Vec::new(),
        freed_by_flush: 0,
        is_held: false,
        valid_until_ms: half_times.filter(|at_ms| *at_ms > now_ms).min().unwrap_or(u64::MAX),
    };

    for suspect in suspects(surveyor, &shape, survey).iter().take(suspects_max) {
        let Some(sample) = suspect.sample(surveyor, &shape)? else { continue };
        found.is_held |= sample.is_held;
        found.valid_until_ms = found.valid_until_ms.min(sample.median_expiry_ms());
        if sample.is_dense(suspect.has_many_deletes) {
            found.tables.push(sample);
        } else if sample.is_dense_after_flush(suspect.has_many_deletes) {
            found.freed_by_flush += sample.hidden_by_memtables as u64;
        }
    }
    Ok(found)
}

impl Suspect<'_> {
    fn sample(
        &self,
        surveyor: &Surveyor<'_>,
        shape: &TreeShape<'_>,
    ) -> Result<Option<TableSample>> {
        let size = self.file.meta.data_size();
        let sample =
            |blocks: u64| surveyor.sample_table(shape, self.level, self.file, size / blocks);
        match sample(FIRST_BLOCKS)? {
            Some(first) if first.is_dense_after_flush(self.has_many_deletes) => {
                sample(CONFIRMING_BLOCKS)
            }
            first => Ok(first),
        }
    }
}

/// Returns the SSTables that look dense, and then the other suspects. Each write changes their order, so
/// that repeated searches reach all of them.
fn suspects<'a>(
    surveyor: &Surveyor<'a>,
    shape: &TreeShape<'_>,
    survey: &Survey,
) -> Vec<Suspect<'a>> {
    let now_ms = surveyor.horizon.now_ms();
    let unflushed_deletes: u64 = surveyor.superversion.memtables().map(|it| it.tombstones()).sum();
    let without_snapshots = PickerInputs { oldest_snapshot: SeqNo::MAX, ..*surveyor.limits };

    let mut suspects = Vec::new();
    for (level, files) in (0u8..).map(Level).zip(&surveyor.superversion.version.levels) {
        for file in files.iter() {
            let table = &*file.meta;
            let deletes = unflushed_deletes.saturating_add(deletes_at_most(shape, level, table));
            let has_many_deletes = deletes > table.entries / ENTRIES_PER_DELETE;
            let surveyed = survey.tables.iter().find(|sample| sample.number == table.number);
            let looks_dense = surveyed.is_some_and(|it| it.is_dense_after_flush(has_many_deletes));

            if looks_dense
                || has_many_deletes
                || table.expiry.half_ms <= now_ms
                || has_range_garbage(shape, &without_snapshots, table)
            {
                suspects.push(Suspect { level, file, has_many_deletes, looks_dense });
            }
        }
    }

    suspects
        .sort_by_key(|suspect| (!suspect.looks_dense, surveyor.random(suspect.file.meta.number.0)));
    suspects
}

/// Counts the point tombstones in an SSTable, and in the newer SSTables that overlap it.
fn deletes_at_most(shape: &TreeShape<'_>, level: Level, table: &TableMeta) -> u64 {
    let span = KeySpan::of(table);
    let in_l0 = shape.levels[0].iter().filter(|other| other.overlaps(table));
    let in_deeper_levels = (1..=usize::from(level.0))
        .flat_map(|level| &shape.levels[level][shape.overlapping(level, &span)]);
    let newer = in_l0.chain(in_deeper_levels).filter(|other| other.max_seqno >= table.min_seqno);
    newer.map(|other| other.point_tombstones()).fold(0, u64::saturating_add)
}
