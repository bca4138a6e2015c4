//! `beach-crash power -- PROGRAM`: simulates power cuts for the user's own program.
//!
//! `session` runs the steps of a test in order. `recorder` records one run of the program, and the
//! search in `lab::power_loss` chooses the states to check. `judge` builds each state in the
//! `workspace` and runs the user's check on it. `report` prints the causes, and `kept_states` saves
//! a failing state for each.

#[cfg(target_os = "linux")]
mod judge;
#[cfg(target_os = "linux")]
mod kept_states;
#[cfg(target_os = "linux")]
mod recorder;
#[cfg(target_os = "linux")]
mod report;
#[cfg(target_os = "linux")]
mod scripts;
#[cfg(target_os = "linux")]
mod session;
#[cfg(target_os = "linux")]
mod tree;
#[cfg(target_os = "linux")]
mod workspace;

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use crate::cli::{CliResult, CommandError, Output, parse_duration};

/// The options of `power` that apply only to the test of BeachDB itself.
const CAMPAIGN_OPTIONS: [&str; 5] = ["profile", "cycles", "seed", "artifacts", "length"];

/// The options of `power` for testing the user's own program.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Your own program")]
#[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "the test needs ptrace"))]
pub(crate) struct PowerLossArgs {
    /// The working directory of the setup, the program and the check. It must be absent or empty,
    /// because it is rebuilt for every state
    #[arg(long, value_name = "DIR", requires = "program", conflicts_with_all = CAMPAIGN_OPTIONS)]
    dir: Option<PathBuf>,
    /// A shell command that creates the starting contents, which count as durable
    #[arg(long, value_name = "COMMAND")]
    #[arg(requires = "program", conflicts_with_all = CAMPAIGN_OPTIONS)]
    setup: Option<String>,
    /// A shell command that exits with 0 if a state is acceptable. BEACH_PRINTED names a file with
    /// the whole lines that the program had printed before the power cut
    #[arg(long, value_name = "COMMAND", group = "judge")]
    #[arg(requires = "program", conflicts_with_all = CAMPAIGN_OPTIONS)]
    check: Option<String>,
    /// Instead of --check, for a program that prints its operations as for `run`: a shell command
    /// that prints all keys and values in the format of `beach load`
    #[arg(long, value_name = "COMMAND", group = "judge")]
    #[arg(requires = "program", conflicts_with_all = CAMPAIGN_OPTIONS)]
    dump: Option<String>,
    /// Instead of --check, for a program that prints its operations as for `run`: its BeachDB
    /// store, relative to --dir. The setup and the program get the path in BEACH_DB
    #[arg(long, value_name = "DIR", group = "judge")]
    #[arg(requires = "program", conflicts_with_all = CAMPAIGN_OPTIONS)]
    db: Option<PathBuf>,
    /// The disk model that decides the exit status: ext4 with its default options, or only what
    /// POSIX promises
    #[arg(long, default_value = "ext4", value_parser = ["ext4", "posix"])]
    #[arg(requires = "program", conflicts_with_all = CAMPAIGN_OPTIONS)]
    model: String,
    /// How long to wait for the setup, for one check, or for the program's next recorded call
    #[arg(long, value_name = "SECS", default_value = "30", value_parser = parse_duration)]
    #[arg(requires = "program", conflicts_with_all = CAMPAIGN_OPTIONS)]
    wait: Duration,
    /// Leave out of the record and the states every file or directory whose name, or whose path
    /// below --dir, matches GLOB. This option may be repeated
    #[arg(long, value_name = "GLOB", requires = "program", conflicts_with_all = CAMPAIGN_OPTIONS)]
    ignore: Vec<OsString>,
    /// List the recorded calls
    #[arg(long, requires = "program", conflicts_with_all = CAMPAIGN_OPTIONS)]
    calls: bool,
    /// The program to record, and its arguments
    #[arg(last = true, value_name = "PROGRAM", conflicts_with_all = CAMPAIGN_OPTIONS)]
    pub program: Vec<OsString>,
}

/// Tests the program, and prints the result. `duration` limits the checking, in seconds.
#[cfg(target_os = "linux")]
pub(super) fn run(args: &PowerLossArgs, duration: Option<u64>, out: &mut Output) -> CliResult {
    const DURATION_DEFAULT: Duration = Duration::from_secs(60);
    session::run(args, duration.map_or(DURATION_DEFAULT, Duration::from_secs), out)
}

/// Reports that this system cannot run the test.
#[cfg(not(target_os = "linux"))]
pub(super) fn run(_: &PowerLossArgs, _: Option<u64>, _: &mut Output) -> CliResult {
    Err(cannot_trace())
}

fn cannot_trace() -> CommandError {
    no_verdict(
        "recording a program needs ptrace on Linux 5.3 or later, which is not available here",
    )
}

fn no_verdict(reason: impl std::fmt::Display) -> CommandError {
    CommandError::Vacuous(format!("no verdict: {reason}"))
}
