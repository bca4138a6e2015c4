//! `beach-crash`: the command line of the crash tester.
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

mod artifacts;
mod campaign;
#[cfg(all(feature = "server", unix))]
mod cluster;
mod damage;
#[cfg(unix)]
mod mutants;
mod power;
mod program;
mod run;
#[cfg(all(feature = "server", unix))]
mod server;
mod trial;
mod user_commands;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::cli::{CommandError, Common, run_program, signals};
use crate::lab::error::{Interrupt, TestError};
use artifacts::ArtifactArgs;
use campaign::{CampaignArgs, ExtentArgs};
#[cfg(unix)]
use mutants::MutantsArgs;
use run::{BankArgs, RunArgs};
use trial::{DiskFullArgs, PowerLossArgs};
use user_commands::WithServerArgs;

/// Tells a test about the signal that a `ShutdownGuard` has deferred.
const INTERRUPT: Interrupt = Interrupt(signals::caught);

impl From<TestError> for CommandError {
    fn from(error: TestError) -> CommandError {
        match error {
            TestError::Usage(message) => CommandError::Usage(message),
            TestError::NoVerdict(reason) => CommandError::Vacuous(format!("no verdict: {reason}")),
            TestError::Io(action, error) => CommandError::trying(action)(error),
            TestError::Engine(error) => error.into(),
            TestError::NotAStore(error) => {
                CommandError::during("--db (for another database, see --dump)")(error)
            }
            TestError::Signal(signal) => CommandError::Signal(signal),
        }
    }
}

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
    /// Kill your own program with SIGKILL, then check its store; exit 7 on lost, torn or
    /// unexpected data
    ///
    /// To test your own program, in any language, put
    /// its command after `--`. The program must write to the store given by --db, or to any
    /// database that --dump can print. Before each operation, it must print that operation to
    /// standard output, unbuffered, in the format of `beach apply`. It must print a line `ok` once
    /// the database has acknowledged all operations so far:
    ///
    /// echo '{"op":"put","key":"a","value":"'$BEACH_SEED'"}'; beach put a $BEACH_SEED && echo ok
    ///
    /// For a program that is not a key-value store, give --check instead. The program may then print
    /// anything.
    ///
    /// The program and all its child processes are killed at system calls and at random moments.
    /// The program is then restarted on the same store, with a different number in BEACH_SEED each
    /// time. To test power loss, use `power`.
    ///
    /// Without a program, BeachDB itself is killed and verified, in --dir or in a temporary
    /// directory. That test never uses BEACH_DB.
    #[command(
        override_usage = "beach-crash run [OPTIONS] <--db <DIR>|--dump <CMD>|--check <CMD>> -- <PROGRAM>...
       beach-crash run [OPTIONS] [--dir <DIR>]"
    )]
    Run(RunArgs),
    /// Simulate power cuts to find missing fsyncs in your own program, or in BeachDB; exit 7 if a
    /// state fails its check
    ///
    /// To test your own program, in any language, put its command after `--`. The program runs once,
    /// and its changes to --dir are recorded. The states that a power cut could leave are then built
    /// in --dir, and --check judges each of them. The report names each missing fsync, and a failing
    /// state is kept in DIR.failed. The exit status is 4 if the test reaches no verdict.
    ///
    /// The setup, the program and the check all run in --dir. A script that is named as in
    /// `sh run.sh` or `./run.sh` is also found in the current directory, whose path is in
    /// BEACH_START_DIR. The test needs Linux and ptrace, but not root.
    ///
    /// Without a program, BeachDB itself is tested, with a power loss at every operation of a
    /// simulated disk and with every allowed outcome.
    #[command(
        override_usage = "beach-crash power [OPTIONS] --dir <DIR> <--check <COMMAND>|--dump <COMMAND>|--db <DIR>> -- <PROGRAM>...
       beach-crash power [OPTIONS]",
        mut_arg("profile", |it| it.hide_possible_values(true).help("The size of the test of BeachDB itself: ci takes about a minute, and full is the complete test")),
        mut_arg("duration", |it| it.help("Start no further check of a program's states after SECS seconds [default: 60]. Without a program, stop starting new histories"))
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
    /// for each kind of call that needs space in --dir. That write is shortened, and later calls fail
    /// with ENOSPC, for good or only for a moment. The program may fail, but --check must accept the
    /// files that it leaves. The check finds the program's exit status in BEACH_STATUS.
    ///
    /// The setup, the program and the check all run in --dir, as for `power`. No real disk is filled.
    /// The test needs Linux and ptrace, but not root.
    #[command(
        override_usage = "beach-crash disk-full [OPTIONS] --dir <DIR> <--check <COMMAND>|--dump <COMMAND>|--db <DIR>> -- <PROGRAM>..."
    )]
    DiskFull(DiskFullArgs),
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
    Server(server::ServerKillArgs),
    /// Kill, pause, stop and isolate servers of a cluster under load; exit 7 if the clients'
    /// history is not linearizable
    #[cfg(all(feature = "server", unix))]
    Cluster(cluster::ClusterKillArgs),
    /// Run one server for the `cluster` test
    #[cfg(all(feature = "server", unix))]
    #[command(hide = true)]
    Member(cluster::MemberArgs),
    /// Run the server that the `server` test kills
    #[cfg(all(feature = "server", unix))]
    #[command(hide = true)]
    Serve {
        /// The directory of the server's store
        #[arg(long)]
        dir: PathBuf,
    },
    /// Start the server of --server, and then run the program or a check
    #[command(hide = true)]
    WithServer(WithServerArgs),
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

