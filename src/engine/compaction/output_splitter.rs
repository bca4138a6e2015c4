//! Decides where a job ends one output SSTable and starts the next.

use crate::format::table::TableMeta;
use crate::runtime::probe::Probe;

/// Limits how many bytes of the level below an output SSTable may overlap, as a multiple of the
/// target SSTable size. This bounds the cost of compacting that SSTable later.
pub(super) const OVERLAP_MAX: u64 = 10;

/// The keys that no output may span, in ascending order.
#[derive(Debug)]
pub(crate) struct SplitKeys<'a>(pub(crate) &'a [Vec<u8>]);

impl SplitKeys<'_> {
    /// Returns whether `user` is at or after the next split key.
    #[inline]
    fn is_reached_by(&self, user: &[u8]) -> bool {
        self.0.first().is_some_and(|key| key.as_slice() <= user)
    }

    /// Removes the split keys up to `user`, and returns whether there were any.
    #[inline]
    pub(crate) fn advance_to(&mut self, user: &[u8]) -> bool {
        let count = self.0.len();
        while self.is_reached_by(user) {
            self.0 = &self.0[1..];
        }
        self.0.len() < count
    }
}

/// Decides at which user keys the output SSTables end.
///
/// Once an output has reached half its target size, the best split point is the end of an SSTable
/// in the level below. A later compaction of the output then involves as few SSTables as possible.
#[derive(Debug)]
pub(super) struct OutputSplitter<'a> {
    /// The SSTables in the level below the output. An SSTable is removed from this list once the
    /// output keys have passed its end.
    below: &'a [&'a TableMeta],
    /// Total size of the SSTables in the level below that end within the current output's key
    /// range.
    overlap: u64,
    /// Target size of an output SSTable, in bytes.
    table_size: u64,
    growing_ends: SplitKeys<'a>,
}

impl<'a> OutputSplitter<'a> {
    pub(super) fn new(
        below: &'a [&'a TableMeta],
        growing_ends: &'a [Vec<u8>],
        table_size: u64,
    ) -> OutputSplitter<'a> {
        OutputSplitter { below, overlap: 0, table_size, growing_ends: SplitKeys(growing_ends) }
    }

    /// Returns whether the current output, which has `written` bytes, should end before this key.
    /// Keys must be passed in ascending order.
    #[inline]
    pub(super) fn should_split_before(&mut self, user: &[u8], written: u64) -> bool {
        let mut boundary = false;
        while let Some((first, rest)) = self.below.split_first()
            && first.largest.user.as_slice() < user
        {
            self.overlap = self.overlap.saturating_add(first.size);
            self.below = rest;
            boundary = true;
        }
        let ends_series = self.growing_ends.advance_to(user);
        if ends_series && written > 0 {
            Probe::SplitAtGrowingEnd.hit();
        }

        let end = written > 0 && (ends_series || self.is_due(boundary, written));
        if end || written == 0 {
            self.overlap = 0;
        }
        end
    }

    /// Returns whether there may be a good split point between the last key checked and `user`.
    pub(super) fn may_split_up_to(&self, user: &[u8], written: u64) -> bool {
        let boundary = self.below.first().is_some_and(|table| table.largest.user.as_slice() < user);
        (boundary && written >= self.table_size / 2) || self.growing_ends.is_reached_by(user)
    }

    fn is_due(&self, boundary: bool, written: u64) -> bool {
        let overlaps = self.overlap > self.table_size.saturating_mul(OVERLAP_MAX);
        // Allow a larger output while an SSTable boundary lies ahead in the level below.
        let size_max = match self.below {
            [] => self.table_size,
            _ => self.table_size.saturating_add(self.table_size / 2),
        };
        overlaps || written >= size_max || (boundary && written >= self.table_size / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::compaction::retention::tests::table;

    /// Returns the split points if each key from 0 to 999 adds `entry_size` bytes. `below` has the
    /// last key and the size of each SSTable in the level below.
    fn ends(below: &[(u32, u64)], table_size: u64, entry_size: u64) -> Vec<u32> {
        let key = |i: u32| format!("{i:03}");
        let tables: Vec<TableMeta> = below
            .iter()
            .map(|&(end, size)| TableMeta { size, ..table(&key(end), &key(end)) })
            .collect();
        let tables: Vec<&TableMeta> = tables.iter().collect();
        let mut splitter = OutputSplitter::new(&tables, &[], table_size);

        let mut written = 0;
        let mut ends = Vec::new();
        for i in 0..1000 {
            if splitter.should_split_before(key(i).as_bytes(), written) {
                ends.push(i);
                written = 0;
            }
            written += entry_size;
        }
        ends
    }

    /// Without a level below, each output has the target size. With one, an output ends at the
    /// first SSTable boundary after half the target size, and at 1.5 times that size at the latest.
    #[test]
    fn outputs_split_at_lower_level_boundaries_within_size_limits() {
        assert_eq!(ends(&[], 300, 1), [300, 600, 900]);
        assert_eq!(ends(&[(140, 1), (160, 1), (320, 1)], 300, 1), [161, 321, 621, 921]);
        assert_eq!(ends(&[(999, 1)], 300, 1), [450, 900]);
        assert_eq!(ends(&[(430, 1), (460, 1), (999, 1)], 300, 1), [431, 881]);
    }

    /// Here the output stays below half its target size, so it is not split at SSTable boundaries
    /// in the level below. It is split only when its overlap with that level exceeds ten times the
    /// target size.
    #[test]
    fn overlap_with_the_level_below_is_limited() {
        let below: Vec<(u32, u64)> = (1..100).map(|i| (10 * i, 100)).collect();
        assert_eq!(ends(&below, 100, 0), [] as [u32; 0]); // Nothing is written, nothing to end.
        let tiny = ends(&below, 10_000, 1);
        assert!(tiny.is_empty(), "{tiny:?}"); // 9,900 bytes below, and 100,000 are allowed.
        let below: Vec<(u32, u64)> = (1..100).map(|i| (10 * i, 20_000)).collect();
        assert_eq!(ends(&below, 10_000, 1)[..3], [61, 121, 181]); // More than 100,000 bytes each.
    }

    /// A boundary is a split point only if it lies before the key and the output has reached half
    /// its target size.
    #[test]
    fn an_upcoming_split_point_is_detected() {
        let table = table("m", "m");
        let tables = [&table];
        let splitter = OutputSplitter::new(&tables, &[], 100);
        assert!(splitter.may_split_up_to(b"n", 50));
        assert!(!splitter.may_split_up_to(b"n", 49));
        assert!(!splitter.may_split_up_to(b"m", 50));
    }
}
