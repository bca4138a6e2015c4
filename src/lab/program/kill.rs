//! Kills the user's own program, and checks its data after the kills.
//!
//! A cycle is one execution of the program. The data is checked after most cycles, but not after
//! all: a `--dump` or `--check` command may repair the data, and the program's own recovery would
//! then never run. A store given by `--db` is opened read-only, so it is checked after every cycle.
//!
//! Two kinds of execution are not cycles. Those of `first_start` come before the cycles. After the
//! cycles, one more start may have to show that the program does not hang.

mod activity;
mod controls;
pub(crate) mod execution;
pub(crate) mod first_start;
pub(crate) mod history;
pub(crate) mod judge;
pub(crate) mod kill_point;
mod monitor;
mod place;
mod planner;
mod steps;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;

use super::commands::CommandRunner;
use super::criterion::{Criterion, Method};
use super::server::{ServerCommands, TestServer};
use super::transcript::Transcript;
use crate::lab::SeededRng;
use crate::lab::error::{Interrupt, TestError, TestResult};
use crate::lab::evidence::Verdict;
use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;
use activity::Activity;
use controls::UndisturbedStarts;
use execution::{Aim, KillPlan, OkWait, ProgramExecution, ProgramOutput};
use first_start::{FirstStartCoverage, ProgramKind};
use history::{History, PastExecution, Round};
use judge::{CommandJudge, Judgement, KeyJudge, ProgramFailure};
use kill_point::{KillPoint, KillSite, KillTrigger};
use place::{OwnDir, Place};
use planner::{KillPlanner, NEXT_CALL};
use steps::StepCoverage;

/// The least time that `--dump` and `--check` get, so that a short `--wait` gives no false alarm.
const COMMAND_WAIT_MIN: Duration = Duration::from_secs(2);
/// The executions that are not cycles get seeds from this far beyond the first cycle's seed.
const EXTRA_SEED_OFFSET: u64 = 1_000_000_000;

/// The settings of a kill test.
pub(crate) struct KillOptions<'a> {
    /// The program and its arguments.
    pub(crate) program: &'a [OsString],
    pub(crate) criterion: Criterion<'a>,
    /// The working directory, if it is not the current one.
    pub(crate) dir: Option<&'a Path>,
    pub(crate) setup: Option<&'a str>,
    pub(crate) server: Option<ServerCommands>,
    /// The points at which consecutive cycles are killed. If there are none, the test chooses.
    pub(crate) kill_at: &'a [KillPoint],
    pub(crate) wants_tracing: bool,
    /// How long to wait for the next `ok`, and for a command.
    pub(crate) wait: Duration,
    /// The time for the whole test, if it is limited.
    pub(crate) duration: Option<Duration>,
    /// The seed of the first cycle.
    pub(crate) seed: u64,
    pub(crate) interrupt: Interrupt,
}

impl KillOptions<'_> {
    fn command_wait(&self) -> Duration {
        self.wait.max(COMMAND_WAIT_MIN)
    }
}

/// The totals of a run.
#[derive(Debug, Default, Serialize)]
pub(crate) struct ProgramCounts {
    pub(crate) cycles: u64,
    pub(crate) kills: u64,
    pub(crate) kills_at_calls: u64,
    /// The kills before the first cycle, which `kills` does not count.
    pub(crate) first_start_kills: u64,
    #[serde(skip)]
    pub(crate) first_start_kills_at_calls: u64,
    #[serde(skip)]
    pub(crate) first_start_operations: u64,
    /// The `ok` lines of the cycles.
    #[serde(skip)]
    oks: u64,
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
    /// The program and its arguments.
    words: Vec<OsString>,
    dir: Option<Box<dyn OwnDir>>,
    /// Holds the directory instead of `dir`, if the program's data lies outside it.
    unrestored_dir: Option<Box<dyn OwnDir>>,
    undisturbed: Option<UndisturbedStarts>,
    /// See [`OkWait::before_idle`].
    before_idle: Option<Activity>,
    pub(crate) kind: ProgramKind,
    pub(crate) first_start: FirstStartCoverage,
    /// The steps of the first start.
    first_steps: StepCoverage,
    /// The points of `--kill-at` at which no cycle has been killed.
    pub(crate) unreached_points: Vec<KillPoint>,
    /// The names of the system calls that the cycles have made.
    pub(crate) call_names: BTreeSet<&'static str>,
    pub(crate) history: History,
    /// The executions since the data was last found acceptable.
    unchecked: Vec<ProgramExecution>,
}

