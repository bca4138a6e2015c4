//! Looks up keys in the data around some SSTables of one level. A reclaiming job uses this to drop
//! the versions that newer SSTables hide, and the tombstones that hide nothing.

use std::sync::Arc;

use crate::engine::memtable::Memtable;
use crate::engine::tree::table_cache::TableFile;
use crate::engine::tree::version::Version;
use crate::error::Result;
use crate::format::edit::AppliedDeletes;
use crate::format::key::Trailer;
use crate::table::VersionLookup;
use crate::types::{FileNumber, Level, SeqNo, ValueKind};

/// The data that reads search before and after an SSTable. Keys must be looked up in ascending
/// order.
pub(crate) struct Neighbours<'a> {
    newer: SortedRuns<'a>,
    older: SortedRuns<'a>,
    unflushed: Option<&'a UnflushedDeletes>,
}

impl<'a> Neighbours<'a> {
    /// Returns the neighbours of an SSTable. Below L0, all SSTables of a level have the same ones.
    pub(crate) fn of(
        version: &'a Version,
        level: Level,
        number: FileNumber,
        unflushed: Option<&'a UnflushedDeletes>,
    ) -> Neighbours<'a> {
        // List the sorted runs in the order in which reads search them.
        let l0 = &version.levels[0];
        let deeper = version.levels[1..].iter().map(|tables| &tables[..]);
        let runs: Vec<&[Arc<TableFile>]> = l0.chunks(1).chain(deeper).collect();
        let own_index = match level {
            Level(0) => l0.iter().take_while(|file| file.meta.number != number).count(),
            Level(level) => l0.len() + usize::from(level) - 1,
        };

        Neighbours {
            newer: SortedRuns::new(&runs[..own_index]),
            older: SortedRuns::new(&runs[own_index + 1..]),
            unflushed,
        }
    }

    /// Returns the first write that replaced the SSTable's versions of a key.
    pub(crate) fn next_newer(&mut self, user_key: &[u8]) -> Result<Option<Trailer>> {
        let in_tables = self.newer.versions(user_key)?.iter().copied().min_by_key(|it| it.seqno());
        let unflushed = || Some(Trailer::new(self.unflushed?.newest(user_key)?, ValueKind::Delete));
        Ok(in_tables.or_else(unflushed))
    }

    /// Whether an older SSTable has a version of a key.
    pub(crate) fn has_older(&mut self, user_key: &[u8]) -> Result<bool> {
        Ok(!self.older.versions(user_key)?.is_empty())
    }
}

/// Finds the versions of keys in some sorted runs. Keys must be looked up in ascending order.
pub(crate) struct SortedRuns<'a> {
    runs: Vec<RunLookup<'a>>,
    /// The key that was looked up last. `versions` is its result.
    key: Option<Vec<u8>>,
    versions: Vec<Trailer>,
}

impl<'a> SortedRuns<'a> {
    pub(crate) fn new(runs: &[&'a [Arc<TableFile>]]) -> SortedRuns<'a> {
        let runs = runs.iter().map(|tables| RunLookup { tables, lookup: None }).collect();
        SortedRuns { runs, key: None, versions: Vec::new() }
    }

    /// Returns the trailers of a key's values and point tombstones.
    pub(crate) fn versions(&mut self, user_key: &[u8]) -> Result<&[Trailer]> {
        if self.key.as_deref() != Some(user_key) {
            user_key.clone_into(self.key.get_or_insert_default());
            self.versions.clear();
            for run in &mut self.runs {
                run.find(user_key, &mut self.versions)?;
            }
        }
        Ok(&self.versions)
    }
}

struct RunLookup<'a> {
    /// The SSTables of the run that the keys have not passed yet.
    tables: &'a [Arc<TableFile>],
    /// The lookup in the first of these SSTables, once a key has needed it.
    lookup: Option<VersionLookup>,
}

impl RunLookup<'_> {
    fn find(&mut self, user_key: &[u8], versions: &mut Vec<Trailer>) -> Result<()> {
        let passed = self.tables.partition_point(|file| *file.meta.largest.user < *user_key);
        if passed > 0 {
            self.tables = &self.tables[passed..];
            self.lookup = None;
        }

        let Some(file) = self.tables.first().filter(|file| file.covers(user_key)) else {
            return Ok(());
        };
        let lookup = match &mut self.lookup {
            Some(lookup) => lookup,
            None => self.lookup.insert(VersionLookup::new(file.table()?)),
        };
        lookup.find(user_key, versions)
    }
}

/// The durable deletes in the memtables. Jobs apply them only on a full disk, where their flush may
/// need the space that they free.
pub(crate) struct UnflushedDeletes {
    /// The memtables, newest first.
    pub(crate) memtables: Vec<Arc<Memtable>>,
    /// The writes up to this sequence number are durable.
    pub(crate) upto: SeqNo,
}

impl UnflushedDeletes {
    /// Returns the hint for the edit of a job that has applied these deletes, if there are any.
    pub(crate) fn hint(&self) -> Option<AppliedDeletes> {
        (self.upto > SeqNo::ZERO).then_some(AppliedDeletes { upto: self.upto })
    }

    /// Returns the sequence number of the newest point or range tombstone that deletes a key.
    pub(crate) fn newest(&self, user_key: &[u8]) -> Option<SeqNo> {
        self.memtables.iter().find_map(|memtable| {
            let point = match memtable.get(user_key, self.upto) {
                Some((trailer, _)) if trailer.is_tombstone() => Some(trailer.seqno()),
                _ => None,
            };
            point.max(memtable.range_delete_of(user_key, self.upto))
        })
    }
}
