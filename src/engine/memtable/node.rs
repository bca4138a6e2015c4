//! B+tree nodes: up to fifteen sorted entries, published through one atomic word.
//!
//! A node's *permutation* records how many of its slots are in use, and their key order. The writer
//! fills the next free slot and then publishes it with one Release store of a new permutation. A
//! reader loads the permutation once (Acquire) and reads only the slots that it lists.
//!
//! Invariants:
//! - Slots are filled in ascending order and never reused. The slots that a permutation lists are
//!   immutable, so a reader may keep using an old permutation indefinitely.
//! - All other fields of a node are set before the node becomes reachable.
//!
//! For each separator, an inner node stores *both* children that were next to it when it was
//! inserted. If two separators point to different children for the gap between them, the separator
//! in the higher slot is newer and correct. Splitting a child into two therefore also takes only
//! one new slot and one store, and no reader ever sees a partial split.

#![allow(unsafe_code)]

use std::cmp::Ordering::{Equal, Greater, Less};
use std::marker::PhantomData;
use std::ptr::NonNull;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicPtr, AtomicU64};

use super::arena::{Arena, Bump, LINE_SIZE};
use super::entry::{MemEntry, SearchKey};
use crate::runtime::cpu_cache::prefetch;

/// Maximum number of entries in a leaf or separators in an inner node. Fifteen four-bit slot
/// indexes and a four-bit count fill one 64-bit word.
pub(super) const SLOT_COUNT: usize = 15;

/// Which slots are in use, in key order: four bits for their count, then four bits per slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Permutation(u64);

impl Permutation {
    /// The first `count` slots in ascending order.
    fn identity(count: usize) -> Permutation {
        let all = 0x0edc_ba98_7654_3210u64;
        Permutation((all & ((1 << (4 * count)) - 1)) << 4 | count as u64)
    }

    /// Number of slots in use.
    pub(super) fn count(self) -> usize {
        (self.0 & 15) as usize
    }

    /// The slot of the entry at `index` in key order.
    fn slot(self, index: usize) -> usize {
        (self.0 >> (4 + 4 * index) & 15) as usize
    }

    /// Returns the permutation with the next free slot inserted at `index`.
    fn with(self, index: usize) -> Permutation {
        let place = 4 + 4 * index;
        let before = self.0 & ((1 << place) - 1);
        let after = self.0 >> place << place << 4;
        Permutation((before | (self.count() as u64) << place | after) + 1)
    }
}

/// The sorted entries of a leaf, or the separators of an inner node. A leaf consists only of this.
#[repr(C, align(64))]
pub(super) struct NodeKeys {
    permutation: AtomicU64,
    /// Length of a prefix that the user keys of all entries share.
    skip: u16,
    inner: bool,
    /// For each slot, the eight key bytes after the shared prefix ([`SearchKey::head`]). A search
    /// compares these first, so it reads few entries.
    heads: [AtomicU64; SLOT_COUNT],
    entries: [AtomicPtr<u8>; SLOT_COUNT],
}

/// A node with children before, between and after its separators.
///
/// A separator is the first entry in its right child's subtree.
#[repr(C, align(64))]
pub(super) struct InnerNode {
    keys: NodeKeys,
    /// The first half holds each separator's left child, and the second half its right child. Both
    /// halves are indexed by the separator's slot.
    children: [AtomicPtr<NodeKeys>; 2 * SLOT_COUNT],
}

/// A leaf takes four cache lines.
const LEAF_SIZE: usize = size_of::<NodeKeys>();
/// An inner node takes eight cache lines.
const INNER_SIZE: usize = size_of::<InnerNode>();
#[cfg(target_pointer_width = "64")]
const _: () = assert!(LEAF_SIZE == 4 * LINE_SIZE && INNER_SIZE == 8 * LINE_SIZE);

/// Where a search ended in a node.
pub(super) struct NodePosition {
    /// Number of entries smaller than the target.
    pub(super) index: usize,
    /// Whether any entry has the same head (eight key bytes after the shared prefix) as the target.
    /// If not, no entry has the target's user key.
    pub(super) head_matches: bool,
}

