//! Kills the user's own program, and checks its data after the kills.
//!
//! A cycle is one execution of the program. The data is checked after most cycles, but not after
//! all: a `--dump` or `--check` command may repair the data, and the program's own recovery would
//! then never run. A store given by `--db` is opened read-only, so it is checked after every cycle.
//!
//! Two kinds of execution are not cycles. Those of `learn` and `first_start` come before the cycles. After
//! the cycles, one more start may have to show that the program does not hang.
//!
//! The test has three parts:
//!
//! 1. It *observes*. The `planner` makes a `plan`, and the `monitor` follows the `execution` with a `trace`.
//!    `data_check` looks at the data, and `controls` runs the program without kills. The results are
//!    the `history` and the `facts`.
//! 2. `verdict` *decides* from those alone, and `rounds` carries its decisions out.
//! 3. The command *prints* what a [`KillObserver`] and the [`KillReport`] receive.

mod activity;
mod controls;
pub(crate) mod data_check;
mod execution;
pub(crate) mod facts;
mod first_start;
pub(crate) mod history;
pub(crate) mod kill_point;
mod learn;
mod monitor;
mod output;
mod plan;
mod planner;
pub(crate) mod replay;
mod rounds;
mod steps;
mod trace;
pub(crate) mod verdict;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::{Duration, Instant};

use super::criterion::Method;
use super::kept_states::KeptState;
use super::server::TestServer;
use super::snapshot::Snapshot;
use super::transcript::WrongKey;
use super::trial::{Trial, TrialOptions};
use crate::lab::SeededRng;
use crate::lab::error::{TestError, TestResult};
use crate::lab::tracer::guard::Runs;
use crate::runtime::waiting;
use activity::Activity;
use controls::UndisturbedStarts;
use data_check::DataCheck;
use execution::ProgramExecution;
use facts::{DataFinding, ProgramCounts, ProgramKind, RoundFacts, TestFacts};
use history::{History, PastExecution, Round};
use kill_point::KillPoint;
use plan::{KillPlan, KillReason, Proof, Until};
use planner::KillPlanner;
use replay::SavedKill;
use rounds::{Failure, FirstOutput};
use steps::StepCoverage;
use verdict::{Outcome, Reason};

/// The name of the kept state from before the suspected kills.
pub(crate) const STATE_BEFORE_KILLS: &str = "1";
const STATE_AFTER_KILLS: &str = "2";

/// The settings of a kill test.
#[derive(Clone)]
pub(crate) struct KillOptions<'a> {
    pub(crate) trial: TrialOptions<'a>,
    /// The points at which consecutive cycles are killed. If there are none, the test chooses.
    pub(crate) kill_at: &'a [KillPoint],
    /// How long to wait for the next `ok`, and for the exit of a job.
    pub(crate) wait: Duration,
    /// The time for the whole test, if it is limited.
    pub(crate) duration: Option<Duration>,
    /// The number of cycles, if it is limited.
    pub(crate) cycles: Option<u64>,
    /// The seed of the first cycle.
    pub(crate) seed: u64,
}

/// Receives the progress of a test, in the order of these methods.
pub(crate) trait KillObserver {
    type Error: From<TestError>;

    fn first_run_begins(&mut self);
    fn first_start_was_killed(&mut self, kill_count: u64, expected_count: u64);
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
    pub(crate) test: TestFacts,
    pub(crate) history: History,
    /// The round that has ended the test early.
    pub(crate) round: Option<RoundFacts>,
    /// Advice about paths, if the first run has ended the test.
    pub(crate) advice: String,
    /// The data of a violation.
    pub(crate) kept: Option<KeptData>,
    /// Whether the check has passed a test without looking at the printed lines.
    pub(crate) ignores_lines: bool,
    /// The number of kinds of step in the cycles.
    pub(crate) step_kinds: u64,
    pub(crate) step_kinds_killed: u64,
    /// The number of kinds of step in the first run that were only another order of its calls.
    pub(crate) reordered_steps: u64,
    /// The names of the system calls that the cycles have made.
    pub(crate) call_names: BTreeSet<&'static str>,
}

/// The data from before the suspected kills and from after them, and the file that repeats the test.
pub(crate) struct KeptData {
    pub(crate) before: KeptState,
    pub(crate) after: KeptState,
    /// The path of the store in `after`, with `--db`.
    pub(crate) store: Option<PathBuf>,
    pub(crate) saved_test: PathBuf,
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
    let trial = Trial::begin(options.trial.clone())?;
    let method = Rc::clone(&trial.method);
    let mut test = KillTest::begin(options, trial, &method)?;
    let failure = test.run_rounds(observer)?;
    observer.rounds_end()?;
    Ok(test.finish(failure)?)
}

