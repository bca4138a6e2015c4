//! Summaries of the memtables, for the web UI.

use std::sync::Arc;

use super::Db;
use crate::engine::memtable::Memtable;

/// A summary of a memtable. Its size does not depend on the size of the memtable.
#[derive(Clone, Debug)]
pub(crate) struct MemtableSummary {
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
    /// A sorted sample of stored keys: the first, the last and, unless the memtable is very large,
    /// the three quartiles.
    pub(crate) keys: Vec<Vec<u8>>,
}

impl MemtableSummary {
    /// The quartiles are computed only for memtables with at most this many entries.
    const SCAN_ENTRIES_MAX: u64 = 20_000;

    fn of(memtable: &Arc<Memtable>) -> MemtableSummary {
        let entries = memtable.entries();
        let mut iter = memtable.iter();
        let mut keys = Vec::new();

        iter.first();
        if iter.valid() {
            keys.push(iter.key().0.to_vec());
        }

        if entries <= Self::SCAN_ENTRIES_MAX {
            for _quartile in 1..=3 {
                for _ in 0..entries / 4 {
                    iter.next();
                }
                if iter.valid() {
                    keys.push(iter.key().0.to_vec());
                }
            }
        }

        iter.last();
        if iter.valid() {
            keys.push(iter.key().0.to_vec());
        }

        keys.dedup();
        MemtableSummary { entries, bytes: memtable.size_bytes(), keys }
    }
}

impl Db {
    /// Returns a summary of each memtable, newest first.
    pub(crate) fn memtable_summaries(&self) -> Vec<MemtableSummary> {
        self.reader.superversion.load_full().memtables().map(MemtableSummary::of).collect()
    }
}
