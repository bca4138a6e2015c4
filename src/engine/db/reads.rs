//! The reads of [`Db`]. The API pages show the hidden ones as methods of a keyspace handle.

use std::ops::RangeBounds;

use super::Db;
use crate::engine::read::cursor::Cursor;
use crate::engine::read::get::PinnedValue;
use crate::engine::read::iter::Iter;
use crate::engine::read::snapshot::Snapshot;
use crate::engine::read::trace::Trace;
use crate::engine::read::value::Value;
use crate::error::Result;
use crate::format::keyspace::{Key, KeyBounds};
use crate::format::origin::Origin;
use crate::table::NoObserver;

/// # Reading
///
/// Scans and all other reads are methods of [`KeyspaceHandle`](crate::KeyspaceHandle).
impl Db {
    /// Returns the value of `key`, or `None` if the key is absent. The value is pinned, not copied.
    ///
    /// Plain bytes are a key of the keyspace `default`. For another keyspace, use
    /// [`KeyspaceHandle::get`](crate::KeyspaceHandle::get).
    ///
    /// # Errors
    /// [`crate::Error::Corruption`] or [`crate::Error::Io`] when an SSTable that may hold the key
    /// cannot be read: `None` always means that the key is absent.
    /// [`crate::Error::InvalidArgument`] for a key of more than 65,535 bytes.
    pub fn get(&self, key: impl Key) -> Result<Option<Value>> {
        let key = self.reader.stored_for_direct_read(&key)?;
        Ok(self.reader.get(&key, None, &mut NoObserver)?.map(PinnedValue::into_value))
    }

    /// Passes the value of `key` to `read` and returns the result, or `None` if the key is absent. The
    /// value is only borrowed: cheaper than [`Db::get`] for a value that is copied or looked at once.
    ///
    /// # Errors
    /// As [`Db::get`].
    #[doc(hidden)]
    pub fn get_with<R>(&self, key: impl Key, read: impl FnOnce(&[u8]) -> R) -> Result<Option<R>> {
        let key = self.reader.stored_for_direct_read(&key)?;
        Ok(self.reader.get(&key, None, &mut NoObserver)?.map(|found| read(found.bytes())))
    }

    /// Like [`Db::get`], with a trace: every memtable and SSTable that was searched or skipped, and
    /// why. If the read fails, the trace ends where it failed.
    ///
    /// # Errors
    /// As [`Db::get`].
    #[doc(hidden)]
    pub fn get_traced(&self, key: impl Key) -> (Trace, Result<Option<Value>>) {
        let (trace, found) = match self.reader.stored_for_direct_read(&key) {
            Ok(key) => self.reader.get_traced(&key, /* is_exact */ true, |_| true),
            Err(error) => (None, Err(error)),
        };
        (trace.unwrap_or_default(), found)
    }

    /// Returns the values of `keys`, in the same order, all from one snapshot.
    ///
    /// Keys that need a disk read are read concurrently.
    ///
    /// # Errors
    /// As [`Db::get`].
    #[doc(hidden)]
    pub fn multi_get<K: Key>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<Value>>> {
        // The keys can be iterated only once, so their origins are collected as they are read.
        let mut origin = Origin::ANY;
        let keys = keys.into_iter().inspect(|key| origin = origin.and(key.origin()));
        let values = self.snapshot().multi_get(keys)?;
        self.reader.check_origin(self.reader.direct_origin(origin))?;
        Ok(values)
    }

    /// Like [`Db::get`], but never reads from disk.
    ///
    /// # Errors
    /// [`crate::Error::NotInMemory`] if a disk read is needed; otherwise as [`Db::get`].
    #[doc(hidden)]
    pub fn get_in_memory(&self, key: impl Key) -> Result<Option<Value>> {
        let (found, _missing) = crate::table::from_memory(|| self.get(key));
        found
    }

    /// Takes a snapshot: the store as of now.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        Snapshot::new(&self.reader)
    }

    /// Every pair of the default keyspace in key order, as of now.
    #[must_use]
    #[doc(hidden)]
    pub fn iter(&self) -> Iter {
        Iter::new(&self.reader, KeyBounds::all())
    }

    /// The pairs with a key in `range`, as of now.
    #[must_use]
    #[doc(hidden)]
    pub fn range<K: Key, R: RangeBounds<K>>(&self, range: R) -> Iter {
        Iter::new(&self.reader, KeyBounds::range(range))
    }

    /// The pairs whose key begins with `prefix`, as of now.
    #[must_use]
    #[doc(hidden)]
    pub fn prefix(&self, prefix: impl Key) -> Iter {
        Iter::new(&self.reader, KeyBounds::prefix(prefix))
    }

    /// Every pair of the store as of now, in all keyspaces including the system keyspace, with
    /// stored keys ([`StoredKey::from_stored`](crate::StoredKey::from_stored)). Meant for comparing
    /// or copying stores. **Wrap each key with `from_stored` before you use it**, because plain bytes
    /// refer to the keyspace `default`. To scan one keyspace, use [its handle](crate::KeyspaceHandle::iter).
    #[must_use]
    pub fn everything(&self) -> Iter {
        Iter::new(&self.reader, KeyBounds::everything())
    }

    /// A cursor over every pair of the default keyspace, as of now, not yet positioned. The cheapest way to
    /// read many pairs.
    #[must_use]
    #[doc(hidden)]
    pub fn cursor(&self) -> Cursor {
        Cursor::new(&self.reader, KeyBounds::all())
    }

    /// A cursor over the pairs with a key in `range`, as of now.
    #[must_use]
    #[doc(hidden)]
    pub fn cursor_within<K: Key, R: RangeBounds<K>>(&self, range: R) -> Cursor {
        Cursor::new(&self.reader, KeyBounds::range(range))
    }
}
