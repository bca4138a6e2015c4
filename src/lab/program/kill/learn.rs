//! Runs the program once without a kill, and learns how long its later starts may run.
//!
//! A *job* exits within `--wait`. Any other program is a *service*.

use std::sync::Arc;
use std::time::Duration;

use super::KillTest;
use super::activity::Activity;
use super::controls::UndisturbedStarts;
use super::execution::ProgramExecution;
use super::facts::{JudgedBy, ProgramKind, RoundFacts};
use super::history::Round;
use super::plan::{KillPlan, Proof, Until};
use super::rounds::Failure;
use super::steps::{KINDS_MAX, Position, StepSource};
use super::verdict::Reason;
use crate::lab::error::TestResult;

/// A service counts as idle after at least this time without a step.
const QUIET_TIME_MIN: Duration = Duration::from_millis(2500);
/// A job that takes longer than this is not restarted to its exit if its keys can be compared earlier.
const SHORT_JOB_TIME: Duration = Duration::from_millis(2500);
/// If keys are compared, a step after this many others gets a kill only if it is the first of its kind.
const SAMPLED_STEPS_MAX: u64 = 1000;

/// The facts about the first run.
pub(super) struct Learned {
    pub(super) activity: Arc<Activity>,
    /// The time until the exit. It is `None` for a service.
    usual_time: Option<Duration>,
    /// Whether an `ok`, or a line from the client of a server, shows that the program works.
    needs_ok: bool,
    compares_keys: bool,
    becomes_idle: bool,
    wait: Duration,
}

impl Learned {
    /// Returns the limit of a first start whose target came within `step_count` steps of the first run.
    pub(super) fn first_start(&self, step_count: u64) -> Until {
        match self.usual_time {
            Some(usual_time) => self.exit(usual_time),
            // Other threads may get further this time.
            None => Until::Works(Proof::Steps {
                count: step_count * 2 + 10,
                usual: Arc::clone(&self.activity),
                quiet_time: self.quiet_time(),
            }),
        }
    }

    /// Returns the limit of the start after a kill. `lacks_files` is whether the check has yet to pass.
    pub(super) fn restart(&self, lacks_files: bool) -> Until {
        let settling_time = match self.usual_time {
            Some(time) if !self.compares_keys || time <= SHORT_JOB_TIME => return self.exit(time),
            Some(_) => self.activity.settling_time(),
            // The service has yet to create its files, so this is another first start.
            None if lacks_files => self.quiet_time(),
            None if self.needs_ok => Duration::ZERO,
            None => self.activity.settling_time(),
        };
        let Learned { needs_ok, becomes_idle, .. } = *self;
        Until::Works(Proof::Repeats { needs_ok, settling_time, becomes_idle })
    }

    /// Whether a sample of later occurrences includes this one, which a start must first run up to.
    pub(super) fn samples(&self, position: &Position) -> bool {
        !self.compares_keys || position.step_count <= SAMPLED_STEPS_MAX
    }

    fn exit(&self, usual_time: Duration) -> Until {
        Until::Exit(self.wait.saturating_add(usual_time * 2))
    }

    fn quiet_time(&self) -> Duration {
        QUIET_TIME_MIN.max(self.activity.longest_gap * 2)
    }
}

impl KillTest<'_> {
    /// Makes the first run, and checks its data.
    pub(super) fn learn(&mut self) -> TestResult<Result<Learned, Failure>> {
        let wait = self.options.wait;
        let limit = self.time_left().min(wait);
        self.first_steps.source = StepSource::FirstRun;
        let first = self.start(Round::Learning, KillPlan::until(Until::Exit(limit)))?;
        self.first_steps.source = StepSource::Repetitions;

        let learned = self.describe(&first);
        let is_job = learned.usual_time.is_some();
        self.planner.prints_lines = Some(first.trace.oks() > 0);
        let facts = RoundFacts {
            was_cut_short: !is_job && limit < wait,
            has_left_process: first.has_left_process,
            ..RoundFacts::checked()
        };
        if let Some(failure) = self.end_round(first, facts)? {
            return Ok(Err(failure));
        }
        if self.first_steps.kinds.len() == KINDS_MAX {
            return Ok(Err(Failure::no_verdict(Reason::TooManySteps)));
        }

        self.kind = ProgramKind::Service;
        if is_job {
            let second = self.run_undisturbed(1)?;
            self.kind =
                if second.has_failed() { ProgramKind::OneTimeJob } else { ProgramKind::Job };
            self.undisturbed = Some(UndisturbedStarts::of(None, &second));
        }
        if self.has_data_outside()? {
            return Ok(Err(Failure::no_verdict(Reason::DataOutside)));
        }
        Ok(Ok(learned))
    }

    fn describe(&self, first: &ProgramExecution) -> Learned {
        let wait = self.options.wait;
        let compares_keys = self.data.judged_by() != JudgedBy::Check;
        let is_job = first.kill().is_none();
        let idle_time = first.length.saturating_sub(first.trace.last_change.unwrap_or_default());
        Learned {
            activity: Arc::new(first.trace.activity.clone()),
            usual_time: is_job.then_some(first.length),
            needs_ok: first.trace.oks() > 0
                && (compares_keys || self.trial.runner.server.is_some()),
            compares_keys,
            becomes_idle: !is_job && idle_time >= QUIET_TIME_MIN.min(wait) / 2,
            wait,
        }
    }
}
