//! The keys and key ranges that a keyspace handle accepts and returns.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::{
    Bound, Deref, Range, RangeBounds, RangeFrom, RangeFull, RangeInclusive, RangeTo,
    RangeToInclusive,
};

use super::binding::Binding;
use crate::format::keyspace::{Key, Keyspace};
use crate::format::origin::Origin;

/// A keyspace of one open store.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scope {
    pub(super) keyspace: Keyspace,
    pub(super) origin: Origin,
}

impl Scope {
    #[inline]
    pub(super) fn borrowed(self, key: &(impl UserKey + ?Sized)) -> BorrowedKey<'_> {
        BorrowedKey { scope: self, bytes: key.user_key() }
    }

    #[inline]
    pub(super) fn owned(self, bytes: Vec<u8>) -> HandleKey {
        HandleKey { binding: Binding::fixed(self), bytes }
    }

    /// Converts a range of user keys. The start is always bounded, because the engine takes the
    /// keyspace of a range from its bounds.
    pub(super) fn range<R: KeyRange<Key: UserKey>>(
        self,
        range: &R,
    ) -> (Bound<BorrowedKey<'_>>, Bound<BorrowedKey<'_>>) {
        let (from, to) = range.ends();
        let from = match from {
            Bound::Unbounded => Bound::Included(self.borrowed("")),
            from => from.map(|key| self.borrowed(key)),
        };
        (from, to.map(|key| self.borrowed(key)))
    }
}

/// A key with its keyspace and store, for the duration of one call.
#[derive(Clone, Copy)]
pub(super) struct BorrowedKey<'k> {
    scope: Scope,
    bytes: &'k [u8],
}

impl Key for BorrowedKey<'_> {
    #[inline]
    fn stored(&self) -> Cow<'_, [u8]> {
        self.scope.keyspace.stored(self.bytes)
    }

    #[inline]
    fn origin(&self) -> Origin {
        self.scope.origin
    }
}

/// A key that remembers its keyspace and its store. It dereferences to the bytes of the key.
///
/// [`KeyspaceHandle::key`](crate::KeyspaceHandle::key) and the iterators of a handle return these
/// keys. If you pass one to a [`Db`](crate::Db), a batch, a snapshot or a transaction, the call acts
/// on the key's own keyspace. Any other store rejects the key.
///
/// Keys compare and hash by their bytes alone, so the keys of two keyspaces can be joined.
#[derive(Clone)]
pub struct HandleKey {
    pub(super) binding: Binding,
    pub(super) bytes: Vec<u8>,
}

impl HandleKey {
    /// Returns the key as text.
    ///
    /// # Errors
    /// If the key is not valid UTF-8.
    pub fn to_str(&self) -> Result<&str, std::str::Utf8Error> {
        str::from_utf8(&self.bytes)
    }
}

impl Key for HandleKey {
    #[inline]
    fn stored(&self) -> Cow<'_, [u8]> {
        self.binding.scope().keyspace.stored(&self.bytes)
    }

    #[inline]
    fn origin(&self) -> Origin {
        self.binding.scope().origin
    }

    #[inline]
    fn prepare_write(&self) {
        self.binding.scope_for_write();
    }
}

impl Key for &HandleKey {
    #[inline]
    fn stored(&self) -> Cow<'_, [u8]> {
        HandleKey::stored(self)
    }

    #[inline]
    fn origin(&self) -> Origin {
        HandleKey::origin(self)
    }

    #[inline]
    fn prepare_write(&self) {
        HandleKey::prepare_write(self);
    }
}

// `AsRef<[u8]>` is left out on purpose: it would make this a key of the default keyspace.
impl Deref for HandleKey {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.bytes
    }
}

impl From<HandleKey> for Vec<u8> {
    fn from(key: HandleKey) -> Vec<u8> {
        key.bytes
    }
}

impl PartialEq for HandleKey {
    fn eq(&self, other: &HandleKey) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for HandleKey {}

impl PartialOrd for HandleKey {
    fn partial_cmp(&self, other: &HandleKey) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for HandleKey {
    fn cmp(&self, other: &HandleKey) -> Ordering {
        self.bytes.cmp(&other.bytes)
    }
}

impl Hash for HandleKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.bytes.hash(state);
    }
}

/// Compares the bytes of the key, so that `key == "ada"` works.
impl<T: AsRef<[u8]> + ?Sized> PartialEq<T> for HandleKey {
    fn eq(&self, other: &T) -> bool {
        self.bytes == other.as_ref()
    }
}

impl fmt::Debug for HandleKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "b\"{}\" in {}", self.bytes.escape_ascii(), self.binding.scope().keyspace)
    }
}

/// A key as a keyspace handle accepts it: a string, bytes, or a [`HandleKey`].
///
/// A handle always acts on its own keyspace. It uses only the bytes of a `HandleKey`, so
/// `done.put(key, value)` copies a key that came from another keyspace.
pub trait UserKey {
    /// The bytes of the key, without a keyspace.
    fn user_key(&self) -> &[u8];
}

impl<T: AsRef<[u8]> + ?Sized> UserKey for T {
    #[inline]
    fn user_key(&self) -> &[u8] {
        self.as_ref()
    }
}

impl UserKey for HandleKey {
    #[inline]
    fn user_key(&self) -> &[u8] {
        &self.bytes
    }
}

impl UserKey for &HandleKey {
    #[inline]
    fn user_key(&self) -> &[u8] {
        &self.bytes
    }
}

/// Any Rust range of keys, or a pair of [`Bound`]s. Unlike with [`RangeBounds`], `..` needs no type
/// annotation.
pub trait KeyRange {
    /// The type of the range's bounds.
    type Key;

    /// The lower and the upper bound.
    fn ends(&self) -> (Bound<&Self::Key>, Bound<&Self::Key>);
}

macro_rules! impl_key_range {
    ($($range:ty),*) => {$(
        impl<K> KeyRange for $range {
            type Key = K;

            fn ends(&self) -> (Bound<&K>, Bound<&K>) {
                (RangeBounds::<K>::start_bound(self), RangeBounds::<K>::end_bound(self))
            }
        }
    )*};
}

impl_key_range!(
    Range<K>,
    RangeInclusive<K>,
    RangeFrom<K>,
    RangeTo<K>,
    RangeToInclusive<K>,
    (Bound<K>, Bound<K>)
);

/// The key type of the range `..`, which has no bounds. No value of this type exists.
#[derive(Clone, Copy, Debug)]
pub enum NoBound {}

impl UserKey for NoBound {
    fn user_key(&self) -> &[u8] {
        match *self {}
    }
}

impl KeyRange for RangeFull {
    type Key = NoBound;

    fn ends(&self) -> (Bound<&NoBound>, Bound<&NoBound>) {
        (Bound::Unbounded, Bound::Unbounded)
    }
}
