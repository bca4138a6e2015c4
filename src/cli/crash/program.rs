//! The four tests of the user's own program. `run` kills it, and the other three record it, which
//! needs Linux.

#[cfg(target_os = "linux")]
mod disk_full;
#[cfg(target_os = "linux")]
mod fault_search;
#[cfg(target_os = "linux")]
mod fsync_fails;
#[cfg(target_os = "linux")]
mod power;
#[cfg(target_os = "linux")]
mod power_report;
mod run;
#[cfg(target_os = "linux")]
mod shared;
#[cfg(target_os = "linux")]
mod time_limit;

use crate::cli::args::crash::{FaultArgs, PowerLossArgs, RunArgs};
use crate::cli::{CliResult, CommandError, Output};

/// Kills a program, and prints the result.
pub(super) fn run(args: &RunArgs, out: &mut Output) -> CliResult {
    run::run(args, out).map_err(mention_input)
}

/// Tests a program for power loss, and prints the result. `duration` is in seconds.
#[cfg(target_os = "linux")]
pub(super) fn power(args: &PowerLossArgs, duration: Option<u64>, out: &mut Output) -> CliResult {
    power::run(args, duration, out).map_err(mention_input)
}

/// Tests a program on a full disk, and prints the result.
#[cfg(target_os = "linux")]
pub(super) fn disk_full(args: &FaultArgs, out: &mut Output) -> CliResult {
    disk_full::run(&args.trial, args.duration, out).map_err(mention_input)
}

/// Tests a program while its syncs fail, and prints the result.
#[cfg(target_os = "linux")]
pub(super) fn fsync_fails(args: &FaultArgs, out: &mut Output) -> CliResult {
    fsync_fails::run(&args.trial, args.duration, out).map_err(mention_input)
}

#[cfg(not(target_os = "linux"))]
pub(super) fn power(_: &PowerLossArgs, _: Option<u64>, _: &mut Output) -> CliResult {
    cannot_trace()
}

#[cfg(not(target_os = "linux"))]
pub(super) fn disk_full(_: &FaultArgs, _: &mut Output) -> CliResult {
    cannot_trace()
}

#[cfg(not(target_os = "linux"))]
pub(super) fn fsync_fails(_: &FaultArgs, _: &mut Output) -> CliResult {
    cannot_trace()
}

#[cfg(not(target_os = "linux"))]
fn cannot_trace() -> CliResult {
    let why = crate::lab::program::CANNOT_TRACE.to_owned();
    Err(crate::lab::error::TestError::NoVerdict(why).into())
}

/// Explains a missing verdict further, if the user has redirected input that was meant for the program.
fn mention_input(error: CommandError) -> CommandError {
    match error {
        CommandError::Vacuous(message) if has_redirected_input() => CommandError::Vacuous(format!(
            "{message}\n  the program gets no standard input; to give it a file, write: -- sh -c 'PROGRAM < \"$0\"' \"$PWD/FILE\""
        )),
        error => error,
    }
}

#[cfg(unix)]
fn has_redirected_input() -> bool {
    let input = std::io::stdin();
    !std::io::IsTerminal::is_terminal(&input) && crate::runtime::streams::has_unread_bytes(&input)
}

#[cfg(not(unix))]
fn has_redirected_input() -> bool {
    false
}
