//! Helpers that the unit tests and the integration tests share.
#![allow(dead_code, reason = "each test program uses a part of them")]
#![allow(clippy::disallowed_methods, reason = "they use files and processes, but no store")]

pub(crate) mod child;
pub(crate) mod process;
mod skip_log;
pub(crate) mod skips;

use std::time::{Duration, Instant};

/// Returns the first argument in the quick tier (`cargo test`), and the second in the full tier (`cargo test-full`).
pub(crate) const fn by_tier<T: Copy>(quick: T, full: T) -> T {
    if cfg!(feature = "full-tests") { full } else { quick }
}

/// Polls until the closure returns `Some`, and panics after a minute, which is long enough for a
/// slow machine.
pub(crate) fn until<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = poll() {
            return found;
        }
        assert!(began.elapsed() < Duration::from_secs(60), "{what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// The full name of the running test. The test harness gives that name to the test's thread.
fn test_name() -> String {
    let thread = std::thread::current();
    thread.name().expect("this is the thread of a test, not one that it started").to_owned()
}
