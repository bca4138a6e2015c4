//! Looks at the data that the executions have left behind, and reports a [`DataFinding`].

mod command;
mod keys;

use super::execution::ProgramExecution;
use super::facts::{DataFinding, JudgedBy, KeyChanges};
use crate::lab::error::TestResult;
use crate::lab::evidence::Replay;
use crate::lab::program::commands::CommandRunner;
use crate::lab::program::criterion::Method;
use command::CommandCheck;
use keys::KeyCheck;

pub(crate) const HOW_TO_PRINT: &str = "the program must print each operation before issuing it, print a line `ok` once it is acknowledged, and flush each line (python3 -u, stdbuf -oL)";

pub(super) enum DataCheck {
    Keys(KeyCheck),
    Command(CommandCheck),
}

impl DataCheck {
    /// Looks at the starting contents. The check gets `starting_lines` before the program's own lines.
    pub(super) fn begin(
        method: Method,
        starting_lines: Vec<u8>,
        runner: &CommandRunner,
    ) -> TestResult<DataCheck> {
        Ok(match method {
            Method::Check(command) => {
                DataCheck::Command(CommandCheck::begin(command, starting_lines, runner)?)
            }
            Method::Compare(source) => DataCheck::Keys(KeyCheck::begin(source, runner)?),
        })
    }

    /// Adds the lines of an execution to `BEACH_PRINTED`.
    pub(super) fn add_lines(&mut self, execution: &ProgramExecution) -> TestResult {
        let DataCheck::Command(command) = self else { return Ok(()) };
        command.printed.append(execution.whole_lines())
    }

    /// Returns the contents of `BEACH_PRINTED`.
    pub(super) fn lines(&self) -> TestResult<Vec<u8>> {
        let DataCheck::Command(command) = self else { return Ok(Vec::new()) };
        command.printed.read()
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

    /// Whether `--check` or `--dump` fails on the starting contents.
    pub(super) fn rejects_start(&self) -> bool {
        match self {
            DataCheck::Keys(keys) => keys.rejects_start(),
            DataCheck::Command(command) => !command.accepts_start,
        }
    }

    /// Whether `--check` has rejected the starting contents, and everything since.
    pub(super) fn lacks_files(&self) -> bool {
        matches!(self, DataCheck::Command(command) if !command.has_accepted_data)
    }

    /// Returns the number of keys at the last reading.
    pub(super) fn key_count(&self) -> u64 {
        let DataCheck::Keys(keys) = self else { return 0 };
        keys.contents.pairs.len() as u64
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
