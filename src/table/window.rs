//! Reads many data blocks of an SSTable at once.

use super::nonblocking::{check_inline_size, read_at};
use super::reader::Table;
use crate::error::{Error, Result};
use crate::format::block::HUGE_SIZE;
use crate::format::table::Handle;
use crate::vfs::Advice;

/// A read of at least this many bytes also prefetches the range that follows it.
const STREAM_MIN: u64 = 256 << 10;

/// The direction in which a scan moves through a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Forward,
    Backward,
}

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

    /// Reads the block `first` and its neighbours in `direction`, up to `size_max` bytes but at
    /// least that whole block. If the window is large, also prefetches the next window.
    pub(super) fn read(
        &mut self,
        table: &Table,
        first: Handle,
        size_max: u64,
        direction: Direction,
    ) -> Result<()> {
        let first_end = first.offset + u64::from(first.size);
        let data_end = table.meta().filter.offset;
        let (start, end) = match direction {
            Direction::Forward => {
                (first.offset, data_end.min(first.offset + size_max).max(first_end))
            }
            Direction::Backward => {
                (first_end.saturating_sub(size_max).min(first.offset), first_end)
            }
        };
        let size = end - start;
        let size_min = (first_end - start) as usize;
        check_inline_size(size)?;

        self.bytes.resize(size as usize, 0);
        self.start = start;
        let read = read_at(table.file(), &mut self.bytes, start, size_min);
        self.bytes.truncate(*read.as_ref().unwrap_or(&0));
        let read = read?;
        if read < size_min {
            let detail = format!("data block: the file ends after {read} of {size} bytes");
            return Err(Error::corruption(table.path(), start, detail));
        }

        let (offset, size) = match direction {
            Direction::Forward => (end, if end < data_end { size_max } else { 0 }),
            Direction::Backward => (start.saturating_sub(size_max), start.min(size_max)),
        };
        if size_max >= STREAM_MIN && size > 0 {
            table.file().advise(Advice::Next { offset, size });
        }
        Ok(())
    }

    /// Returns the on-disk bytes of the block at `place`, if they are in the window.
    pub(super) fn sealed(&self, place: Handle) -> Option<&[u8]> {
        let start = usize::try_from(place.offset.checked_sub(self.start)?).ok()?;
        self.bytes.get(start..start.checked_add(place.size as usize)?)
    }
}
