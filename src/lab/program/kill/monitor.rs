//! Follows a running execution, and decides when to kill it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use super::activity::{Activity, IDLE_ALLOWANCE};
use super::execution::{
    Aim, KillPlan, LONG_EXECUTION, OkGaps, OkWait, ProgramExecution, ProgramOutput, StartGoal,
    WholeStart,
};
use super::kill_point::{KillPoint, KillSite, KillTrigger, ShownCall};
use super::steps::{Step, StepCoverage, StepEvent, StepId};
use crate::lab::error::{TestError, TestResult};
use crate::lab::program::commands::CommandRunner;
use crate::lab::program::pipes::CommandPipes;
use crate::lab::tracer::{CallEvent, FileChange, Reply, SystemCall};
use crate::runtime::processes::was_killed;
use crate::runtime::waiting;

/// How long a timed kill waits for a running system call to return. After the return, it is certain
/// that the call took effect, so the position of the next call repeats the kill.
const RETURN_WAIT: Duration = Duration::from_millis(20);
/// How long a kill halfway through a write waits for the first half.
const HALF_WRITE_WAIT: Duration = Duration::from_secs(2);

pub(super) struct Monitor<'c> {
    coverage: &'c mut StepCoverage,
    plan: KillPlan,
    wait: OkWait<'c>,
    /// The directory of `--dir`.
    own_dir: Option<PathBuf>,
    pub(super) pid: u32,
    began: Instant,
    activity: Activity,
    call_names: BTreeSet<&'static str>,
    is_tracing: bool,
    current_dir: Option<PathBuf>,
    output: ProgramOutput,
    bad_line: Option<String>,
    oks: u64,
    first_ok: Option<Instant>,
    /// The time of the last `ok`, or the start time if there has been no `ok`.
    last_ok: Instant,
    gaps: OkGaps,
    /// The number of system calls since `last_ok`, by name.
    calls: BTreeMap<&'static str, u64>,
    /// The number of steps since `last_ok`, by kind.
    steps: BTreeMap<StepId, u64>,
    /// The number of steps since the start, by kind.
    step_totals: BTreeMap<StepId, u64>,
    last_on_file: Option<StepEvent>,
    last_call: Option<ShownCall>,
    last_event: StepEvent,
    /// Whether `last_call` may still be running.
    is_in_call: bool,
    /// When a system call first and last changed a file.
    first_change: Option<Instant>,
    last_change: Option<Instant>,
    /// Whether the program has mapped a file, whose changes cannot be seen.
    has_mapped_file: bool,
    /// Whether the program has confirmed an operation, or has printed a line after changing a file.
    has_started: bool,
    has_stalled: bool,
    /// When the write began that the kill ends halfway.
    tearing_since: Option<Instant>,
    /// When the program got SIGTERM.
    stopping_since: Option<Instant>,
    calling_threads: BTreeSet<i32>,
    printing_threads: BTreeSet<i32>,
    /// When the program had printed as many `ok` lines as the kill point requires.
    armed_at: Option<Instant>,
    /// The number of calls since `armed_at` that match the plan's aim.
    matches: u64,
    site: Option<KillSite>,
    killed_step: Option<StepId>,
}