/// A reference to a leaf or an inner node of an arena that lives at least for `'t`.
#[derive(Clone, Copy)]
pub(super) struct Node<'t> {
    // A pointer rather than a `&NodeKeys`, because a reference would not allow access to the
    // children that follow the keys in an inner node.
    start: NonNull<NodeKeys>,
    arena: PhantomData<&'t Arena>,
}

impl<'t> Node<'t> {
    /// Creates a leaf from at most [`SLOT_COUNT`] entries in key order.
    pub(super) fn leaf(
        arena: &'t Arena,
        bump: &mut Bump,
        skip: usize,
        entries: &[MemEntry<'t>],
    ) -> Node<'t> {
        let start = bump.node(arena, NodeKeys::new(skip, /* inner */ false, entries));
        Node { start, arena: PhantomData }
    }

    /// Creates an inner node from separators in key order and one more child than separators.
    pub(super) fn inner(
        arena: &'t Arena,
        bump: &mut Bump,
        skip: usize,
        separators: &[MemEntry<'t>],
        children: &[Node<'t>],
    ) -> Node<'t> {
        assert!(!separators.is_empty() && children.len() == separators.len() + 1);
        let node = InnerNode {
            keys: NodeKeys::new(skip, /* inner */ true, separators),
            children: [const { AtomicPtr::new(std::ptr::null_mut()) }; 2 * SLOT_COUNT],
        };
        for (slot, pair) in children.windows(2).enumerate() {
            node.set_children(slot, pair[0], pair[1]);
        }
        let start = bump.node(arena, node).cast();
        Node { start, arena: PhantomData }
    }

    /// The node at a pointer that [`Node::as_ptr`] returned.
    ///
    /// # Safety
    /// The arena that the node is in must live for `'t`, and this thread must have obtained the
    /// pointer in a way that also makes the node's bytes visible to it.
    pub(super) unsafe fn from_ptr(start: *mut NodeKeys) -> Node<'t> {
        debug_assert!(!start.is_null(), "null node pointer: the slot was never published");
        // SAFETY: pointers from `as_ptr` are not null.
        Node { start: unsafe { NonNull::new_unchecked(start) }, arena: PhantomData }
    }

    /// A pointer to store in a node.
    pub(super) fn as_ptr(self) -> *mut NodeKeys {
        self.start.as_ptr()
    }

    /// The node's entries or separators.
    pub(super) fn keys(self) -> &'t NodeKeys {
        // SAFETY: the node lives as long as the arena, and everything in it that changes is atomic.
        unsafe { self.start.as_ref() }
    }

    /// Returns the node as an inner node, or `None` if it is a leaf.
    pub(super) fn as_inner(self) -> Option<&'t InnerNode> {
        // SAFETY: as in `keys`. If `inner` is set, the node was created as an `InnerNode`.
        self.keys().inner.then(|| unsafe { self.start.cast().as_ref() })
    }

    /// Prefetches the keys of the node.
    fn prefetch(self) {
        let start = self.as_ptr().cast::<u8>();
        for line in 0..LEAF_SIZE / LINE_SIZE {
            prefetch(start.wrapping_add(line * LINE_SIZE));
        }
    }
}

