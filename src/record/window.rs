//! The part of a file that a scanner has in memory.

use crate::error::Result;
use crate::vfs::File;

/// The number of bytes read at once. It is small, so that opening a small store does not spend its
/// time on page faults. Scanning a long WAL takes one system call per window.
pub(super) const WINDOW_SIZE: usize = 32 << 10;

/// A read buffer that slides over a file. It grows only when a caller requests more bytes than its
/// usual size.
#[derive(Debug)]
pub(super) struct FileWindow<'f> {
    file: &'f dyn File,
    /// Nothing is read beyond this offset.
    end: u64,
    /// Offset of the buffer in the file.
    start: u64,
    buffer: Vec<u8>,
}

impl<'f> FileWindow<'f> {
    /// A window over the file's first `end` bytes; `end` must not be larger than the file.
    pub(super) fn new(file: &'f dyn File, end: u64) -> FileWindow<'f> {
        FileWindow { file, end, start: 0, buffer: Vec::new() }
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
        if (self.start..buffer_end).contains(&offset) {
            self.buffer.drain(..(offset - self.start) as usize);
        } else {
            self.buffer.clear();
        }
        self.start = offset;

        let left = usize::try_from(self.end.saturating_sub(offset)).unwrap_or(usize::MAX);
        let target_size = size.max(WINDOW_SIZE).min(left);
        self.buffer.shrink_to(target_size.max(WINDOW_SIZE));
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
