//! Iterates over non-overlapping SSTables, one after the other.

use std::collections::VecDeque;

use super::DeletionSweep;
use crate::KeyInterval;
use crate::error::Result;
use crate::format::key::Trailer;
use crate::format::range_tombstone::RangeTombstones;
use crate::inspect::bytes::{ByteSums, ByteUse};
use crate::inspect::finding::Finding;
use crate::inspect::inventory::StoreTable;
use crate::inspect::table::TableWalk;

/// Non-overlapping SSTables, in key order.
#[derive(Debug)]
pub(super) struct SortedRun {
    /// The SSTables that are not opened yet, with the next one first.
    pub(super) tables: VecDeque<StoreTable>,
    pub(super) walk: Option<TableWalk>,
}

/// The key range of an iteration, and the findings and totals collected so far.
#[derive(Debug, Default)]
pub(super) struct VersionSearch {
    pub(super) range: KeyInterval,
    pub(super) findings: Vec<Finding>,
    /// The number of bytes that hold no key versions, for each category of disk usage. An SSTable
    /// is included once it has been read to its end. The WALs are included too.
    pub(super) overhead: ByteSums,
    pub(super) read: u64,
    /// The live range tombstones. Tombstones in WALs are added when the WALs are read.
    pub(super) ranges: RangeTombstones,
    /// The range tombstones in retained WALs.
    pub(super) old_ranges: RangeTombstones,
    /// Every range tombstone, even if a newer one covers it.
    pub(super) deletions: DeletionSweep,
    /// Whether `deletions` also gets the tombstones in the WALs, which can be many.
    pub(super) wants_history: bool,
}

impl VersionSearch {
    /// Records the findings for a live file. Problems in other files lose no data, so they are
    /// ignored.
    pub(super) fn add_findings(&mut self, findings: Vec<Finding>, is_live: bool) {
        if is_live {
            self.findings.extend(findings);
        }
    }
}

impl SortedRun {
    pub(super) fn head(&self) -> Option<(&[u8], Trailer)> {
        self.walk.as_ref().map(|walk| (walk.key(), walk.trailer()))
    }

    /// Moves to the first key of the range, in the next table that has one.
    pub(super) fn open(&mut self, search: &mut VersionSearch) -> Result<()> {
        self.close(search);
        while self.walk.is_none()
            && let Some(table) = self.tables.pop_front()
        {
            let size = table.file.size()?;
            let is_live = table.is_live;

            let mut found = Vec::new();
            if let Some(mut walk) = TableWalk::open(table, &mut found)? {
                let more = match &search.range.from {
                    Some(from) => walk.seek(from, &mut found)?,
                    None => walk.advance(&mut found)?,
                };
                let is_in_range = more && !search.range.is_passed(walk.key());
                self.walk = Some(walk);
                if !is_in_range {
                    self.close(search);
                }
            } else {
                search.overhead.add(ByteUse::Corrupt, size, 0);
                search.read += size;
            }
            search.add_findings(found, is_live);
        }
        Ok(())
    }

    pub(super) fn advance(&mut self, search: &mut VersionSearch) -> Result<()> {
        let Some(walk) = &mut self.walk else { return Ok(()) };
        let mut found = Vec::new();
        let more = walk.advance(&mut found)? && !search.range.is_passed(walk.key());
        search.add_findings(found, walk.table.is_live);
        if more { Ok(()) } else { self.open(search) }
    }

    /// Moves forward to the first key from `key` on, which must be the start of the search's range.
    pub(super) fn skip_to(&mut self, key: &[u8], search: &mut VersionSearch) -> Result<()> {
        let Some(walk) = &mut self.walk else { return Ok(()) };
        let mut found = Vec::new();
        let more = walk.skip_to(key, &mut found)? && !search.range.is_passed(walk.key());
        search.add_findings(found, walk.table.is_live);
        if more {
            return Ok(());
        }

        let is_passed = |table: &mut StoreTable| {
            table.meta.as_ref().is_some_and(|meta| &meta.largest.user[..] < key)
        };
        while self.tables.pop_front_if(is_passed).is_some() {}
        self.open(search)
    }

    /// Closes the current SSTable, and adds its byte counts to `search`.
    fn close(&mut self, search: &mut VersionSearch) {
        if let Some(walk) = self.walk.take() {
            search.overhead.add_all(&walk.overhead);
            search.read += walk.read;
        }
    }
}

/// A table with its first and last user key, if they are known.
type Bounded = (Option<(Vec<u8>, Vec<u8>)>, StoreTable);

/// Arranges the SSTables that overlap the range into as few runs as possible.
pub(super) fn of(tables: Vec<StoreTable>, range: &KeyInterval) -> Result<Vec<SortedRun>> {
    let mut bounded: Vec<Bounded> = Vec::new();
    for table in tables {
        let bounds = match &table.meta {
            Some(meta) => Some((meta.smallest.user.clone(), meta.largest.user.clone())),
            // Without manifest metadata, take the key range from the properties. If they are
            // unreadable, the SSTable forms its own run, and the problem is reported elsewhere.
            None => table
                .properties(&mut Vec::new())?
                .map(|properties| (properties.smallest.user, properties.largest.user)),
        };
        if bounds.as_ref().is_none_or(|(smallest, largest)| range.overlaps(smallest, largest)) {
            bounded.push((bounds, table));
        }
    }

    bounded.sort_by(|(a, _), (b, _)| a.cmp(b));
    let mut runs: Vec<(Option<Vec<u8>>, SortedRun)> = Vec::new();
    for (bounds, table) in bounded {
        let fits = |end: &Option<Vec<u8>>| match (end, &bounds) {
            (Some(end), Some((smallest, _))) => end < smallest,
            _ => false,
        };
        let largest = bounds.as_ref().map(|(_, largest)| largest.clone());
        match runs.iter_mut().find(|(end, _)| fits(end)) {
            Some((end, run)) => {
                run.tables.push_back(table);
                *end = largest;
            }
            None => runs.push((largest, SortedRun { tables: [table].into(), walk: None })),
        }
    }
    Ok(runs.into_iter().map(|(_, run)| run).collect())
}
