//! The parts of the help and of the usage errors that only `beach-crash` has.

use std::ffi::OsString;
use std::path::Path;

use clap::error::{ContextKind, ErrorKind};

use super::CrashArgs;
use crate::cli::args::{CommandGroup, GlobalOption, Program, ProgramArgs};
use crate::cli::output::IfClosed;
use crate::inspect::live_files;
use crate::shell_command::ShellCommand;
use crate::vfs::os::OsVfs;

/// The headings of `--help`, with their commands. `-h` shows only the first.
const GROUPS: &[(&str, &str)] = &[
    ("Tests", "run power disk-full fsync-fails"),
    (
        "Campaigns that test the engine",
        "faults variants mixed damage repair crowd bank server cluster mutants",
    ),
    ("Examine recorded failures", "list replay minimize"),
    ("Learn", "help"),
];

impl ProgramArgs for CrashArgs {
    const PROGRAM: Program = Program {
        groups,
        short_help_note: Some(
            "`beach-crash --help` also lists the campaigns that test the engine.",
        ),
        uses: |_, option| option == GlobalOption::Db,
        if_closed: |command| if command == "list" { IfClosed::Ends } else { IfClosed::Stops },
        is_unix_only: |command| ["server", "cluster", "mutants"].contains(&command),
        tip,
        ..Program::PLAIN
    };
}

fn groups(is_long: bool) -> Vec<CommandGroup> {
    let shown = if is_long { GROUPS } else { &GROUPS[..1] };
    shown.iter().map(|(title, names)| (*title, names.split(' ').collect())).collect()
}

fn tip(error: &clap::Error, typed: &str, _: &clap::Command, words: &[OsString]) -> Option<String> {
    if error.kind() == ErrorKind::ArgumentConflict {
        return conflict_tip(error, typed);
    }
    directory_tip(error, words)
}

/// Names the way in which `beach-crash` combines a store with `--check`.
fn conflict_tip(error: &clap::Error, typed: &str) -> Option<String> {
    let options = format!("{typed} {}", error.get(ContextKind::PriorArg)?);
    let tip = "--db compares keys instead of running a check; with --check alone, the program and its check get a new store in BEACH_DB";
    (options.contains("--db ") && options.contains("--check <")).then(|| tip.to_owned())
}

/// Returns the tip for `beach-crash shop` and `beach-crash run shop`.
fn directory_tip(error: &clap::Error, words: &[OsString]) -> Option<String> {
    let word = match error.kind() {
        ErrorKind::InvalidSubcommand => error.get(ContextKind::InvalidSubcommand)?.to_string(),
        ErrorKind::UnknownArgument if words.iter().any(|word| word == "run") => {
            error.get(ContextKind::InvalidArg)?.to_string()
        }
        _ => return None,
    };
    let is_typo = word.starts_with('-') || error.get(ContextKind::SuggestedSubcommand).is_some();
    if !live_files::is_dir(&OsVfs, Path::new(&word)) {
        let tip = "`beach-crash run` tests BeachDB, and your own program goes after `run --`";
        return (!is_typo).then(|| tip.to_owned());
    }
    let command = ShellCommand::new("beach-crash run").option("--db", &word);
    Some(format!("a program goes after `run --`; to test a copy of a store, run: {command}"))
}
