//! Opens a store for a single point read or short listing, without building its whole memtable.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::Path;

use super::Db;
use crate::Value;
use crate::engine::open::load::{Cutoffs, Listing, ReadPlan};
use crate::engine::open::read_only::open_read_only;
use crate::engine::options::Options;
use crate::engine::read::cursor::Cursor;
use crate::engine::read::snapshot::Snapshot;
use crate::error::{Error, Result};
use crate::format::keyspace::Keyspace;
use crate::runtime::probe::Probe;

/// A store that is open for the reads of one plan.
///
/// Its memtable may lack the recent writes to all other keys, so it never hands out its `Db`.
pub(crate) struct PlannedRead<'a> {
    #[cfg_attr(not(feature = "cli"), allow(dead_code, reason = "it keeps the store open"))]
    db: Db,
    snapshot: Snapshot,
    /// The name of the keyspace that the plan's listing reads.
    keyspace_name: &'a str,
    plan: ReadPlan<'a>,
}

impl Options {
    /// Opens the store read-only, and replays only the part of the WAL that `plan` needs.
    pub(crate) fn open_for<'a>(
        &self,
        dir: &Path,
        keyspace_name: &'a str,
        plan: ReadPlan<'a>,
    ) -> Result<PlannedRead<'a>> {
        // A keyspace that is given by its number exists if it has any key, which no plan covers.
        if !keyspace_name.starts_with('#') {
            let (reader, cutoffs) = open_read_only(dir, self, Some(&plan))?;
            let read = PlannedRead::new(Db::new(None, reader), keyspace_name, plan);

            // After an error, the listing must still get as far as it would without a plan.
            if cutoffs.is_empty() || read.listing_ends_in_time(&cutoffs).unwrap_or(false) {
                return Ok(read);
            }
            Probe::RepeatedReplay.hit();
        }

        let (reader, _) = open_read_only(dir, self, None)?;
        Ok(PlannedRead::new(Db::new(None, reader), keyspace_name, plan))
    }
}

impl<'a> PlannedRead<'a> {
    /// Runs a plan on a store that is already open.
    pub(crate) fn new(db: Db, keyspace_name: &'a str, plan: ReadPlan<'a>) -> PlannedRead<'a> {
        let snapshot = db.snapshot();
        PlannedRead { db, snapshot, keyspace_name, plan }
    }

    /// The keyspace of the plan's listing, or [`Keyspace::NONEXISTENT`].
    pub(crate) fn keyspace(&self) -> Result<Keyspace> {
        self.snapshot.keyspace(self.keyspace_name)
    }

    /// The names of all keyspaces. They are among the store's own records, which every plan covers.
    pub(crate) fn keyspace_names(&self) -> Result<BTreeMap<Keyspace, String>> {
        self.snapshot.keyspace_names()
    }

    /// Reads one of the plan's keys. The plan covers its keys in every keyspace.
    pub(crate) fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Value>> {
        self.check_planned(key)?;
        self.snapshot.get(keyspace.key(key))
    }

    /// Calls `visit` on each pair of the plan's listing, until it returns false.
    pub(crate) fn list<E: From<Error>>(
        &self,
        visit: impl FnMut(&Cursor) -> Result<bool, E>,
    ) -> Result<(), E> {
        match self.plan.listing {
            Some(listing) => self.snapshot.list(self.keyspace()?, listing, visit),
            None => Ok(()),
        }
    }

    fn check_planned(&self, key: &[u8]) -> Result<()> {
        if self.plan.keys.binary_search(&key).is_err() {
            return Err(Error::InvalidArgument("the store was not opened for this key".to_owned()));
        }
        Ok(())
    }

    /// Whether the listing has all its pairs before it reaches the keys that the replay has left
    /// out.
    fn listing_ends_in_time(&self, cutoffs: &Cutoffs) -> Result<bool> {
        let Some(listing) = self.plan.listing else { return Ok(true) };
        let keyspace = self.keyspace()?;
        let Some(cutoff) = cutoffs.get(&keyspace) else { return Ok(true) };

        let mut count = 0;
        self.snapshot.list(keyspace, listing, |cursor| {
            let is_replayed = listing.precedes(cursor.key(), cutoff);
            if is_replayed {
                count += 1;
            }
            Ok::<_, Error>(is_replayed)
        })?;
        Ok(count == listing.count)
    }
}

