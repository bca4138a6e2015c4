//! Versions: the set of SSTables that make up the tree at one point in time.
//!
//! There is no single counterpart of LevelDB's version set. This module builds each version from an
//! edit, and `write::manifest` makes the edits durable.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use super::shape::{Debt, TreeShape};
use super::table_cache::{TableCache, TableFile};
use crate::engine::memtable::DEAD_RUNS_FROM;
use crate::error::Result;
use crate::format::BottomCompression;
use crate::format::edit::Edit;
use crate::format::key::common_size;
use crate::format::range_tombstone::{RangeTombstone, RangeTombstones};
use crate::format::state::{State, TablePosition};
use crate::format::table::TableMeta;
use crate::format::timeline::Timeline;
use crate::types::{FileId, FileNumber, Level, SeqNo};

/// An ordered list of SSTables, shared between versions.
pub(crate) type Tables = Arc<[Arc<TableFile>]>;

/// The SSTables of each level. L0 is sorted newest first, and its SSTables may overlap. Every other
/// level is sorted by key, without overlap.
#[derive(Debug, Default)]
pub(crate) struct Version {
    pub(crate) levels: [Tables; Level::COUNT],
    /// The times at which the entries of the SSTables were written.
    pub(crate) timeline: Arc<Timeline>,
    pub(crate) bottom_compression: BottomCompression,
    /// A later version of a store has a higher generation.
    pub(crate) generation: u64,
    /// The last sequence number that was flushed or ingested.
    pub(crate) last_seqno: SeqNo,
    /// The keys at which series grow, from the last flush that found any. They are not saved.
    pub(crate) growing_ends: Arc<[Vec<u8>]>,
    /// The SSTables grouped into sorted runs. Computed on first use; the levels never change after
    /// that.
    runs: OnceLock<Runs>,
    /// The range tombstones that still delete something, computed on first use.
    ranges: OnceLock<Option<Arc<RangeTombstones>>>,
    /// Memory used by the range tombstones, both in `ranges` and in the SSTables' metadata. It is 0
    /// until `ranges` is computed.
    pub(super) ranges_size: AtomicU64,
    /// The compaction debt, computed on first use.
    pub(crate) debt: OnceLock<Debt>,
}

/// The SSTables grouped into sorted runs, for iterators.
#[derive(Debug, Default)]
struct Runs {
    runs: Vec<Tables>,
    /// Length of the prefix that all user keys share.
    common_size: usize,
}

fn next_generation() -> u64 {
    static LAST: AtomicU64 = AtomicU64::new(0);
    LAST.fetch_add(1, Ordering::Relaxed) + 1
}

impl Version {
    /// Builds the version that the manifest state describes. SSTables that are also in `previous`
    /// stay open.
    ///
    /// # Errors
    /// As [`TableFile::new`]. Never fails on a writable handle.
    pub(crate) fn from_state(
        state: &State,
        previous: &Version,
        table_cache: &Arc<TableCache>,
    ) -> Result<Version> {
        // Match by file id, because a restored store may reuse a file number for another file.
        let known: HashMap<FileId, &Arc<TableFile>> =
            previous.tables().map(|table| (table.meta.id, table)).collect();
        let table = |meta: &TableMeta| match known.get(&meta.id) {
            Some(table) => Ok(Arc::clone(table)),
            None => TableFile::new(meta.clone(), Arc::clone(table_cache)).map(Arc::new),
        };

        let mut version = Version {
            timeline: Arc::new(state.timeline.clone()),
            bottom_compression: BottomCompression::of(state),
            generation: next_generation(),
            last_seqno: state.last_seqno,
            ..Version::default()
        };
        for (level, tables) in (0u8..).map(Level).zip(&mut version.levels) {
            *tables = state.tree.level(level).map(table).collect::<Result<_>>()?;
        }
        Ok(version)
    }

