//! Starts, pauses, resumes and ends other processes.

use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;

#[cfg(unix)]
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use super::Runtime;
use super::process_group::{self, ProcessGroup};
pub use super::process_group::{shell_command, was_killed};
use super::threads::ThreadRuntime;
#[cfg(target_os = "linux")]
use super::trace;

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
        let line = self.output.as_mut().and_then(|output| output.lines().next());
        line.unwrap_or_else(|| {
            Err(io::Error::other("the child process has exited; see its error above"))
        })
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

/// A system call with a visible effect: it changes a file or a directory, or sends output.
#[derive(Clone, Debug)]
pub struct SystemCall {
    /// The kernel's name for the call.
    pub name: &'static str,
    /// The file that the call acts on, if known. A pipe or socket appears as `pipe:[7]` or similar.
    pub file: Option<PathBuf>,
}

impl SystemCall {
    /// The names of the system calls that can be traced on this system.
    #[must_use]
    pub fn names() -> Vec<&'static str> {
        cfg_select! {
            target_os = "linux" => trace::calls::names().collect(),
            _ => Vec::new(),
        }
    }
}

/// A [`SystemCall`] with the details that only this crate uses.
#[derive(Clone, Debug)]
#[cfg_attr(not(feature = "cli"), allow(dead_code, reason = "only `beach-crash` reads the details"))]
pub(crate) struct TracedCall {
    pub(crate) call: SystemCall,
    /// The id of the calling thread.
    pub(crate) thread: i32,
    /// Whether the call writes to the file that the root process started with as its descriptor 1.
    pub(crate) is_standard_output: bool,
}

/// Runs a program and ensures that none of its descendants outlives the run. This process must not
/// start any other children during a run.
#[derive(Clone, Copy, Debug)]
pub struct Supervisor {
    /// Whether the supervisor traces the system calls of the programs that it runs.
    pub is_tracing: bool,
    /// Whether orphaned descendants become children of this process (it is a subreaper).
    adopts: bool,
}

impl Supervisor {
    /// Creates a supervisor. `probe` must be a command that writes something. Tracing is enabled
    /// only if a trial run can trace that command.
    #[must_use]
    pub fn new(probe: Option<Command>) -> Supervisor {
        let adopts = cfg_select! {
            target_os = "linux" => trace::adopt_orphans(),
            _ => false,
        };
        let mut has_seen = false;
        if let Some(probe) = probe.filter(|_| cfg!(target_os = "linux")) {
            let at_call = |call: Option<SystemCall>| {
                has_seen |= call.is_some();
                !has_seen
            };
            let pause = || {
                ThreadRuntime::default().sleep_us(1000);
                true
            };
            // Any failure means that tracing is unavailable.
            let _ = Supervisor { is_tracing: true, adopts }.run(probe, at_call, pause);
        }
        Supervisor { is_tracing: has_seen, adopts }
    }

    /// Returns this supervisor with tracing turned off. If this process is not a subreaper (it does
    /// not adopt orphans), tracing stays on, because there is then no other way to find all
    /// descendants.
    #[must_use]
    pub fn untraced(self) -> Supervisor {
        Supervisor { is_tracing: self.is_tracing && !self.adopts, ..self }
    }

    /// Runs a command until its process exits or either callback returns false. Then sends SIGKILL
    /// to every process that the command started, and waits for them to exit. Finding those
    /// processes requires tracing or being a subreaper (Linux only). Without either, only the
    /// command's process group is killed.
    ///
    /// `at_call` is called before each [`SystemCall`], and returning false prevents the call. It is
    /// also called with `None` after every system call of any kind. The traced thread is stopped
    /// while `at_call` runs.
    ///
    /// `meanwhile` is called repeatedly on the calling thread, and should wait briefly. When the
    /// command has ended, the supervisor drops `command` and unparks the calling thread. The run
    /// therefore ends without delay if `meanwhile` waits with [`std::thread::park_timeout`], or
    /// polls a pipe whose writing end only `command` and its processes hold.
    ///
    /// # Errors
    /// The operating system's error, if the command cannot be started.
    pub fn run(
        self,
        command: Command,
        mut at_call: impl FnMut(Option<SystemCall>) -> bool + Send,
        meanwhile: impl FnMut() -> bool,
    ) -> io::Result<ExitStatus> {
        let at_call = move |traced: Option<TracedCall>| at_call(traced.map(|traced| traced.call));
        self.run_detailed(command, at_call, meanwhile)
    }

