//! Collects the standard output and standard error of a command without blocking.

use std::io::{self, PipeReader, PipeWriter, Read};
use std::process::{Command, Stdio};
use std::time::Duration;

use parking_lot::Mutex;

use super::excerpt::Excerpt;
use crate::sys::streams::{await_any, nonblocking_pipe};

/// How often to check for signals and timeouts.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The maximum capacity of a pipe, so that one read empties it.
const PIPE_SIZE: usize = 1 << 20;

/// The most bytes of a command's output that are kept.
const LOG_SIZE_MAX: usize = 64 << 20;

/// Non-blocking pipes for a command's standard output and standard error.
pub(crate) struct CommandPipes {
    /// The read ends for standard output and standard error, in this order.
    pipes: [PipeReader; 2],
    /// Keeps the write ends open. Without a writer, waiting for a pipe would return immediately.
    writers: Vec<PipeWriter>,
    buffers: Mutex<Buffers>,
}

struct Buffers {
    /// Receives the bytes of one read.
    read: Vec<u8>,
    errors: Excerpt,
    /// Both streams in the order of their arrival, if they are kept.
    log: Option<Vec<u8>>,
}

fn append(log: &mut Option<Vec<u8>>, bytes: &[u8]) {
    if let Some(log) = log
        && log.len() < LOG_SIZE_MAX
    {
        log.extend_from_slice(bytes);
        if log.len() >= LOG_SIZE_MAX {
            log.extend_from_slice(b"\n[the rest was not kept]\n");
        }
    }
}

impl CommandPipes {
    /// Connects the command's output streams to new pipes, and its input to `/dev/null`.
    pub(crate) fn of(command: &mut Command) -> io::Result<CommandPipes> {
        let (output, to_output) = nonblocking_pipe()?;
        let (errors, to_errors) = nonblocking_pipe()?;
        command.stdin(Stdio::null()).stdout(to_output.try_clone()?).stderr(to_errors.try_clone()?);
        let buffers =
            Mutex::new(Buffers { read: vec![0; PIPE_SIZE], errors: Excerpt::default(), log: None });
        Ok(CommandPipes { pipes: [output, errors], writers: vec![to_output, to_errors], buffers })
    }

    /// Makes [`CommandPipes::wait`] return immediately once the command has closed a stream.
    pub(super) fn close_writers(&mut self) {
        self.writers.clear();
    }

    /// Keeps the whole output from now on.
    pub(super) fn begin_log(&mut self) {
        self.buffers.get_mut().log = Some(Vec::new());
    }

    pub(super) fn take_log(&self) -> Vec<u8> {
        self.wait(Duration::ZERO);
        self.buffers.lock().log.take().unwrap_or_default()
    }

    /// Waits briefly for output on either pipe, then reads any available standard error.
    pub(crate) fn wait(&self, longest: Duration) {
        await_any(&self.pipes, longest.min(POLL_INTERVAL));
        let Buffers { read, errors, log } = &mut *self.buffers.lock();
        let size = (&self.pipes[1]).read(read).unwrap_or(0);
        errors.push(&read[..size]);
        append(log, &read[..size]);
    }

    /// Passes the available bytes of standard output to `consume`.
    pub(crate) fn take<T>(&self, consume: impl FnOnce(&[u8]) -> T) -> T {
        let Buffers { read, log, .. } = &mut *self.buffers.lock();
        let size = (&self.pipes[0]).read(read).unwrap_or(0);
        append(log, &read[..size]);
        consume(&read[..size])
    }

    /// Returns the end of standard error, formatted for appending to an error message.
    pub(crate) fn errors(&self) -> String {
        match self.error_tail().as_str() {
            "" => String::new(),
            text => format!("; the end of its standard error:\n  {}", text.replace('\n', "\n  ")),
        }
    }

    /// Returns the [`Excerpt`] of standard error.
    pub(super) fn error_tail(&self) -> String {
        self.wait(Duration::ZERO);
        self.buffers.lock().errors.text()
    }
}
