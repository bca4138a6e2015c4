//! Iterates over the versions in a foreign store in bytewise key order, with the newest version of
//! each key first.
//!
//! Three sources are merged: the SSTables in bytewise order, the sorted WALs, and all other SSTables,
//! which are sorted in the same way. An SSTable is opened before any key in its range is returned,
//! so its range deletions are known in time.

mod sorter;
mod wals;

use std::cmp::Reverse;
use std::collections::{HashSet, VecDeque};
use std::path::Path;
use std::sync::Arc;

use super::family::{self, KeyFormat};
use super::merge::Merger;
use super::table::ForeignWalk;
use super::values::ValueReader;
use super::{ForeignNotes, ForeignStore, PlacedTable, finding, skip_if_obsolete};
use crate::KeyInterval;
use crate::error::Result;
use crate::foreign::format::dialect::{Dialect, ForeignKind};
use crate::format::attributes::Attributes;
use crate::format::keyspace::Keyspace;
use crate::inspect::bytes::{ByteSums, ByteUse};
use crate::inspect::diff::VisiblePair;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::versions::{
    DeadReason, DeletionSweep, KeyVersion, LastKey, VersionDetail, VersionObserver, VersionPlace,
    VersionQuery, VersionSource, Versions,
};
use crate::types::{SeqNo, ValueKind};
use sorter::{SortedCursor, VersionSorter};
pub(super) use wals::SortedWals;

/// The size in bytes of the versions that are sorted in memory at a time. Encoding them takes up to
/// as much again.
const RUN_SIZE: u64 = 48 << 20;
/// The memory in bytes that each version needs in addition to its key and value.
const VERSION_SIZE: u64 = 320;

/// An iterator over the versions in a range of keys.
#[derive(Debug)]
pub(super) struct ForeignVersions {
    reading: ScanContext,
    runs: Vec<ForeignRun>,
    /// The indexes of the runs that are not exhausted, ordered by their next version.
    order: VecDeque<usize>,
    /// The indexes of the SSTables that are not in bytewise order.
    unordered: Vec<usize>,
    run_size: u64,
    /// The versions of those SSTables.
    sorted: SortedCursor,
    logged: SortedCursor,
    /// The source of the last version. It is `None` before the first version and after the last.
    source: Option<Origin>,
    has_begun: bool,
    /// Whether the sources are already positioned at the version that `next` returns.
    has_peeked: bool,
    values: ValueReader,
    /// The last key whose blob was read. Older versions of this key are shadowed, so their blobs
    /// are not needed.
    blob_key: LastKey,
    pub(super) wants_all_blobs: bool,
    reported: HashSet<Finding>,
    total: u64,
}

#[derive(Clone, Copy, Debug)]
enum Origin {
    Run,
    Unordered,
    Wals,
}

/// The state shared by all sources of versions.
#[derive(Debug)]
struct ScanContext {
    store: ForeignStore,
    query: VersionQuery,
    deletions: DeletionSweep,
    notes: ForeignNotes,
}

/// A sorted run: SSTables that do not overlap, in key order.
#[derive(Debug, Default)]
struct ForeignRun {
    tables: VecDeque<usize>,
    walk: Option<TableVersions>,
}

/// An iterator over the versions in one SSTable.
#[derive(Debug)]
struct TableVersions {
    walk: ForeignWalk,
    shape: KeyFormat,
    /// The current key without its timestamp. Only set if keys have timestamps.
    key_without_timestamp: Vec<u8>,
    age: VersionAge,
}

type VersionOrder = (Vec<u8>, Reverse<VersionAge>);

/// The metadata and the value of a version.
type VersionContent = (VersionMeta, Vec<u8>);

/// Orders the versions of a key: the greater value is the newer version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct VersionAge {
    time: Option<u64>,
    seqno: SeqNo,
    /// The index of the file, counting the store's SSTables first and then its WALs.
    file: usize,
    /// The offset of the version's block or record.
    offset: u64,
    /// The version's index in its block or record.
    position: u64,
}

/// The metadata of a version that does not affect its order.
#[derive(Clone, Copy, Debug, PartialEq)]
struct VersionMeta {
    kind: ForeignKind,
    /// The size of the version's block or record.
    size: u64,
    block: u64,
    value_size: u64,
    bytes: u64,
    dead: Option<DeadReason>,
}

