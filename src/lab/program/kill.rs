//! Kills the user's own program, and checks its data after the kills.
//!
//! A cycle is one execution of the program. The data is checked after most cycles, but not after
//! all: a `--dump` or `--check` command may repair the data, and the program's own recovery would
//! then never run. A store given by `--db` is opened read-only, so it is checked after every cycle.

pub(crate) mod execution;
pub(crate) mod judge;
pub(crate) mod kill_point;
mod planner;
mod steps;

use std::ffi::OsString;
use std::time::Duration;

use serde::Serialize;

use super::commands::CommandRunner;
use super::contents::ContentSource;
use super::server::ServerCommands;
use super::transcript::Transcript;
use crate::lab::SeededRng;
use crate::lab::error::{Interrupt, TestError, TestResult};
use execution::{KillPlan, ProgramExecution, ProgramOutput};
use judge::{CommandJudge, KeyJudge, ProgramFailure};
use kill_point::{KillPoint, KillTrigger};
use planner::KillPlanner;

/// The least time that `--dump` and `--check` get, so that a short `--wait` gives no false alarm.
const COMMAND_WAIT_MIN: Duration = Duration::from_secs(2);
/// With `--check`, the program need not print. This is the longest wait for its next line.
const LINE_WAIT_MAX: Duration = Duration::from_secs(5);

/// The settings of a kill test.
pub(crate) struct KillOptions<'a> {
    /// The program and its arguments.
    pub(crate) program: &'a [OsString],
    pub(crate) server: Option<ServerCommands>,
    /// The points at which consecutive cycles are killed. If there are none, the test chooses.
    pub(crate) kill_at: &'a [KillPoint],
    pub(crate) wants_tracing: bool,
    /// How long to wait for the next `ok`, and for a command.
    pub(crate) wait: Duration,
    /// The seed of the first cycle.
    pub(crate) seed: u64,
    pub(crate) interrupt: Interrupt,
}

/// How the user wants the data to be judged.
pub(crate) enum Criterion<'a> {
    /// This shell command must succeed.
    Check(&'a str),
    /// The contents must follow from the printed operations.
    Compare(ContentSource),
}

/// The totals of a run.
#[derive(Debug, Default, Serialize)]
pub(crate) struct ProgramCounts {
    pub(crate) cycles: u64,
    pub(crate) kills: u64,
    pub(crate) kills_at_calls: u64,
    pub(crate) operations: u64,
    /// The number of times that the data was checked after a cycle.
    pub(crate) states: u64,
}

pub(crate) enum Judge {
    Keys(KeyJudge),
    Command(CommandJudge),
}

pub(crate) struct KillTest<'a> {
    pub(crate) options: KillOptions<'a>,
    /// Runs `--dump` and `--check`.
    pub(crate) runner: CommandRunner,
    pub(crate) judge: Judge,
    pub(crate) planner: KillPlanner,
    pub(crate) counts: ProgramCounts,
    /// The executions since the data was last found acceptable.
    pub(crate) unchecked: Vec<ProgramExecution>,
    /// Whether the user's server, if there is one, has come up for an execution.
    has_server_run: bool,
}

impl<'a> KillTest<'a> {
    pub(crate) fn begin(
        options: KillOptions<'a>,
        criterion: Criterion<'_>,
    ) -> TestResult<KillTest<'a>> {
        let wait = options.wait.max(COMMAND_WAIT_MIN);
        let mut runner = CommandRunner::new(options.wants_tracing, wait, options.interrupt)?;
        let is_tracing = runner.supervisor.is_tracing;
        let names_call =
            options.kill_at.iter().any(|point| matches!(point.trigger, KillTrigger::Call(..)));
        if names_call && !is_tracing {
            let why =
                "--kill-at names a system call, but system calls cannot be traced without ptrace";
            return Err(TestError::Usage(why.to_owned()));
        }

        let mut may_repair = true;
        if let Criterion::Compare(ContentSource::Store(dir)) = &criterion {
            runner.variables.push(("BEACH_DB", dir.into()));
            may_repair = options.server.is_some();
        }
        if let Some(server) = options.server.clone() {
            runner.add_server(server)?;
        }

