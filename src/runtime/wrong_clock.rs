//! A runtime whose wall clock is wrong, for the tests of a cluster.

use std::fmt;
use std::sync::Arc;

use super::{Priority, Runtime, StepFn, Worker};

/// Changes each reading of another runtime's wall clock, and passes all other calls on.
pub(crate) struct WrongClock<R, F> {
    pub(crate) runtime: R,
    /// Turns the true time into the reported time. Both are in milliseconds since 1970.
    pub(crate) distort: F,
}

impl<R: Runtime, F> fmt::Debug for WrongClock<R, F> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("WrongClock").field(&self.runtime).finish()
    }
}

impl<R: Runtime, F: Fn(u64) -> u64 + Send + Sync + 'static> Runtime for WrongClock<R, F> {
    fn now_ms(&self) -> u64 {
        (self.distort)(self.runtime.now_ms())
    }

    fn monotonic_us(&self) -> u64 {
        self.runtime.monotonic_us()
    }

    fn random_u64(&self) -> u64 {
        self.runtime.random_u64()
    }

    fn spawn(&self, name: &str, priority: Priority, step: StepFn) -> Arc<dyn Worker> {
        self.runtime.spawn(name, priority, step)
    }

    fn sleep_us(&self, us: u64) {
        self.runtime.sleep_us(us);
    }
}
