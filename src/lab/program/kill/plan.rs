//! Says where one execution is killed, and what ends it if it never gets there.
//!
//! The functions are pure. They read the `trace` of the execution, and get the time from their caller.

use std::sync::Arc;
use std::time::Duration;

use super::activity::Activity;
use super::kill_point::{KillPoint, KillTrigger};
use super::steps::{StepCoverage, StepId};
use super::trace::Trace;

/// How long a timed kill waits for a running system call to return. After the return, it is certain
/// that the call took effect, so the position of the next call repeats the kill.
const RETURN_WAIT: Duration = Duration::from_millis(20);
/// An idle program gets this much more time, because it may only be waiting for a processor.
const IDLE_ALLOWANCE: Duration = Duration::from_millis(500);
/// A program that changes files for this long works. A shorter time may only be a log or a pid file.
const PROGRESS_TIME: Duration = Duration::from_millis(500);

#[derive(Clone, Debug)]
pub(crate) struct KillPlan {
    /// The target and a cycle's time count only after this many `ok` lines.
    pub(super) after_oks: u64,
    pub(super) target: Target,
    pub(super) until: Until,
    /// Whether the data is checked after this execution. If not, the next execution must recover it.
    pub(super) is_checked: bool,
}

/// The call at which the program is killed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Target {
    Nothing,
    /// The n-th call with this name, or with any name.
    Call(Option<&'static str>, u64),
    /// The middle of the n-th call with this name, which is a large write.
    Halfway(&'static str, u64),
    /// The first untried step. An exploration looks for steps that have never been seen.
    Untried {
        is_exploration: bool,
    },
    /// The n-th occurrence of this step. In a checked execution, an earlier untried step is taken.
    Step(StepId, u64),
    /// Like `Step`, but no later than the first call after the first `ok`.
    Startup(Option<(StepId, u64)>),
    /// The first untried step that occurs for the n-th time.
    Occurrence(u64),
    /// The first step after this many changes of a file.
    AfterChanges {
        count: u64,
        is_halfway: bool,
    },
}

/// The limit that ends an execution which has not met its target.
#[derive(Clone, Debug)]
pub(super) enum Until {
    /// This time has passed since the plan's `ok` lines. Each of those lines gets the whole wait.
    Elapsed(Duration),
    /// The program has not exited within this time.
    Exit(Duration),
    /// The program has shown that it works, or has made no new call for the whole wait.
    Works(Proof),
}

/// The way in which a program shows that it works.
#[derive(Clone, Debug)]
pub(super) enum Proof {
    /// It prints a line, or keeps changing files.
    Progress,
    /// It has only repeated its calls for `settling_time`, or has become idle if it does so normally.
    Repeats { needs_ok: bool, settling_time: Duration, becomes_idle: bool },
    /// It has made `count` steps, or has made each of the `usual` calls and then no step for `quiet_time`.
    Steps { count: u64, usual: Arc<Activity>, quiet_time: Duration },
}

/// Why the test has killed a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KillReason {
    AtTarget,
    /// The time of [`Until::Elapsed`] is over.
    Elapsed,
    Worked,
    /// A wait has run out.
    TimedOut,
    /// A wait has run out, and the program has made no progress for all of `--wait`.
    Stalled,
}

/// The facts about the program that decide how an execution is watched.
#[derive(Clone, Copy, Debug)]
pub(super) struct Expectation<'a> {
    pub(super) wait: Duration,
    pub(super) is_tracing: bool,
    /// Whether a kill may have made the program hang.
    pub(super) may_hang: bool,
    /// For a service that becomes idle even without a kill, the work that it always does first.
    pub(super) before_idle: Option<&'a Activity>,
}

/// A place at which the program could be killed now.
#[derive(Clone, Copy)]
pub(super) struct Place {
    pub(super) name: &'static str,
    pub(super) is_halfway: bool,
    pub(super) is_step: bool,
    /// The kind of the step, if it is known.
    pub(super) step: Option<StepId>,
}

impl KillPlan {
    /// Plans a kill at a point. The program gets `patience` to make the point's call.
    pub(super) fn at(point: KillPoint, patience: Duration) -> KillPlan {
        let (target, time) = match point.trigger {
            KillTrigger::Call(name, number) => (Target::Call(name, number), patience),
            KillTrigger::Halfway(name, number) => (Target::Halfway(name, number), patience),
            KillTrigger::Delay(delay) => (Target::Nothing, delay),
        };
        KillPlan { after_oks: point.oks, target, ..KillPlan::until(Until::Elapsed(time)) }
    }

    /// Plans an execution without a target.
    pub(super) fn until(until: Until) -> KillPlan {
        KillPlan { after_oks: 0, target: Target::Nothing, until, is_checked: true }
    }