#[cfg(feature = "cli")]
impl PlannedRead<'_> {
    /// Reads several of the plan's keys.
    pub(crate) fn multi_get(
        &self,
        keyspace: Keyspace,
        keys: &[&[u8]],
    ) -> Result<Vec<Option<Value>>> {
        for key in keys {
            self.check_planned(key)?;
        }
        self.db.multi_get(keys.iter().map(|key| keyspace.key(key)))
    }

    /// As [`Db::now_ms`].
    pub(crate) fn now_ms(&self) -> u64 {
        self.db.now_ms()
    }

    /// As [`Db::ahead_ms`].
    pub(crate) fn ahead_ms(&self) -> u64 {
        self.db.ahead_ms()
    }

    /// As [`Db::recovery`].
    pub(crate) fn recovery(&self) -> &crate::Recovery {
        self.db.recovery()
    }
}

impl Snapshot {
    /// Calls `visit` on each pair of a listing, until it returns false.
    pub(crate) fn list<E: From<Error>>(
        &self,
        keyspace: Keyspace,
        listing: Listing<'_>,
        mut visit: impl FnMut(&Cursor) -> Result<bool, E>,
    ) -> Result<(), E> {
        let Listing { from, to, count, is_reverse } = listing;
        let to = to.map_or(Bound::Unbounded, |to| Bound::Excluded(keyspace.key(to)));
        let mut cursor = self.cursor_within((Bound::Included(keyspace.key(from)), to));

        for index in 0..count {
            match (is_reverse, index) {
                (false, 0) => cursor.first()?,
                (false, _) => cursor.next()?,
                (true, 0) => cursor.last()?,
                (true, _) => cursor.prev()?,
            }
            if !cursor.valid() || !visit(&cursor)? {
                break;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::vfs::sim::SimVfs;
    use crate::{Durability, WriteBatch};

    fn key(number: u32) -> Vec<u8> {
        format!("order/{number:04}").into_bytes()
    }

    /// Returns the keys of a planned listing, and the number of entries in its memtable.
    fn list(options: &Options, name: &str, listing: Listing<'_>) -> Result<(Vec<Vec<u8>>, u64)> {
        let plan = ReadPlan { keys: &[], listing: Some(listing) };
        let read = options.open_for(Path::new("db"), name, plan)?;
        let mut keys = Vec::new();
        read.list(|pair| {
            keys.push(pair.key().to_vec());
            Ok::<_, Error>(true)
        })?;
        Ok((keys, read.db.reader.superversion.load().memtable.entries()))
    }

    #[test]
    fn a_short_read_builds_a_small_memtable() -> Result<()> {
        let options = Options::new().vfs(Arc::new(SimVfs::new()));
        let db = options.clone().open("db")?;
        let mut batch = WriteBatch::new();
        let few = db.keyspace("few")?;
        for number in 0..3000 {
            batch.put(key(number), "v").put("counter", number.to_string());
        }
        batch.put(few.key(key(2000)), "v");
        for number in 1000..1100 {
            batch.delete(key(number));
        }
        db.write(batch, Durability::Buffered)?;

        let plan = ReadPlan { keys: &[b"counter"], listing: None };
        let read = options.open_for(Path::new("db"), "default", plan)?;
        assert_eq!(read.get(Keyspace::DEFAULT, b"counter")?.as_deref(), Some(&b"2999"[..]));
        assert!(read.db.reader.superversion.load().memtable.entries() < 5);

        // The replay has left this key out, so reading it must fail instead of finding nothing.
        assert!(read.get(Keyspace::DEFAULT, &key(0)).is_err());

        let first = Listing { from: b"order/", to: None, count: 2, is_reverse: false };
        for (name, listing, numbers, is_small) in [
            ("default", first, vec![0, 1], true),
            ("default", Listing { is_reverse: true, ..first }, vec![2999, 2998], true),
            ("few", first, vec![2000], true),
            ("default", Listing { from: b"order/1000", ..first }, vec![1100, 1101], false),
            (
                "default",
                Listing { from: b"order/2998", count: usize::MAX, ..first },
                vec![2998, 2999],
                true,
            ),
            (
                "default",
                Listing { count: usize::MAX, ..first },
                (0..1000).chain(1100..3000).collect(),
                false,
            ),
        ] {
            let (keys, entries) = list(&options, name, listing)?;
            assert_eq!(keys, numbers.into_iter().map(key).collect::<Vec<_>>(), "{listing:?}");
            assert_eq!(entries < 10, is_small, "{listing:?}: {entries} entries");
        }
        Ok(())
    }
}
