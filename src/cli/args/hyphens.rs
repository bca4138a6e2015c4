//! Decides whether a word that starts with a hyphen is a value or an option.
//!
//! Keys and values may start with a hyphen. But a shell drops an empty, unquoted variable, and the
//! next option then moves into its place: `put lock $owner --if-absent` would overwrite the lock.
//! So an option's name is accepted as a value only after `--` or `=`.

use std::ffi::{OsStr, OsString};

use clap::error::ErrorKind;
use clap::{Arg, Command, FromArgMatches as _};

use super::{Args, ClapResult, Verb, definition};

/// The options whose values may start with a hyphen. Command lines without these options need no
/// second parse.
const TAKE_ANY_VALUE: [&str; 11] = [
    "--from",
    "--to",
    "--to-key",
    "--prefix",
    "--match",
    "--if-equals",
    "--default",
    "--key",
    "--server",
    "--ready",
    "--shell",
];

/// Returns the error for `put KEY --json`, where an option has the place of the value. Returns `None`
/// for any other command line.
///
/// A script that stores arbitrary input must not get a help page and status 0 because the value was
/// `-h`. So when a command line does not parse, each word that starts with a hyphen is tried as the
/// value.
pub(super) fn missing_put_value(words: &[OsString]) -> Option<clap::Error> {
    let index = (1..words.len()).find(|it| has_hyphen(&words[*it]) && is_put_value(words, *it))?;
    let word = words[index].display();
    Some(missing_value_error(format!(
        "put has no value: {word} is an option. Is a variable empty? To store that text, write: put -- KEY {word}"
    )))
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

/// Rejects command lines such as `del --from --to z`, where an option has consumed the next option
/// as its value.
pub(super) fn check_option_values(define: fn() -> Command, words: &[OsString]) -> ClapResult<()> {
    let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    let is_suspect = |[option, value]: &&[OsString; 2]| {
        TAKE_ANY_VALUE.iter().any(|it| option == it) && has_hyphen(value)
    };
    for [option, value] in words[..end].array_windows().filter(is_suspect) {
        let mut program = define();
        // The words that are left over may conflict, as the key `z` does in `del --from --to z`.
        let lenient = program.clone().ignore_errors(true);
        let Ok(matches) = lenient.try_get_matches_from(words) else { continue };
        // Building gives each command the global options and `--help`.
        program.build();
        let subcommand = matches.subcommand_name().and_then(|name| program.find_subcommand(name));
        let command = subcommand.unwrap_or(&program);

        let takes_value =
            option_named(command, option).is_some_and(Arg::is_allow_hyphen_values_set);
        if takes_value && option_named(command, value).is_some() {
            let option = option.display();
            let value = value.display();
            return Err(missing_value_error(format!(
                "{option} has no value: {value} is another option. Is a variable empty? To use that text, write: {option}={value}"
            )));
        }
    }
    Ok(())
}

fn has_hyphen(word: &OsStr) -> bool {
    word.as_encoded_bytes().starts_with(b"-")
}

/// The option that a word like `--ttl`, `--ttl=5s` or `-q` names, by any of its spellings.
fn option_named<'c>(command: &'c Command, word: &OsStr) -> Option<&'c Arg> {
    let name = word.to_str()?.split('=').next()?;
    command.get_arguments().find(|option| {
        long_names(option).any(|long| name.strip_prefix("--") == Some(long))
            || option.get_short().is_some_and(|short| name == format!("-{short}"))
    })
}

/// An option's long name and its aliases, without hyphens.
fn long_names(option: &Arg) -> impl Iterator<Item = &str> {
    option.get_long().into_iter().chain(option.get_all_aliases().unwrap_or_default())
}

fn missing_value_error(message: String) -> clap::Error {
    clap::Error::raw(ErrorKind::MissingRequiredArgument, message + "\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::crash::CrashArgs;
    use crate::cli::args::{ManifestArgs, TableArgs, WalArgs, parse_beach};

    fn parse(line: &str) -> Result<Args, String> {
        parse_beach(["beach"].into_iter().chain(line.split(' ')).map(OsString::from))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn an_option_does_not_move_into_the_place_of_an_empty_variable() {
        for line in [
            "put lock --if-absent",
            "-q set lock --if-absent --ttl 10m",
            "put k --no-sync",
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
            "del --prefix -x",
            "get k --default -1",
            "get k --default=--raw",
            "find k --prefix --values",
        ] {
            assert!(parse(line).is_ok(), "{line}");
        }
    }

    #[test]
    fn all_options_that_take_any_value_are_listed() {
        let programs = [
            definition::<Args>(),
            definition::<WalArgs>(),
            definition::<TableArgs>(),
            definition::<ManifestArgs>(),
            definition::<CrashArgs>(),
        ];
        let commands = programs.iter().flat_map(Command::get_subcommands).chain(&programs);
        let options = commands.flat_map(Command::get_arguments);
        for long in options.filter(|it| it.is_allow_hyphen_values_set()).flat_map(long_names) {
            assert!(TAKE_ANY_VALUE.contains(&&*format!("--{long}")), "--{long}");
        }
    }
}