impl TableVersions {
    /// Opens an iterator that is positioned before the first entry. Registers the SSTable's range
    /// deletions.
    fn open(file: usize, reading: &mut ScanContext) -> Result<TableVersions> {
        let ScanContext { store, deletions, notes, .. } = reading;
        let mut placed = store.tables[file].clone();
        if placed.span == KeyInterval::default() && store.dialect != Dialect::LevelDb {
            store.assign_family_from_properties(&mut placed)?;
        }
        let PlacedTable { table, shape, span, is_ordered } = placed;

        let should_report = table.file.is_live;
        let notes = if should_report { notes } else { &mut ForeignNotes::default() };
        let walk = ForeignWalk::open(table, is_ordered && !shape.has_timestamps, notes)?;
        if should_report {
            let ranges = walk.table.range_deletions(&walk.head, notes)?;
            let mut unapplied_count = 0;
            for deletion in &ranges {
                let (_, first) = Keyspace::split(&deletion.from);
                let (_, end) = Keyspace::split(&deletion.to);
                let Some(KeyInterval { from, to }) = shape.deleted_range(first, end) else {
                    unapplied_count += 1;
                    continue;
                };
                // Clip the deletion to its SSTable's range. Outside that range it may cover
                // newer versions whose sequence numbers a compaction has set to 0.
                let from = from.max(span.from.clone());
                let to = to.into_iter().chain(span.to.clone()).min();
                deletions.add(KeyInterval { from, to }, deletion.trailer.seqno());
            }
            if unapplied_count > 0 {
                let path = walk.table.file.path();
                notes.findings.push(unapplied_deletions_finding(path, unapplied_count));
            }
        }

        Ok(TableVersions {
            walk,
            shape,
            key_without_timestamp: Vec::new(),
            age: VersionAge { file, ..VersionAge::default() },
        })
    }

    fn advance(&mut self, notes: &mut ForeignNotes) -> Result<bool> {
        if !self.walk.advance(notes)? {
            return Ok(false);
        }

        let (handle, _) = self.walk.block();
        self.age = VersionAge {
            seqno: self.walk.trailer.seqno(),
            offset: handle.offset,
            position: self.walk.entry_index(),
            ..self.age
        };
        if self.shape.has_timestamps {
            let (key, time) = self.shape.split(Keyspace::split(&self.walk.key).1);
            self.key_without_timestamp = self.shape.keyspace.key(key).into_stored();
            self.age.time = time;
        }
        Ok(true)
    }

    fn key(&self) -> &[u8] {
        if self.shape.has_timestamps { &self.key_without_timestamp } else { &self.walk.key }
    }

    fn meta(&self) -> VersionMeta {
        let ForeignWalk { kind, bytes, ref table, .. } = self.walk;
        let (handle, block) = self.walk.block();
        let value_size = self.walk.value().len() as u64;
        let dead = if table.file.is_live {
            table.file.level.is_none().then_some(DeadReason::NoManifest)
        } else {
            Some(DeadReason::Orphan)
        };
        VersionMeta { kind, size: handle.size, block, value_size, bytes, dead }
    }
}

/// Returns a finding for each column family in the range whose comparator may treat different keys as
/// equal. Deleted and overwritten values would then look current.
fn comparator_findings(store: &ForeignStore, range: &KeyInterval) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (number, family) in &store.families {
        if store.settings.doubts_comparators
            && let Some(name) = family.doubtful_comparator()
            && overlaps(&family.key_format(family::keyspace(*number)).all(), range)
        {
            let what = format!(
                "deleted and overwritten values may appear, because the comparator \"{name}\" is unknown; if it treats only identical keys as equal, add --trust-comparator"
            );
            findings.push(finding(Code::Uncertain, &store.dir, what));
        }
    }
    findings
}

fn unapplied_deletions_finding(path: &Path, count: usize) -> Finding {
    let what = format!(
        "range deletions are not applied, since the order of keys is unknown: {count} in this file"
    );
    finding(Code::Uncertain, path, what)
}

