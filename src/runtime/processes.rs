//! Starts, pauses, resumes and ends other processes.

use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::mpsc;

use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, kill_process, kill_process_group, waitid,
};

use super::Runtime;
use super::threads::ThreadRuntime;
#[cfg(target_os = "linux")]
use super::trace;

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

/// A system call that changes a file or a name, or tells somebody something.
#[derive(Clone, Debug)]
pub struct SystemCall {
    /// As the kernel calls it.
    pub name: &'static str,
    /// Its file, if that can be told; `pipe:[7]` and the like for what has no name.
    pub file: Option<PathBuf>,
}

impl SystemCall {
    /// The names that there are on this system.
    #[must_use]
    pub fn names() -> Vec<&'static str> {
        cfg_select! {
            target_os = "linux" => trace::call_names().collect(),
            _ => Vec::new(),
        }
    }
}

/// Runs programs that may start others, and leaves none of them behind. For a process that starts no other children
/// meanwhile.
#[derive(Clone, Copy, Debug)]
pub struct Supervisor {
    /// Whether it sees their system calls.
    pub is_tracing: bool,
    /// Whether processes that lose their parent become children of this one.
    adopts: bool,
}

impl Supervisor {
    /// One that traces if it can trace `probe`, a command that writes something.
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
            // Whatever is in the way, the answer is no.
            let _ = Supervisor { is_tracing: true, adopts }.run(probe, at_call, pause);
        }
        Supervisor { is_tracing: has_seen, adopts }
    }

    /// The same without tracing, unless only that can find all descendants.
    #[must_use]
    pub fn untraced(self) -> Supervisor {
        Supervisor { is_tracing: self.is_tracing && !self.adopts, ..self }
    }

    /// Runs a command until its process ends or one of the two functions returns false. Then everything that it has
    /// started gets SIGKILL, and is gone when this returns. Without tracing or Linux, that is only its process group.
    ///
    /// `at_call` is called before each [`SystemCall`], which is not made if it returns false, and with `None` after
    /// every call of any kind; the calling thread stands still meanwhile. `meanwhile` is called again and again,
    /// and should wait a little.
    ///
    /// # Errors
    /// The system's, if the command cannot be started.
    pub fn run(
        self,
        mut command: Command,
        at_call: impl FnMut(Option<SystemCall>) -> bool + Send,
        mut meanwhile: impl FnMut() -> bool,
    ) -> io::Result<ExitStatus> {
        command.process_group(0);
        let (tell, started) = mpsc::channel();
        let follow = move || {
            #[cfg(target_os = "linux")]
            if self.is_tracing {
                trace::prepare(&mut command);
            }
            let child = command.spawn()?;
            let root = Pid::from_child(&child);
            tell.send(root).map_err(io::Error::other)?;
            #[cfg(target_os = "linux")]
            if self.is_tracing {
                return trace::follow(root, at_call);
            }
            drop(at_call);
            ChildProcess::from(child).wait()
        };
        let (group, ended) = std::thread::scope(|scope| {
            let follower = scope.spawn(follow);
            let group = started.recv().ok();
            while !follower.is_finished() && meanwhile() {}
            group.map(kill_group);
            (group, follower.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        });
        #[cfg(target_os = "linux")]
        if self.adopts {
            trace::end_orphans();
        }
        // Dead processes stay in their group until somebody waits for them, which may be never.
        for _ in (0..1000).take_while(|_| group.is_some_and(kill_group)) {
            ThreadRuntime::default().sleep_us(1000);
        }
        ended
    }
}

/// Returns whether there was anybody in the group.
fn kill_group(leader: Pid) -> bool {
    kill_process_group(leader, Signal::KILL).is_ok()
}
