//! The versions in a foreign store, by the bytes of their keys, newest first.
//!
//! Tables in that order are merged. Logs and all other tables are read whole, and the versions that come first are kept, as many as
//! fit the budget; once those are consumed, they are read again for the next ones.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet, VecDeque};
use std::sync::Arc;

use super::table::{ForeignTable, ForeignWalk};
use super::{ForeignNotes, ForeignStore, records};
use crate::error::Result;
use crate::format::attributes::Attributes;
use crate::format::foreign::batch::{ForeignBatch, ForeignOp};
use crate::format::foreign::dialect::Dialect;
use crate::format::key::{self, Trailer};
use crate::format::keyspace::Key;
use crate::inspect::bytes::{ByteSums, ByteUse};
use crate::inspect::finding::Finding;
use crate::inspect::versions::{Dead, KeyRange, KeyVersion, Progress, VersionPlace, VersionQuery};
use crate::inspect::view::StoreTable;
use crate::types::ValueKind;
use crate::vfs::File;

/// Size in bytes of the versions kept in memory, and what each takes beyond its key and value.
const BUDGET: usize = 96 << 20;
const VERSION_SIZE: usize = 256;

/// An iterator over the versions in a range of keys.
#[derive(Debug)]
pub(in crate::inspect) struct ForeignVersions {
    wanted: VersionQuery,
    has_manifest: bool,
    runs: Vec<ForeignRun>,
    /// The files that must be sorted, and whether each log counts.
    tables: Vec<ForeignTable>,
    logs: Vec<(Arc<dyn File>, bool)>,
    window: SortWindow,
    /// The run that the last version came from; the window comes after the last run.
    source: Option<usize>,
    has_begun: bool,
    notes: ForeignNotes,
    told: HashSet<Finding>,
    total: u64,
}

/// Tables that do not overlap, in key order.
#[derive(Debug)]
struct ForeignRun {
    tables: VecDeque<ForeignTable>,
    walk: Option<ForeignWalk>,
}

/// Key and trailer; then the file among tables and logs, the offset of the block or record, and the position in it.
type SortKey = (Vec<u8>, Reverse<Trailer>, (usize, u64, u64));

/// What else is known about a version.
#[derive(Clone, Copy, Debug)]
struct VersionFacts {
    /// Of its block or record.
    size: u64,
    block: u64,
    value_size: u64,
    bytes: u64,
    dead: Option<Dead>,
}

/// The versions that come first after `floor`.
#[derive(Debug, Default)]
struct SortWindow {
    versions: BTreeMap<SortKey, (VersionFacts, Vec<u8>)>,
    size: usize,
    budget: usize,
    /// Versions before the floor were in an earlier window; those from the limit on come in a later one.
    floor: Option<SortKey>,
    limit: Option<SortKey>,
}

impl SortWindow {
    fn keep(&mut self, key: SortKey, facts: VersionFacts, value: &[u8]) {
        let is_late = self.limit.as_ref().is_some_and(|limit| key >= *limit);
        if is_late || self.floor.as_ref().is_some_and(|floor| key < *floor) {
            return;
        }
        self.size += key.0.len() + value.len() + VERSION_SIZE;
        self.versions.insert(key, (facts, value.to_vec()));
        while self.size > self.budget
            && self.versions.len() > 1
            && let Some((key, (_, value))) = self.versions.pop_last()
        {
            self.size -= key.0.len() + value.len() + VERSION_SIZE;
            self.limit = Some(key);
        }
    }
}

impl ForeignRun {
    fn advance(&mut self, range: &KeyRange, notes: &mut ForeignNotes) -> Result<()> {
        loop {
            if let Some(walk) = &mut self.walk {
                while walk.advance(notes)? && !range.is_passed(&walk.key) {
                    if range.contains(&walk.key) {
                        return Ok(());
                    }
                }
            }
            self.walk = None;
            let Some(table) = self.tables.pop_front() else { return Ok(()) };
            let walk = self.walk.insert(ForeignWalk::open(table, true, notes)?);
            walk.narrow(range.from.as_ref(), range.to.as_ref());
        }
    }
}