    /// Returns the version that results from an edit that was appended to the manifest. Unchanged
    /// levels are shared, and an SSTable that moves stays open.
    ///
    /// # Errors
    /// As [`TableFile::new`]. Never fails on a writable handle.
    pub(crate) fn apply(&self, edit: &Edit, table_cache: &Arc<TableCache>) -> Result<Version> {
        let mut levels = self.levels.clone();

        // Take out the removed SSTables, but keep them at hand: a move adds them to another level.
        let gone: HashSet<FileNumber> =
            edit.tables_removed.iter().map(|(_, number)| *number).collect();
        let mut removed = HashMap::new();
        for level in levels_of(&edit.tables_removed) {
            let tables = levels[level].iter().cloned();
            let (out, kept): (Vec<_>, Vec<_>) =
                tables.partition(|table| gone.contains(&table.meta.number));
            removed.extend(out.into_iter().map(|table| (table.meta.number, table)));
            levels[level] = kept.into();
        }

        // Insert each added SSTable at its place in the order of its level.
        for level in levels_of(&edit.tables_added) {
            let mut tables = levels[level].to_vec();
            let at = Level(level as u8);
            for (_, meta) in edit.tables_added.iter().filter(|(level, _)| *level == at) {
                let table = match removed.remove(&meta.number) {
                    Some(table) => table,
                    None => Arc::new(TableFile::new(meta.clone(), Arc::clone(table_cache))?),
                };
                let place = TablePosition::of(at, meta);
                let index =
                    tables.partition_point(|other| TablePosition::of(at, &other.meta) < place);
                tables.insert(index, table);
            }
            levels[level] = tables.into();
        }

        let mut timeline = Arc::clone(&self.timeline);
        let new_stretches = edit.timeline.stretches();
        if !new_stretches.is_empty() {
            Arc::make_mut(&mut timeline).add(new_stretches);
        }
        let version = Version {
            levels,
            timeline,
            bottom_compression: self.bottom_compression,
            generation: next_generation(),
            last_seqno: edit.last_seqno.unwrap_or(self.last_seqno),
            growing_ends: Arc::clone(&self.growing_ends),
            ..Version::default()
        };

        let adds_ranges =
            edit.tables_added.iter().any(|(_, table)| !table.ranges.tombstones.is_empty());
        if gone.is_empty() && !adds_ranges {
            // Only SSTables without range tombstones were added, so the set of needed tombstones is
            // unchanged.
            if let Some(ranges) = self.ranges.get() {
                let _ = version.ranges.set(ranges.clone());
            }
            version.ranges_size.store(self.ranges_size.load(Ordering::Relaxed), Ordering::Relaxed);
        }
        Ok(version)
    }

    /// Returns all SSTables, L0 first.
    pub(crate) fn tables(&self) -> impl Iterator<Item = &Arc<TableFile>> {
        self.levels.iter().flat_map(|tables| tables.iter())
    }

    /// Returns the size of all SSTables, in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.tables().map(|file| file.meta.size).sum()
    }

    /// Whether the SSTables have enough tombstones or values with a TTL to slow scans down.
    pub(crate) fn may_have_dead_runs(&self) -> bool {
        self.tables().map(|table| table.meta.tombstones).sum::<u64>() >= DEAD_RUNS_FROM
            || self.tables().any(|table| table.meta.has_ttls())
    }

    /// Returns the metadata of the SSTables in each level, as input for the compaction picker.
    pub(crate) fn shape(&self) -> TreeShape<'_> {
        TreeShape {
            levels: self
                .levels
                .each_ref()
                .map(|tables| tables.iter().map(|it| &*it.meta).collect()),
            ranges: self.ranges(),
            growing_ends: &self.growing_ends,
        }
    }

    /// Returns the range tombstones of all SSTables, except those with nothing left to delete.
    #[inline]
    pub(crate) fn ranges(&self) -> Option<&RangeTombstones> {
        self.ranges.get_or_init(|| self.collect_ranges()).as_deref()
    }

    fn collect_ranges(&self) -> Option<Arc<RangeTombstones>> {
        let all = self.tables().flat_map(|table| &*table.meta.ranges.tombstones);
        let mut needed: Vec<_> = all.filter(|it| self.is_needed(it)).collect();
        // Each SSTable's tombstones are already sorted, and inserting in key order is fastest.
        needed.sort_by(|one, other| one.from.cmp(&other.from));

        let mut ranges = RangeTombstones::default();
        for tombstone in needed {
            ranges.insert(tombstone, None);
        }
        self.ranges_size.store(2 * ranges.size_bytes(), Ordering::Relaxed);
        (!ranges.is_empty()).then(|| Arc::new(ranges))
    }

    /// Returns whether a range tombstone still deletes something: whether it overlaps an older
    /// SSTable that may still contain the deleted entries.
    ///
    /// An automatic compaction that removes those entries still writes the tombstone to its output, for the
    /// sake of repair. A crash could remove the input that holds the tombstone, but leave an input
    /// with deleted entries under its original name. If the output lacked the tombstone, a repair
    /// without the manifest would bring those entries back.
    pub(crate) fn is_needed(&self, tombstone: &RangeTombstone) -> bool {
        self.is_needed_by(tombstone, |_| true)
    }

    /// Like [`Version::is_needed`], but considers only the SSTables that `counts` selects.
    pub(crate) fn is_needed_by(
        &self,
        tombstone: &RangeTombstone,
        counts: impl Fn(&TableMeta) -> bool,
    ) -> bool {
        let is_older = |table: &TableMeta| predates(table, tombstone.seqno) && counts(table);
        let touches =
            |table: &TableMeta| tombstone.touches(&table.smallest.user, &table.largest.user);

        if self.levels[0].iter().any(|table| touches(&table.meta) && is_older(&table.meta)) {
            return true;
        }
        self.levels[1..].iter().any(|tables| {
            let first = tables.partition_point(|it| it.meta.largest.user < tombstone.from);
            let tables = tables[first..].iter().map(|table| &*table.meta);
            tables.take_while(|table| touches(table)).any(is_older)
        })
    }

    /// Returns the SSTables as a small number of sorted runs, in no particular order. Each level
    /// below L0 is one run. L0 SSTables that do not overlap, as after a sequential fill, share a
    /// run.
    pub(crate) fn runs(&self) -> &[Tables] {
        &self.as_runs().runs
    }

    /// Returns the length of the prefix that the user keys of all SSTables share.
    pub(crate) fn common_size(&self) -> usize {
        self.as_runs().common_size
    }

    fn as_runs(&self) -> &Runs {
        self.runs.get_or_init(|| {
            let mut top: Vec<Vec<Arc<TableFile>>> = Vec::new();
            for table in self.levels[0].iter() {
                let place = top.iter_mut().find_map(|run| Some((gap(run, table)?, run)));
                match place {
                    Some((index, run)) => run.insert(index, Arc::clone(table)),
                    None => top.push(vec![Arc::clone(table)]),
                }
            }

            let below = self.levels[1..].iter().filter(|tables| !tables.is_empty()).cloned();
            let runs: Vec<Tables> = below.chain(top.into_iter().map(Tables::from)).collect();

            let smallest = runs.iter().filter_map(|run| Some(&run.first()?.meta.smallest.user));
            let largest = runs.iter().filter_map(|run| Some(&run.last()?.meta.largest.user));
            let common_size = match (smallest.min(), largest.max()) {
                (Some(smallest), Some(largest)) => common_size(smallest, largest),
                _ => 0,
            };
            Runs { runs, common_size }
        })
    }

    /// Returns the SSTables that may hold `key`, in an order that finds the newest version first.
    pub(crate) fn candidates<'a>(
        &'a self,
        key: &'a [u8],
    ) -> impl Iterator<Item = &'a Arc<TableFile>> {
        // Rule 15: L0 is searched newest SSTable first.
        let top = self.levels[0].iter().filter(move |table| table.covers(key));
        let below = self.levels[1..].iter().filter(|tables| !tables.is_empty());
        let below = below.filter_map(move |tables| {
            let index = tables.partition_point(|table| table.meta.largest.user.as_slice() < key);
            tables.get(index).filter(|table| table.meta.smallest.user.as_slice() <= key)
        });
        top.chain(below)
    }
}

