//! The keys that may have changed since the target time. A checkpoint of the past reads only those.

use super::marks::KeyMarks;
use super::wals::TrustedWals;
use crate::error::{Error, Result};
use crate::format::bloom_filter;
use crate::format::table::TableMeta;
use crate::inspect::versions::KeyFilter;
use crate::inspect::wal::{WalItem, read_wal};
use crate::types::SeqNo;

/// The bits take 2 MiB. With more keys, more unchanged keys share a bit with them, which only costs time.
const BIT_COUNT: usize = 1 << 24;

#[derive(Debug)]
pub(super) struct ChangedKeys {
    /// The keys that may have changed without a put or a delete in a WAL.
    pub(super) ranges: KeyMarks,
    ingested: Vec<TableMeta>,
    /// The hash of each key with a later operation in a WAL has its bit set.
    logged: Vec<u8>,
}

impl ChangedKeys {
    /// Reads the WALs that have operations after `at`.
    pub(super) fn since(at: SeqNo, ranges: KeyMarks, wals: &TrustedWals) -> Result<ChangedKeys> {
        let mut logged = vec![0; BIT_COUNT / 8];
        for wal in wals.runs.iter().filter(|run| run.last > at).filter_map(|run| run.wal.as_ref()) {
            read_wal::<Error>(&*wal.file, &wal.expect, &mut |item| {
                let WalItem::Frame(frame) = item else { return Ok(()) };
                for (_, op) in frame.content.ops().filter(|(seqno, _)| *seqno > at) {
                    let (index, bit) = place_of(op.key());
                    logged[index] |= bit;
                }
                Ok(())
            })?;
        }

        let ingested = wals.ingested.iter().filter_map(|table| table.meta.clone()).collect();
        Ok(ChangedKeys { ranges, ingested, logged })
    }
}

impl KeyFilter for ChangedKeys {
    fn accepts(&self, key: &[u8]) -> bool {
        let (index, bit) = place_of(key);
        let has_key =
            |it: &TableMeta| (&it.smallest.user[..]..=&it.largest.user[..]).contains(&key);
        self.logged[index] & bit != 0
            || self.ranges.at(key) != SeqNo::ZERO
            || self.ingested.iter().any(has_key)
    }
}

/// Returns the index of a key's byte, and its bit in that byte.
fn place_of(key: &[u8]) -> (usize, u8) {
    let number = bloom_filter::hash(key) as usize % BIT_COUNT;
    (number / 8, 1 << (number % 8))
}
