//! What all programs share: options, output, exit statuses and signals.
//!
//! Every program starts through `run_parsed`, so that these behave the same everywhere. Code that only
//! one program needs belongs in `commands`, `dump` or `crash`, and this module uses none of them.
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

pub(crate) mod args;
pub(crate) mod exit;
pub(crate) mod finding;
#[cfg(target_family = "wasm")]
mod no_progress;
pub(crate) mod output;
pub(crate) mod path_advice;
#[cfg(not(target_family = "wasm"))]
pub(crate) mod progress;
pub(crate) mod range;
pub(crate) mod scratch;
#[cfg(all(feature = "server", unix))]
pub(crate) mod server_process;
pub(crate) mod signals;
pub(crate) mod terminal_table;
mod text_table;
pub(crate) mod waiting;

use std::ffi::OsString;
use std::process::ExitCode;

use crate::runtime::limits;
use output::IfClosed;

// Re-exports that nearly every command uses.
pub(crate) use crate::text::json::{KeyFields, Nullable};
pub(crate) use crate::text::units::{counted, plural, size};
pub(crate) use crate::text::{ByteString, Decoder, Encoding, ValueDecoder, encode, fields};
pub(crate) use args::Common;
pub(crate) use exit::{CliResult, CommandError, Status};
#[cfg(target_family = "wasm")]
pub(crate) use no_progress::NoBar as ProgressBar;
pub(crate) use output::Output;
#[cfg(not(target_family = "wasm"))]
pub(crate) use progress::ProgressBar;
pub(crate) use signals::ShutdownGuard;
pub(crate) use text_table::TextTable;

/// Runs a program other than `beach` with these arguments, the program's name first.
pub(crate) fn run_program<A: args::ProgramArgs>(
    words: impl IntoIterator<Item = OsString>,
    common: fn(&A) -> &Common,
    work: impl FnOnce(&A, &mut Output) -> CliResult,
) -> ExitCode {
    let work = |parsed: &args::Parsed<A>, out: &mut Output| {
        out.set_if_closed(parsed.if_closed);
        for ignored in parsed.ignored(common(&parsed.args)) {
            out.warn(ignored);
        }
        work(&parsed.args, out)
    };
    run_parsed(args::parse(words), |parsed| common(&parsed.args), work)
}

/// Runs a binary once its arguments are parsed; clap itself prints help, version and usage errors.
pub(crate) fn run_parsed<A>(
    parsed: Result<A, clap::Error>,
    common: impl Fn(&A) -> &args::Common,
    work: impl FnOnce(&A, &mut Output) -> CliResult,
) -> ExitCode {
    output::terminal::enable_escape_sequences();
    let args = match parsed {
        Ok(args) => args,
        Err(error) => {
            let printed = output::print_help(&error);
            return match printed.map_err(CommandError::output) {
                Err(failure) if !error.use_stderr() && !failure.is_quiet() => {
                    finish_command(Err(failure), &mut Output::standard(&args::Common::default()))
                        .into()
                }
                // Ignore a failure to print the usage error: if standard error is closed, it cannot
                // be reported.
                _ => u8::try_from(error.exit_code()).unwrap_or(Status::Usage.code()).into(),
            };
        }
    };

    let mut out = Output::standard(common(&args));
    limits::raise_open_files();
    let ready = signals::install().map_err(CommandError::trying("install signal handlers"));
    let outcome = ready.and_then(|()| work(&args, &mut out));
    let outcome = outcome.and_then(|status| out.end_decoding(status));
    signals::end(finish_command(outcome, &mut out))
}

/// Flushes the output, reports the error if there is one, and returns the exit status. Every binary
/// ends here.
pub(crate) fn finish_command(outcome: CliResult, out: &mut Output) -> u8 {
    let status_so_far = outcome.as_ref().copied().unwrap_or(out.status_so_far());
    let flushed = out.flush_stdout();
    let failure = match (outcome, flushed) {
        (Ok(status), Ok(())) => return status.code(),
        (Err(failure), _) | (Ok(_), Err(failure)) => failure,
    };
    if failure.code() == exit::CLOSED_PIPE && out.if_closed() != IfClosed::Stops {
        return status_so_far.code();
    }

    let is_reported = matches!(&failure, CommandError::Engine(it) if path_advice::report(out, it));
    if !is_reported && !failure.is_quiet() {
        out.error(&failure);
    }
    failure.code()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{self, Write};

    /// Standard output whose flush fails with the given error.
    struct FailingWriter(io::ErrorKind);

    impl Write for FailingWriter {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Ok(0)
        }

        fn flush(&mut self) -> io::Result<()> {
            Err(self.0.into())
        }
    }

    fn exit_code(outcome: CliResult, flush: io::ErrorKind) -> u8 {
        let mut out =
            Output::into(Box::new(FailingWriter(flush)), Box::new(io::sink()), false, false);
        finish_command(outcome, &mut out)
    }

    /// A command's error takes precedence over an error from flushing the output. A flush error
    /// takes precedence over success.
    #[test]
    fn a_command_error_outranks_a_flush_error_which_outranks_success() {
        let corruption = || Err(CommandError::Corrupt("the dump is cut".to_owned()));
        assert_eq!(exit_code(Ok(Status::Done), io::ErrorKind::BrokenPipe), 141);
        assert_eq!(exit_code(Ok(Status::Done), io::ErrorKind::StorageFull), 5);
        assert_eq!(exit_code(corruption(), io::ErrorKind::BrokenPipe), 3);
        assert_eq!(exit_code(corruption(), io::ErrorKind::StorageFull), 3);
        assert_eq!(exit_code(Err(CommandError::Signal(2)), io::ErrorKind::BrokenPipe), 130);
        let mut out = Output::into(Box::new(Vec::new()), Box::new(io::sink()), false, false);
        assert_eq!(finish_command(Ok(Status::Losses), &mut out), 6);
    }
}
