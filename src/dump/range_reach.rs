//! Describes how far the range tombstones of an SSTable reach.
//!
//! A range tombstone is stored under its first key, so the last key of its SSTable says nothing about
//! the end of its range.

use serde::Serialize;

use super::Dump;
use crate::Keyspace;
use crate::cli::output::{PLAIN, Style};
use crate::cli::terminal_table::shorten;
use crate::cli::{ByteString, Output, fields, plural};
use crate::inspect::{RangeTombstone, TableMeta};
use crate::text::encode::printable;

/// The columns of a terminal's line that a key leaves free for the indentation.
const INDENT_WIDTH_MAX: usize = 14;

/// The smallest range that contains some range tombstones. Keys between them may not be deleted.
#[derive(Clone, Copy, Debug)]
pub(super) struct RangeReach<'a> {
    count: u64,
    /// The smallest first key.
    from: &'a [u8],
    /// The tombstone that ends last.
    farthest: &'a RangeTombstone,
}

impl<'a> RangeReach<'a> {
    /// Returns `None` if there is no tombstone.
    pub(super) fn of(tombstones: &'a [RangeTombstone]) -> Option<RangeReach<'a>> {
        let one = |it: &'a RangeTombstone| RangeReach { count: 1, from: &it.from, farthest: it };
        tombstones.iter().map(one).reduce(RangeReach::union)
    }

    pub(super) fn union(self, other: RangeReach<'a>) -> RangeReach<'a> {
        // An empty end means no limit.
        let end = |it: &&'a RangeTombstone| (it.to.is_empty(), it.to.as_slice());
        RangeReach {
            count: self.count + other.count,
            from: self.from.min(other.from),
            farthest: std::cmp::max_by_key(self.farthest, other.farthest, end),
        }
    }

    /// Formats the reach for the physical view, as in `1 range tombstone, from "k" up to "l"`.
    pub(super) fn physical_text(self, dump: &Dump<'_>) -> String {
        self.text(|key| dump.quoted_key(key))
    }

    /// Formats the reach for a terminal view. A key is cut only if it does not fit on a line.
    pub(super) fn terminal_text(self, out: &Output) -> String {
        let width = out.view_width().saturating_sub(INDENT_WIDTH_MAX);
        self.text(|key| match out.data.compact_key(key) {
            key if key.is_empty() => "the first key".to_owned(),
            key => shorten(&printable(&key), width).into_owned(),
        })
    }

    fn text(self, show: impl Fn(&[u8]) -> String) -> String {
        let RangeTombstone { from, to, .. } = self.farthest;
        let end = if to.is_empty() {
            "to the end of the store".to_owned()
        } else if *to == Keyspace::split(from).0.end() {
            "to the end of the keyspace".to_owned()
        } else {
            format!("up to {}", show(to))
        };
        format!("{}, from {} {end}", plural(self.count, "range tombstone"), show(self.from))
    }
}

impl Dump<'_> {
    /// Formats the first and the last key of an SSTable, and the reach of its range tombstones.
    pub(super) fn key_range(&self, table: &TableMeta) -> String {
        let keys = format!("{} .. {}", self.key(&table.smallest), self.key(&table.largest));
        match RangeReach::of(&table.ranges.tombstones) {
            Some(reach) => format!("{keys}; {}", reach.physical_text(self)),
            None => keys,
        }
    }
}

/// Returns the line that shows a [`RangeReach::terminal_text`] in a list of SSTables.
pub(super) fn note_below_row(reach: &str) -> (Style, String) {
    (PLAIN, format!("  {reach}"))
}

/// Returns the JSON fields of an SSTable's description in the manifest.
pub(super) fn table_fields(table: &TableMeta) -> impl Serialize {
    fields!(..table, range_tombstones: tombstone_list(&table.ranges.tombstones))
}

/// Returns the JSON of range tombstones, or `None` if there are none. Their ends are stored keys, like
/// the first and the last key of an SSTable.
pub(crate) fn tombstone_list<'a>(tombstones: &'a [RangeTombstone]) -> Option<impl Serialize> {
    let one = |RangeTombstone { from, to, seqno }: &'a RangeTombstone| {
        let to = (!to.is_empty()).then_some(ByteString(to));
        fields!(from: ByteString(from), to, seqno)
    };
    (!tombstones.is_empty()).then(|| tombstones.iter().map(one).collect::<Vec<_>>())
}
