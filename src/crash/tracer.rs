//! Runs another program, traces its system calls, and kills all its descendants at the end.
//!
//! The [`Supervisor`] works on every system. Tracing needs Linux's `ptrace`. `event_loop` follows the
//! threads, `seccomp` selects their system calls, `calls` decodes those, `tracee` reads their memory and descriptors, and
//! `touches` finds the files of a call. The `guard` stops a call that would cross the `boundary`.
#![allow(clippy::disallowed_methods, reason = "the files in /proc are on no disk")]

#[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only Linux has tracing"))]
pub(crate) mod boundary;
#[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only Linux has tracing"))]
pub(crate) mod guard;

use std::io;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use crate::crash::command_line::CommandLine;
use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;
use crate::sys::processes::{ChildProcess, ProcessGroup, was_killed};
use guard::Guard;

cfg_select! {
    target_os = "linux" => {
        pub(crate) mod calls;
        mod event_loop;
        mod kill_points;
        mod ptrace;
        mod seccomp;
        mod short_write;
        mod touches;
        pub(crate) mod tracee;

        use rustix::process::Pid;
        pub(crate) use event_loop::{Action, Observer, adopt_orphans, await_children};
    }
    _ => {}
}

/// A system call with a visible effect: it changes a file or a directory, or sends output.
#[derive(Clone, Debug)]
pub(crate) struct SystemCall {
    /// The kernel's name for the call.
    pub(crate) name: &'static str,
    /// The file that the call acts on, if known. A pipe or socket appears as `pipe:[7]` or similar.
    pub(crate) file: Option<PathBuf>,
    /// Whether the call writes to the file that the root process started with as its descriptor 1.
    pub(crate) is_standard_output: bool,
    /// For a write of more than a page to a file, the number of bytes up to a page boundary near its
    /// middle. A kill can end the write there.
    pub(crate) torn_size: Option<u64>,
    pub(crate) process: CommandLine,
}

impl SystemCall {
    /// The names of the system calls that can be traced on this system.
    pub(crate) fn names() -> Vec<&'static str> {
        cfg_select! {
            target_os = "linux" => calls::names().collect(),
            _ => Vec::new(),
        }
    }
}

/// A moment at which a traced thread is stopped.
#[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only Linux has tracing"))]
pub(crate) enum CallEvent {
    Entry(SystemCall),
    /// A system call has returned. `change` is that call, if it has changed or mapped a file in the test's
    /// directory.
    Exit {
        change: Option<SystemCall>,
    },
}

/// The answer to a [`CallEvent`].
#[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only Linux has tracing"))]
pub(crate) enum Reply {
    Continue,
    Kill,
    /// The write transfers only this many bytes, and the program is then killed.
    KillAfter(u64),
}

/// How a run has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ended {
    /// The status of the command's own process.
    pub(crate) status: ExitStatus,
    /// Whether that process succeeded, but the run was ended while it waited for the descendants.
    pub(crate) has_killed_children: bool,
}

impl From<ExitStatus> for Ended {
    fn from(status: ExitStatus) -> Ended {
        Ended { status, has_killed_children: false }
    }
}

impl Ended {
    pub(crate) fn was_killed(self) -> bool {
        was_killed(self.status) || self.has_killed_children
    }
}

/// Runs a program and ensures that none of its descendants outlives the run. This process must not
/// start any other children during a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Supervisor {
    /// Whether the supervisor traces the system calls of the programs that it runs.
    pub(crate) is_tracing: bool,
    /// Whether a traced run lasts until the descendants of a successful command have exited too.
    pub(crate) awaits_children: bool,
    /// Whether orphaned descendants become children of this process (it is a subreaper).
    #[cfg_attr(not(target_os = "linux"), allow(dead_code))]
    adopts: bool,
    #[cfg(target_os = "linux")]
    stops: ptrace::Stops,
}

impl Supervisor {
    /// Creates a supervisor that does not trace.
    #[must_use]
    pub(crate) fn new() -> Supervisor {
        let adopts = cfg_select! {
            target_os = "linux" => adopt_orphans(),
            _ => false,
        };
        Supervisor {
            is_tracing: false,
            awaits_children: true,
            adopts,
            #[cfg(target_os = "linux")]
            stops: ptrace::Stops::Filtered,
        }
    }

    /// Turns tracing on, if a trial run can trace the command of `probe`, which must write something.
    pub(crate) fn try_tracing(&mut self, probe: impl Fn() -> Command, guard: &Guard) {
        self.is_tracing = self.can_trace(probe(), guard);

        // Some sandboxes allow ptrace, but no seccomp filter.
        #[cfg(target_os = "linux")]
        if !self.is_tracing {
            self.stops = ptrace::Stops::All;
            self.is_tracing = self.can_trace(probe(), guard);
        }
    }

    fn can_trace(self, probe: Command, guard: &Guard) -> bool {
        let mut has_seen_call = false;
        let at_call = |event: CallEvent| {
            has_seen_call |= matches!(event, CallEvent::Entry(_));
            if has_seen_call { Reply::Kill } else { Reply::Continue }
        };
        let pause = || {
            std::thread::park_timeout(Duration::from_millis(1));
            true
        };
        // Any failure means that tracing is unavailable.
        let _ = Supervisor { is_tracing: true, ..self }.run(probe, guard, |_| (), at_call, pause);
        has_seen_call
    }