impl<'c> Monitor<'c> {
    pub(super) fn new(
        runner: &CommandRunner,
        wait: OkWait<'c>,
        plan: KillPlan,
        output: ProgramOutput,
        coverage: &'c mut StepCoverage,
    ) -> Monitor<'c> {
        let now = waiting::now();
        Monitor {
            coverage,
            plan,
            wait,
            own_dir: runner.dir.clone(),
            pid: 0,
            began: now,
            activity: Activity::since(now),
            call_names: BTreeSet::new(),
            is_tracing: runner.supervisor.is_tracing,
            current_dir: std::env::current_dir().ok(),
            output,
            bad_line: None,
            oks: 0,
            first_ok: None,
            last_ok: now,
            gaps: OkGaps::default(),
            calls: BTreeMap::new(),
            steps: BTreeMap::new(),
            step_totals: BTreeMap::new(),
            last_on_file: None,
            last_call: None,
            last_event: StepEvent::Start,
            is_in_call: false,
            first_change: None,
            last_change: None,
            has_mapped_file: false,
            has_started: false,
            has_stalled: false,
            tearing_since: None,
            stopping_since: None,
            calling_threads: BTreeSet::new(),
            printing_threads: BTreeSet::new(),
            armed_at: (plan.point.oks == 0).then_some(now),
            matches: 0,
            site: None,
            killed_step: None,
        }
    }

    pub(super) fn finish(
        mut self,
        pipes: &CommandPipes,
        status: ExitStatus,
    ) -> TestResult<ProgramExecution> {
        self.read_output(pipes);
        if let Some(why) = self.bad_line.take() {
            return Err(TestError::Usage(why));
        }

        // The program may have exited just before the kill.
        if !was_killed(status) && self.stopping_since.is_none() {
            self.site = None;
            self.killed_step = None;
            self.has_stalled = false;
        }
        // For a program that prints nothing, the first gap is the whole execution.
        let is_silent = self.oks == 0 && self.plan.point.oks > 0;
        if self.site.is_none() || is_silent {
            self.end_gap();
        }

        let working_time = self.working_time();
        Ok(ProgramExecution {
            plan: self.plan,
            pid: self.pid,
            idle_time: self.idle_time(),
            was_out_of_time: self.site.is_some() && self.is_out_of_time(),
            activity: self.activity,
            call_names: self.call_names,
            output: self.output,
            oks: self.oks,
            site: self.site,
            killed_step: self.killed_step,
            status,
            errors: pipes.errors(),
            printing_threads: self.printing_threads.len(),
            has_changed_file: self.last_change.is_some(),
            has_started: self.has_started,
            has_stalled: self.has_stalled,
            gaps: self.gaps,
            ok_span: self.last_ok - self.first_ok.unwrap_or(self.last_ok),
            working_time,
        })
    }

    fn read_output(&mut self, pipes: &CommandPipes) {
        let oks = pipes.take(|bytes| match &mut self.output {
            ProgramOutput::Operations(transcript) => {
                let fed = transcript.feed(bytes);
                if self.bad_line.is_none() {
                    self.bad_line = fed.err();
                }
                transcript.oks
            }
            ProgramOutput::Text(text) => {
                text.extend_from_slice(bytes);
                self.oks + bytes.iter().filter(|byte| **byte == b'\n').count() as u64
            }
        });
        if oks <= self.oks {
            return;
        }

        self.end_gap();
        self.oks = oks;
        self.last_ok = waiting::now();
        self.calls.clear();
        self.steps.clear();
        self.last_event = StepEvent::Acknowledgment;
        self.has_started |=
            self.last_change.is_some() || matches!(self.output, ProgramOutput::Operations(_));

        if self.first_ok.is_none() {
            self.first_ok = Some(self.last_ok);
        }
        if self.armed_at.is_none() && oks >= self.plan.point.oks {
            self.armed_at = Some(self.last_ok);
        }
    }

    fn end_gap(&mut self) {
        let gap = if self.oks == 0 { &mut self.gaps.before_first } else { &mut self.gaps.between };
        *gap = self.last_ok.elapsed().max(*gap);
    }

    fn working_time(&self) -> Duration {
        self.first_ok.unwrap_or(self.last_ok).elapsed()
    }

    fn idle_time(&self) -> Duration {
        self.last_change.unwrap_or(self.began).elapsed()
    }

    /// Returns when the program last printed an `ok` or changed a file, or else when it started.
    fn last_progress(&self) -> Instant {
        let last_change = self.last_change.unwrap_or(self.began);
        match (self.plan.aim, &self.output) {
            _ if !self.is_tracing => self.last_ok,
            // A program may print log lines while it waits for a stale lock.
            (Aim::Whole(_) | Aim::Exit | Aim::Finish { .. }, ProgramOutput::Text(_)) => last_change,
            _ => last_change.max(self.last_ok),
        }
    }

    /// Returns how long to wait for the program, from the moment `since`.
    fn wait_from(&self, since: Instant) -> Duration {
        let OkWait { time, may_hang, .. } = self.wait;
        let busy_time = self.last_progress() - since;
        if may_hang && busy_time <= time / 2 { time.saturating_add(busy_time) } else { time }
    }

    /// The time until the program is killed, unless an `ok` or a system call comes first.
    pub(super) fn time_left(&self) -> Duration {
        if let Some(since) = self.stopping_since {
            return self.wait.time.saturating_sub(since.elapsed());
        }

        let last_new_call = self.activity.last_new_call;
        let (since, limit) = match (self.armed_at, self.plan.aim, self.plan.point.trigger) {
            (None, ..) => (self.last_ok, self.wait_from(self.last_ok)),
            (_, Aim::Whole(_) | Aim::Exit, _) => {
                let latest = self.began.checked_add(self.wait.time).unwrap_or(last_new_call);
                let since = last_new_call.min(latest);
                (since, self.wait_from(since))
            }
            (_, Aim::Finish { usual_time }, _) => {
                (self.began, self.wait_from(self.began).saturating_add(usual_time * 2))
            }
            (Some(at), Aim::FirstStart | Aim::Progress | Aim::Confirmation, _) => {
                (at, self.wait_from(at))
            }
            (Some(at), _, KillTrigger::Delay(delay)) => (at, delay),
            (Some(at), ..) => (at, self.plan.patience),
        };
        let extra = if self.is_in_call { RETURN_WAIT } else { Duration::ZERO };
        limit.saturating_add(extra).saturating_sub(since.elapsed())
    }

    /// Whether the program has done what a plan without a call waits for.
    fn has_reached_aim(&self) -> bool {
        match self.plan.aim {
            Aim::Whole(start) => self.is_start_over(start),
            _ if self.is_idle_as_usual() => true,
            Aim::FirstStart | Aim::Confirmation => self.has_started,
            Aim::Progress => {
                // A program may write a log or a pid file before it hangs.
                let changes = self.first_change.zip(self.last_change);
                self.oks > 0
                    || self.has_mapped_file
                    || changes.is_some_and(|(first, last)| last - first >= LONG_EXECUTION)
            }
            _ => false,
        }
    }

    fn is_start_over(&self, start: WholeStart) -> bool {
        if start.needs_ok && self.oks == 0 {
            return false;
        }

        let last_new_call = self.activity.last_new_call;
        let is_settled = last_new_call.elapsed() >= start.settling_time;
        match start.goal {
            StartGoal::Learn { awaits_exit, .. } => {
                let has_waited =
                    (self.has_started && !awaits_exit) || self.began.elapsed() >= self.wait.time;
                (is_settled && has_waited) || self.is_out_of_time()
            }
            StartGoal::Kill { .. } => is_settled,
            StartGoal::Restart { becomes_idle } => {
                let is_repeating = self.last_progress().saturating_duration_since(last_new_call)
                    >= start.settling_time;
                let may_be_idle = match self.wait.before_idle {
                    Some(usual) => self.activity.includes(usual),
                    None => becomes_idle && self.last_change.is_some(),
                };
                let is_quiet =
                    last_new_call.elapsed() >= start.settling_time.saturating_add(IDLE_ALLOWANCE);
                is_repeating || (is_quiet && (may_be_idle || self.has_mapped_file))
            }
        }
    }

    fn is_out_of_time(&self) -> bool {
        let Aim::Whole(WholeStart { goal: StartGoal::Learn { time_limit, .. }, .. }) =
            self.plan.aim
        else {
            return false;
        };
        self.last_change.is_some() && self.began.elapsed() >= time_limit
    }

    /// Whether a service that is known to become idle has done so.
    fn is_idle_as_usual(&self) -> bool {
        let Some(usual) = self.wait.before_idle else { return false };
        self.last_progress().elapsed() >= usual.settling_time() + IDLE_ALLOWANCE
            && self.activity.includes(usual)
    }

    pub(super) fn reply(&mut self, pipes: &CommandPipes, event: CallEvent) -> Reply {
        if self.stopping_since.is_some() {
            return Reply::Continue;
        }

        self.is_in_call = matches!(event, CallEvent::Entry(_));
        let may_continue = match event {
            CallEvent::Entry(call) if self.site.is_none() => {
                self.read_output(pipes);
                if self.has_reached_aim() {
                    self.kill_now();
                } else if let Some(size) = self.count(&call) {
                    self.tearing_since = Some(waiting::now());
                    return Reply::KillAfter(size);
                }
                self.site.is_none() && self.bad_line.is_none()
            }
            CallEvent::Entry(_) => self.may_continue(pipes),
            CallEvent::Exit(change) => {
                if let Some(change) = change {
                    self.activity.change_count += 1;
                    self.last_change = Some(waiting::now());
                    self.first_change = self.first_change.or(self.last_change);
                    self.has_mapped_file |= change == FileChange::Mapped;
                }
                self.may_continue(pipes)
            }
        };
        if may_continue { Reply::Continue } else { Reply::Kill }
    }

    /// Returns whether the program may keep running.
    pub(super) fn may_continue(&mut self, pipes: &CommandPipes) -> bool {
        if self.stopping_since.is_some() {
            pipes.take(|_| ());
            return !self.time_left().is_zero();
        }
        if self.site.is_some() {
            return self.tearing_since.is_some_and(|since| since.elapsed() < HALF_WRITE_WAIT);
        }
        self.read_output(pipes);
        if self.has_reached_aim() {
            self.kill_now();
        } else if self.time_left().is_zero() {
            self.has_stalled =
                !self.has_mapped_file && self.last_progress().elapsed() >= self.wait.time;
            self.kill_now();
            if matches!(self.plan.aim, Aim::Exit) {
                #[cfg(unix)]
                crate::runtime::processes::terminate_group(self.pid);
                self.stopping_since = Some(waiting::now());
                return true;
            }
        }
        self.site.is_none() && self.bad_line.is_none()
    }

    fn kill_now(&mut self) {
        let trigger = match self.plan.point.trigger {
            planned @ KillTrigger::Delay(_) if self.oks == self.plan.point.oks => planned,
            _ => KillTrigger::Delay(self.last_ok.elapsed()),
        };
        let next_call = KillTrigger::Call(None, self.calls.values().sum::<u64>() + 1);
        self.set_site(trigger, if self.is_tracing { next_call } else { trigger });

        // To repeat a stall, the test must wait for the line that never came.
        if self.has_stalled
            && self.last_ok.elapsed() >= self.wait.time / 2
            && let Some(site) = &mut self.site
        {
            site.repeat_point =
                KillPoint { oks: self.oks + 1, trigger: KillTrigger::Delay(Duration::ZERO) };
        }
    }

    fn set_site(&mut self, trigger: KillTrigger, repeat_trigger: KillTrigger) {
        self.site = Some(KillSite {
            point: KillPoint { oks: self.oks, trigger },
            repeat_point: KillPoint { oks: self.oks, trigger: repeat_trigger },
            call: self.last_call.take(),
            has_several_threads: self.calling_threads.len() > 1,
            unit: if matches!(self.output, ProgramOutput::Text(_)) { "line" } else { "ok" },
        });
    }

    /// Counts a system call, and sets `site` if the program is to be killed at this call. Returns
    /// the number of bytes that the call may still write, if the kill comes halfway through it.
    fn count(&mut self, traced: &SystemCall) -> Option<u64> {
        self.calling_threads.insert(traced.thread);
        let name = traced.name;
        let (call, event) = if traced.is_standard_output {
            self.printing_threads.insert(traced.thread);
            (ShownCall { name, file: Some("standard output".to_owned()) }, StepEvent::Output)
        } else {
            let file = traced.file.as_deref().map(|file| self.show_file(file));
            let call = ShownCall { name, file };
            let event = StepEvent::of(&call);
            (call, event)
        };
        self.last_call = Some(call);
        self.call_names.insert(name);
        *self.calls.entry(name).or_default() += 1;

        let number = self.calls[name];
        if event.is_coordination() {
            self.activity.record(event, waiting::now());
            self.kills_at(KillTrigger::Call(Some(name), number), None);
            return None;
        }

        let previous = std::mem::replace(&mut self.last_event, event.clone());
        let step = self.count_step(previous, event.clone());
        if self.kills_at(KillTrigger::Call(Some(name), number), step) {
            return None;
        }

        if let Some(torn_size) = traced.torn_size {
            let step = self.count_step(event.clone(), StepEvent::RestOfWrite);
            if self.kills_at(KillTrigger::Halfway(name, number), step) {
                return Some(torn_size);
            }
        }

        // The call will run.
        if let (Some(file), Some(dir)) = (&traced.file, &self.own_dir) {
            let is_inside = dir.join(file).strip_prefix(dir).is_ok_and(|it| !it.starts_with(".."));
            self.activity.has_used_dir |= is_inside && event.is_on_file();
        }
        if matches!(self.plan.aim, Aim::Whole(_)) && event.is_on_file() {
            self.last_on_file = Some(event.clone());
        }
        self.activity.record(event, waiting::now());
        None
    }

    /// Sets `site` and returns true, if the plan selects this place in a call.
    fn kills_at(&mut self, place: KillTrigger, step: Option<StepId>) -> bool {
        let is_target = self.armed_at.is_some() && self.is_target(place, step);
        if is_target {
            self.set_site(place, place);
            self.killed_step = step;
        }
        is_target
    }

    fn count_step(&mut self, previous: StepEvent, call: StepEvent) -> Option<StepId> {
        let is_startup = match &self.output {
            ProgramOutput::Operations(transcript) => transcript.printed() == 0,
            ProgramOutput::Text(_) => self.oks == 0,
        };
        let working_time = self.working_time();
        let step = Step { is_startup, last_on_file: self.last_on_file.clone(), previous, call };
        let id = self.coverage.record(step, self.oks, working_time)?;

        *self.step_totals.entry(id).or_default() += 1;
        if let Aim::Whole(WholeStart { goal: StartGoal::Learn { .. }, .. }) = self.plan.aim {
            self.coverage.kinds[id].learned += 1;
        }

        let count = self.steps.entry(id).or_default();
        *count += 1;
        // An ordinary execution does not wait long enough for later occurrences.
        if self.last_ok.elapsed() < LONG_EXECUTION {
            let kind = &mut self.coverage.kinds[id];
            kind.repeats = kind.repeats.max(*count);
        }
        Some(id)
    }

    fn is_target(&mut self, place: KillTrigger, step: Option<StepId>) -> bool {
        let is_untried =
            self.plan.is_checked && step.is_some_and(|id| !self.coverage.kinds[id].is_tried);
        let (is_match, number) = match (self.plan.aim, self.plan.point.trigger) {
            (Aim::Whole(WholeStart { goal: StartGoal::Kill { occurrence }, .. }), _) => {
                return is_untried && step.is_some_and(|id| self.is_occurrence(id, occurrence));
            }
            (
                Aim::Whole(_) | Aim::Progress | Aim::Confirmation | Aim::Exit | Aim::Finish { .. },
                _,
            )
            | (Aim::Point, KillTrigger::Delay(_)) => return false,
            (Aim::Point, planned @ KillTrigger::Halfway(..)) => return place == planned,
            (Aim::Point, KillTrigger::Call(target, number)) => {
                let KillTrigger::Call(name, _) = place else { return false };
                (target.is_none() || target == name, number)
            }
            _ if is_untried => return true,
            (Aim::Startup(_), _) if self.oks > 0 => return true,
            (Aim::Untried { .. } | Aim::Startup(None) | Aim::FirstStart, _) => return false,
            (Aim::Step(id, number) | Aim::Startup(Some((id, number))), _) => {
                (step == Some(id), number)
            }
        };

        if is_match {
            self.matches += 1;
        }
        self.matches == number
    }

    /// Whether a step is the wanted occurrence of its kind. Threads keep producing kinds that the
    /// undisturbed start lacked, so those count only up to the first confirmation.
    fn is_occurrence(&self, id: StepId, occurrence: u64) -> bool {
        let is_learned = self.coverage.kinds[id].learned >= occurrence;
        self.step_totals[&id] == occurrence
            && (is_learned || (occurrence == 1 && !self.has_started))
    }

    /// Formats the file of a system call. A path below the current directory is made relative.
    fn show_file(&self, file: &Path) -> String {
        let inside = self.current_dir.as_ref().and_then(|here| file.strip_prefix(here).ok());
        let text = inside.unwrap_or(file).to_string_lossy();
        match text.split_once(":[") {
            Some((kind @ ("pipe" | "socket"), _)) => format!("a {kind}"),
            _ if text.is_empty() => ".".to_owned(),
            _ => text.into_owned(),
        }
    }
}
