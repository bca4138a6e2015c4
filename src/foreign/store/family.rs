//! Column families: their mapping to keyspaces, and their key order.

use std::collections::BTreeSet;

use crate::KeyInterval;
use crate::format::keyspace::Keyspace;

/// The comparator of Chromium's IndexedDB.
pub(crate) const INDEXEDDB_COMPARATOR: &str = "idb_cmp1";

/// The names of the bytewise comparators: the default of all three engines, and that of MyRocks.
const BYTEWISE: [&str; 2] = ["leveldb.BytewiseComparator", "RocksDB_SE_v3.10"];
/// The names of the reverse bytewise comparators of RocksDB and MyRocks.
const REVERSED: [&str; 2] = ["rocksdb.ReverseBytewiseComparator", "rev:RocksDB_SE_v3.10"];
/// The comparator of the Python package rocksdict. It orders two integers by their value, and any
/// other two keys by their bytes.
const ROCKSDICT: &str = "rocksdict";
/// The first byte of an integer key of rocksdict.
const ROCKSDICT_INTEGER: u8 = 3;
/// The comparators with an order of their own that are known to treat only identical keys as equal.
const EXACT: [&str; 3] = [INDEXEDDB_COMPARATOR, ROCKSDICT, "pebble.internal.testkeys"];
/// The suffix of a comparator's name if keys end with an eight-byte timestamp.
const TIMESTAMP_SUFFIX: &str = ".u64ts";

/// The order of a comparator, ignoring timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyOrder {
    Bytes,
    Reversed,
    Rocksdict,
    Unknown,
}

impl KeyOrder {
    /// Returns the order of a comparator. Without a name, it is the default comparator.
    pub(crate) fn of(comparator: Option<&str>) -> KeyOrder {
        match comparator.unwrap_or(BYTEWISE[0]).trim_end_matches(TIMESTAMP_SUFFIX) {
            name if BYTEWISE.contains(&name) => KeyOrder::Bytes,
            name if REVERSED.contains(&name) => KeyOrder::Reversed,
            ROCKSDICT => KeyOrder::Rocksdict,
            _ => KeyOrder::Unknown,
        }
    }

    /// Whether a comparator orders whole keys by their bytes, as BeachDB does.
    pub(crate) fn is_plain(comparator: Option<&str>) -> bool {
        KeyOrder::of(comparator) == KeyOrder::Bytes && !has_timestamps(comparator)
    }
}

/// Whether the keys of a comparator end with a timestamp.
pub(super) fn has_timestamps(comparator: Option<&str>) -> bool {
    comparator.is_some_and(|name| name.ends_with(TIMESTAMP_SUFFIX))
}

/// The known metadata of a column family.
#[derive(Clone, Debug, Default)]
pub(super) struct ColumnFamily {
    pub(super) name: Option<String>,
    pub(super) comparator: Option<String>,
    /// The number of the first WAL whose operations are still live for this family.
    pub(super) wal: u64,
    /// The indexes of the WALs that were written before timestamps were switched on or off.
    pub(super) switched_wals: BTreeSet<usize>,
}

impl ColumnFamily {
    /// Returns the comparator if it may treat different keys as equal, as one that ignores case does.
    pub(super) fn doubtful_comparator(&self) -> Option<&str> {
        let name = self.comparator.as_deref()?;
        (KeyOrder::of(Some(name)) == KeyOrder::Unknown && !EXACT.contains(&name)).then_some(name)
    }

    pub(super) fn key_format(&self, keyspace: Keyspace) -> KeyFormat {
        let name = self.comparator.as_deref();
        KeyFormat { keyspace, order: KeyOrder::of(name), has_timestamps: has_timestamps(name) }
    }
}

/// Maps a column family to a keyspace. Keyspace 1 is skipped, because it is BeachDB's system
/// keyspace.
pub(crate) fn keyspace(family: u32) -> Keyspace {
    Keyspace(if family == 0 { 0 } else { family.min(Keyspace::NONEXISTENT.0 - 2) + 1 })
}

