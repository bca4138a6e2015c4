//! The on-disk formats. This code is pure: it takes slices, returns structures and never panics on
//! bad input. A decoder's error is only a reason; the caller adds the file and offset.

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

/// The SSTable version this code writes, and the newest it reads. It is the format version in which
/// the SSTable layout last changed.
pub const TABLE_VERSION: u16 = 2;
