//! The controller's handle on a worker process: sends its input, reads its output, and kills it.

use std::ffi::OsString;
use std::io::{self, BufRead, BufReader};
use std::process::{ChildStdout, Command, ExitStatus};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::protocol::{self, WorkOrder, WorkerReport};
use crate::runtime::{Priority, Runtime, Step, Worker};
use crate::sys::processes::ChildProcess;

/// The maximum time between calls to `stopping`, in microseconds.
const POLL_INTERVAL_US: u64 = 20_000;

/// The report that the listener thread fills in, and the controller waits on.
#[derive(Default)]
struct SharedReport {
    report: Mutex<WorkerReport>,
    /// Notified at each new phase, at a failure, and at the end of the output.
    changed: Condvar,
}

/// A running worker, and the thread that reads its output. Dropping it kills the worker and waits for it.
pub(crate) struct WorkerProcess<'r> {
    runtime: &'r dyn Runtime,
    child: ChildProcess,
    shared: Arc<SharedReport>,
    listener: Arc<dyn Worker>,
}

impl<'r> WorkerProcess<'r> {
    /// Starts a worker and sends it the work order.
    pub(crate) fn start(
        words: &[OsString],
        failpoint: Option<&str>,
        runtime: &'r dyn Runtime,
        order: &WorkOrder,
    ) -> io::Result<WorkerProcess<'r>> {
        let [program, words @ ..] = words else { return Err(io::ErrorKind::InvalidInput.into()) };
        let mut command = Command::new(program);
        command.args(words).env_remove("BEACH_FAILPOINT");
        if let Some(failpoint) = failpoint {
            command.env("BEACH_FAILPOINT", failpoint);
        }

        let mut child = ChildProcess::start(&mut command)?;
        // Ignore a send error: it means that the worker has already exited, and its output is still
        // read below.
        let _ = child.send(&protocol::line(order));

        let shared = Arc::new(SharedReport::default());
        let listener_shared = Arc::clone(&shared);
        let mut lines = child.output.take();
        let step = Box::new(move || listen(&mut lines, &listener_shared));
        let listener = runtime.spawn("listener", Priority::Normal, step);
        listener.wake();
        Ok(WorkerProcess { runtime, child, shared, listener })
    }

    /// Waits until `done` returns true, the time is up, or `stopping` returns true.
    pub(crate) fn wait(
        &self,
        us: u64,
        stopping: &dyn Fn() -> bool,
        done: impl Fn(&WorkerReport) -> bool,
    ) {
        let SharedReport { report, changed } = &*self.shared;
        let mut report = report.lock();
        let until = self.runtime.monotonic_us() + us;
        while !done(&report) && !stopping() {
            let left = until.saturating_sub(self.runtime.monotonic_us());
            if left == 0 {
                break;
            }
            changed.wait_for(&mut report, Duration::from_micros(left.min(POLL_INTERVAL_US)));
        }
    }

    /// Closes the worker's standard input, so that the worker closes the store and exits.
    pub(crate) fn finish(&mut self) {
        self.child.close_input();
    }

    pub(super) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Whether the worker has exited by itself.
    pub(super) fn has_ended(&self) -> bool {
        self.shared.report.lock().ended
    }

    /// Kills the process, waits for it, and reads the rest of its output.
    pub(crate) fn kill(mut self) -> io::Result<(ExitStatus, WorkerReport)> {
        let status = self.child.kill()?;
        let SharedReport { report, changed } = &*self.shared;
        let mut report = report.lock();
        // The pipe closes when the process exits, which ends the listener.
        changed.wait_while(&mut report, |report| !report.ended);
        Ok((status, std::mem::take(&mut report)))
    }
}

impl Drop for WorkerProcess<'_> {
    fn drop(&mut self) {
        // The worker is already dead unless an error occurred first. If this kill fails, nothing
        // more can be done.
        let _ = self.child.kill();
        self.listener.stop();
    }
}

/// Reads one line of the worker's output, and adds it to the report.
fn listen(lines: &mut Option<BufReader<ChildStdout>>, shared: &SharedReport) -> Step {
    let mut text = String::new();
    let read = match lines {
        Some(lines) => lines.read_line(&mut text),
        None => Ok(0),
    };

    let mut report = shared.report.lock();
    let state =
        |it: &WorkerReport| (it.is_open, it.acked.is_empty(), it.is_closing, it.has_failed());
    let before = state(&report);
    if !matches!(read, Ok(1..)) {
        report.ended = true;
    }
    // Ignore a line that the kill truncated.
    if let Some(message) = protocol::parse(&text) {
        report.record(message);
    }

    if report.ended || before != state(&report) {
        shared.changed.notify_all();
    }
    if report.ended { Step::Idle } else { Step::Worked }
}
