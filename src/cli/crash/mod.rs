//! `beach-crash`: the command line of the crash tester.
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

mod artifacts;
mod campaign;
#[cfg(feature = "server")]
mod cluster;
mod damage;
mod mutants;
mod power;
mod program;
mod run;
#[cfg(feature = "server")]
mod server;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::cli::{Common, args, run_parsed};
use artifacts::ArtifactArgs;
use campaign::{CampaignArgs, ExtentArgs};
use mutants::MutantsArgs;
use run::{BankArgs, RunArgs};

/// Crash, damage and repair stores on purpose, and check that no promise is broken
#[derive(Clone, Debug, Parser)]
#[command(name = "beach-crash")]
pub(crate) struct CrashArgs {
    #[command(flatten)]
    pub common: Common,
    #[command(subcommand)]
    pub verb: CrashVerb,
}

/// What `beach-crash` can do.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum CrashVerb {
    /// Kill writers, or your own program, with SIGKILL, reopen the store, compare; exit 7 if anything is lost, torn or invented
    ///
    /// With --dir, the writers are built in. After `--` stands a program of yours, in any language, that writes to the store
    /// of --db, or to any database that --dump can print. On its standard output, unbuffered, it prints each operation
    /// before it asks for it, as `beach apply` reads them, and a line `ok` once it was told that all so far are safe:
    ///
    /// echo '{"op":"put","key":"a","value":"'$BEACH_SEED'"}'; beach put a $BEACH_SEED && echo ok
    ///
    /// It is killed, with all that it has started, at system calls and at random moments, and started again on the same
    /// store; BEACH_SEED is another number each time. Power loss is not tested. See docs/your-program.md.
    #[command(override_usage = "beach-crash run [OPTIONS] --dir <DIR>
       beach-crash run [OPTIONS] <--db <DIR>|--dump <COMMAND>> -- <PROGRAM>...")]
    Run(RunArgs),
    /// Cut the power at every operation of a simulated disk, in every legal way; exit 7 if a promise
    /// is broken
    Power {
        #[command(flatten)]
        campaign: CampaignArgs,
        /// Run all histories of up to N steps [default: 2 for ci, 4 for full]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=5))]
        length: Option<u32>,
    },
    /// Fail every call to a simulated file system, once or permanently; exit 7 if an answer is wrong
    Faults(CampaignArgs),
    /// Run each history under many sets of options; exit 7 if the answers differ
    Variants(CampaignArgs),
    /// Mix everything that a store and the tools can do, also in threads; exit 7 if an answer is not what a simple model says
    Mixed(CampaignArgs),
    /// Flip bits in files of small stores, truncate, swap and remove them; exit 7 if damage goes unnoticed
    Damage {
        #[command(flatten)]
        campaign: CampaignArgs,
        /// Also flip each bit of each file; runs fewer histories by default, as each takes thousands of stores
        #[arg(long)]
        every_bit: bool,
    },
    /// Damage small stores and repair them; exit 7 if a loss is hidden or deleted data comes back
    Repair(CampaignArgs),
    /// Write from many threads to a disk that is slow and fails; exit 7 if a promise is broken
    #[command(
        mut_arg("cycles", |it| it.help("How many crowds of writers to run [default: 100 for ci, 5000 for full]")),
        mut_arg("seed", |it| it.help("The seed of what they write")),
        mut_arg("duration", |it| it.help("Start no new crowd after SECS seconds"))
    )]
    Crowd(ExtentArgs),
    /// Run the campaigns against deliberate bugs in the engine; exit 7 if one goes unnoticed
    Mutants(MutantsArgs),
    /// Reproduce a recorded failure; exit 7 if it still fails
    Replay(ArtifactArgs),
    /// Shrink a recorded failure to a few operations, and print a test
    Minimize(ArtifactArgs),
    /// Explain recorded failures
    List {
        /// Artifacts, or directories that contain them
        #[arg(default_value = ".")]
        paths: Vec<PathBuf>,
    },
    /// Kill a process that transfers money between accounts; exit 7 if the total changes
    Bank(BankArgs),
    /// Kill a server under load, restart it, and check all it had acknowledged; exit 7 if anything is gone
    #[cfg(feature = "server")]
    Server(server::ServerKillArgs),
    /// Kill, pause, stop and isolate servers of a cluster under load; exit 7 if what clients saw is not linearizable
    #[cfg(feature = "server")]
    Cluster(cluster::ClusterKillArgs),
    /// A server of that cluster
    #[cfg(feature = "server")]
    #[command(hide = true)]
    Member(cluster::MemberArgs),
    /// The server that is killed
    #[cfg(feature = "server")]
    #[command(hide = true)]
    Serve {
        /// Its store
        #[arg(long)]
        dir: PathBuf,
    },
    /// The process that is killed
    #[command(hide = true)]
    Worker {
        /// The directory of the test
        #[arg(long)]
        dir: PathBuf,
        /// The store is a bank
        #[arg(long)]
        bank: bool,
    },
}

/// Runs `beach-crash` with these arguments, the program's name first.
pub fn run(words: impl IntoIterator<Item = OsString>) -> ExitCode {
    run_parsed(
        args::parse::<CrashArgs>(words),
        |args| &args.common,
        |args, out| match &args.verb {
            CrashVerb::Power { campaign, length } => power::power(campaign, *length, out),
            CrashVerb::Faults(options) => power::faults(options, out),
            CrashVerb::Variants(options) => power::variants(options, out),
            CrashVerb::Mixed(options) => power::mixed(options, out),
            CrashVerb::Damage { campaign, every_bit } => damage::damage(campaign, *every_bit, out),
            CrashVerb::Repair(options) => damage::repair(options, out),
            CrashVerb::Crowd(options) => damage::crowd(options, out),
            CrashVerb::Mutants(options) => mutants::mutants(options, out),
            CrashVerb::Replay(options) => artifacts::replay(options, out),
            CrashVerb::Minimize(options) => artifacts::minimize(options, out),
            CrashVerb::List { paths } => artifacts::list(paths, out),
            CrashVerb::Run(options) => run::run(options, out),
            CrashVerb::Bank(options) => run::bank(options, out),
            #[cfg(feature = "server")]
            CrashVerb::Server(options) => server::kill_servers(options, out),
            #[cfg(feature = "server")]
            CrashVerb::Cluster(options) => cluster::run(options, out),
            #[cfg(feature = "server")]
            CrashVerb::Member(options) => cluster::run_member(options),
            #[cfg(feature = "server")]
            CrashVerb::Serve { dir } => server::serve(dir),
            CrashVerb::Worker { dir, bank } => run::work(dir, *bank),
        },
    )
}
