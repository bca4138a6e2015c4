//! The part of a file that a reader has in memory.

use std::ops::{Deref, RangeInclusive};

use crate::error::Result;
use crate::vfs::File;

/// The size of the window over a WAL or a manifest. It is small, so that opening a small store does not
/// spend its time on page faults. Scanning a long WAL takes one system call per window.
pub(super) const WINDOW_SIZE: usize = 32 << 10;

/// The largest size of a window that grows.
const GROWN_SIZE: usize = 1 << 20;

/// A read buffer that slides over a file. It exceeds its largest size only when a caller requests more
/// bytes at once.
#[derive(Debug)]
pub(crate) struct FileWindow<F> {
    file: F,
    /// Nothing is read beyond this offset.
    end: u64,
    /// The window has the smallest of these sizes after a jump, and doubles with each sequential read.
    sizes: RangeInclusive<usize>,
    /// Offset of the buffer in the file.
    start: u64,
    buffer: Vec<u8>,
}

impl<F: Deref<Target: File>> FileWindow<F> {
    /// A window of a fixed size over the file's first `end` bytes.
    pub(super) fn new(file: F, end: u64) -> FileWindow<F> {
        FileWindow { sizes: WINDOW_SIZE..=WINDOW_SIZE, ..FileWindow::growing(file, end) }
    }

    /// A window for a reader that may jump. It reads ahead only while the reads are sequential.
    pub(crate) fn growing(file: F, end: u64) -> FileWindow<F> {
        FileWindow { file, end, sizes: 0..=GROWN_SIZE, start: 0, buffer: Vec::new() }
    }

    /// Returns `size` bytes from `offset` on, or fewer if the end comes first.
    pub(crate) fn get(&mut self, offset: u64, size: u64) -> Result<&[u8]> {
        let size = usize::try_from(size).unwrap_or(usize::MAX);
        let bytes = self.from(offset, size)?;
        Ok(&bytes[..size.min(bytes.len())])
    }

    /// The offset beyond which nothing is read.
    pub(super) fn end(&self) -> u64 {
        self.end
    }

    /// Returns the bytes from `offset` on: at least `size` bytes, unless the end comes first.
    pub(super) fn from(&mut self, offset: u64, size: usize) -> Result<&[u8]> {
        let size = size.min(usize::try_from(self.end.saturating_sub(offset)).unwrap_or(usize::MAX));
        if !self.holds(offset, size) {
            self.fill(offset, size)?;
        }
        let from = usize::try_from(offset - self.start).unwrap_or(usize::MAX);
        Ok(self.buffer.get(from..).unwrap_or_default())
    }

    /// The offset of the first nonzero byte between the two offsets, if there is one.
    pub(super) fn first_nonzero(&mut self, mut from: u64, to: u64) -> Result<Option<u64>> {
        while from < to {
            let bytes = self.chunk(from, to)?;
            if bytes.is_empty() {
                break;
            }
            if let Some(index) = first_nonzero(bytes) {
                return Ok(Some(from + index as u64));
            }
            from += bytes.len() as u64;
        }
        Ok(None)
    }

    /// Returns the next chunk of the range `from..to`, using at most one read.
    pub(super) fn chunk(&mut self, from: u64, to: u64) -> Result<&[u8]> {
        let left = usize::try_from(to.saturating_sub(from)).unwrap_or(usize::MAX);
        let bytes = self.from(from, 1)?;
        Ok(&bytes[..bytes.len().min(left)])
    }

    fn holds(&self, offset: u64, size: usize) -> bool {
        offset >= self.start && offset + size as u64 <= self.start + self.buffer.len() as u64
    }

    /// Moves the window to `offset`, keeping the bytes that it already has from there on.
    fn fill(&mut self, offset: u64, size: usize) -> Result<()> {
        let buffer_end = self.start + self.buffer.len() as u64;
        let mut window_size = *self.sizes.start();
        if (self.start..=buffer_end).contains(&offset) {
            window_size = (2 * self.buffer.len()).clamp(window_size, *self.sizes.end());
            self.buffer.drain(..(offset - self.start) as usize);
        } else {
            self.buffer.clear();
        }
        self.start = offset;

        let left = usize::try_from(self.end.saturating_sub(offset)).unwrap_or(usize::MAX);
        let target_size = size.max(window_size).min(left);
        self.buffer.shrink_to(target_size.max(*self.sizes.end()));
        let buffered_size = self.buffer.len();
        if target_size > buffered_size {
            self.buffer.resize(target_size, 0);
            let read =
                self.file.read_at(&mut self.buffer[buffered_size..], offset + buffered_size as u64);
            // Truncate even after an error, so that bytes that were not read do not appear as
            // zeros.
            self.buffer.truncate(buffered_size + *read.as_ref().unwrap_or(&0));
            // Rule 16: an I/O error while reading a WAL is not the end of the WAL.
            let read = read?;
            if buffered_size + read < target_size {
                // The file was truncated after its size was read.
                self.end = offset + self.buffer.len() as u64;
            }
        }
        Ok(())
    }
}

/// The index of the first nonzero byte.
fn first_nonzero(bytes: &[u8]) -> Option<usize> {
    // Chunks are folded without branches, which the compiler vectorizes.
    let chunk =
        bytes.chunks(1024).position(|chunk| chunk.iter().fold(0, |all, &b| all | b) != 0)?;
    let start = chunk * 1024;
    bytes[start..].iter().position(|&byte| byte != 0).map(|index| start + index)
}
