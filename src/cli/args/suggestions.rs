//! Improves the tips in usage errors.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ContextValue};

/// The commands that delete or overwrite data. They are never suggested, because the arguments that
/// were meant for another command could then destroy data.
const DESTRUCTIVE: [&str; 10] =
    ["del", "put", "expire", "rename", "incr", "apply", "load", "compact", "remove", "recover"];

/// Commands of other programs that `beach` spells differently, each with a tip.
const POINTERS: [(&str, &str); 3] = [
    ("watch", "`beach changes --follow` prints each write, and `beach stats --watch` shows rates"),
    ("version", "`beach --version` prints the version"),
    ("use", "`--keyspace NAME` selects a keyspace; `use` works only at the prompt and in scripts"),
];

/// The commands of `beach` and `beach-crash` that only Unix has.
const UNIX_ONLY: [&str; 7] = ["serve", "cluster", "play", "user", "cert", "server", "mutants"];

/// Removes destructive commands from an error's suggestions, and adds a tip for a known habit.
pub(super) fn improve(
    mut error: clap::Error,
    program: &Command,
    words: &[OsString],
) -> clap::Error {
    if cfg!(windows)
        && let Some(ContextValue::String(name)) = error.get(ContextKind::InvalidSubcommand)
        && UNIX_ONLY.contains(&name.as_str())
    {
        let why = format!("the command '{name}' is not available on Windows\n");
        return clap::Error::raw(error.kind(), why);
    }
    if let Some(ContextValue::Strings(mut names)) = error.remove(ContextKind::SuggestedSubcommand) {
        names.retain(|name| {
            let command = program.find_subcommand(name).map_or(name.as_str(), Command::get_name);
            !DESTRUCTIVE.contains(&command)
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
