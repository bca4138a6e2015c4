//! `beach-crash`: the command line of the crash tester.
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

mod artifacts;
mod campaign;
#[cfg(all(feature = "server", unix))]
pub(super) mod cluster;
mod damage;
mod evidence;
#[cfg(unix)]
mod mutants;
mod power;
mod program;
mod run;
mod user_commands;

use std::ffi::OsString;
use std::process::ExitCode;

use crate::cli::args::crash::{CrashArgs, CrashVerb};
use crate::cli::{CliResult, CommandError, Output, run_program, signals};
use crate::lab::error::{Interrupt, TestError};
use crate::lab::program::saved_test::Origin;

/// Tells a test about the signal that a `ShutdownGuard` has deferred.
const INTERRUPT: Interrupt = Interrupt(signals::caught);

impl From<TestError> for CommandError {
    fn from(error: TestError) -> CommandError {
        match error {
            TestError::Usage(message) => CommandError::Usage(message),
            TestError::NoVerdict(reason) => CommandError::Vacuous(format!("no verdict: {reason}")),
            #[cfg(target_os = "linux")]
            TestError::Unrecordable { reason, advice } => {
                CommandError::Vacuous(format!("no verdict: {reason}; {advice}"))
            }
            TestError::Io(action, error) => CommandError::trying(action)(error),
            TestError::Engine(error) => error.into(),
            TestError::NotAStore(error) => {
                CommandError::during("--db (for another database, see --dump)")(error)
            }
            TestError::Signal(signal) => CommandError::Signal(signal),
        }
    }
}

/// Runs `beach-crash` with these arguments, the program's name first.
pub fn run(words: impl IntoIterator<Item = OsString>) -> ExitCode {
    let words: Vec<OsString> = words.into_iter().collect();
    let work = |args: &CrashArgs, out: &mut Output| run_verb(&args.verb, &words, out);
    run_program(words.clone(), |args| &args.common, work)
}

fn run_verb(verb: &CrashVerb, words: &[OsString], out: &mut Output) -> CliResult {
    let has_separator = words.iter().any(|word| word == "--");
    if let Some(result) = program::test(verb, Origin::Typed(words), out) {
        return result;
    }

    match verb {
        CrashVerb::Power { campaign, length, .. } => power::power(campaign, *length, out),
        CrashVerb::DiskFull(_) | CrashVerb::FsyncFails(_) => unreachable!("these test a program"),
        CrashVerb::WithServer(options) => user_commands::with_server(options),
        #[cfg(target_os = "linux")]
        CrashVerb::WithChildren { program } => user_commands::with_children(program),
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
        CrashVerb::Server(options) => cluster::kill_one_server(options, out),
        #[cfg(all(feature = "server", unix))]
        CrashVerb::Cluster(options) => cluster::run(options, out),
        CrashVerb::Worker { dir, bank } => run::work(dir, *bank),
    }
}

#[cfg(test)]
#[cfg(unix)]
mod tests;
