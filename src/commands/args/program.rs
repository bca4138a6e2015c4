//! The parts of the help and of the usage errors that only `beach` has.

use std::ffi::OsString;
use std::io::IsTerminal;
use std::path::{self, Path};

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use strum::VariantArray as _;

use super::Args;
use crate::cli::args::suggestions::{habit_tip, option_tip};
use crate::cli::args::{CommandGroup, GlobalOption, Program, ProgramArgs};
use crate::commands::command_table::{self, Access, Group, Row};
use crate::inspect::live_files;
use crate::shell_command::ShellCommand;
use crate::vfs::os::OsVfs;

/// The text that `beach` prints for `-h`, and if it gets neither a command nor a store. It fits on a screen of 24
/// lines, together with the shell's next prompt.
#[cfg(not(target_family = "wasm"))]
pub(crate) const FIRST_SCREEN: &str = "\
An LSM key-value store you can see inside.

Everyday commands (BEACH_DB=DIR can replace --db DIR):
  beach --db DIR put KEY VALUE   Store a value; the first put creates the store
  beach --db DIR get KEY         Print a value
  beach --db DIR del KEY         Delete a key
  beach --db DIR scan [PREFIX]   List keys and values in key order
  beach --db DIR                 Open a prompt, or read commands from a pipe

Other programs:
  beach-walDump DIR              Dump the write-ahead log (WAL)
  beach-sstDump DIR              Dump the SSTables
  beach-manifest DIR             Dump the history of flushes and compactions
  beach-crash run                Kill BeachDB many times, and verify its data

Learn:
  beach tour                     Build a store, break it, and see what happens
  beach play                     Watch a practice store in the browser

For all commands and options, run: beach --help
";

/// The programs that the help of `beach` names, with their descriptions.
const OTHER_PROGRAMS: &[(&str, &str)] = &[
    ("beach-walDump", "Dump a WAL; the same as `beach wal`"),
    ("beach-sstDump", "Dump an SSTable; the same as `beach sst`"),
    ("beach-manifest", "Dump a manifest; the same as `beach manifest`"),
    ("beach-crash", "Crash-test your own program, or BeachDB itself"),
];

/// Commands and options of other programs that `beach` spells differently, with their tips.
const HABITS: &[(&str, &str)] = &[
    ("count dbsize --count_only --count-only", "`beach scan --count` counts the keys"),
    ("--keys", "`beach scan --keys-only` lists the keys"),
    ("batchput mset", "`beach apply` writes many keys in one batch"),
    ("mget", "`beach get` takes several keys"),
    ("setnx", "`beach put --if-absent` writes only a new key"),
    ("setex", "`beach put --ttl` writes a key that expires"),
    ("deleterange", "`beach del --from KEY --to KEY` deletes a range"),
    ("snapshot", "`beach checkpoint` and `beach backup` copy a store"),
    ("vacuum", "`beach compact` reclaims space"),
    ("crash", "the crash tests are a program of their own; try `beach-crash run`"),
    ("watch", "`beach changes --follow` prints each write, and `beach stats --watch` shows rates"),
    ("recover", "`beach restore` restores a backup, and `beach repair` saves a corrupt store"),
    ("--skip-verify", "`beach backup --no-verify` skips the verification"),
    ("--to-date", "`beach rewind --to-time` takes a date"),
    ("version", "`beach --version` prints the version"),
    ("use", "`--keyspace NAME` selects a keyspace; `use` works only at the prompt and in scripts"),
];

impl ProgramArgs for Args {
    const PROGRAM: Program = Program {
        groups,
        #[cfg(not(target_family = "wasm"))]
        short_help: Some(FIRST_SCREEN),
        other_programs: OTHER_PROGRAMS,
        uses,
        is_destructive,
        is_unix_only: |name| command_table::server_commands().any(|it| it == name),
        tip,
        ..Program::PLAIN
    };
}

fn groups(_: bool) -> Vec<CommandGroup> {
    let with_commands = |group: &Group| {
        let rows = command_table::rows().filter(|row| row.group == *group);
        let mut names: Vec<_> = rows.map(|row| row.verb()).collect();
        names.dedup();
        ((*group).into(), names)
    };
    Group::VARIANTS.iter().map(with_commands).collect()
}

fn uses(command: &str, option: GlobalOption) -> bool {
    let is_command = |row: &Row| row.path() == command || row.verb() == command;
    command.is_empty() || command_table::rows().filter(is_command).any(|row| row.uses(option))
}

/// Whether the command or subcommand with this name deletes or overwrites data.
fn is_destructive(name: &str) -> bool {
    command_table::rows()
        .any(|row| row.access == Access::Destroys && row.name.rsplit(' ').next() == Some(name))
}

fn tip(error: &clap::Error, _: &str, program: &Command, words: &[OsString]) -> Option<String> {
    if error.kind() == ErrorKind::ArgumentConflict {
        return None;
    }
    let has_word = |wanted: &str| words.iter().any(|word| word == wanted);
    let is_put = has_word("put") || has_word("set");
    if is_put && error.kind() == ErrorKind::MissingRequiredArgument {
        let lacks_value = error.get(ContextKind::InvalidArg)?.to_string() == "<VALUE>";
        return (lacks_value && !std::io::stdin().is_terminal()).then(|| {
            "`beach put KEY --value-file -` reads the value from standard input".to_owned()
        });
    }

    let command = error.get(ContextKind::InvalidSubcommand);
    let ContextValue::String(word) = command.or(error.get(ContextKind::InvalidArg))? else {
        return None;
    };
    if let Some(tip) = habit_tip(HABITS, word).or_else(|| option_tip(word))
        && (command.is_some() || word.starts_with("--"))
    {
        return Some(tip);
    }

    if command.is_some() {
        let lower_case = word.to_lowercase();
        if program.find_subcommand(&lower_case).is_some() {
            return Some(format!("a command is written in lower case, as `{lower_case}`"));
        }

        let path = Path::new(word);
        let is_path = word.contains(path::is_separator) || live_files::is_dir(&OsVfs, path);
        return is_path
            .then(|| format!("--db names the store, as in: {} scan", ShellCommand::beach(path)));
    }
    if ["--prefix", "--match", "--from", "--to"].contains(&word.as_str()) && has_word("get") {
        return Some(format!("`get` takes whole keys; to select keys, use `beach scan {word}`"));
    }

    let is_surplus = error.kind() == ErrorKind::UnknownArgument && !word.starts_with('-');
    (is_surplus && is_put)
        .then(|| "`put` takes one key and one value, and --db DIR names the store".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::definition;
    use crate::crash::args::CrashArgs;

    #[test]
    fn every_command_is_in_exactly_one_group() {
        for (program, traits) in
            [(definition::<Args>(), Args::PROGRAM), (definition::<CrashArgs>(), CrashArgs::PROGRAM)]
        {
            let visible = program.get_subcommands().filter(|it| !it.is_hide_set());
            let mut commands: Vec<_> = visible.map(|it| it.get_name()).chain(["help"]).collect();
            let groups = (traits.groups)(/* is_long */ true).into_iter();
            let mut grouped: Vec<_> = groups.flat_map(|(_, names)| names).collect();
            if cfg!(not(all(feature = "server", unix))) {
                grouped.retain(|name| commands.contains(name));
            }
            commands.sort_unstable();
            grouped.sort_unstable();
            assert_eq!(grouped, commands);
        }
    }
}
