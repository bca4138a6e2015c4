//! The arguments of `beach-crash`.

mod help;
mod program;
#[cfg(all(feature = "server", unix))]
mod servers;

use std::path::PathBuf;

use clap::{Parser, Subcommand, ValueEnum};

use crate::cli::args::Common;
use crate::text::parse_duration;

pub(crate) use program::*;
#[cfg(all(feature = "server", unix))]
pub(crate) use servers::*;

/// Crash-test your own program or BeachDB itself, and check that no acknowledged write is lost
#[derive(Clone, Debug, Parser)]
#[command(name = "beach-crash")]
pub(crate) struct CrashArgs {
    #[command(flatten)]
    pub common: Common,
    #[command(subcommand)]
    pub verb: CrashVerb,
}

/// The subcommands of `beach-crash`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum CrashVerb {
    /// Kill BeachDB or your own program with SIGKILL, then check its data; exit 7 on lost, torn or
    /// unexpected data
    ///
    /// The test runs in --dir or in a temporary directory. With --db, it works on a copy of your store. It
    /// never uses the store in your BEACH_DB. Without a program, BeachDB itself is killed and verified.
    ///
    /// To test your own program, in any language, put its command after `--`. The program must write to the
    /// store that the test names in BEACH_DB, or to any database that --dump can print. Before each
    /// operation, it must print that operation to
    /// standard output, unbuffered, in the format of `beach apply`. It must print a line `ok` once
    /// the database has acknowledged all operations so far:
    ///
    /// echo '{"op":"put","key":"a","value":"'$BEACH_SEED'"}'
    ///
    /// beach put a $BEACH_SEED && echo ok
    ///
    /// For a program that is not a key-value store, give --check instead. The program may then print
    /// anything.
    ///
    /// The test records one run, judges every state that a kill of that run can leave, and restarts the
    /// program on each of them. It does the same for a sample of second kills, during those restarts. It also kills the program and its child processes for real. Each start gets
    /// another number in BEACH_SEED. The program must exit within --wait, unless you give --service, and it
    /// must neither fail nor hang after a kill. The test stops the program before it
    /// changes an existing file outside the test's directory, and then exits with 4. To test power loss, use `power`.
    #[command(override_usage = "beach-crash run [OPTIONS] [--db <DIR>]
       beach-crash run [OPTIONS] [--db <DIR>|--dump <CMD>|--check <CMD>]
           -- <PROGRAM>...")]
    Run(RunArgs),
    /// Simulate power losses to find missing fsyncs in your own program, or in BeachDB; exit 7 if a
    /// state fails its check
    ///
    /// To test your own program, in any language, put its command after `--`. The program runs once,
    /// and its changes to the test's directory are recorded. The states that a power loss could leave are then
    /// built in there, and --check judges each of them. The report names each missing fsync, and a failing
    /// state is kept in DIR.failed. The exit status is 4 if the test reaches no verdict.
    ///
    /// The setup, the program and the check all run in --dir, or in a temporary directory. A script that is named as in
    /// `sh run.sh` or `./run.sh` is also found in the current directory, whose path is in
    /// BEACH_START_DIR. The test needs Linux and ptrace, but not root.
    ///
    /// Without a program, BeachDB itself is tested, with a power loss at every operation of a
    /// simulated disk and with every allowed outcome.
    #[command(
        override_usage = "beach-crash power [OPTIONS]
           <--check <COMMAND>|--dump <COMMAND>|--db <DIR>> -- <PROGRAM>...
       beach-crash power [OPTIONS]",
        mut_arg("profile", |it| it.hide_possible_values(true).help("The size of the test of BeachDB itself: ci takes about a minute, and full is the complete test")),
        mut_arg("duration", |it| it.help("Start no further check of a program's states after SECS seconds, and exit with 4 if selected states are left. Without a program, stop starting new histories"))
    )]
    Power {
        #[command(flatten)]
        campaign: CampaignArgs,
        /// Run all histories (sequences of operations) of up to N steps [default: 2 for ci, 4 for
        /// full]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=5))]
        length: Option<u32>,
        #[command(flatten)]
        own: PowerLossArgs,
    },
    /// Simulate a full disk for your own program; exit 7 if it destroys data or the program hangs
    ///
    /// Put the program's command after `--`. The program runs once with enough space, and then again
    /// for each kind of call that needs space. That write is shortened, and later calls fail
    /// with ENOSPC, for good or only for a moment. The program may fail, but --check must accept the
    /// files that it leaves. The check finds the program's exit status in BEACH_STATUS.
    ///
    /// The setup, the program and the check all run in one directory, as for `power`. No real disk is filled.
    /// The test needs Linux and ptrace, but not root.
    #[command(override_usage = "beach-crash disk-full [OPTIONS]
           <--check <COMMAND>|--dump <COMMAND>|--db <DIR>> -- <PROGRAM>...")]
    DiskFull(FaultArgs),
    /// Make an fsync of your own program fail; exit 7 if it acknowledges or destroys the lost data
    ///
    /// On Linux, the data of a failed fsync is lost even if a later fsync succeeds. Put the program's
    /// command after `--`. The program runs once, and then again for each sync of a file. That
    /// sync fails with EIO. The check then sees the files without the bytes that the sync covered,
    /// unless the program has written them again. It finds the program's exit status in BEACH_STATUS.
    ///
    /// The setup, the program and the check all run in one directory, as for `power`. The test needs Linux and
    /// ptrace, but neither root nor a device.
    #[command(override_usage = "beach-crash fsync-fails [OPTIONS]
           <--check <COMMAND>|--dump <COMMAND>|--db <DIR>> -- <PROGRAM>...")]
    FsyncFails(FaultArgs),
    /// Make each call to a simulated file system fail, once or permanently; exit 7 if a result is
    /// wrong
    Faults(CampaignArgs),
    /// Run the same operations under many sets of options; exit 7 if the results differ
    Variants(CampaignArgs),
    /// Mix all store and tool operations, including concurrent ones; exit 7 if a result differs
    /// from a simple model
    Mixed(CampaignArgs),
    /// Corrupt small stores by flipping bits and by truncating, swapping or removing files; exit 7
    /// if corruption goes undetected
    Damage {
        #[command(flatten)]
        campaign: CampaignArgs,
        /// Also flip every bit of every file. Each history then needs thousands of stores, so fewer
        /// histories run by default
        #[arg(long)]
        every_bit: bool,
    },
    /// Corrupt and repair small stores; exit 7 if a loss is not reported or deleted data reappears
    Repair(CampaignArgs),
    /// Write from many threads to a slow, failing disk; exit 7 if a guarantee is violated
    #[command(
        mut_arg("cycles", |it| it.help("The number of rounds of concurrent writers [default: 100 for ci, 5000 for full]")),
        mut_arg("seed", |it| it.help("The seed of the generated writes")),
        mut_arg("duration", |it| it.help("Start no new round after SECS seconds"))
    )]
    Crowd(ExtentArgs),
    /// Run the test campaigns against deliberate bugs in the engine; exit 7 if a bug goes
    /// undetected
    #[cfg(unix)]
    Mutants(MutantsArgs),
    /// Reproduce a recorded failure; exit 7 if it still fails
    ///
    /// The file of a test of your own program repeats that test with its starting contents, and with
    /// your present scripts and environment. Such a file holds shell commands, so replay only a file that you trust.
    Replay(ArtifactArgs),
    /// Shrink a recorded failure to a few operations, and print a test
    Minimize(ArtifactArgs),
    /// Explain recorded failures
    List {
        /// Failure artifacts, or directories that contain them
        #[arg(default_value = ".")]
        paths: Vec<PathBuf>,
    },
    /// Kill a process that transfers money between accounts; exit 7 if the total changes
    Bank(BankArgs),
    /// Kill a server under load and restart it; exit 7 if an acknowledged write is lost
    #[cfg(all(feature = "server", unix))]
    Server(ServerKillArgs),
    /// Kill, pause, stop and isolate servers of a cluster under load; exit 7 if the clients'
    /// history is not linearizable
    #[cfg(all(feature = "server", unix))]
    Cluster(ClusterKillArgs),
    /// Start the server of --server, and then run the program or a check
    #[command(hide = true)]
    WithServer(WithServerArgs),
    /// Run the program, and wait for all processes that it starts
    #[cfg(target_os = "linux")]
    #[command(hide = true)]
    WithChildren {
        /// The program and its arguments
        #[arg(last = true, required = true)]
        program: Vec<std::ffi::OsString>,
    },
    /// Run the worker process that `run` and `bank` kill
    #[command(hide = true)]
    Worker {
        /// The directory of the test
        #[arg(long)]
        dir: PathBuf,
        /// Run the bank workload, which transfers money between accounts
        #[arg(long)]
        bank: bool,
    },
}

