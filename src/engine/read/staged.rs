//! Gets several keys in stages, so that their waits for main memory overlap.
//!
//! The stages handle three common cases:
//!
//! - The key is in a memtable.
//! - The key is in a cached block of the first SSTable whose Bloom filter matches it.
//! - Every Bloom filter rejects the key.
//!
//! They leave every other key to an ordinary get, which also reports any error.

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

/// The result of the stages for one key.
#[derive(Default)]
pub(crate) enum StagedValue {
    /// The key needs an ordinary get.
    #[default]
    Unanswered,
    /// A get would return this result.
    Answered(Option<Value>),
}

pub(crate) type StagedValues = [StagedValue; STAGED_KEYS];

/// The newest visible version of a key, if it has any.
type NewestVersion = Option<(Trailer, ValueLocation)>;

/// An SSTable whose key range covers one of the keys.
struct Candidate {
    /// The index of the key.
    key_index: usize,
    /// The hash of the key, for Bloom filters.
    hash: u64,
    /// The index of the SSTable in [`NeededTables`].
    table: usize,
}

/// The SSTables that the keys need, each with its reader if it is open. Keys often share an
/// SSTable, and this short list lets them share one reference to it.
#[derive(Default)]
struct NeededTables<'v>(Vec<NeededTable<'v>>);

struct NeededTable<'v> {
    file: &'v Arc<TableFile>,
    /// `None` if the SSTable is closed.
    reader: Option<Arc<Table>>,
}

impl<'v> NeededTables<'v> {
    /// Returns the index of an SSTable, and adds the SSTable if necessary.
    fn index_of(&mut self, file: &'v Arc<TableFile>) -> usize {
        if let Some(index) = self.0.iter().position(|known| Arc::ptr_eq(known.file, file)) {
            return index;
        }
        let reader = TableGuard::into_inner(file.table_if_open());
        self.0.push(NeededTable { file, reader });
        self.0.len() - 1
    }

    fn get(&self, index: usize) -> Option<&Table> {
        self.0[index].reader.as_deref()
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

        find_all(superversion, keys, at.seqno, |key_index, version| {
            let Some((trailer, location)) = version else {
                values[key_index] = StagedValue::Answered(None);
                return;
            };
            // After an error the key stays unanswered, and the ordinary get reports the error.
            if let Ok(found) =
                unless_deleted(superversion, keys[key_index], at.seqno, trailer, location)
                && let Ok(found) = self.unless_expired(found, at.now_ms)
            {
                values[key_index] = StagedValue::Answered(found.map(PinnedValue::into_value));
            }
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
    for memtable in superversion.memtables() {
        memtable.prefetch(keys);
    }

    // Search the memtables. For the other keys, prefetch the Bloom filters of their SSTables.
    let mut tables = NeededTables::default();
    let mut candidates = Vec::new();
    for (key_index, key) in keys.iter().enumerate() {
        if let Some(version) = find_in_memtables(superversion, key, seqno, &mut NoObserver) {
            answer(key_index, Some(version));
            continue;
        }
        let hash = bloom_filter::hash(key);
        let count_before = candidates.len();
        for file in superversion.version.candidates(key).filter(|it| it.meta.min_seqno <= seqno) {
            let table = tables.index_of(file);
            if let Some(reader) = tables.get(table) {
                reader.prefetch_filter(hash);
            }
            candidates.reserve(keys.len() - key_index);
            candidates.push(Candidate { key_index, hash, table });
        }
        if candidates.len() == count_before {
            answer(key_index, None);
        }
    }

    // For each key, find the newest SSTable whose Bloom filter lets it pass.
    let mut lookups = Vec::with_capacity(keys.len());
    for of_key in candidates.chunk_by(|one, other| one.key_index == other.key_index) {
        let mut filter_negatives = 0;
        for &Candidate { key_index, hash, table } in of_key {
            // If this SSTable's filter is not in memory, an older SSTable must not answer instead.
            let Some(table) = tables.get(table) else { break };
            let Some(passes) = table.passes_loaded_filter(hash) else { break };
            if passes {
                lookups.push(StagedLookup {
                    key_index,
                    user_key: keys[key_index],
                    table,
                    filter_negatives,
                });
                break;
            }

            filter_negatives += 1;
            if filter_negatives == of_key.len() as u64 {
                table.stats().add(TableCounter::FilterNegative, filter_negatives);
                answer(key_index, None);
            }
        }
    }

    // Search the cached blocks of those SSTables.
    table::get_cached(&lookups, seqno, |key_index, trailer, entry| {
        Probe::StagedGet.hit();
        answer(key_index, Some((trailer, ValueLocation::Block(entry))));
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
        for key in keys {
            db.put(key, value)?;
        }
        db.flush().map(drop)
    }

    #[test]
    fn a_cached_old_value_does_not_hide_a_newer_sstable_that_is_closed() -> Result<()> {
        let dir = tempfile::tempdir().unwrap();
        let db = open(&dir)?;
        let keys = ["a", "b"];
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
        let db = open(&dir)?;
        let keys = ["a", "b", "c", "d", "e"];
        flush_pairs(&db, &["a", "b", "d"], "old")?;
        flush_pairs(&db, &["a", "e"], "new")?;

        let get_each = || -> Result<()> {
            for key in &keys {
                db.get(key)?;
            }
            Ok(())
        };
        let counts = || {
            let reads = db.stats().reads;
            [reads.filter_checked, reads.filter_negative, reads.cache_hits, reads.cache_misses]
        };
        let since = |before: [u64; 4]| -> Vec<u64> {
            counts().iter().zip(before).map(|(now, before)| now - before).collect()
        };

        // The first round fills the block cache.
        get_each()?;
        let before = counts();
        get_each()?;
        let by_gets = since(before);

        let before = counts();
        db.multi_get(keys)?;
        assert_eq!(since(before), by_gets);
        Ok(())
    }
}
