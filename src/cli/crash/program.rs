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

use crate::cli::args::crash::{FaultArgs, PowerLossArgs};
use crate::cli::{CliResult, Output};
pub(super) use run::run;

/// Tests a program for power loss, and prints the result. `duration` is in seconds.
#[cfg(target_os = "linux")]
pub(super) fn power(args: &PowerLossArgs, duration: Option<u64>, out: &mut Output) -> CliResult {
    power::run(args, duration, out)
}

/// Tests a program on a full disk, and prints the result.
#[cfg(target_os = "linux")]
pub(super) fn disk_full(args: &FaultArgs, out: &mut Output) -> CliResult {
    disk_full::run(&args.trial, args.duration, out)
}

/// Tests a program while its syncs fail, and prints the result.
#[cfg(target_os = "linux")]
pub(super) fn fsync_fails(args: &FaultArgs, out: &mut Output) -> CliResult {
    fsync_fails::run(&args.trial, args.duration, out)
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
