//! Polls the process's standard streams and pipes without reading or writing them.

use std::fs::File;
use std::io::{self, PipeReader, PipeWriter};
pub use std::io::{stderr, stdout};
use std::os::fd::AsFd;
pub use std::os::fd::AsFd as AsStream;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// Whether a read would return at once, because data is available or the stream has ended. Returns
/// true if polling fails.
#[must_use]
pub fn is_ready(input: &impl AsFd) -> bool {
    is_ready_within(input, Duration::ZERO)
}

/// Like [`is_ready`], but waits up to `timeout`. If a signal interrupts the wait, returns true.
pub(crate) fn is_ready_within(input: &impl AsFd, timeout: Duration) -> bool {
    let mut polled = [PollFd::new(input, PollFlags::IN)];
    poll(&mut polled, Some(&timeout.try_into().unwrap_or_default())) != Ok(0)
}

/// Whether a file or a pipe has bytes that nobody has read yet.
#[cfg(feature = "cli")]
pub(crate) fn has_unread_bytes(input: &impl AsFd) -> bool {
    rustix::io::ioctl_fionread(input).is_ok_and(|size| size > 0)
}

/// Whether the reading end of this pipe or terminal has been closed.
#[must_use]
pub fn is_deserted(output: &impl AsFd) -> bool {
    // macOS ignores a descriptor for which no event is requested, so request an event that never
    // occurs.
    let mut polled = [PollFd::new(output, PollFlags::RDBAND)];
    poll(&mut polled, Some(&Timespec::default())).is_ok()
        && polled[0].revents().intersects(PollFlags::ERR | PollFlags::HUP)
}

/// Enlarges a pipe. With the usual 64 KiB, a fast writer and its reader mostly wait for each other.
#[cfg(all(feature = "cli", target_os = "linux"))]
pub(crate) fn enlarge_pipe(output: &impl AsFd) {
    // The call fails for a file or a terminal, and beyond the user's limit for all pipes.
    let _ = rustix::pipe::fcntl_setpipe_size(output, 1 << 20);
}

/// Opens standard input without its buffer.
///
/// # Errors
/// Any error from the operating system.
pub fn unbuffered_stdin() -> io::Result<File> {
    io::stdin().as_fd().try_clone_to_owned().map(File::from)
}

/// Creates a pipe whose reading end is non-blocking.
///
/// # Errors
/// Any error from the operating system.
pub fn nonblocking_pipe() -> io::Result<(PipeReader, PipeWriter)> {
    let (reader, writer) = io::pipe()?;
    rustix::io::ioctl_fionbio(&reader, true)?;
    Ok((reader, writer))
}

/// Waits until one of the streams is readable, a signal arrives, or `timeout` has passed.
pub fn await_any(inputs: &[impl AsFd], timeout: Duration) {
    let mut polled: Vec<_> = inputs.iter().map(|it| PollFd::new(it, PollFlags::IN)).collect();
    // The result is not needed, because the caller checks the streams afterwards.
    let _ = poll(&mut polled, Some(&timeout.try_into().unwrap_or_default()));
}
