//! Follows a running start, and decides when its plan ends it.
//!
//! The monitor reads no clock. Each moment is the time since the program's start.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

use super::kill_point::{
    CALLS_BEFORE_KILL, CallProgress, KillPoint, KillSite, KillTrigger, NearbyCall, ShownCall,
    SitePlace,
};
use super::output::ProgramOutput;
use super::plan::{Goal, Plan, Target};
use super::state::Ending;
use crate::crash::tracer::Reply;
use crate::lab::error::TestError;

/// The number of times that one kind of change occurs in [`Goal::Repetition`].
const REPETITION_COUNT: u64 = 3;

pub(super) struct Monitor {
    plan: Plan,
    is_tracing: bool,
    pub(super) output: ProgramOutput,
    /// Why the program must be killed, once it must.
    pub(super) ending: Option<Ending>,
    /// The error with which the program's output ends the test.
    pub(super) error: Option<TestError>,
    /// Whether the first half of a write is running. The tracer kills the program when it returns.
    is_tearing: bool,

    pub(super) step_count: u64,
    pub(super) last_ok_step: u64,
    pub(super) last_change: Option<Duration>,
    oks_before_first_change: u64,
    last_ok: Duration,
    /// When the program printed the last `ok` that its kill point waits for.
    armed_at: Duration,
    calls_since_armed: CallCounts,
    calls_since_ok: CallCounts,
    pub(super) calls: CallCounts,
    /// The last calls that have begun.
    recent_calls: VecDeque<ShownCall>,

    last_kind: String,
    /// How often each kind of change has followed each other kind.
    repetitions: HashMap<(String, String), u64>,
    has_repeated: bool,
}

