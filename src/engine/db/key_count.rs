//! Estimates the number of keys in a keyspace from an exact count of its first keys.

use std::sync::Arc;

use super::Db;
use super::stats::size_between;
use crate::engine::memtable::Memtable;
use crate::engine::tree::superversion::SuperVersion;
use crate::engine::tree::table_cache::TableFile;
use crate::error::Result;
use crate::format::keyspace::{KeyBounds, Keyspace};
use crate::types::SeqNo;

impl Db {
    /// Estimates the number of keys from `first` to the end of a keyspace, given that `count` of them
    /// lie in `first..=last`. The rest is assumed to have as many entries for each key.
    pub(crate) fn extrapolate_count(
        &self,
        keyspace: Keyspace,
        first: &[u8],
        last: &[u8],
        count: u64,
    ) -> Result<u64> {
        let bounds = KeyBounds::range_or_everything(keyspace.key(first)..);
        let (_, end) = bounds.outer();
        let end = end.as_deref();
        let first = &keyspace.key(first).into_stored()[..];
        let last = &keyspace.key(last).into_stored()[..];
        let tree = self.reader.superversion.load_full();

        let mut counted_entries = 0.0;
        let mut other_entries = 0.0;
        let mut all_entries = 0;
        for memtable in memtables(&tree) {
            memtable.sample_keys(&mut |key, trailer, weight| {
                let is_outside = key < first || end.is_some_and(|end| key >= end);
                if is_outside || trailer.is_tombstone() || is_deleted(&tree, key, trailer.seqno()) {
                    return;
                }
                if key <= last {
                    counted_entries += weight;
                } else {
                    other_entries += weight;
                }
            });
            all_entries += memtable.entries();
        }

        let mut estimates = Vec::new();
        let mut counted_in_tables = 0.0;
        for file in tree.version.tables() {
            let counted = puts_between(&tree, file, first, Some(last))?;
            let other = puts_between(&tree, file, last, end)?;
            estimates.push((file, counted, other));
            counted_in_tables += counted;
            all_entries += file.meta.entries;
        }

        // Large values or tombstones beside the counted keys make their share of an SSTable look too
        // small. The count shows by how much. The memtables' sample may be off by a factor of two.
        let least_in_tables = count as f64 - 2.0 * counted_entries;
        let correction = f64::max(least_in_tables / f64::max(counted_in_tables, 1.0), 1.0);
        counted_entries += counted_in_tables * correction;
        for (file, counted, other) in estimates {
            let uncounted = f64::max(put_count(file) - counted * correction, 0.0);
            other_entries += f64::min(other * correction, uncounted);
        }

        let keys_per_entry = count as f64 / f64::max(counted_entries, count as f64);
        let estimate = count + (other_entries * keys_per_entry) as u64;
        // The count may include the writes of a transaction, which are in no memtable yet.
        Ok(estimate.min(all_entries).max(count))
    }
}

fn memtables(tree: &SuperVersion) -> impl Iterator<Item = &Arc<Memtable>> {
    tree.immutables.iter().map(|it| &it.memtable).chain([&tree.memtable])
}

/// Whether a range delete covers the versions of a key up to `seqno`.
fn is_deleted(tree: &SuperVersion, key: &[u8], seqno: SeqNo) -> bool {
    let flushed = tree.version.ranges().and_then(|ranges| ranges.over(key, SeqNo::MAX));
    flushed.is_some_and(|covered| covered.seqno > seqno)
        || memtables(tree).any(|it| it.range_delete_of(key, SeqNo::MAX) > Some(seqno))
}

/// Estimates how many puts an SSTable has in a range. None count if both of their ends are deleted.
fn puts_between(
    tree: &SuperVersion,
    file: &Arc<TableFile>,
    from: &[u8],
    to: Option<&[u8]>,
) -> Result<f64> {
    let meta = &file.meta;
    let low = from.max(&meta.smallest.user);
    let high = if to.is_none_or(|to| *meta.largest.user < *to) { &meta.largest.user } else { low };
    if is_deleted(tree, low, meta.max_seqno) && is_deleted(tree, high, meta.max_seqno) {
        return Ok(0.0);
    }

    let size = size_between(std::iter::once(file), Some(from), to)?;
    let share = f64::min(size as f64 / meta.filter.offset.max(1) as f64, 1.0);
    Ok(share * put_count(file))
}

fn put_count(file: &TableFile) -> f64 {
    file.meta.entries.saturating_sub(file.meta.tombstones) as f64
}
