//! Looks at the data that the executions have left behind, and reports a [`DataFinding`].

mod command;
mod keys;

use std::path::Path;

use super::execution::ProgramExecution;
use super::facts::{DataFinding, JudgedBy, KeyChanges};
use super::history::PastExecution;
use crate::lab::error::TestResult;
use crate::lab::evidence::Replay;
use crate::lab::program::commands::CommandRunner;
use crate::lab::program::contents::ContentSource;
use crate::lab::program::criterion::Method;
use command::CommandCheck;
use keys::KeyCheck;

pub(crate) const HOW_TO_PRINT: &str = "the program must print each operation before issuing it, print a line `ok` once it is acknowledged, and flush each line (python3 -u, stdbuf -oL)";

pub(super) enum DataCheck<'m> {
    Keys(KeyCheck<'m>),
    Command(CommandCheck<'m>),
}

impl<'m> DataCheck<'m> {
    /// The check gets `starting_lines` before the program's own lines.
    pub(super) fn new(method: &'m Method, starting_lines: &[u8]) -> TestResult<DataCheck<'m>> {
        Ok(match method {
            Method::Check(command) => {
                DataCheck::Command(CommandCheck::new(command, starting_lines)?)
            }
            Method::Compare(source) => DataCheck::Keys(KeyCheck::new(source)),
        })
    }

    /// Looks at the starting contents, before the first execution.
    pub(super) fn examine_start(&mut self, runner: &CommandRunner) -> TestResult {
        match self {
            DataCheck::Keys(keys) => keys.examine_start(runner),
            DataCheck::Command(command) => command.examine_start(runner),
        }
    }

    /// Adds the lines of an execution to `BEACH_PRINTED`.
    pub(super) fn add_lines(&mut self, execution: &ProgramExecution) -> TestResult {
        let DataCheck::Command(command) = self else { return Ok(()) };
        command.printed.append(execution.trace.output.whole_lines())
    }

    /// Returns the lines that belong to the data from before the suspects, and to the present data. A
    /// comparison of keys uses only the lines since the last check.
    pub(super) fn lines(
        &self,
        suspects: &[PastExecution],
        unchecked: &[ProgramExecution],
    ) -> TestResult<(Vec<u8>, Vec<u8>)> {
        let DataCheck::Command(command) = self else {
            let lines = unchecked.iter().flat_map(|it| it.trace.output.whole_lines());
            return Ok((Vec::new(), lines.copied().collect()));
        };
        let lines = command.printed.read()?;
        let suspected_size: usize = suspects.iter().map(|it| it.printed_size).sum();
        Ok((lines[..lines.len().saturating_sub(suspected_size)].to_vec(), lines))
    }

    /// Returns the path of the store, with `--db`.
    pub(super) fn store(&self) -> Option<&'m Path> {
        match self {
            DataCheck::Keys(KeyCheck { source: ContentSource::Store(dir), .. }) => Some(dir),
            _ => None,
        }
    }

    /// Looks at the data after the executions since the last check. `was_killed` is whether one of them
    /// ended with a kill, and `follows_kill` whether any kill may explain a garbled dump.
    pub(super) fn check(
        &mut self,
        runner: &CommandRunner,
        executions: &mut [ProgramExecution],
        was_killed: bool,
        follows_kill: bool,
    ) -> TestResult<DataFinding> {
        match self {
            DataCheck::Keys(keys) => keys.check(runner, executions, was_killed, follows_kill),
            DataCheck::Command(command) => command.check(runner, executions),
        }
    }

    /// Forgets the executions so far, because the starting contents were restored.
    pub(super) fn reset(&mut self) -> TestResult {
        match self {
            DataCheck::Keys(keys) => keys.reset(),
            DataCheck::Command(command) => command.reset()?,
        }
        Ok(())
    }

    /// Whether the check or the dump succeeds on the data of only these executions.
    pub(super) fn passes_after(
        &self,
        runner: &CommandRunner,
        executions: &[ProgramExecution],
    ) -> TestResult<bool> {
        match self {
            DataCheck::Keys(keys) => keys.can_read(runner),
            DataCheck::Command(command) => command.passes_after(runner, executions),
        }
    }

    /// Whether the data is seen to differ from the starting contents.
    pub(super) fn differs_from_start(&self, runner: &CommandRunner) -> TestResult<bool> {
        match self {
            DataCheck::Keys(keys) => keys.differs_from_start(runner),
            DataCheck::Command(command) => command.differs_from_start(runner),
        }
    }

    pub(super) fn judged_by(&self) -> JudgedBy {
        match self {
            DataCheck::Keys(keys) if keys.source.is_dump() => JudgedBy::Dump,
            DataCheck::Keys(_) => JudgedBy::Db,
            DataCheck::Command(_) => JudgedBy::Check,
        }
    }

    /// Whether `--check` or `--dump` has ever succeeded.
    pub(super) fn has_command_passed(&self) -> bool {
        match self {
            DataCheck::Keys(keys) => keys.has_dump_passed(),
            DataCheck::Command(command) => command.has_ever_passed(),
        }
    }

    /// Whether `--check` has rejected the starting contents, and everything since.
    pub(super) fn lacks_files(&self) -> bool {
        matches!(self, DataCheck::Command(command) if !command.has_accepted_data)
    }

    pub(super) fn key_changes(&self) -> KeyChanges {
        let DataCheck::Keys(keys) = self else { return KeyChanges::default() };
        keys.changes
    }

    /// Returns the figures of the WAL replay from the last open of a BeachDB store.
    pub(super) fn take_replay(&mut self) -> Option<Replay> {
        let DataCheck::Keys(keys) = self else { return None };
        keys.contents.replay.take()
    }
}