impl ForeignVersions {
    pub(in crate::inspect) fn new(store: &ForeignStore, wanted: VersionQuery) -> ForeignVersions {
        let tables = store.tables.iter().filter(|it| it.file.is_live || wanted.dead_files);
        let (mut ordered, tables): (Vec<_>, Vec<_>) =
            tables.cloned().partition(|it| it.keys.is_some());
        ordered.retain(|it| it.keys.as_ref().is_some_and(|it| wanted.range.touches(&it.0, &it.1)));
        ordered.sort_by(|a, b| a.keys.cmp(&b.keys));
        let total = ordered.iter().chain(&tables).map(|table| table.size).sum();
        let mut runs: Vec<ForeignRun> = Vec::new();
        for table in ordered {
            let first = table.keys.as_ref().map(|it| &it.0);
            let fits = |run: &&mut ForeignRun| {
                run.tables.back().and_then(|it| Some(&it.keys.as_ref()?.1)) < first
            };
            match runs.iter_mut().find(fits) {
                Some(run) => run.tables.push_back(table),
                None => runs.push(ForeignRun { tables: [table].into(), walk: None }),
            }
        }
        ForeignVersions {
            logs: store.logs.iter().filter(|it| it.1 || wanted.dead_files).cloned().collect(),
            wanted,
            has_manifest: store.has_manifest(),
            runs,
            tables,
            window: SortWindow { budget: BUDGET, ..SortWindow::default() },
            source: None,
            has_begun: false,
            notes: ForeignNotes { findings: store.findings.clone(), ..ForeignNotes::default() },
            told: HashSet::new(),
            total,
        }
    }

    pub(in crate::inspect) fn take_findings(&mut self) -> Vec<Finding> {
        let mut found = std::mem::take(&mut self.notes.findings);
        found.retain(|it| self.told.insert(it.clone()));
        found
    }

    pub(in crate::inspect) fn overhead(&self) -> &ByteSums {
        &self.notes.overhead
    }

    pub(in crate::inspect) fn progress(&self) -> Progress {
        Progress { done: self.notes.read, total: self.total }
    }

