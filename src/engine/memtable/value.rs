//! A value that keeps its memtable alive.

#![allow(unsafe_code)]

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use super::Memtable;
use super::entry::MemEntry;

/// A value stored in a memtable. It keeps the memtable alive.
#[derive(Clone)]
pub struct MemValue {
    // Valid as long as `_memtable` lives. References to it are bounded by the lifetime of this
    // value.
    entry: MemEntry<'static>,
    _memtable: Arc<Memtable>,
}

// SAFETY: entries are immutable, so any thread may read them.
unsafe impl Send for MemValue {}
// SAFETY: as above.
unsafe impl Sync for MemValue {}

impl MemValue {
    /// Returns the value of `entry`, which must belong to `memtable`.
    pub(super) fn new(memtable: &Arc<Memtable>, entry: MemEntry<'_>) -> MemValue {
        // SAFETY: the entry is in the arena of the memtable that is stored with it, and references
        // to the entry are bounded by the lifetime of this value.
        let entry = unsafe { MemEntry::from_ptr(entry.as_ptr()) };
        MemValue { entry, _memtable: memtable.clone() }
    }
}

impl Deref for MemValue {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.entry.value()
    }
}

impl AsRef<[u8]> for MemValue {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl fmt::Debug for MemValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "b\"{}\"", self.escape_ascii())
    }
}
