//! Sorts any number of items in bounded memory, using multiple passes. The caller offers all items,
//! and the window keeps the smallest ones that fit the budget. After consuming them, the caller
//! offers all items again to fill the next window.

use std::collections::BTreeMap;

#[derive(Debug)]
pub(super) struct SortWindow<K, V> {
    /// The items in the window, each with its memory size in bytes.
    kept: BTreeMap<K, (V, u64)>,
    size: u64,
    budget: u64,
    /// The inclusive lower bound of this window. Smaller keys were in an earlier window. The
    /// exclusive upper bound is `limit`.
    pub(super) floor: Option<K>,
    pub(super) limit: Option<K>,
}

impl<K: Ord, V> SortWindow<K, V> {
    pub(super) fn new(budget: u64) -> SortWindow<K, V> {
        SortWindow { kept: BTreeMap::new(), size: 0, budget, floor: None, limit: None }
    }

    /// Keeps the item if its key belongs to the current window. `value` is called only in that
    /// case.
    pub(super) fn offer(&mut self, key: K, size: u64, value: impl FnOnce() -> V) {
        let is_late = self.limit.as_ref().is_some_and(|limit| key >= *limit);
        if is_late || self.floor.as_ref().is_some_and(|floor| key < *floor) {
            return;
        }
        self.size += size;
        self.kept.insert(key, (value(), size));
        while self.size > self.budget
            && self.kept.len() > 1
            && let Some((key, (_, size))) = self.kept.pop_last()
        {
            self.size -= size;
            self.limit = Some(key);
        }
    }

    /// Makes the following windows at least this large.
    pub(super) fn raise_budget(&mut self, budget: u64) {
        self.budget = self.budget.max(budget);
    }

    pub(super) fn first(&self) -> Option<(&K, &V)> {
        self.kept.first_key_value().map(|(key, (value, _))| (key, value))
    }

    /// Drops the first item, and returns whether the caller must offer all items again.
    pub(super) fn advance(&mut self) -> bool {
        self.kept.pop_first();
        let is_used_up = self.kept.is_empty() && self.limit.is_some();
        if is_used_up {
            self.floor = self.limit.take();
            self.size = 0;
        }
        is_used_up
    }
}