        let judge = match criterion {
            Criterion::Check(command) => Judge::Command(CommandJudge::begin(command, &runner)?),
            Criterion::Compare(source) => Judge::Keys(KeyJudge::begin(source, &runner)?),
        };
        let needs_oks = matches!(judge, Judge::Keys(_));
        let planner = KillPlanner::new(is_tracing, needs_oks, may_repair);
        Ok(KillTest {
            options,
            runner,
            judge,
            planner,
            counts: ProgramCounts::default(),
            unchecked: Vec::new(),
            has_server_run: false,
        })
    }

    pub(crate) fn seed(&self, cycle: u64) -> u64 {
        self.options.seed.wrapping_add(cycle - 1)
    }

    fn plan(&self, cycle: u64) -> KillPlan {
        let points = self.options.kill_at;
        if points.is_empty() {
            return self.planner.plan(cycle, &mut SeededRng::new(self.seed(cycle), 0));
        }

        let index = ((cycle - 1) % points.len() as u64) as usize;
        let is_checked = index + 1 == points.len();
        KillPlan { is_checked, ..KillPlan::at(points[index], self.options.wait) }
    }

    /// Runs the program up to its kill. The caller must pass the result to [`KillTest::end_cycle`].
    pub(crate) fn execute(&mut self, cycle: u64) -> TestResult<ProgramExecution> {
        let KillOptions { program, kill_at, wait, .. } = self.options;
        let command = self.runner.program(program, self.seed(cycle))?;
        let (output, wait) = match &self.judge {
            Judge::Keys(_) => (ProgramOutput::Operations(Transcript::default()), wait),
            Judge::Command(_) => {
                let is_patient = !kill_at.is_empty() || self.runner.server.is_some();
                let line_wait = if is_patient { wait } else { wait.min(LINE_WAIT_MAX) };
                (ProgramOutput::Text(Vec::new()), line_wait)
            }
        };

        let plan = self.plan(cycle);
        let execution = ProgramExecution::run(
            &self.runner,
            wait,
            command,
            plan,
            output,
            &mut self.planner.coverage,
        )?;

        self.counts.cycles += 1;
        if let Some(site) = &execution.site {
            self.counts.kills += 1;
            if site.is_at_call() {
                self.counts.kills_at_calls += 1;
            }
        }
        self.counts.operations += execution.confirmed();
        Ok(execution)
    }

    /// Checks the data if `is_checked` is set. Returns the failure that ends the run, if any.
    pub(crate) fn end_cycle(
        &mut self,
        execution: ProgramExecution,
        is_checked: bool,
    ) -> TestResult<Option<ProgramFailure>> {
        // A planned kill can come before the server is up.
        let has_ended_early = execution.site.is_none() || execution.has_timed_out();
        self.unchecked.push(execution);
        match self.runner.server_failure() {
            Some(why) if has_ended_early => {
                let is_after_kill = self.has_server_run && self.counts.kills > 0;
                return Ok(Some(ProgramFailure::server_down(&why, is_after_kill)));
            }
            Some(_) => {}
            None => self.has_server_run = true,
        }

        let mut failure = None;
        if is_checked {
            failure = match &mut self.judge {
                Judge::Keys(judge) => judge.judge(&self.runner, &mut self.unchecked)?,
                Judge::Command(judge) => judge.judge(&self.runner, &self.unchecked)?,
            };
            self.counts.states += 1;
        }

        let (changed, unchanged) = self.key_changes();
        if let Some(last) = self.unchecked.last() {
            let is_repeating = unchanged > changed / 4;
            self.planner.learn(last, is_repeating);
            let is_violation = matches!(failure, Some(ProgramFailure::Violation(_)));
            if last.site.is_none() && !last.status.success() && !is_violation {
                let why = format!("the program failed ({}){}", last.status, last.errors);
                failure = Some(ProgramFailure::Undecided(why));
            }
        }

        if is_checked && failure.is_none() {
            self.unchecked.clear();
        }
        Ok(failure)
    }

    /// Returns how many keys the confirmed operations changed, and how many they left unchanged.
    pub(crate) fn key_changes(&self) -> (u64, u64) {
        match &self.judge {
            Judge::Keys(judge) => (judge.changed, judge.unchanged),
            Judge::Command(_) => (0, 0),
        }
    }
}
