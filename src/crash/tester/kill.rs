//! Tests the user's own program at every point at which it could have been killed.
//!
//! A kill between two system calls leaves exactly the files that existed at that moment. One recorded
//! run therefore contains every `state` that a kill of that run can leave. The test has five steps:
//!
//! 1. `first_run` runs the program once.
//! 2. `search` judges every state of that run.
//! 3. `search` restarts the program on each of those states, as far as the `budget` allows.
//! 4. `search` judges a sample of the states that those restarts have passed through.
//! 5. Each *cycle* restarts the program on a state of that sample, or is one of the `real_kills`.
//!
//! Without a record, only the real kills remain. Each start has a `plan`, and its `execution` is followed
//! by a `monitor`. `judging` then gives the facts to the rules in `verdict`, makes each `control` that they
//! need, and lets `explanation` put a failure into words.

#[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only Linux records"))]
mod budget;
mod control;
mod execution;
mod explanation;
mod first_run;
mod judging;
pub(crate) mod kill_point;
mod monitor;
#[cfg(target_os = "linux")]
mod order;
mod output;
mod plan;
mod real_kills;
#[cfg(target_os = "linux")]
mod recording;
pub(crate) mod replay;
pub(crate) mod report;
#[cfg(target_os = "linux")]
mod search;
pub(crate) mod state;
mod verdict;

use std::rc::Rc;
use std::time::{Duration, Instant};

use super::judge::{Contents, Judge};
use super::trial::{Trial, TrialOptions};
use crate::lab::error::{TestError, TestResult};
use crate::runtime::waiting;
use control::Controls;
use kill_point::KillPoint;
use real_kills::RealKills;
use report::{Counts, Cycle, KillReport, Violation};
use state::State;

/// The default number of cycles without a record, and for each point of `--kill-at`.
const UNRECORDED_CYCLES: u64 = 100;
const CYCLES_PER_POINT: u64 = 10;

/// The starts that are not cycles get seeds from this far beyond the first cycle's seed.
const EXTRA_SEED_OFFSET: u64 = 1_000_000_000;

/// The settings of a kill test.
pub(crate) struct KillOptions<'a> {
    pub(crate) trial: TrialOptions<'a>,
    /// Whether the user has declared that the program never exits.
    pub(crate) is_service: bool,
    /// The points at which consecutive cycles are killed. If there are none, the test chooses.
    pub(crate) kill_at: &'a [KillPoint],
    /// How long a job may run, and how long a restart may change nothing.
    pub(crate) wait: Duration,
    /// The time for the whole test, if it is limited.
    pub(crate) duration: Option<Duration>,
    /// The number of cycles, if the user has chosen it.
    pub(crate) cycles: Option<u64>,
    /// The seed of the first cycle.
    pub(crate) seed: u64,
}

/// Receives the name of a step's items, the number that is done, and their total.
pub(crate) type OnProgress<'p> = &'p mut dyn FnMut(&'static str, u64, u64);

/// Why a test ends early.
enum Stop {
    Violation(Box<Violation>),
    Error(TestError),
}

impl From<TestError> for Stop {
    fn from(error: TestError) -> Stop {
        Stop::Error(error)
    }
}

type Step<T = ()> = Result<T, Stop>;

fn no_verdict(reason: String) -> Stop {
    Stop::Error(TestError::NoVerdict(reason))
}

/// A running test. Its caller takes the steps in the order of the methods. After a violation, the
/// remaining steps do nothing, and [`KillTest::finish`] reports it.
pub(crate) struct KillTest<'a> {
    options: &'a KillOptions<'a>,
    judge: Judge<'a>,
    began: Instant,
    /// The starting contents.
    starting: Rc<State>,
    controls: Controls,
    #[cfg(target_os = "linux")]
    search: search::Search,
    real_kills: RealKills,
    counts: Counts,
    violation: Option<Box<Violation>>,

    /// Why the test makes no further record, if it makes none.
    why_unrecorded: Option<String>,
    /// Whether a second run of the job fails even without a kill.
    runs_once: bool,
    /// Whether the program has ever printed an operation in another write than its `ok`.
    has_announced: bool,
    /// Whether the check passes whatever the program has printed.
    ignores_lines: bool,
    /// Whether the judge has rejected a state that came before the first one that it accepted.
    has_excused: bool,
    /// The `--cycles` that step 3 needs, if its budget has cut it short.
    cycles_to_complete: Option<u64>,
}

