//! Whether the process's standard streams can be read or written, without doing it.

use std::io::{self, PipeReader, PipeWriter};
pub use std::io::{stderr, stdout};
use std::os::fd::AsFd;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// Whether reading returns at once: there is something, or the stream has ended. If the system cannot tell, it counts as yes.
#[must_use]
pub fn is_ready(input: &impl AsFd) -> bool {
    is_ready_within(input, Duration::ZERO)
}

/// Like [`is_ready`], but waits up to this long. A signal ends the wait and counts as yes.
pub(crate) fn is_ready_within(input: &impl AsFd, longest: Duration) -> bool {
    let mut polled = [PollFd::new(input, PollFlags::IN)];
    poll(&mut polled, Some(&longest.try_into().unwrap_or_default())) != Ok(0)
}

/// Whether nobody reads this pipe or terminal any more.
#[must_use]
pub fn is_deserted(output: &impl AsFd) -> bool {
    // On macOS, a descriptor for which no event is asked for is not looked at. This one never comes.
    let mut polled = [PollFd::new(output, PollFlags::RDBAND)];
    poll(&mut polled, Some(&Timespec::default())).is_ok()
        && polled[0].revents().intersects(PollFlags::ERR | PollFlags::HUP)
}

/// A pipe whose reader never waits.
///
/// # Errors
/// The system's.
pub fn impatient_pipe() -> io::Result<(PipeReader, PipeWriter)> {
    let (reader, writer) = io::pipe()?;
    rustix::io::ioctl_fionbio(&reader, true)?;
    Ok((reader, writer))
}

/// Waits until one of the streams can be read, a signal arrives, or the time is over.
pub fn await_any(inputs: &[impl AsFd], longest: Duration) {
    let mut polled: Vec<_> = inputs.iter().map(|it| PollFd::new(it, PollFlags::IN)).collect();
    // The caller looks for itself.
    let _ = poll(&mut polled, Some(&longest.try_into().unwrap_or_default()));
}
