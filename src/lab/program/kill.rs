//! Kills the user's own program, and checks its data after the kills.
//!
//! A cycle is one execution of the program. The data is checked after most cycles, but not after
//! all: a `--dump` or `--check` command may repair the data, and the program's own recovery would
//! then never run. A store given by `--db` is opened read-only, so it is checked after every cycle.
//!
//! Two kinds of execution are not cycles. Those of `first_start` come before the cycles. After the
//! cycles, one more start may have to show that the program does not hang.
//!
//! The test has three parts:
//!
//! 1. It *observes*. The `planner` aims a kill, and the `monitor` follows the `execution` up to it.
//!    `data_check` looks at the data, and `controls` runs the program without kills. The results are
//!    the `history` and the `facts`.
//! 2. `verdict` *decides* from those alone, and `rounds` carries its decisions out.
//! 3. The command *prints* what a [`KillObserver`] and the [`KillReport`] receive.

mod activity;
mod controls;
pub(crate) mod data_check;
mod execution;
pub(crate) mod facts;
pub(crate) mod first_start;
pub(crate) mod history;
pub(crate) mod kill_point;
mod monitor;
mod place;
mod planner;
mod rounds;
mod steps;
pub(crate) mod verdict;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

use super::commands::CommandRunner;
use super::criterion::Criterion;
use super::printed::PrintedFile;
use super::server::{ServerCommands, TestServer};
use super::transcript::{Transcript, WrongKey};
use crate::lab::SeededRng;
use crate::lab::error::{Interrupt, TestError, TestResult};
use crate::runtime::threads::ThreadRuntime;
use crate::runtime::{Runtime, waiting};
use activity::Activity;
use controls::UndisturbedStarts;
use data_check::DataCheck;
use execution::{Aim, KillPlan, OkWait, ProgramExecution, ProgramOutput};
use facts::{DataFinding, ProgramCounts, RoundFacts, TestFacts};
use first_start::{FirstStartCoverage, ProgramKind};
use history::{History, PastExecution, Round};
use kill_point::{KillPoint, KillSite, KillTrigger};
pub(crate) use place::KeptData;
use place::{OwnDir, Place};
use planner::{KillPlanner, NEXT_CALL};
use rounds::Failure;
use steps::StepCoverage;
use verdict::{Outcome, Reason, Warning};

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
    /// The number of cycles, if it is limited.
    pub(crate) cycles: Option<u64>,
    /// Whether an incomplete test has no verdict.
    pub(crate) must_be_complete: bool,
    /// The seed of the first cycle.
    pub(crate) seed: u64,
    pub(crate) interrupt: Interrupt,
}

impl KillOptions<'_> {
    fn command_wait(&self) -> Duration {
        self.wait.max(COMMAND_WAIT_MIN)
    }

    /// Whether the undisturbed start gets the whole wait to exit. A program that prints `ok`, or the
    /// client of a server, shows earlier that it works.
    pub(crate) fn awaits_exit(&self) -> bool {
        self.dir.is_some() && matches!(self.criterion, Criterion::Check(_)) && self.server.is_none()
    }
}

/// Receives the progress of a test, in the order of these methods.
pub(crate) trait KillObserver {
    type Error: From<TestError>;

    /// `key_count` is the number of keys in the starting contents.
    fn test_begins(&mut self, is_tracing: bool, key_count: u64);
    fn first_start_begins(&mut self);
    fn first_start_was_killed(&mut self);
    /// `suspects` is empty unless the first start has failed.
    fn first_start_ends(
        &mut self,
        test: &TestFacts,
        suspects: &[PastExecution],
    ) -> Result<(), Self::Error>;
    fn cycles_begin(&mut self);
    /// Receives each cycle, and the start after the cycles.
    fn round_ends(&mut self, execution: &PastExecution) -> Result<(), Self::Error>;
    fn rounds_end(&mut self) -> Result<(), Self::Error>;
}

/// The result of a test, and the facts that explain it.
pub(crate) struct KillReport {
    pub(crate) outcome: Outcome,
    pub(crate) warnings: Vec<Warning>,
    pub(crate) test: TestFacts,
    pub(crate) history: History,
    /// The round that has ended the test early.
    pub(crate) round: Option<RoundFacts>,
    /// Advice about paths, if the first run in `--dir` has ended the test.
    pub(crate) advice: String,
    /// The data of a violation, if `--dir` holds it.
    pub(crate) kept: Option<KeptData>,
    /// Whether the check or the dump fails on the data from before the suspects, which lacks its files.
    pub(crate) rejects_earlier_data: bool,
    /// The number of kinds of step in the cycles.
    pub(crate) step_kinds: u64,
    pub(crate) step_kinds_killed: u64,
    /// The number of kinds of step in the undisturbed start at which no kill happened.
    pub(crate) skipped_first_steps: u64,
    /// The names of the system calls that the cycles have made.
    pub(crate) call_names: BTreeSet<&'static str>,
}

