//! Improves the tips in usage errors.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ContextValue};

use crate::cli::command_table::{self, Access, Platform};

/// Commands of other programs that `beach` spells differently, each with a tip.
const POINTERS: [(&str, &str); 4] = [
    ("crash", "the crash tests are a program of their own; try `beach-crash run`"),
    ("watch", "`beach changes --follow` prints each write, and `beach stats --watch` shows rates"),
    ("version", "`beach --version` prints the version"),
    ("use", "`--keyspace NAME` selects a keyspace; `use` works only at the prompt and in scripts"),
];

/// The commands of `beach-crash` that only Unix has, besides `cluster`.
const UNIX_CAMPAIGNS: [&str; 2] = ["server", "mutants"];

fn is_unix_only(name: &str) -> bool {
    UNIX_CAMPAIGNS.contains(&name)
        || command_table::rows().any(|row| row.verb() == name && row.platform == Platform::UnixOnly)
}

/// Whether the command or subcommand with this name deletes or overwrites data.
fn is_destructive(name: &str) -> bool {
    command_table::rows()
        .any(|row| row.access == Access::Destroys && row.name.rsplit(' ').next() == Some(name))
}

/// Removes destructive commands from an error's suggestions, and adds a tip for a known habit.
pub(super) fn improve(
    mut error: clap::Error,
    program: &Command,
    words: &[OsString],
) -> clap::Error {
    if cfg!(windows)
        && let Some(ContextValue::String(name)) = error.get(ContextKind::InvalidSubcommand)
        && is_unix_only(name)
    {
        let why = format!("the command '{name}' is not available on Windows\n");
        return clap::Error::raw(error.kind(), why);
    }

    if let Some(ContextValue::Strings(mut names)) = error.remove(ContextKind::SuggestedSubcommand) {
        names.retain(|name| {
            let command = program.find_subcommand(name).map_or(name.as_str(), Command::get_name);
            !is_destructive(command)
        });
        if !names.is_empty() {
            error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(names));
        }
    }

    if program.get_name() == "beach"
        && let Some(tip) = tip(&error, words)
    {
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::SuggestedArg);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

fn tip(error: &clap::Error, words: &[OsString]) -> Option<String> {
    if let Some(ContextValue::String(name)) = error.get(ContextKind::InvalidSubcommand) {
        let pointer = POINTERS.iter().find(|(habit, _)| *habit == name.as_str());
        return pointer.map(|(_, tip)| (*tip).to_owned());
    }
    let Some(ContextValue::String(option)) = error.get(ContextKind::InvalidArg) else {
        return None;
    };
    let selects_keys = ["--prefix", "--match", "--from", "--to"].contains(&option.as_str());
    (selects_keys && words.iter().any(|word| word == "get"))
        .then(|| format!("`get` takes whole keys; to select keys, use `beach scan {option}`"))
}
