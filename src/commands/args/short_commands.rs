//! Parses the commands that scripts run in loops, with a clap definition of only that command.
//!
//! Building the definitions and the help of all commands takes longer than a `put`. clap's own
//! `Command::defer` would make a `get` about a sixth slower, because it still copies every global
//! option into every command. Both kinds of definition
//! derive from the same argument types, and a test compares their results.

use std::ffi::OsString;

use clap::{Args as _, Command, FromArgMatches as _};

use super::{
    Args, DelArgs, ExistsArgs, ExpireArgs, GetArgs, IncrArgs, PutArgs, RenameArgs, ScanArgs,
    TtlArgs,
};
use crate::cli::args::{Common, hyphens};
use crate::session::StoreArgs;

/// A command that usually finishes within a few milliseconds.
struct ShortCommand {
    name: &'static str,
    aliases: &'static [&'static str],
    add_arguments: fn(Command) -> Command,
}

const SHORT_COMMANDS: &[ShortCommand] = &[
    ShortCommand::new("get", &[], GetArgs::augment_args),
    ShortCommand::new("put", &["set"], PutArgs::augment_args),
    ShortCommand::new("del", &["rm", "delete", "remove"], DelArgs::augment_args),
    ShortCommand::new("scan", &["ls", "list"], ScanArgs::augment_args),
    ShortCommand::new("keys", &[], ScanArgs::augment_args),
    ShortCommand::new("exists", &[], ExistsArgs::augment_args),
    ShortCommand::new("incr", &[], IncrArgs::augment_args),
    ShortCommand::new("ttl", &[], TtlArgs::augment_args),
    ShortCommand::new("expire", &[], ExpireArgs::augment_args),
    ShortCommand::new("rename", &[], RenameArgs::augment_args),
];

/// Parses a short command. Returns `None` for any other command line, and for an invalid one,
/// because the complete definition reports better errors.
pub(super) fn parse(words: &[OsString]) -> Option<Args> {
    // A key or a store may have the name of a command too, so there can be several candidates.
    let mut candidates = SHORT_COMMANDS.iter().filter(|command| command.is_named_in(words));
    candidates.find_map(|command| command.parse(words))
}

impl ShortCommand {
    const fn new(
        name: &'static str,
        aliases: &'static [&'static str],
        add_arguments: fn(Command) -> Command,
    ) -> ShortCommand {
        ShortCommand { name, aliases, add_arguments }
    }

    fn is_named_in(&self, words: &[OsString]) -> bool {
        words.iter().any(|word| word == self.name || self.aliases.iter().any(|alias| word == alias))
    }

    fn parse(&self, words: &[OsString]) -> Option<Args> {
        let command = (self.add_arguments)(Command::new(self.name).aliases(self.aliases));
        let mut program = StoreArgs::augment_args(Common::augment_args(Command::new("beach")))
            .disable_help_subcommand(true)
            .subcommand_required(true)
            .subcommand(command);

        let mut matches = program.try_get_matches_from_mut(words).ok()?;
        hyphens::check(&program, &matches, words).ok()?;
        Args::from_arg_matches_mut(&mut matches).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::{self, definition};

    /// Returns the command lines that put each set of global options before and after a command.
    fn with_global_options(command: &[&str]) -> Vec<Vec<OsString>> {
        let global_options = [
            &[][..],
            &["--db", "get"],
            &["--db=shop", "--keyspace=list"],
            &["-q", "--json"],
            &["--in", "users", "--decode", "json"],
        ];
        let mut lines = Vec::new();
        for options in global_options {
            for line in [[&["beach"], options, command], [&["beach"], command, options]] {
                lines.push(line.concat().into_iter().map(OsString::from).collect());
            }
        }
        lines
    }

    #[test]
    fn every_spelling_of_a_short_command_gives_the_result_of_the_complete_definition() {
        for command in [
            &["put", "k", "v"][..],
            &["put", "get", "-5", "--ttl", "90s"],
            &["put", "", ""],
            &["set", "k", "v"],
            &["get", "help", "put"],
            &["get", "a", "b", "--raw"],
            &["get", "k", "--enc", "hex"],
            &["del", "--prefix", "-1x"],
            &["rm", "k"],
            &["scan"],
            &["scan", "--limit", "3", "--match", "put"],
            &["scan", "order:", "--to-key", "z"],
            &["scan", "--from", "a", "--to", "", "--limit", "+20", "--prefix", "put"],
            &["ls"],
            &["keys", "a*"],
            &["exists", "a", "b"],
            &["incr", "scan", "-2"],
            &["incr", "k", "--ttl", "90s", "-2"],
            &["ttl", "k"],
            &["expire", "k", "never"],
            &["rename", "a", "b", "--if-absent"],
        ] {
            for line in with_global_options(command) {
                let short = parse(&line).unwrap_or_else(|| panic!("{line:?} is not short"));
                let complete = args::parse::<Args>(&line).unwrap().args;
                assert_eq!(format!("{short:?}"), format!("{complete:?}"), "{line:?}");
            }
        }
    }

    #[test]
    fn other_commands_and_mistakes_are_left_to_the_complete_definition() {
        for command in [
            &["help", "get"][..],
            &["sst", "get", "shop", "k"],
            &["explain", "get", "k"],
            &["get", "--help"],
            &["get"],
            &[],
        ] {
            for line in with_global_options(command) {
                assert!(parse(&line).is_none(), "{line:?}");
            }
        }
    }

    #[test]
    fn the_aliases_are_those_of_the_complete_definition() {
        let program = definition::<Args>();
        for short in SHORT_COMMANDS {
            let complete = program.find_subcommand(short.name).unwrap();
            assert_eq!(complete.get_all_aliases().collect::<Vec<_>>(), short.aliases);
        }
    }
}
