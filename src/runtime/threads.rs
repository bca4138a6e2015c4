//! The real runtime: the system's clocks and randomness, and a thread for each worker.
//!
//! A worker's thread is started by its first wake, so a process that needs no background work
//! starts no threads. The thread runs steps until the step function is idle, then sleeps until
//! woken. Invariants: a wake during a step is never lost, and [`Worker::stop`] returns even if a
//! step panicked.
//!
//! No worker has a lower priority than the threads that call the engine, since it may hold locks
//! that they wait for.

use std::fmt;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::Arc;
use std::thread::{self, JoinHandle, Thread};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use parking_lot::{Condvar, Mutex};

#[cfg(unix)]
use super::clock::clock_us;
#[cfg(windows)]
use super::windows;
use crate::runtime::inline::InlineRuntime;
use crate::runtime::{Priority, Runtime, Step, StepFn, Worker};

/// Microseconds of the system's monotonic clock, which is the same for all processes on a machine.
#[must_use]
#[doc(hidden)]
pub fn system_monotonic_us() -> u64 {
    cfg_select! {
        windows => windows::monotonic_us(),
        _ => clock_us(libc::CLOCK_MONOTONIC),
    }
}

/// System clocks, system randomness, threads.
#[derive(Clone, Debug)]
pub struct ThreadRuntime {
    start: Instant,
}

impl Default for ThreadRuntime {
    #[expect(clippy::disallowed_methods, reason = "the runtime wraps the clock")]
    fn default() -> ThreadRuntime {
        ThreadRuntime { start: Instant::now() }
    }
}

impl Runtime for ThreadRuntime {
    #[expect(clippy::disallowed_methods, reason = "the runtime wraps the clock")]
    fn now_ms(&self) -> u64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    }

    #[cfg(target_os = "linux")]
    fn rough_ms(&self) -> u64 {
        clock_us(libc::CLOCK_REALTIME_COARSE) / 1000
    }

    fn monotonic_us(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    fn monotonic_ns(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    fn machine_started_ms(&self) -> Option<u64> {
        // Get the uptime. On each platform, this clock keeps running while the machine is
        // suspended.
        let up_ms = cfg_select! {
            target_os = "linux" => clock_us(libc::CLOCK_BOOTTIME) / 1000,
            windows => windows::uptime_ms(),
            _ => clock_us(libc::CLOCK_MONOTONIC) / 1000,
        };
        self.now_ms().checked_sub(up_ms)
    }

    fn random_u64(&self) -> u64 {
        #[cfg(target_os = "linux")]
        {
            use rustix::rand::{GetRandomFlags, getrandom};
            let mut bytes = [0; 8];
            let filled =
                rustix::io::retry_on_intr(|| getrandom(&mut bytes, GetRandomFlags::empty()));
            if filled == Ok(bytes.len()) {
                return u64::from_le_bytes(bytes);
            }
        }
        // Without `getrandom`, use the standard library's random hash seeds.
        RandomState::new().build_hasher().finish()
    }

    fn spawn(&self, name: &str, priority: Priority, step: StepFn) -> Arc<dyn Worker> {
        let stage = Mutex::new(Stage::Waiting { name: name.to_owned(), priority, step });
        Arc::new(LazyWorker { stage })
    }

    #[expect(clippy::disallowed_methods, reason = "the runtime wraps the clock")]
    fn sleep_us(&self, us: u64) {
        thread::sleep(Duration::from_micros(us));
    }
}

/// The name of the calling thread: `main`, or the name of its worker.
#[must_use]
#[doc(hidden)]
pub fn thread_name() -> String {
    thread::current().name().unwrap_or_default().to_owned()
}

/// Kills this process immediately, like an external SIGKILL.
#[doc(hidden)]
pub fn kill_this_process() -> ! {
    #[cfg(windows)]
    windows::kill_this_process();
    #[cfg(unix)]
    let _ = rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::KILL);
    // If the signal fails, the process still must not continue.
    std::process::abort();
}

/// A worker whose thread is started by its first wake.
struct LazyWorker {
    stage: Mutex<Stage>,
}

