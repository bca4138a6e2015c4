//! What the live page shows of memtables.

use std::sync::Arc;

use super::Db;
use crate::engine::memtable::Memtable;

/// What a memtable holds, in a size that does not depend on it.
#[derive(Clone, Debug)]
pub(crate) struct MemtableOutline {
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
    /// Stored keys in their order: the first, the last and, unless there are very many, three that divide it into quarters.
    pub(crate) keys: Vec<Vec<u8>>,
}

impl MemtableOutline {
    /// The most entries that are walked over to find the quarters.
    const WALKED_MAX: u64 = 20_000;

    fn of(memtable: &Arc<Memtable>) -> MemtableOutline {
        let (entries, mut iter, mut keys) = (memtable.entries(), memtable.iter(), Vec::new());
        iter.first();
        keys.extend(iter.valid().then(|| iter.key().0.to_vec()));
        for _ in 0..if entries <= Self::WALKED_MAX { 3 } else { 0 } {
            (0..entries / 4).for_each(|_| iter.next());
            keys.extend(iter.valid().then(|| iter.key().0.to_vec()));
        }
        iter.last();
        keys.extend(iter.valid().then(|| iter.key().0.to_vec()));
        keys.dedup();
        MemtableOutline { entries, bytes: memtable.size_bytes(), keys }
    }
}

impl Db {
    /// The memtables, newest first.
    pub(crate) fn memtable_outlines(&self) -> Vec<MemtableOutline> {
        self.reader.superversion.load_full().memtables().map(MemtableOutline::of).collect()
    }
}