    /// Runs a command until it exits, `at_call` or the guard kills it, or `meanwhile` returns false.
    /// Then sends SIGKILL to every process that the command started, and waits for them to exit. Finding
    /// those processes requires tracing or being a subreaper (Linux only). Without either, only the
    /// command's process group is killed.
    ///
    /// `on_start` receives the id of the command's process. `at_call` is called before each
    /// [`SystemCall`], and after each traced call. The traced thread is stopped while
    /// `at_call` runs. Without tracing, neither `at_call` nor the guard sees anything.
    ///
    /// `meanwhile` is called repeatedly on the calling thread, and should wait briefly. When the
    /// command has ended, the supervisor drops `command` and unparks the calling thread. The run
    /// therefore ends without delay if `meanwhile` waits with [`std::thread::park_timeout`], or
    /// polls a pipe whose writing end only `command` and its processes hold.
    ///
    /// # Errors
    /// The operating system's error, if the command cannot be started.
    #[cfg_attr(
        not(target_os = "linux"),
        allow(unused_variables, reason = "only Linux has tracing")
    )]
    pub(crate) fn run(
        self,
        command: Command,
        guard: &Guard,
        on_start: impl FnOnce(u32) + Send,
        at_call: impl FnMut(CallEvent) -> Reply + Send,
        meanwhile: impl FnMut() -> bool,
    ) -> io::Result<Ended> {
        #[cfg(target_os = "linux")]
        if self.is_tracing {
            let mut observer = kill_points::KillPoints::new(&guard.boundary, at_call);
            return self.run_observed(command, guard, on_start, &mut observer, meanwhile);
        }
        let wait = |child| ChildProcess::from(child).wait().map(Ended::from);
        self.supervise(command, on_start, wait, meanwhile, || ())
    }

    /// Like [`Supervisor::run`], but always traces, and reports every event to `observer`.
    #[cfg(target_os = "linux")]
    pub(crate) fn run_observed(
        self,
        mut command: Command,
        guard: &Guard,
        on_start: impl FnOnce(u32) + Send,
        observer: &mut (impl Observer + Send),
        meanwhile: impl FnMut() -> bool,
    ) -> io::Result<Ended> {
        ptrace::prepare(&mut command, self.stops)?;
        let mut guarded = guard::observer::Guarded::new(guard, observer);
        let survivors = event_loop::Survivors::default();
        let awaited = self.awaits_children.then_some(&survivors);
        let follow =
            |child| event_loop::follow(Pid::from_child(&child), self.stops, &mut guarded, awaited);
        self.supervise(command, on_start, follow, meanwhile, || survivors.end())
    }

    /// Like [`Supervisor::run`], for a command that is not guarded, and whose descendants end with it.
    #[cfg_attr(not(target_os = "linux"), allow(unused_mut, reason = "only Linux has tracing"))]
    pub(crate) fn run_unguarded(
        self,
        mut command: Command,
        meanwhile: impl FnMut() -> bool,
    ) -> io::Result<Ended> {
        // Unless this process adopts orphans, only tracing can find all descendants.
        #[cfg(target_os = "linux")]
        if self.is_tracing && !self.adopts {
            ptrace::prepare(&mut command, self.stops)?;
            let follow =
                |child| event_loop::follow(Pid::from_child(&child), self.stops, &mut (), None);
            return self.supervise(command, |_| (), follow, meanwhile, || ());
        }
        let wait = |child| ChildProcess::from(child).wait().map(Ended::from);
        self.supervise(command, |_| (), wait, meanwhile, || ())
    }

    /// Spawns the command on a new thread, on which `wait` then waits for the child to exit. `end_wait`
    /// must make `wait` return once the command's process group is dead.
    fn supervise(
        self,
        mut command: Command,
        on_start: impl FnOnce(u32) + Send,
        wait: impl FnOnce(Child) -> io::Result<Ended> + Send,
        mut meanwhile: impl FnMut() -> bool,
        end_wait: impl FnOnce(),
    ) -> io::Result<Ended> {
        let (group_sender, started) = mpsc::channel();
        let has_ended = &AtomicBool::new(false);
        let caller = std::thread::current();
        let follow = move || -> io::Result<Ended> {
            let ended = ProcessGroup::spawn(&mut command).and_then(|(child, group)| {
                on_start(child.id());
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

            end_wait();
            if let Some(group) = &group {
                group.kill();
            }
            let ended = follower.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            (group, ended)
        });

        #[cfg(target_os = "linux")]
        if self.adopts {
            event_loop::end_orphans();
        }

        // The process group is usually empty by now. Otherwise wait about a second at most: a zombie
        // stays in the group until it is reaped, which may never happen.
        if let Some(group) = &group {
            for _ in 0..1000 {
                let had_members = group.kill();
                if !had_members {
                    break;
                }
                ThreadRuntime::default().sleep_us(1000);
            }
        }
        ended
    }
}
