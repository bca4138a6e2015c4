//! Reads the frames of a file that is still being written, and can resume where it stopped.
//!
//! Unlike [`super::Scanner`], this reader never searches past the first bytes that are not a frame.
//! In a live WAL, that would scan megabytes of zeros on every poll.

use crate::error::Result;
use crate::format::frame::{self, FRAME_HEADER_SIZE, Head};
use crate::types::FileId;
use crate::vfs::File;

/// The minimum size of a read, in bytes.
const READ_SIZE: usize = 16 << 10;

/// A read position in a WAL or manifest that may still be growing.
///
/// Buffered bytes are used only if their checksum is right. Otherwise they are read again, because
/// the writer may have completed the frame since.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    /// The file's id, which is part of each frame's checksums.
    pub(crate) id: FileId,
    /// The offset of the current frame.
    pub(crate) offset: u64,
    /// A copy of the file's bytes from `buffer_start` on.
    buffer: Vec<u8>,
    buffer_start: u64,
}

impl Tail {
    pub(crate) fn new(id: FileId, offset: u64) -> Tail {
        Tail { id, offset, ..Tail::default() }
    }

    /// Returns the header of the current frame, if it has been written yet.
    pub(crate) fn head(&mut self, file: &dyn File) -> Result<Option<Head>> {
        if let Some(head) = frame::head(self.rest(), self.id, self.offset) {
            return Ok(Some(head));
        }
        self.read(file, FRAME_HEADER_SIZE)?;
        Ok(frame::head(self.rest(), self.id, self.offset))
    }

    /// Returns the payload of the current frame, if it has been written completely.
    pub(crate) fn payload(&mut self, file: &dyn File, head: &Head) -> Result<Option<&[u8]>> {
        let is_whole = |tail: &Tail| {
            frame::head(tail.rest(), tail.id, tail.offset) == Some(*head)
                && head.is_whole(tail.rest())
        };
        if !is_whole(self) {
            self.read(file, head.size())?;
            if !is_whole(self) {
                return Ok(None);
            }
        }
        Ok(self.rest().get(FRAME_HEADER_SIZE..FRAME_HEADER_SIZE + head.payload_size))
    }

    /// Moves past the current frame, and returns the checksum of its header.
    pub(crate) fn advance(&mut self, head: &Head) -> u32 {
        let bytes = self.rest().get(FRAME_HEADER_SIZE - 4..).and_then(<[u8]>::first_chunk);
        let checksum = bytes.map_or(0, |bytes| u32::from_le_bytes(*bytes));
        self.offset += head.size() as u64;
        if self.rest().is_empty() {
            self.buffer = Vec::new();
        }
        checksum
    }

    /// Whether the reader is at the end of the file or at unused space, rather than at a partly
    /// written or corrupt frame header. Call this after [`Tail::head`] has found no frame.
    pub(crate) fn is_at_end(&self) -> bool {
        self.rest().iter().take(FRAME_HEADER_SIZE).all(|&byte| byte == 0)
    }

    /// The buffered bytes from the current frame on.
    fn rest(&self) -> &[u8] {
        let from = self.offset.checked_sub(self.buffer_start);
        from.and_then(|from| self.buffer.get(usize::try_from(from).ok()?..)).unwrap_or_default()
    }

    fn read(&mut self, file: &dyn File, size: usize) -> Result<()> {
        let mut buffer = vec![0; size.max(READ_SIZE)];
        let read = file.read_at(&mut buffer, self.offset)?;
        buffer.truncate(read);
        self.buffer = buffer;
        self.buffer_start = self.offset;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::testing::MemoryFile;

    /// A refresh must try again after a partly written header. If it took that header for the end
    /// of the file, it would report that it has read everything.
    #[test]
    fn a_partly_written_header_is_not_the_end_of_the_file() -> Result<()> {
        let is_at_end = |bytes: &[u8]| -> Result<bool> {
            let mut tail = Tail::default();
            assert_eq!(tail.head(&MemoryFile::new(bytes.to_vec()))?, None);
            Ok(tail.is_at_end())
        };
        assert!(is_at_end(&[])? && is_at_end(&[0; 100])?);
        assert!(!is_at_end(&[0xbe])?);
        for position in 0..FRAME_HEADER_SIZE {
            let mut bytes = [0; 100];
            bytes[position] = 1;
            assert!(!is_at_end(&bytes)?, "byte {position}");
        }
        Ok(())
    }
}