/// The arguments of `beach-crash run`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RunArgs {
    /// The directory of the test, in which a program runs. It must be absent, empty, or left over from an
    /// earlier test [default: a temporary directory, which is kept only after a violation]
    #[arg(long)]
    pub dir: Option<PathBuf>,
    #[command(flatten)]
    pub kills: KillArgs,
    /// Also kill at each of the engine's failpoints in turn (requires a build with failpoints)
    #[arg(long, conflicts_with_all = ["program", "db"])]
    pub failpoints: bool,
    #[command(flatten)]
    pub own: ProgramArgs,
}

/// The arguments of `beach-crash bank`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct BankArgs {
    /// The directory for the test. It must be absent, empty, or left over from an earlier test
    #[arg(long)]
    pub dir: PathBuf,
    #[command(flatten)]
    pub kills: KillArgs,
}

/// The options that `run` and `bank` share.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct KillArgs {
    /// How many times to start the worker. For a program, the number of real kills and of restarts after two
    /// kills; the limits of its other work grow in proportion [default: set by --profile, or no limit with
    /// --duration]
    #[arg(long, value_name = "N")]
    pub cycles: Option<u64>,
    /// The seed of the workload [default: random]
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Start no new cycle after this time, like 90 or 2m
    #[arg(long, value_name = "SECS", value_parser = parse_seconds)]
    pub duration: Option<u64>,
    /// The size of the test: ci makes 100 kills, or 90 cycles for a program; full makes 2,000, and requires every kind of event
    /// to occur
    #[arg(long, value_enum, default_value_t)]
    pub profile: Profile,
    /// Print a row for each kill, as on a terminal, even into a pipe
    #[arg(long)]
    pub pretty: bool,
}

