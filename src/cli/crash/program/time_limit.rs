//! The time that a test has for its selection, and for the calls that the selection skips.

use std::time::{Duration, Instant};

use crate::cli::waiting;

/// The default of `--duration`.
const DEFAULT_DURATION: Duration = Duration::from_secs(60);

/// Without `--duration`, a search beyond the selection takes at most this long.
const DEFAULT_SPARE_TIME: Duration = Duration::from_secs(10);

pub(super) struct TimeLimit {
    began: Instant,
    /// The value of `--duration`.
    duration: Option<Duration>,
}

impl TimeLimit {
    pub(super) fn begin(seconds: Option<u64>) -> TimeLimit {
        TimeLimit { began: waiting::now(), duration: seconds.map(Duration::from_secs) }
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    pub(super) fn is_late(&self) -> bool {
        self.left().is_zero()
    }

    /// Returns the elapsed time at which a search beyond the selection must end, if it begins now. It
    /// gets half of the time that is left, so that its failures can still be explained.
    pub(super) fn end_of_spare_time(&self) -> Duration {
        let mut spare_time = self.left() / 2;
        if self.duration.is_none() {
            spare_time = spare_time.min(DEFAULT_SPARE_TIME);
        }
        self.elapsed() + spare_time
    }

    fn left(&self) -> Duration {
        self.duration.unwrap_or(DEFAULT_DURATION).saturating_sub(self.elapsed())
    }
}
