//! Helpers that sleep, wait for a store's lock, and retry reads when a writer removes files.
//!
//! Only the commands use this module, not the engine, so it may read the real clock.
#![allow(clippy::disallowed_methods)]

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;
use crate::{Error, Result};

/// How many times a read is tried before it fails with [`Error::Moved`].
const READS_MAX: u32 = 10;

/// The bounds of the random pause between two attempts.
const JITTER_MIN: Duration = Duration::from_millis(10);
const JITTER_MAX: Duration = Duration::from_millis(50);

/// Calls `open`, and retries while the store is locked. After `wait` has passed, returns the last
/// [`Error::Locked`], which names the lock's holder.
///
/// The pauses are random, so that many waiting processes do not all retry at once.
pub(crate) fn retry_while_locked<T>(
    wait: Duration,
    mut open: impl FnMut() -> Result<T>,
) -> Result<T> {
    let began = now();
    loop {
        match open() {
            Err(Error::Locked { .. })
                if began.elapsed() < wait && super::signals::check().is_ok() =>
            {
                // The first pauses are short, because a holder that waits for input yields at once.
                let waited = began.elapsed();
                pause(jitter().min(waited + JITTER_MIN / 2).min(wait.saturating_sub(waited)));
            }
            other => return other,
        }
    }
}

/// Calls `read`, which opens the store, and retries while it fails with [`Error::Moved`]. Makes at
/// most [`READS_MAX`] attempts.
pub(crate) fn retry_while_moved<T>(mut read: impl FnMut() -> Result<T>) -> Result<T> {
    for _ in 1..READS_MAX {
        match read() {
            Err(Error::Moved { .. }) => pause(jitter() / 10),
            other => return other,
        }
    }
    read()
}

/// Pauses until every process that waits for a lock has made another attempt.
pub(crate) fn let_others_retry() {
    pause(JITTER_MAX);
}

/// Returns a random pause. It comes from the random keys of `RandomState`, which is good enough for
/// retry jitter.
fn jitter() -> Duration {
    let random = RandomState::new().hash_one(0u8) % 1000;
    JITTER_MIN + (JITTER_MAX - JITTER_MIN) / 1000 * random as u32
}

pub(crate) fn now() -> Instant {
    Instant::now()
}

pub(crate) fn pause(length: Duration) {
    ThreadRuntime::default().sleep_us(length.as_micros().try_into().unwrap_or(u64::MAX));
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;

    fn locked() -> Error {
        Error::Locked { path: PathBuf::from("db/LOCK"), pid: Some(42) }
    }

    /// The third attempt gets the lock, and there is no fourth attempt.
    #[test]
    fn the_lock_is_waited_for() {
        let mut attempts = 0;
        let opened = retry_while_locked(Duration::from_secs(60), || {
            attempts += 1;
            if attempts < 3 { Err(locked()) } else { Ok(attempts) }
        });
        assert_eq!(opened.unwrap(), 3);
        assert_eq!(attempts, 3);
    }

    /// If the lock is never released, the wait ends on time, and the error has the holder's pid.
    /// With a wait of zero, there is exactly one attempt.
    #[test]
    fn waiting_ends_and_names_the_holder() {
        for wait in [Duration::ZERO, Duration::from_millis(120)] {
            let (began, mut attempts) = (now(), 0);
            let error = retry_while_locked(wait, || -> Result<()> {
                attempts += 1;
                Err(locked())
            });
            assert!(error.unwrap_err().to_string().contains("process 42"));
            assert!(began.elapsed() >= wait);
            assert_eq!(attempts == 1, wait.is_zero());
        }
    }

    /// Errors other than `Locked` and `Moved` are returned immediately, without a retry.
    #[test]
    fn other_errors_come_at_once() {
        let mut attempts = 0;
        let mut fail = || -> Result<()> {
            attempts += 1;
            Err(Error::ReadOnly)
        };
        assert!(retry_while_locked(Duration::from_secs(60), &mut fail).is_err());
        assert!(retry_while_moved(&mut fail).is_err());
        assert_eq!(attempts, 2);
    }

    /// Covers a read that always fails with `Moved`, and a read that fails twice and then succeeds.
    #[test]
    fn a_moved_file_is_read_again_a_few_times() {
        let moved = || Error::Moved { path: PathBuf::from("db/000007.sst") };
        let mut attempts = 0;
        let error = retry_while_moved(|| -> Result<()> {
            attempts += 1;
            Err(moved())
        });
        assert!(matches!(error, Err(Error::Moved { .. })));
        assert_eq!(attempts, READS_MAX);
        let mut left = 2;
        let read = retry_while_moved(|| {
            left -= 1;
            if left >= 0 { Err(moved()) } else { Ok(()) }
        });
        assert!(read.is_ok());
    }
}
