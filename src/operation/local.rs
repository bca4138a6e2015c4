//! Runs operations on a store that this process has open.

use std::ops::Bound;

use super::{
    BatchEnd, BatchTransaction, Executed, OperationResult, PendingBatch, check_sizes, execute,
};
use crate::{
    Attributes, Db, Durability, Error, Key, KeyRef, Keyspace, Result, SeqNo, Transaction, Value,
};

/// Commits a batch to a store that this process has open, and returns the store's last sequence number too.
pub(crate) fn commit(
    db: &Db,
    batch: PendingBatch,
    durability: Durability,
) -> Result<(BatchEnd, SeqNo)> {
    let snapshot = db.snapshot();
    let known = batch.keyspaces().iter().map(|name| snapshot.keyspace(name));
    let (known, before) = (known.collect::<Result<Vec<_>>>()?, snapshot.seqno());
    drop(snapshot);
    let (last_line, clock) = (batch.last_line(), (db.now_ms(), db.ahead_ms()));
    let committed = db.transact_with(durability, move |tx| {
        let start = tx.mark();
        // Let the transaction read from disk while it blocks other writers. That is harmless here,
        // because no other thread writes.
        let end = tx.without_giving_way(|tx| execute_all(tx, &batch, known.clone(), clock))?;
        if !matches!(end, BatchEnd::Written(_)) {
            tx.undo_to(start);
        }
        Ok((end, tx.last_seqno()))
    });
    match committed {
        Err(Error::InvalidArgument(why)) => Ok((BatchEnd::Refused(last_line, why), before)),
        committed => committed,
    }
}

/// Executes the operations until one fails. `keyspaces[i]` is the keyspace of the batch's i-th
/// keyspace name.
fn execute_all(
    tx: &mut Transaction,
    batch: &PendingBatch,
    mut keyspaces: Vec<Keyspace>,
    (now_ms, ahead_ms): (u64, u64),
) -> Result<BatchEnd> {
    let mut results = Vec::new();
    for operation in batch.operations() {
        let (line, index) = (operation.line, operation.keyspace);
        let (name, keyspace) = (&batch.keyspaces()[index], &mut keyspaces[index]);
        let mut tx = LocalTransaction { tx, name, keyspace, now_ms, ahead_ms };
        let (key, sum) = match execute(&mut tx, operation.words[0], &operation.words[1..]) {
            Ok(Executed::Done) => continue,
            Ok(Executed::Unmet) => return Ok(BatchEnd::Unmet(line)),
            Ok(Executed::Key(key)) => (Some(key), None),
            Ok(Executed::Sum(sum)) => (None, Some(sum)),
            Err(Error::InvalidArgument(why)) => return Ok(BatchEnd::Refused(line, why)),
            Err(other) => return Err(other),
        };
        results.push(OperationResult { line, key, sum });
    }
    Ok(BatchEnd::Written(results))
}

/// A transaction in this process, restricted to one keyspace.
struct LocalTransaction<'a> {
    tx: &'a mut Transaction,
    name: &'a str,
    /// The keyspace called `name`. It is [`Keyspace::NONEXISTENT`] until the first write creates
    /// it.
    keyspace: &'a mut Keyspace,
    now_ms: u64,
    ahead_ms: u64,
}

impl LocalTransaction<'_> {
    /// Returns the key to write, creating its keyspace if necessary. The keyspace prefix counts
    /// towards the key size limit.
    fn key_to_write<'k>(&mut self, key: &'k [u8]) -> Result<KeyRef<'k>> {
        if *self.keyspace == Keyspace::NONEXISTENT {
            *self.keyspace = self.tx.keyspace(self.name)?;
        }
        let key = self.keyspace.key_ref(key);
        check_sizes(&key.stored(), &[]).map_err(Error::InvalidArgument)?;
        Ok(key)
    }
}

impl BatchTransaction for LocalTransaction<'_> {
    type Error = Error;

    fn get(&mut self, key: &[u8]) -> Result<Option<Value>> {
        self.tx.get(self.keyspace.key_ref(key))
    }

    fn put(&mut self, key: &[u8], value: &[u8], attributes: Attributes) -> Result<()> {
        let key = self.key_to_write(key)?;
        self.tx.put_with(key, value, attributes);
        Ok(())
    }

    fn delete(&mut self, key: &[u8]) -> Result<()> {
        if *self.keyspace != Keyspace::NONEXISTENT {
            let key = self.key_to_write(key)?;
            self.tx.delete(key);
        }
        Ok(())
    }

    fn delete_range(&mut self, from: &[u8], to: Option<&[u8]>) -> Result<()> {
        let keyspace = *self.keyspace;
        if keyspace != Keyspace::NONEXISTENT {
            let to = to.map_or(Bound::Unbounded, |to| Bound::Excluded(keyspace.key(to)));
            self.tx.delete_range((Bound::Included(keyspace.key(from)), to));
        }
        Ok(())
    }

    fn append(&mut self, prefix: &[u8], value: &[u8], attributes: Attributes) -> Result<Vec<u8>> {
        let prefix = self.key_to_write(prefix)?;
        self.tx.append(prefix, value, attributes)
    }

    fn raise_append_counter(&mut self, prefix: &[u8], last: u64) -> Result<()> {
        let prefix = self.key_to_write(prefix)?;
        self.tx.raise_append_counter(prefix, last)
    }

    fn now_ms(&self) -> u64 {
        self.now_ms
    }

    fn ahead_ms(&self) -> u64 {
        self.ahead_ms
    }
}