    /// Whether the program is to be killed at this place, which the trace has counted already.
    pub(super) fn matches(&self, trace: &Trace, place: Place, coverage: &StepCoverage) -> bool {
        if trace.armed_at.is_none() {
            return false;
        }
        let is_untried =
            self.is_checked && place.step.is_some_and(|id| !coverage.kinds[id].is_tried);
        let is_step =
            |(id, number)| place.step == Some(id) && trace.since_armed.of_step(id) == number;

        match self.target {
            Target::Nothing => false,
            Target::Call(name, number) => {
                let is_named = name.is_none_or(|name| name == place.name);
                is_named && !place.is_halfway && trace.since_armed.of_call(name) == number
            }
            Target::Halfway(name, number) => {
                place.is_halfway
                    && place.name == name
                    && trace.since_ok.of_call(Some(name)) == number
            }
            Target::Untried { .. } => is_untried,
            Target::Step(id, number) => is_untried || is_step((id, number)),
            Target::Startup(step) => is_untried || trace.oks() > 0 || step.is_some_and(is_step),
            Target::Occurrence(number) => {
                is_untried && place.step.is_some_and(|id| trace.since_start.of_step(id) == number)
            }
            Target::AfterChanges { count, is_halfway } => {
                place.is_step
                    && place.is_halfway == is_halfway
                    && trace.activity.change_count >= count
            }
        }
    }
}

impl Until {
    /// Returns the reason to kill the program now, if there is one. The first rule that applies wins.
    pub(super) fn check(
        &self,
        trace: &Trace,
        expected: &Expectation<'_>,
        now: Duration,
    ) -> Option<KillReason> {
        // Rule 1: a program that has shown what the plan waits for is not needed any longer.
        if self.has_worked(trace, expected, now) {
            return Some(KillReason::Worked);
        }

        // Rule 2: before the limit, it runs on.
        let limit = self.limit(trace, expected.wait);
        if now < limit {
            return None;
        }

        // Rule 3: a program without progress has stalled. Stores to mapped memory could be progress.
        let last_progress = self.last_progress(trace, expected);
        let can_stall = !trace.has_mapped_file;
        if can_stall && now.saturating_sub(last_progress) >= expected.wait {
            return Some(KillReason::Stalled);
        }

        // Rule 4: the end of a cycle's time is no failure.
        if matches!(self, Until::Elapsed(_)) && trace.armed_at.is_some() {
            return Some(KillReason::Elapsed);
        }

        // Rule 5: a program that may hang runs on until it has either stalled, or made progress again.
        if expected.may_hang && can_stall && last_progress < limit.saturating_sub(RETURN_WAIT) {
            return None;
        }
        Some(KillReason::TimedOut)
    }

    /// Returns the moment at which the time runs out, unless the program does something first.
    pub(super) fn limit(&self, trace: &Trace, wait: Duration) -> Duration {
        let limit = match (self, trace.armed_at) {
            (Until::Elapsed(time), Some(armed_at)) => armed_at.saturating_add(*time),
            (Until::Elapsed(_), None) => trace.last_ok.saturating_add(wait),
            (Until::Exit(time), _) => *time,
            // The usual calls took up to the whole wait, and the machine may be busier now.
            (Until::Works(Proof::Steps { quiet_time, .. }), _) => {
                wait.saturating_mul(4).saturating_add(*quiet_time)
            }
            (Until::Works(_), _) => trace.activity.last_new_call.min(wait).saturating_add(wait),
        };
        if trace.is_in_call { limit.saturating_add(RETURN_WAIT) } else { limit }
    }

    fn has_worked(&self, trace: &Trace, expected: &Expectation<'_>, now: Duration) -> bool {
        let activity = &trace.activity;
        let last_progress = self.last_progress(trace, expected);
        let is_idle_as_usual = || {
            expected.before_idle.is_some_and(|usual| {
                now.saturating_sub(last_progress) >= usual.settling_time() + IDLE_ALLOWANCE
                    && activity.includes(usual)
            })
        };

        match self {
            Until::Elapsed(_) | Until::Exit(_) => is_idle_as_usual(),
            Until::Works(Proof::Progress) => {
                let changes = trace.first_change.zip(trace.last_change);
                trace.oks() > 0
                    || trace.has_mapped_file
                    || changes.is_some_and(|(first, last)| last - first >= PROGRESS_TIME)
                    || is_idle_as_usual()
            }
            Until::Works(Proof::Repeats { needs_ok: true, .. }) if trace.oks() == 0 => false,
            Until::Works(Proof::Repeats { settling_time, becomes_idle, .. }) => {
                let may_be_idle = || match expected.before_idle {
                    Some(usual) => activity.includes(usual),
                    None => *becomes_idle && trace.last_change.is_some(),
                };
                let is_quiet =
                    now.saturating_sub(activity.last_new_call) >= *settling_time + IDLE_ALLOWANCE;
                last_progress.saturating_sub(activity.last_new_call) >= *settling_time
                    || (is_quiet && (trace.has_mapped_file || may_be_idle()))
            }
            Until::Works(Proof::Steps { count, usual, quiet_time }) => {
                let is_quiet = now.saturating_sub(trace.last_step) >= *quiet_time;
                trace.since_start.step_count >= *count
                    || (is_quiet && activity.has_each_call_of(usual))
            }
        }
    }

    /// Returns when the program last printed an `ok` or changed a file, or else zero.
    fn last_progress(&self, trace: &Trace, expected: &Expectation<'_>) -> Duration {
        if !expected.is_tracing {
            return trace.last_ok;
        }
        // A program may print log lines while it waits for a stale lock, so any line counts only in a cycle.
        let last_change = trace.last_change.unwrap_or_default();
        let lines_count = trace.output.transcript.is_some() || matches!(self, Until::Elapsed(_));
        if lines_count { last_change.max(trace.last_ok) } else { last_change }
    }
}

#[cfg(test)]
mod tests;