impl<'a> KillTest<'a> {
    /// Claims the directory, and creates the starting contents.
    pub(crate) fn begin(options: &'a KillOptions<'a>) -> TestResult<KillTest<'a>> {
        let trial = Trial::begin(options.trial.clone())?;
        let is_tracing = trial.runner.supervisor.is_tracing;
        if !is_tracing && options.kill_at.iter().any(KillPoint::is_at_call) {
            let why =
                "--kill-at names a system call, but system calls cannot be traced without ptrace";
            return Err(TestError::Usage(why.to_owned()));
        }
        let mut why_unrecorded = None;
        if !options.kill_at.is_empty() {
            why_unrecorded = Some("--kill-at names the kills".to_owned());
        } else if !is_tracing {
            why_unrecorded = Some("the program was not traced".to_owned());
        }

        execution::try_server(&trial, options.wait)?;
        let starting = Rc::new(State::starting(&trial));
        let contents = Contents::Copied(Rc::clone(&trial.starting));
        Ok(KillTest {
            options,
            judge: Judge::new(trial, &contents)?,
            began: waiting::now(),
            controls: Controls::default(),
            #[cfg(target_os = "linux")]
            search: search::Search::default(),
            real_kills: RealKills::new(&starting, options.kill_at),
            starting,
            counts: Counts::default(),
            violation: None,
            why_unrecorded,
            runs_once: false,
            has_announced: false,
            ignores_lines: false,
            has_excused: false,
            cycles_to_complete: None,
        })
    }

    /// Takes step 1.
    pub(crate) fn run_once(&mut self) -> TestResult {
        self.unless_violated(KillTest::make_first_run)
    }

    /// Takes steps 2 to 4, and proves that they could have found a violation.
    #[cfg_attr(not(target_os = "linux"), allow(unused_variables, reason = "only Linux records"))]
    pub(crate) fn search(&mut self, on_progress: OnProgress<'_>) -> TestResult {
        self.unless_violated(|test| {
            let Some(first) = test.first_run() else { return Ok(()) };
            #[cfg(target_os = "linux")]
            test.judge_first_states(on_progress)?;
            test.expect_usable(&first)?;
            #[cfg(target_os = "linux")]
            {
                test.restart_after_one_kill(on_progress)?;
                test.judge_after_two_kills(on_progress)?;
            }
            Ok(test.prove(&first)?)
        })
    }

    /// Runs one cycle of step 5. Returns `None` if there is no further cycle.
    pub(crate) fn next_cycle(&mut self) -> TestResult<Option<Cycle>> {
        if self.violation.is_some() || !self.has_next_cycle() {
            return Ok(None);
        }
        self.counts.cycles += 1;
        let number = self.counts.cycles;
        let seed = self.options.seed.wrapping_add(number - 1);

        let mut killed = None;
        self.unless_violated(|test| {
            #[cfg(target_os = "linux")]
            if !number.is_multiple_of(3) {
                killed = test.restart_on_sample(seed)?;
            }
            if killed.is_none() {
                killed = Some(test.kill_for_real(seed)?);
            }
            Ok(())
        })?;
        Ok(match &self.violation {
            Some(violation) => Some(Cycle::of_violation(number, violation)),
            None => killed.map(|state| Cycle::of(number, &state)),
        })
    }

    /// Returns the result, and keeps the data of a violation.
    pub(crate) fn finish(mut self) -> TestResult<KillReport> {
        self.unless_violated(KillTest::end_real_kills)?;
        self.shorten_history()?;
        self.into_report()
    }

    /// The most cycles that the test makes, if their number is limited.
    pub(crate) fn cycle_count(&self) -> Option<u64> {
        let KillOptions { cycles, duration, kill_at, .. } = *self.options;
        if cycles.is_some() || duration.is_some() {
            return cycles;
        }
        Some(match kill_at.len() as u64 {
            0 if self.why_unrecorded.is_none() => budget::DEFAULT_CYCLES,
            0 => UNRECORDED_CYCLES,
            point_count => CYCLES_PER_POINT * point_count,
        })
    }

    pub(crate) fn counts(&self) -> &Counts {
        &self.counts
    }

    pub(crate) fn violation(&self) -> Option<&Violation> {
        self.violation.as_deref()
    }

    fn has_next_cycle(&self) -> bool {
        !self.time_left().is_zero()
            && self.cycle_count().is_none_or(|count| self.counts.cycles < count)
    }

    /// The rest of `--duration`.
    fn time_left(&self) -> Duration {
        self.options.duration.map_or(Duration::MAX, |it| it.saturating_sub(self.began.elapsed()))
    }

    /// Returns the seed for a start that is not a cycle.
    fn extra_seed(&self) -> u64 {
        self.options.seed.wrapping_add(EXTRA_SEED_OFFSET + self.counts.starts)
    }

    fn unless_violated(&mut self, step: impl FnOnce(&mut Self) -> Step) -> TestResult {
        if self.violation.is_some() {
            return Ok(());
        }
        match step(self) {
            Ok(()) => {}
            Err(Stop::Violation(violation)) => self.violation = Some(violation),
            Err(Stop::Error(error)) => return Err(error),
        }
        Ok(())
    }
}
