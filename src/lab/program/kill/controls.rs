//! Runs the control experiments, which show whether a failure or a pass means anything.

use std::ffi::OsString;

use super::KillTest;
use super::activity::Activity;
use super::data_check::DataCheck;
use super::execution::{Launch, ProgramExecution};
use super::facts::ControlResult;
use super::history::Round;
use super::plan::{Expectation, KillPlan, KillReason, Until};
use super::steps::StepCoverage;
use crate::lab::error::TestResult;
use crate::lab::program::output_pattern::{BUFFERED, UNFINISHED_LINE};
use crate::lab::program::snapshot::Snapshot;
use crate::lab::program::trial::FinishedRun;

/// Runs a program, and outlives it for a moment after SIGTERM. A wrapper such as `sh -c` dies at
/// once, and the test would then kill the service behind it during its cleanup.
const PATIENT_SHELL: [&str; 4] = ["sh", "-c", r#"trap 'sleep 1' TERM; "$@""#, "sh"];

/// The result of two starts without a kill, the first of them on the starting contents.
#[derive(Default)]
pub(super) struct UndisturbedStarts {
    /// Whether the second start worked as the first did.
    pub(super) works_twice: bool,
    /// If the first start became idle, the work that both starts did.
    before_idle: Option<Activity>,
    pub(super) second: Activity,
    /// Whether the second start changed a file, or without tracing, printed an `ok`.
    pub(super) has_second_worked: bool,
}

impl UndisturbedStarts {
    /// `idle_first` is the activity of the first start, if that became idle.
    pub(super) fn of(
        idle_first: Option<&Activity>,
        second: &ProgramExecution,
    ) -> UndisturbedStarts {
        let has_stalled = second.reason() == Some(KillReason::Stalled);
        let is_traced = second.trace.last_call.is_some();
        UndisturbedStarts {
            works_twice: !second.has_failed() && (idle_first.is_some() || !has_stalled),
            before_idle: idle_first.map(|first| first.shared_with(&second.trace.activity)),
            second: second.trace.activity.clone(),
            has_second_worked: if is_traced {
                second.has_changed_file()
            } else {
                second.trace.oks() > 0
            },
        }
    }
}

impl KillTest<'_> {
    /// Runs the program from the starting contents as often as it has run on the present data, and then
    /// runs the check or the dump.
    pub(super) fn check_without_kills(&mut self) -> TestResult<ControlResult> {
        self.with_start(|test| {
            let mut finished = Vec::new();
            for number in 0..test.history.since_start().len() as u64 {
                let run = test.run_undisturbed(number)?;
                if run.kill().is_some() {
                    return Ok(ControlResult::DidNotFinish);
                }
                finished.push(run);
            }
            let passes = test.data.passes_after(&test.trial.runner, &finished)?;
            Ok(if passes { ControlResult::Passed } else { ControlResult::Failed })
        })
    }

    /// Whether the last execution, which has stalled, is only idle, as the program is without a kill.
    pub(super) fn is_idle_as_usual(&mut self) -> TestResult<bool> {
        self.before_idle = self.undisturbed_starts()?.before_idle.clone();
        let (Some(stalled), Some(usual)) = (self.unchecked.last(), &self.before_idle) else {
            return Ok(false);
        };
        Ok(stalled.trace.activity.includes(usual))
    }

    /// Runs the program twice from the starting contents, unless that has been done.
    pub(super) fn undisturbed_starts(&mut self) -> TestResult<&UndisturbedStarts> {
        if self.undisturbed.is_none() {
            self.undisturbed = Some(self.with_start(KillTest::start_twice)?);
        }
        Ok(self.undisturbed.get_or_insert_default())
    }

    fn start_twice(&self) -> TestResult<UndisturbedStarts> {
        let first = self.run_undisturbed(0)?;
        if first.has_failed() {
            return Ok(UndisturbedStarts::default());
        }

        // A program that never changes a file may hang on the starting contents already.
        let becomes_idle = first.reason() == Some(KillReason::Stalled) && first.has_changed_file();
        let second = self.run_undisturbed(1)?;
        Ok(UndisturbedStarts::of(becomes_idle.then_some(&first.trace.activity), &second))
    }

    pub(super) fn run_undisturbed(&self, number: u64) -> TestResult<ProgramExecution> {
        let mut words = self.trial.words.clone();
        if cfg!(unix) {
            words.splice(..0, PATIENT_SHELL.map(OsString::from));
        }
        self.run_control(&words, self.options.seed.wrapping_add(number))
    }

    /// Starts the user's server once under the guard, because the checks start it without.
    pub(super) fn try_server(&mut self) -> TestResult {
        if self.trial.runner.server.is_some() && self.trial.runner.supervisor.is_tracing {
            self.run_control(&["true".into()], self.options.seed)?;
        }
        Ok(())
    }

    fn run_control(&self, words: &[OsString], seed: u64) -> TestResult<ProgramExecution> {
        let runner = &self.trial.runner;
        let launch = Launch {
            round: Round::Control,
            plan: KillPlan::until(Until::Exit(self.options.wait)),
            expected: Expectation { may_hang: true, before_idle: None, ..self.expectation() },
            output: self.new_output(),
            coverage: &mut StepCoverage::default(),
        };
        launch.run(runner, runner.program(words, seed)?)
    }

    /// Whether the data still differs from the starting contents after those have been restored.
    pub(super) fn has_data_outside(&mut self) -> TestResult<bool> {
        self.trial.restore_start()?;
        self.data.differs_from_start(&self.trial.runner)
    }

    /// Fails with no verdict unless `--check` could have noticed harm. Returns whether it ignores the
    /// printed lines. The directory's contents are lost afterwards.
    pub(super) fn prove_check(&mut self) -> TestResult<bool> {
        let DataCheck::Command(check) = &self.data else { return Ok(false) };
        let first = &self.first_output;
        let doubt = if first.seems_buffered {
            Some(BUFFERED)
        } else {
            (!first.unfinished_line.is_empty()).then_some(UNFINISHED_LINE)
        };

        // The cycles may have printed nothing, and a kill may have left hardly any change.
        let mut lines = check.printed.read()?;
        if let Some((contents, first_lines)) = &first.result {
            self.trial.workspace.restore(&contents.path())?;
            lines.clone_from(first_lines);
        }
        let unfinished_line = &first.unfinished_line;
        let run = FinishedRun {
            lines: &lines,
            unfinished_line,
            exit_code: None,
            doubt,
            has_restarts: true,
        };
        self.trial.prove_check(check.command, &run)
    }

    /// Runs `work` on the starting contents, and then puts the present contents back.
    fn with_start<T>(&mut self, work: impl FnOnce(&Self) -> TestResult<T>) -> TestResult<T> {
        let present = Snapshot::of(self.trial.workspace.path())?;
        self.trial.restore_start()?;
        let answer = work(self)?;
        self.trial.runner.forget_program()?;
        self.trial.workspace.restore(&present.path())?;
        Ok(answer)
    }
}
