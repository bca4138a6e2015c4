//! Keys that clients watch: `EXEC` does nothing if one has changed since `WATCH`.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

/// A key and its database.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct DatabaseKey {
    pub(crate) database: usize,
    pub(crate) key: Vec<u8>,
}

/// The watched keys of all clients.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    /// The number of watched keys, which is usually zero.
    count: AtomicUsize,
    keys: Mutex<HashMap<DatabaseKey, KeyWatch>>,
}

#[derive(Debug, Default)]
struct KeyWatch {
    watchers: usize,
    changes: u64,
}

/// A key that a client watches.
#[derive(Clone, Debug)]
pub(crate) struct WatchedKey {
    /// The value's expiry time. Expiry is treated as a change.
    pub(crate) expires_ms: Option<u64>,
    changes: u64,
}

impl Watches {
    /// Starts to watch a key.
    pub(crate) fn watch(&self, key: &DatabaseKey, expires_ms: Option<u64>) -> WatchedKey {
        let mut keys = self.keys.lock();
        let watch = keys.entry(key.clone()).or_default();
        watch.watchers += 1;
        let changes = watch.changes;
        self.count.store(keys.len(), Ordering::Release);
        WatchedKey { expires_ms, changes }
    }

    /// Whether a key has changed since a client began to watch it.
    pub(crate) fn has_changed(&self, key: &DatabaseKey, watched: &WatchedKey) -> bool {
        self.keys.lock().get(key).is_none_or(|watch| watch.changes != watched.changes)
    }

    /// Stops watching a key.
    pub(crate) fn release(&self, key: &DatabaseKey) {
        let mut keys = self.keys.lock();
        let Some(watch) = keys.get_mut(key) else { return };
        watch.watchers -= 1;
        if watch.watchers == 0 {
            keys.remove(key);
        }
        self.count.store(keys.len(), Ordering::Release);
    }

    /// Whether any key is watched.
    #[inline]
    pub(crate) fn any(&self) -> bool {
        self.count.load(Ordering::Acquire) > 0
    }

    /// Records that a key has changed.
    pub(crate) fn touch(&self, database: usize, key: &[u8]) {
        if let Some(watch) = self.keys.lock().get_mut(&DatabaseKey { database, key: key.to_vec() })
        {
            watch.changes += 1;
        }
    }

    /// Records that any key may have changed.
    pub(crate) fn touch_all(&self) {
        for watch in self.keys.lock().values_mut() {
            watch.changes += 1;
        }
    }

    /// The watched keys of a database.
    pub(crate) fn keys(&self, database: usize) -> Vec<Vec<u8>> {
        let keys = self.keys.lock();
        keys.keys().filter(|it| it.database == database).map(|it| it.key.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watch_detects_only_later_changes() {
        let watches = Watches::default();
        let key = |database| DatabaseKey { database, key: b"a".to_vec() };
        watches.touch(0, b"a");
        let early = watches.watch(&key(0), None);
        let other = watches.watch(&key(1), None);
        watches.touch(0, b"a");
        let late = watches.watch(&key(0), None);

        assert_eq!(watches.keys(1), [b"a"]);
        assert!(watches.has_changed(&key(0), &early));
        assert!(!watches.has_changed(&key(1), &other) && !watches.has_changed(&key(0), &late));

        for database in [0, 1, 0] {
            watches.release(&key(database));
        }
        assert!(!watches.any());
    }
}
