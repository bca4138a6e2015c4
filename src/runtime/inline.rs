//! A deterministic runtime for tests: everything runs on one thread, in an order that the test chooses.
//!
//! Workers are kept in a list. A step runs only inside [`Worker::help`],
//! [`InlineRuntime::step_one`] or [`InlineRuntime::run_until_idle`]. It always runs on the caller's
//! thread with none of this module's locks held, so it may wake, help or stop any worker. A worker
//! is never re-entered, but it may run inside a step of another worker, just as it could run
//! concurrently on its own thread.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::thread::{self, ThreadId};

use parking_lot::{Condvar, Mutex};

use crate::runtime::random::SplitMix64;
use crate::runtime::{Priority, Runtime, Step, StepFn, Worker};

/// The wall clock before its first tick, in milliseconds since 1970: 2023-11-14T22:13:20Z.
const EPOCH_MS: u64 = 1_700_000_000_000;

/// A deterministic runtime. Clones share the same state.
#[derive(Clone, Debug)]
pub struct InlineRuntime {
    inner: Arc<InlineShared>,
}

#[derive(Debug)]
struct InlineShared {
    /// The simulated time in milliseconds. Each call to `now_ms` or `monotonic_us` advances it by
    /// one.
    ticks: Arc<AtomicU64>,
    random: Mutex<SplitMix64>,
    /// The workers in spawn order. Workers whose handle was dropped are removed at the next spawn.
    workers: Mutex<Vec<Weak<InlineWorkerCore>>>,
}

impl InlineRuntime {
    /// A runtime with random numbers derived from `seed`.
    #[must_use]
    pub fn new(seed: u64) -> InlineRuntime {
        let random = Mutex::new(SplitMix64::new(seed));
        let inner = InlineShared { ticks: Arc::default(), random, workers: Mutex::default() };
        InlineRuntime { inner: Arc::new(inner) }
    }

    /// The number of workers that have been woken and are not running a step.
    /// [`InlineRuntime::step_one`] chooses among these workers.
    #[must_use]
    pub fn woken_count(&self) -> usize {
        self.woken().len()
    }

    /// Runs one step of a woken worker. `index_choice`, modulo the number of woken workers, selects
    /// the worker in spawn order. Returns `false` if no worker is woken.
    pub fn step_one(&self, index_choice: usize) -> bool {
        let woken = self.woken();
        if woken.is_empty() {
            return false;
        }
        woken[index_choice % woken.len()].step().is_some()
    }

    /// Runs the woken workers in turn until none is woken.
    pub fn run_until_idle(&self) {
        let mut turn = 0;
        while self.step_one(turn) {
            turn += 1;
        }
    }

    fn woken(&self) -> Vec<Arc<InlineWorkerCore>> {
        let mut workers: Vec<_> =
            self.inner.workers.lock().iter().filter_map(Weak::upgrade).collect();
        workers.retain(|worker| worker.is_ready());
        workers
    }

    fn tick(&self) -> u64 {
        self.inner.ticks.fetch_add(1, Ordering::Relaxed)
    }
}

impl Runtime for InlineRuntime {
    fn now_ms(&self) -> u64 {
        EPOCH_MS + self.tick()
    }

    fn rough_ms(&self) -> u64 {
        EPOCH_MS + self.inner.ticks.load(Ordering::Relaxed)
    }

    fn monotonic_us(&self) -> u64 {
        self.tick() * 1000
    }

    fn random_u64(&self) -> u64 {
        self.inner.random.lock().next_u64()
    }

    fn spawn(&self, name: &str, _priority: Priority, step: StepFn) -> Arc<dyn Worker> {
        let state = InlineState { due: None, stopped: false, running: None, step: Some(step) };
        let core = Arc::new(InlineWorkerCore {
            name: name.to_owned(),
            ticks: Arc::clone(&self.inner.ticks),
            state: Mutex::new(state),
            step_finished: Condvar::new(),
        });

        let mut workers = self.inner.workers.lock();
        workers.retain(|worker| worker.strong_count() > 0);
        workers.push(Arc::downgrade(&core));
        Arc::new(InlineWorker { core })
    }

