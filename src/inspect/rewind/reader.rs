//! Merges several sets of SSTables and the WALs, and returns the versions of one key at a time.

use std::rc::Rc;

use super::marks::KeyMarks;
use super::wals::LoggedRun;
use crate::KeyInterval;
use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::format::table::TableMeta;
use crate::inspect::finding::Finding;
use crate::inspect::inventory::StoreTable;
use crate::inspect::versions::{KeyFilter, KeyVersion, Progress, Versions};
use crate::types::{FileId, SeqNo, ValueKind};

/// A value or a tombstone of a single key.
#[derive(Debug)]
pub(super) struct SeenVersion {
    /// The index of the set of SSTables that holds the version; `None` for a WAL or a retained ingest.
    pub(super) set: Option<usize>,
    /// The id of the SSTable that holds the version; the default id for a WAL.
    pub(super) table: FileId,
    pub(super) seqno: SeqNo,
    value: Option<(Vec<u8>, Attributes)>,
}

impl SeenVersion {
    pub(super) fn value(&self) -> Option<(&[u8], Attributes)> {
        self.value.as_ref().map(|(value, attributes)| (&value[..], *attributes))
    }
}

/// An iterator over one set of SSTables, or over the WALs.
struct Source {
    versions: Versions,
    /// The key of `head`.
    key: Vec<u8>,
    /// The next version; `None` at the end.
    head: Option<SeenVersion>,
}

pub(super) struct KeyReader<'a> {
    /// One source per set of SSTables, then one for the WALs.
    sources: Vec<Source>,
    runs: Vec<&'a LoggedRun>,
    /// The lower bound of the target time.
    early: SeqNo,
    /// The upper bound of the target time.
    late: SeqNo,
    pub(super) key: Vec<u8>,
    /// The current key's versions, source by source, newest first. To bound memory, versions from
    /// the WALs are split into three groups (before, between and after the bounds of the target
    /// time), and only the newest and oldest of each group are kept.
    pub(super) versions: Vec<SeenVersion>,
}

impl<'a> KeyReader<'a> {
    pub(super) fn new(
        tables: Vec<Versions>,
        runs: impl Iterator<Item = &'a LoggedRun>,
        ingested: &[StoreTable],
        range: KeyInterval,
        filter: Option<Rc<dyn KeyFilter>>,
        early: SeqNo,
        late: SeqNo,
    ) -> Result<KeyReader<'a>> {
        let runs: Vec<_> = runs.collect();
        let wals = runs.iter().filter_map(|run| run.wal.clone()).collect();
        let wals = Versions::of_wals(wals, ingested.to_vec(), range, filter)?;
        let sources = tables.into_iter().chain([wals]);
        let sources =
            sources.map(|versions| Source { versions, key: Vec::new(), head: None }).collect();

        let mut reader =
            KeyReader { sources, runs, early, late, key: Vec::new(), versions: Vec::new() };
        for source in 0..reader.sources.len() {
            reader.advance(source)?;
        }
        Ok(reader)
    }

    /// Moves to the next key, and returns whether there is one. By then, all corruption that may
    /// affect the key has been found.
    pub(super) fn next(&mut self) -> Result<bool> {
        let unfinished = self.sources.iter().filter(|source| source.head.is_some());
        let Some(key) = unfinished.map(|source| &source.key).min() else { return Ok(false) };
        self.key.clone_from(key);
        self.versions.clear();

        let KeyReader { early, late, .. } = *self;
        let zone = |it: &SeenVersion| (it.set, it.seqno > early, it.seqno > late);
        for source in 0..self.sources.len() {
            while self.sources[source].key == self.key
                && self.sources[source].head.is_some()
                && let Some(version) = self.advance(source)?
            {
                let last_but_one = self.versions.iter().nth_back(1);
                if version.set.is_none() && last_but_one.map(zone) == Some(zone(&version)) {
                    self.versions.pop();
                }
                self.versions.push(version);
            }
        }
        Ok(true)
    }

    /// Skips the keys before the next one that `changed` marks, or that the WALs have after the target time.
    pub(super) fn skip_unchanged(&mut self, changed: &KeyMarks) -> Result<()> {
        let wals = self.sources.len() - 1;
        while let Source { key, head: Some(newest), .. } = &self.sources[wals]
            && newest.seqno <= self.early
            && changed.at(key) == SeqNo::ZERO
        {
            self.advance(wals)?;
        }

        for source in 0..wals {
            while let Source { key, head: Some(_), .. } = &self.sources[source] {
                let in_wals = &self.sources[wals];
                let logged = in_wals.head.as_ref().map(|_| &in_wals.key[..]);
                match changed.next_marked(key).into_iter().chain(logged).min() {
                    None => self.sources[source].head = None,
                    Some(next) if next <= &key[..] => break,
                    Some(next) => {
                        let next = next.to_vec();
                        self.sources[source].versions.skip_to(&next)?;
                        self.advance(source)?;
                    }
                }
            }
        }
        Ok(())
    }

    pub(super) fn take_findings(&mut self, set: usize) -> Vec<Finding> {
        self.sources[set].versions.take_findings()
    }

    /// Returns the progress in the first set of SSTables, if it has changed.
    pub(super) fn progress(&mut self) -> Option<Progress> {
        self.sources[0].versions.progress()
    }

    /// Advances a source to its next version, and returns the previous version.
    fn advance(&mut self, source: usize) -> Result<Option<SeenVersion>> {
        let set = (source + 1 < self.sources.len()).then_some(source);
        let Source { versions, key, head } = &mut self.sources[source];
        let before = head.take();
        while let Some(version) = versions.next()? {
            let table = version.place.table.and_then(|(table, _)| table.meta.as_ref());
            let is_valid = match table {
                Some(table) => is_in_bounds(table, &version),
                None => is_logged(&self.runs, &version),
            };
            if is_valid && version.kind != ValueKind::DeleteRange {
                let value = (!version.kind.is_tombstone())
                    .then(|| (version.value.to_vec(), version.attributes));
                let table = table.map(|table| table.id).unwrap_or_default();
                *head = Some(SeenVersion { set, table, seqno: version.seqno, value });
                version.key.clone_into(key);
                break;
            }
        }

        // This part of the WALs was intact on the first read, so corruption means that the file
        // changed.
        let found = if set.is_none() { versions.take_findings() } else { Vec::new() };
        match found.into_iter().find(Finding::is_corruption) {
            Some(Finding { path, .. }) => Err(Error::Moved { path }),
            None => Ok(before),
        }
    }
}

fn is_logged(runs: &[&LoggedRun], version: &KeyVersion<'_>) -> bool {
    let run = runs.get(runs.partition_point(|run| run.last < version.seqno));
    let wal = run.and_then(|run| run.wal.as_ref());
    wal.is_some_and(|wal| wal.file.path().as_os_str() == version.place.path.as_os_str())
}

/// Whether the version is within the SSTable's key bounds in the manifest. Corruption is reported
/// only for keys within those bounds.
fn is_in_bounds(table: &TableMeta, version: &KeyVersion<'_>) -> bool {
    (&table.smallest.user[..]..=&table.largest.user[..]).contains(&version.key)
}
