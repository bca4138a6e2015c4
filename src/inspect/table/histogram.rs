//! The distribution of key and value sizes in SSTables.

use std::collections::BTreeMap;

use super::{TableItem, TableTotals, TableVisitor, read_table};
use crate::error::{Error, Result};
use crate::format::keyspace::Keyspace;
use crate::vfs::File;

/// The maximum number of distinct prefixes that get their own counter. All other prefixes share one
/// counter.
const PREFIXES_MAX: usize = 1 << 16;

/// A histogram with power-of-two buckets. Bucket 0 counts the value 0, and bucket `n` counts the
/// values in `2^(n-1)..2^n`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    buckets: Vec<u64>,
    /// The number of samples.
    pub count: u64,
    /// The sum of the samples.
    pub sum: u64,
    /// The smallest and the largest sample.
    pub bounds: Option<(u64, u64)>,
}

impl Sizes {
    pub(crate) fn add(&mut self, size: u64) {
        let bucket = (u64::BITS - size.leading_zeros()) as usize;
        if self.buckets.len() <= bucket {
            self.buckets.resize(bucket + 1, 0);
        }
        self.buckets[bucket] += 1;
        self.count += 1;
        self.sum = self.sum.saturating_add(size);
        let (low, high) = self.bounds.unwrap_or((size, size));
        self.bounds = Some((low.min(size), high.max(size)));
    }

    /// Returns the buckets from the first to the last non-empty one, as (smallest size, largest
    /// size, count).
    #[must_use]
    pub fn buckets(&self) -> Vec<(u64, u64, u64)> {
        let bounds = |bucket: usize| match bucket {
            0 => (0, 0),
            _ => (1 << (bucket - 1), u64::MAX >> (64 - bucket)),
        };
        let all = self.buckets.iter().enumerate().skip_while(|(_, count)| **count == 0);
        all.map(|(bucket, &count)| (bounds(bucket).0, bounds(bucket).1, count)).collect()
    }
}

/// Size and prefix statistics for one or more SSTables.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram {
    /// Size of each entry's user key.
    pub keys: Sizes,
    /// Size of each value; tombstones have none and are not counted.
    pub values: Sizes,
    /// Number of entries in each data block.
    pub blocks: Sizes,
    /// Entries by key prefix.
    pub prefixes: BTreeMap<Vec<u8>, u64>,
    /// The number of entries whose prefix is not among the first 65,536 distinct prefixes.
    pub other_prefixes: u64,
}

impl Histogram {
    /// Adds the entries of an SSTable, and passes every part of it to `visit`. The prefix of an entry
    /// is the first `prefix_size` bytes of its key.
    pub fn add<E: From<Error>>(
        &mut self,
        file: &dyn File,
        prefix_size: usize,
        visit: &mut TableVisitor<'_, E>,
    ) -> Result<TableTotals, E> {
        let mut prefix = Vec::new();
        let mut run = 0;
        let totals = read_table(file, /* with_entries */ true, &mut |item| {
            match &item {
                TableItem::Block(report) if report.bounds.is_some() => {
                    self.blocks.add(report.entries);
                }
                TableItem::Entry(entry) => {
                    self.keys.add(Keyspace::split(entry.key).1.len() as u64);
                    if let Some(value) = entry.user_value() {
                        self.values.add(value.len() as u64);
                    }

                    let begin = Keyspace::first_bytes(entry.key, prefix_size);
                    // Keys with the same prefix are adjacent, so count them in `run` and update the
                    // map only when the prefix changes.
                    if prefix != begin {
                        self.count(&prefix, run);
                        prefix.clear();
                        prefix.extend_from_slice(begin);
                        run = 0;
                    }
                    run += 1;
                }
                _ => {}
            }
            visit(item)
        })?;

        self.count(&prefix, run);
        Ok(totals)
    }

    pub(crate) fn count(&mut self, prefix: &[u8], run: u64) {
        if run == 0 {
            return;
        }
        if let Some(count) = self.prefixes.get_mut(prefix) {
            *count += run;
        } else if self.prefixes.len() < PREFIXES_MAX {
            self.prefixes.insert(prefix.to_vec(), run);
        } else {
            self.other_prefixes += run;
        }
    }
}
