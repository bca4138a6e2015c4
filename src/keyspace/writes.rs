//! The writes of a [`KeyspaceHandle`]: to the store, to a batch and to a transaction.

use std::time::Duration;

use super::handle::KeyspaceHandle;
use super::key::{HandleKey, KeyRange, UserKey};
use crate::engine::{JobReport, Transaction, Value, WriteFuture};
use crate::error::Result;
use crate::format::attributes::Attributes;
use crate::format::batch::WriteBatch;
use crate::types::{Level, SeqNo};

/// A [`WriteBatch`] or a [`Transaction`]: the targets of [`KeyspaceHandle::within`].
pub trait Writable: sealed::HasBatch {}

impl Writable for WriteBatch {}
impl Writable for Transaction {}

mod sealed {
    use super::{Transaction, WriteBatch};

    pub trait HasBatch {
        fn batch(&mut self) -> &mut WriteBatch;
    }

    impl HasBatch for WriteBatch {
        fn batch(&mut self) -> &mut WriteBatch {
            self
        }
    }

    impl HasBatch for Transaction {
        fn batch(&mut self) -> &mut WriteBatch {
            self.batch_for_write()
        }
    }
}

/// # Writing
///
/// These writes go directly to the store. Each is durable when it returns, unless its name says
/// otherwise. They fail as [`Db::write`](crate::Db::write) does.
impl KeyspaceHandle {
    /// Stores a key-value pair without a TTL. To keep the TTL of a [`Value`], pass its
    /// [`attributes`](Value::attributes) to [`Self::put_with`].
    #[doc(alias("insert", "set", "put_cf"))]
    pub fn put(&self, key: impl UserKey, value: impl AsRef<[u8]>) -> Result<SeqNo> {
        self.source.put(self.binding.scope_for_write().borrowed(&key), value)
    }

    /// Stores a key-value pair with attributes, such as the TTL from [`Self::expiring_in`].
    ///
    /// The key is absent for every read, iterator, snapshot and transaction that begins at or after
    /// its expiry time. One that began earlier still sees the key. A later `put` removes the TTL.
    /// [`Value::attributes`] returns the attributes.
    #[doc(alias("ttl", "expire"))]
    pub fn put_with(
        &self,
        key: impl UserKey,
        value: impl AsRef<[u8]>,
        attributes: Attributes,
    ) -> Result<SeqNo> {
        self.source.put_with(self.binding.scope_for_write().borrowed(&key), value, attributes)
    }

    /// Returns the attributes for a value with a TTL of `lifetime`.
    #[must_use]
    pub fn expiring_in(&self, lifetime: Duration) -> Attributes {
        self.source.expiring_in(lifetime)
    }

    /// Stores a key-value pair without an fsync; see [`Durability::Buffered`](crate::Durability::Buffered).
    pub fn put_buffered(&self, key: impl UserKey, value: impl AsRef<[u8]>) -> Result<SeqNo> {
        self.source.put_buffered(self.binding.scope_for_write().borrowed(&key), value)
    }

    /// Stores a key-value pair without blocking. The future is ready once the pair is durable; see
    /// [`Db::write_async`](crate::Db::write_async).
    pub fn put_async(&self, key: impl UserKey, value: impl AsRef<[u8]>) -> WriteFuture {
        self.source.put_async(self.binding.scope_for_write().borrowed(&key), value)
    }

    /// Deletes a key, whether or not it exists.
    #[doc(alias("remove"))]
    pub fn delete(&self, key: impl UserKey) -> Result<SeqNo> {
        self.source.delete(self.binding.scope_for_write().borrowed(&key))
    }

    /// Deletes a key without an fsync; see [`Durability::Buffered`](crate::Durability::Buffered).
    pub fn delete_buffered(&self, key: impl UserKey) -> Result<SeqNo> {
        self.source.delete_buffered(self.binding.scope_for_write().borrowed(&key))
    }

    /// Deletes all keys in a range with a single operation, however many there are.
    pub fn delete_range(&self, range: impl KeyRange<Key: UserKey>) -> Result<SeqNo> {
        self.source.delete_range(self.binding.scope_for_write().range(&range))
    }

    /// Deletes all keys that begin with `prefix` with a single operation.
    pub fn delete_prefix(&self, prefix: impl UserKey) -> Result<SeqNo> {
        self.source.delete_prefix(self.binding.scope_for_write().borrowed(&prefix))
    }

    /// Deletes all keys of this keyspace with a single operation. The handle stays valid.
    #[doc(alias("truncate", "drop_cf", "drop_tree"))]
    pub fn clear(&self) -> Result<SeqNo> {
        self.delete_range(..)
    }

    /// Sets `key` to `new` if its value is `old`, and returns whether the value matched. `None` stands
    /// for an absent key. As with `put`, the new value has no TTL.
    #[doc(alias("cas"))]
    pub fn compare_and_swap<V: AsRef<[u8]>>(
        &self,
        key: impl UserKey,
        old: Option<V>,
        new: Option<V>,
    ) -> Result<bool> {
        self.source.compare_and_swap(self.binding.scope_for_write().borrowed(&key), old, new)
    }

    /// Stores a key-value pair if the key is absent, and returns whether the pair was stored.
    pub fn put_if_absent(&self, key: impl UserKey, value: impl AsRef<[u8]>) -> Result<bool> {
        self.source.put_if_absent(self.binding.scope_for_write().borrowed(&key), value)
    }

    /// Adds `by` to the decimal number under `key`, and returns the sum. An absent key counts as 0.
    /// The counter keeps its expiry time and tag.
    ///
    /// # Errors
    /// [`crate::Error::InvalidArgument`] if the value is not an `i64` in canonical form, or if the sum
    /// is out of range. Nothing is changed then.
    pub fn increment(&self, key: impl UserKey, by: i64) -> Result<i64> {
        self.source.increment(self.binding.scope_for_write().borrowed(&key), by)
    }

