//! Lets a kill test run on a copy of the user's store, instead of on a new store.
//!
//! In such a copy, the workload keeps its keys in a keyspace of its own, so that the check after each
//! kill need not read the user's data. That data is compared once, at the end.

use std::path::Path;

use super::test_dir::tiny_options;
use crate::format::batch::TIME_KEY;
use crate::lab::model::oracle::{Pairs, Violation, content_of, expect_ok, owned};
use crate::lab::model::rng::SeededRng;
use crate::{Compression, Db, Iter, Keyspace, Options, Result, Snapshot, StoredKey, Value};

/// The keyspace of the workload in a copy. A store assigns its numbers from the other end.
const WORKLOAD: Keyspace = Keyspace(Keyspace::NONEXISTENT.0 - 1);

/// Where the store of a kill test comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreOrigin {
    New,
    Copied,
}

impl StoreOrigin {
    /// A copy keeps its saved settings.
    pub(super) fn options(self) -> Options {
        match self {
            StoreOrigin::New => tiny_options(),
            StoreOrigin::Copied => Options::new(),
        }
    }

    /// Like [`StoreOrigin::options`]. Some of a new store's workers get other settings than the one before.
    pub(super) fn varied_options(self, seed: u64, epoch: u64) -> Options {
        let options = self.options();
        if self == StoreOrigin::Copied {
            return options;
        }
        match SeededRng::new(seed, epoch).below(10) {
            0 => options.auto_compact(false),
            1 => options.block_size(1).compression(Compression::None),
            2 => options.block_size(32 << 10),
            _ => options,
        }
    }

    /// Returns the key under which the store holds a key of the workload.
    pub(super) fn key(self, key: Vec<u8>) -> StoredKey {
        match self {
            StoreOrigin::New => StoredKey::from_stored(key),
            StoreOrigin::Copied => WORKLOAD.key(key),
        }
    }

    /// Reads the workload's pairs.
    pub(super) fn pairs(self, snapshot: &Snapshot) -> Result<Pairs> {
        match self {
            StoreOrigin::New => snapshot.everything().map(owned).collect(),
            StoreOrigin::Copied => snapshot.prefix(WORKLOAD).map(owned).collect(),
        }
    }

    /// Like [`StoreOrigin::pairs`]. In a new store, this also compares all ways of reading them.
    pub(super) fn content(self, snapshot: &Snapshot) -> Result<Pairs, Violation> {
        match self {
            StoreOrigin::New => content_of(snapshot),
            StoreOrigin::Copied => expect_ok("a scan", self.pairs(snapshot)),
        }
    }
}

/// Prepares a copy for the workload, which needs an empty keyspace.
pub(super) fn prepare(copy: &Path) -> Result<()> {
    let db = Db::open(copy)?;
    for key in StoreOrigin::Copied.pairs(&db.snapshot())?.into_keys() {
        db.delete(WORKLOAD.key(key))?;
    }
    db.close()
}

/// Checks that the tested store has exactly the earlier keys, except those that have expired.
/// Returns how many of them are the user's.
pub(super) fn compare(original: &Path, tested: &Path) -> Result<u64, Violation> {
    let original = expect_ok("opening the first copy", Db::open_read_only(original))?;
    let tested = expect_ok("opening the store", Db::open_read_only(tested))?;
    let mut expected_pairs = original.everything();
    let mut found_pairs = tested.everything();
    let now_ms = original.now_ms().max(tested.now_ms());

    let mut count = 0;
    loop {
        let expected = next_earlier_pair(&mut expected_pairs, now_ms)?;
        let found = next_earlier_pair(&mut found_pairs, now_ms)?;
        let [expected, found] = [&expected, &found]
            .map(|pair| pair.as_ref().map(|(key, value)| (key, &value[..], value.attributes())));
        let Some(key) = expected.iter().chain(&found).map(|(key, ..)| key).min() else {
            return Ok(count);
        };
        if expected != found {
            let found = format!("a difference at the key \"{}\"", key.escape_ascii());
            return Err(Violation::new("every earlier key unchanged", found));
        }
        count += u64::from(Keyspace::split(key).0 != Keyspace::SYSTEM);
    }
}

fn next_earlier_pair(pairs: &mut Iter, now_ms: u64) -> Result<Option<(Vec<u8>, Value)>, Violation> {
    for pair in pairs {
        let (key, value) = expect_ok("a scan", pair)?;
        let may_change = Keyspace::split(&key).0 == WORKLOAD || key == TIME_KEY;
        if !may_change && !value.attributes().is_expired(now_ms) {
            return Ok(Some((key, value)));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_lost_or_added_key_is_a_violation() -> Result<()> {
        let dir = tempfile::tempdir().unwrap();
        let [original, tested] = ["original", "tested"].map(|name| dir.path().join(name));
        let db = Db::open(&tested)?;
        db.put("tide", "low")?;
        db.checkpoint(&original)?;
        db.put(WORKLOAD.key("a"), "1")?;
        assert_eq!(compare(&original, &tested), Ok(1));

        db.put("tide", "high")?;
        assert!(compare(&original, &tested).is_err());
        db.delete("tide")?;
        assert!(compare(&original, &tested).is_err());
        db.put("tide", "low")?;
        db.put("wind", "west")?;
        assert!(compare(&original, &tested).is_err());
        Ok(())
    }
}