/// Makes only these kills, and returns the report if they lead to a violation.
pub(crate) fn repeat<O: KillObserver>(
    options: &KillOptions<'_>,
    kills: &[SavedKill],
    observer: &mut O,
) -> Result<Option<KillReport>, O::Error> {
    let trial = Trial::begin(options.trial.clone())?;
    let method = Rc::clone(&trial.method);
    let mut test = KillTest::begin(options, trial, &method)?;
    let failure = test.repeat_kills(kills, observer)?;
    observer.rounds_end()?;
    Ok(failure.map(|failure| test.finish(Some(failure))).transpose()?)
}

struct KillTest<'a> {
    options: &'a KillOptions<'a>,
    began: Instant,
    data: DataCheck<'a>,
    planner: KillPlanner,
    counts: ProgramCounts,
    history: History,
    /// The executions since the data was last found acceptable.
    unchecked: Vec<ProgramExecution>,
    /// The data from before the suspects.
    before_suspects: Rc<Snapshot>,
    /// The data on which the program last worked before a kill.
    before_working: Rc<Snapshot>,

    kind: ProgramKind,
    first_steps: StepCoverage,
    first_output: FirstOutput,
    undisturbed: Option<UndisturbedStarts>,
    /// See [`plan::Expectation::before_idle`].
    before_idle: Option<Activity>,
    /// The points of `--kill-at` at which no cycle has been killed.
    unreached_points: Vec<KillPoint>,
    /// The names of the system calls that the cycles have made.
    call_names: BTreeSet<&'static str>,
    trial: Trial<'a>,
}

impl<'a> KillTest<'a> {
    fn begin(
        options: &'a KillOptions<'a>,
        trial: Trial<'a>,
        method: &'a Method,
    ) -> TestResult<KillTest<'a>> {
        let is_tracing = trial.runner.supervisor.is_tracing;
        if !is_tracing && options.kill_at.iter().any(KillPoint::is_at_call) {
            let why =
                "--kill-at names a system call, but system calls cannot be traced without ptrace";
            return Err(TestError::Usage(why.to_owned()));
        }

        let data = DataCheck::new(method, &trial.starting_lines)?;
        let needs_oks = matches!(data, DataCheck::Keys(_));
        let may_repair = trial.runner.server.is_some() || data.store().is_none();
        let mut test = KillTest {
            options,
            began: waiting::now(),
            data,
            planner: KillPlanner::new(is_tracing, needs_oks, may_repair),
            counts: ProgramCounts::default(),
            history: History::default(),
            unchecked: Vec::new(),
            before_suspects: Rc::clone(&trial.starting),
            before_working: Rc::clone(&trial.starting),
            kind: ProgramKind::Unknown,
            first_steps: StepCoverage::default(),
            first_output: FirstOutput::default(),
            undisturbed: None,
            before_idle: None,
            unreached_points: options.kill_at.to_vec(),
            call_names: BTreeSet::new(),
            trial,
        };

