//! Handles a reader that closes standard output before the command has ended.

use std::io::{self, Write};

use super::Output;
use crate::cli::Status;
use crate::inspect::Finding;

/// Says what a command does if its standard output is a closed pipe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IfClosed {
    /// It is a listing, which ends quietly with the status of what it has read so far.
    Ends,
    /// It finishes without output, and returns its true status.
    Finishes,
    /// It stops with status 141, because its work may be endless or its reader needs every line.
    Stops,
}

/// Standard output. For a command that finishes without a reader, a closed pipe discards the rest.
pub(super) struct Stdout {
    stream: Box<dyn Write + Send>,
    if_closed: IfClosed,
}

impl Stdout {
    pub(super) fn new(stream: Box<dyn Write + Send>) -> Stdout {
        Stdout { stream, if_closed: IfClosed::Stops }
    }

    fn ignores(&self, error: &io::Error) -> bool {
        self.if_closed == IfClosed::Finishes && error.kind() == io::ErrorKind::BrokenPipe
    }
}

impl Write for Stdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.stream.write(bytes) {
            Err(error) if self.ignores(&error) => Ok(bytes.len()),
            written => written,
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self.stream.flush() {
            Err(error) if self.ignores(&error) => Ok(()),
            flushed => flushed,
        }
    }
}

impl Output {
    pub(crate) fn if_closed(&self) -> IfClosed {
        self.stdout.stream().if_closed
    }

    pub(crate) fn set_if_closed(&mut self, if_closed: IfClosed) {
        self.stdout.stream().if_closed = if_closed;
    }

    /// The status with which a listing ends if its reader leaves now.
    pub(crate) fn status_so_far(&self) -> Status {
        self.status_so_far.get()
    }

    /// Records a problem that a listing has met and continues after.
    pub(crate) fn note_status(&self, status: Status) {
        self.status_so_far.update(|before| before.combine(status));
    }

    /// Like [`Output::note_status`], for a finding that is about to be printed.
    pub(crate) fn note_finding(&self, found: &Finding) {
        if found.is_corruption() {
            self.note_status(Status::Corruption);
        }
    }
}
