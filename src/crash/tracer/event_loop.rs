//! Traces the system calls of a process and all its descendants with Linux's `ptrace`.
//!
//! [`follow`] is the only loop. It reports to an [`Observer`], which either chooses a kill point
//! or records the calls.
//!
//! Invariants: the thread that starts the process also traces it, and has no other children. Only
//! processes that have not been reaped are signalled, so their ids cannot have been reused. If the
//! tracing thread exits for any reason, the kernel kills all traced processes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::{fs, io};

use rustix::io::retry_on_intr;
use rustix::process::{self, Pid, Signal, WaitOptions, WaitStatus};

use super::Ended;
use super::calls::RawCall;
use super::ptrace::{self, CallStop, Stops};
use super::short_write::ShortWrite;
use super::tracee::Tracee;

/// What happens to a thread that has stopped at the entry to a system call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Run,
    /// The thread stays stopped. Its entry is reported again when [`Observer::is_holding`] has
    /// become false, in the order in which the threads were held.
    Hold,
    /// The call does not run, and fails with this error number.
    Fail(i32),
    /// The call is a write, and transfers at most this many bytes.
    Shorten(u64),
    /// The call does not run, and all traced processes are killed.
    Kill,
}

/// Receives the events of all traced threads, one at a time.
pub(crate) trait Observer {
    /// Announces a thread, before it or its creator runs on. The first thread is the root process.
    /// A thread may be announced more than once.
    fn on_start(&mut self, thread: Tracee);

    /// Decides about a system call that has not run yet.
    fn on_entry(&mut self, call: &RawCall) -> Action;

    /// Receives the result of a system call, which is a negated error number if the call failed.
    /// Returning false kills all traced processes.
    fn on_exit(&mut self, thread: Tracee, result: i64) -> bool;

    /// Reports that a thread has died or was replaced by `exec`. If the thread was in a system
    /// call, that call may have had an effect, but its exit is never reported.
    fn on_end(&mut self, _thread: Tracee) {}

    /// Whether held threads must keep waiting. [`Action::Hold`] is allowed only while this is true.
    fn is_holding(&self) -> bool {
        false
    }
}

/// This observer lets every call run.
impl Observer for () {
    fn on_start(&mut self, _: Tracee) {}

    fn on_entry(&mut self, _: &RawCall) -> Action {
        Action::Run
    }

    fn on_exit(&mut self, _: Tracee, _: i64) -> bool {
        true
    }
}

/// Lets another thread end a run whose root process has exited, and has left descendants behind.
#[derive(Default)]
pub(super) struct Survivors {
    must_end: AtomicBool,
    /// The id of one of the descendants, or 0. Its death wakes the tracer.
    one: AtomicI32,
}

impl Survivors {
    pub(super) fn end(&self) {
        self.must_end.store(true, Ordering::SeqCst);
        kill(self.one.load(Ordering::SeqCst));
    }
}

/// Traces a process that [`ptrace::prepare`] has prepared, and its descendants, until that process
/// exits or the observer ends the run. Then kills them all.
///
/// With `survivors`, the descendants of a process that has succeeded may run on until they exit too.
pub(super) fn follow(
    root: Pid,
    stops: Stops,
    observer: &mut dyn Observer,
    survivors: Option<&Survivors>,
) -> io::Result<Ended> {
    if let Some(status) = seize(root)? {
        return match status.exit_status() {
            Some(error_number) => Err(io::Error::from_raw_os_error(error_number)),
            None => Ok(Ended::from(ExitStatus::from_raw(status.as_raw()))),
        };
    }

    let mut tracer = Tracer {
        observer,
        stops,
        threads: BTreeSet::new(),
        held: VecDeque::new(),
        failing: BTreeMap::new(),
        shortened: BTreeMap::new(),
        is_over: false,
    };
    tracer.add(Tracee(root.as_raw_pid()));
    // This fails only if the process has been killed, which the loop then sees.
    let _ = process::kill_process(root, Signal::CONT);

    let all_tracees =
        WaitOptions::from_bits_retain((libc::__WALL | libc::__WNOTHREAD).cast_unsigned());
    let mut ended: Option<ExitStatus> = None;
    let mut has_killed = false;
    loop {
        let (id, status) = match process::wait(all_tracees) {
            Ok(Some(found)) => found,
            Ok(None) | Err(rustix::io::Errno::INTR) => continue,
            Err(error) => {
                let status = ended.ok_or(error)?;
                return Ok(Ended { status, has_killed_children: has_killed && status.success() });
            }
        };

        let thread = Tracee(id.as_raw_pid());
        match status.stopping_signal() {
            Some(signal) => {
                let event = status.as_raw() >> 16;
                tracer.handle_stop(thread, signal, event);
            }
            None => {
                tracer.remove(thread);
                if id == root && ended.is_none() {
                    ended = Some(ExitStatus::from_raw(status.as_raw()));
                } else if let Some(survivors) = survivors {
                    let is_ending = tracer.is_over || survivors.must_end.load(Ordering::SeqCst);
                    has_killed |= is_ending && status.terminating_signal() == Some(libc::SIGKILL);
                }
            }
        }

        match (ended, survivors) {
            (None, _) => {}
            (Some(status), Some(survivors)) if status.success() => {
                // The id is stored first, so that `end` either kills it or is seen here.
                let one = tracer.threads.first().map_or(0, |thread| thread.0);
                survivors.one.store(one, Ordering::SeqCst);
                if survivors.must_end.load(Ordering::SeqCst) {
                    tracer.kill_all();
                }
            }
            (Some(_), _) => tracer.kill_all(),
        }
        tracer.release_held();
    }
}