    fn sleep_us(&self, us: u64) {
        self.inner.ticks.fetch_add(us.div_ceil(1000), Ordering::Relaxed);
    }
}

/// The state of one worker, shared by its handle and the runtime.
struct InlineWorkerCore {
    name: String,
    /// The runtime's clock.
    ticks: Arc<AtomicU64>,
    state: Mutex<InlineState>,
    /// Signalled when `running` becomes `None`.
    step_finished: Condvar,
}

struct InlineState {
    /// The tick at which the worker should next run, or `None` if it is idle.
    due: Option<u64>,
    stopped: bool,
    /// The thread on which the step is running.
    running: Option<ThreadId>,
    /// The step function. `None` while it runs, and after the worker was stopped.
    step: Option<StepFn>,
}

impl InlineWorkerCore {
    fn is_ready(&self) -> bool {
        let state = self.state.lock();
        self.is_due(&state) && !state.stopped && state.step.is_some()
    }

    fn is_due(&self, state: &InlineState) -> bool {
        state.due.is_some_and(|tick| tick <= self.ticks.load(Ordering::Relaxed))
    }

    /// Runs one step. Returns `None` if the worker is not woken or is already inside a step.
    fn step(&self) -> Option<Step> {
        let mut step = self.begin()?;
        let mut running = Running { core: self, result: None, step: None };
        let result = step();
        running.result = Some(result);
        running.step = Some(step);
        drop(running);
        Some(result)
    }

    fn begin(&self) -> Option<StepFn> {
        let mut state = self.state.lock();
        if !self.is_due(&state) || state.stopped {
            return None;
        }
        let step = state.step.take()?;
        // Clear `due` before the step runs, so that a later `wake` call causes another step.
        state.due = None;
        state.running = Some(thread::current().id());
        Some(step)
    }

    fn stop(&self) {
        let mut state = self.state.lock();
        state.stopped = true;
        while let Some(thread) = state.running
            && thread != thread::current().id()
        {
            self.step_finished.wait(&mut state);
        }

        // Drop the closure after releasing the lock, because dropping its captures may call back
        // into this worker.
        let step = state.step.take();
        drop(state);
        drop(step);
    }
}

impl fmt::Debug for InlineWorkerCore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InlineWorker").field("name", &self.name).finish_non_exhaustive()
    }
}

/// A running step. Dropping it puts the step function back, or ends the worker if the step panicked.
struct Running<'a> {
    core: &'a InlineWorkerCore,
    /// The step's result; `None` after a panic.
    result: Option<Step>,
    step: Option<StepFn>,
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let has_panicked = self.result.is_none();
        let stopped = self.core.state.lock().stopped;
        if stopped || has_panicked {
            // Drop the closure first: it must be gone by the time `stop` returns.
            self.step = None;
        }

        let mut state = self.core.state.lock();
        if has_panicked {
            state.stopped = true;
        }
        let again = match self.result {
            Some(Step::Worked) => Some(0),
            Some(Step::After(us)) => {
                Some(self.core.ticks.load(Ordering::Relaxed).saturating_add(us.div_ceil(1000)))
            }
            Some(Step::Idle) | None => None,
        };
        // If `wake` was called during the step, it has set `due`. Keep the earlier of the two
        // times, so that the wake-up is not lost.
        state.due = state.due.into_iter().chain(again).min();

        state.step = self.step.take();
        state.running = None;
        drop(state);
        self.core.step_finished.notify_all();
    }
}

/// A worker's handle. The runtime's list refers only to the shared `InlineWorkerCore`, not to the
/// handle, so dropping the handle stops the worker.
#[derive(Debug)]
struct InlineWorker {
    core: Arc<InlineWorkerCore>,
}

impl Worker for InlineWorker {
    fn wake(&self) {
        self.core.state.lock().due = Some(0);
    }

    fn help(&self) -> bool {
        self.core.step() == Some(Step::Worked)
    }

    fn stop(&self) {
        self.core.stop();
    }
}

impl Drop for InlineWorker {
    fn drop(&mut self) {
        self.core.stop();
    }
}

#[cfg(test)]
mod tests;
