//! Runs a round: starts the program, makes the observations that `verdict` asks for, and carries out its
//! decision.

use std::rc::Rc;

use super::KillTest;
use super::data_check::DataCheck;
use super::execution::{Launch, ProgramExecution};
use super::facts::{DataFinding, RoundFacts, TestFacts};
use super::history::{PastExecution, Round};
use super::output::ProgramOutput;
use super::plan::{Expectation, KillPlan, KillReason, Until};
use super::steps::StepCoverage;
use super::verdict::{self, Next, Observation, Outcome, Reason, Suspects};
use crate::lab::error::TestResult;
use crate::lab::evidence::Verdict;
use crate::lab::program::contents::empty_contents;
use crate::lab::program::server::TestServer;
use crate::lab::program::snapshot::Snapshot;
use crate::lab::program::transcript::Transcript;
use crate::lab::tracer::guard::Runs;

/// The executions that are not cycles get seeds from this far beyond the first cycle's seed.
const EXTRA_SEED_OFFSET: u64 = 1_000_000_000;

/// The reason why a test ends early. The history names its suspects.
pub(super) struct Failure {
    pub(super) outcome: Outcome,
    /// The round that has shown the failure, if a single round has.
    pub(super) round: Option<RoundFacts>,
}

impl Failure {
    pub(super) fn no_verdict(reason: Reason) -> Failure {
        Failure { outcome: Outcome::NoVerdict(reason), round: None }
    }
}

/// The output and the files of the test's first execution, for the control of the check.
#[derive(Default)]
pub(super) struct FirstOutput {
    pub(super) seems_buffered: bool,
    /// The output after the last newline, if the program has exited.
    pub(super) unfinished_line: Vec<u8>,
    /// The data and the lines of an undisturbed first run.
    pub(super) result: Option<(Snapshot, Vec<u8>)>,
}