impl KillReport {
    /// Returns the result of the last look at the data, if a round has ended the test.
    pub(crate) fn finding(&self) -> Option<&DataFinding> {
        self.round.as_ref()?.data.as_ref()
    }

    pub(crate) fn wrong_keys(&self) -> &[WrongKey] {
        let Some(DataFinding::WrongKeys(wrong)) = self.finding() else { return &[] };
        &wrong.keys
    }

    /// Returns the mistakes in the use of the test that could explain wrong keys.
    pub(crate) fn notes(&self) -> &[String] {
        let Some(DataFinding::WrongKeys(wrong)) = self.finding() else { return &[] };
        &wrong.notes
    }
}

/// Runs a whole test.
pub(crate) fn run<O: KillObserver>(
    options: &KillOptions<'_>,
    observer: &mut O,
) -> Result<KillReport, O::Error> {
    let mut test = KillTest::begin(options)?;
    observer.test_begins(test.runner.supervisor.is_tracing, test.data.key_count());
    let failure = test.run_rounds(observer)?;
    observer.rounds_end()?;
    Ok(test.finish(failure)?)
}

struct KillTest<'a> {
    options: &'a KillOptions<'a>,
    /// Runs `--dump` and `--check`.
    runner: CommandRunner,
    data: DataCheck,
    planner: KillPlanner,
    counts: ProgramCounts,
    /// The program and its arguments.
    words: Vec<OsString>,
    dir: Option<Box<dyn OwnDir>>,
    /// Holds the directory instead of `dir`, if the program's data lies outside it.
    unrestored_dir: Option<Box<dyn OwnDir>>,
    undisturbed: Option<UndisturbedStarts>,
    /// See [`OkWait::before_idle`].
    before_idle: Option<Activity>,
    kind: ProgramKind,
    first_start: FirstStartCoverage,
    /// The steps of the first start.
    first_steps: StepCoverage,
    /// The points of `--kill-at` at which no cycle has been killed.
    unreached_points: Vec<KillPoint>,
    /// The names of the system calls that the cycles have made.
    call_names: BTreeSet<&'static str>,
    history: History,
    /// The executions since the data was last found acceptable.
    unchecked: Vec<ProgramExecution>,
}

impl<'a> KillTest<'a> {
    fn begin(options: &'a KillOptions<'a>) -> TestResult<KillTest<'a>> {
        // The setup may write the lines that belong to its data, as the command that repeats a failure does.
        let printed = PrintedFile::create(&[])?;
        let Place { runner, method, words, mut dir } =
            Place::prepare(options, &[printed.variable()])?;
        let is_tracing = runner.supervisor.is_tracing;
        let names_call =
            options.kill_at.iter().any(|point| !matches!(point.trigger, KillTrigger::Delay(_)));
        if names_call && !is_tracing {
            let why =
                "--kill-at names a system call, but system calls cannot be traced without ptrace";
            return Err(TestError::Usage(why.to_owned()));
        }

        let data = DataCheck::begin(method, printed.read()?, &runner)?;
        // The check or the dump may have created the data, which is the program's own job.
        if let Some(dir) = &mut dir {
            dir.restore_start()?;
        }

