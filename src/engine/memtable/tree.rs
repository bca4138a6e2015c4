//! The B+tree: how readers find a leaf, and how the writer splits one.
//!
//! Invariants:
//! - Each change becomes visible with one Release store, either of a node's permutation or of the
//!   root.
//! - A node that was split is never changed again. A reader that still holds it finds every entry
//!   that it had at the split. This is sufficient because a reader loads the visible sequence
//!   number (Acquire) before it searches, so even a stale node has every entry visible to that
//!   reader.
//! - A node's `skip` is at most the length of the common prefix of its bounds. Every key between
//!   the bounds has that prefix, so searches need not compare it.
//! - At the edges of the tree, where a bound is missing, `skip` is 0. There are two exceptions, and
//!   in both, readers do compare the prefix. The root uses the common prefix of its separators, and
//!   is replaced by a copy instead of being changed. The last leaf guesses a prefix from its
//!   entries, and the writer splits it when a key does not match.

#![allow(unsafe_code)]

use std::cmp::Ordering::Less;
use std::sync::atomic::AtomicPtr;
use std::sync::atomic::Ordering::{Acquire, Release};

use super::arena::{Adopted, Arena, Bump};
use super::entry::{MemEntry, SearchKey};
use super::node::{InnerNode, Node, NodeKeys, Permutation, SLOT_COUNT};
use crate::format::key::common_size;

/// The tree as readers see it.
pub(super) struct BPlusTree {
    root: AtomicPtr<NodeKeys>,
    arena: Arena,
}

/// The writer's part of a tree; there is exactly one per tree.
pub(super) struct TreeWriter {
    bump: Bump,
    /// The last leaf, to which ascending keys are appended without a search.
    last: *mut NodeKeys,
}

// SAFETY: the pointer is to a node of this writer's tree, which may be used from any thread.
unsafe impl Send for TreeWriter {}

/// An inner node on the path down, its permutation, and the child that was taken.
#[derive(Clone, Copy)]
pub(super) struct PathStep<'t> {
    pub(super) inner: &'t InnerNode,
    pub(super) permutation: Permutation,
    pub(super) index: usize,
}

/// Where a search ended: at `index` in a leaf with this `permutation`.
pub(super) struct LeafPosition<'t> {
    pub(super) leaf: Node<'t>,
    pub(super) permutation: Permutation,
    pub(super) index: usize,
    /// Whether any entry of the leaf has the same head (eight key bytes after the shared prefix) as
    /// the target. If not, no entry has the target's user key.
    pub(super) head_matches: bool,
    /// The first entry after the leaf.
    pub(super) upper: Option<MemEntry<'t>>,
}

/// The result of splitting a node: a separator and two children for its parent.
struct Split<'t> {
    separator: MemEntry<'t>,
    left: Node<'t>,
    right: Node<'t>,
}

impl BPlusTree {
    /// Creates an empty tree and its only writer.
    pub(super) fn new() -> (BPlusTree, TreeWriter) {
        let (arena, mut bump) = Arena::new();
        let last = Node::leaf(&arena, &mut bump, 0, &[]).as_ptr();
        let tree = BPlusTree { root: AtomicPtr::new(last), arena };
        (tree, TreeWriter { bump, last })
    }

    pub(super) fn has_large_entries(&self) -> bool {
        self.arena.has_large()
    }

    /// Total size of all chunks, used or not.
    pub(super) fn allocated(&self) -> u64 {
        self.arena.allocated()
    }

    /// The current root.
    pub(super) fn root(&self) -> Node<'_> {
        // SAFETY: the root is a node in this tree's arena, published with Release.
        unsafe { Node::from_ptr(self.root.load(Acquire)) }
    }

    /// Finds the leaf for the target, and the position in it of the first entry not smaller than
    /// the target. Calls `visit` for each inner node on the way.
    pub(super) fn find<'t>(
        &'t self,
        target: SearchKey<'_>,
        mut visit: impl FnMut(PathStep<'t>),
    ) -> LeafPosition<'t> {
        let mut node = self.root();
        let mut upper = None;
        let mut at_root = true;
        while let Some(inner) = node.as_inner() {
            let permutation = inner.keys().permutation();
            let found = if at_root {
                inner.keys().find_any(permutation, target)
            } else {
                inner.keys().find(permutation, target)
            };
            at_root = false;
            // If the target equals a separator, the search also takes the left child. The separator
            // is then returned as `upper`.
            let index = found.index;
            if index < permutation.count() {
                upper = Some(inner.keys().entry(permutation, index));
            }
            visit(PathStep { inner, permutation, index });
            node = inner.child(permutation, index);
        }

        // Only the last leaf has no upper bound. Its prefix is a guess, so it must be compared.
        let keys = node.keys();
        let permutation = keys.permutation();
        let found = match upper {
            Some(_) => keys.find(permutation, target),
            None => keys.find_any(permutation, target),
        };
        LeafPosition {
            leaf: node,
            permutation,
            index: found.index,
            head_matches: found.head_matches,
            upper,
        }
    }
}

