//! Reads the WALs of a foreign store once, and sorts their versions by key.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::sorter::{SortedCursor, SortedVersions, VersionSorter};
use super::{
    RUN_SIZE, ScanContext, VersionAge, VersionMeta, needed_value, overlaps,
    unapplied_deletions_finding,
};
use crate::KeyInterval;
use crate::error::Result;
use crate::foreign::format::dialect::ForeignKind;
use crate::foreign::store::{ForeignNotes, ForeignStore};
use crate::inspect::versions::{DeadReason, VersionQuery};
use crate::types::SeqNo;

/// The content of a store's WALs.
#[derive(Debug)]
pub(in crate::foreign::store) struct SortedWals {
    versions: Arc<SortedVersions>,
    deletions: Vec<LoggedDeletion>,
    notes: ForeignNotes,
}

/// A range deletion in a WAL.
#[derive(Debug)]
struct LoggedDeletion {
    range: KeyInterval,
    seqno: SeqNo,
    /// Whether the deletion covers exactly `range`. Otherwise that is the whole column family.
    is_exact: bool,
    /// The index of the WAL.
    wal: usize,
}

impl ForeignStore {
    /// Reads the live WALs now, so that several queries need not read them again. Those queries must
    /// ask only for the stored keys that `is_wanted` accepts.
    pub(crate) fn read_wals_once(&mut self, is_wanted: impl Fn(&[u8]) -> bool) -> Result<()> {
        let query = VersionQuery { values: true, ..VersionQuery::default() };
        self.sorted_wals = Some(Arc::new(SortedWals::read(self, &query, &is_wanted)?));
        Ok(())
    }
}

impl ScanContext {
    /// Registers the findings and the range deletions of the WALs, and returns their versions. It must
    /// be called before any SSTable is read.
    pub(super) fn open_wals(&mut self) -> Result<SortedCursor> {
        let ScanContext { store, query, deletions, notes } = self;
        let wals = match store.sorted_wals.as_deref() {
            Some(wals) if !query.dead_files => wals,
            _ => &SortedWals::read(store, query, &|key| query.range.contains(key))?,
        };
        notes.findings.extend_from_slice(&wals.notes.findings);
        notes.overhead.clone_from(&wals.notes.overhead);

        let mut unapplied_counts = BTreeMap::new();
        for deletion in wals.deletions.iter().filter(|it| overlaps(&it.range, &query.range)) {
            if deletion.is_exact {
                deletions.add(deletion.range.clone(), deletion.seqno);
            } else {
                *unapplied_counts.entry(deletion.wal).or_default() += 1;
            }
        }
        for (wal, count) in unapplied_counts {
            notes.findings.push(unapplied_deletions_finding(store.wals[wal].file.path(), count));
        }
        SortedCursor::new(Arc::clone(&wals.versions), query.range.clone())
    }
}

impl SortedWals {
    fn read(
        store: &ForeignStore,
        query: &VersionQuery,
        is_wanted: &dyn Fn(&[u8]) -> bool,
    ) -> Result<SortedWals> {
        // The engine stops replaying a WAL at the first corruption. The `find` tool, which sets
        // `dead_files`, does the same, so it ignores range deletions that follow corruption.
        let still_deletes = |dead: DeadReason| {
            dead == DeadReason::NoManifest || (dead.is_read_if_foreign() && !query.dead_files)
        };

        let mut sorter = VersionSorter::new(RUN_SIZE);
        let mut deletions = Vec::new();
        let mut notes = ForeignNotes::default();
        let mut sorting = Ok(());
        store.replay(query.dead_files, &mut notes, &mut |op, at, dead| {
            let mut buffers = Default::default();
            let op = store.with_current_timestamps(op, at.wal, &mut buffers);
            let shape = store.key_format(op.family);
            let seqno = op.trailer.seqno();
            if op.kind == ForeignKind::RangeDeletion {
                let deleted = shape.deleted_range(op.key, op.value);
                let is_exact = deleted.is_some();
                let range = deleted.unwrap_or_else(|| shape.all());
                if dead.is_none_or(still_deletes) && overlaps(&range, &query.range) {
                    deletions.push(LoggedDeletion { range, seqno, is_exact, wal: at.wal });
                }
                return;
            }

            let (key, time) = shape.split(op.key);
            let Some(key) = store.map_key(shape.keyspace.key(key).into_stored()) else {
                return;
            };
            if sorting.is_err() || !is_wanted(&key) {
                return;
            }

            let file = store.tables.len() + at.wal;
            let age = VersionAge { time, seqno, file, offset: at.offset, position: at.position };
            let meta = VersionMeta {
                kind: op.kind,
                size: at.size,
                block: 0,
                value_size: op.value.len() as u64,
                bytes: at.bytes,
                dead,
            };
            sorting = sorter.add((key, Reverse(age)), meta, needed_value(query, op.kind, op.value));
        })?;
        sorting?;
        Ok(SortedWals { versions: Arc::new(sorter.finish()), deletions, notes })
    }
}
