//! Ends a round: makes the observations that `verdict` asks for, and carries out its decision.

use super::KillTest;
use super::execution::{Aim, ProgramExecution};
use super::facts::{DataFinding, RoundFacts, TestFacts};
use super::history::Round;
use super::verdict::{self, Next, Observation, Outcome, Suspects};
use crate::lab::error::TestResult;
use crate::lab::evidence::Verdict;
use crate::lab::program::server::TestServer;

/// A round that has ended the test. The history names its suspects.
pub(super) struct Failure {
    pub(super) outcome: Outcome,
    pub(super) round: RoundFacts,
}

impl KillTest<'_> {
    /// Judges the last execution, and returns the failure that ends the test, if there is one.
    pub(super) fn end_round(
        &mut self,
        execution: ProgramExecution,
        is_check_planned: bool,
    ) -> TestResult<Option<Failure>> {
        let mut round = self.begin_judging(execution, is_check_planned);
        let stop = loop {
            match verdict::after_round(&self.facts(), &self.history, &round) {
                Next::Observe(observation) => self.observe(observation, &mut round)?,
                Next::Continue => break None,
                Next::Stop(outcome, suspects) => break Some((outcome, suspects)),
            }
        };

        let changes = self.data.key_changes();
        if let Some(last) = self.unchecked.last()
            && last.plan.aim.is_of_cycle()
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
        Ok(Some(Failure { outcome, round }))
    }

    pub(super) fn facts(&self) -> TestFacts {
        TestFacts {
            judged_by: self.data.judged_by(),
            is_tracing: self.runner.supervisor.is_tracing,
            restores: self.dir.is_some(),
            is_data_outside: self.unrestored_dir.is_some(),
            must_be_complete: self.options.must_be_complete,
            kind: self.kind,
            prints_lines: self.planner.prints_lines == Some(true),
            becomes_idle: self.before_idle.is_some(),
            has_command_passed: self.data.has_command_passed(),
            check_lacks_files: self.data.lacks_files(),
            has_server_run: self.runner.server.as_ref().is_some_and(TestServer::has_run),
            key_changes: self.data.key_changes(),
            counts: self.counts,
            first_start: self.first_start,
            has_untried_steps: self.planner.has_untried_steps(),
            kill_at: self.options.kill_at.to_vec(),
            unreached_points: self.unreached_points.clone(),
        }
    }

    /// Returns the facts that the execution has shown by itself, and keeps its output for the next check.
    fn begin_judging(&mut self, execution: ProgramExecution, is_check_planned: bool) -> RoundFacts {
        let earlier_count: u64 = self.unchecked.iter().map(ProgramExecution::printed_count).sum();
        let round = RoundFacts {
            is_check_planned,
            has_timed_out: execution.has_timed_out(),
            has_stalled: execution.has_stalled,
            must_finish: matches!(execution.plan.aim, Aim::Finish { .. }),
            errors: execution.errors.clone(),
            server_failure: self.runner.server_failure(),
            printed_count: earlier_count + execution.printed_count(),
            ..RoundFacts::default()
        };
        self.history.last_mut().is_checked = verdict::needs_check(&self.history, &round);
        self.unchecked.push(execution);
        round
    }

    fn observe(&mut self, observation: Observation, round: &mut RoundFacts) -> TestResult {
        match observation {
            Observation::Data => round.data = Some(self.check_data()?),
            Observation::IsIdleAsUsual => round.is_idle_as_usual = Some(self.is_idle_as_usual()?),
            Observation::WorksTwice => {
                round.works_twice = Some(self.undisturbed_starts()?.works_twice)
            }
            Observation::WithoutKills => round.without_kills = Some(self.check_without_kills()?),
        }
        Ok(())
    }

    fn check_data(&mut self) -> TestResult<DataFinding> {
        let was_killed = self.history.has_unchecked_kill();
        // Only with `--dir` can the control show that an earlier kill is to blame.
        let follows_kill = was_killed || (self.dir.is_some() && self.history.has_kill());
        let finding =
            self.data.check(&self.runner, &mut self.unchecked, was_killed, follows_kill)?;

        self.counts.states += 1;
        self.history.last_mut().evidence.replay = self.data.take_replay();
        Ok(finding)
    }

    /// Records that a round has shown no failure.
    fn accept(&mut self, round: &RoundFacts) {
        let last = self.history.last();
        let is_first_start = last.round == Round::FirstStart;
        if last.was_killed() && last.has_made_progress() {
            self.history.last_working = Some(self.history.suspects.start);
            if let Some(dir) = &mut self.dir {
                dir.mark_working();
            }
        }

        let Some(finding) = &round.data else { return };
        if let DataFinding::Acceptable = finding {
            self.history.last_mut().evidence.verdict = Verdict::Passed;
        }
        self.unchecked.clear();
        self.history.mark_checked();

        // With `--dir`, a kill of the first start stays suspect until its restart has passed.
        if self.dir.is_none() || !(is_first_start || self.data.lacks_files()) {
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
        match &mut self.dir {
            Some(dir) if suspects == Suspects::All => dir.go_back_to_start(),
            Some(dir) => dir.go_back_to_working(),
            None => {}
        }
    }
}
