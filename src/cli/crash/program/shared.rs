//! The parts of the command line and of the report that the tests which record a program share.

use std::path::Path;

use crate::cli::args::crash::TrialArgs;
use crate::cli::crash::INTERRUPT;
use crate::cli::crash::user_commands::parse_dump;
use crate::cli::{ByteString, CliResult, CommandError, Output, Status, counted, fields, plural};
use crate::lab::power_loss::{Effect, Record};
use crate::lab::program::criterion::Criterion;
use crate::lab::program::recorder::Recorded;
use crate::lab::program::server::SERVER_DOWN;
use crate::lab::program::trial::{Trial, TrialOptions};
use crate::text::excerpt;

impl TrialArgs {
    /// Claims the directory, and runs the setup.
    pub(super) fn begin(&self) -> CliResult<Trial<'_>> {
        let usage = |message: &str| CommandError::Usage(message.to_owned());
        let dir = self.dir.as_deref().ok_or_else(|| {
            usage(
                "no directory named; give --dir DIR, an absent or empty directory for the program",
            )
        })?;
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
            dir,
            setup: self.setup.as_deref(),
            setup_variables: &[],
            criterion,
            server: self.server.commands(),
            wait: self.wait,
            ignore: &self.ignore,
            program: &self.program,
            interrupt: INTERRUPT,
        })?)
    }

    /// Prints the notices and the calls of the first run, and fails unless that run has succeeded.
    pub(super) fn accept(
        &self,
        trial: &Trial<'_>,
        run: &Recorded,
        out: &mut Output,
    ) -> CliResult<()> {
        if !run.has_hung {
            for notice in &run.notices {
                out.warn(notice);
            }
        }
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

    /// Ends a test that found no failure, but did not try everything.
    pub(super) fn end_incomplete(&self, out: &mut Output) -> CliResult {
        out.line("No failure was found so far, but the search is incomplete.")?;
        if self.require_complete {
            return Err(CommandError::Vacuous("no verdict: the search is incomplete".to_owned()));
        }
        Ok(Status::Done)
    }
}

/// The last line of an incomplete test that has found a failure.
pub(super) const MORE_CAUSES: &str = "The search is incomplete, so there may be further causes.";

/// Returns the sentence that names a kept state, and the server's log if that is kept beside it.
pub(super) fn where_kept(state: &Path) -> String {
    let log = state.with_extension("log");
    if !log.exists() {
        return format!("The state is kept in {}.", state.display());
    }
    format!("The state is kept in {}, and the server's log in {}.", state.display(), log.display())
}

/// Says how many states passed only because `--dump` cannot read a new database.
pub(super) fn print_forgiven(count: u64, out: &mut Output) -> CliResult<()> {
    if count == 0 {
        return Ok(());
    }
    let states = counted(count, "state");
    out.line(format_args!("The dump failed in {states} before the first `ok`. These count as passes, because it also fails on the starting contents."))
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
        out.line(call_line(index, &describe(record, index), ""))?;
    }
    out.line("")?;
    out.flush_stdout()
}

/// Formats the line of a call with this description.
pub(super) fn call_line(index: usize, description: &str, remark: &str) -> String {
    let separator = if remark.is_empty() { "" } else { "    " };
    format!("{:>7}  {description}{separator}{remark}", index + 1)
}

pub(super) fn describe(record: &Record, index: usize) -> String {
    let call = &record.calls[index];
    let mut text = call.verb.to_owned();
    if !call.path.is_empty() {
        text += &format!(" {}", call.path);
    }
    if let Some(to) = &call.to {
        text += &format!(" -> {to}");
    }
    match &call.effect {
        Effect::Write { offset, bytes, .. } => {
            text += &format!(", {} at offset {offset}", plural(bytes.len() as u64, "byte"));
        }
        Effect::Resize { size, .. } => text += &format!(" to {}", plural(*size, "byte")),
        Effect::SetAttributes { attributes, .. } if call.verb == "chmod" => {
            text += &format!(" to {:o}", attributes.mode);
        }
        _ => {
            if let Some(line) = record.printed_line(index) {
                text += &format!(" \"{}\"", excerpt(line));
            }
        }
    }
    text
}
