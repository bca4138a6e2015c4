//! Sums up the system calls of one execution, to tell when its start is over.
//!
//! A printed line cannot tell that, because it may be a log line. A start is over when the program
//! has made no *new* call for a while: it then only repeats itself, or is idle. A call is new until it
//! belongs to a loop.

use std::collections::HashMap;
use std::time::Duration;

use super::steps::{KINDS_MAX, OCCURRENCES_MAX, StepEvent};

/// Further kinds of call are not new, so that a program cannot make new calls for ever.
const NEW_KINDS_MAX: usize = 200;
/// The shortest time in which a program can be seen to repeat itself.
const REPETITION_TIME: Duration = Duration::from_millis(100);

/// Each moment is the time since the program's start.
#[derive(Clone, Debug, Default)]
pub(super) struct Activity {
    calls: HashMap<StepEvent, u64>,
    /// The number of calls that have changed a file in the test's directory.
    pub(super) change_count: u64,
    /// The number of those calls that only removed a name.
    pub(super) removal_count: u64,
    pub(super) last_new_call: Duration,
    /// The longest time from one new call to the next.
    pub(super) longest_gap: Duration,
    /// The moment of the last call that was new or was on a file.
    last_work: Duration,
    /// The longest time without such work before a new call.
    longest_pause: Duration,
}

impl Activity {
    pub(super) fn record(&mut self, call: StepEvent, now: Duration) {
        let kind_count = self.calls.len();
        if kind_count == KINDS_MAX && !self.calls.contains_key(&call) {
            return;
        }

        let is_on_file = call.is_on_file();
        let count = self.calls.entry(call).or_default();
        *count += 1;
        let is_new = *count <= OCCURRENCES_MAX && kind_count < NEW_KINDS_MAX;
        if is_new {
            self.longest_gap = self.longest_gap.max(now.saturating_sub(self.last_new_call));
            self.longest_pause = self.longest_pause.max(now.saturating_sub(self.last_work));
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

    /// Whether this execution has made every call of the other one, at least as often.
    pub(super) fn includes(&self, other: &Activity) -> bool {
        self.change_count >= other.change_count
            && other.calls.iter().all(|(call, count)| self.calls.get(call) >= Some(count))
    }

    /// Whether this execution has made each of the other one's calls on files at least once.
    pub(super) fn has_each_call_of(&self, other: &Activity) -> bool {
        other.calls.keys().all(|call| !call.is_on_file() || self.calls.contains_key(call))
    }

    pub(super) fn has_any_call_of(&self, other: &Activity) -> bool {
        other.calls.keys().any(|call| self.calls.contains_key(call))
    }

    /// Returns the work on files that both executions have done, with each call counted once.
    pub(super) fn shared_with(&self, other: &Activity) -> Activity {
        Activity {
            calls: self.calls_on_files(|call| other.calls.contains_key(call)),
            change_count: self.change_count.min(other.change_count).min(1),
            longest_pause: self.longest_pause.max(other.longest_pause),
            ..*self
        }
    }

    /// Returns the work on files that this execution has done beyond an interrupted one.
    pub(super) fn beyond(&self, interrupted: &Activity) -> Activity {
        Activity {
            calls: self.calls_on_files(|call| !interrupted.calls.contains_key(call)),
            change_count: self.change_count.saturating_sub(interrupted.change_count),
            removal_count: self.removal_count.saturating_sub(interrupted.removal_count),
            ..*self
        }
    }

    /// Whether this execution has done no part of this work. Random names alone do not make that true.
    pub(super) fn omits(&self, work: &Activity) -> bool {
        !work.calls.is_empty()
            && !self.has_any_call_of(work)
            && self.change_count < work.change_count
    }

    fn calls_on_files(&self, is_wanted: impl Fn(&StepEvent) -> bool) -> HashMap<StepEvent, u64> {
        let calls = self.calls.keys().filter(|call| call.is_on_file() && is_wanted(call));
        calls.map(|call| (call.clone(), 1)).collect()
    }
}