/// The number of system calls with each name.
#[derive(Default)]
pub(super) struct CallCounts(pub(super) BTreeMap<&'static str, u64>);

impl CallCounts {
    /// Returns the number of calls with this name, or with any name.
    fn of(&self, name: Option<&str>) -> u64 {
        match name {
            Some(name) => self.0.get(name).copied().unwrap_or(0),
            None => self.0.values().sum(),
        }
    }
}

impl Monitor {
    pub(super) fn new(plan: Plan, is_tracing: bool, output: ProgramOutput) -> Monitor {
        Monitor {
            plan,
            is_tracing,
            output,
            ending: None,
            error: None,
            is_tearing: false,
            step_count: 0,
            last_ok_step: 0,
            last_change: None,
            oks_before_first_change: 0,
            last_ok: Duration::ZERO,
            armed_at: Duration::ZERO,
            calls_since_armed: CallCounts::default(),
            calls_since_ok: CallCounts::default(),
            calls: CallCounts::default(),
            recent_calls: VecDeque::new(),
            last_kind: String::new(),
            repetitions: HashMap::new(),
            has_repeated: false,
        }
    }

    pub(super) fn on_output(&mut self, bytes: &[u8], now: Duration) {
        if bytes.is_empty() || self.error.is_some() {
            return;
        }
        let earlier_oks = self.oks();
        self.error = self.output.feed(bytes).err();
        self.step_count += 1;
        if self.oks() == earlier_oks {
            return;
        }

        self.last_ok = now;
        self.last_ok_step = self.step_count;
        self.calls_since_ok = CallCounts::default();
        if self.point().is_some_and(|point| earlier_oks < point.oks) {
            self.armed_at = now;
            self.calls_since_armed = CallCounts::default();
        }
    }

    /// Notes that a call has changed a file in the test's directory.
    pub(super) fn on_change(&mut self, call: &ShownCall, now: Duration) {
        if self.last_change.is_none() {
            self.oks_before_first_change = self.oks();
        }
        self.last_change = Some(now);
        self.step_count += 1;
        self.output.pattern.add_change();

        let counts_repetitions = match self.plan.goal {
            Some(Goal::Repetition) => true,
            Some(Goal::OksOrRepetition { step_count, .. }) => self.step_count > step_count,
            Some(Goal::Oks(_)) | None => false,
        };
        if counts_repetitions {
            let previous = std::mem::replace(&mut self.last_kind, call.kind());
            let count = self.repetitions.entry((previous, call.kind())).or_default();
            *count += 1;
            self.has_repeated |= *count == REPETITION_COUNT;
        }
    }

    /// Decides about a call that has not run yet. A write can be ended after `torn_size` bytes.
    pub(super) fn on_call(
        &mut self,
        call: ShownCall,
        torn_size: Option<u64>,
        now: Duration,
    ) -> Reply {
        if !self.may_continue(now) {
            return Reply::Kill;
        }
        if self.is_tearing {
            return Reply::Continue;
        }

        let name = call.name;
        for counts in [&mut self.calls, &mut self.calls_since_armed, &mut self.calls_since_ok] {
            *counts.0.entry(name).or_default() += 1;
        }
        if self.recent_calls.len() > CALLS_BEFORE_KILL {
            self.recent_calls.pop_front();
        }
        self.recent_calls.push_back(call);

        let is_call = |wanted: Option<&str>, number| {
            wanted.is_none_or(|it| it == name) && self.calls_since_armed.of(wanted) == number
        };
        let tears = match self.plan.target {
            Some(Target::AfterSteps { count, tears }) if self.step_count >= count => tears,
            Some(Target::Point(point)) if self.oks() >= point.oks => match point.trigger {
                KillTrigger::Call(wanted, number) if is_call(wanted, number) => false,
                KillTrigger::Halfway(wanted, number)
                    if is_call(Some(wanted), number) && torn_size.is_some() =>
                {
                    true
                }
                _ => return Reply::Continue,
            },
            _ => return Reply::Continue,
        };

        let number = self.calls_since_ok.of(Some(name));
        if tears && let Some(size) = torn_size {
            self.is_tearing = true;
            self.ending = Some(self.killed(KillTrigger::Halfway(name, number)));
            return Reply::KillAfter(size);
        }
        self.ending = Some(self.killed(KillTrigger::Call(Some(name), number)));
        Reply::Kill
    }

    pub(super) fn may_continue(&mut self, now: Duration) -> bool {
        if self.is_tearing {
            return self.limit_reached(now).is_none();
        }
        if self.ending.is_none() {
            self.ending = self.goal_reached(now).or_else(|| self.limit_reached(now));
        }
        self.ending.is_none() && self.error.is_none()
    }

    /// Returns the moment of a timed kill, once it is known.
    pub(super) fn kill_time(&self) -> Option<Duration> {
        let point = self.point().filter(|point| self.oks() >= point.oks)?;
        let KillTrigger::Delay(delay) = point.trigger else { return None };
        Some(self.armed_at.saturating_add(delay))
    }

    fn goal_reached(&self, now: Duration) -> Option<Ending> {
        if let Some(moment) = self.kill_time().filter(|moment| now >= *moment) {
            return Some(self.killed(KillTrigger::Delay(moment.saturating_sub(self.last_ok))));
        }

        // A program that waits for a stale lock may print too, so a plain line counts only after a change.
        let mut oks = self.oks();
        if self.is_tracing && self.output.transcript.is_none() {
            oks = self.last_change.map_or(0, |_| oks - self.oks_before_first_change);
        }
        let works = match self.plan.goal? {
            Goal::Oks(count) => oks >= count,
            Goal::Repetition => self.has_repeated,
            Goal::OksOrRepetition { oks: count, .. } => oks >= count || self.has_repeated,
        };
        works.then_some(Ending::Stopped)
    }

    fn limit_reached(&self, now: Duration) -> Option<Ending> {
        let Plan { wait, time_limit, is_strict, step_count_max, .. } = self.plan;
        if self.kill_time().is_some() {
            return None;
        }
        if self.step_count.max(self.oks()) >= step_count_max {
            return Some(Ending::Late);
        }

        // Each `ok` that a kill point waits for begins the wait again.
        let deadline = self.armed_at.saturating_add(time_limit);
        if is_strict || !self.is_tracing {
            return (now >= deadline).then_some(Ending::Late);
        }
        let last_change = self.last_change.unwrap_or_default().max(self.armed_at);
        if last_change >= deadline {
            return Some(Ending::Late);
        }
        (now >= last_change.saturating_add(wait)).then_some(Ending::Idle)
    }

    fn killed(&self, trigger: KillTrigger) -> Ending {
        let oks = self.oks();
        let mut next_call = None;
        if self.is_tracing && matches!(trigger, KillTrigger::Delay(_)) {
            let trigger = KillTrigger::Call(None, self.calls_since_ok.of(None) + 1);
            next_call = Some(KillPoint { oks, trigger });
        }
        Ending::Killed(KillSite {
            place: SitePlace::Real { point: KillPoint { oks, trigger }, next_call },
            call: self.recent_calls.back().cloned(),
            lines: self.output.counts,
            nearby: self.nearby_calls(trigger),
        })
    }

    fn nearby_calls(&self, trigger: KillTrigger) -> Vec<NearbyCall> {
        let first_index = self.calls.of(None) as usize - self.recent_calls.len();
        let made = |(call, index): (&ShownCall, usize)| NearbyCall {
            index,
            description: call.to_string(),
            process: call.process.clone(),
            progress: CallProgress::Made,
        };
        let mut calls: Vec<NearbyCall> =
            self.recent_calls.iter().zip(first_index..).map(made).collect();

        if let Some(last) = calls.last_mut() {
            last.progress = match trigger {
                KillTrigger::Call(..) => CallProgress::NotMade,
                KillTrigger::Halfway(..) => CallProgress::Interrupted,
                KillTrigger::Delay(_) => CallProgress::Made,
            };
        }
        calls
    }

    fn point(&self) -> Option<KillPoint> {
        let Some(Target::Point(point)) = self.plan.target else { return None };
        Some(point)
    }

    fn oks(&self) -> u64 {
        self.output.counts.oks
    }
}

#[cfg(test)]
mod tests;