impl NodeKeys {
    fn new(skip: usize, inner: bool, entries: &[MemEntry<'_>]) -> NodeKeys {
        assert!(entries.len() <= SLOT_COUNT && skip <= usize::from(u16::MAX));
        let keys = NodeKeys {
            permutation: AtomicU64::new(Permutation::identity(entries.len()).0),
            skip: skip as u16,
            inner,
            heads: [const { AtomicU64::new(0) }; SLOT_COUNT],
            entries: [const { AtomicPtr::new(std::ptr::null_mut()) }; SLOT_COUNT],
        };
        for (slot, entry) in entries.iter().enumerate() {
            keys.set(slot, *entry);
        }
        keys
    }

    /// Loads the node's permutation: the slots in use, in key order. All other methods take it as
    /// an argument, so that a search sees a consistent state of the node.
    pub(super) fn permutation(&self) -> Permutation {
        Permutation(self.permutation.load(Acquire))
    }

    /// Length of a prefix that all user keys in the node share.
    pub(super) fn skip(&self) -> usize {
        usize::from(self.skip)
    }

    /// The entry at `index` in key order.
    pub(super) fn entry(&self, permutation: Permutation, index: usize) -> MemEntry<'_> {
        debug_assert!(index < permutation.count());
        let start = self.entries[permutation.slot(index)].load(Relaxed);
        // SAFETY: the slot was filled before the permutation that lists it was published, and the
        // permutation was loaded with Acquire. Nodes and entries live in the same arena, so a
        // reference to the entry may live as long as a reference to the node.
        unsafe { MemEntry::from_ptr(start) }
    }

    /// All entries in key order.
    pub(super) fn entries(&self, permutation: Permutation) -> impl Iterator<Item = MemEntry<'_>> {
        (0..permutation.count()).map(move |index| self.entry(permutation, index))
    }

    /// Finds the target's position among the entries. The target must begin with their common
    /// prefix.
    pub(super) fn find(&self, permutation: Permutation, target: SearchKey<'_>) -> NodePosition {
        let skip = self.skip();
        let head = target.head(skip);

        // Count the smaller and the equal heads. The order of the slots does not matter for that.
        let mut index = 0;
        let mut same = 0;
        for slot in &self.heads[..permutation.count()] {
            let other = slot.load(Relaxed);
            index += usize::from(other < head);
            same += usize::from(other == head);
        }

        // Binary search among the entries whose head equals that of the target.
        let mut end = index + same;
        while index < end {
            let middle = index.midpoint(end);
            match self.entry(permutation, middle).key().compare_from(skip, target) {
                Less => index = middle + 1,
                Equal | Greater => end = middle,
            }
        }
        NodePosition { index, head_matches: same > 0 }
    }

    /// Like [`NodeKeys::find`], but the target need not start with the common prefix.
    pub(super) fn find_any(&self, permutation: Permutation, target: SearchKey<'_>) -> NodePosition {
        match self.compare_prefix(permutation, target) {
            Less => NodePosition { index: 0, head_matches: false },
            Equal => self.find(permutation, target),
            Greater => NodePosition { index: permutation.count(), head_matches: false },
        }
    }

    /// Compares the target's beginning with the common prefix of the entries.
    pub(super) fn compare_prefix(
        &self,
        permutation: Permutation,
        target: SearchKey<'_>,
    ) -> std::cmp::Ordering {
        if self.skip == 0 {
            return Equal;
        }
        let skipped = &self.entry(permutation, 0).user()[..self.skip()];
        let size = skipped.len().min(target.user.len());
        target.user[..size].cmp(skipped)
    }

    /// Publishes a new entry at `index`. Only the writer may call this, and a slot must be free.
    pub(super) fn insert(&self, permutation: Permutation, index: usize, entry: MemEntry<'_>) {
        self.set(permutation.count(), entry);
        self.permutation.store(permutation.with(index).0, Release);
    }

    fn set(&self, slot: usize, entry: MemEntry<'_>) {
        self.heads[slot].store(entry.key().head(self.skip()), Relaxed);
        self.entries[slot].store(entry.as_ptr(), Relaxed);
    }
}

impl InnerNode {
    /// The separators.
    pub(super) fn keys(&self) -> &NodeKeys {
        &self.keys
    }