    pub(in crate::inspect) fn next(&mut self) -> Result<Option<KeyVersion<'_>>> {
        self.advance()?;
        let runs = self.runs.iter().map(|run| run.walk.as_ref().map(|it| (&*it.key, it.trailer)));
        let sorted = self.window.versions.first_key_value();
        let heads = runs.chain([sorted.map(|(key, _)| (&*key.0, key.1.0))]).enumerate();
        let heads = heads.filter_map(|(source, head)| Some((source, head?)));
        self.source = heads.min_by(|a, b| key::compare(a.1, b.1)).map(|(source, _)| source);
        let Some(source) = self.source else { return Ok(None) };
        if let Some(walk) = self.runs.get(source).and_then(|run| run.walk.as_ref()) {
            let (handle, _, position) = walk.place();
            let (pair, table) = ((&*walk.key, walk.value()), &walk.table.file);
            let place = (&*table.file, Some(table), handle.offset, position);
            return Ok(Some(self.version(pair, walk.trailer, facts_of(walk), place)));
        }
        Ok(sorted.map(|((key, trailer, (file, offset, position)), (facts, value))| {
            let table = self.tables.get(*file).map(|table| &table.file);
            let file = table.map_or_else(|| &self.logs[file - self.tables.len()].0, |it| &it.file);
            self.version((key, value), trailer.0, *facts, (&**file, table, *offset, *position))
        }))
    }

    fn version<'a>(
        &self,
        (key, value): (&'a [u8], &'a [u8]),
        trailer: Trailer,
        VersionFacts { size, block, value_size, bytes, dead }: VersionFacts,
        (file, table, offset, position): (&'a dyn File, Option<&'a StoreTable>, u64, u64),
    ) -> KeyVersion<'a> {
        let table = table.map(|table| (table, block));
        KeyVersion {
            key,
            seqno: trailer.seqno(),
            kind: trailer.kind().unwrap_or(ValueKind::Put),
            value,
            value_size,
            attributes: Attributes::default(),
            is_expired: false,
            bytes,
            dead: if self.has_manifest { dead } else { Some(Dead::NoManifest) },
            deleted_by: None,
            place: VersionPlace { path: file.path(), offset, size, position, table },
        }
    }

    fn advance(&mut self) -> Result<()> {
        if !std::mem::replace(&mut self.has_begun, true) {
            let mut notes = std::mem::take(&mut self.notes);
            self.fill(&mut notes)?;
            self.runs.iter_mut().try_for_each(|run| run.advance(&self.wanted.range, &mut notes))?;
            self.notes = notes;
        } else if let Some(run) = self.source.and_then(|source| self.runs.get_mut(source)) {
            run.advance(&self.wanted.range, &mut self.notes)?;
        } else if self.window.versions.pop_first().is_some()
            && self.window.versions.is_empty()
            && self.window.limit.is_some()
        {
            (self.window.floor, self.window.size) = (self.window.limit.take(), 0);
            self.fill(&mut ForeignNotes::default())?;
        }
        Ok(())
    }

    /// Reads the files that must be sorted. Problems in one that does not count lose nothing, and are not noted.
    fn fill(&mut self, notes: &mut ForeignNotes) -> Result<()> {
        let ForeignVersions { wanted, tables, logs, window, .. } = self;
        let mut keep = |key: &[u8], trailer, place, facts, value: &[u8]| {
            if wanted.range.contains(key) {
                let value = if wanted.values { value } else { &[] };
                window.keep((key.to_vec(), Reverse(trailer), place), facts, value);
            }
        };
        let unheard = &mut ForeignNotes::default();
        for (file, table) in tables.iter().enumerate() {
            let notes = if table.file.is_live { &mut *notes } else { &mut *unheard };
            let mut walk = ForeignWalk::open(table.clone(), false, notes)?;
            while walk.advance(notes)? {
                let (handle, _, position) = walk.place();
                let place = (file, handle.offset, position);
                keep(&walk.key, walk.trailer, place, facts_of(&walk), walk.value());
            }
        }
        for (file, (log, is_live)) in (tables.len()..).zip(logs.iter()) {
            let notes = if *is_live { &mut *notes } else { &mut *unheard };
            let mut overhead = 0;
            records::read(&**log, records::RecordFile::log(Dialect::LevelDb, 0), notes, &mut |record| {
                let skipped = record.is_skipped.then_some(Dead::BehindDamage);
                let dead = if *is_live { skipped } else { Some(Dead::DroppedLog) };
                let (ops, size) = (ForeignBatch::decode(Dialect::LevelDb, record.bytes)?.ops(), record.size);
                overhead += size;
                for (position, ForeignOp { key, trailer, value, .. }) in (0..).zip(ops) {
                    let (value_size, bytes) =
                        (value.len() as u64, (key.len() + value.len()) as u64);
                    overhead -= bytes;
                    let facts = VersionFacts { size, block: 0, value_size, bytes, dead };
                    keep(&key.stored(), trailer, (file, record.offset, position), facts, value);
                }
                Ok(())
            })?;
            notes.overhead.add(ByteUse::LogOverhead, overhead, 0);
        }
        Ok(())
    }
}

fn facts_of(walk: &ForeignWalk) -> VersionFacts {
    let (handle, block, _) = walk.place();
    let value_size = walk.value().len() as u64;
    let dead = (!walk.table.file.is_live).then_some(Dead::Orphan);
    VersionFacts { size: handle.size, block, value_size, bytes: walk.bytes, dead }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::vfs::os::OsVfs;

    /// A store in another order is read through a window of a tenth of its size, and through one that holds it all.
    #[test]
    fn a_small_window_gives_the_same_versions() -> Result<()> {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/leveldb/reverse");
        let store = ForeignStore::open(&OsVfs, &dir)?;
        let all = |budget| -> Result<Vec<_>> {
            let wanted = VersionQuery { values: true, ..VersionQuery::default() };
            let (mut versions, mut all) = (ForeignVersions::new(&store, wanted), Vec::new());
            versions.window.budget = budget;
            while let Some(it) = versions.next()? {
                all.push((it.key.to_vec(), Reverse(it.seqno), it.value.to_vec()));
            }
            Ok(all)
        };
        let whole = all(BUDGET)?;
        assert!(whole.len() == 1015 && whole.is_sorted());
        assert_eq!(all(100 * VERSION_SIZE)?, whole);
        Ok(())
    }
}
