//! Runs the user's `--check` command.

use crate::lab::error::TestResult;
use crate::lab::program::commands::{CommandRunner, UserCommand};
use crate::lab::program::kill::activity::Activity;
use crate::lab::program::kill::execution::ProgramExecution;
use crate::lab::program::kill::facts::DataFinding;
use crate::lab::program::kill::history::Round;
use crate::lab::program::printed::PrintedFile;

pub(crate) struct CommandCheck<'m> {
    pub(in crate::lab::program::kill) command: &'m UserCommand,
    /// The lines that the setup has written to `BEACH_PRINTED`.
    starting_lines: Vec<u8>,
    /// The starting lines, and the whole lines of all executions since.
    pub(in crate::lab::program::kill) printed: PrintedFile,
    accepts_start: bool,
    /// Whether the check has passed since the directory had its starting contents.
    pub(super) has_accepted_data: bool,
    /// The calls of the first killed start whose data the check has accepted.
    first_accepted: Option<Activity>,
}

impl<'m> CommandCheck<'m> {
    pub(super) fn new(
        command: &'m UserCommand,
        starting_lines: &[u8],
    ) -> TestResult<CommandCheck<'m>> {
        Ok(CommandCheck {
            command,
            starting_lines: starting_lines.to_vec(),
            printed: PrintedFile::create(starting_lines)?,
            accepts_start: false,
            has_accepted_data: false,
            first_accepted: None,
        })
    }

    /// Runs the check on the starting contents. It may fail until the program has created its files.
    pub(super) fn examine_start(&mut self, runner: &CommandRunner) -> TestResult {
        self.accepts_start = self.run(runner)?.is_none();
        self.has_accepted_data = self.accepts_start;
        Ok(())
    }

    /// Forgets the executions so far, because the starting contents were restored.
    pub(super) fn reset(&mut self) -> TestResult {
        self.printed = PrintedFile::create(&self.starting_lines)?;
        self.has_accepted_data = self.accepts_start;
        Ok(())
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
            printed.append(execution.trace.output.whole_lines())?;
        }
        Ok(runner.rejection(self.command, &[printed.variable()])?.is_none())
    }

    pub(super) fn has_ever_passed(&self) -> bool {
        self.command.has_passed()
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
                let killed = executions.iter().find(|it| it.killed_step().is_some());
                self.first_accepted = killed.map(|it| it.trace.activity.clone());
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
        let trace = &execution.trace;
        let has_created_files = match execution.round {
            Round::Cycle(_) | Round::Control => return false,
            Round::Learning | Round::FirstStart => {
                self.first_accepted.as_ref().is_some_and(|it| trace.activity.includes(it))
            }
            Round::Restart => true,
            Round::LastStart => trace.has_started,
        };
        !self.command.has_passed() || (execution.kill().is_some() && !has_created_files)
    }

    /// Returns the rejection of the check, indented for an error message.
    fn run(&self, runner: &CommandRunner) -> TestResult<Option<String>> {
        let rejection = runner.rejection(self.command, &[self.printed.variable()])?;
        Ok(rejection.map(|text| text.replace('\n', "\n  ")))
    }
}
