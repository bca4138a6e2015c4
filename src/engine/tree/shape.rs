//! The facts about a tree from which compactions are chosen and writers are throttled.

use crate::format::range_tombstone::RangeTombstones;
use crate::format::table::TableMeta;
use crate::types::Level;

/// The SSTables of each level, as input to the picker. L0 is sorted newest first, and every other
/// level by key.
#[derive(Clone, Debug, Default)]
pub(crate) struct TreeShape<'a> {
    pub(crate) levels: [Vec<&'a TableMeta>; Level::COUNT],
    /// The range tombstones that still delete something.
    pub(crate) ranges: Option<&'a RangeTombstones>,
    /// The keys at which series grow, in ascending order. Merges end their outputs there.
    pub(crate) growing_ends: &'a [Vec<u8>],
}

/// The compaction backlog, which determines how much writers are throttled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Debt {
    /// The compaction debt: the bytes that compactions must read to clear the backlog.
    pub(crate) bytes: u64,
    /// The debt, in bytes, at which the write pressure (the measure that controls throttling)
    /// reaches 1. Writers are not throttled up to half of this limit.
    pub(crate) limit: u64,
}

impl Debt {
    /// The debt of a tree in which no job is due.
    pub(crate) const NONE: Debt = Debt { bytes: 0, limit: 1 };
}