/// The key format of one column family in one file. It is used to convert the keys to BeachDB's
/// stored form, which sorts bytewise.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyFormat {
    pub(super) keyspace: Keyspace,
    pub(super) order: KeyOrder,
    pub(super) has_timestamps: bool,
}

impl KeyFormat {
    /// Whether the keys are like BeachDB's: in bytewise order and without timestamps.
    pub(super) fn is_plain(self) -> bool {
        self.order == KeyOrder::Bytes && !self.has_timestamps
    }

    /// Splits a user key into the key without its timestamp, and the timestamp.
    pub(super) fn split(self, key: &[u8]) -> (&[u8], Option<u64>) {
        if self.has_timestamps
            && let Some((untimed, time)) = key.split_last_chunk()
        {
            return (untimed, Some(u64::from_le_bytes(*time)));
        }
        (key, None)
    }

    /// Converts a range of user keys in the comparator's order to a range of stored keys. Returns
    /// the whole keyspace if the order is unknown.
    pub(super) fn range(self, first: &[u8], last: &[u8], has_last: bool) -> KeyInterval {
        let end = |key, is_after: bool| {
            let key = [self.split(key).0, if is_after { &[0] } else { &[] }].concat();
            Some(self.keyspace.key(key).into_stored())
        };
        match self.order {
            KeyOrder::Bytes => KeyInterval { from: end(first, false), to: end(last, has_last) },
            KeyOrder::Reversed => KeyInterval { from: end(last, !has_last), to: end(first, true) },
            KeyOrder::Rocksdict | KeyOrder::Unknown => self.all(),
        }
    }

    /// Returns the stored keys that a range deletion covers, or `None` if only the comparator can tell.
    pub(super) fn deleted_range(self, first: &[u8], end: &[u8]) -> Option<KeyInterval> {
        let has_integer = [first, end].iter().any(|key| key.first() == Some(&ROCKSDICT_INTEGER));
        let order = match self.order {
            KeyOrder::Rocksdict if !has_integer => KeyOrder::Bytes,
            KeyOrder::Rocksdict | KeyOrder::Unknown => return None,
            order => order,
        };
        Some(KeyFormat { order, ..self }.range(first, end, /* has_last */ false))
    }

    pub(super) fn all(self) -> KeyInterval {
        KeyInterval {
            from: Some(self.keyspace.key([]).into_stored()),
            to: Some(self.keyspace.end()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inspect::versions::DeletionSweep;
    use crate::types::SeqNo;

    /// For every pair of range deletions over four keys, in bytewise and in reversed order,
    /// compares the sweep with a brute-force check.
    #[test]
    fn the_newest_deletion_over_a_key_is_found_in_both_orders() {
        for order in [KeyOrder::Bytes, KeyOrder::Reversed] {
            for ends in 0..=255u8 {
                let shape = KeyFormat { keyspace: keyspace(3), order, has_timestamps: false };
                let deletions =
                    [(ends & 3, ends >> 2 & 3, SeqNo(1)), (ends >> 4 & 3, ends >> 6, SeqNo(2))];
                let mut sweep = DeletionSweep::default();
                for (from, to, seqno) in deletions {
                    sweep.add(shape.range(&[from], &[to], false), seqno);
                }

                for key in 0..4 {
                    let covers = |(from, to, _): &&(u8, u8, _)| match order {
                        KeyOrder::Bytes => *from <= key && key < *to,
                        _ => *from >= key && key > *to,
                    };
                    let newest = deletions.iter().filter(covers).map(|(_, _, seqno)| *seqno).max();
                    assert_eq!(
                        sweep.newest_covering(&shape.keyspace.key([key]).into_stored()),
                        newest,
                        "{order:?} {deletions:?}"
                    );
                }
            }
        }
    }
}
