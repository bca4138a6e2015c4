//! The tests that record the user's own program: `power` and `disk-full`.

#[cfg(target_os = "linux")]
mod disk_full;
#[cfg(target_os = "linux")]
mod power;
#[cfg(target_os = "linux")]
mod power_report;
#[cfg(target_os = "linux")]
mod shared;

#[cfg(target_os = "linux")]
use std::time::Duration;

use crate::cli::args::crash::{DiskFullArgs, PowerLossArgs};
use crate::cli::{CliResult, Output};

/// Tests a program for power loss, and prints the result. `duration` is in seconds.
#[cfg(target_os = "linux")]
pub(super) fn power(args: &PowerLossArgs, duration: Option<u64>, out: &mut Output) -> CliResult {
    power::run(args, time_limit(duration), out)
}

/// Tests a program on a full disk, and prints the result.
#[cfg(target_os = "linux")]
pub(super) fn disk_full(args: &DiskFullArgs, out: &mut Output) -> CliResult {
    disk_full::run(&args.trial, time_limit(args.duration), out)
}

#[cfg(target_os = "linux")]
fn time_limit(seconds: Option<u64>) -> Duration {
    Duration::from_secs(seconds.unwrap_or(60))
}

#[cfg(not(target_os = "linux"))]
pub(super) fn power(_: &PowerLossArgs, _: Option<u64>, _: &mut Output) -> CliResult {
    cannot_trace()
}

#[cfg(not(target_os = "linux"))]
pub(super) fn disk_full(_: &DiskFullArgs, _: &mut Output) -> CliResult {
    cannot_trace()
}

#[cfg(not(target_os = "linux"))]
fn cannot_trace() -> CliResult {
    let why = crate::lab::program::CANNOT_TRACE.to_owned();
    Err(crate::lab::error::TestError::NoVerdict(why).into())
}