/// The default size of a test campaign.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Profile {
    /// A short test, which takes about a minute
    #[default]
    Ci,
    /// The complete test, which takes much longer
    Full,
}

/// The options that set the size of a test campaign on the simulated disk.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ExtentArgs {
    /// The size of the test campaign
    #[arg(long, default_value = "ci")]
    pub profile: Profile,
    /// Number of random histories (sequences of operations) to run [default: set by --profile]
    #[arg(long, value_name = "N")]
    pub cycles: Option<u64>,
    /// The seed of the first history; it increases by 1 for each further history
    #[arg(long, value_name = "N", default_value = "1")]
    pub seed: u64,
    /// Stop starting new histories after SECS seconds
    #[arg(long, value_name = "SECS", value_parser = parse_seconds)]
    pub duration: Option<u64>,
}

/// The options of the campaigns that run histories (sequences of operations).
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct CampaignArgs {
    #[command(flatten)]
    pub extent: ExtentArgs,
    /// The directory in which to save the artifact file of a failure
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub artifacts: PathBuf,
}

/// The arguments of `beach-crash mutants`.
#[cfg(unix)]
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct MutantsArgs {
    /// Which mutants (deliberate bugs) to run: ci for the few that are detected quickly, full for
    /// all
    #[arg(long, default_value = "full")]
    pub profile: Profile,
    /// Run only these mutants
    #[arg(long, value_name = "NAME", num_args = 1..)]
    pub only: Vec<String>,
    /// Run every short campaign for each mutant, instead of stopping at the first that detects it
    #[arg(long)]
    pub all: bool,
    /// Print the results as a Markdown table
    #[arg(long, conflicts_with = "json")]
    pub markdown: bool,
    /// List the mutants without running them
    #[arg(long)]
    pub list: bool,
}

/// `replay` and `minimize`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ArtifactArgs {
    /// The artifact file written by a failed test
    pub artifact: PathBuf,
}

/// Parses a duration like `90` or `2m`, and rounds it up to whole seconds.
fn parse_seconds(text: &str) -> Result<u64, String> {
    text.parse().or_else(|_| Ok(parse_duration(text)?.as_secs_f64().ceil() as u64))
}