enum Stage {
    Waiting { name: String, priority: Priority, step: StepFn },
    Running(Arc<dyn Worker>),
    Stopped,
}

impl LazyWorker {
    /// The running worker, if it was started. Callers use it without holding the stage lock, since
    /// a step may wake or stop its own worker.
    fn running(&self) -> Option<Arc<dyn Worker>> {
        match &*self.stage.lock() {
            Stage::Running(worker) => Some(Arc::clone(worker)),
            Stage::Waiting { .. } | Stage::Stopped => None,
        }
    }

    fn begin(&self) {
        let mut stage = self.stage.lock();
        *stage = match std::mem::replace(&mut *stage, Stage::Stopped) {
            Stage::Waiting { name, priority, step } => Stage::Running(start(&name, priority, step)),
            other => other,
        };
    }
}

impl fmt::Debug for LazyWorker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LazyWorker").field("running", &self.running()).finish()
    }
}

impl Worker for LazyWorker {
    fn wake(&self) {
        self.begin();
        if let Some(worker) = self.running() {
            worker.wake();
        }
    }

    fn help(&self) -> bool {
        self.running().is_some_and(|worker| worker.help())
    }

    fn stop(&self) {
        if let Some(worker) = self.running() {
            return worker.stop();
        }
        // Drop the step function after releasing the lock, because its destructor may run arbitrary
        // code.
        let waiting = std::mem::replace(&mut *self.stage.lock(), Stage::Stopped);
        drop(waiting);
    }
}

/// Starts a worker's thread.
///
/// If the system refuses to create a thread, the worker runs inline, on the threads that wait for
/// it ([`Worker::help`]). That is slower, but work continues.
fn start(name: &str, priority: Priority, step: StepFn) -> Arc<dyn Worker> {
    let shared = Arc::new(WorkerShared::default());
    // A failed spawn drops its closure, so keep the step function in a shared slot from which the
    // fallback can take it.
    let slot = Arc::new(Mutex::new(Some(step)));

    let thread_shared = Arc::clone(&shared);
    let thread_slot = Arc::clone(&slot);
    let spawned = thread::Builder::new().name(name.to_owned()).spawn(move || {
        // Declared first, so dropped last: the step function must be dropped before the thread
        // reports its exit.
        let _exit_guard = ExitGuard(&thread_shared);
        let step = thread_slot.lock().take();
        if let Some(step) = step {
            run(&thread_shared, step);
        }
    });

    match spawned {
        Ok(join) => Arc::new(ThreadWorker {
            process: std::process::id(),
            thread: join.thread().clone(),
            shared,
            join: Mutex::new(Some(join)),
        }),
        Err(_) => {
            let step = slot.lock().take().unwrap_or_else(|| Box::new(|| Step::Idle));
            InlineRuntime::new(0).spawn(name, priority, step)
        }
    }
}

/// The state that a worker's thread shares with its handle.
#[derive(Debug, Default)]
struct WorkerShared {
    state: Mutex<WakeState>,
    /// Signalled when any field of `state` becomes true.
    changed: Condvar,
}

#[derive(Debug, Default)]
struct WakeState {
    woken: bool,
    stopping: bool,
    has_exited: bool,
}

impl WorkerShared {
    fn set(&self, change: impl FnOnce(&mut WakeState)) {
        change(&mut self.state.lock());
        self.changed.notify_all();
    }

    /// Waits for a wake, for at most `timeout_us` microseconds if given. Returns `false` if the
    /// worker must stop.
    fn wait_for_work(&self, timeout_us: Option<u64>) -> bool {
        let mut state = self.state.lock();
        while !state.woken && !state.stopping {
            let Some(us) = timeout_us else {
                self.changed.wait(&mut state);
                continue;
            };
            if self.changed.wait_for(&mut state, Duration::from_micros(us)).timed_out() {
                break;
            }
        }

        // Clear `woken` before the steps run, so that a later `wake` call makes them run again.
        state.woken = false;
        !state.stopping
    }

    fn is_stopping(&self) -> bool {
        self.state.lock().stopping
    }
}

