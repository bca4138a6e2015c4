//! Kills the program's first start, which no later execution repeats, at each kind of step.
//!
//! Each kill begins with the starting contents, and is followed by a check, a restart and another check.
//! The test has no verdict unless every kind of step has had its kill. The later occurrences of a kind
//! are a sample.

use std::collections::HashSet;
use std::ops::Range;
use std::time::Duration;

use super::KillTest;
use super::activity::Activity;
use super::execution::ProgramExecution;
use super::facts::{JudgedBy, ProgramKind, RoundFacts, UnfinishedWork};
use super::history::Round;
use super::learn::Learned;
use super::plan::{KillPlan, KillReason, Proof, Target, Until};
use super::rounds::Failure;
use super::steps::{OCCURRENCES_MAX, StepEvent, StepKind};
use super::verdict::{Outcome, Reason};
use crate::lab::error::{TestError, TestResult};

/// The most kills at the later occurrences of the kinds outside loops.
const REPETITIONS_MAX: u64 = 50;
/// The number of starts that may try to reach one position.
const ATTEMPTS: usize = 3;

/// Why the search ends early.
enum Stop {
    Failure(Box<Failure>),
    Error(TestError),
}

impl From<TestError> for Stop {
    fn from(error: TestError) -> Stop {
        Stop::Error(error)
    }
}

impl From<Reason> for Stop {
    fn from(reason: Reason) -> Stop {
        Stop::Failure(Box::new(Failure::no_verdict(reason)))
    }
}

struct Search<'s, 'a> {
    test: &'s mut KillTest<'a>,
    learned: &'s Learned,
    /// Receives the number of kills so far, and the number that is expected in all.
    on_kill: &'s mut dyn FnMut(u64, u64),
    kill_count: u64,
    /// The first restart without a verdict, and its suspects. A later step may still show a violation.
    undecided: Option<(Failure, Range<usize>)>,
}

impl KillTest<'_> {
    pub(super) fn kill_first_start(
        &mut self,
        learned: &Learned,
        on_kill: &mut dyn FnMut(u64, u64),
    ) -> TestResult<Option<Failure>> {
        let mut search = Search { test: self, learned, on_kill, kill_count: 0, undecided: None };
        match search.run() {
            Ok(()) => {}
            Err(Stop::Failure(failure)) => return Ok(Some(*failure)),
            Err(Stop::Error(error)) => return Err(error),
        }
        if let Some((failure, suspects)) = search.undecided {
            self.history.suspects = suspects;
            return Ok(Some(failure));
        }
        if self.kind == ProgramKind::OneTimeJob || self.data.judged_by() == JudgedBy::Check {
            return Ok(None);
        }

        // If the program always writes the same values, the cycles need a store that lacks them.
        self.restore_start()?;
        let first_ok =
            Proof::Repeats { needs_ok: true, settling_time: Duration::ZERO, becomes_idle: false };
        let execution = self.start(Round::FirstStart, KillPlan::until(Until::Works(first_ok)))?;
        let failure = self.end_round(execution, RoundFacts::checked())?;
        if failure.is_none() {
            self.history.clear_suspects();
        }
        Ok(failure)
    }
}

impl Search<'_, '_> {
    fn run(&mut self) -> Result<(), Stop> {
        self.select(1);
        while self.kill_next_step(1)? {}
        self.kill_at_positions()?;

        // The first round of a job's loop often has nothing to destroy.
        self.select(2);
        if self.test.kind.is_job() {
            while self.kill_next_step(2)? {}
        }

        let last_kill = self.kill_count + REPETITIONS_MAX;
        for occurrence in 2..=OCCURRENCES_MAX {
            while self.kill_count < last_kill
                && !self.test.time_left().is_zero()
                && self.kill_next_step(occurrence)?
            {}
            self.select(occurrence + 1);
        }
        Ok(())
    }

    /// Marks the kinds as untried that are to be killed at this occurrence. The cycles cover a service's loop.
    fn select(&mut self, occurrence: u64) {
        let loop_occurrences = if self.test.kind.is_job() { 2 } else { 1 };
        for kind in &mut self.test.first_steps.kinds {
            let count = kind.positions.len() as u64;
            let last = if count > OCCURRENCES_MAX { loop_occurrences } else { count };
            let is_sampled = occurrence <= last
                && !kind.is_output()
                && self.learned.samples(&kind.positions[occurrence as usize - 1]);
            kind.is_tried = occurrence > 1 && !is_sampled;
        }
    }

    fn untried(&self) -> impl Iterator<Item = &StepKind> {
        self.test.first_steps.kinds.iter().filter(|kind| !kind.is_tried)
    }

    /// Kills a start at this occurrence of an untried kind. Returns false if no such step occurs.
    fn kill_next_step(&mut self, occurrence: u64) -> Result<bool, Stop> {
        let positions = self.untried().map(|kind| kind.positions[occurrence as usize - 1]);
        let Some(step_count) = positions.map(|position| position.step_count).max() else {
            return Ok(false);
        };
        let plan = KillPlan::until(self.learned.first_start(step_count));
        let has_killed = self.kill(KillPlan { target: Target::Occurrence(occurrence), ..plan })?;
        if !has_killed && occurrence > 1 {
            self.select(u64::MAX);
        }
        Ok(has_killed)
    }

