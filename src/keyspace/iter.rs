//! The iterator of keyspace handles.

use std::iter::FusedIterator;
use std::marker::PhantomData;

use super::key::{HandleKey, Scope, UserKey};
use crate::engine::{Iter, Value};
use crate::error::Result;

/// An item of a [`KeyspaceIter`]. The parameter distinguishes a tuple key from a key-value pair.
pub trait FromPair<const KEYS_ONLY: bool>: Sized {
    /// Converts a stored pair.
    fn from_pair(key: HandleKey, value: Value) -> Result<Self>;
}

impl FromPair<false> for (HandleKey, Value) {
    #[inline]
    fn from_pair(key: HandleKey, value: Value) -> Result<Self> {
        Ok((key, value))
    }
}

impl FromPair<true> for HandleKey {
    #[inline]
    fn from_pair(key: HandleKey, _: Value) -> Result<Self> {
        Ok(key)
    }
}

/// The pairs or keys of a keyspace in key order, as of the iterator's creation. `.rev()` goes
/// backwards.
///
/// A read error is yielded once, as an `Err`, and ends the iterator. A typed pair that cannot be
/// decoded is yielded as an `Err` too, but the iterator continues after it. Apply `?` to each item,
/// because `flatten` would hide these errors.
#[derive(Debug)]
#[must_use = "an iterator reads nothing until it is used"]
pub struct KeyspaceIter<T = (HandleKey, Value), const KEYS_ONLY: bool = false> {
    pairs: Iter,
    scope: Scope,
    item: PhantomData<fn() -> T>,
}

impl KeyspaceIter {
    pub(super) fn new(pairs: Iter, scope: Scope) -> KeyspaceIter {
        KeyspaceIter { pairs, scope, item: PhantomData }
    }

    /// Yields only the keys.
    pub fn keys(self) -> KeyspaceIter<HandleKey, true> {
        self.converted()
    }

    /// Moves the front of the iterator to the first key at or after `key`; see [`Iter::seek`].
    ///
    /// # Errors
    /// As [`Iter::seek`].
    pub fn seek(&mut self, key: impl UserKey) -> Result<()> {
        self.pairs.seek(self.scope.borrowed(&key))
    }
}

impl<T: FromPair<KEYS_ONLY>, const KEYS_ONLY: bool> KeyspaceIter<T, KEYS_ONLY> {
    /// Counts the remaining pairs without decoding them. This method takes the place of
    /// [`Iterator::count`], which would count a read error as a pair.
    ///
    /// An adapter such as `rev` or `filter` brings the standard method back. After one, count in a
    /// `for` loop that applies `?` to each item.
    ///
    /// # Errors
    /// As [`Db::get`](crate::Db::get).
    pub fn count(self) -> Result<usize> {
        self.pairs.try_count()
    }

    pub(super) fn converted<U, const KEYS: bool>(self) -> KeyspaceIter<U, KEYS> {
        KeyspaceIter { pairs: self.pairs, scope: self.scope, item: PhantomData }
    }

    #[inline]
    fn item(&self, pair: Result<(Vec<u8>, Value)>) -> Result<T> {
        let (key, value) = pair?;
        T::from_pair(self.scope.owned(key), value)
    }
}

impl<T: FromPair<KEYS_ONLY>, const KEYS_ONLY: bool> Iterator for KeyspaceIter<T, KEYS_ONLY> {
    type Item = Result<T>;

    #[inline]
    fn next(&mut self) -> Option<Result<T>> {
        self.pairs.next().map(|pair| self.item(pair))
    }

    /// Seeks to the last pair instead of reading the whole range.
    fn last(mut self) -> Option<Result<T>> {
        self.next_back()
    }
}

impl<T: FromPair<KEYS_ONLY>, const KEYS_ONLY: bool> DoubleEndedIterator
    for KeyspaceIter<T, KEYS_ONLY>
{
    #[inline]
    fn next_back(&mut self) -> Option<Result<T>> {
        self.pairs.next_back().map(|pair| self.item(pair))
    }
}

impl<T: FromPair<KEYS_ONLY>, const KEYS_ONLY: bool> FusedIterator for KeyspaceIter<T, KEYS_ONLY> {}
