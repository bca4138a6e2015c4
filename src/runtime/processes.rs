//! Starts, pauses, resumes and ends other processes.

use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

/// A signal to a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessOrder {
    /// Pause. For a child, the call returns only when it has stopped.
    Pause,
    /// Resume.
    Continue,
    /// Terminate cleanly.
    End,
}

/// Signals a process. Does nothing if it has ended.
pub fn tell_process(id: u32, order: ProcessOrder) {
    let signal = match order {
        ProcessOrder::Pause => Signal::STOP,
        ProcessOrder::Continue => Signal::CONT,
        ProcessOrder::End => Signal::TERM,
    };
    let Some(process) = i32::try_from(id).ok().and_then(Pid::from_raw) else { return };
    // This fails if it has ended.
    if kill_process(process, signal).is_ok() && order == ProcessOrder::Pause {
        // Wait until all its threads have stopped. Not possible for processes that are not children.
        let _ = waitid(WaitId::Pid(process), WaitIdOptions::STOPPED | WaitIdOptions::NOWAIT);
    }
}

/// A child process whose standard input and output are pipes to this one. Dropping it kills it.
#[derive(Debug)]
pub struct ChildProcess {
    child: Child,
    /// Its output, unless somebody has taken that to read it elsewhere.
    pub output: Option<BufReader<ChildStdout>>,
}

impl ChildProcess {
    /// Starts it.
    ///
    /// # Errors
    /// The system's, here and below.
    pub fn start(command: &mut Command) -> io::Result<ChildProcess> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map(ChildProcess::from)
    }

    /// Writes to its input.
    pub fn send(&mut self, text: &str) -> io::Result<()> {
        self.child.stdin.as_mut().ok_or(ErrorKind::BrokenPipe)?.write_all(text.as_bytes())
    }

    /// Ends its input.
    pub fn close_input(&mut self) {
        self.child.stdin = None;
    }

    /// Waits for the next line of its output; it is an error if there is none.
    pub fn line(&mut self) -> io::Result<String> {
        let line = self.output.as_mut().and_then(|output| output.lines().next());
        line.unwrap_or_else(|| Err(io::Error::other("the process has ended; see its error above")))
    }

    /// Whether it has not exited yet.
    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Signals it.
    pub fn tell(&self, order: ProcessOrder) {
        tell_process(self.child.id(), order);
    }

    /// Ends its input, and waits until it has exited.
    pub fn wait(&mut self) -> io::Result<ExitStatus> {
        self.child.wait()
    }

    /// Kills it with SIGKILL, unless it has exited, and waits for it. Its input ends only afterwards.
    pub fn kill(&mut self) -> io::Result<ExitStatus> {
        self.child.kill()?;
        self.wait()
    }
}

/// For a process whose input and output go elsewhere.
impl From<Child> for ChildProcess {
    fn from(mut child: Child) -> ChildProcess {
        ChildProcess { output: child.stdout.take().map(BufReader::new), child }
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        // Nothing more can be done.
        let _ = self.kill();
    }
}
