//! Holds what a running program has done so far, and decides nothing.
//!
//! Each moment is the time since the program's start.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::activity::Activity;
use super::kill_point::{CallFile, ShownCall};
use super::output::ProgramOutput;
use super::steps::{Position, Step, StepEvent, StepId};
use crate::lab::error::TestResult;
use crate::lab::tracer::FileChange;

#[derive(Debug, Default)]
pub(crate) struct Trace {
    pub(super) output: ProgramOutput,
    pub(super) first_ok: Option<Duration>,
    /// It is zero until the first `ok`.
    pub(super) last_ok: Duration,
    pub(super) gaps: OkGaps,
    /// Whether the program has confirmed an operation, or has printed a line after changing a file.
    pub(super) has_started: bool,
    /// When the program had printed as many `ok` lines as the plan requires.
    pub(super) armed_at: Option<Duration>,

    pub(super) since_start: Counts,
    pub(super) since_armed: Counts,
    pub(super) since_ok: Counts,
    pub(super) activity: Activity,
    pub(super) last_call: Option<ShownCall>,
    /// Whether `last_call` may still be running.
    pub(super) is_in_call: bool,
    pub(super) last_step: Duration,
    last_event: StepEvent,
    last_on_file: Option<StepEvent>,
    pub(super) calling_threads: BTreeSet<i32>,
    pub(super) printing_threads: BTreeSet<i32>,

    /// When a system call first and last changed a file in the test's directory.
    pub(super) first_change: Option<Duration>,
    pub(super) last_change: Option<Duration>,
    /// Whether the program has mapped a file, whose changes cannot be seen.
    pub(super) has_mapped_file: bool,
}

/// The longest times for which a program has printed no `ok`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OkGaps {
    pub(super) before_first: Duration,
    pub(super) between: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) calls: BTreeMap<&'static str, u64>,
    pub(super) steps: BTreeMap<StepId, u64>,
    pub(super) step_count: u64,
}

impl Counts {
    /// Returns the number of calls with this name, or with any name.
    pub(super) fn of_call(&self, name: Option<&str>) -> u64 {
        match name {
            Some(name) => self.calls.get(name).copied().unwrap_or(0),
            None => self.calls.values().sum(),
        }
    }

    pub(super) fn of_step(&self, id: StepId) -> u64 {
        self.steps.get(&id).copied().unwrap_or(0)
    }
}

impl Trace {
    pub(super) fn new(output: ProgramOutput) -> Trace {
        Trace { output, ..Trace::default() }
    }

    pub(super) fn oks(&self) -> u64 {
        self.output.oks
    }

    pub(super) fn on_output(&mut self, bytes: &[u8], now: Duration) -> TestResult {
        let earlier_oks = self.oks();
        self.output.feed(bytes)?;
        if self.oks() == earlier_oks {
            return Ok(());
        }

        self.end_gap(now);
        self.first_ok = self.first_ok.or(Some(now));
        self.last_ok = now;
        self.since_ok = Counts::default();
        self.last_event = StepEvent::Acknowledgment;
        self.has_started |= self.last_change.is_some() || self.output.transcript.is_some();
        Ok(())
    }

    /// Begins to count the calls for the plan, once the program has printed `oks` lines.
    pub(super) fn arm_after(&mut self, oks: u64) {
        if self.armed_at.is_none() && self.oks() >= oks {
            self.armed_at = Some(self.last_ok);
            self.since_armed = Counts::default();
        }
    }

    /// Counts the time since the last `ok` as a gap.
    pub(super) fn end_gap(&mut self, now: Duration) {
        let gaps = &mut self.gaps;
        let gap = if self.first_ok.is_none() { &mut gaps.before_first } else { &mut gaps.between };
        *gap = now.saturating_sub(self.last_ok).max(*gap);
    }

    /// Counts a call that has not run yet.
    pub(super) fn on_call(&mut self, call: ShownCall, thread: i32) {
        self.calling_threads.insert(thread);
        if call.file == Some(CallFile::StandardOutput) {
            self.printing_threads.insert(thread);
        }
        for counts in [&mut self.since_start, &mut self.since_armed, &mut self.since_ok] {
            *counts.calls.entry(call.name).or_default() += 1;
        }
        self.last_call = Some(call);
    }

    /// Returns the step from the previous event to `call`.
    pub(super) fn step_to(&self, call: &StepEvent) -> Step {
        Step {
            is_startup: self.output.is_blank(),
            last_on_file: self.last_on_file.clone(),
            previous: self.last_event.clone(),
            call: call.clone(),
        }
    }

    /// Counts a step. `id` is `None` if its kind is unknown.
    pub(super) fn on_step(&mut self, id: Option<StepId>, now: Duration) {
        self.last_step = now;
        for counts in [&mut self.since_start, &mut self.since_armed, &mut self.since_ok] {
            counts.step_count += 1;
            if let Some(id) = id {
                *counts.steps.entry(id).or_default() += 1;
            }
        }
    }

    /// Notes that the last call is allowed to run.
    pub(super) fn on_run(&mut self, event: StepEvent, now: Duration) {
        self.is_in_call = true;
        if event.is_on_file() {
            self.last_on_file = Some(event.clone());
        }
        if event.is_step() {
            self.last_event = event.clone();
        }
        self.activity.record(event, now);
    }

    /// Notes that a call of any kind has returned.
    pub(super) fn on_return(&mut self, change: Option<FileChange>, now: Duration) {
        self.is_in_call = false;
        let Some(change) = change else { return };
        self.activity.change_count += 1;
        self.activity.removal_count += u64::from(change == FileChange::Removed);
        self.output.pattern.add_change();
        self.first_change = self.first_change.or(Some(now));
        self.last_change = Some(now);
        self.has_mapped_file |= change == FileChange::Mapped;
    }

    /// Returns how far the program has come.
    pub(super) fn position(&self, now: Duration) -> Position {
        Position {
            oks: self.oks(),
            change_count: self.activity.change_count,
            step_count: self.since_start.step_count,
            working_time: self.working_time(now),
        }
    }

    /// The time since the first `ok`. Without an `ok`, it is the time since the start.
    pub(super) fn working_time(&self, now: Duration) -> Duration {
        now.saturating_sub(self.first_ok.unwrap_or_default())
    }
}