impl KillTest<'_> {
    /// Like [`KillTest::execute`], for an execution that is not a cycle.
    pub(super) fn start(&mut self, round: Round, plan: KillPlan) -> TestResult<ProgramExecution> {
        let number = self.history.all.len() as u64 + 1;
        self.execute(round, self.options.seed.wrapping_add(EXTRA_SEED_OFFSET + number), plan)
    }

    /// Runs the program up to its kill. The caller must pass the result to [`KillTest::end_round`].
    pub(super) fn execute(
        &mut self,
        round: Round,
        seed: u64,
        plan: KillPlan,
    ) -> TestResult<ProgramExecution> {
        if self.history.since_start().is_empty() {
            self.before_suspects = Rc::clone(&self.trial.starting);
        } else if self.history.suspects.is_empty() {
            self.before_suspects = Rc::new(Snapshot::of(self.trial.workspace.path())?);
        }

        let runner = &self.trial.runner;
        let output = self.new_output();
        let expected = Expectation { before_idle: self.before_idle.as_ref(), ..self.expectation() };
        let coverage = match round {
            Round::Learning | Round::FirstStart => &mut self.first_steps,
            Round::Restart | Round::Control => &mut StepCoverage::default(),
            Round::Cycle(_) | Round::LastStart => &mut self.planner.coverage,
        };
        let launch = Launch { round, plan, expected, output, coverage };
        let execution = launch.run(runner, runner.program(&self.trial.words, seed)?)?;

        // A killed program may have had no time to remove its temporary files.
        if execution.has_succeeded() || (round == Round::Learning && !execution.has_failed()) {
            runner.guard.expect_no_data_outside(Runs::Latest)?;
        }
        self.data.add_lines(&execution)?;
        if self.history.all.is_empty() {
            self.note_first_output(&execution)?;
        }
        self.count(&execution);
        let has_server = self.trial.runner.server.is_some();
        self.history.push(PastExecution::new(seed, &execution, has_server));
        Ok(execution)
    }

    pub(super) fn expectation(&self) -> Expectation<'static> {
        Expectation {
            wait: self.options.wait,
            is_tracing: self.trial.runner.supervisor.is_tracing,
            may_hang: self.history.last_working.is_some(),
            before_idle: None,
        }
    }

    pub(super) fn new_output(&self) -> ProgramOutput {
        let compares_keys = matches!(self.data, DataCheck::Keys(_));
        ProgramOutput::new(compares_keys.then(|| Transcript::since(empty_contents().now_ms)))
    }

    /// Begins again with the starting contents.
    pub(super) fn restore_start(&mut self) -> TestResult {
        self.trial.restore_start()?;
        self.data.reset()?;
        self.unchecked.clear();
        self.history.restore_start();
        Ok(())
    }

    fn note_first_output(&mut self, first: &ProgramExecution) -> TestResult {
        let DataCheck::Command(check) = &self.data else { return Ok(()) };
        let output = &first.trace.output;
        // Without tracing, one read can return the bytes of several writes.
        let is_tracing = self.trial.runner.supervisor.is_tracing;
        self.first_output.seems_buffered = is_tracing && output.pattern.seems_buffered();
        if first.has_succeeded() {
            self.first_output.unfinished_line = output.unfinished_line().to_vec();
        }
        if first.round == Round::Learning {
            let contents = Snapshot::of(self.trial.workspace.path())?;
            self.first_output.result = Some((contents, check.printed.read()?));
        }
        Ok(())
    }

    fn count(&mut self, execution: &ProgramExecution) {
        let kills = u64::from(execution.kill().is_some());
        let kills_at_calls = u64::from(execution.reason() == Some(KillReason::AtTarget));
        let confirmed = execution.trace.output.confirmed();
        match execution.round {
            Round::Learning | Round::FirstStart | Round::Restart => {
                self.counts.first_start_kills += kills;
                self.counts.first_start_kills_at_calls += kills_at_calls;
                self.counts.first_start_operations += confirmed;
            }
            Round::Cycle(_) => {
                self.counts.cycles += 1;
                self.counts.kills += kills;
                self.counts.kills_at_calls += kills_at_calls;
                self.counts.oks += execution.trace.oks();
                self.counts.operations += confirmed;
                self.call_names.extend(execution.trace.since_start.calls.keys());
            }
            Round::LastStart | Round::Control => {}
        }
    }

    /// Judges the last execution, and returns the failure that ends the test, if there is one. `known`
    /// has the facts that the execution cannot show by itself.
    pub(super) fn end_round(
        &mut self,
        execution: ProgramExecution,
        known: RoundFacts,
    ) -> TestResult<Option<Failure>> {
        let mut round = self.begin_judging(execution, known);
        let stop = loop {
            match verdict::after_round(&self.facts(), &self.history, &round) {
                Next::Observe(observation) => self.observe(observation, &mut round)?,
                Next::Continue => break None,
                Next::Stop(outcome, suspects) => break Some((outcome, suspects)),
            }
        };

        let changes = self.data.key_changes();
        if let Some(last) = self.unchecked.last()
            && matches!(last.round, Round::Cycle(_))
        {
            let is_repeating = changes.unchanged > changes.changed / 4;
            self.planner.learn(last, is_repeating);
        }

        let Some((outcome, suspects)) = stop else {
            self.accept(&round);
            return Ok(None);
        };
        if let Outcome::Violated(_) = outcome {
            self.history.last_mut().evidence.verdict = Verdict::Failed;
        }
        self.extend_suspects(suspects);
        Ok(Some(Failure { outcome, round: Some(round) }))
    }

    pub(super) fn facts(&self) -> TestFacts {
        TestFacts {
            judged_by: self.data.judged_by(),
            is_tracing: self.trial.runner.supervisor.is_tracing,
            kind: self.kind,
            prints_lines: self.planner.prints_lines == Some(true),
            becomes_idle: self.before_idle.is_some(),
            has_second_start_worked: self
                .undisturbed
                .as_ref()
                .is_some_and(|it| it.has_second_worked),
            has_command_passed: self.data.has_command_passed(),
            check_lacks_files: self.data.lacks_files(),
            has_server_run: self.trial.runner.server.as_ref().is_some_and(TestServer::has_run),
            key_changes: self.data.key_changes(),
            counts: self.counts,
            kill_at: self.options.kill_at.to_vec(),
            unreached_points: self.unreached_points.clone(),
        }
    }

    /// Returns the facts that the execution has shown by itself, and keeps its output for the next check.
    fn begin_judging(&mut self, execution: ProgramExecution, known: RoundFacts) -> RoundFacts {
        let outputs = self.unchecked.iter().chain([&execution]).map(|it| &it.trace.output);
        let round = RoundFacts {
            has_timed_out: execution.is_overdue() && execution.trace.oks() == 0,
            has_stalled: execution.reason() == Some(KillReason::Stalled),
            must_finish: execution.round == Round::Restart
                && matches!(execution.plan.until, Until::Exit(_)),
            errors: execution.errors.clone(),
            server_failure: self.trial.runner.server_failure(),
            printed_count: outputs.map(|it| it.confirmed() + it.in_flight().unwrap_or(0)).sum(),
            ..known
        };
        self.history.last_mut().is_checked = verdict::needs_check(&self.history, &round);
        self.unchecked.push(execution);
        round
    }

    fn observe(&mut self, observation: Observation, round: &mut RoundFacts) -> TestResult {
        match observation {
            Observation::Data => self.check_data(round)?,
            Observation::IsIdleAsUsual => round.is_idle_as_usual = Some(self.is_idle_as_usual()?),
            Observation::WorksTwice => {
                round.works_twice = Some(self.undisturbed_starts()?.works_twice)
            }
            Observation::WithoutKills => round.without_kills = Some(self.check_without_kills()?),
        }
        Ok(())
    }

    fn check_data(&mut self, round: &mut RoundFacts) -> TestResult {
        let was_killed = self.history.has_unchecked_kill();
        let runner = &self.trial.runner;
        let finding =
            self.data.check(runner, &mut self.unchecked, was_killed, self.history.has_kill())?;
        if let DataFinding::Rejected(_) = finding {
            round.check_output = runner.failure_output.take();
        }
        round.data = Some(finding);

        self.counts.states += 1;
        self.history.last_mut().evidence.replay = self.data.take_replay();
        Ok(())
    }

    /// Records that a round has shown no failure.
    fn accept(&mut self, round: &RoundFacts) {
        let last = self.history.last();
        let is_first_start = last.round == Round::FirstStart;
        if last.was_killed() && last.has_made_progress() {
            self.history.last_working = Some(self.history.suspects.start);
            self.before_working = Rc::clone(&self.before_suspects);
        }

        let Some(finding) = &round.data else { return };
        if let DataFinding::Acceptable = finding {
            self.history.last_mut().evidence.verdict = Verdict::Passed;
        }
        self.unchecked.clear();
        self.history.mark_checked();

        // A kill of the first start stays suspect until its restart has passed.
        if !is_first_start && !self.data.lacks_files() {
            self.history.clear_suspects();
        }
    }

    /// Adds earlier executions to the suspects, and remembers the data from before them.
    fn extend_suspects(&mut self, suspects: Suspects) {
        let first = match suspects {
            Suspects::Recent => None,
            Suspects::SinceWorking => self.history.last_working,
            Suspects::All => Some(self.history.restored),
        };
        let Some(first) = first.filter(|first| *first < self.history.suspects.start) else {
            return;
        };

        self.history.suspects.start = first;
        let is_all = suspects == Suspects::All;
        self.before_suspects =
            Rc::clone(if is_all { &self.trial.starting } else { &self.before_working });
    }
}