impl ForeignRun {
    fn advance(&mut self, reading: &mut ScanContext) -> Result<()> {
        loop {
            if let Some(walk) = &mut self.walk {
                let range = &reading.query.range;
                while walk.advance(&mut reading.notes)? && !range.is_passed(walk.key()) {
                    if range.from.as_deref().is_none_or(|from| from <= walk.key()) {
                        return Ok(());
                    }
                }
            }

            self.walk = None;
            let Some(table) = self.tables.pop_front() else { return Ok(()) };
            let it = self.walk.insert(TableVersions::open(table, reading)?);
            // An index key that includes a timestamp may wrongly compare as past the end, so use no
            // upper bound then.
            let KeyInterval { from, to } = &reading.query.range;
            let to = if it.shape.has_timestamps { None } else { to.as_ref() };
            it.walk.set_bounds(from.as_ref(), to);
        }
    }

    fn head(&self) -> Option<(&[u8], Reverse<&VersionAge>)> {
        self.walk.as_ref().map(|it| (it.key(), Reverse(&it.age)))
    }
}

/// Returns a stored value, or nothing if the query does not need it.
fn needed_value<'v>(query: &VersionQuery, kind: ForeignKind, value: &'v [u8]) -> &'v [u8] {
    let is_plain = matches!(kind, ForeignKind::Value | ForeignKind::Merge);
    if is_plain && !query.values { &[] } else { value }
}

/// Whether two ranges may have a key in common.
fn overlaps(a: &KeyInterval, b: &KeyInterval) -> bool {
    let is_before =
        |a: &KeyInterval, b: &KeyInterval| b.from.as_ref().is_some_and(|from| a.is_passed(from));
    !is_before(a, b) && !is_before(b, a)
}

impl ForeignStore {
    /// Returns the versions that the query selects.
    ///
    /// # Errors
    /// [`crate::Error::Io`].
    pub fn versions(&self, query: VersionQuery) -> Result<Versions> {
        Ok(ForeignVersions::new(self, query)?.into())
    }
}

impl From<ForeignVersions> for Versions {
    fn from(versions: ForeignVersions) -> Versions {
        let total = versions.total;
        Versions::new(versions, total)
    }
}

impl ForeignVersions {
    pub(super) fn new(store: &ForeignStore, query: VersionQuery) -> Result<ForeignVersions> {
        let is_wanted = |(_, it): &(usize, &PlacedTable)| {
            (it.table.file.is_live || query.dead_files) && overlaps(&it.span, &query.range)
        };
        let mut tables: Vec<_> = store.tables.iter().enumerate().filter(is_wanted).collect();
        tables.sort_by_key(|(_, it)| &it.span.from);

        // Each ordered SSTable joins the first run whose last SSTable it does not overlap.
        let mut runs = Vec::<ForeignRun>::new();
        let mut unordered = Vec::new();
        for (file, table) in &tables {
            if !table.is_ordered {
                unordered.push(*file);
                continue;
            }
            let fits = |run: &&mut ForeignRun| {
                run.tables
                    .back()
                    .is_some_and(|last| !overlaps(&store.tables[*last].span, &table.span))
            };
            match runs.iter_mut().find(fits) {
                Some(run) => run.tables.push_back(*file),
                None => runs.push(ForeignRun { tables: [*file].into(), walk: None }),
            }
        }

        let live_blobs = store.blobs.values().filter(|it| it.is_live);
        let mut values = ValueReader::default();
        values.now_ms = query.now_ms;
        values.garbage = live_blobs.map(|it| it.file.size()).sum::<Result<_>>()?;

        let findings = [store.findings.clone(), comparator_findings(store, &query.range)].concat();
        let notes = ForeignNotes { findings, ..ForeignNotes::default() };
        Ok(ForeignVersions {
            total: tables.iter().map(|(_, it)| it.table.size).sum(),
            wants_all_blobs: query.dead_files,
            reading: ScanContext {
                store: store.clone(),
                query,
                deletions: DeletionSweep::default(),
                notes,
            },
            runs,
            order: VecDeque::new(),
            unordered,
            run_size: RUN_SIZE,
            sorted: SortedCursor::default(),
            logged: SortedCursor::default(),
            source: None,
            has_begun: false,
            has_peeked: false,
            values,
            blob_key: LastKey::default(),
            reported: HashSet::new(),
        })
    }

