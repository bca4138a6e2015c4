//! The on-disk formats. This code does no I/O: it takes slices, returns structures and never panics
//! on bad input. A decoder's error describes only the problem, and the caller adds the file and
//! offset.

pub mod attributes;
pub mod batch;
pub mod block;
pub mod bloom_filter;
pub mod coding;
pub mod edit;
pub mod filename;
pub mod foreign;
pub mod frame;
pub mod header;
pub(crate) mod identity;
pub mod key;
pub mod keyspace;
pub mod origin;
pub mod range_tombstone;
pub mod state;
pub mod table;
pub mod timeline;
pub mod tuple;

/// The format version this code writes, and the newest it reads.
pub const FORMAT_VERSION: u16 = 3;

/// The SSTable version this code writes, and the newest it reads. It is the format version in which
/// the SSTable layout last changed.
pub const TABLE_VERSION: u16 = 2;

// These earlier names keep existing programs compiling.
#[doc(hidden)]
pub use bloom_filter as filter;
#[doc(hidden)]
pub use filename as names;
#[doc(hidden)]
pub use range_tombstone as ranges;