/// The main loop of a worker's thread.
fn run(shared: &WorkerShared, mut step: StepFn) {
    let mut timeout_us = None;
    while shared.wait_for_work(timeout_us) {
        let mut done = step();
        while done == Step::Worked && !shared.is_stopping() {
            done = step();
        }
        timeout_us = match done {
            Step::After(us) => Some(us),
            Step::Worked | Step::Idle => None,
        };
    }
}

/// Sets `has_exited` when the worker's thread ends, even after a panic.
struct ExitGuard<'a>(&'a WorkerShared);

impl Drop for ExitGuard<'_> {
    fn drop(&mut self) {
        self.0.set(|state| state.has_exited = true);
    }
}

/// A worker's handle. The thread holds only [`WorkerShared`], so dropping the last handle stops the
/// thread.
#[derive(Debug)]
struct ThreadWorker {
    /// The id of the process that owns the thread. A forked child inherits the handle, but not the
    /// thread.
    process: u32,
    thread: Thread,
    shared: Arc<WorkerShared>,
    join: Mutex<Option<JoinHandle<()>>>,
}

impl Worker for ThreadWorker {
    fn wake(&self) {
        self.shared.set(|state| state.woken = true);
    }

    fn help(&self) -> bool {
        false
    }

    fn stop(&self) {
        if self.process != std::process::id() {
            return;
        }

        self.shared.set(|state| state.stopping = true);
        if thread::current().id() == self.thread.id() {
            return;
        }

        let mut state = self.shared.state.lock();
        while !state.has_exited {
            self.shared.changed.wait(&mut state);
        }
        drop(state);

        let join = self.join.lock().take();
        if let Some(join) = join {
            // An error means that the step panicked, which the panic hook has already reported.
            let _ = join.join();
        }
    }
}

impl Drop for ThreadWorker {
    fn drop(&mut self) {
        self.stop();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::sync::{OnceLock, mpsc};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);

    /// Each time the worker is woken, it runs three steps that do work and one that reports idle.
    /// It then runs no step until it is woken again.
    #[test]
    fn a_woken_worker_steps_until_idle() {
        let (send, receive) = mpsc::channel();
        let mut count = 0;
        let worker = ThreadRuntime::default().spawn(
            "steps",
            Priority::Normal,
            Box::new(move || {
                count += 1;
                let name = thread::current().name().map(str::to_owned);
                send.send((count, name)).expect("the test listens");
                if count % 4 == 0 { Step::Idle } else { Step::Worked }
            }),
        );
        assert!(receive.recv_timeout(Duration::from_millis(20)).is_err(), "stepped unasked");

        for round in 0..2 {
            worker.wake();
            for step in 1..=4 {
                let (count, name) = receive.recv_timeout(TIMEOUT).expect("a step");
                assert_eq!((count, name.as_deref()), (round * 4 + step, Some("steps")));
            }
            assert!(receive.recv_timeout(Duration::from_millis(20)).is_err());
        }
        assert!(!worker.help());
    }

    /// The step wakes its own worker and returns `Step::Idle`. It must be called again, or work
    /// that arrived during a step would never be done.
    #[test]
    fn a_wake_during_a_step_is_not_lost() {
        let (send, receive) = mpsc::channel();
        let itself: Arc<OnceLock<Arc<dyn Worker>>> = Arc::default();
        let mut left = 3;
        let worker = ThreadRuntime::default().spawn("again", Priority::Normal, {
            let itself = Arc::clone(&itself);
            Box::new(move || {
                send.send(left).expect("the test listens");
                left -= 1;
                if left > 0 {
                    itself.get().expect("set before the wake").wake();
                }
                Step::Idle
            })
        });
        assert!(itself.set(Arc::clone(&worker)).is_ok());

        worker.wake();
        for expected in [3, 2, 1] {
            assert_eq!(receive.recv_timeout(TIMEOUT), Ok(expected));
        }
        worker.stop();
    }