/// Returns the levels that occur in an edit's list of added or removed SSTables.
fn levels_of<T>(named: &[(Level, T)]) -> BTreeSet<usize> {
    named.iter().map(|(level, _)| usize::from(level.0)).collect()
}

/// Returns the index at which the SSTable fits into a sorted run without overlap, if any.
fn gap(run: &[Arc<TableFile>], table: &TableFile) -> Option<usize> {
    let index = run.partition_point(|other| other.meta.largest.user < table.meta.smallest.user);
    let fits = run.get(index).is_none_or(|next| table.meta.largest.user < next.meta.smallest.user);
    fits.then_some(index)
}

/// Whether an SSTable may have entries to which the range tombstone at `seqno` has not been applied.
pub(crate) fn predates(table: &TableMeta, seqno: SeqNo) -> bool {
    table.min_seqno < seqno && table.ranges.applied_upto < seqno
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Db, Durability, WriteBatch};

    /// A version's range tombstones are collected before any reader needs them. A flush that adds
    /// no range tombstone reuses the collection of the previous version.
    #[test]
    fn no_reader_collects_range_tombstones() -> Result<()> {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::open(dir.path())?;
        let collected = || db.reader.superversion.load().version.ranges.get().cloned().flatten();
        db.put("a", "1")?;
        db.flush()?;

        // While this snapshot exists, nothing is compacted.
        let _before = db.snapshot();
        db.delete_prefix("a")?;
        db.flush()?;
        let first = collected().expect("one tombstone");

        db.put("b", "2")?;
        db.flush()?;
        assert!(collected().is_some_and(|now| Arc::ptr_eq(&now, &first)));
        Ok(())
    }

    /// The block cache shrinks to make room for range tombstones.
    #[test]
    #[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
    fn range_tombstones_count_towards_the_budget() -> Result<()> {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::open(dir.path())?;
        let _before = db.snapshot();
        let capacity = || db.stats().memory.block_cache_capacity;
        let before = capacity();

        let mut batch = WriteBatch::new();
        for n in 0..20_000 {
            batch.put(format!("{n:05}/name"), "").delete_prefix(format!("{n:05}/"));
        }
        db.write(batch, Durability::Buffered)?;
        db.flush()?;

        assert!(before - capacity() > 4_000_000, "{before} and {}", capacity());
        Ok(())
    }
}
