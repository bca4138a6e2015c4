//! Follows a running execution. For each event, it updates the `trace`, and asks the `plan` whether to kill.

use std::path::Path;
use std::time::Duration;

use super::execution::Kill;
use super::kill_point::{KillPoint, KillSite, KillTrigger, ShownCall};
use super::plan::{Expectation, KillPlan, KillReason, Place, Target, Until};
use super::steps::{Step, StepCoverage, StepEvent, StepId};
use super::trace::Trace;
use crate::lab::error::TestError;
use crate::lab::tracer::{FileChange, Reply, SystemCall};

/// How long a kill halfway through a write waits for the first half.
const HALF_WRITE_WAIT: Duration = Duration::from_secs(2);

pub(super) struct Monitor<'m> {
    pub(super) plan: &'m KillPlan,
    pub(super) expected: Expectation<'m>,
    /// The test's directory.
    pub(super) dir: &'m Path,
    pub(super) coverage: &'m mut StepCoverage,
    pub(super) trace: Trace,
    pub(super) phase: Phase,
}

pub(super) enum Phase {
    Running,
    /// The first half of a write has been running since this moment.
    Tearing(Kill, Duration),
    Killed(Kill),
    /// The program has printed something that ends the test.
    Failed(TestError),
}

impl Monitor<'_> {
    pub(super) fn on_output(&mut self, bytes: &[u8], now: Duration) {
        if let Err(error) = self.trace.on_output(bytes, now)
            && !matches!(self.phase, Phase::Failed(_))
        {
            self.phase = Phase::Failed(error);
        }
        self.trace.arm_after(self.plan.after_oks);
    }

    /// Returns whether the program may keep running.
    pub(super) fn may_continue(&mut self, now: Duration) -> bool {
        if let Phase::Running = self.phase
            && let Some(reason) = self.plan.until.check(&self.trace, &self.expected, now)
        {
            self.phase = Phase::Killed(self.timed_kill(reason, now));
        }
        match self.phase {
            Phase::Running => true,
            Phase::Tearing(_, since) => now < since + HALF_WRITE_WAIT,
            Phase::Killed(_) | Phase::Failed(_) => false,
        }
    }

    /// The time until the plan's limit, if that lies ahead.
    pub(super) fn time_left(&self, now: Duration) -> Option<Duration> {
        self.plan.until.limit(&self.trace, self.expected.wait).checked_sub(now)
    }

    /// Decides about a call that has not run yet.
    pub(super) fn on_call(&mut self, call: &SystemCall, now: Duration) -> Reply {
        self.trace.is_in_call = false;
        if !self.may_continue(now) {
            return Reply::Kill;
        }
        if !matches!(self.phase, Phase::Running) {
            return Reply::Continue;
        }

        let shown = ShownCall::of(call, self.dir);
        let event = StepEvent::of(&shown, call.truncates);
        self.trace.on_call(shown, call.thread);

        let step = event.is_step().then(|| self.trace.step_to(&event));
        if let Some(kill) = self.kill_at(call.name, step, now) {
            self.phase = Phase::Killed(kill);
            return Reply::Kill;
        }
        if let Some(torn_size) = call.torn_size {
            let rest = self.trace.step_to(&StepEvent::RestOfWrite);
            let step = Step { previous: event.clone(), ..rest };
            if let Some(kill) = self.kill_at(call.name, Some(step), now) {
                self.phase = Phase::Tearing(kill, now);
                return Reply::KillAfter(torn_size);
            }
        }

        self.trace.on_run(event, now);
        Reply::Continue
    }

    pub(super) fn on_return(&mut self, change: Option<FileChange>, now: Duration) -> Reply {
        self.trace.on_return(change, now);
        if self.may_continue(now) { Reply::Continue } else { Reply::Kill }
    }

    /// Counts a place in the call with this name, and returns the kill if the plan aims at that place.
    fn kill_at(&mut self, name: &'static str, step: Option<Step>, now: Duration) -> Option<Kill> {
        let is_halfway = step.as_ref().is_some_and(|step| step.call == StepEvent::RestOfWrite);
        let is_step = step.is_some();
        let step = step.and_then(|step| self.count(step, now));
        let place = Place { name, is_halfway, is_step, step };
        if !self.plan.matches(&self.trace, place, self.coverage) {
            return None;
        }

        let number = self.trace.since_ok.of_call(Some(name));
        let trigger = if is_halfway {
            KillTrigger::Halfway(name, number)
        } else {
            KillTrigger::Call(Some(name), number)
        };
        Some(Kill { reason: KillReason::AtTarget, site: self.site(trigger, None), step })
    }

    fn count(&mut self, step: Step, now: Duration) -> Option<StepId> {
        let trace = &mut self.trace;
        let id = self.coverage.record(step, trace.position(now));
        trace.on_step(id, now);
        if let Some(id) = id {
            let since_ok = now.saturating_sub(trace.last_ok);
            self.coverage.kinds[id].note_repeats(trace.since_ok.of_step(id), since_ok);
        }
        id
    }

    fn timed_kill(&self, reason: KillReason, now: Duration) -> Kill {
        let KillPlan { after_oks, target, until, .. } = self.plan;
        let delay = match (target, until) {
            (Target::Nothing, Until::Elapsed(planned)) if self.trace.oks() == *after_oks => {
                *planned
            }
            _ => now.saturating_sub(self.trace.last_ok),
        };
        let next_call = KillTrigger::Call(None, self.trace.since_ok.of_call(None) + 1);
        let next_call = self.expected.is_tracing.then_some(next_call);
        Kill { reason, site: self.site(KillTrigger::Delay(delay), next_call), step: None }
    }

    fn site(&self, trigger: KillTrigger, next_call: Option<KillTrigger>) -> KillSite {
        let point = |trigger| KillPoint { oks: self.trace.oks(), trigger };
        KillSite {
            point: point(trigger),
            next_call: next_call.map(point),
            call: self.trace.last_call.clone(),
            has_several_threads: self.trace.calling_threads.len() > 1,
            unit: if self.trace.output.transcript.is_some() { "ok" } else { "line" },
        }
    }
}
