#![doc = include_str!("../../docs/formats/sstable.md")]

mod expiry;
mod fields;
mod footer;
mod index;
mod meta;
mod properties;
mod ranges;
mod root;

pub use expiry::TableExpiry;
pub use footer::{FOOTER_SIZE, Footer, Handle, MAGIC};
pub(crate) use index::is_large_block;
pub use index::{BlockPlace, IndexBuilder, IndexForm, expiry, leaves, may_end_with};
pub(crate) use meta::DESCRIPTION_FIELDS;
pub use meta::TableMeta;
pub(crate) use properties::PROPERTY_FIELDS;
pub use properties::{BlockSettings, COMPARATOR, Origin, Properties};
pub use ranges::TableRanges;
pub use root::{FilterPieces, LeafPlace, PIECE_LINES, Root};

#[cfg(test)]
mod tests;
