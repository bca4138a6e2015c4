//! Runs the control experiments, which show whether a failure or a pass means anything.

use std::ffi::OsString;

use super::KillTest;
use super::activity::Activity;
use super::data_check::DataCheck;
use super::execution::{Aim, OkWait, ProgramExecution};
use super::facts::ControlResult;
use super::steps::StepCoverage;
use crate::lab::error::TestResult;

/// Runs a program, and outlives it for a moment after SIGTERM. A wrapper such as `sh -c` dies at
/// once, and the test would then kill the service behind it during its cleanup.
const PATIENT_SHELL: [&str; 4] = ["sh", "-c", r#"trap 'sleep 1' TERM; "$@""#, "sh"];

/// The result of two starts without a kill, the first of them on the starting contents.
#[derive(Default)]
pub(super) struct UndisturbedStarts {
    /// Whether the second start worked as the first did.
    pub(super) works_twice: bool,
    /// Whether the first start exited with 0, and the second with an error.
    pub(super) runs_once: bool,
    /// If the first start became idle, the work that both starts did.
    before_idle: Option<Activity>,
    /// The number of calls with which the second start changed a file.
    pub(super) second_change_count: u64,
}

impl KillTest<'_> {
    /// Runs the program from the starting contents as often as it has run on the present data, and then
    /// runs the check or the dump. It needs `--dir`.
    pub(super) fn check_without_kills(&mut self) -> TestResult<ControlResult> {
        let mut result = ControlResult::DidNotFinish;
        let Some(mut dir) = self.dir.take() else { return Ok(result) };
        let ran = dir.with_start(&mut || {
            result = self.run_without_kills()?;
            Ok(true)
        });
        self.dir = Some(dir);
        ran?;
        Ok(result)
    }

    fn run_without_kills(&self) -> TestResult<ControlResult> {
        let mut finished = Vec::new();
        for number in 0..self.history.since_start().len() as u64 {
            let run = self.run_undisturbed(number)?;
            if run.site.is_some() {
                return Ok(ControlResult::DidNotFinish);
            }
            finished.push(run);
        }
        let passes = self.data.passes_after(&self.runner, &finished)?;
        Ok(if passes { ControlResult::Passed } else { ControlResult::Failed })
    }

    /// Whether the last execution, which has stalled, is only idle, as the program is without a kill.
    pub(super) fn is_idle_as_usual(&mut self) -> TestResult<bool> {
        self.before_idle = self.undisturbed_starts()?.before_idle.clone();
        let (Some(stalled), Some(usual)) = (self.unchecked.last(), &self.before_idle) else {
            return Ok(false);
        };
        Ok(stalled.activity.includes(usual))
    }

    /// Runs the program twice from the starting contents, unless that has been done. It needs `--dir`.
    pub(super) fn undisturbed_starts(&mut self) -> TestResult<&UndisturbedStarts> {
        if self.undisturbed.is_none()
            && let Some(mut dir) = self.dir.take()
        {
            let ran = dir.with_start(&mut || {
                self.undisturbed = Some(self.start_twice()?);
                Ok(true)
            });
            self.dir = Some(dir);
            ran?;
        }
        Ok(self.undisturbed.get_or_insert_default())
    }

    fn start_twice(&self) -> TestResult<UndisturbedStarts> {
        let first = self.run_undisturbed(0)?;
        if first.has_failed() {
            return Ok(UndisturbedStarts::default());
        }

        let second = self.run_undisturbed(1)?;
        // A program that never changes a file may hang on the starting contents already.
        let becomes_idle = first.has_stalled && first.has_changed_file;
        Ok(UndisturbedStarts {
            works_twice: !second.has_failed() && (becomes_idle || !second.has_stalled),
            runs_once: first.site.is_none() && second.has_failed(),
            before_idle: becomes_idle.then(|| first.activity.shared_with(&second.activity)),
            second_change_count: second.activity.change_count,
        })
    }

    fn run_undisturbed(&self, number: u64) -> TestResult<ProgramExecution> {
        let words = [&PATIENT_SHELL.map(OsString::from), &self.words[..]].concat();
        let command = self.runner.program(&words, self.options.seed.wrapping_add(number))?;
        let wait = OkWait { time: self.options.wait, may_hang: true, before_idle: None };
        let plan = self.plan_from_start(Aim::Exit);
        let steps = &mut StepCoverage::default();
        ProgramExecution::run(&self.runner, wait, command, plan, self.new_output(), steps)
    }

    /// Whether restoring `--dir` fails to undo the undisturbed start, which had this activity.
    pub(super) fn has_data_outside(&mut self, learned: &Activity) -> TestResult<bool> {
        let Some(dir) = &mut self.dir else { return Ok(false) };
        // The calls do not name every file that changes, such as a mapped file or the target of a rename.
        if learned.change_count > 0 && !learned.has_used_dir && dir.is_unchanged()? {
            return Ok(true);
        }
        dir.with_start(&mut || self.data.differs_from_start(&self.runner))
    }

    /// Whether `--check` passes although every write is lost. Without `--dir`, the test cannot undo
    /// the writes, and only notices a check that ignores the printed lines.
    pub(super) fn is_check_blind(&mut self) -> TestResult<bool> {
        let DataCheck::Command(check) = &self.data else { return Ok(false) };
        if self.counts.oks == 0 {
            return Ok(false);
        }
        match &mut self.dir {
            Some(dir) => dir.with_start(&mut || check.passes(&self.runner)),
            None => check.ignores_lines(&self.runner),
        }
    }
}
