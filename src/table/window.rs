//! Reads many data blocks of a table at once.

use super::memory::{may_take, read_at};
use super::reader::Table;
use crate::error::{Error, Result};
use crate::format::block::HUGE_SIZE;
use crate::format::table::Handle;
use crate::vfs::Advice;

/// From this window size on, in bytes, the next window is prefetched.
const STREAM_MIN: u64 = 256 << 10;

/// Bytes of the file from `start` on.
#[derive(Debug, Default)]
pub(super) struct BlockWindow {
    bytes: Vec<u8>,
    start: u64,
}

impl BlockWindow {
    /// Empties the window, to reuse its memory for another table.
    pub(super) fn emptied(mut self) -> BlockWindow {
        self.bytes.clear();
        self
    }

    /// Frees its memory, if it was made for a huge block.
    pub(super) fn let_go_of_huge(&mut self) {
        if self.bytes.capacity() >= HUGE_SIZE {
            self.bytes = Vec::new();
        }
    }

    /// Reads `size_max` bytes of data from this block on, but at least that block. For
    /// large windows, also prefetches the next one.
    pub(super) fn read(&mut self, table: &Table, first: Handle, size_max: u64) -> Result<()> {
        let (start, data_end) = (first.offset, table.meta().filter.offset);
        let size = size_max.min(data_end.saturating_sub(start)).max(first.size.into());
        may_take(size)?;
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

    /// The block at this place in its stored form, if it is in the window.
    pub(super) fn sealed(&self, place: Handle) -> Option<&[u8]> {
        let start = usize::try_from(place.offset.checked_sub(self.start)?).ok()?;
        self.bytes.get(start..start.checked_add(place.size as usize)?)
    }
}
