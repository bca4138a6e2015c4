//! Values that are read in place from a cached block, without copying.

use std::fmt;
use std::ops::{Deref, Range};
use std::sync::Arc;

use super::cache::{BlockGuard, CachedBlock};

/// An entry borrowed from its block, for a value that is used immediately. It must be dropped soon.
pub struct BlockEntry {
    /// The block that holds the entry. The `Option` inside the guard is always `Some`.
    block: BlockGuard,
    value: Range<usize>,
}

impl BlockEntry {
    /// Creates the entry whose value is at this byte range of the block. The guard must not be
    /// empty.
    #[inline]
    pub(super) fn new(value: Range<usize>, block: BlockGuard) -> BlockEntry {
        BlockEntry { block, value }
    }

    /// Returns the entry's value.
    #[must_use]
    #[inline]
    pub fn value(&self) -> &[u8] {
        self.block.as_ref().map_or(&[], |block| &block.content()[self.value.clone()])
    }

    /// Converts the entry into a value that pins its block.
    #[must_use]
    #[inline]
    pub fn into_value(self) -> BlockValue {
        let block = BlockGuard::into_inner(self.block)
            .expect("the guard of a BlockEntry always holds a block");
        BlockValue { block, range: self.value }
    }
}

/// A value that keeps its block in memory.
#[derive(Clone)]
pub struct BlockValue {
    block: Arc<CachedBlock>,
    range: Range<usize>,
}

impl BlockValue {
    pub(super) fn new(block: &Arc<CachedBlock>, index: usize) -> BlockValue {
        BlockValue { block: Arc::clone(block), range: block.value_range(index) }
    }
}

impl Deref for BlockValue {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.block.content()[self.range.clone()]
    }
}

impl fmt::Debug for BlockValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.escape_ascii())
    }
}
