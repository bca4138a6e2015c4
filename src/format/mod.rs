//! The on-disk formats. Pure: slices in, structures out, never a panic. A decoder returns only a
//! reason; the caller adds the file and offset.

pub mod attributes;
pub mod batch;
pub mod block;
pub mod coding;
pub mod edit;
pub mod filter;
pub mod foreign;
pub mod frame;
pub mod header;
pub mod key;
pub mod keyspace;
pub(crate) mod named;
pub mod names;
pub mod ranges;
pub mod state;
pub mod table;
pub mod timeline;

/// The format version this code writes, and the newest it reads.
pub const FORMAT_VERSION: u16 = 3;

/// The version of the tables that this code writes, and the newest it reads: they are as they were in that format version.
pub const TABLE_VERSION: u16 = 2;
