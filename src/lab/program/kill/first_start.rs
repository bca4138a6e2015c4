//! Learns what the program does, and kills its first start, which no later execution repeats.
//!
//! With `--dir`, the program first runs undisturbed, and each kill then begins with the starting
//! contents. Without `--dir`, nothing can be restored. Each start then continues with the data of the
//! previous one, and the undisturbed run comes last.

use super::judge::ProgramFailure;
use super::{Judge, KillTest, Round};
use crate::lab::error::TestResult;

/// The most steps at which the first start is killed. A program that names its files after its keys
/// can have unlimited kinds of step.
const STEPS_MAX: u64 = 200;

type Outcome = TestResult<Option<ProgramFailure>>;

/// Receives the number of steps that have been tried, and returns whether there is time for another.
type MayContinue<'a> = &'a mut dyn FnMut(u64) -> bool;

impl KillTest<'_> {
    /// Kills the first start at each kind of step, as long as `may_continue` allows it.
    pub(crate) fn kill_first_start(&mut self, may_continue: MayContinue<'_>) -> Outcome {
        if self.dir.is_some() {
            self.kill_restored_starts(may_continue)
        } else {
            self.kill_starts_in_place(may_continue)
        }
    }

    fn kill_starts_in_place(&mut self, may_continue: MayContinue<'_>) -> Outcome {
        for step in 0..STEPS_MAX {
            if !may_continue(step) {
                break;
            }

            let failure = self.start(Round::FirstStart)?;
            if failure.is_some() || self.is_first_start_done {
                return Ok(failure);
            }
        }
        self.start(Round::Learning)
    }

    fn kill_restored_starts(&mut self, may_continue: MayContinue<'_>) -> Outcome {
        if let Some(failure) = self.start(Round::Learning)? {
            return Ok(Some(failure));
        }

        // A job that runs only once may refuse each restart, but its later steps still need their kills.
        let mut undecided = None;
        for step in 0..STEPS_MAX {
            if !may_continue(step) {
                break;
            }

            self.restore_start()?;
            if let Some(failure) = self.start(Round::FirstStart)? {
                return Ok(Some(failure));
            }
            if self.is_first_start_done {
                break;
            }

            if undecided.is_none() {
                match self.start(Round::Restart)? {
                    Some(failure @ ProgramFailure::Undecided(_)) => {
                        undecided = Some((failure, self.suspects.clone()))
                    }
                    Some(violation) => return Ok(Some(violation)),
                    None => {}
                }
            }
            if self.first_steps.kinds.iter().all(|kind| kind.is_tried) {
                self.is_first_start_done = true;
                break;
            }
        }

        let Some((failure, suspects)) = undecided else { return Ok(None) };
        self.suspects = suspects;
        Ok(Some(failure))
    }

    /// Runs one start, and checks the data. The first start without a kill at a step shows whether
    /// the program prints.
    fn start(&mut self, round: Round) -> Outcome {
        let execution = self.execute(round)?;
        if execution.killed_step.is_none() {
            self.planner.prints_lines.get_or_insert(execution.oks > 0);
            self.is_first_start_done |= round == Round::FirstStart;
        }
        self.end_round(execution, /* is_checked */ true)
    }

    fn restore_start(&mut self) -> TestResult {
        if let Some(dir) = &mut self.dir {
            dir.restore_start()?;
        }
        match &mut self.judge {
            Judge::Keys(judge) => judge.reset(),
            Judge::Command(judge) => judge.reset()?,
        }
        self.unchecked.clear();
        self.suspects.clear();
        self.last_working = None;
        self.was_killed = None;
        Ok(())
    }
}
