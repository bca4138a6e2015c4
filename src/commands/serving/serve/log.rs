//! The server's log: lines on standard error. A separate thread writes them, so that clients are
//! not blocked if the log's reader stalls.

use std::io::{self, Write};
use std::sync::mpsc::{Receiver, SyncSender, channel, sync_channel};
use std::thread;
use std::time::Duration;

use tracing::Level;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::commands::args::LogFormat;
use crate::text::{encode, json};

/// The most lines that can wait to be written; further ones are dropped.
const QUEUED_LINES_MAX: usize = 1000;

/// How long to wait for the last lines to be written on exit.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Queues lines without blocking. An empty line is a flush request, which the writer thread
/// acknowledges once all earlier lines are written.
#[derive(Clone, Debug)]
struct LogLines(SyncSender<Vec<u8>>);

impl Write for LogLines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let _ = self.0.try_send(line.to_vec());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A running log. Dropping it waits until queued lines are written, for at most [`FLUSH_TIMEOUT`].
#[derive(Debug)]
pub(super) struct RunningLog {
    lines: LogLines,
    written: Receiver<()>,
}

impl LogFormat {
    /// Escapes the control characters in a line, which may quote a path or a client's text.
    fn printable(self, line: Vec<u8>) -> Vec<u8> {
        match self {
            LogFormat::Text => {
                let text = String::from_utf8_lossy(line.trim_ascii_end());
                format!("{}\n", encode::printable(&text)).into_bytes()
            }
            LogFormat::Json => json::with_controls_escaped(&line).unwrap_or(line),
        }
    }

    pub(super) fn begin(self) -> io::Result<RunningLog> {
        let (lines, waiting) = sync_channel::<Vec<u8>>(QUEUED_LINES_MAX);
        let (notify_written, written) = channel();
        let write = move || {
            for line in waiting {
                // If standard error is closed, there is nowhere to report that.
                let _ = if line.is_empty() {
                    notify_written.send(()).map_err(io::Error::other)
                } else {
                    io::stderr().write_all(&self.printable(line))
                };
            }
        };
        thread::Builder::new().name("beach log".to_owned()).spawn(write)?;

        let lines = LogLines(lines);
        let writer = lines.clone();
        let log = tracing_subscriber::fmt().with_writer(move || writer.clone()).with_target(false);
        let log = log.with_ansi(false).log_internal_errors(false);
        // openraft logs routine events, such as a shutdown, as errors. The cluster logs its own
        // events, and the server logs any error that stops Raft.
        let targets =
            Targets::new().with_default(Level::INFO).with_target("openraft", LevelFilter::OFF);
        // Ignore the error if this process already has a `tracing` subscriber, which then stays in
        // use.
        let _ = match self {
            LogFormat::Text => log.finish().with(targets).try_init(),
            LogFormat::Json => log.json().flatten_event(true).finish().with(targets).try_init(),
        };
        Ok(RunningLog { lines, written })
    }
}

impl Drop for RunningLog {
    fn drop(&mut self) {
        if self.lines.0.try_send(Vec::new()).is_ok() {
            let _ = self.written.recv_timeout(FLUSH_TIMEOUT);
        }
    }
}