    /// Deals with the kinds that did not occur again. A kind may be another order of threads, so it is
    /// covered if each of its two events has been next to a kill. Any other kind, which may have a random
    /// file name, gets a kill at the position that it had in the first run.
    fn kill_at_positions(&mut self) -> Result<(), Stop> {
        let mut killed_after = HashSet::new();
        let mut killed_before = HashSet::new();
        for kind in self.test.first_steps.kinds.iter().filter(|kind| kind.is_tried) {
            killed_after.insert(kind.step.previous.clone());
            killed_before.insert(kind.step.call.clone());
        }

        for id in 0..self.test.first_steps.kinds.len() {
            let kind = &mut self.test.first_steps.kinds[id];
            kind.is_tried = true;
            let is_new_before = killed_before.insert(kind.step.call.clone());
            let is_new_after = killed_after.insert(kind.step.previous.clone());
            if !is_new_before && !is_new_after {
                continue;
            }

            let position = kind.positions[0];
            let is_halfway = kind.step.call == StepEvent::RestOfWrite;
            let plan = KillPlan {
                after_oks: position.oks,
                target: Target::AfterChanges { count: position.change_count, is_halfway },
                ..KillPlan::until(self.learned.first_start(position.step_count))
            };
            let mut attempts = 1;
            while !self.kill(plan.clone())? {
                if attempts == ATTEMPTS {
                    return Err(Reason::StepNotRepeated.into());
                }
                attempts += 1;
            }
            self.test.first_steps.kinds[id].kills += 1;
        }
        Ok(())
    }

    /// Runs a first start and checks its data. If the start has met its target, also restarts the program,
    /// and returns true.
    fn kill(&mut self, plan: KillPlan) -> Result<bool, Stop> {
        if self.test.time_left().is_zero() {
            return Err(Reason::OutOfTime.into());
        }
        self.test.restore_start()?;
        let killed = self.test.start(Round::FirstStart, plan)?;
        let has_met_target = killed.reason() == Some(KillReason::AtTarget);
        let is_overdue = killed.is_overdue();
        let work_left = self.learned.activity.beyond(&killed.trace.activity);
        if let Some(id) = killed.killed_step() {
            let kind = &mut self.test.first_steps.kinds[id];
            kind.is_tried = true;
            kind.kills += 1;
        }

        if let Some(failure) = self.test.end_round(killed, RoundFacts::checked())? {
            return Err(Stop::Failure(Box::new(failure)));
        }
        if is_overdue {
            return Err(Reason::StepNotReached.into());
        }
        self.kill_count += 1;
        let expected_count = self.kill_count + self.untried().count() as u64;
        (self.on_kill)(self.kill_count, expected_count);

        let is_complete = self.test.kind == ProgramKind::OneTimeJob && work_left.change_count == 0;
        if has_met_target && !is_complete && self.undecided.is_none() {
            self.restart(&work_left)?;
        }
        Ok(has_met_target)
    }

    /// Restarts a program that was killed before it had done this work.
    fn restart(&mut self, work_left: &Activity) -> Result<(), Stop> {
        let (restart, mut unfinished) = self.run_restart(work_left)?;
        let mut failure = self.test.end_round(restart, RoundFacts::checked())?;

        // The program may only have cleaned up, and may do the work at its next start.
        if failure.is_none() && unfinished.is_some() {
            let again;
            (again, unfinished) = self.run_restart(work_left)?;
            failure =
                self.test.end_round(again, RoundFacts { unfinished, ..RoundFacts::checked() })?;
        }

        match failure {
            Some(undecided @ Failure { outcome: Outcome::NoVerdict(_), .. }) => {
                self.undecided = Some((undecided, self.test.history.suspects.clone()));
                Ok(())
            }
            Some(violation) => Err(Stop::Failure(Box::new(violation))),
            None => Ok(()),
        }
    }

    /// Returns the restart, and what it has left out if it has succeeded without any part of the work.
    fn run_restart(
        &mut self,
        work_left: &Activity,
    ) -> TestResult<(ProgramExecution, Option<UnfinishedWork>)> {
        let until = self.learned.restart(self.test.data.lacks_files());
        let restart = self.test.start(Round::Restart, KillPlan::until(until))?;
        if !restart.has_succeeded() || !restart.trace.activity.omits(work_left) {
            return Ok((restart, None));
        }

        let unfinished = if self.test.undisturbed_starts()?.second.has_any_call_of(work_left) {
            Some(UnfinishedWork::OfEveryStart)
        } else if work_left.change_count > work_left.removal_count {
            Some(UnfinishedWork::OfFirstStart)
        } else {
            // A finished job need not remove its temporary files.
            None
        };
        Ok((restart, unfinished))
    }
}
