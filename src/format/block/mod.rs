//! Blocks: the units of a table, and their form in the file.
//!
//! [`Block`] and [`Builder`] are the content of data and index blocks: sorted entries that are
//! searched without decoding them. [`Sealer`] and [`unseal`] convert the content of any
//! [`BlockKind`] to its stored form and back: compression, trailer, checksum. The exact layout is
//! documented in [`format::table`](super::table).
//!
//! Invariants: content accepted by [`Block::new`] can be read at every index without further
//! checks, but only [`Block::verify_order`] checks that its keys ascend. A sealed block can be
//! opened only at its own offset in its own file, and as its own kind.

mod build;
mod columns;
mod content;
mod seal;

pub use build::Builder;
pub use columns::origin;
pub use content::{Block, PrefixPlace};
pub use seal::{
    BlockKind, Compression, Sealed, Sealer, TRAILER_SIZE, check, compression_of, unseal,
    unseal_into,
};
pub(crate) use seal::{mix_of, stated_size};

/// Largest content of a block, in bytes: 1 GiB. A larger size in a file is damage.
pub const CONTENT_SIZE_MAX: u32 = 1 << 30;

/// From this size on, a value is too large to be copied in passing, or to be held while others have their turn.
pub(crate) const HUGE_SIZE: usize = 2 << 20;

/// Size of the header of a data or index block's content, before the common prefix.
const HEADER_SIZE: usize = 8;

/// Flag: the ends of keys and values are `u32` instead of `u16`.
const FLAG_WIDE: u8 = 1;

#[cfg(test)]
mod tests;