impl<'t> LeafPosition<'t> {
    /// The first entry not smaller than the target.
    pub(super) fn entry(&self) -> Option<MemEntry<'t>> {
        if self.index < self.permutation.count() {
            Some(self.leaf.keys().entry(self.permutation, self.index))
        } else {
            self.upper
        }
    }

    /// Whether an entry of this leaf may have the target's user key.
    pub(super) fn may_match(&self) -> bool {
        self.head_matches || self.index == self.permutation.count()
    }
}

impl TreeWriter {
    /// Total size of all entries and nodes, including nodes replaced by a split.
    pub(super) fn used(&self) -> u64 {
        self.bump.used()
    }

    /// Inserts an entry. Its internal key must be new.
    pub(super) fn insert<'t>(
        &mut self,
        tree: &'t BPlusTree,
        key: SearchKey<'_>,
        value: &[u8],
        adopted: Option<Adopted<'t>>,
    ) -> MemEntry<'t> {
        let entry = MemEntry::write(&tree.arena, &mut self.bump, key, value, adopted);
        if self.append(entry) {
            return entry;
        }

        let place = tree.find(key, |_| ());
        debug_assert!(place.entry().is_none_or(|next| next.key().compare(key).is_gt()));
        if place.permutation.count() < SLOT_COUNT && fits(&place, key) {
            place.leaf.keys().insert(place.permutation, place.index, entry);
        } else {
            self.insert_splitting(tree, entry);
        }
        entry
    }

    /// Transfers ownership of the buffer to the tree's arena.
    pub(super) fn adopt<'t>(&mut self, tree: &'t BPlusTree, bytes: Vec<u8>) -> Adopted<'t> {
        self.bump.adopt(&tree.arena, bytes)
    }

    /// Appends to the last leaf, if the entry belongs there and there is room.
    fn append(&self, entry: MemEntry<'_>) -> bool {
        // SAFETY: `last` is a node in the same arena as the entry.
        let last = unsafe { Node::from_ptr(self.last) }.keys();
        let permutation = last.permutation();
        let count = permutation.count();
        let can_append = (1..SLOT_COUNT).contains(&count)
            && last.entry(permutation, count - 1).key().compare(entry.key()) == Less
            && last.compare_prefix(permutation, entry.key()).is_eq();
        if can_append {
            last.insert(permutation, count, entry);
        }
        can_append
    }

    /// Inserts into a leaf that is full or whose guessed prefix is wrong. Splits the leaf, and then
    /// each full inner node above it.
    fn insert_splitting<'t>(&mut self, tree: &'t BPlusTree, entry: MemEntry<'t>) {
        let mut path = Vec::with_capacity(8);
        let place = tree.find(entry.key(), |step| path.push(step));
        let mut split = self.split_leaf(&tree.arena, &path, &place, entry);
        if place.upper.is_none() {
            self.last = split.right.as_ptr();
        }

        while let Some(step) = path.pop() {
            let PathStep { inner, permutation, index } = step;
            if permutation.count() == SLOT_COUNT {
                split = self.split_inner(&tree.arena, &path, step, split);
            } else if path.is_empty() {
                let (separators, children) = gather(step, split);
                return self.replace_root(tree, &separators, &children);
            } else {
                return inner.insert(permutation, index, split.separator, split.left, split.right);
            }
        }
        self.replace_root(tree, &[split.separator], &[split.left, split.right]);
    }

    fn replace_root<'t>(
        &mut self,
        tree: &'t BPlusTree,
        separators: &[MemEntry<'t>],
        children: &[Node<'t>],
    ) {
        let first = separators[0];
        let last = separators[separators.len() - 1];
        let root = self.inner(&tree.arena, Some(first), separators, Some(last), children);
        tree.root.store(root.as_ptr(), Release);
    }

    /// Splits a leaf so that the new entry is in one of the two.
    ///
    /// If the entry goes after a full leaf, that leaf is kept and gets a new neighbour, so that
    /// ascending keys leave full leaves and nothing is copied. The same applies to descending keys.
    fn split_leaf<'t>(
        &mut self,
        arena: &'t Arena,
        path: &[PathStep<'t>],
        place: &LeafPosition<'t>,
        entry: MemEntry<'t>,
    ) -> Split<'t> {
        let (lower, upper) = bounds(path);
        let mut entries: Vec<_> = place.leaf.keys().entries(place.permutation).collect();
        let count = entries.len();
        entries.insert(place.index, entry);

        if place.index == count {
            let left = if fits(place, entry.key()) {
                place.leaf
            } else {
                self.leaf(arena, lower, &entries[..count], Some(entry))
            };
            let right = self.leaf_after(arena, entries[0], &[entry], upper);
            return Split { separator: entry, left, right };
        }
        if place.index == 0 {
            let left = self.leaf(arena, lower, &[entry], Some(entries[1]));
            return Split { separator: entries[1], left, right: place.leaf };
        }

        let (left, right) = entries.split_at(entries.len() / 2);
        let separator = right[0];
        let left = self.leaf(arena, lower, left, Some(separator));
        let right = self.leaf_after(arena, right[right.len() - 1], right, upper);
        Split { separator, left, right }
    }

    /// Splits a full inner node after one of its children was split.
    fn split_inner<'t>(
        &mut self,
        arena: &'t Arena,
        path: &[PathStep<'t>],
        step: PathStep<'t>,
        split: Split<'t>,
    ) -> Split<'t> {
        let (lower, upper) = bounds(path);
        let index = step.index;
        let (separators, children) = gather(step, split);

        // Choose the split point so that ascending or descending inserts leave full nodes, as
        // `split_leaf` does.
        let middle = match index {
            0 => 1,
            SLOT_COUNT => SLOT_COUNT - 1,
            _ => separators.len() / 2,
        };

        let separator = separators[middle];
        let left =
            self.inner(arena, lower, &separators[..middle], Some(separator), &children[..=middle]);
        let right = self.inner(
            arena,
            Some(separator),
            &separators[middle + 1..],
            upper,
            &children[middle + 1..],
        );
        Split { separator, left, right }
    }

    /// Creates a leaf between two bounds.
    fn leaf<'t>(
        &mut self,
        arena: &'t Arena,
        lower: Option<MemEntry<'t>>,
        entries: &[MemEntry<'t>],
        upper: Option<MemEntry<'t>>,
    ) -> Node<'t> {
        Node::leaf(arena, &mut self.bump, skip_between(lower, upper), entries)
    }

    /// Creates a leaf whose lower bound is its first entry. If there is no upper bound, the prefix
    /// of the leaf's future keys is unknown. It is then guessed from the prefix that the first
    /// entry shares with `like`.
    fn leaf_after<'t>(
        &mut self,
        arena: &'t Arena,
        like: MemEntry<'t>,
        entries: &[MemEntry<'t>],
        upper: Option<MemEntry<'t>>,
    ) -> Node<'t> {
        if upper.is_some() {
            return self.leaf(arena, Some(entries[0]), entries, upper);
        }
        // Guess a prefix that is three bytes shorter than the shared one. Keys that end in a
        // decimal counter then outgrow the guess only once in a thousand leaves. Five of the eight
        // key bytes cached in the node still distinguish keys.
        let skip = common_size(like.user(), entries[0].user()).saturating_sub(3);
        Node::leaf(arena, &mut self.bump, skip, entries)
    }

    /// Creates an inner node between two bounds.
    fn inner<'t>(
        &mut self,
        arena: &'t Arena,
        lower: Option<MemEntry<'t>>,
        separators: &[MemEntry<'t>],
        upper: Option<MemEntry<'t>>,
        children: &[Node<'t>],
    ) -> Node<'t> {
        Node::inner(arena, &mut self.bump, skip_between(lower, upper), separators, children)
    }
}

