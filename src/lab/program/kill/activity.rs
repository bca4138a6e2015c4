//! Sums up the system calls of one execution, to tell when its start is over.
//!
//! A printed line cannot tell that, because it may be a log line. A start is over when the program
//! has made no *new* call for a while: it then only repeats itself, or is idle.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use super::steps::StepEvent;

/// A call is new until it has been made this often. A more frequent call belongs to a loop.
pub(super) const OCCURRENCES_MAX: u64 = 4;
/// Further kinds of call are ignored, so that a program cannot make new calls for ever.
const KINDS_MAX: usize = 200;
/// The shortest time in which a program can be seen to repeat itself.
const REPETITION_TIME: Duration = Duration::from_millis(100);
/// An idle program gets this much more time, because it may only be waiting for a processor.
pub(super) const IDLE_ALLOWANCE: Duration = Duration::from_millis(500);

#[derive(Clone, Debug)]
pub(super) struct Activity {
    calls: HashMap<StepEvent, u64>,
    /// The number of calls that have changed a file.
    pub(super) change_count: u64,
    /// Whether a call has named a file in `--dir`.
    pub(super) has_used_dir: bool,
    /// The time of the last new call, or else of the start.
    pub(super) last_new_call: Instant,
    /// The longest time from one new call to the next.
    pub(super) longest_gap: Duration,
    /// The time of the last call that was new or was on a file.
    last_work: Instant,
    /// The longest time without such work before a new call.
    longest_pause: Duration,
}

impl Activity {
    pub(super) fn since(start: Instant) -> Activity {
        Activity {
            calls: HashMap::new(),
            change_count: 0,
            has_used_dir: false,
            last_new_call: start,
            longest_gap: Duration::ZERO,
            last_work: start,
            longest_pause: Duration::ZERO,
        }
    }

    pub(super) fn record(&mut self, call: StepEvent, now: Instant) {
        if self.calls.len() == KINDS_MAX && !self.calls.contains_key(&call) {
            return;
        }

        let is_on_file = call.is_on_file();
        let count = self.calls.entry(call).or_default();
        *count += 1;
        let is_new = *count <= OCCURRENCES_MAX;
        if is_new {
            self.longest_gap = self.longest_gap.max(now - self.last_new_call);
            self.longest_pause = self.longest_pause.max(now - self.last_work);
            self.last_new_call = now;
        }
        if is_new || is_on_file {
            self.last_work = now;
        }
    }

    /// The time without a new call after which a restart of this program has shown that it works.
    pub(super) fn settling_time(&self) -> Duration {
        REPETITION_TIME + self.longest_pause * 2
    }

    /// Whether a call on a file has been made more than once.
    pub(super) fn has_repeated_work(&self) -> bool {
        self.calls.iter().any(|(call, count)| call.is_on_file() && *count > 1)
    }

    /// Whether this execution has made every call of the other one, at least as often.
    pub(super) fn includes(&self, other: &Activity) -> bool {
        self.change_count >= other.change_count
            && other.calls.iter().all(|(call, count)| self.calls.get(call) >= Some(count))
    }

    /// Whether this execution has made each of the other one's calls on files at least once.
    pub(super) fn has_each_call_of(&self, other: &Activity) -> bool {
        other.calls.keys().all(|call| !call.is_on_file() || self.calls.contains_key(call))
    }

    /// Returns the work on files that both executions have done, with each call counted once.
    pub(super) fn shared_with(&self, other: &Activity) -> Activity {
        let calls = self.calls.keys().filter(|it| it.is_on_file() && other.calls.contains_key(it));
        Activity {
            calls: calls.map(|call| (call.clone(), 1)).collect(),
            change_count: self.change_count.min(other.change_count).min(1),
            longest_pause: self.longest_pause.max(other.longest_pause),
            ..*self
        }
    }
}
