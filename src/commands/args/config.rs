//! The configuration file for `serve --config`: one `OPTION VALUE` line per option, with the same
//! names as on the command line. A line is split into words as in a shell.
//!
//! The lines are converted into command-line arguments, so each option is defined only once. Every
//! option that can be set by an environment variable can also be set in the file.
#![allow(clippy::disallowed_methods, reason = "a file of options is no file of the store")]

use std::ffi::OsString;
use std::fs::File;
use std::path::{Path, PathBuf};

use clap::builder::Resettable;
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};

use super::Args;
use super::spellings::STORE_DIR;
use crate::cli::args::{ClapResult, definition};
use crate::text::{self, charset};

/// Appends the options from the configuration file, except those that are already set on the
/// command line or in the environment.
pub(crate) fn with_config_file(mut words: Vec<OsString>) -> ClapResult<Vec<OsString>> {
    let Some(matches) = serve_matches(&words) else { return Ok(words) };
    let Ok(Some(path)) = matches.try_get_one::<PathBuf>("config") else { return Ok(words) };
    let invalid = |why: String| {
        clap::Error::raw(ErrorKind::ValueValidation, format!("{}{why}\n", path.display()))
    };
    let text =
        File::open(path).and_then(charset::read).map_err(|error| invalid(format!(": {error}")))?;

    let options = options();
    let mut seen = Vec::new();
    for (number, line) in (1..).zip(text::lines(&text).map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (option, word) =
            read_line(line, &options).map_err(|why| invalid(format!(":{number}: {why}")))?;
        let name = option.get_id();
        if seen.contains(&name) {
            return Err(invalid(format!(
                ":{number}: {line:?} repeats an option from an earlier line"
            )));
        }
        seen.push(name);

        let source = matches.value_source(id_in(&matches, option));
        if matches!(source, None | Some(ValueSource::DefaultValue)) {
            words.push(word.into());
        } else if source == Some(ValueSource::EnvVariable)
            && let Some(dir) = word.strip_prefix("--db=")
            && let Some(other) = matches.get_one::<PathBuf>("db")
        {
            // The variable is usually set for other commands, so either store may be the intended one.
            if other.as_os_str().is_empty() {
                words.push(word.into());
            } else if !is_same_path(Path::new(dir), other) {
                return Err(invalid(format!(
                    ":{number}: the file names the store {dir}, but BEACH_DB names {}; unset BEACH_DB, or choose with --db",
                    other.display()
                )));
            }
        }
    }
    Ok(words)
}

fn is_same_path(a: &Path, b: &Path) -> bool {
    let resolve = |path: &Path| path.canonicalize().or_else(|_| std::path::absolute(path)).ok();
    resolve(a) == resolve(b)
}

/// Returns the effective options of `serve`, as lines of a configuration file.
pub(crate) fn effective(words: &[OsString]) -> Vec<String> {
    let matches = serve_matches(words).unwrap_or_default();
    let line = |option: &Arg| {
        let mut values = matches.try_get_raw(id_in(&matches, option)).ok()??;
        let value = values.next()?.to_string_lossy();
        Some(format!("{} {}", option.get_long()?, shlex::try_quote(&value).ok()?))
    };
    options().iter().filter_map(line).collect()
}

/// Returns the id under which `matches` holds an option's value. The store may be an argument.
fn id_in<'o>(matches: &ArgMatches, option: &'o Arg) -> &'o str {
    match option.get_id().as_str() {
        "db" if matches.try_contains_id(STORE_DIR).unwrap_or(false) => STORE_DIR,
        id => id,
    }
}

/// Returns the parsed arguments if the command is `serve`. Ignores errors, which the real parse
/// reports later.
pub(super) fn serve_matches(words: &[OsString]) -> Option<ArgMatches> {
    let lenient = definition::<Args>().ignore_errors(true);
    let (verb, matches) = lenient.try_get_matches_from(words).ok()?.remove_subcommand()?;
    (verb == "serve").then_some(matches)
}

/// Returns the options that a configuration file can set.
fn options() -> Vec<Arg> {
    let mut command = definition::<Args>();
    command.build();
    let serve = command.find_subcommand("serve").into_iter().flat_map(Command::get_arguments);
    serve.filter(|option| option.get_env().is_some()).cloned().collect()
}

/// Parses a line into the option that it sets and the equivalent command-line argument.
fn read_line<'o>(line: &str, options: &'o [Arg]) -> Result<(&'o Arg, String), String> {
    let words = text::words::split(line).map_err(|why| why.to_string())?;
    let words = words.into_iter().map(String::from_utf8).collect::<Result<Vec<_>, _>>();
    let words = words.map_err(|_| "the value is not UTF-8")?;
    let (name, values) = words.split_first().ok_or("the line has no option")?;
    let names = || options.iter().filter_map(Arg::get_long).collect::<Vec<_>>().join(", ");
    let option = options.iter().find(|it| it.get_long() == Some(name.as_str()));
    let option = option.ok_or_else(|| format!("unknown option {name}; valid: {}", names()))?;
    let word = match values {
        [] => format!("--{name}"),
        [value] => format!("--{name}={value}"),
        _ => {
            let why = "expected an option and one value, without =; quote a value that has spaces";
            return Err(why.to_owned());
        }
    };

    // Parse the option on its own, so that an error is reported with its line number. Dependencies
    // between options are checked later.
    let alone = option.clone().env(Resettable::Reset).requires(Resettable::Reset).global(false);
    let alone = Command::new("serve").no_binary_name(true).disable_help_flag(true).arg(alone);
    match alone.try_get_matches_from([&word]) {
        Ok(_) => Ok((option, word)),
        Err(error) => {
            let text = error.to_string();
            let text = text.split("\n\n").next().unwrap_or_default();
            Err(text.trim_start_matches("error: ").trim_end().to_owned())
        }
    }
}
