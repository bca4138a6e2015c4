//! [`KeyspaceHandle`] and its reads.

use super::binding::Binding;
use super::iter::KeyspaceIter;
use super::key::{HandleKey, KeyRange, Scope, UserKey};
use super::writes::Writable;
use crate::engine::{Cursor, Db, Iter, Readable, Trace, Value};
use crate::error::Result;
use crate::format::keyspace::Keyspace;

/// One keyspace of an open store, with all its reads and writes.
///
/// [`Db::open_keyspace`] returns a handle. It is cheap to clone, can be used from any thread, and
/// keeps the store open like a clone of the `Db`. [`at`](Self::at) directs the same reads to a
/// snapshot, and [`within`](Self::within) directs the writes to a batch or a transaction. `S` is
/// that target.
///
/// ```
/// # fn main() -> beachdb::Result<()> {
/// let db = beachdb::Db::in_memory()?;
/// let carts = db.open_keyspace("carts")?;
/// carts.put("ada", "two buckets")?;
///
/// let before = db.snapshot();
/// for pair in carts.iter() {
///     carts.delete(pair?.0)?;
/// }
/// assert!(carts.is_empty()? && carts.at(&before).contains_key("ada")?);
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[doc(alias("column family", "ColumnFamily", "partition", "tree", "table", "bucket"))]
pub struct KeyspaceHandle<S = Db> {
    pub(super) source: S,
    pub(super) binding: Binding,
}

/// # Opening a keyspace
impl Db {
    /// Returns a handle to the keyspace with this name. A missing keyspace is empty, and its first write
    /// creates it. The handle also finds a keyspace that arrives through a change feed or a
    /// [`Db::refresh`]. It works only with this `Db` and its clones.
    ///
    /// A name has 1 to 255 bytes and no control characters. `default` is the keyspace that the
    /// methods of `Db` use for plain keys. A name cannot begin with `#`, except that `#7` opens the
    /// keyspace that [`Db::keyspaces`] lists in this way because it has lost its name.
    ///
    /// # Errors
    /// [`crate::Error::InvalidArgument`] for an invalid name; otherwise as [`Db::get`] and [`Db::write`].
    #[doc(alias("open_tree", "open_table", "open_partition", "cf_handle", "create_cf"))]
    pub fn open_keyspace(&self, name: &str) -> Result<KeyspaceHandle> {
        let binding = Binding::of(self.find_or_await_keyspace(name)?, self.origin());
        Ok(KeyspaceHandle { source: self.clone(), binding })
    }
}

/// # Snapshots, batches and transactions
impl<S> KeyspaceHandle<S> {
    /// Returns a key of this keyspace, for the methods of a [`Db`], a batch, a snapshot or a
    /// transaction.
    #[must_use]
    pub fn key(&self, key: impl UserKey) -> HandleKey {
        self.binding.key(key.user_key().to_vec())
    }

    /// The number of this keyspace, as [`Keyspace::split`] returns it for the keys in a change feed.
    ///
    /// This call gives a new keyspace its number, as its first write does. On a read-only `Db`, the
    /// result matches no key until a refresh has found the keyspace.
    #[must_use]
    pub fn id(&self) -> Keyspace {
        self.binding.scope_for_write().keyspace
    }

    /// Returns this keyspace as `view` sees it. `view` is a snapshot, a transaction or the store.
    /// If it belongs to another store, every read fails.
    pub fn at<'v, R: Readable>(&self, view: &'v R) -> KeyspaceHandle<&'v R> {
        KeyspaceHandle { source: view, binding: self.binding.clone() }
    }

    /// Returns this keyspace as a part of a transaction or a batch, which receives its writes. In a
    /// transaction, the result can read too. If another store commits the writes, the commit fails.
    ///
    /// ```
    /// # fn main() -> beachdb::Result<()> {
    /// let db = beachdb::Db::in_memory()?;
    /// let open = db.open_keyspace("open")?;
    /// let done = db.open_keyspace("done")?;
    /// open.put("task 1", "build a castle")?;
    /// db.transaction(|tx| -> beachdb::Result<()> {
    ///     if let Some((key, task)) = open.within(tx).pop_first()? {
    ///         done.within(tx).put(key, task);
    ///     }
    ///     Ok(())
    /// })?;
    /// assert_eq!((open.len()?, done.len()?), (0, 1));
    /// # Ok(()) }
    /// ```
    pub fn within<'w, W: Writable>(&self, writes: &'w mut W) -> KeyspaceHandle<&'w mut W> {
        KeyspaceHandle { source: writes, binding: self.binding.clone() }
    }
}

