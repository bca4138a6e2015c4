//! Looks into tables to find out what merging them would free.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::writer::StoreWriter;
use crate::engine::compaction::waste::{TableWaste, newest_range};
use crate::engine::tree::tables::TableFile;
use crate::engine::tree::version::Version;
use crate::error::{Error, Result};
use crate::format::block::BlockKind;
use crate::format::ranges::RangeTombstones;
use crate::format::table::Properties;
use crate::runtime::Step;
use crate::table::read_block;
use crate::types::{FileNumber, SeqNo};

/// If nobody waits for them, looks take at most one part in this many of the time.
const TIME_SHARE: u64 = 10;

impl StoreWriter {
    /// Looks into tables, and returns the compaction worker's next step.
    pub(super) fn look_into(
        &self,
        version: &Version,
        tables: &BTreeSet<FileNumber>,
    ) -> Result<Step> {
        let began = self.files.runtime.monotonic_us();
        let (shape, limits) = (version.shape(), self.limits(self.compactions.is_awaited()));
        let files = version.tables().filter(|file| tables.contains(&file.meta.number));
        let found = files.map(|file| {
            let newest = newest_range(&shape, &limits, &file.meta);
            let ranges = version.ranges().filter(|_| newest.is_some());
            let deleted = ranges.map(|ranges| deleted_bytes(file, ranges, limits.oldest_snapshot));
            let waste = TableWaste {
                older: unless_damaged(older_versions(file))?,
                deleted: deleted.map_or(Ok(0), unless_damaged)?,
                ranges_upto: newest.unwrap_or_default(),
            };
            Ok((file.meta.number, waste))
        });
        let found = found.collect::<Result<Vec<_>>>()?;
        let took = self.files.runtime.monotonic_us().saturating_sub(began);
        let mut state = self.compactions.state.lock();
        state.known.extend(found);
        Ok(if state.up_to_date { Step::After(took * TIME_SHARE) } else { Step::Worked })
    }
}

/// A damaged table is not worth a merge, which would stop all of them; whoever reads what is damaged is told.
fn unless_damaged(waste: Result<u64>) -> Result<u64> {
    match waste {
        Err(Error::Corruption(_)) => Ok(0),
        waste => waste,
    }
}

/// Number of entries that are hidden by a newer version of the same key, at least.
fn older_versions(file: &TableFile) -> Result<u64> {
    let meta = &file.meta;
    let content = read_block(&*file.open_file()?, meta.id, BlockKind::Properties, meta.properties)?;
    let properties = Properties::decode(&content)
        .map_err(|reason| Error::corruption(file.path(), meta.properties.offset, reason))?;
    // Only versions of single keys hide each other.
    let versions = meta.entries.saturating_sub(meta.ranges.tombstones.len() as u64);
    Ok(versions.saturating_sub(properties.distinct_keys))
}

/// Size of the data blocks in which range tombstones delete everything that was there before them.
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
        if ranges.bury_all(&from, &to, applied, upto) {
            deleted += u64::from(place.size);
        }
        from = to;
    })?;
    Ok(deleted)
}
