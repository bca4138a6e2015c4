//! Decides which command lines belong to `beach-server`, and what they mean without a command.
//!
//! Only the command's name is checked here. The rest of the line may depend on a configuration file, which
//! can be a pipe that is read once.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::ErrorKind;

use super::spellings::STORE_DIR;
use super::{Args, config, short_commands};
use crate::cli::args::{ClapResult, ProgramArgs as _, apply_color, definition, help};
use crate::commands::command_table::server_commands;

const ABOUT: &str = "\
Serve a store to Redis and HTTP clients until interrupted, as `beach serve` does.

With a command, this program acts as `beach`. `beach-server help` lists the commands.";

const USAGE: &str = "beach-server --db DIR [OPTIONS]
       beach-server --config FILE [OPTIONS]
       beach-server COMMAND [ARGUMENTS]";

/// Whether a command line names a command that only `beach-server` contains.
pub(crate) fn names_server_command(words: &[OsString]) -> bool {
    // A key may have such a name too. The complete definition would make its command much slower.
    let has_name = server_commands().any(|name| words.iter().any(|word| word == name));
    if !has_name || short_commands::parse(words).is_some() {
        return false;
    }
    command_of(words).is_some_and(|name| server_commands().any(|it| it == name))
}

fn command_of(words: &[OsString]) -> Option<String> {
    let matches = definition::<Args>().ignore_errors(true).try_get_matches_from(words).ok()?;
    matches.subcommand_name().map(str::to_owned)
}

/// Inserts `serve` into a command line of `beach-server` that has only options.
pub(crate) fn with_default_command(mut words: Vec<OsString>) -> ClapResult<Vec<OsString>> {
    if short_commands::parse(&words).is_some() || command_of(&words).is_some() {
        return Ok(words);
    }
    if let Err(error) = definition::<Args>().try_get_matches_from(&words) {
        // Only the parser of `beach` reports the version, a misspelt command and the help of a command.
        let is_about_a_command = error.kind() == ErrorKind::InvalidSubcommand
            || (error.kind() == ErrorKind::DisplayHelp && has_command_before_help(&words));
        if is_about_a_command || error.kind() == ErrorKind::DisplayVersion {
            return Ok(words);
        }
    }

    words.insert(words.len().min(1), "serve".into());
    if let Err(error) = definition::<Args>().try_get_matches_from(&words)
        && error.kind() == ErrorKind::DisplayHelp
    {
        return Err(own_help(&words));
    }
    // A command after an option of the server must not become the name of a new store.
    if let Some(matches) = config::serve_matches(&words)
        && let Some(word) = matches.get_one::<PathBuf>(STORE_DIR)
    {
        let what = format!(
            "unexpected argument '{}'; name the store with --db DIR, and put a command before its options\n",
            word.display()
        );
        return Err(clap::Error::raw(ErrorKind::UnknownArgument, what));
    }
    Ok(words)
}

/// Whether the first `--help` or `-h` follows a command.
fn has_command_before_help(words: &[OsString]) -> bool {
    let end = words.iter().position(|word| word == "--help" || word == "-h");
    command_of(&words[..end.unwrap_or(words.len())]).is_some()
}

/// Returns the help of `serve`, with the description and the usage of this program.
fn own_help(words: &[OsString]) -> clap::Error {
    apply_color(words);
    let is_long = words.iter().all(|word| word != "-h");
    let program = definition::<Args>().mut_subcommand("serve", |serve| {
        serve
            .about(ABOUT)
            .long_about(None)
            .override_usage(USAGE)
            .mut_arg(STORE_DIR, |it| it.hide(true))
    });
    let parsed = help::with_layout(program, &Args::PROGRAM, is_long).try_get_matches_from(words);
    parsed.expect_err("the words ask for the help")
}