/// Runs `beach-crash` with these arguments, the program's name first.
pub fn run(words: impl IntoIterator<Item = OsString>) -> ExitCode {
    let words: Vec<OsString> = words.into_iter().collect();
    let has_separator = words.iter().any(|word| word == "--");
    run_program::<CrashArgs>(
        words,
        |args| &args.common,
        |args, out| match &args.verb {
            CrashVerb::Power { campaign, own, .. } if !own.trial.program.is_empty() => {
                trial::power(own, campaign.extent.duration, out)
            }
            CrashVerb::Power { campaign, length, .. } => power::power(campaign, *length, out),
            CrashVerb::DiskFull(options) => trial::disk_full(options, out),
            CrashVerb::WithServer(options) => user_commands::with_server(options),
            CrashVerb::Faults(options) => power::faults(options, out),
            CrashVerb::Variants(options) => power::variants(options, out),
            CrashVerb::Mixed(options) => power::mixed(options, out),
            CrashVerb::Damage { campaign, every_bit } => damage::damage(campaign, *every_bit, out),
            CrashVerb::Repair(options) => damage::repair(options, out),
            CrashVerb::Crowd(options) => damage::crowd(options, out),
            #[cfg(unix)]
            CrashVerb::Mutants(options) => mutants::mutants(options, out),
            CrashVerb::Replay(options) => artifacts::replay(options, out),
            CrashVerb::Minimize(options) => artifacts::minimize(options, out),
            CrashVerb::List { paths } => artifacts::list(paths, out),
            CrashVerb::Run(options) => run::run(options, has_separator, out),
            CrashVerb::Bank(options) => run::bank(options, out),
            #[cfg(all(feature = "server", unix))]
            CrashVerb::Server(options) => server::kill_servers(options, out),
            #[cfg(all(feature = "server", unix))]
            CrashVerb::Cluster(options) => cluster::run(options, out),
            #[cfg(all(feature = "server", unix))]
            CrashVerb::Member(options) => cluster::run_member(options),
            #[cfg(all(feature = "server", unix))]
            CrashVerb::Serve { dir } => server::serve(dir),
            CrashVerb::Worker { dir, bank } => run::work(dir, *bank),
        },
    )
}
