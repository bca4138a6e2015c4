//! The control experiments, which show whether a failure or a pass means anything.

use super::execution::{Aim, OkWait, ProgramExecution};
use super::judge::ProgramFailure;
use super::steps::StepCoverage;
use super::{Judge, KillTest};
use crate::lab::error::TestResult;

impl KillTest<'_> {
    /// Judges an execution that exited with an error. A kill is to blame only if the program can
    /// start a second time without one.
    pub(super) fn judge_failed_start(
        &mut self,
        how: &str,
        follows_kill: bool,
    ) -> TestResult<ProgramFailure> {
        if follows_kill {
            self.suspect_last_working();
            if self.has_started_twice || self.starts_twice_undisturbed()? {
                return Ok(ProgramFailure::damage(format!(
                    "the program fails after the kill, although a second start works otherwise {how}"
                )));
            }
        }
        Ok(ProgramFailure::Undecided(format!("the program failed {how}")))
    }

    /// Runs the program twice from the starting contents, which needs `--dir`.
    fn starts_twice_undisturbed(&mut self) -> TestResult<bool> {
        let Some(mut dir) = self.dir.take() else { return Ok(false) };
        let works =
            dir.with_start(&mut || Ok(self.works_undisturbed(0)? && self.works_undisturbed(1)?));
        self.dir = Some(dir);
        works
    }

    /// Whether the program exits with 0, or is still at work when the wait ends.
    fn works_undisturbed(&self, number: u64) -> TestResult<bool> {
        let command = self.runner.program(&self.words, self.options.seed.wrapping_add(number))?;
        let wait = OkWait { time: self.options.wait, may_hang: false };
        let plan = self.plan_from_start(Aim::Exit);
        let steps = &mut StepCoverage::default();
        let execution =
            ProgramExecution::run(&self.runner, wait, command, plan, self.new_output(), steps)?;
        Ok(!execution.has_failed() && !execution.has_stalled)
    }

    /// Whether `--check` passes although every write is lost. Without `--dir`, the test cannot undo
    /// the writes, and only notices a check that ignores the printed lines.
    pub(crate) fn is_check_blind(&mut self) -> TestResult<bool> {
        match (&self.judge, &mut self.dir) {
            _ if self.counts.oks == 0 => Ok(false),
            (Judge::Keys(_), _) => Ok(false),
            (Judge::Command(judge), Some(dir)) => {
                dir.with_start(&mut || judge.passes(&self.runner))
            }
            (Judge::Command(judge), None) => judge.ignores_lines(&self.runner),
        }
    }

    /// Whether the program prints confirmations, but kept working without one in all cycles.
    pub(crate) fn lacks_confirmations(&self) -> bool {
        self.planner.prints_lines == Some(true)
            && self.counts.oks == 0
            && self.counts.kills > 0
            && !self.has_stopped_working
    }
}