    /// Merges the operand that `next` has just returned with the older versions of its `key`.
    /// Returns `None` if the merge operator is unknown.
    fn merge(&mut self, key: &[u8]) -> Result<Option<Merger>> {
        let Some(mut merger) = self.reading.store.merger(key) else { return Ok(None) };
        // The sources are still positioned at the operand, so it is read again.
        self.has_peeked = true;
        while merger.needs_more() && self.is_next_key(key)? {
            if let Some(version) = self.next(&mut |_, _| {})? {
                merger.add(&version);
            }
        }
        self.reading.store.settings.counts.lock().with_odd_operand +=
            u64::from(merger.has_odd_operand);
        Ok(Some(merger))
    }

    /// Whether the next version also belongs to `key`, the key of the last version.
    fn is_next_key(&mut self, key: &[u8]) -> Result<bool> {
        if !std::mem::replace(&mut self.has_peeked, true) {
            self.advance()?;
        }
        let from_run = self.order.front().and_then(|run| self.runs[*run].head());
        Ok(from_run.is_some_and(|(next, _)| next == key)
            || self.sorted.first().is_some_and(|((next, _), _)| next == key)
            || self.logged.first().is_some_and(|((next, _), _)| next == key))
    }

    fn advance(&mut self) -> Result<()> {
        if !std::mem::replace(&mut self.has_begun, true) {
            self.logged = self.reading.open_wals()?;
            self.sorted = self.sort_unordered()?;
            for run in 0..self.runs.len() {
                self.advance_run(run)?;
            }
            return Ok(());
        }

        let Some(source) = self.source else { return Ok(()) };
        match source {
            Origin::Run => {
                if let Some(run) = self.order.pop_front() {
                    self.advance_run(run)?;
                }
            }
            Origin::Unordered => self.sorted.advance()?,
            Origin::Wals => self.logged.advance()?,
        }
        Ok(())
    }

    fn advance_run(&mut self, run: usize) -> Result<()> {
        self.runs[run].advance(&mut self.reading)?;
        let Some(head) = self.runs[run].head() else { return Ok(()) };
        let is_before = |other: &usize| self.runs[*other].head() < Some(head);
        // Fast path: the advanced run usually still has the smallest key, so it goes back to the
        // front.
        if self.order.front().is_some_and(is_before) {
            self.order.insert(self.order.partition_point(is_before), run);
        } else {
            self.order.push_front(run);
        }
        Ok(())
    }

    /// Reads the SSTables that are not in bytewise order, and sorts their versions.
    fn sort_unordered(&mut self) -> Result<SortedCursor> {
        let mut sorter = VersionSorter::new(self.run_size);
        for &file in &self.unordered {
            let is_live = self.reading.store.tables[file].table.file.is_live;
            let read = self.reading.sort_table(file, is_live, &mut sorter);
            self.reading.notes.findings.extend(skip_if_obsolete(is_live, read)?);
        }
        SortedCursor::new(Arc::new(sorter.finish()), self.reading.query.range.clone())
    }
}

impl ScanContext {
    fn sort_table(&mut self, file: usize, is_live: bool, sorter: &mut VersionSorter) -> Result<()> {
        let mut table = TableVersions::open(file, self)?;
        // Problems in an obsolete SSTable lose no data, so they are not reported.
        let notes = if is_live { &mut self.notes } else { &mut ForeignNotes::default() };
        while table.advance(notes)? {
            if let Some(key) = self.store.map_key(table.key().to_vec())
                && self.query.range.contains(&key)
            {
                let meta = table.meta();
                let value = needed_value(&self.query, meta.kind, table.walk.value());
                sorter.add((key, Reverse(table.age)), meta, value)?;
            }
        }
        Ok(())
    }
}

