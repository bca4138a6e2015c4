//! Samples the keys of a memtable, without reading most of its leaves.

use super::Memtable;
use super::node::Node;
use crate::format::key::Trailer;

/// The most entries of one leaf that are compared with their predecessors.
const COMPARED_MAX: usize = 6;

/// Receives a key, the trailer of its newest version, and the number of keys that it stands for.
type Visitor<'a> = dyn FnMut(&[u8], Trailer, f64) + 'a;

impl Memtable {
    /// Visits some of the keys. A key is no more likely to be chosen for having many versions.
    pub(crate) fn sample_keys(&self, visit: &mut Visitor<'_>) {
        sample_below(self.tree.root(), visit);
    }
}

fn sample_below(node: Node<'_>, visit: &mut Visitor<'_>) {
    let Some(inner) = node.as_inner() else { return sample_leaf(node, 1, visit) };
    let permutation = inner.keys().permutation();
    let child_count = permutation.count() + 1;
    let middle = inner.child(permutation, child_count / 2);
    if middle.as_inner().is_none() {
        return sample_leaf(middle, child_count, visit);
    }
    for index in 0..child_count {
        sample_below(inner.child(permutation, index), visit);
    }
}

/// Samples a leaf that stands for `leaf_count` leaves.
fn sample_leaf(leaf: Node<'_>, leaf_count: usize, visit: &mut Visitor<'_>) {
    let keys = leaf.keys();
    let permutation = keys.permutation();
    let compared = permutation.count().saturating_sub(1).min(COMPARED_MAX);
    for index in 1..=compared {
        let entry = keys.entry(permutation, index);
        if entry.user() != keys.entry(permutation, index - 1).user() {
            let weight = (leaf_count * permutation.count()) as f64 / compared as f64;
            visit(entry.user(), entry.trailer(), weight);
        }
    }
}