    /// `stop` is called during a step. When `stop` returns, the step has finished and its closure
    /// has been dropped. The reference count of an `Arc` that the closure captured proves the drop.
    #[test]
    fn stop_lets_the_step_finish_and_drops_the_closure() {
        let count = Arc::new(AtomicU64::new(0));
        let (send, receive) = mpsc::channel();
        let worker = ThreadRuntime::default().spawn("busy", Priority::Normal, {
            let count = Arc::clone(&count);
            Box::new(move || {
                let _ = send.send(());
                thread::park_timeout(Duration::from_millis(50));
                count.fetch_add(1, Ordering::SeqCst);
                Step::Worked
            })
        });

        worker.wake();
        receive.recv_timeout(TIMEOUT).expect("a step began");
        worker.stop();
        let finished = count.load(Ordering::SeqCst);
        assert!(finished >= 1);
        assert_eq!(Arc::strong_count(&count), 1);

        worker.wake();
        worker.stop();
        assert_eq!(count.load(Ordering::SeqCst), finished);
    }

    /// The worker runs another step after the delay that it requested, without being woken again.
    #[test]
    fn a_step_comes_again_after_the_time_it_asked_for() {
        let (send, receive) = mpsc::channel();
        let runtime = ThreadRuntime::default();
        let clock = runtime.clone();
        let mut asked = false;
        let step = move || {
            send.send(clock.monotonic_us()).expect("the test listens");
            if std::mem::replace(&mut asked, true) { Step::Idle } else { Step::After(20_000) }
        };
        let worker = runtime.spawn("again", Priority::Normal, Box::new(step));

        worker.wake();
        let first = receive.recv_timeout(TIMEOUT).expect("a step");
        let second = receive.recv_timeout(TIMEOUT).expect("another step");
        assert!(second - first >= 20_000, "{first} and {second} us");
        assert!(receive.recv_timeout(Duration::from_millis(50)).is_err(), "idle is idle");
    }

    /// A panicking step ends its worker. `stop` and drop still return.
    #[test]
    fn a_panic_in_a_step_does_not_hang_stop() {
        let worker = ThreadRuntime::default().spawn(
            "panics",
            Priority::Normal,
            Box::new(|| panic!("on purpose")),
        );
        worker.wake();

        let (send, receive) = mpsc::channel();
        // On a separate thread, so that a hanging `stop` fails the test instead of blocking it.
        let stopping = thread::Builder::new().spawn(move || {
            worker.stop();
            drop(worker);
            send.send(())
        });
        assert_eq!(receive.recv_timeout(TIMEOUT), Ok(()));
        assert!(stopping.is_ok());
    }

    /// The step stops its own worker. This would deadlock if `stop` waited for the step.
    #[test]
    fn stopping_from_within_a_step_does_not_block() {
        let (send, receive) = mpsc::channel();
        let itself: Arc<OnceLock<Arc<dyn Worker>>> = Arc::default();
        let worker = ThreadRuntime::default().spawn("own end", Priority::Normal, {
            let itself = Arc::clone(&itself);
            Box::new(move || {
                itself.get().expect("set before the wake").stop();
                let _ = send.send(());
                Step::Worked
            })
        });
        assert!(itself.set(Arc::clone(&worker)).is_ok());

        worker.wake();
        assert_eq!(receive.recv_timeout(TIMEOUT), Ok(()));
        assert_eq!(receive.recv_timeout(TIMEOUT), Err(mpsc::RecvTimeoutError::Disconnected));
        worker.stop();
    }

    /// Dropping the only handle ends the thread, which drops the values that the closure captured.
    #[test]
    fn dropping_the_handle_stops_the_worker() {
        let held = Arc::new(());
        let worker = ThreadRuntime::default().spawn("dropped", Priority::Normal, {
            let held = Arc::clone(&held);
            Box::new(move || {
                let _ = &held;
                Step::Idle
            })
        });

        worker.wake();
        drop(worker);
        assert_eq!(Arc::strong_count(&held), 1);
    }

    /// The date is plausible, the monotonic clock does not run backward, and random numbers differ.
    #[test]
    fn clocks_and_randomness_work() {
        let runtime = ThreadRuntime::default();
        assert!(runtime.now_ms() > 1_600_000_000_000);
        let earlier = runtime.monotonic_us();
        assert!(runtime.monotonic_us() >= earlier);
        assert_ne!(runtime.random_u64(), runtime.random_u64());
    }
}
