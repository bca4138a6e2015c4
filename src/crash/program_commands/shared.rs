//! The parts of the command line and of the report that the tests which record a program share.

use super::call_line::call_line;
use super::replay::{TO_REPEAT, replay_command};
use crate::cli::{ByteString, CliResult, CommandError, Output, Status, fields};
use crate::crash::INTERRUPT;
use crate::crash::args::TrialArgs;
use crate::crash::recorder::Recorded;
use crate::crash::states::{Effect, Record};
use crate::crash::tester::criterion::Criterion;
use crate::crash::tester::saved_test::Invocation;
use crate::crash::tester::server::SERVER_DOWN;
use crate::crash::tester::trial::{Trial, TrialOptions};
use crate::crash::user_commands::parse_dump;

impl TrialArgs {
    /// Claims the directory, and runs the setup.
    pub(super) fn begin<'a>(&'a self, invocation: &Invocation<'a>) -> CliResult<Trial<'a>> {
        let usage = |message: &str| CommandError::Usage(message.to_owned());
        let criterion = match (&self.check, &self.dump, &self.db) {
            (Some(check), ..) => Criterion::Check(check),
            (_, Some(dump), _) => Criterion::Dump(dump, parse_dump),
            (.., Some(db)) => Criterion::Db(db),
            _ => {
                return Err(usage(
                    "no check named; give --check COMMAND, or --db DIR or --dump COMMAND for a program that prints its operations",
                ));
            }
        };

        Ok(Trial::begin(TrialOptions {
            invocation: invocation.clone(),
            dir: self.dir.as_deref(),
            setup: self.setup.as_deref(),
            wants_tracing: true,
            criterion,
            server: self.server.commands(),
            wait: self.wait,
            ignore: &self.ignore,
            program: &self.program,
            interrupt: INTERRUPT,
        })?)
    }

    /// Prints the calls of the first run, and fails unless that run has succeeded.
    pub(super) fn accept(
        &self,
        trial: &Trial<'_>,
        run: &Recorded,
        out: &mut Output,
    ) -> CliResult<()> {
        if self.calls {
            print_calls(&run.record, out)?;
        }
        Ok(trial.expect_success(run)?)
    }

    /// Prints a rejection. `before` is a sentence for the start of its first line.
    pub(super) fn print_rejection(
        &self,
        before: &str,
        rejection: &str,
        out: &mut Output,
    ) -> CliResult<()> {
        let is_own = self.check.is_some() && !rejection.starts_with(SERVER_DOWN);
        let label = if is_own { "Your check said" } else { "The check found" };
        let mut lines = rejection.trim().lines();
        out.line(format_args!("   {before}{label}: {}", lines.next().unwrap_or_default()))?;
        for line in lines {
            out.line(format_args!("      {line}"))?;
        }
        Ok(())
    }
}

/// The last line of an incomplete test that has found a failure.
pub(super) const MORE_CAUSES: &str = "The search is incomplete, so there may be further causes.";

/// The line of a summary about a check that passes whatever the program has printed.
pub(super) const IGNORES_LINES: &str = "The check takes no printed line as an acknowledgment, so it tested only that the files stay intact.";

/// The advice of a test that found no failure before `--duration` ended it.
pub(super) const MORE_TIME: &str = "the search is incomplete; raise --duration, or leave it out";

/// Saves the test, and returns the command that repeats it.
pub(super) fn save(trial: &mut Trial<'_>) -> CliResult<String> {
    Ok(replay_command(&trial.save(None, Vec::new())?))
}

/// Ends a test that has found these failures.
pub(super) fn end_violated(failures: &str, again: &str, out: &mut Output) -> CliResult {
    out.error(format_args!("{failures}; {TO_REPEAT}"));
    out.command_after_error(again);
    Ok(Status::Violated)
}

/// Lists the whole record, for `--calls`.
fn print_calls(record: &Record, out: &mut Output) -> CliResult<()> {
    for (index, call) in record.calls.iter().enumerate() {
        let (offset, size) = match &call.effect {
            Effect::Write { offset, bytes, .. } => (Some(*offset), Some(bytes.len() as u64)),
            Effect::Resize { size, .. } => (None, Some(*size)),
            _ => (None, None),
        };
        let path = Some(&call.path).filter(|path| !path.is_empty());
        let line = record.printed_line(index).map(ByteString);
        out.report(fields!("call", number: index + 1, verb: call.verb, path, to: &call.to, offset, size, line))?;
        out.line(call_line(index, &record.describe(index), ""))?;
    }
    out.line("")?;
    out.flush_stdout()
}
