//! A view of a store whose keys are filtered and reordered, such as the records of an IndexedDB.

use std::sync::Arc;

use super::ForeignStore;
use crate::format::keyspace::Keyspace;

/// Replaces a user key for sorting, or returns `None` to skip the key.
pub(super) type KeyMap = fn(&[u8]) -> Option<Vec<u8>>;

impl ForeignStore {
    pub(crate) fn with_key_map(&self, key_map: KeyMap) -> ForeignStore {
        let mut store = ForeignStore { key_map: Some(key_map), sorted_wals: None, ..self.clone() };
        // The order and range of an SSTable's keys do not hold for the mapped keys.
        for table in Arc::make_mut(&mut store.tables) {
            table.is_ordered = false;
            table.span = table.shape.all();
        }
        store
    }

    /// Applies the key map, if there is one, to a stored key.
    pub(super) fn map_key(&self, stored: Vec<u8>) -> Option<Vec<u8>> {
        let Some(key_map) = self.key_map else { return Some(stored) };
        let (keyspace, key) = Keyspace::split(&stored);
        Some(keyspace.key(key_map(key)?).into_stored())
    }
}