impl<'a> KillTest<'a> {
    pub(crate) fn begin(options: KillOptions<'a>) -> TestResult<KillTest<'a>> {
        let Place { runner, method, words, mut dir } = Place::prepare(&options)?;
        let is_tracing = runner.supervisor.is_tracing;
        let names_call =
            options.kill_at.iter().any(|point| !matches!(point.trigger, KillTrigger::Delay(_)));
        if names_call && !is_tracing {
            let why =
                "--kill-at names a system call, but system calls cannot be traced without ptrace";
            return Err(TestError::Usage(why.to_owned()));
        }

        let judge = match method {
            Method::Check(command) => Judge::Command(CommandJudge::begin(command, &runner)?),
            Method::Compare(source) => Judge::Keys(KeyJudge::begin(source, &runner)?),
        };
        // The check or the dump may have created the data, which is the program's own job.
        if let Some(dir) = &mut dir {
            dir.restore_start()?;
        }

        let needs_oks = matches!(judge, Judge::Keys(_));
        let may_repair = options.server.is_some() || !matches!(options.criterion, Criterion::Db(_));
        Ok(KillTest {
            unreached_points: options.kill_at.to_vec(),
            call_names: BTreeSet::new(),
            options,
            runner,
            judge,
            planner: KillPlanner::new(is_tracing, needs_oks, may_repair),
            counts: ProgramCounts::default(),
            words,
            dir,
            unrestored_dir: None,
            undisturbed: None,
            before_idle: None,
            kind: ProgramKind::Unknown,
            first_start: FirstStartCoverage::Untested,
            first_steps: StepCoverage::default(),
            history: History::default(),
            unchecked: Vec::new(),
        })
    }

    /// Whether the test chooses the system calls at which it kills.
    pub(crate) fn chooses_steps(&self) -> bool {
        self.runner.supervisor.is_tracing && self.options.kill_at.is_empty()
    }

    /// Whether the test has left out no kill that more time or more cycles would have made.
    pub(crate) fn is_complete(&self) -> bool {
        if !self.chooses_steps() {
            return self.unreached_points.is_empty();
        }
        self.kind != ProgramKind::CutShort
            && self.first_start == FirstStartCoverage::EveryKind
            && !self.planner.has_untried_steps()
    }

    /// Whether the test can restore the starting contents.
    pub(crate) fn restores(&self) -> bool {
        self.dir.is_some()
    }

    /// Whether `--dir` was given, but does not hold the program's data.
    pub(crate) fn is_data_outside(&self) -> bool {
        self.unrestored_dir.is_some()
    }

    /// Whether the check has rejected the starting contents, and everything since.
    fn check_lacks_files(&self) -> bool {
        matches!(&self.judge, Judge::Command(judge) if !judge.has_accepted_data)
    }

    /// Whether the program may hang without the cycles having shown it. They wait only for lines.
    pub(crate) fn needs_last_start(&self) -> bool {
        let last = self.history.all.last();
        let was_cut_short = last.is_some_and(|it| it.was_killed() && !it.has_made_progress());
        let is_unproven = was_cut_short || !self.history.any(|it| it.oks > 0);
        self.chooses_steps() && is_unproven && self.history.last_working.is_some()
    }

    fn plan_from_start(&self, aim: Aim) -> KillPlan {
        KillPlan {
            aim,
            ..KillPlan::at(KillPoint { oks: 0, trigger: NEXT_CALL }, self.options.wait)
        }
    }

    fn new_output(&self) -> ProgramOutput {
        match &self.judge {
            Judge::Keys(_) => {
                ProgramOutput::Operations(Transcript::since(ThreadRuntime::default().now_ms()))
            }
            Judge::Command(_) => ProgramOutput::Text(Vec::new()),
        }
    }

    fn plan(&self, cycle: u64, seed: u64) -> KillPlan {
        let KillOptions { kill_at, wait, .. } = self.options;
        if kill_at.is_empty() {
            return self.planner.plan(cycle, &mut SeededRng::new(seed, 0));
        }

        let index = ((cycle - 1) % kill_at.len() as u64) as usize;
        let is_checked = index + 1 == kill_at.len();
        KillPlan { is_checked, ..KillPlan::at(kill_at[index], wait) }
    }

    /// Runs the program up to its kill. The caller must pass the result to [`KillTest::end_round`].
    pub(crate) fn execute_cycle(&mut self, cycle: u64) -> TestResult<ProgramExecution> {
        let seed = self.options.seed.wrapping_add(cycle - 1);
        self.execute(Round::Cycle(cycle), seed, self.plan(cycle, seed))
    }

    fn execute(&mut self, round: Round, seed: u64, plan: KillPlan) -> TestResult<ProgramExecution> {
        if self.history.suspects.is_empty()
            && let Some(dir) = &mut self.dir
        {
            dir.remember()?;
        }

        let command = self.runner.program(&self.words, seed)?;
        let output = self.new_output();
        let wait = OkWait {
            time: self.options.wait,
            may_hang: self.history.last_working.is_some(),
            before_idle: self.before_idle.as_ref(),
        };
        let coverage = match round {
            Round::Learning | Round::FirstStart => &mut self.first_steps,
            Round::Restart => &mut StepCoverage::default(),
            Round::Cycle(_) | Round::LastStart => &mut self.planner.coverage,
        };
        let execution = ProgramExecution::run(&self.runner, wait, command, plan, output, coverage)?;

        self.count(round, &execution);
        self.history.push(PastExecution::new(round, seed, &execution, &self.runner));
        Ok(execution)
    }

    fn count(&mut self, round: Round, execution: &ProgramExecution) {
        let kills = u64::from(execution.site.is_some());
        let kills_at_calls = u64::from(execution.site.as_ref().is_some_and(KillSite::is_at_call));
        match round {
            Round::Learning | Round::FirstStart | Round::Restart => {
                self.counts.first_start_kills += kills;
                self.counts.first_start_kills_at_calls += kills_at_calls;
                self.counts.first_start_operations += execution.confirmed();
                if let Some(step) = execution.killed_step {
                    self.first_steps.kinds[step].is_tried = true;
                    self.first_steps.kinds[step].kills += 1;
                }
            }
            Round::Cycle(_) => {
                self.counts.cycles += 1;
                self.counts.kills += kills;
                self.counts.kills_at_calls += kills_at_calls;
                self.counts.oks += execution.oks;
                self.counts.operations += execution.confirmed();
                self.call_names.extend(&execution.call_names);
                if execution.has_reached_point() {
                    self.unreached_points.retain(|point| *point != execution.plan.point);
                }
            }
            Round::LastStart => {}
        }
    }

    /// Checks the data if `is_checked` is set. Returns the failure that ends the run, if any.
    pub(crate) fn end_round(
        &mut self,
        execution: ProgramExecution,
        is_checked: bool,
    ) -> TestResult<Option<ProgramFailure>> {
        let checks_before = self.counts.states;
        let failure = self.judge_round(execution, is_checked)?;
        let was_checked = self.counts.states > checks_before;

        let Some(PastExecution { evidence, .. }) = self.history.all.last_mut() else {
            return Ok(failure);
        };
        evidence.verdict = match (&failure, &self.judge) {
            (Some(ProgramFailure::Violation(_)), _) => Verdict::Failed,
            (None, Judge::Keys(judge)) if was_checked && judge.first_error.is_none() => {
                Verdict::Passed
            }
            (None, Judge::Command(judge)) if was_checked && judge.has_accepted_data => {
                Verdict::Passed
            }
            _ => Verdict::Open,
        };
        if was_checked && let Judge::Keys(judge) = &mut self.judge {
            evidence.replay = judge.take_replay();
        }
        Ok(failure)
    }

    fn judge_round(
        &mut self,
        execution: ProgramExecution,
        is_checked: bool,
    ) -> TestResult<Option<ProgramFailure>> {
        // A planned kill can come before the server is up.
        let has_ended_early = execution.site.is_none() || execution.has_timed_out();
        if has_ended_early && let Some(why) = self.runner.server_failure() {
            let is_after_kill = self.history.any(|it| it.has_server_run)
                && self.history.any(PastExecution::was_killed);
            return Ok(Some(ProgramFailure::server_down(&why, is_after_kill)));
        }
        if let Some(hang) = self.find_hang(&execution)? {
            self.suspect_last_working();
            return Ok(Some(hang));
        }
        if execution.site.is_some() && execution.has_made_progress() {
            self.history.last_working = Some(self.history.suspects.start);
            if let Some(dir) = &mut self.dir {
                dir.mark_working();
            }
        }

        self.unchecked.push(execution);
        let mut failure = if is_checked { self.check_data()? } else { None };

        let (changed, unchanged) = self.key_changes();
        if let Some(last) = self.unchecked.last() {
            if last.plan.aim.is_of_cycle() {
                let is_repeating = unchanged > changed / 4;
                self.planner.learn(last, is_repeating);
            }
            if last.has_failed() && !matches!(failure, Some(ProgramFailure::Violation(_))) {
                let how = format!("({}){}", last.status, last.errors);
                failure = Some(self.judge_failed_start(&how)?);
            }
        }

        if is_checked && failure.is_none() {
            self.unchecked.clear();
            // With `--dir`, a kill of the first start stays suspect until its restart has passed.
            let is_first = self.history.all.last().is_some_and(|it| it.round == Round::FirstStart);
            if self.dir.is_none() || !(is_first || self.check_lacks_files()) {
                self.history.clear_suspects();
            }
        }
        Ok(failure)
    }

    fn check_data(&mut self) -> TestResult<Option<ProgramFailure>> {
        // Only with `--dir` can the control show that an earlier kill is to blame.
        let follows_kill = self.restores() && self.history.has_kill();
        let judgement = match &mut self.judge {
            Judge::Keys(judge) => judge.judge(&self.runner, &mut self.unchecked, follows_kill)?,
            Judge::Command(judge) => judge.judge(&self.runner, &self.unchecked)?,
        };
        self.counts.states += 1;

        Ok(match judgement {
            Judgement::Acceptable => None,
            Judgement::Rejected { rejection } => Some(self.judge_rejection(&rejection)?),
            Judgement::Failed(failure) => Some(failure),
        })
    }

    /// Returns a failure if an execution has stalled although the program worked before a kill, or if a
    /// job has not finished.
    fn find_hang(&mut self, execution: &ProgramExecution) -> TestResult<Option<ProgramFailure>> {
        let errors = &execution.errors;
        if execution.has_stalled && self.history.last_working.is_some() {
            // A program that writes but never confirms has more likely forgotten to flush its output.
            let may_buffer = matches!(self.judge, Judge::Keys(_))
                && execution.has_changed_file
                && !self.history.any(|it| it.oks > 0);
            if !may_buffer && !self.is_idle_as_usual(execution)? {
                let is_tracing = self.runner.supervisor.is_tracing;
                return Ok(Some(ProgramFailure::hang(self.options.wait, is_tracing, errors)));
            }
        }

        if matches!(execution.plan.aim, Aim::Finish { .. }) && execution.site.is_some() {
            let why = format!("the job did not finish after the kill (see --wait){errors}");
            return Ok(Some(ProgramFailure::Undecided(why)));
        }
        Ok(None)
    }

    /// Extends the suspects back to the last kill of a program that still worked.
    fn suspect_last_working(&mut self) {
        if let Some(last_working) = self.history.last_working
            && last_working < self.history.suspects.start
        {
            self.history.suspects.start = last_working;
            if let Some(dir) = &mut self.dir {
                dir.go_back_to_working();
            }
        }
    }

    /// With `--dir`, keeps the data from before the suspected kills and the data after them.
    pub(crate) fn keep_data(&mut self) -> TestResult<Option<[PathBuf; 2]>> {
        let log = self.runner.server.as_ref().map(TestServer::log_path);
        self.dir.as_mut().map(|dir| dir.keep(log.as_deref())).transpose()
    }

    /// Returns how many keys the confirmed operations changed, and how many they left unchanged.
    pub(crate) fn key_changes(&self) -> (u64, u64) {
        match &self.judge {
            Judge::Keys(judge) => (judge.changed, judge.unchanged),
            Judge::Command(_) => (0, 0),
        }
    }
}
