//! Opens a store for a single point read or short listing, without building its whole memtable.

use std::ops::Bound;
use std::path::Path;

use super::Db;
use crate::engine::open::load::{Cutoffs, Listing, ReadPlan};
use crate::engine::open::read_only::open_read_only;
use crate::engine::options::Options;
use crate::engine::read::cursor::Cursor;
use crate::engine::read::snapshot::Snapshot;
use crate::error::Result;
use crate::format::keyspace::Keyspace;
use crate::runtime::probe::Probe;

impl Options {
    /// Opens the store read-only. The snapshot is correct for the reads of `plan` in the keyspace
    /// with this name, and for the store's own records. Other reads may miss recent writes.
    pub(crate) fn open_for(
        &self,
        dir: &Path,
        keyspace: &str,
        plan: Option<&ReadPlan<'_>>,
    ) -> Result<(Db, Snapshot)> {
        // A keyspace that is given by its number exists if it has any key, which no plan covers.
        let plan = if keyspace.starts_with('#') { None } else { plan };
        let (reader, cutoffs) = open_read_only(dir, self, plan)?;
        let db = Db::new(None, reader);
        let snapshot = db.snapshot();

        // After an error, the listing must still get as far as it would without a plan.
        if !cutoffs.is_empty()
            && let Some(listing) = plan.and_then(|plan| plan.listing)
            && !ends_in_time(&snapshot, keyspace, listing, &cutoffs).unwrap_or(false)
        {
            Probe::RepeatedReplay.hit();
            return self.open_for(dir, keyspace, None);
        }
        Ok((db, snapshot))
    }
}

/// Whether a listing has all its pairs before it reaches the keys that the replay has left out.
fn ends_in_time(
    snapshot: &Snapshot,
    keyspace: &str,
    listing: Listing<'_>,
    cutoffs: &Cutoffs,
) -> Result<bool> {
    let keyspace = snapshot.keyspace(keyspace)?;
    let Some(cutoff) = cutoffs.get(&keyspace) else { return Ok(true) };
    let mut count = 0;
    snapshot.list(keyspace, listing, |cursor| {
        let is_replayed = listing.precedes(cursor.key(), cutoff);
        count += usize::from(is_replayed);
        Ok::<_, crate::Error>(is_replayed)
    })?;
    Ok(count == listing.count)
}

impl Snapshot {
    /// Calls `visit` on each pair of a listing, until it returns false.
    pub(crate) fn list<E: From<crate::Error>>(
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
        let (db, snapshot) = options.open_for(Path::new("db"), name, Some(&plan))?;
        let mut keys = Vec::new();
        snapshot.list(snapshot.keyspace(name)?, listing, |pair| {
            keys.push(pair.key().to_vec());
            Ok::<_, crate::Error>(true)
        })?;
        Ok((keys, db.reader.superversion.load().memtable.entries()))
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
        let (reader, snapshot) = options.open_for(Path::new("db"), "default", Some(&plan))?;
        assert_eq!(snapshot.get("counter")?.as_deref(), Some(&b"2999"[..]));
        assert!(reader.reader.superversion.load().memtable.entries() < 5);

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