/// # Reading
///
/// These reads work in the store, at a snapshot and in a transaction. They fail as
/// [`Db::get`] does.
impl<S: Readable> KeyspaceHandle<S> {
    /// Returns the value of `key`, or `None` if the key is absent.
    #[inline]
    pub fn get(&self, key: impl UserKey) -> Result<Option<Value>> {
        self.source.get(self.binding.scope().borrowed(&key))
    }

    /// Returns whether `key` has a value.
    #[doc(alias("exists", "key_may_exist"))]
    pub fn contains_key(&self, key: impl UserKey) -> Result<bool> {
        self.source.contains_key(self.binding.scope().borrowed(&key))
    }

    /// Every pair in key order.
    #[doc(alias("scan", "iterator"))]
    pub fn iter(&self) -> KeyspaceIter {
        self.range(..)
    }

    /// The pairs with a key in `range`.
    pub fn range(&self, range: impl KeyRange<Key: UserKey>) -> KeyspaceIter {
        self.iter_with(|scope| self.source.range(scope.range(&range)))
    }

    /// The pairs whose key begins with `prefix`.
    #[doc(alias("scan_prefix", "prefix_iterator"))]
    pub fn prefix(&self, prefix: impl UserKey) -> KeyspaceIter {
        self.iter_with(|scope| self.source.prefix(scope.borrowed(&prefix)))
    }

    fn iter_with(&self, open: impl FnOnce(Scope) -> Iter) -> KeyspaceIter {
        let scope = self.binding.scope();
        KeyspaceIter::new(open(scope), scope)
    }

    /// Every key in order.
    pub fn keys(&self) -> KeyspaceIter<HandleKey, true> {
        self.iter().keys()
    }

    /// Returns the pair with the smallest key.
    #[doc(alias("first_key_value", "min"))]
    pub fn first(&self) -> Result<Option<(HandleKey, Value)>> {
        self.iter().next().transpose()
    }

    /// Returns the pair with the greatest key.
    #[doc(alias("last_key_value", "max"))]
    pub fn last(&self) -> Result<Option<(HandleKey, Value)>> {
        self.iter().next_back().transpose()
    }

    /// Counts the keys exactly, by reading the whole keyspace.
    #[doc(alias("count"))]
    pub fn len(&self) -> Result<usize> {
        self.iter().count()
    }

    /// Returns whether the keyspace has no key. It reads at most one pair.
    pub fn is_empty(&self) -> Result<bool> {
        Ok(self.first()?.is_none())
    }
}

impl<S: Readable> IntoIterator for &KeyspaceHandle<S> {
    type Item = Result<(HandleKey, Value)>;
    type IntoIter = KeyspaceIter;

    fn into_iter(self) -> KeyspaceIter {
        self.iter()
    }
}

/// # Special reads
///
/// These reads go directly to the store, and fail as [`Db::get`] does.
impl KeyspaceHandle {
    /// The store that this keyspace belongs to.
    #[must_use]
    pub fn db(&self) -> &Db {
        &self.source
    }

    /// Passes the value of `key` to `read`, and returns the result. The value is only borrowed, which
    /// is cheaper than `get` for a value that is copied or looked at once.
    pub fn get_with<R>(
        &self,
        key: impl UserKey,
        read: impl FnOnce(&[u8]) -> R,
    ) -> Result<Option<R>> {
        self.source.get_with(self.binding.scope().borrowed(&key), read)
    }

    /// Like `get`, but fails with [`crate::Error::NotInMemory`] instead of reading from disk.
    pub fn get_in_memory(&self, key: impl UserKey) -> Result<Option<Value>> {
        self.source.get_in_memory(self.binding.scope().borrowed(&key))
    }

    /// Like `get`, with a trace of every memtable and SSTable that was searched or skipped. If the
    /// read fails, the trace ends where it failed.
    pub fn get_traced(&self, key: impl UserKey) -> (Trace, Result<Option<Value>>) {
        self.source.get_traced(self.binding.scope().borrowed(&key))
    }

    /// Returns the values of `keys` from one snapshot, in the same order. Keys that need the disk are
    /// read concurrently.
    pub fn multi_get<K: UserKey>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<Value>>> {
        self.source.multi_get(keys.into_iter().map(|key| self.key(key)))
    }

    /// A cursor over every pair. Its keys are plain bytes, so pass them only to this handle.
    #[must_use]
    pub fn cursor(&self) -> Cursor {
        self.cursor_within(..)
    }

    /// A cursor over the pairs with a key in `range`.
    #[must_use]
    pub fn cursor_within(&self, range: impl KeyRange<Key: UserKey>) -> Cursor {
        self.source.cursor_within(self.binding.scope().range(&range))
    }

    /// Estimates the bytes that `range` takes in SSTables; see [`Db::approximate_size`].
    pub fn approximate_size(&self, range: impl KeyRange<Key: UserKey>) -> Result<u64> {
        self.source.approximate_size(self.binding.scope().range(&range))
    }
}
