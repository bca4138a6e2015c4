//! The buffers that each thread reuses to read data blocks.
//!
//! A reused buffer is still in the CPU cache, and need not be zeroed.

use std::cell::Cell;

/// The capacity of the largest buffer that a thread keeps, in bytes.
pub(crate) const BUFFER_SIZE_MAX: usize = 32 << 10;

thread_local! {
    static BUFFERS: [Cell<Vec<u8>>; 2] = const { [Cell::new(Vec::new()), Cell::new(Vec::new())] };
}

/// One of a thread's spare buffers.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SpareBuffer {
    /// The buffer for a block's bytes in the file.
    Sealed,
    /// The buffer for a block's decompressed content.
    Content,
}

impl SpareBuffer {
    /// Takes the buffer, which still has its old bytes. Returns an empty one if there is none.
    pub(crate) fn take(self) -> Vec<u8> {
        BUFFERS.try_with(|all| all[self as usize].take()).unwrap_or_default()
    }

    /// Keeps `buffer` for the next [`SpareBuffer::take`], unless it is too large or has no memory.
    pub(crate) fn keep(self, buffer: Vec<u8>) {
        if (1..=BUFFER_SIZE_MAX).contains(&buffer.capacity()) {
            // This fails only while the thread exits, and the buffer is then freed.
            let _ = BUFFERS.try_with(|all| all[self as usize].set(buffer));
        }
    }
}