/// Attaches to the prepared process with `PTRACE_SEIZE`, and leaves it stopped by SIGSTOP. Returns
/// its status if it has died instead.
///
/// Only a seized process can stay in a group-stop until a SIGCONT arrives. The process cannot wait
/// to be seized before its `exec`, because `Command::spawn` returns only after the `exec`. It
/// therefore starts under `PTRACE_TRACEME`, which stops it before its first instruction.
fn seize(root: Pid) -> io::Result<Option<WaitStatus>> {
    let wait_for_death = |options: WaitOptions| -> io::Result<Option<WaitStatus>> {
        let found = retry_on_intr(|| process::waitpid(Some(root), options))?;
        Ok(found.map(|(_, status)| status).filter(|status| !status.stopped()))
    };

    let thread = Tracee(root.as_raw_pid());
    // Each of the next two waits normally ends because the process has stopped.
    if let Some(death) = wait_for_death(WaitOptions::UNTRACED)? {
        return Ok(Some(death));
    }
    ptrace::detach_stopped(thread);
    if let Some(death) = wait_for_death(WaitOptions::UNTRACED)? {
        return Ok(Some(death));
    }

    let Err(error) = ptrace::seize(thread) else { return Ok(None) };
    // Either the process has just been killed, or tracing it is forbidden.
    if let Some(death) = wait_for_death(WaitOptions::NOHANG)? {
        return Ok(Some(death));
    }
    kill(thread.0);
    wait_for_death(WaitOptions::empty())?;
    Err(error)
}

struct Tracer<'o> {
    observer: &'o mut dyn Observer,
    stops: Stops,
    /// The threads that have stopped at least once, and have not been reaped.
    threads: BTreeSet<Tracee>,
    held: VecDeque<RawCall>,
    /// The error number for each thread whose current call must fail.
    failing: BTreeMap<Tracee, i32>,
    shortened: BTreeMap<Tracee, ShortWrite>,
    /// Whether the threads have been killed. A thread that appears later is killed at its first stop.
    is_over: bool,
}

