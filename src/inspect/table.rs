//! Reads an SSTable part by part: footer, properties, Bloom filter, index, and data blocks.
//!
//! Invariants:
//! - Each part is checked on its own, and reading continues after a corrupt part. A part with a
//!   single flipped bit is used with that bit corrected, but is still reported as corrupt.
//! - Without a usable index or footer, data blocks are found by their trailers.
//! - Memory holds the index and filter, as for any open table, plus a window of the file and one
//!   block.

mod block;
mod data;
mod dictionary;
pub mod doctor;
mod fields;
mod footer;
mod get;
mod histogram;
mod layout;
mod lz4;
mod parts;
mod reading;
mod search;
mod walk;

use super::finding::Finding;
use crate::error::Result;
use crate::format::attributes::Attributes;
use crate::format::bloom_filter::Filter;
use crate::format::key::{InternalKey, Trailer};
use crate::format::table::{Handle, Properties};
use crate::types::SeqNo;

pub use footer::FooterReport;
pub(super) use get::filter_of;
pub use get::{FilterAnswer, GetItem, GetTotals, get};
pub use histogram::{Histogram, Sizes};
pub use layout::{BytePlace, PartBytes, at, layout, part};
pub use parts::PartName;
#[cfg(feature = "cli")]
pub(crate) use reading::read_selected;
pub use reading::read_table;
pub(super) use walk::TableWalk;

/// A part of an SSTable.
#[derive(Debug)]
pub enum TableItem<'a> {
    /// The file and its footer; always first.
    Footer(&'a FooterReport),
    /// The properties block.
    Properties(Handle, &'a Properties),
    /// The filter block.
    Filter(Handle, &'a Filter),
    /// The index block, and how many data blocks it lists.
    Index(Handle, u64),
    /// The root block, and how many leaves of the index it lists.
    Root(Handle, u64),
    /// A data block.
    Block(BlockReport),
    /// An entry of the most recently reported data block.
    Entry(EntryReport<'a>),
    /// A part that cannot be read, or that contradicts another.
    Corruption(Finding),
}

impl TableItem<'_> {
    /// Returns the finding about this part, if any.
    #[must_use]
    pub fn finding(&self) -> Option<&Finding> {
        match self {
            TableItem::Footer(report) => report.corruption.as_ref(),
            TableItem::Block(report) => report.corruption.as_ref(),
            TableItem::Corruption(finding) => Some(finding),
            _ => None,
        }
    }
}

/// A data block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockReport {
    /// The block's ordinal in the index or, without an index, among the blocks found.
    pub position: u64,
    /// The block's location.
    pub handle: Handle,
    /// The name of the block's compression, and its uncompressed size. It is `None` if the checksum
    /// is wrong.
    pub stored: Option<(&'static str, u32)>,
    /// Number of entries; 0 if it is unreadable.
    pub entries: u64,
    /// Its first and last key, if it is readable.
    pub bounds: Option<(InternalKey, InternalKey)>,
    /// The problem with the block, if any.
    pub corruption: Option<Finding>,
}

/// An entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryReport<'a> {
    /// The user key.
    pub key: &'a [u8],
    /// Sequence number and kind.
    pub trailer: Trailer,
    /// The value; empty for a tombstone.
    pub value: &'a [u8],
}

impl<'a> EntryReport<'a> {
    /// Returns the value as the user wrote it, without its attributes. A tombstone has none.
    pub(crate) fn user_value(&self) -> Option<&'a [u8]> {
        let kind = self.trailer.kind().filter(|kind| !kind.is_tombstone())?;
        Some(Attributes::of(kind, self.value).1)
    }
}

/// The result of reading an SSTable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableTotals {
    /// Data blocks listed in the index or, without one, found in the file.
    pub blocks: u64,
    /// Entries that could be read.
    pub entries: u64,
    /// The number of readable entries that are tombstones.
    pub tombstones: u64,
    /// The number of distinct user keys in the readable entries.
    pub distinct_keys: u64,
    /// Total size of user keys and of values, in bytes.
    pub raw_bytes: (u64, u64),
    /// Lowest and highest sequence number.
    pub seqnos: Option<(SeqNo, SeqNo)>,
    /// The first and the last key, if all data blocks could be read.
    pub bounds: Option<(InternalKey, InternalKey)>,
    /// The number of corrupt parts.
    pub corrupt: u64,
}

/// The callback that [`read_table`] calls with each part.
pub type TableVisitor<'v, E> = dyn FnMut(TableItem<'_>) -> Result<(), E> + 'v;