        // The server, the check and the dump may create the data, which is the program's own job.
        test.try_server()?;
        test.data.examine_start(&test.trial.runner)?;
        test.trial.restore_start()?;
        Ok(test)
    }

    /// The rest of `--duration`.
    fn time_left(&self) -> Duration {
        self.options.duration.map_or(Duration::MAX, |it| it.saturating_sub(self.began.elapsed()))
    }

    /// Kills the first start and the cycles, and returns the first failure.
    fn run_rounds<O: KillObserver>(
        &mut self,
        observer: &mut O,
    ) -> Result<Option<Failure>, O::Error> {
        let cycles = self.options.cycles;
        if self.facts().chooses_steps() && cycles != Some(0) {
            observer.first_run_begins();
            let failure = match self.learn()? {
                Ok(learned) => self.kill_first_start(&learned, &mut |count, expected| {
                    observer.first_start_was_killed(count, expected);
                })?,
                Err(failure) => Some(failure),
            };
            let is_of_round = failure.as_ref().is_some_and(|it| it.round.is_some());
            let suspects = if is_of_round { self.history.suspects() } else { &[] };
            observer.first_start_ends(&self.facts(), suspects)?;
            if failure.is_some() || self.kind == ProgramKind::OneTimeJob {
                return Ok(failure);
            }
        }

        observer.cycles_begin();
        for cycle in 1..=cycles.unwrap_or(u64::MAX) {
            // The cycle gets its row even if its check was interrupted.
            let execution = self.run_cycle(cycle)?;
            let is_last = cycles == Some(cycle) || self.time_left().is_zero();
            let is_check_planned = execution.plan.is_checked || is_last;
            let failure =
                self.end_round(execution, RoundFacts { is_check_planned, ..RoundFacts::default() });
            observer.round_ends(self.history.last())?;
            if let Some(failure) = failure? {
                return Ok(Some(failure));
            }
            if self.history.last().is_checked && self.time_left().is_zero() {
                break;
            }
        }

        if !verdict::needs_last_start(&self.facts(), &self.history) {
            return Ok(None);
        }
        let last = self.start(Round::LastStart, KillPlan::until(Until::Works(Proof::Progress)))?;
        let failure = self.end_round(last, RoundFacts::checked())?;
        observer.round_ends(self.history.last())?;
        Ok(failure)
    }

    fn run_cycle(&mut self, cycle: u64) -> TestResult<ProgramExecution> {
        let KillOptions { kill_at, wait, seed, .. } = *self.options;
        let round = Round::Cycle(cycle);
        let seed = seed.wrapping_add(cycle - 1);
        if kill_at.is_empty() {
            let plan = self.planner.plan(cycle, &mut SeededRng::new(seed, 0));
            return self.execute(round, seed, plan);
        }

        let index = ((cycle - 1) % kill_at.len() as u64) as usize;
        let point = kill_at[index];
        let plan = KillPlan { is_checked: index + 1 == kill_at.len(), ..KillPlan::at(point, wait) };
        let execution = self.execute(round, seed, plan)?;
        let is_reached = match execution.reason() {
            Some(reason) if point.is_at_call() => reason == KillReason::AtTarget,
            Some(_) => execution.trace.armed_at.is_some(),
            None => false,
        };
        if is_reached {
            self.unreached_points.retain(|other| *other != point);
        }
        Ok(execution)
    }

    /// Gets the outcome, and keeps the data of a violation.
    fn finish(mut self, failure: Option<Failure>) -> TestResult<KillReport> {
        let Failure { mut outcome, round } = match failure {
            Some(failure) => failure,
            None => Failure { outcome: self.decide_at_end()?, round: None },
        };

        let mut ignores_lines = false;
        if outcome == Outcome::Passed {
            ignores_lines = self.prove_check()?;
            if self.kind == ProgramKind::Unknown && self.has_data_outside()? {
                outcome = Outcome::NoVerdict(Reason::DataOutside);
            }
        }

        let mut advice = String::new();
        if let (Some(round), [_first_run]) = (&round, &self.history.all[..]) {
            advice = self.trial.scripts().program_advice(&round.errors, self.options.trial.program);
        }
        let kept = match (outcome, &round) {
            (Outcome::Violated(_), Some(round)) => Some(self.keep_data(round)?),
            _ => None,
        };

        let first_kinds = self.first_steps.kinds.len() as u64;
        Ok(KillReport {
            outcome,
            test: self.facts(),
            round,
            advice,
            kept,
            ignores_lines,
            step_kinds: self.planner.coverage.kinds.len() as u64,
            step_kinds_killed: self.planner.coverage.killed_count(),
            reordered_steps: first_kinds - self.first_steps.killed_count(),
            history: self.history,
            call_names: self.call_names,
        })
    }

    fn decide_at_end(&mut self) -> TestResult<Outcome> {
        // Without a first run, no execution of a service has been examined for this.
        if self.kind == ProgramKind::Unknown {
            self.trial.runner.guard.expect_no_data_outside(Runs::All)?;
        }
        if verdict::may_have_given_up(&self.facts(), &self.history) {
            self.undisturbed_starts()?;
        }
        Ok(verdict::at_end(&self.facts(), &self.history))
    }

    /// Keeps the data and the lines from before the suspected kills and from after them, and saves the test.
    fn keep_data(&mut self, round: &RoundFacts) -> TestResult<KeptData> {
        let (earlier_lines, lines) = self.data.lines(self.history.suspects(), &self.unchecked)?;
        let Trial { kept, workspace, runner, .. } = &mut self.trial;
        let before =
            kept.keep_copy(STATE_BEFORE_KILLS, &self.before_suspects.path(), &earlier_lines)?;
        let present = Snapshot::of(workspace.path())?;
        let mut after = kept.keep_copy(STATE_AFTER_KILLS, &present.path(), &lines)?;
        let log = runner.server.as_ref().map(TestServer::log_path);
        kept.keep_messages(&mut after, &round.check_output, log.as_deref())?;

        let store = self.data.store().and_then(|store| store.strip_prefix(workspace.path()).ok());
        let store = store.map(|store| after.path.join(store));
        let kills = self.history.suspects().iter().map(SavedKill::of).collect();
        let saved_test = self.trial.save(Some(self.options.seed), kills)?;
        Ok(KeptData { before, after, store, saved_test })
    }
}
