//! Iterates over the memtable in both directions.
//!
//! An iterator keeps the path to its leaf. For each inner node, the path includes the permutation
//! (the sorted list of slots in use) that the iterator loaded. The slots that a permutation lists
//! are immutable, so the path stays valid during writes. To reach the next leaf, the iterator
//! climbs to the nearest node that has a next child.
//!
//! The iterator returns every entry that was in the tree when it was last positioned, in order and
//! exactly once. It may or may not return entries inserted later.

#![allow(unsafe_code)]

use std::fmt;
use std::sync::Arc;

use super::entry::{MemEntry, SearchKey};
use super::node::{Node, Permutation};
use super::tree::{BPlusTree, PathStep};
use super::{MemValue, Memtable};
use crate::format::key::Trailer;
use crate::format::range_tombstone::RangeTombstone;
use crate::types::SeqNo;

/// An iterator over a [`Memtable`], initially without a position. Pins the memtable.
pub struct MemtableIter {
    // These references are valid as long as `memtable` lives. Outside this module they are bounded
    // by the iterator's own lifetime.
    path: Vec<PathStep<'static>>,
    position: Option<Position>,
    memtable: Arc<Memtable>,
}

#[derive(Clone, Copy)]
struct Position {
    leaf: Node<'static>,
    permutation: Permutation,
    index: usize,
    entry: MemEntry<'static>,
}

/// The end of a node, first or last, at which the iterator enters it.
#[derive(Clone, Copy)]
enum Side {
    First,
    Last,
}

// SAFETY: an iterator only reads, and everything it reads may be read from any thread.
unsafe impl Send for MemtableIter {}
// SAFETY: as above; methods that change the position take `&mut self`.
unsafe impl Sync for MemtableIter {}

impl MemtableIter {
    pub(super) fn new(memtable: Arc<Memtable>) -> MemtableIter {
        MemtableIter { path: Vec::new(), position: None, memtable }
    }

    /// Goes to the first entry.
    pub fn first(&mut self) {
        self.seek_to_edge(Side::First);
    }

    /// Goes to the last entry.
    pub fn last(&mut self) {
        self.seek_to_edge(Side::Last);
    }

    /// Goes to the first entry not before the given internal key.
    pub fn seek(&mut self, user: &[u8], trailer: Trailer) {
        self.path.clear();
        let path = &mut self.path;
        let place = tree(&self.memtable).find(SearchKey { user, trailer }, |step| path.push(step));
        if place.index < place.permutation.count() {
            self.enter(place.leaf, place.permutation, place.index);
        } else {
            self.climb(Side::First);
        }
    }

    /// Goes to the last entry before the given internal key.
    pub fn seek_before(&mut self, user: &[u8], trailer: Trailer) {
        self.path.clear();
        let path = &mut self.path;
        let place = tree(&self.memtable).find(SearchKey { user, trailer }, |step| path.push(step));
        match place.index.checked_sub(1) {
            Some(index) => self.enter(place.leaf, place.permutation, index),
            None => self.climb(Side::Last),
        }
    }

    /// Goes to the next entry; past the last one, there is no position.
    ///
    /// Does nothing without a position.
    #[inline]
    pub fn next(&mut self) {
        let Some(at) = self.position else { return };
        let index = at.index + 1;
        if index < at.permutation.count() {
            self.enter_at(at.leaf, at.permutation, index);
        } else {
            self.climb(Side::First);
        }
    }

    /// Goes to the previous entry; before the first one, there is no position.
    ///
    /// Does nothing without a position.
    #[inline]
    pub fn prev(&mut self) {
        let Some(at) = self.position else { return };
        match at.index.checked_sub(1) {
            Some(index) => self.enter_at(at.leaf, at.permutation, index),
            None => self.climb(Side::Last),
        }
    }

    /// Clears the position.
    pub fn leave(&mut self) {
        self.position = None;
    }

