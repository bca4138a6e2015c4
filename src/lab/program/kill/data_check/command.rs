//! Runs the user's `--check` command.

use std::path::Path;

use crate::lab::error::TestResult;
use crate::lab::program::commands::{CommandRunner, UserCommand};
use crate::lab::program::kill::activity::Activity;
use crate::lab::program::kill::execution::{Aim, ProgramExecution, StartGoal, WholeStart};
use crate::lab::program::kill::facts::DataFinding;
use crate::lab::program::printed::PrintedFile;

pub(crate) struct CommandCheck {
    command: UserCommand,
    /// The lines that the setup has written to `BEACH_PRINTED`.
    starting_lines: Vec<u8>,
    /// The starting lines, and the whole lines of all executions since.
    pub(super) printed: PrintedFile,
    pub(super) accepts_start: bool,
    /// Whether the check has passed since the directory had its starting contents.
    pub(super) has_accepted_data: bool,
    /// The calls of the first killed start whose data the check has accepted.
    first_accepted: Option<Activity>,
}

impl CommandCheck {
    /// Runs the check on the starting contents. It may fail until the program has created its files.
    pub(super) fn begin(
        command: UserCommand,
        starting_lines: Vec<u8>,
        runner: &CommandRunner,
    ) -> TestResult<CommandCheck> {
        let printed = PrintedFile::create(&starting_lines)?;
        let accepts_start = runner.rejection(&command, &[printed.variable()])?.is_none();
        Ok(CommandCheck {
            command,
            starting_lines,
            printed,
            accepts_start,
            has_accepted_data: accepts_start,
            first_accepted: None,
        })
    }

    /// Forgets the executions so far, because the starting contents were restored.
    pub(super) fn reset(&mut self) -> TestResult {
        self.printed = PrintedFile::create(&self.starting_lines)?;
        self.has_accepted_data = self.accepts_start;
        Ok(())
    }

    /// Whether the check accepts the present contents together with the lines so far.
    pub(crate) fn passes(&self, runner: &CommandRunner) -> TestResult<bool> {
        Ok(self.run(runner)?.is_none())
    }

    /// Whether the check accepted the starting contents, but now fails without any printed line.
    pub(super) fn differs_from_start(&self, runner: &CommandRunner) -> TestResult<bool> {
        Ok(self.accepts_start && !self.passes_after(runner, &[])?)
    }

    /// Whether the check accepts the present contents together with the lines of only these executions.
    pub(super) fn passes_after(
        &self,
        runner: &CommandRunner,
        executions: &[ProgramExecution],
    ) -> TestResult<bool> {
        let mut printed = PrintedFile::create(&self.starting_lines)?;
        for execution in executions {
            printed.append(execution.whole_lines())?;
        }
        Ok(runner.rejection(&self.command, &[printed.variable()])?.is_none())
    }

    pub(super) fn has_ever_passed(&self) -> bool {
        self.command.has_passed()
    }

    /// Whether the check is known to run without a look at the printed lines.
    pub(crate) fn ignores_lines(&self, runner: &CommandRunner) -> TestResult<bool> {
        if self.command.text.contains("BEACH_PRINTED") {
            return Ok(false);
        }
        let Some(was_read) = watch_reads(self.printed.path()) else { return Ok(false) };
        Ok(self.passes(runner)? && !was_read())
    }

    /// Checks the data after the executions since the last check.
    ///
    /// A failed check is not repeated, because its first run may have changed the data.
    pub(super) fn check(
        &mut self,
        runner: &CommandRunner,
        executions: &[ProgramExecution],
    ) -> TestResult<DataFinding> {
        let Some(rejection) = self.run(runner)? else {
            self.has_accepted_data = true;
            if self.first_accepted.is_none() {
                let killed = executions.iter().find(|it| it.killed_step.is_some());
                self.first_accepted = killed.map(|it| it.activity.clone());
            }
            return Ok(DataFinding::Acceptable);
        };
        if !self.has_accepted_data && executions.iter().all(|it| self.is_too_early(it)) {
            return Ok(DataFinding::NotCreatedYet);
        }
        Ok(DataFinding::Rejected(rejection))
    }

    /// Whether a start may have ended before it had created the files that the check needs.
    fn is_too_early(&self, execution: &ProgramExecution) -> bool {
        let has_created_files = match execution.plan.aim {
            Aim::Whole(WholeStart { goal: StartGoal::Restart { .. }, .. }) | Aim::Finish { .. } => {
                true
            }
            Aim::Whole(_) => {
                self.first_accepted.as_ref().is_some_and(|it| execution.activity.includes(it))
            }
            Aim::FirstStart | Aim::Confirmation | Aim::Progress => execution.has_started,
            _ => return false,
        };
        !self.command.has_passed() || (execution.site.is_some() && !has_created_files)
    }

    /// Returns the rejection of the check, indented for an error message.
    fn run(&self, runner: &CommandRunner) -> TestResult<Option<String>> {
        let rejection = runner.rejection(&self.command, &[self.printed.variable()])?;
        Ok(rejection.map(|text| text.replace('\n', "\n  ")))
    }
}

/// Returns a function that tells whether a file has been read since, if the system can tell that.
#[cfg(target_os = "linux")]
fn watch_reads(path: &Path) -> Option<impl Fn() -> bool> {
    let watch = crate::vfs::os::read_watch::ReadWatch::new()?;
    watch.add(path).then_some(move || watch.take_event())
}

#[cfg(not(target_os = "linux"))]
fn watch_reads(_: &Path) -> Option<fn() -> bool> {
    None
}
