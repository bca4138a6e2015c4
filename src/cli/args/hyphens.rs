//! Decides whether a word that starts with a hyphen is a value or an option.
//!
//! A word has the form of an option if a letter follows one or two hyphens. Such a word is a value
//! only after `--` or `=`. Otherwise `put KEY --stdin` would store a guessed option, and
//! `put lock $owner --if-absent` would overwrite the lock when the variable is empty. Other words, such
//! as `-5` and `- item`, are ordinary values.

use std::ffi::{OsStr, OsString};

use clap::error::ErrorKind;
use clap::{Arg, ArgMatches, Command, FromArgMatches as _};

use super::{Args, ClapResult, Verb, definition};

pub(super) fn has_option_form(word: &OsStr) -> bool {
    let word = word.as_encoded_bytes();
    let name = word.strip_prefix(b"--").or(word.strip_prefix(b"-")).unwrap_or_default();
    name.first().is_some_and(u8::is_ascii_alphabetic)
}

/// Fails if clap has taken a word in the form of an option as a value, without `--` or `=` before it.
pub(super) fn check(command: &Command, matches: &ArgMatches, words: &[OsString]) -> ClapResult<()> {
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

/// Returns the error for `put KEY --json`, where an option has the place of the value. Returns `None`
/// for any other command line.
///
/// A script that stores arbitrary input must not get a help page and status 0 because the value was
/// `-h`. So when a command line does not parse, each word in the form of an option is tried as the
/// value.
pub(super) fn missing_put_value(words: &[OsString]) -> Option<clap::Error> {
    let is_value = |index: &usize| has_option_form(&words[*index]) && is_put_value(words, *index);
    let index = (1..words.len()).find(is_value)?;
    Some(missing_value_error(None, &words[index]))
}

/// Whether the word at `index` would be the value of `put` if it had no hyphen.
fn is_put_value(words: &[OsString], index: usize) -> bool {
    // No real argument can equal this placeholder.
    let placeholder = OsString::from("\0");
    let mut tried = words.to_vec();
    tried[index].clone_from(&placeholder);
    let Ok(matches) = definition::<Args>().try_get_matches_from(&tried) else { return false };
    match Args::from_arg_matches(&matches) {
        Ok(Args { verb: Some(Verb::Put(put)), .. }) => put.value == Some(placeholder),
        _ => false,
    }
}

/// Returns the error for a word in the place of an option's value, or else of the value of `put`.
fn missing_value_error(option: Option<&str>, word: &OsStr) -> clap::Error {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::parse_beach;

    fn parse(line: &str) -> Result<Args, String> {
        parse_beach(["beach"].into_iter().chain(line.split(' ')).map(OsString::from))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn a_word_in_the_form_of_an_option_is_a_value_only_if_it_is_marked() {
        for line in [
            "put lock --if-absent",
            "-q set lock --if-absent --ttl 10m",
            "put k --no-sync",
            "put k --stdin",
            "put k -x --",
            "put k --value_file=f",
            "scan --prefix -x",
            "scan --from -x --to=-x",
            "diff a b --prefix -x",
            "wal --key -x",
            "put k -q",
            "put k --help",
            "put k --db=x",
            "scan --prefix --json",
            "scan --from -h",
            "rewind --to-seq 1 --prefix -q",
            "put k --ttl=1h",
            "put k --if-equals=old",
            "put k v --if-equals --ttl=1h",
            "del --from --to z",
            "del --from --no-sync",
            "del --from -q",
            "del --prefix --in=users",
            "del --prefix --keyspace=users",
            "del --from --cf=users",
            "del --from --to-key z",
            "rm --to-key --no-sync",
            "export --prefix -q",
            "keys --from --count",
            "scan --from --db shop",
            "compact --from --db shop",
            "del --match --no-sync",
            "del --match -q",
            "get k --default --raw",
            "get k --default --db shop",
            "dump --prefix --bom",
            "dump --from -q",
            "rewind --to-seq 1 --to-key --guess",
            "rewind --to-seq 1 --from -q",
            "scan --prefix --values-only",
            "scan --prefix --count",
            "compact --from --to=z",
        ] {
            assert!(parse(line).expect_err(line).contains("Is a variable empty?"), "{line}");
        }

        for line in [
            "put k -- --if-absent",
            "del --from=--to",
            "del --prefix=-x",
            "del --to-key=-x",
            "put -q -- k -q",
            "put -5 -6",
            "get -5 -6 --raw",
            "put k ---",
            "scan --from -0",
            "get k --default -1",
            "get k --default=--raw",
            "find k --prefix --values",
        ] {
            assert!(parse(line).is_ok(), "{line}");
        }
    }
}
