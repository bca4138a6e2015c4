//! The time that a test has for its selection, and for the calls that the selection skips.

use std::time::{Duration, Instant};

use crate::cli::{Output, waiting};

/// Without `--duration`, the test explains a first run that takes longer than this.
const LONG_RUN: Duration = Duration::from_secs(60);

/// Without `--duration`, a search beyond the selection takes this long.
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
        let spare_time = if self.duration.is_some() { self.left() / 2 } else { DEFAULT_SPARE_TIME };
        self.elapsed() + spare_time
    }

    fn left(&self) -> Duration {
        self.duration.map_or(Duration::MAX, |duration| duration.saturating_sub(self.elapsed()))
    }
}

/// Returns a function for the first run of the program. Once `--duration` has passed, it says why the
/// test still waits. It does not end the run, because a slow program can still get its verdict.
pub(super) fn explain_long_run(seconds: Option<u64>, out: &mut Output) -> impl FnMut() + '_ {
    let time_limit = TimeLimit::begin(seconds.or(Some(LONG_RUN.as_secs())));
    let mut has_explained = false;
    move || {
        if !has_explained && time_limit.is_late() {
            has_explained = true;
            out.hint("the program is still running, and this test checks states only after it has exited; if it never exits, press Ctrl-C and give it a fixed amount of work");
        }
    }
}