/// Returns copies of an inner node's separators and children, with `split` replacing one child.
fn gather<'t>(step: PathStep<'t>, split: Split<'t>) -> (Vec<MemEntry<'t>>, Vec<Node<'t>>) {
    let PathStep { inner, permutation, index } = step;
    let mut separators: Vec<_> = inner.keys().entries(permutation).collect();
    let mut children: Vec<_> =
        (0..=permutation.count()).map(|index| inner.child(permutation, index)).collect();
    separators.insert(index, split.separator);
    children.splice(index..=index, [split.left, split.right]);
    (separators, children)
}

/// Whether the key starts with the leaf's common prefix. The result can be false only for the last
/// leaf, whose prefix is a guess.
fn fits(place: &LeafPosition<'_>, key: SearchKey<'_>) -> bool {
    place.upper.is_some() || place.leaf.keys().compare_prefix(place.permutation, key).is_eq()
}

/// The bounds of the node below `path`: the nearest separators to its left and right.
fn bounds<'t>(path: &[PathStep<'t>]) -> (Option<MemEntry<'t>>, Option<MemEntry<'t>>) {
    let lower = path.iter().rev().find(|step| step.index > 0);
    let upper = path.iter().rev().find(|step| step.index < step.permutation.count());
    (
        lower.map(|step| step.inner.keys().entry(step.permutation, step.index - 1)),
        upper.map(|step| step.inner.keys().entry(step.permutation, step.index)),
    )
}

/// Returns the length of a prefix that all keys between the two bounds share.
pub(super) fn skip_between(lower: Option<MemEntry<'_>>, upper: Option<MemEntry<'_>>) -> usize {
    match (lower, upper) {
        (Some(lower), Some(upper)) => common_size(lower.user(), upper.user()),
        _ => 0,
    }
}
