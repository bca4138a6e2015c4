//! [`Readable`], the reads that a store, a snapshot and a transaction have in common.

use std::ops::RangeBounds;

use super::Db;
use crate::engine::read::iter::Iter;
use crate::engine::read::snapshot::Snapshot;
use crate::engine::read::value::Value;
use crate::engine::write::transaction::Transaction;
use crate::error::Result;
use crate::format::keyspace::{Key, KeyBounds};

/// A [`Db`], a [`Snapshot`] or a [`Transaction`]: the views that
/// [`KeyspaceHandle::at`](crate::KeyspaceHandle::at) accepts. One function can thus serve all three.
///
/// Each call on a `Db` sees the latest state. Pass a snapshot if several reads must agree.
///
/// ```
/// use beachdb::{Db, KeyspaceHandle, Readable, Result};
///
/// fn has_cart(carts: &KeyspaceHandle, view: &impl Readable, name: &str) -> Result<bool> {
///     carts.at(view).contains_key(name)
/// }
///
/// # fn main() -> Result<()> {
/// let db = Db::in_memory()?;
/// let carts = db.open_keyspace("carts")?;
/// let before = db.snapshot();
/// carts.put("ada", "two buckets")?;
/// assert!(has_cart(&carts, &db, "ada")? && !has_cart(&carts, &before, "ada")?);
/// assert!(db.transaction(|tx| has_cart(&carts, tx, "ada"))?);
/// # Ok(()) }
/// ```
#[doc(alias("ReadableTable", "ReadOps"))]
pub trait Readable: sealed::Sealed {
    /// Returns the value of `key`, or `None` if the key is absent.
    #[doc(hidden)]
    fn get(&self, key: impl Key) -> Result<Option<Value>>;

    /// Returns whether `key` has a value.
    #[doc(alias("exists"))]
    #[doc(hidden)]
    fn contains_key(&self, key: impl Key) -> Result<bool> {
        Ok(self.get(key)?.is_some())
    }

    /// The pairs with a key in `range`.
    #[must_use]
    #[doc(hidden)]
    fn range<K: Key, R: RangeBounds<K>>(&self, range: R) -> Iter {
        self.iter_bounds(KeyBounds::range(range))
    }

    /// The pairs whose key begins with `prefix`.
    #[must_use]
    #[doc(hidden)]
    fn prefix(&self, prefix: impl Key) -> Iter {
        self.iter_bounds(KeyBounds::prefix(prefix))
    }
}

mod sealed {
    use super::{Iter, KeyBounds};

    pub trait Sealed {
        fn iter_bounds(&self, bounds: KeyBounds) -> Iter;
    }
}

impl Readable for Db {
    #[inline]
    fn get(&self, key: impl Key) -> Result<Option<Value>> {
        Db::get(self, key)
    }
}

impl sealed::Sealed for Db {
    fn iter_bounds(&self, bounds: KeyBounds) -> Iter {
        Iter::new(&self.reader, bounds)
    }
}

impl Readable for Snapshot {
    #[inline]
    fn get(&self, key: impl Key) -> Result<Option<Value>> {
        Snapshot::get(self, key)
    }
}

impl sealed::Sealed for Snapshot {
    fn iter_bounds(&self, bounds: KeyBounds) -> Iter {
        self.iter_within(bounds)
    }
}

impl Readable for Transaction {
    fn get(&self, key: impl Key) -> Result<Option<Value>> {
        self.get_shared(&self.reader.stored(&key)?)
    }
}

impl sealed::Sealed for Transaction {
    fn iter_bounds(&self, bounds: KeyBounds) -> Iter {
        self.iter_within(bounds)
    }
}

macro_rules! impl_for_references {
    ($($reference:ty),*) => {$(
        impl<R: Readable> Readable for $reference {
            #[inline]
            fn get(&self, key: impl Key) -> Result<Option<Value>> {
                R::get(self, key)
            }
        }

        impl<R: Readable> sealed::Sealed for $reference {
            fn iter_bounds(&self, bounds: KeyBounds) -> Iter {
                R::iter_bounds(self, bounds)
            }
        }
    )*};
}

impl_for_references!(&R, &mut R);
