//! The arguments of the tests that record the user's own program: `power` and `disk-full`.

#[cfg(target_os = "linux")]
mod disk_full;
#[cfg(target_os = "linux")]
mod power;
#[cfg(target_os = "linux")]
mod power_report;
#[cfg(target_os = "linux")]
mod shared;

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use super::user_commands::ServerArgs;
use crate::cli::{CliResult, Output, parse_duration};

/// The options of `power` that apply only to the test of BeachDB itself.
const CAMPAIGN_OPTIONS: [&str; 5] = ["profile", "cycles", "seed", "artifacts", "length"];

/// The options of `power` that apply only to the test of a program.
const PROGRAM_OPTIONS: [&str; 13] = [
    "dir",
    "setup",
    "check",
    "dump",
    "db",
    "server",
    "ready",
    "wait",
    "ignore",
    "calls",
    "require_complete",
    "model",
    "program",
];

/// The options that `power` and `disk-full` share.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Your own program")]
#[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "the test needs ptrace"))]
pub(crate) struct TrialArgs {
    /// The working directory of the setup, the program and the check. It must be absent or empty,
    /// because it is rebuilt for every state
    #[arg(long, value_name = "DIR", requires = "program")]
    dir: Option<PathBuf>,
    /// A shell command that creates the starting contents, which count as durable
    #[arg(long, value_name = "COMMAND", requires = "program")]
    setup: Option<String>,
    /// A shell command that exits with 0 if a state is acceptable. BEACH_PRINTED names a file with
    /// the whole lines that the program had printed before the crash
    #[arg(long, value_name = "COMMAND", group = "judge", requires = "program")]
    check: Option<String>,
    /// A shell command that prints all keys and values in the format of `beach load`. Use it in place
    /// of --check if the program prints its operations, as `beach-crash help run` describes
    #[arg(long, value_name = "COMMAND", group = "judge", requires = "program")]
    dump: Option<String>,
    /// The program's BeachDB store, relative to --dir. Use it in place of --check if the program
    /// prints its operations, as `beach-crash help run` describes. The setup and the program get the
    /// path in BEACH_DB
    #[arg(long, value_name = "DIR", group = "judge", requires = "program")]
    db: Option<PathBuf>,
    #[command(flatten)]
    server: ServerArgs,
    /// How long to wait for the setup, for one check, or for the program's next recorded call
    #[arg(long, value_name = "SECS", default_value = "30", value_parser = parse_duration, requires = "program")]
    wait: Duration,
    /// Leave out of the record and the states every file or directory whose name, or whose path
    /// below --dir, matches GLOB. This option may be repeated
    #[arg(long, value_name = "GLOB", requires = "program")]
    ignore: Vec<OsString>,
    /// List the recorded calls
    #[arg(long, requires = "program")]
    calls: bool,
    /// Exit with 4 instead of 0 if the time ran out before the test was complete
    #[arg(long, requires = "program")]
    require_complete: bool,
    /// The program to record, and its arguments
    #[arg(last = true, value_name = "PROGRAM")]
    pub program: Vec<OsString>,
}

/// The options of `power` for testing the user's own program.
#[derive(Clone, Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("own").args(PROGRAM_OPTIONS).multiple(true).conflicts_with_all(CAMPAIGN_OPTIONS))]
#[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "the test needs ptrace"))]
pub(crate) struct PowerLossArgs {
    #[command(flatten)]
    pub trial: TrialArgs,
    /// The disk model that decides the exit status: ext4 with its default options, or only what
    /// POSIX promises
    #[arg(long, default_value = "ext4", value_parser = ["ext4", "posix"])]
    #[arg(requires = "program", help_heading = "Your own program")]
    model: String,
}

/// The arguments of `disk-full`.
#[derive(Clone, Debug, clap::Args)]
#[command(mut_arg("program", |it| it.required(true)))]
#[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "the test needs ptrace"))]
pub(crate) struct DiskFullArgs {
    /// Start no further run of the program after SECS seconds [default: 60]
    #[arg(long, value_name = "SECS")]
    duration: Option<u64>,
    #[command(flatten)]
    trial: TrialArgs,
}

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
