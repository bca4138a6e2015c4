//! Runs operations on a store that this process has open.

use std::ops::Bound;

use super::{
    BatchEnd, BatchTransaction, Executed, Keys, OperationResult, PendingBatch, check_sizes, execute,
};
use crate::{
    Attributes, Db, Durability, Error, Key, KeyRef, Keyspace, Result, SeqNo, StoredKey,
    Transaction, Value,
};

/// A smaller allocation than this, in bytes, is assumed to succeed.
const LARGE_ALLOCATION_SIZE: usize = 32 << 20;

/// Commits a batch. Also returns the store's last sequence number.
pub(crate) fn commit(
    db: &Db,
    batch: PendingBatch,
    durability: Durability,
) -> Result<(BatchEnd, SeqNo)> {
    let snapshot = db.snapshot();
    let known = batch.keyspaces().iter().map(|name| snapshot.keyspace(name));
    let known = known.collect::<Result<Vec<_>>>()?;
    let before = snapshot.seqno();
    drop(snapshot);

    let last_line = batch.last_line();
    if !fits_into_memory(&batch) {
        let why = "the batch does not fit into memory".to_owned();
        return Ok((BatchEnd::Refused(last_line, why), before));
    }

    let committed = db.transaction_with(durability, |tx| {
        let start = tx.mark();
        let end = execute_all(db, tx, batch, known)?;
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

/// Whether the process can allocate the copies that the engine makes of a batch. The engine would
/// abort if one of its own allocations failed.
fn fits_into_memory(batch: &PendingBatch) -> bool {
    /// The engine's batch grows by doubling, and the WAL frame and the memtable hold a copy each.
    const COPIES: usize = 3;

    can_allocate(COPIES * batch.size_bytes())
}

/// Whether the process could allocate this many bytes now.
pub(crate) fn can_allocate(size: usize) -> bool {
    let mut trial = Vec::<u8>::new();
    let fits = size < LARGE_ALLOCATION_SIZE || trial.try_reserve_exact(size).is_ok();
    // The compiler would remove an allocation that is never used.
    std::hint::black_box(trial);
    fits
}

/// Executes the operations until one fails. `keyspaces[i]` is the keyspace of the batch's i-th
/// keyspace name.
fn execute_all(
    db: &Db,
    tx: &mut Transaction,
    batch: PendingBatch,
    mut keyspaces: Vec<Keyspace>,
) -> Result<BatchEnd> {
    let now_ms = db.now_ms();
    let ahead_ms = db.ahead_ms();
    let mut results = Vec::new();
    for operation in batch.operations() {
        let line = operation.line;
        let name = &batch.keyspaces()[operation.keyspace];
        let keyspace = &mut keyspaces[operation.keyspace];
        let mut tx = LocalTransaction { tx, name, keyspace, now_ms, ahead_ms };
        let empty = OperationResult { line, ..OperationResult::default() };
        results.push(match execute(&mut tx, operation.words[0], &operation.words[1..]) {
            Ok(Executed::Done) => continue,
            Ok(Executed::Unmet) => return Ok(BatchEnd::Unmet(line)),
            Ok(Executed::Key(key)) => OperationResult { key: Some(key), ..empty },
            Ok(Executed::Number(number)) => OperationResult { number: Some(number), ..empty },
            Ok(Executed::Written(written)) => OperationResult { written: Some(written), ..empty },
            Err(Error::InvalidArgument(why)) => return Ok(BatchEnd::Refused(line, why)),
            Err(other) => return Err(other),
        });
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

    /// Returns the bounds of a range, or `None` if the keyspace does not exist.
    fn bounds(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
    ) -> Option<(Bound<StoredKey>, Bound<StoredKey>)> {
        let keyspace = *self.keyspace;
        if keyspace == Keyspace::NONEXISTENT {
            return None;
        }
        let to = to.map_or(Bound::Unbounded, |to| Bound::Excluded(keyspace.key(to)));
        Some((Bound::Included(keyspace.key(from)), to))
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
        if let Some(bounds) = self.bounds(from, to) {
            self.tx.delete_range(bounds);
        }
        Ok(())
    }

    fn keys(&mut self, from: &[u8], to: Option<&[u8]>) -> Result<Keys> {
        let pairs = self.bounds(from, to).map(|bounds| self.tx.range(bounds));
        Ok(Box::new(pairs.into_iter().flatten().map(|pair| Ok(pair?.0))))
    }

    fn check_room(&self) -> Result<()> {
        self.tx.batch.check().map_err(Error::InvalidArgument)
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