impl Tracer<'_> {
    fn add(&mut self, thread: Tracee) {
        if self.threads.insert(thread) {
            self.observer.on_start(thread);
        }
    }

    fn remove(&mut self, thread: Tracee) {
        self.threads.remove(&thread);
        self.held.retain(|call| call.thread != thread);
        self.failing.remove(&thread);
        self.shortened.remove(&thread);
        self.observer.on_end(thread);
    }

    fn kill_all(&mut self) {
        if self.is_over {
            return;
        }
        self.is_over = true;
        self.held.clear();
        for thread in &self.threads {
            kill(thread.0);
        }
    }

    fn handle_stop(&mut self, thread: Tracee, signal: i32, event: i32) {
        self.add(thread);
        if self.is_over {
            return kill(thread.0);
        }

        // Without the tracer's filter, a stop of this kind comes from the program's own filter.
        let is_filtered = event == libc::PTRACE_EVENT_SECCOMP && self.stops == Stops::Filtered;
        match event {
            _ if is_filtered || signal == libc::SIGTRAP | 0x80 => match ptrace::call_stop(thread) {
                Some(CallStop::Entry(call)) => self.enter(call),
                Some(CallStop::Exit(result)) => self.leave(thread, result),
                None => ptrace::resume(thread, 0, self.stops),
            },
            libc::PTRACE_EVENT_SECCOMP => ptrace::resume(thread, 0, self.stops),
            // The thread is about to receive this signal.
            0 => ptrace::resume(thread, signal, self.stops),
            // This is a group-stop. Resuming the thread would undo it.
            libc::PTRACE_EVENT_STOP if signal != libc::SIGTRAP => ptrace::listen(thread),
            // The thread is new, or a SIGCONT has arrived.
            libc::PTRACE_EVENT_STOP => ptrace::resume(thread, 0, self.stops),
            libc::PTRACE_EVENT_EXEC => {
                // A thread that calls `exec` takes over the process id. Its old thread id and the
                // old main thread both disappear without an exit event.
                if let Some(former) = ptrace::event_thread(thread) {
                    self.remove(former);
                }
                self.remove(thread);
                self.add(thread);
                ptrace::resume(thread, 0, self.stops);
            }
            // The thread has created another. That one may have been reaped already, so it joins
            // `threads` only at its own first stop.
            _ => {
                if let Some(child) = ptrace::event_thread(thread) {
                    self.observer.on_start(child);
                }
                ptrace::resume(thread, 0, self.stops);
            }
        }
    }

    fn enter(&mut self, call: RawCall) {
        match self.observer.on_entry(&call) {
            Action::Run => ptrace::run_call(call.thread),
            Action::Hold => self.held.push_back(call),
            Action::Fail(error_number) => {
                self.failing.insert(call.thread, error_number);
                ptrace::skip_call(call.thread);
                ptrace::run_call(call.thread);
            }
            Action::Shorten(size) => {
                let thread = call.thread;
                if let Some(write) = ShortWrite::begin(call, size) {
                    self.shortened.insert(thread, write);
                }
                ptrace::run_call(thread);
            }
            Action::Kill => self.kill_all(),
        }
    }

    fn leave(&mut self, thread: Tracee, mut result: i64) {
        if let Some(error_number) = self.failing.remove(&thread) {
            result = -i64::from(error_number);
            ptrace::set_result(thread, result);
        }
        if let Some(write) = self.shortened.remove(&thread) {
            write.end(result);
        }

        let may_continue = self.observer.on_exit(thread, result);
        if may_continue {
            ptrace::resume(thread, 0, self.stops);
        } else {
            self.kill_all();
        }
    }

    fn release_held(&mut self) {
        while !self.observer.is_holding()
            && let Some(call) = self.held.pop_front()
        {
            self.enter(call);
        }
    }
}

/// Makes this process the parent of its orphaned descendants (a subreaper), and returns whether
/// that succeeded. Does nothing if the process already has children, because `end_orphans` must not
/// kill those.
pub(crate) fn adopt_orphans() -> bool {
    let is_childless = children().is_some_and(|children| children.is_empty());
    is_childless && process::set_child_subreaper(Some(process::getpid())).is_ok()
}

/// Waits until this process has no children. As a subreaper, it then has no descendants either.
pub(crate) fn await_children() {
    while retry_on_intr(|| process::wait(WaitOptions::empty())).is_ok() {}
}

/// Kills and reaps the children of this process. Repeats until none is left, because this process
/// adopts the children of each killed process.
pub(super) fn end_orphans() {
    while let Some(children) = children()
        && !children.is_empty()
    {
        for child in children {
            kill(child);
            // If the wait is interrupted, the child is still listed in the next round.
            let _ = process::waitpid(Pid::from_raw(child), WaitOptions::empty());
        }
    }
}

/// The children of the main thread, which is the thread that adopts orphans.
fn children() -> Option<Vec<i32>> {
    let text = fs::read_to_string(format!("/proc/self/task/{}/children", std::process::id()));
    Some(text.ok()?.split_whitespace().filter_map(|id| id.parse().ok()).collect())
}

fn kill(id: i32) {
    if let Some(pid) = Pid::from_raw(id) {
        // This fails if the process has exited.
        let _ = process::kill_process(pid, Signal::KILL);
    }
}