    /// Like `increment`, but a counter that is absent or has expired is created with `attributes`. An
    /// existing counter keeps its own expiry time and tag, even if it has neither.
    pub fn increment_with(
        &self,
        key: impl UserKey,
        by: i64,
        attributes: Attributes,
    ) -> Result<i64> {
        self.source.increment_with(self.binding.scope_for_write().borrowed(&key), by, attributes)
    }

    /// Stores a value under the next key of an append log, and returns that key; see
    /// [`Transaction::append`].
    pub fn append(&self, prefix: impl UserKey, value: impl AsRef<[u8]>) -> Result<HandleKey> {
        let scope = self.binding.scope_for_write();
        self.source.append(scope.borrowed(&prefix), value).map(|key| scope.owned(key))
    }

    /// Atomically removes and returns the pair with the smallest key.
    #[doc(alias("pop_min", "dequeue"))]
    pub fn pop_first(&self) -> Result<Option<(HandleKey, Value)>> {
        self.source.transaction(|tx| self.within(tx).pop_first())
    }

    /// Atomically removes and returns the pair with the greatest key.
    #[doc(alias("pop_max"))]
    pub fn pop_last(&self) -> Result<Option<(HandleKey, Value)>> {
        self.source.transaction(|tx| self.within(tx).pop_last())
    }

    /// Compacts everything in `range` into one sorted run, and returns when that is done. It drops
    /// the tombstones and old versions that no snapshot needs. It works and fails as
    /// [`Db::compact_all`](crate::Db::compact_all) does for the whole store.
    pub fn compact(&self, range: impl KeyRange<Key: UserKey>) -> Result<()> {
        self.source.compact(self.binding.scope().range(&range))
    }

    /// Like [`Db::compact_level`](crate::Db::compact_level), for the level's SSTables that overlap
    /// `range`. They move whole, and take along the older SSTables of L0 that they overlap.
    pub fn compact_level(
        &self,
        level: Level,
        range: impl KeyRange<Key: UserKey>,
    ) -> Result<Option<JobReport>> {
        let range = self.binding.scope().range(&range);
        self.source.single_job(Some(level), range, /* is_dry_run */ false)
    }
}

/// # Writing within a batch or a transaction
///
/// An invalid write makes the commit fail.
impl<W: Writable> KeyspaceHandle<&mut W> {
    /// Stores a key-value pair.
    pub fn put(&mut self, key: impl UserKey, value: impl AsRef<[u8]>) -> &mut Self {
        let scope = self.binding.scope_for_write();
        self.source.batch().put(scope.borrowed(&key), value);
        self
    }

    /// Stores a key-value pair with attributes.
    pub fn put_with(
        &mut self,
        key: impl UserKey,
        value: impl AsRef<[u8]>,
        attributes: Attributes,
    ) -> &mut Self {
        let scope = self.binding.scope_for_write();
        self.source.batch().put_with(scope.borrowed(&key), value, attributes);
        self
    }

    /// Deletes a key, whether or not it exists.
    pub fn delete(&mut self, key: impl UserKey) -> &mut Self {
        let scope = self.binding.scope_for_write();
        self.source.batch().delete(scope.borrowed(&key));
        self
    }

    /// Deletes all keys in a range.
    pub fn delete_range(&mut self, range: impl KeyRange<Key: UserKey>) -> &mut Self {
        let scope = self.binding.scope_for_write();
        self.source.batch().delete_range(scope.range(&range));
        self
    }

    /// Deletes all keys that begin with `prefix`.
    pub fn delete_prefix(&mut self, prefix: impl UserKey) -> &mut Self {
        let scope = self.binding.scope_for_write();
        self.source.batch().delete_prefix(scope.borrowed(&prefix));
        self
    }

    /// Deletes all keys of this keyspace.
    pub fn clear(&mut self) -> &mut Self {
        self.delete_range(..)
    }
}

/// # Updating within a transaction
///
/// These writes read first, and therefore need a transaction. They fail as
/// [`Transaction::get`] does.
impl KeyspaceHandle<&mut Transaction> {
    /// Adds `by` to a decimal counter; see [`KeyspaceHandle::increment`].
    pub fn increment(&mut self, key: impl UserKey, by: i64) -> Result<i64> {
        self.source.increment(self.binding.scope_for_write().borrowed(&key), by)
    }

    /// Like `increment`, but a counter that this call creates gets `attributes`.
    pub fn increment_with(
        &mut self,
        key: impl UserKey,
        by: i64,
        attributes: Attributes,
    ) -> Result<i64> {
        self.source.increment_with(self.binding.scope_for_write().borrowed(&key), by, attributes)
    }

    /// Stores a value under the next key of an append log, and returns that key; see
    /// [`Transaction::append`].
    pub fn append(&mut self, prefix: impl UserKey, value: impl AsRef<[u8]>) -> Result<HandleKey> {
        let key = self.source.append(
            self.binding.scope_for_write().borrowed(&prefix),
            value,
            Attributes::default(),
        )?;
        Ok(self.binding.key(key))
    }

    /// Removes and returns the pair with the smallest key.
    pub fn pop_first(&mut self) -> Result<Option<(HandleKey, Value)>> {
        let Some((key, value)) = self.first()? else { return Ok(None) };
        self.delete(&key);
        Ok(Some((key, value)))
    }

    /// Removes and returns the pair with the greatest key.
    pub fn pop_last(&mut self) -> Result<Option<(HandleKey, Value)>> {
        let Some((key, value)) = self.last()? else { return Ok(None) };
        self.delete(&key);
        Ok(Some((key, value)))
    }
}
