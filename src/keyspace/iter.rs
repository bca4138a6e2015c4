//! The iterator of keyspace handles.

use std::iter::FusedIterator;

use super::key::{HandleKey, Scope, UserKey};
use crate::engine::{Iter, Value};
use crate::error::Result;

/// Turns the key and the value of a stored pair into an item of the iterator.
pub(super) type Convert<T> = fn(HandleKey, Value) -> Result<T>;

/// The pairs or keys of a keyspace in key order, as of the iterator's creation. `.rev()` goes
/// backwards.
///
/// A read error is yielded once, as an `Err`, and ends the iterator. A typed pair that cannot be
/// decoded is yielded as an `Err` too, but the iterator continues after it.
#[derive(Debug)]
#[must_use = "an iterator reads nothing until it is used"]
pub struct KeyspaceIter<T = (HandleKey, Value)> {
    pairs: Iter,
    scope: Scope,
    convert: Convert<T>,
}

impl KeyspaceIter {
    pub(super) fn new(pairs: Iter, scope: Scope) -> KeyspaceIter {
        KeyspaceIter { pairs, scope, convert: |key, value| Ok((key, value)) }
    }

    /// Yields only the keys.
    pub fn keys(self) -> KeyspaceIter<HandleKey> {
        self.converted(|key, _| Ok(key))
    }

    /// Moves the front of the iterator to the first key at or after `key`; see [`Iter::seek`].
    ///
    /// # Errors
    /// As [`Iter::seek`].
    pub fn seek(&mut self, key: impl UserKey) -> Result<()> {
        self.pairs.seek(self.scope.borrowed(&key))
    }
}

impl<T> KeyspaceIter<T> {
    /// Counts the remaining pairs without decoding them. This method takes the place of
    /// [`Iterator::count`], which would count a read error as a pair.
    ///
    /// # Errors
    /// As [`Db::get`](crate::Db::get).
    pub fn count(self) -> Result<usize> {
        self.pairs.try_count()
    }

    pub(super) fn converted<U>(self, convert: Convert<U>) -> KeyspaceIter<U> {
        KeyspaceIter { pairs: self.pairs, scope: self.scope, convert }
    }

    #[inline]
    fn item(&self, pair: Result<(Vec<u8>, Value)>) -> Result<T> {
        let (key, value) = pair?;
        (self.convert)(self.scope.owned(key), value)
    }
}

impl<T> Iterator for KeyspaceIter<T> {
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

impl<T> DoubleEndedIterator for KeyspaceIter<T> {
    #[inline]
    fn next_back(&mut self) -> Option<Result<T>> {
        self.pairs.next_back().map(|pair| self.item(pair))
    }
}

impl<T> FusedIterator for KeyspaceIter<T> {}
