//! The program `beach-crash`: its commands and reports, and the tester of any program.
//!
//! | Folder | Job |
//! |---|---|
//! | `program_commands` | The commands and reports of the four tests of a user's program |
//! | `lab_commands` | The commands and reports of BeachDB's own campaigns, which are in `lab` |
//! | `tester` | Runs a user's program, and judges the data that it leaves. It prints nothing. |
//! | `recorder` | Records what a program does to a directory |
//! | `states` | Derives from a record the states that a kill, a power loss or a failed fsync can leave |
//! | `tracer` | Follows the system calls of a program |
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

pub(crate) mod args;
mod command_line;
mod evidence;
pub(crate) mod lab_commands;
mod name_mask;
mod program_commands;
#[cfg(target_os = "linux")]
mod recorder;
#[cfg(target_os = "linux")]
mod states;
pub(crate) mod tester;
mod tracer;
mod user_commands;

use std::ffi::OsString;
use std::process::ExitCode;

use crate::cli::{CliResult, CommandError, Output, run_program, signals};
use crate::crash::args::{CrashArgs, CrashVerb};
use crate::crash::tester::saved_test::Origin;
use crate::lab::error::{Interrupt, TestError};
#[cfg(all(feature = "server", unix))]
use lab_commands::cluster;
#[cfg(unix)]
use lab_commands::mutants;
use lab_commands::{artifacts, damage, power, run};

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
    if let Some(result) = program_commands::test(verb, Origin::Typed(words), out) {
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
