//! The real runtime, with a wall clock that a test can move.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use beachdb::runtime::threads::ThreadRuntime;
use beachdb::runtime::{Priority, Runtime, StepFn, Worker};

#[derive(Debug, Default)]
pub(crate) struct MovableClock {
    real: ThreadRuntime,
    ahead_ms: AtomicU64,
}

impl MovableClock {
    /// Sets how far the wall clock is ahead of the real time.
    pub(crate) fn set_ahead_ms(&self, ahead_ms: u64) {
        self.ahead_ms.store(ahead_ms, Ordering::SeqCst);
    }
}

impl Runtime for MovableClock {
    fn now_ms(&self) -> u64 {
        self.real.now_ms() + self.ahead_ms.load(Ordering::SeqCst)
    }

    fn monotonic_us(&self) -> u64 {
        self.real.monotonic_us()
    }

    fn random_u64(&self) -> u64 {
        self.real.random_u64()
    }

    fn spawn(&self, name: &str, priority: Priority, step: StepFn) -> Arc<dyn Worker> {
        self.real.spawn(name, priority, step)
    }

    fn sleep_us(&self, us: u64) {
        self.real.sleep_us(us);
    }
}
