//! Starts, pauses, resumes and ends other processes.

use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};

#[cfg(unix)]
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use super::process_group;
#[cfg(feature = "cli")]
pub(crate) use super::process_group::ProcessGroup;
pub use super::process_group::{shell_command, was_killed};

/// A signal to a process.
#[cfg(unix)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessSignal {
    /// Pauses the process (SIGSTOP). For a child process, the call returns only when it has
    /// stopped.
    Pause,
    /// Resumes the process (SIGCONT).
    Continue,
    /// Asks the process to terminate cleanly (SIGTERM).
    End,
}

/// Sends a signal to a process. Does nothing if the process has exited.
#[cfg(unix)]
pub fn signal_process(id: u32, order: ProcessSignal) {
    let signal = match order {
        ProcessSignal::Pause => Signal::STOP,
        ProcessSignal::Continue => Signal::CONT,
        ProcessSignal::End => Signal::TERM,
    };
    let Some(process) = i32::try_from(id).ok().and_then(Pid::from_raw) else { return };
    // This fails if the process has exited.
    if kill_process(process, signal).is_ok() && order == ProcessSignal::Pause {
        // Wait until all its threads have stopped. The call fails, and does not wait, if the
        // process is not our child.
        let _ = waitid(WaitId::Pid(process), WaitIdOptions::STOPPED | WaitIdOptions::NOWAIT);
    }
}

/// Returns the number that a shell gives for a status: 128 plus the signal, if a signal has ended
/// the process.
#[cfg(feature = "cli")]
pub(crate) fn exit_code(status: ExitStatus) -> i32 {
    #[cfg(unix)]
    if let Some(signal) = std::os::unix::process::ExitStatusExt::signal(&status) {
        return 128 + signal;
    }
    status.code().unwrap_or(1)
}

/// Returns the path with which this program starts another process of itself.
///
/// If a build or an upgrade has replaced the executable, this is the path of the new one. Linux then
/// appends " (deleted)" to the name that it reports, and no file has that name.
#[cfg(feature = "cli")]
pub(crate) fn own_executable() -> io::Result<std::path::PathBuf> {
    let reported = std::env::current_exe()?;
    let name = reported.file_name().and_then(std::ffi::OsStr::to_str).unwrap_or_default();
    if let Some(original_name) = name.strip_suffix(" (deleted)") {
        return Ok(reported.with_file_name(original_name));
    }
    Ok(reported)
}

/// A child process whose standard input and output are piped to this process. The child is killed
/// on drop.
#[derive(Debug)]
pub struct ChildProcess {
    child: Child,
    /// The child's standard output, or `None` if a caller has taken it to read it elsewhere.
    pub output: Option<BufReader<ChildStdout>>,
}

impl ChildProcess {
    /// Spawns the command with piped standard input and output.
    ///
    /// # Errors
    /// Any error from the operating system. This also applies to the other methods.
    pub fn start(command: &mut Command) -> io::Result<ChildProcess> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map(ChildProcess::from)
    }

    #[cfg(feature = "lab")]
    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Writes to the child's standard input.
    pub fn send(&mut self, text: &str) -> io::Result<()> {
        self.child.stdin.as_mut().ok_or(ErrorKind::BrokenPipe)?.write_all(text.as_bytes())
    }

    /// Closes the child's standard input.
    pub fn close_input(&mut self) {
        self.child.stdin = None;
    }

    /// Waits for the next line of the child's output. Returns an error if the output has ended.
    pub fn line(&mut self) -> io::Result<String> {
        if let Some(output) = &mut self.output
            && let Some(line) = output.lines().next()
        {
            return line;
        }
        Err(io::Error::other("the child process has exited; see its error above"))
    }

    /// Whether the child has not exited yet.
    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Sends a signal to the child.
    #[cfg(unix)]
    pub fn signal(&self, order: ProcessSignal) {
        signal_process(self.child.id(), order);
    }

    /// Closes the child's standard input, and waits until the child has exited.
    pub fn wait(&mut self) -> io::Result<ExitStatus> {
        self.child.wait()
    }

    /// Kills the child with SIGKILL, unless it has exited, and waits for it. Its standard input is
    /// closed only after the kill.
    pub fn kill(&mut self) -> io::Result<ExitStatus> {
        process_group::kill(&mut self.child)?;
        self.wait()
    }
}

/// Wraps a child whose standard streams the caller has already configured.
impl From<Child> for ChildProcess {
    fn from(mut child: Child) -> ChildProcess {
        ChildProcess { output: child.stdout.take().map(BufReader::new), child }
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        // A failure cannot be handled during drop.
        let _ = self.kill();
    }
}