    /// Like [`Supervisor::run`], but `at_call` also learns which thread makes each call, and
    /// whether the call prints.
    pub(crate) fn run_detailed(
        self,
        command: Command,
        at_call: impl FnMut(Option<TracedCall>) -> bool + Send,
        meanwhile: impl FnMut() -> bool,
    ) -> io::Result<ExitStatus> {
        #[cfg(target_os = "linux")]
        if self.is_tracing {
            let mut observer = trace::kill_points::KillPoints::new(at_call);
            return self.run_observed(command, &mut observer, meanwhile);
        }
        drop(at_call);
        self.supervise(command, |child| ChildProcess::from(child).wait(), meanwhile)
    }

    /// Like [`Supervisor::run`], but always traces, and reports every event to `observer`.
    #[cfg(target_os = "linux")]
    pub(crate) fn run_observed(
        self,
        mut command: Command,
        observer: &mut (impl trace::Observer + Send),
        meanwhile: impl FnMut() -> bool,
    ) -> io::Result<ExitStatus> {
        trace::ptrace::prepare(&mut command);
        let follow = move |child: Child| trace::follow(Pid::from_child(&child), observer);
        self.supervise(command, follow, meanwhile)
    }

    /// Spawns the command on a new thread, on which `wait` then waits for the child to exit.
    fn supervise(
        self,
        mut command: Command,
        wait: impl FnOnce(Child) -> io::Result<ExitStatus> + Send,
        mut meanwhile: impl FnMut() -> bool,
    ) -> io::Result<ExitStatus> {
        let (group_sender, started) = mpsc::channel();
        let (has_ended, caller) = (&AtomicBool::new(false), std::thread::current());
        let follow = move || -> io::Result<ExitStatus> {
            let ended = ProcessGroup::spawn(&mut command).and_then(|(child, group)| {
                group_sender.send(group).map_err(io::Error::other)?;
                wait(child)
            });
            // The flag is set before `meanwhile` is woken, so that it is not called once more.
            has_ended.store(true, Ordering::SeqCst);
            drop(command);
            caller.unpark();
            ended
        };
        let (group, ended) = std::thread::scope(|scope| {
            let follower = scope.spawn(follow);
            let group = started.recv().ok();
            // A follower that panics finishes without setting the flag.
            while !has_ended.load(Ordering::SeqCst) && !follower.is_finished() && meanwhile() {}
            group.as_ref().map(ProcessGroup::kill);
            (group, follower.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        });
        #[cfg(target_os = "linux")]
        if self.adopts {
            trace::end_orphans();
        }
        // The process group is usually empty by now. Otherwise wait about a second at most: a zombie
        // stays in the group until it is reaped, which may never happen.
        for _ in (0..1000).take_while(|_| group.as_ref().is_some_and(ProcessGroup::kill)) {
            ThreadRuntime::default().sleep_us(1000);
        }
        ended
    }
}

// These earlier names keep existing programs compiling.
#[cfg(unix)]
#[doc(hidden)]
pub use self::{ProcessSignal as ProcessOrder, signal_process as tell_process};

#[cfg(unix)]
#[doc(hidden)]
impl ChildProcess {
    #[deprecated(note = "renamed to `signal`")]
    pub fn tell(&self, order: ProcessSignal) {
        self.signal(order)
    }
}
