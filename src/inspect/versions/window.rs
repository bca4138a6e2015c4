//! Sorts any amount in bounded memory: everything is offered, and what comes first is kept, as much as fits the budget. Once that
//! is consumed, everything is offered again for the next part.

use std::collections::BTreeMap;

#[derive(Debug)]
pub(in crate::inspect) struct SortWindow<K, V> {
    /// With the bytes of memory that each takes.
    kept: BTreeMap<K, (V, u64)>,
    size: u64,
    budget: u64,
    /// What is before the floor was in an earlier window; what is from the limit on comes in a later one.
    pub(in crate::inspect) floor: Option<K>,
    pub(in crate::inspect) limit: Option<K>,
}

impl<K: Ord, V> SortWindow<K, V> {
    pub(in crate::inspect) fn new(budget: u64) -> SortWindow<K, V> {
        SortWindow { kept: BTreeMap::new(), size: 0, budget, floor: None, limit: None }
    }

    /// Keeps it if it is its turn; only then is `value` called.
    pub(in crate::inspect) fn offer(&mut self, key: K, size: u64, value: impl FnOnce() -> V) {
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
            (self.size, self.limit) = (self.size - size, Some(key));
        }
    }

    /// Makes the following windows at least this large.
    pub(super) fn raise_budget(&mut self, budget: u64) {
        self.budget = self.budget.max(budget);
    }

    pub(in crate::inspect) fn first(&self) -> Option<(&K, &V)> {
        self.kept.first_key_value().map(|(key, (value, _))| (key, value))
    }

    /// Drops the first, and returns whether everything must be offered again.
    pub(in crate::inspect) fn advance(&mut self) -> bool {
        self.kept.pop_first();
        let is_used_up = self.kept.is_empty() && self.limit.is_some();
        if is_used_up {
            (self.floor, self.size) = (self.limit.take(), 0);
        }
        is_used_up
    }
}
