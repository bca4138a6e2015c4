//! Waits for a store's lock.

use std::time::Duration;

use crate::runtime::waiting::{JITTER_MAX, JITTER_MIN, jitter};
pub(crate) use crate::runtime::waiting::{now, pause, retry_while_moved};
use crate::{Error, Result};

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

/// Pauses until every process that waits for a lock has made another attempt.
pub(crate) fn let_others_retry() {
    pause(JITTER_MAX);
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
            let began = now();
            let mut attempts = 0;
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
}
