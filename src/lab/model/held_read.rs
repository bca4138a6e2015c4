//! Snapshots and iterators that a history keeps open. Whatever happens meanwhile, including other
//! readers' reads, each must keep returning what it returned at first.

use std::cell::RefCell;

use super::oracle::{Oracle, Pairs, Violation, ensure, expect_ok, first_difference, owned};
use crate::format::keyspace::KeyBounds;
use crate::{Db, Error, Iter, Keyspace, Snapshot, StoredKey};

/// An open iterator, and the snapshot that it belongs to, if there is one.
pub(super) struct HeldRead {
    pub(super) snapshot: Option<Snapshot>,
    /// The iterator, which has already returned its first and last pair.
    pairs: RefCell<Iter>,
    /// The number of batches that the snapshot must see.
    pub(super) batches: usize,
    /// All pairs of the read.
    pub(super) content: Pairs,
    /// The store's compaction count when this read began.
    pub(super) merges: u64,
}

impl HeldRead {
    /// Holds a snapshot that sees the first `batches` batches.
    pub(super) fn of_snapshot(
        db: &Db,
        oracle: &Oracle,
        snapshot: Snapshot,
        batches: usize,
    ) -> Result<HeldRead, Violation> {
        let read = HeldRead::new(db, snapshot.everything(), oracle.readable(&snapshot, batches)?)?;
        Ok(HeldRead { snapshot: Some(snapshot), batches, ..read })
    }

    /// Holds an iterator over the latest state. One in three comes from a transaction that has
    /// deleted half of the keys, and is then abandoned.
    pub(super) fn of_iterator(db: &Db, oracle: &Oracle) -> Result<HeldRead, Violation> {
        let mut content = oracle.readable(&db.snapshot(), oracle.acknowledged())?;
        if !oracle.hash().is_multiple_of(3) {
            return HeldRead::new(db, db.everything(), content);
        }

        let is_users = |key: &&Vec<u8>| Keyspace::split(key).0 != Keyspace::SYSTEM;
        let deleted: Vec<_> =
            content.keys().filter(is_users).take(content.len() / 2).cloned().collect();
        let mut pairs = None;
        let _ = db.transaction_with(crate::Durability::Buffered, |tx| {
            for key in &deleted {
                tx.delete(StoredKey::from_stored(&key[..]));
                content.remove(key);
            }
            pairs = Some(tx.iter_within(KeyBounds::everything()));
            Err::<(), _>(Error::InvalidArgument("abandoned".to_owned()))
        });
        let pairs =
            pairs.ok_or_else(|| Violation::new("a transaction to run", "that it did not"))?;
        HeldRead::new(db, pairs, content)
    }

    fn new(db: &Db, mut pairs: Iter, content: Pairs) -> Result<HeldRead, Violation> {
        let ends = [pairs.next(), pairs.next_back()];
        let mut due = content.iter().map(|(key, value)| (key.clone(), value.clone()));
        for (end, due) in ends.into_iter().zip([due.next(), due.next_back()]) {
            let end = expect_ok("reading an end of an iterator", end.map(owned).transpose())?;
            ensure(end == due, "the first and last pair from an iterator", "different pairs")?;
        }
        let pairs = RefCell::new(pairs);
        Ok(HeldRead { snapshot: None, pairs, batches: 0, content, merges: db.stats().compactions })
    }

    /// Reads the rest of the iterator, and then moves it back to its second pair.
    pub(super) fn check_iterator(&self) -> Result<(), Violation> {
        let mut pairs = self.pairs.borrow_mut();
        let found: Pairs =
            expect_ok("reading a held iterator", pairs.by_ref().map(owned).collect())?;

        let mut due = self.content.clone();
        let first = due.pop_first();
        due.pop_last();
        if let Some(Violation { expected, found }) = first_difference(&due, &found) {
            return Err(Violation::new(expected, format!("{found} in a held iterator")));
        }

        if due.is_empty() {
            return Ok(());
        }
        let Some((first, _)) = first else { return Ok(()) };
        expect_ok("a seek in a held iterator", pairs.seek(&first))?;
        let again = expect_ok("reading a held iterator", pairs.next().transpose())?;
        ensure(
            again.is_some_and(|(key, _)| key == first),
            "the first pair after a seek",
            "another pair",
        )
    }

    /// Checks what a scan of the snapshot has just returned. The oracle alone would accept missing
    /// pairs under FIFO compaction.
    pub(super) fn check_snapshot(&self, found: &Pairs) -> Result<(), Violation> {
        let Some(Violation { expected, found }) = first_difference(&self.content, found) else {
            return Ok(());
        };
        Err(Violation::new(expected, format!("{found} in a held snapshot")))
    }
}
