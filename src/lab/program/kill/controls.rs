//! The control experiments, which show whether a failure or a pass means anything.

use std::ffi::OsString;

use super::activity::Activity;
use super::execution::{Aim, OkWait, ProgramExecution};
use super::first_start::{FirstStartCoverage, ProgramKind};
use super::history::{PastExecution, Round};
use super::judge::ProgramFailure;
use super::steps::StepCoverage;
use super::{Judge, KillTest};
use crate::lab::error::TestResult;

/// Runs a program, and outlives it for a moment after SIGTERM. A wrapper such as `sh -c` dies at
/// once, and the test would then kill the service behind it during its cleanup.
const PATIENT_SHELL: [&str; 4] = ["sh", "-c", r#"trap 'sleep 1' TERM; "$@""#, "sh"];

/// The result of two starts without a kill, the first of them on the starting contents.
#[derive(Default)]
pub(super) struct UndisturbedStarts {
    /// Whether the second start worked as the first did.
    works_twice: bool,
    /// Whether the first start exited with 0, and the second with an error.
    pub(super) runs_once: bool,
    /// If the first start became idle, the work that both starts did.
    before_idle: Option<Activity>,
    /// The number of calls with which the second start changed a file.
    pub(super) second_change_count: u64,
}

impl KillTest<'_> {
    /// Judges a failure of the check or the dump. Directly after a kill, it is a violation. After an
    /// exit, the earlier kills are to blame only if as many runs without a kill leave acceptable data.
    pub(super) fn judge_rejection(&mut self, rejection: &str) -> TestResult<ProgramFailure> {
        let is_directly_after_kill =
            self.history.all.last().is_some_and(PastExecution::ends_with_kill);
        let needs_control = !is_directly_after_kill && self.history.has_kill();
        let run_count = self.history.since_start().len() as u64;
        let control = if needs_control { self.check_without_kills(run_count)? } else { None };

        let (fails, rejection) = match &self.judge {
            Judge::Keys(_) => ("the database cannot be read", format!(" {rejection}")),
            Judge::Command(judge) if judge.has_ever_passed() => {
                ("the check fails", format!("\n  {rejection}"))
            }
            Judge::Command(_) => {
                return Ok(ProgramFailure::Undecided(format!(
                    "the check has not passed in this run, so it may reject correct data too:\n  {rejection}"
                )));
            }
        };
        if is_directly_after_kill {
            return Ok(ProgramFailure::damage(format!("{fails} after this kill:{rejection}")));
        }

        let undecided =
            |why: &str| Ok(ProgramFailure::Undecided(format!("{fails}{why}:{rejection}")));
        if !needs_control {
            return undecided(" without a kill");
        }
        let Some(dir) = &mut self.dir else {
            return undecided(
                "; earlier kills may be the cause, which the test can verify only if the data lies in --dir",
            );
        };

        // A check of the final result cannot tell which kill did the harm.
        dir.go_back_to_start();
        self.history.suspects.start = self.history.restored;
        match control {
            Some(true) => Ok(ProgramFailure::damage(format!(
                "{fails} after the restart, but not after {run_count} runs without a kill:{rejection}"
            ))),
            Some(false) => undecided(&format!(" also after {run_count} runs without a kill")),
            None if self.check_lacks_files() => Ok(ProgramFailure::damage(format!(
                "{fails} after the kill, and still after the restart:{rejection}"
            ))),
            None => undecided(
                "; earlier kills may be the cause, but a run without a kill did not finish within --wait",
            ),
        }
    }

    /// Runs the program this often from the starting contents, and returns whether the check or the
    /// dump then succeeds. Returns `None` without `--dir`, or if a run does not exit.
    fn check_without_kills(&mut self, run_count: u64) -> TestResult<Option<bool>> {
        let Some(mut dir) = self.dir.take() else { return Ok(None) };
        let mut finished = Vec::new();
        let is_accepted = dir.with_start(&mut || {
            for number in 0..run_count {
                let run = self.run_undisturbed(number)?;
                if run.site.is_some() {
                    return Ok(false);
                }
                finished.push(run);
            }
            match &self.judge {
                Judge::Keys(judge) => judge.can_read(&self.runner),
                Judge::Command(judge) => judge.passes_after(&self.runner, &finished),
            }
        });

        self.dir = Some(dir);
        Ok((finished.len() as u64 == run_count).then_some(is_accepted?))
    }

    /// Judges an execution that exited with an error. A kill is to blame only if the program can
    /// start a second time without one.
    pub(super) fn judge_failed_start(&mut self, how: &str) -> TestResult<ProgramFailure> {
        if matches!(self.history.since_start(), [.., previous, _] if previous.was_killed()) {
            self.suspect_last_working();
            if self.history.has_started_twice() || self.undisturbed_starts()?.works_twice {
                return Ok(ProgramFailure::damage(format!(
                    "the program fails after the kill, although a second start works otherwise {how}"
                )));
            }
        }
        let what = if self.kind == ProgramKind::OneTimeJob {
            "the job runs only once, and failed to finish the killed run"
        } else {
            "the program failed"
        };
        Ok(ProgramFailure::Undecided(format!("{what} {how}")))
    }

    /// Whether an execution that has stalled is only idle, as the program is without a kill.
    pub(super) fn is_idle_as_usual(&mut self, stalled: &ProgramExecution) -> TestResult<bool> {
        self.before_idle = self.undisturbed_starts()?.before_idle.clone();
        Ok(self.before_idle.as_ref().is_some_and(|usual| stalled.activity.includes(usual)))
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
        dir.with_start(&mut || match &self.judge {
            Judge::Keys(judge) => judge.differs_from_start(&self.runner),
            Judge::Command(judge) => judge.differs_from_start(&self.runner),
        })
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

    /// Whether the program prints confirmations, but printed none in the cycles.
    fn are_cycles_silent(&self) -> bool {
        self.planner.prints_lines == Some(true)
            && self.counts.oks == 0
            && self.counts.kills > 0
            && self.before_idle.is_none()
    }

    /// Whether the program kept running without a confirmation in all cycles, and is no finished job.
    pub(crate) fn lacks_confirmations(&self) -> bool {
        let is_exit = |it: &PastExecution| it.round != Round::FirstStart && !it.was_killed();
        self.are_cycles_silent() && !self.history.any(is_exit)
    }

    /// Whether the program exits without any work, although it was not seen to finish. That is the
    /// only sign of a stale lock behind `mkdir lock || exit 0`.
    pub(crate) fn may_have_given_up(&self) -> bool {
        let is_tracing = self.runner.supervisor.is_tracing;
        !matches!(self.kind, ProgramKind::Job { resumes: true } | ProgramKind::OneTimeJob)
            && (self.history.has_stopped_working(is_tracing) || self.are_cycles_silent())
    }

    /// Whether `--duration` ended the test before any kill had interrupted the program's work.
    pub(crate) fn has_missed_work(&self) -> bool {
        let mut tested = self.history.all.iter().filter(|it| match it.round {
            Round::FirstStart | Round::Cycle(_) => true,
            Round::Learning => self.first_start.has_every_kind(),
            Round::Restart | Round::LastStart => false,
        });
        if self.kind == ProgramKind::CutShort {
            return !tested.any(|it| it.is_past_startup);
        }
        self.first_start == FirstStartCoverage::OutOfTime
            && !tested.any(|it| it.was_killed() && it.has_changed_file)
    }
}
