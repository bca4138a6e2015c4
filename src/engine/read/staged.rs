//! Gets several keys in stages, so that their waits for main memory overlap.
//!
//! The stages handle the common cases: the key is in a memtable, or in a cached block of the first
//! SSTable whose Bloom filter lets it pass, or no Bloom filter lets it pass. They leave every other
//! key to an ordinary get, which also reports any error.

use std::sync::Arc;

use super::clock::ReadPoint;
use super::get::{PinnedValue, ValueLocation, check_key, find_in_memtables, unless_deleted};
use super::reader::StoreReader;
use super::value::Value;
use crate::engine::tree::superversion::SuperVersion;
use crate::engine::tree::table_cache::{TableFile, TableGuard};
use crate::format::bloom_filter;
use crate::format::key::Trailer;
use crate::runtime::probe::Probe;
use crate::table::{self, NoObserver, StagedLookup, Table, TableCounter};
use crate::types::SeqNo;

/// The number of keys that pass through the stages together. It is small enough for their data to
/// stay in the L1 cache.
pub(crate) const STAGED_KEYS: usize = 16;

/// For each key, the result of a get, or `None` if the key needs an ordinary get.
pub(crate) type StagedValues = [Option<Option<Value>>; STAGED_KEYS];

/// The newest visible version of a key, if it has any.
type NewestVersion = Option<(Trailer, ValueLocation)>;

/// An SSTable whose key range covers one of the keys.
struct Candidate {
    /// The index of the key.
    number: usize,
    /// The hash of the key, for Bloom filters.
    hash: u64,
    /// The index of the SSTable in [`OpenTables`].
    table: usize,
}

/// The SSTables that the keys need, each with its reader if it is open. Many keys share an SSTable,
/// and taking a reference to it for each of them would cost more than this short list.
#[derive(Default)]
struct OpenTables<'v>(Vec<(&'v Arc<TableFile>, Option<Arc<Table>>)>);

impl<'v> OpenTables<'v> {
    /// Returns the index of an SSTable, and adds the SSTable if necessary.
    fn index_of(&mut self, file: &'v Arc<TableFile>) -> usize {
        self.0.iter().position(|(known, _)| Arc::ptr_eq(known, file)).unwrap_or_else(|| {
            self.0.push((file, TableGuard::into_inner(file.table_if_open())));
            self.0.len() - 1
        })
    }

    fn get(&self, index: usize) -> Option<&Table> {
        self.0[index].1.as_deref()
    }
}

impl StoreReader {
    /// Gets at most [`STAGED_KEYS`] stored keys at a pinned read point, without reading any file.
    pub(crate) fn get_staged(
        &self,
        superversion: &SuperVersion,
        keys: &[&[u8]],
        at: ReadPoint,
    ) -> StagedValues {
        let mut values = StagedValues::default();
        let is_invalid = keys.iter().any(|key| check_key(key).is_err());
        if is_invalid || self.has_plain_keys || self.is_in_forked_child() {
            return values;
        }
        find_all(superversion, keys, at.seqno, |number, version| {
            let found = version.map_or(Ok(None), |version| {
                unless_deleted(superversion, keys[number], at.seqno, version)
            });
            let found = found.and_then(|found| self.unless_expired(found, at.now_ms));
            values[number] = found.ok().map(|found| found.map(PinnedValue::into_value));
        });
        values
    }
}

/// Calls `answer` with the index and the newest visible version of each key that the stages can
/// answer.
fn find_all(
    superversion: &SuperVersion,
    keys: &[&[u8]],
    seqno: SeqNo,
    mut answer: impl FnMut(usize, NewestVersion),
) {
    superversion.memtables().for_each(|memtable| memtable.prefetch(keys));
    let (mut tables, mut candidates) = (OpenTables::default(), Vec::new());
    for (number, key) in keys.iter().enumerate() {
        if let Some(version) = find_in_memtables(superversion, key, seqno, &mut NoObserver) {
            answer(number, Some(version));
            continue;
        }
        let (hash, count_before) = (bloom_filter::hash(key), candidates.len());
        for file in superversion.version.candidates(key).filter(|it| it.meta.min_seqno <= seqno) {
            let table = tables.index_of(file);
            tables.get(table).inspect(|table| table.prefetch_filter(hash));
            candidates.reserve(keys.len() - number);
            candidates.push(Candidate { number, hash, table });
        }
        if candidates.len() == count_before {
            answer(number, None);
        }
    }
    let mut lookups = Vec::with_capacity(keys.len());
    for of_key in candidates.chunk_by(|one, other| one.number == other.number) {
        for (filter_negatives, &Candidate { number, hash, table }) in (0..).zip(of_key) {
            // If this SSTable's filter is not in memory, an older SSTable must not answer instead.
            let Some(table) = tables.get(table) else { break };
            let Some(passes) = table.passes_loaded_filter(hash) else { break };
            if passes {
                lookups.push(StagedLookup { number, user: keys[number], table, filter_negatives });
                break;
            }
            if filter_negatives + 1 == of_key.len() as u64 {
                table.stats().add(TableCounter::FilterNegative, filter_negatives + 1);
                answer(number, None);
            }
        }
    }
    table::get_cached(&lookups, seqno, |number, trailer, entry| {
        Probe::StagedGet.hit();
        answer(number, Some((trailer, ValueLocation::Block(entry))));
    });
}

#[cfg(test)]
mod tests {
    use crate::{Db, Options, Result, Strategy};

    /// Opens a store that never merges its SSTables.
    fn open(dir: &tempfile::TempDir) -> Result<Db> {
        Options::new().strategy(Strategy::Fifo { size_max: 1 << 30 }).open(dir.path())
    }

    fn flush_pairs(db: &Db, keys: &[&str], value: &str) -> Result<()> {
        keys.iter().try_for_each(|key| db.put(key, value).map(drop))?;
        db.flush().map(drop)
    }

    #[test]
    fn a_cached_old_value_does_not_hide_a_newer_sstable_that_is_closed() -> Result<()> {
        let dir = tempfile::tempdir().unwrap();
        let (db, keys) = (open(&dir)?, ["a", "b"]);
        flush_pairs(&db, &keys, "old")?;
        assert_eq!(db.get("a")?.as_deref(), Some(&b"old"[..]));
        flush_pairs(&db, &keys, "new")?;
        let superversion = db.reader.superversion.load_full();
        let newest = &superversion.version.levels[0][0];
        assert!(!newest.is_open());
        for value in db.multi_get(keys)? {
            assert_eq!(value.as_deref(), Some(&b"new"[..]));
        }
        Ok(())
    }

    /// The keys are found in the newer SSTable, in the older one, and nowhere.
    #[test]
    fn multi_get_counts_the_same_reads_as_single_gets() -> Result<()> {
        let dir = tempfile::tempdir().unwrap();
        let (db, keys) = (open(&dir)?, ["a", "b", "c", "d", "e"]);
        flush_pairs(&db, &["a", "b", "d"], "old")?;
        flush_pairs(&db, &["a", "e"], "new")?;
        let get_each = || keys.iter().try_for_each(|key| db.get(key).map(drop));
        let counts = || {
            let reads = db.stats().reads;
            [reads.filter_checked, reads.filter_negative, reads.cache_hits, reads.cache_misses]
        };
        let since = |before: [u64; 4]| -> Vec<u64> {
            counts().iter().zip(before).map(|(now, before)| now - before).collect()
        };
        get_each()?;
        let before = counts();
        get_each()?;
        let (by_gets, before) = (since(before), counts());
        db.multi_get(keys)?;
        assert_eq!(since(before), by_gets);
        Ok(())
    }
}
