//! Decides whether a word that starts with a hyphen is a value or an option.
//!
//! A word has the form of an option if a letter follows one or two hyphens. Such a word is a value
//! only after `--` or `=`. Otherwise `put KEY --stdin` would store a guessed option, and
//! `put lock $owner --if-absent` would overwrite the lock when the variable is empty. Other words, such
//! as `-5` and `- item`, are ordinary values.

use std::ffi::{OsStr, OsString};

use clap::error::ErrorKind;
use clap::{Arg, ArgMatches, Command};

use super::ClapResult;

pub(crate) fn has_option_form(word: &OsStr) -> bool {
    let word = word.as_encoded_bytes();
    let name = word.strip_prefix(b"--").or(word.strip_prefix(b"-")).unwrap_or_default();
    name.first().is_some_and(u8::is_ascii_alphabetic)
}

/// Fails if clap has taken a word in the form of an option as a value, without `--` or `=` before it.
pub(crate) fn check(command: &Command, matches: &ArgMatches, words: &[OsString]) -> ClapResult<()> {
    // The words after `beach wal` belong to the dump program, which checks them itself.
    let takes_any_word =
        |arg: &&Arg| arg.is_allow_hyphen_values_set() && !arg.is_trailing_var_arg_set();
    for arg in command.get_arguments().filter(takes_any_word) {
        let mut values = matches.try_get_raw(arg.get_id().as_str()).into_iter().flatten().flatten();
        if let Some(value) = values.find(|it| has_option_form(it) && !is_marked(arg, it, words)) {
            return Err(missing_value_error(arg.get_long(), value));
        }
    }

    if let Some((name, matches)) = matches.subcommand()
        && let Some(command) = command.find_subcommand(name)
    {
        return check(command, matches, words);
    }
    Ok(())
}

/// Whether the command line marks `value` as the value of `arg`.
fn is_marked(arg: &Arg, value: &OsStr, words: &[OsString]) -> bool {
    let Some(long) = arg.get_long() else {
        return words.iter().skip_while(|word| *word != "--").any(|word| word == value);
    };
    let mut names = arg.get_all_aliases().unwrap_or_default().into_iter().chain([long]);
    names.any(|name| words.contains(&[format!("--{name}=").as_ref(), value].into_iter().collect()))
}

/// Returns the error for a word in the place of an option's value, or else of the value of `put`.
pub(crate) fn missing_value_error(option: Option<&str>, word: &OsStr) -> clap::Error {
    let word = word.display();
    let why = format!("has no value: {word} has the form of an option. Is a variable empty?");
    let message = match option {
        Some(name) => format!("--{name} {why} To use that text, write: --{name}={word}\n"),
        None => format!(
            "put {why} To store a file or standard input, use --value-file. To store that text, write: put -- KEY {word}\n"
        ),
    };
    clap::Error::raw(ErrorKind::MissingRequiredArgument, message)
}