    /// Returns whether the range tombstone `range` is newer than all entries that the memtable has
    /// in its key range.
    #[must_use]
    pub fn is_older(&self, range: &RangeTombstone) -> bool {
        if self.memtable.max_seqno() < range.seqno {
            return true;
        }

        // The tombstone may be one of this memtable's, with no later write in its range.
        let Some(ranges) = self.memtable.ranges() else { return false };
        let ranges = ranges.read();
        let Some(newest) = ranges.over(&range.from, SeqNo::MAX) else { return false };
        newest.is_final
            && newest.from == range.from
            && newest.to == range.to
            && newest.seqno == range.seqno
    }

    /// Whether the iterator is on an entry.
    #[must_use]
    #[inline]
    pub fn valid(&self) -> bool {
        self.position.is_some()
    }

    /// The user key, sequence number and kind.
    ///
    /// # Panics
    /// If the iterator is not on an entry. `value` and `value_pinned` panic in that case too.
    #[must_use]
    #[inline]
    pub fn key(&self) -> (&[u8], Trailer) {
        let entry = self.entry();
        (entry.user(), entry.trailer())
    }

    /// The value; empty for a tombstone.
    #[must_use]
    #[inline]
    pub fn value(&self) -> &[u8] {
        self.entry().value()
    }

    /// The value, which pins the memtable.
    #[must_use]
    pub fn value_pinned(&self) -> MemValue {
        MemValue::new(&self.memtable, self.entry())
    }

    #[inline]
    pub(super) fn entry(&self) -> MemEntry<'static> {
        self.position.expect("the memtable iterator is not positioned on an entry").entry
    }

    fn seek_to_edge(&mut self, side: Side) {
        self.path.clear();
        self.descend(tree(&self.memtable).root(), side);
    }

    /// Moves from an exhausted leaf to the adjacent one, and enters it at `side`.
    fn climb(&mut self, side: Side) {
        while let Some(mut step) = self.path.pop() {
            step.index = match side {
                Side::First if step.index < step.permutation.count() => step.index + 1,
                Side::Last if step.index > 0 => step.index - 1,
                _ => continue,
            };
            self.path.push(step);
            return self.descend(step.inner.child(step.permutation, step.index), side);
        }
        self.position = None;
    }

    /// Goes to the entry at one end of a node's subtree.
    fn descend(&mut self, mut node: Node<'static>, side: Side) {
        while let Some(inner) = node.as_inner() {
            let permutation = inner.keys().permutation();
            let index = match side {
                Side::First => 0,
                Side::Last => permutation.count(),
            };
            self.path.push(PathStep { inner, permutation, index });
            node = inner.child(permutation, index);
        }

        let permutation = node.keys().permutation();
        let index = match side {
            Side::First => 0,
            Side::Last => permutation.count().saturating_sub(1),
        };
        self.enter(node, permutation, index);
    }

    /// Enters a leaf, and prefetches entries that will be read soon.
    fn enter(&mut self, leaf: Node<'static>, permutation: Permutation, index: usize) {
        for entry in leaf.keys().entries(permutation) {
            entry.prefetch();
        }
        if let Some(step) = self.path.last()
            && step.index < step.permutation.count()
        {
            // Looking up the next leaf prefetches it.
            step.inner.child(step.permutation, step.index + 1);
        }
        self.enter_at(leaf, permutation, index);
    }

    #[inline]
    fn enter_at(&mut self, leaf: Node<'static>, permutation: Permutation, index: usize) {
        // Only the first leaf of an empty tree has no entry.
        self.position = (index < permutation.count()).then(|| Position {
            leaf,
            permutation,
            index,
            entry: leaf.keys().entry(permutation, index),
        });
    }
}

/// Returns the memtable's tree with a `'static` lifetime, for references that are stored beside the
/// `Arc`.
fn tree(memtable: &Arc<Memtable>) -> &'static BPlusTree {
    // SAFETY: the tree does not move while an `Arc` holds it. The iterator keeps its `Arc` as long
    // as the references, and exposes them only for its own lifetime.
    unsafe { &(*Arc::as_ptr(memtable)).tree }
}

impl fmt::Debug for MemtableIter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = self
            .position
            .map(|at| (at.entry.user().escape_ascii().to_string(), at.entry.trailer()));
        f.debug_struct("MemtableIter").field("key", &key).finish_non_exhaustive()
    }
}
