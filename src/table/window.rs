//! Reads many data blocks of an SSTable at once.

use super::nonblocking::{check_inline_size, read_at};
use super::reader::Table;
use crate::error::{Error, Result};
use crate::format::block::HUGE_SIZE;
use crate::format::table::Handle;
use crate::vfs::Advice;

/// A read of at least this many bytes also prefetches the range that follows it.
const STREAM_MIN: u64 = 256 << 10;

/// A buffer with the bytes of the file from offset `start`.
#[derive(Debug, Default)]
pub(super) struct BlockWindow {
    bytes: Vec<u8>,
    start: u64,
}

impl BlockWindow {
    /// Empties the window, to reuse its memory for another SSTable.
    pub(super) fn emptied(mut self) -> BlockWindow {
        self.bytes.clear();
        self
    }

    /// Frees the buffer if it was grown for a huge block.
    pub(super) fn release_if_huge(&mut self) {
        if self.bytes.capacity() >= HUGE_SIZE {
            self.bytes = Vec::new();
        }
    }

    /// Reads up to `size_max` bytes of data blocks starting at `first`, but at least that whole
    /// block. If the window is large, also prefetches the next window.
    pub(super) fn read(&mut self, table: &Table, first: Handle, size_max: u64) -> Result<()> {
        let (start, data_end) = (first.offset, table.meta().filter.offset);
        let size = size_max.min(data_end.saturating_sub(start)).max(first.size.into());
        check_inline_size(size)?;
        self.bytes.resize(size as usize, 0);
        self.start = start;
        let read = read_at(table.file(), &mut self.bytes, start, first.size as usize);
        self.bytes.truncate(*read.as_ref().unwrap_or(&0));
        let read = read? as u64;
        if read < first.size.into() {
            let detail = format!("data block: the file ends after {read} of {size} bytes");
            return Err(Error::corruption(table.path(), start, detail));
        }
        if size_max >= STREAM_MIN && start + size < data_end {
            table.file().advise(Advice::Next { offset: start + size, size: size_max });
        }
        Ok(())
    }

    /// Returns the on-disk bytes of the block at `place`, if they are in the window.
    pub(super) fn sealed(&self, place: Handle) -> Option<&[u8]> {
        let start = usize::try_from(place.offset.checked_sub(self.start)?).ok()?;
        self.bytes.get(start..start.checked_add(place.size as usize)?)
    }
}