impl VersionSource for ForeignVersions {
    fn next(&mut self, observe: &mut VersionObserver<'_>) -> Result<Option<KeyVersion<'_>>> {
        if !std::mem::take(&mut self.has_peeked) {
            self.advance()?;
        }

        // Take the first version of the source that comes earliest.
        let ScanContext { store, query, deletions, notes } = &mut self.reading;
        let merged = self.order.front().and_then(|run| self.runs[*run].walk.as_ref());
        let mut earliest = merged.map(|it| (it.key(), it.age, it.meta(), it.walk.value()));
        self.source = merged.map(|_| Origin::Run);
        for (source, head) in
            [(Origin::Unordered, self.sorted.first()), (Origin::Wals, self.logged.first())]
        {
            let Some(((key, age), (meta, value))) = head else { continue };
            if earliest.is_none_or(|(other_key, other_age, ..)| {
                (&key[..], *age) < (other_key, Reverse(other_age))
            }) {
                earliest = Some((key, age.0, *meta, value));
                self.source = Some(source);
            }
        }
        let Some((key, age, meta, value)) = earliest else {
            notes.overhead.add(ByteUse::Shadowed, std::mem::take(&mut self.values.garbage), 0);
            return Ok(None);
        };

        let VersionMeta { kind, size, block, value_size, bytes, dead } = meta;
        let VersionAge { time, seqno, file, offset, position } = age;
        let table = store.tables.get(file).map(|it| &it.table.file);
        let file = match table {
            Some(table) => &*table.file,
            None => &*store.wals[file - store.tables.len()].file,
        };
        let mut version = KeyVersion {
            key,
            seqno,
            kind: if kind == ForeignKind::Deletion { ValueKind::Delete } else { ValueKind::Put },
            value,
            value_size,
            attributes: Attributes::default(),
            is_expired: false,
            bytes,
            dead,
            deleted_by: deletions.newest_covering(key).filter(|newest| *newest > seqno),
            detail: VersionDetail {
                is_operand: kind == ForeignKind::Merge,
                timestamp: time,
                ..VersionDetail::default()
            },
            place: VersionPlace {
                path: file.path(),
                offset,
                size,
                position,
                table: table.map(|it| (it, block)),
            },
        };
        observe(&version, deletions);

        if matches!(kind, ForeignKind::Blob | ForeignKind::Columns | ForeignKind::TimedValue) {
            let is_live = dead.is_none_or(DeadReason::is_read_if_foreign);
            let is_wanted = self.wants_all_blobs
                || query.values
                    && is_live
                    && version.deleted_by.is_none()
                    && self.blob_key.move_to(key);
            let notes = if is_live { notes } else { &mut ForeignNotes::default() };
            self.values.resolve(store, &mut version, kind, file, is_wanted, notes)?;
        }
        Ok(Some(version))
    }

    fn read_size(&self) -> u64 {
        self.reading.notes.read
    }

    fn take_findings(&mut self) -> Vec<Finding> {
        let mut found = std::mem::take(&mut self.reading.notes.findings);
        found.retain(|it| self.reported.insert(it.clone()));
        found
    }

    fn overhead(&self) -> &ByteSums {
        &self.reading.notes.overhead
    }

    fn is_foreign(&self) -> bool {
        true
    }

    /// Merges an operand with the older versions of its key, and decodes the value of a TTL database.
    fn resolve(&mut self, pair: &mut VisiblePair) -> Result<bool> {
        if pair.is_unmerged
            && let Some(merger) = self.merge(&pair.key)?
        {
            pair.is_wide = merger.is_wide;
            if let Some(value) = merger.finish() {
                pair.value = value;
                pair.is_unmerged = false;
            }
        }

        let ScanContext { store, query, .. } = &self.reading;
        let VisiblePair { key, value, attributes, .. } = pair;
        Ok(pair.is_unmerged || store.apply_ttl(key, value, attributes, query.now_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vfs::os::OsVfs;

    /// Reads stores whose SSTables are not in bytewise order twice: through a temporary file, and
    /// in memory.
    #[test]
    fn a_sort_in_small_runs_gives_the_same_versions() -> Result<()> {
        for (name, count) in [("leveldb/reverse", 1015), ("rocksdb/families", 1281)] {
            let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(name);
            let store = ForeignStore::open(&OsVfs, &dir)?;
            let all = |budget| -> Result<Vec<_>> {
                let query = VersionQuery { values: true, ..VersionQuery::default() };
                let mut versions = ForeignVersions::new(&store, query)?;
                let mut all = Vec::new();
                versions.run_size = budget;
                while let Some(it) = versions.next(&mut |_, _| {})? {
                    let version =
                        (it.key.to_vec(), Reverse(it.seqno), it.value.to_vec(), it.deleted_by);
                    if it.dead.is_none() {
                        all.push(version);
                    }
                }
                Ok(all)
            };

            let whole = all(RUN_SIZE)?;
            assert!(whole.len() == count && whole.is_sorted(), "{name}: {}", whole.len());
            assert_eq!(all(50 * VERSION_SIZE)?, whole);
        }
        Ok(())
    }
}
