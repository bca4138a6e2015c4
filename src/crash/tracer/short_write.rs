//! Makes a write transfer fewer bytes than the program asked for.

use super::calls::{Operation, RawCall, VECTOR_SIZE, WriteRequest, WriteSource};
use super::ptrace;

/// A running write whose arguments were changed. Programs rely on a system call to preserve its
/// registers and its input, so they must be restored.
pub(super) struct ShortWrite {
    call: RawCall,
    /// The index of the changed argument.
    index: usize,
    vector_size: Option<ChangedSize>,
}

/// A size in an array of `iovec` that was lowered.
struct ChangedSize {
    address: u64,
    old_size: u64,
}

impl ShortWrite {
    /// Limits a write to `size` bytes, at the entry to the call. Returns `None` if the call is not a
    /// longer write.
    pub(super) fn begin(call: RawCall, size: u64) -> Option<ShortWrite> {
        let (_, Operation::Write(WriteRequest { source, .. })) = call.decode()? else {
            return None;
        };

        let mut vector_size = None;
        let (index, value) = match source {
            WriteSource::Buffer(_) => (2, size),
            WriteSource::Descriptor { size_index, .. } => (size_index, size),
            WriteSource::Vectors { address, count } => {
                let sizes = call.thread.vector_sizes(address, count)?;

                // Find the buffer in which the write must end, and the number of its bytes that fit.
                let mut left = size;
                let mut last = 0;
                while left >= *sizes.get(last)? {
                    left -= sizes[last];
                    last += 1;
                }

                let size_address = address + last as u64 * VECTOR_SIZE + VECTOR_SIZE / 2;
                call.thread.write_bytes(size_address, &left.to_ne_bytes()).ok()?;
                vector_size = Some(ChangedSize { address: size_address, old_size: sizes[last] });
                (2, last as u64 + 1)
            }
        };

        let mut arguments = call.arguments;
        arguments[index] = value;
        ptrace::set_argument(call.thread, index, arguments);
        Some(ShortWrite { call, index, vector_size })
    }

    /// Restores the arguments, at the exit from the call.
    pub(super) fn end(self, result: i64) {
        let RawCall { thread, mut arguments, .. } = self.call;
        arguments[0] = result.cast_unsigned();
        ptrace::set_argument(thread, self.index, arguments);
        if let Some(ChangedSize { address, old_size }) = self.vector_size {
            // This fails only if the thread has been killed.
            let _ = thread.write_bytes(address, &old_size.to_ne_bytes());
        }
    }
}