        let needs_oks = matches!(data, DataCheck::Keys(_));
        let may_repair = options.server.is_some() || !matches!(options.criterion, Criterion::Db(_));
        Ok(KillTest {
            unreached_points: options.kill_at.to_vec(),
            call_names: BTreeSet::new(),
            options,
            runner,
            data,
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

    /// Kills the first start and the cycles, and returns the first failure.
    fn run_rounds<O: KillObserver>(
        &mut self,
        observer: &mut O,
    ) -> Result<Option<Failure>, O::Error> {
        let KillOptions { cycles, duration, .. } = *self.options;
        let began = waiting::now();
        let is_late = || duration.is_some_and(|duration| began.elapsed() >= duration);

        if self.facts().chooses_steps() && cycles != Some(0) {
            observer.first_start_begins();
            let failure = self.kill_first_start(&mut || observer.first_start_was_killed())?;
            let suspects = if failure.is_some() { self.history.suspects() } else { &[] };
            observer.first_start_ends(&self.facts(), suspects)?;
            if failure.is_some() || self.kind == ProgramKind::OneTimeJob {
                return Ok(failure);
            }
        }

        observer.cycles_begin();
        for cycle in 1..=cycles.unwrap_or(u64::MAX) {
            let seed = self.options.seed.wrapping_add(cycle - 1);
            let execution = self.execute(Round::Cycle(cycle), seed, self.plan(cycle, seed))?;
            let is_check_planned = execution.plan.is_checked || cycles == Some(cycle) || is_late();

            // The cycle gets its row even if its check was interrupted.
            let failure = self.end_round(execution, is_check_planned);
            observer.round_ends(self.history.last())?;
            if let Some(failure) = failure? {
                return Ok(Some(failure));
            }
            if self.history.last().is_checked && is_late() {
                break;
            }
        }

        if !verdict::needs_last_start(&self.facts(), &self.history) {
            return Ok(None);
        }
        let failure = self.start(Round::LastStart, Aim::Progress)?;
        observer.round_ends(self.history.last())?;
        Ok(failure)
    }

    /// Gets the outcome, and keeps the data of a violation.
    fn finish(mut self, failure: Option<Failure>) -> TestResult<KillReport> {
        let test = self.facts();
        let outcome = match &failure {
            Some(failure) => failure.outcome,
            None => verdict::at_end(&test, &self.history),
        };

        let mut warnings = Vec::new();
        if let Outcome::Passed | Outcome::NoVerdict(Reason::Incomplete) = outcome {
            warnings = verdict::warnings(&test, &self.history);
            if self.is_check_blind()? {
                warnings.push(Warning::BlindCheck);
            }
        }

        let mut advice = String::new();
        if let (Some(failure), Some(dir), [_first_run]) =
            (&failure, &self.dir, &self.history.all[..])
        {
            advice = dir.advice(&failure.round.errors, self.options.program);
        }

        let kept = if let Outcome::Violated(_) = outcome { self.keep_data()? } else { None };
        let suspects_first_start = self.history.suspects.start == self.history.restored;
        Ok(KillReport {
            outcome,
            warnings,
            test,
            round: failure.map(|failure| failure.round),
            advice,
            kept,
            rejects_earlier_data: suspects_first_start && self.data.rejects_start(),
            step_kinds: self.planner.coverage.kinds.len() as u64,
            step_kinds_killed: self.planner.coverage.killed_count(),
            skipped_first_steps: self.skipped_first_steps(),
            history: self.history,
            call_names: self.call_names,
        })
    }

    /// With `--dir`, keeps the data and the lines from before the suspected kills, and from after them.
    fn keep_data(&mut self) -> TestResult<Option<KeptData>> {
        let Some(dir) = &mut self.dir else { return Ok(None) };
        let lines = self.data.lines()?;
        let suspected_size: usize = self.history.suspects().iter().map(|it| it.printed_size).sum();
        let earlier_lines = &lines[..lines.len().saturating_sub(suspected_size)];
        let log = self.runner.server.as_ref().map(TestServer::log_path);
        dir.keep(earlier_lines, &lines, log.as_deref()).map(Some)
    }

    fn plan_from_start(&self, aim: Aim) -> KillPlan {
        KillPlan {
            aim,
            ..KillPlan::at(KillPoint { oks: 0, trigger: NEXT_CALL }, self.options.wait)
        }
    }

    fn new_output(&self) -> ProgramOutput {
        match &self.data {
            DataCheck::Keys(_) => {
                ProgramOutput::Operations(Transcript::since(ThreadRuntime::default().now_ms()))
            }
            DataCheck::Command(_) => ProgramOutput::Text(Vec::new()),
        }
    }

    fn plan(&self, cycle: u64, seed: u64) -> KillPlan {
        let KillOptions { kill_at, wait, .. } = *self.options;
        if kill_at.is_empty() {
            return self.planner.plan(cycle, &mut SeededRng::new(seed, 0));
        }

        let index = ((cycle - 1) % kill_at.len() as u64) as usize;
        let is_checked = index + 1 == kill_at.len();
        KillPlan { is_checked, ..KillPlan::at(kill_at[index], wait) }
    }

    /// Runs the program up to its kill. The caller must pass the result to [`KillTest::end_round`].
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

        self.data.add_lines(&execution)?;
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
}