    /// The child before the separator at `index`, or after the last one.
    pub(super) fn child(&self, permutation: Permutation, index: usize) -> Node<'_> {
        let left = if index < permutation.count() { permutation.slot(index) + 1 } else { 0 };
        let right = if index > 0 { permutation.slot(index - 1) + 1 } else { 0 };
        // The separators on both sides of the gap each point to a child. The one in the higher slot
        // is newer and therefore correct. `left` and `right` are the slot number plus 1, or 0 if
        // there is no separator on that side. A node has at least one separator.
        let place = if right > left { SLOT_COUNT + right - 1 } else { left - 1 };
        let start = self.children[place].load(Relaxed);
        // SAFETY: as in `NodeKeys::entry`.
        let node = unsafe { Node::from_ptr(start) };
        node.prefetch();
        node
    }

    /// Publishes the split of the child at `index` into two. Only the writer may call this, and a
    /// slot must be free.
    pub(super) fn insert(
        &self,
        permutation: Permutation,
        index: usize,
        separator: MemEntry<'_>,
        left: Node<'_>,
        right: Node<'_>,
    ) {
        self.set_children(permutation.count(), left, right);
        self.keys.insert(permutation, index, separator);
    }

    fn set_children(&self, slot: usize, left: Node<'_>, right: Node<'_>) {
        self.children[slot].store(left.as_ptr(), Relaxed);
        self.children[SLOT_COUNT + slot].store(right.as_ptr(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Inserts at pseudo-random places and does the same to a vector of slots.
    #[test]
    fn a_permutation_is_a_sorted_list_of_slots() {
        let mut random = 1u64;
        for _ in 0..1000 {
            let mut permutation = Permutation::identity(0);
            let mut slots = Vec::new();
            for slot in 0..SLOT_COUNT {
                random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                let index = (random >> 33) as usize % (slot + 1);
                slots.insert(index, slot);
                permutation = permutation.with(index);
                assert_eq!(permutation.count(), slots.len());
                let listed: Vec<_> = (0..=slot).map(|i| permutation.slot(i)).collect();
                assert_eq!(listed, slots);
            }
        }
        for count in 0..=SLOT_COUNT {
            let permutation = Permutation::identity(count);
            assert_eq!(permutation.count(), count);
            assert!((0..count).all(|index| permutation.slot(index) == index));
        }
    }

    /// Splits children of one inner node in pseudo-random order, and mirrors each split in a
    /// vector. Every permutation, old ones included, must yield the children that the vector had at
    /// that time.
    #[test]
    fn the_newer_separator_determines_the_child() {
        let (arena, mut bump) = Arena::new();
        let mut entry = |n: usize| {
            let user = [n as u8];
            let key = SearchKey { user: &user, trailer: crate::format::key::Trailer(0) };
            MemEntry::write(&arena, &mut bump, key, b"", None)
        };
        let entries: Vec<_> = (0..200).map(&mut entry).collect();
        let (node_arena, mut bump) = Arena::new();
        let mut leaf = || Node::leaf(&node_arena, &mut bump, 0, &[]);
        let leaves: Vec<_> = (0..64).map(|_| leaf()).collect();

        for seed in 0..200usize {
            let mut fresh = leaves.iter().copied();
            let mut next = || fresh.next().expect("enough leaves");
            let mut children = vec![next(), next()];
            let mut separators = vec![100usize];
            let node = Node::inner(&node_arena, &mut bump, 0, &[entries[100]], &children);
            let inner = node.as_inner().expect("an inner node");
            let mut states = vec![(inner.keys().permutation(), children.clone())];

            for round in 1..SLOT_COUNT {
                let n = (seed * 31 + round * round * 57) % 200;
                if separators.contains(&n) {
                    continue;
                }
                let permutation = inner.keys().permutation();
                let target = entries[n].key();
                let index = inner.keys().find(permutation, target).index;
                assert_eq!(index, separators.iter().filter(|s| **s <= n).count());
                let left = next();
                let right = next();
                inner.insert(permutation, index, entries[n], left, right);
                separators.insert(index, n);
                children.splice(index..=index, [left, right]);
                states.push((inner.keys().permutation(), children.clone()));
            }

            for (permutation, children) in &states {
                for (index, child) in children.iter().enumerate() {
                    assert_eq!(inner.child(*permutation, index).as_ptr(), child.as_ptr());
                }
            }
        }
    }
}
