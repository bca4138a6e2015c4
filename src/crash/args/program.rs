//! The arguments of the tests of the user's own program.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use crate::crash::tester::kill::kill_point::KillPoint;
use crate::text::parse_duration;

/// The options of `power` that apply only to the test of BeachDB itself.
const CAMPAIGN_OPTIONS: [&str; 5] = ["profile", "cycles", "seed", "artifacts", "length"];

/// The options of `power` that apply only to the test of a program.
const PROGRAM_OPTIONS: [&str; 12] = [
    "dir", "setup", "check", "dump", "db", "server", "ready", "wait", "ignore", "calls", "model",
    "program",
];

/// The options of `run` for testing the user's own program.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Your own program")]
pub(crate) struct ProgramArgs {
    /// A shell command that creates the starting contents, before the program's first run
    #[arg(long, value_name = "COMMAND", requires = "program")]
    pub setup: Option<String>,
    /// The store to test. The test works on a copy, whose path a program gets in BEACH_DB [default:
    /// a new store]
    #[arg(long, value_name = "DIR", conflicts_with = "dump", help_heading = None::<&str>)]
    pub db: Option<PathBuf>,
    /// To test another database: a shell command that prints all its keys and values in the format
    /// of `beach load`
    #[arg(long, value_name = "COMMAND", requires = "program")]
    pub dump: Option<String>,
    /// To test any other program: a shell command that exits with 0 if the program's files are
    /// acceptable. BEACH_PRINTED names a file with the lines that the program has printed on the way
    /// to those files
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["db", "dump"], requires = "program")]
    pub check: Option<String>,
    #[command(flatten)]
    pub server: ServerArgs,
    /// Always kill at this point, 10 times by default: 12:fdatasync:2 is the second fdatasync after
    /// the 12th `ok`, and 12:350us is 350 microseconds after that `ok`. 12:write:2:half ends a large write
    /// halfway. With --check, every printed line counts as an `ok`. Several points, separated by
    /// commas, kill consecutive cycles, and the data is checked only after the last point
    #[arg(long, value_name = "POINT", value_delimiter = ',', requires = "program")]
    pub kill_at: Vec<KillPoint>,
    /// Do not trace system calls with ptrace; kill only at random moments, and do not guard the files
    /// outside the test's directory
    #[arg(long, requires = "program")]
    pub no_trace: bool,
    /// The program never exits. Its first run is stopped after --wait, and a restart once it has shown that
    /// it works
    #[arg(long, requires = "program")]
    pub service: bool,
    /// How long the program and each command may run. A program hangs if it changes no file for this time
    /// after a kill. Give a number of seconds, or a duration such as 2m
    #[arg(long, value_name = "SECS", default_value = "30", value_parser = parse_duration, requires = "program")]
    pub wait: Duration,
    /// Let the program change the files that match GLOB, and make no kill at its calls on them. GLOB is a
    /// name, a path below the test's directory, or a path outside. This option may be repeated
    #[arg(long, value_name = "GLOB", requires = "program")]
    pub ignore: Vec<OsString>,
    /// The program to kill, and its arguments
    #[arg(last = true, value_name = "PROGRAM")]
    pub program: Vec<OsString>,
}

/// The options that `power`, `disk-full` and `fsync-fails` share.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Your own program")]
#[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "the test needs ptrace"))]
pub(crate) struct TrialArgs {
    /// The working directory of the setup, the program and the check. It must be absent or empty,
    /// because it is rebuilt for every state [default: a temporary directory, which is kept only after a
    /// failure]
    #[arg(long, value_name = "DIR", requires = "program")]
    pub dir: Option<PathBuf>,
    /// A shell command that creates the starting contents, which count as durable
    #[arg(long, value_name = "COMMAND", requires = "program")]
    pub setup: Option<String>,
    /// A shell command that exits with 0 if a state is acceptable. BEACH_PRINTED names a file with
    /// the whole lines that the program had printed before the crash
    #[arg(long, value_name = "COMMAND", group = "judge", requires = "program")]
    pub check: Option<String>,
    /// A shell command that prints all keys and values in the format of `beach load`. Use it in place
    /// of --check if the program prints its operations, as `beach-crash help run` describes
    #[arg(long, value_name = "COMMAND", group = "judge", requires = "program")]
    pub dump: Option<String>,
    /// The program's BeachDB store. Use it in place of --check if the program prints its operations, as
    /// `beach-crash help run` describes. An existing store is copied into the test's directory, and all
    /// commands get the path in there in BEACH_DB
    #[arg(long, value_name = "DIR", group = "judge", requires = "program")]
    pub db: Option<PathBuf>,
    #[command(flatten)]
    pub server: ServerArgs,
    /// How long to wait for the setup, for one check, or for the program's next recorded call
    #[arg(long, value_name = "SECS", default_value = "30", value_parser = parse_duration, requires = "program")]
    pub wait: Duration,
    /// Let the program change the files that match GLOB, and leave them out of the record and the states.
    /// GLOB is a name, a path below the test's directory, or a path outside. This option may be repeated
    #[arg(long, value_name = "GLOB", requires = "program")]
    pub ignore: Vec<OsString>,
    /// List the recorded calls
    #[arg(long, requires = "program")]
    pub calls: bool,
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
    pub model: String,
}

/// The arguments of `disk-full` and `fsync-fails`.
#[derive(Clone, Debug, clap::Args)]
#[command(mut_arg("program", |it| it.required(true)))]
#[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "the test needs ptrace"))]
pub(crate) struct FaultArgs {
    /// Start no further run of the program after SECS seconds. A test that this cuts short exits with 4
    #[arg(long, value_name = "SECS", value_parser = super::parse_seconds)]
    pub duration: Option<u64>,
    #[command(flatten)]
    pub trial: TrialArgs,
}

/// The options that describe the user's server.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ServerArgs {
    /// A shell command that runs a server. The server is started before the program, and again
    /// before each check. A server that does not come up after a crash fails the test
    #[arg(
        long,
        value_name = "COMMAND",
        requires = "ready",
        requires = "program",
        allow_hyphen_values = true
    )]
    pub server: Option<String>,
    /// A shell command that exits with 0 once that server answers
    #[arg(long, value_name = "COMMAND", requires = "server", allow_hyphen_values = true)]
    pub ready: Option<String>,
}

/// The arguments of the hidden subcommand `with-server`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct WithServerArgs {
    /// The shell command that runs the server
    #[arg(long, allow_hyphen_values = true)]
    pub server: String,
    /// The shell command that exits with 0 once the server answers
    #[arg(long, allow_hyphen_values = true)]
    pub ready: String,
    /// The directory of the server's log
    #[arg(long)]
    pub dir: PathBuf,
    /// The shell command to run then
    #[arg(long, allow_hyphen_values = true, required_unless_present = "program")]
    pub shell: Option<String>,
    /// The program to run then, and its arguments
    #[arg(last = true)]
    pub program: Vec<OsString>,
}
