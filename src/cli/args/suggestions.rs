//! Improves the tips in usage errors.

use std::ffi::OsString;
use std::io::IsTerminal;
use std::path::{self, Path};

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, Command};

use super::hyphens::has_option_form;
use crate::cli::args::command_table::{self, Access, Platform};
use crate::inspect::live_files;
use crate::shell_command::ShellCommand;
use crate::vfs::os::OsVfs;

/// Commands and options of other programs that `beach` spells differently, with their tips.
const POINTERS: &[(&str, &str)] = &[
    ("count dbsize --count_only --count-only", "`beach scan --count` counts the keys"),
    ("--keys", "`beach scan --keys-only` lists the keys"),
    ("batchput mset", "`beach apply` writes many keys in one batch"),
    ("mget", "`beach get` takes several keys"),
    ("setnx", "`beach put --if-absent` writes only a new key"),
    ("setex", "`beach put --ttl` writes a key that expires"),
    ("deleterange", "`beach del --from KEY --to KEY` deletes a range"),
    ("snapshot", "`beach checkpoint` and `beach backup` copy a store"),
    ("vacuum", "`beach compact` reclaims space"),
    ("--hex --key_hex --value_hex", "`--enc hex` reads and prints keys and values in hexadecimal"),
    ("crash", "the crash tests are a program of their own; try `beach-crash run`"),
    ("watch", "`beach changes --follow` prints each write, and `beach stats --watch` shows rates"),
    ("recover", "`beach restore` restores a backup, and `beach repair` saves a corrupt store"),
    ("--ks", "`--keyspace NAME` selects a keyspace"),
    ("--skip-verify", "`beach backup --no-verify` skips the verification"),
    ("--to-date", "`beach rewind --to-time` takes a date"),
    ("version", "`beach --version` prints the version"),
    ("use", "`--keyspace NAME` selects a keyspace; `use` works only at the prompt and in scripts"),
];

/// The options with which other programs name a store.
const STORE_OPTIONS: [&str; 4] = ["--database", "--dir", "--path", "--store"];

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

/// Removes destructive commands and weak matches from an error's suggestions, and adds a tip for a known habit.
/// `understood` has the arguments before the error.
pub(super) fn improve(
    mut error: clap::Error,
    program: &Command,
    understood: &ArgMatches,
    words: &[OsString],
) -> clap::Error {
    if cfg!(windows)
        && let Some(ContextValue::String(name)) = error.get(ContextKind::InvalidSubcommand)
        && is_unix_only(name)
    {
        let why = format!("the command '{name}' is not available on Windows\n");
        return clap::Error::raw(error.kind(), why);
    }

    let typed = error.get(ContextKind::InvalidSubcommand).or(error.get(ContextKind::InvalidArg));
    let typed = typed.map(ToString::to_string).unwrap_or_default();
    let is_usage_guessed = error.get(ContextKind::SuggestedArg).is_some();
    remove_weak_options(&mut error, &typed, may_be_a_key(&typed, program, understood));
    if let Some(ContextValue::Strings(mut names)) = error.remove(ContextKind::SuggestedSubcommand) {
        names.retain(|name| {
            let command = program.find_subcommand(name).map_or(name.as_str(), Command::get_name);
            !is_destructive(command) && is_close(&typed, name)
        });
        if !names.is_empty() {
            error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(names));
        }
    }

    let tip = match program.get_name() {
        _ if error.kind() == ErrorKind::ArgumentConflict && typed.starts_with("--") => {
            conflict_tip(&error, &typed)
        }
        _ if STORE_OPTIONS.contains(&typed.as_str()) && has_db_option(program, words) => {
            Some("`--db DIR` names the store".to_owned())
        }
        "beach" => tip(&error, program, words),
        "beach-crash" => crash_tip(&error, words),
        // The dump programs share some options with `beach`, but none of its commands.
        _ if typed.starts_with("--") => pointer(&typed).filter(|tip| tip.starts_with("`--")),
        _ => None,
    };
    if let Some(tip) = tip {
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::SuggestedArg);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    // Clap puts its suggestion into the usage line as well.
    if is_usage_guessed && error.get(ContextKind::SuggestedArg).is_none() {
        error.remove(ContextKind::Usage);
    }
    error
}

/// Names the way in which `beach-crash` combines a store with `--check`.
fn conflict_tip(error: &clap::Error, typed: &str) -> Option<String> {
    let options = format!("{typed} {}", error.get(ContextKind::PriorArg)?);
    let tip = "--db compares keys instead of running a check; with --check alone, the program and its check get a new store in BEACH_DB";
    (options.contains("--db ") && options.contains("--check <")).then(|| tip.to_owned())
}

/// Whether a typed word is probably a typo of a name, or a shorter or longer form of it.
fn is_close(typed: &str, name: &str) -> bool {
    let typed = typed.trim_start_matches('-').to_lowercase();
    let name = name.trim_start_matches('-');
    let typos_max = (typed.len().max(name.len()) + 1) / 4;
    // `all` is no short form of `allow-stale`.
    let is_short_form = |rest: &str| rest.starts_with('-') || rest.len() <= 2 * typed.len();
    name.strip_prefix(&typed).is_some_and(is_short_form)
        || typed.starts_with(name)
        || strsim::osa_distance(&typed, name) <= typos_max
}

/// Whether an unexpected word may be a key that needs `--`. A word in the form of an option is
/// more likely a guessed option, unless it has one hyphen and the command still lacks its key.
fn may_be_a_key(typed: &str, command: &Command, understood: &ArgMatches) -> bool {
    if let Some((name, understood)) = understood.subcommand()
        && let Some(command) = command.find_subcommand(name)
    {
        return may_be_a_key(typed, command, understood);
    }
    let mut ids = command.get_positionals().map(|it| it.get_id().as_str());
    let Some(id) = ids.find(|id| ["key", "keys", "old", "selector"].contains(id)) else {
        return false;
    };
    let has_key = understood.try_contains_id(id).unwrap_or(false);
    !has_option_form(typed.as_ref()) || (!typed.starts_with("--") && !has_key)
}

fn remove_weak_options(error: &mut clap::Error, typed: &str, may_be_a_key: bool) {
    if error.get(ContextKind::SuggestedArg).is_some_and(|name| !is_close(typed, &name.to_string()))
    {
        error.remove(ContextKind::SuggestedArg);
    }

    // Clap suggests the option of a subcommand as a sentence, like "'scan --count' exists".
    if let Some(ContextValue::StyledStrs(mut tips)) = error.remove(ContextKind::Suggested) {
        tips.retain(|tip| {
            let text = tip.to_string();
            if text.contains("as a value, use") {
                return may_be_a_key;
            }
            let option = text.strip_suffix("' exists").and_then(|it| it.rsplit(' ').next());
            option.is_none_or(|name| is_close(typed, name))
        });
        if !tips.is_empty() {
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
        }
    }
}

/// Whether the program, or the subcommand that the words name, takes `--db`.
fn has_db_option(program: &Command, words: &[OsString]) -> bool {
    let subcommand = words.iter().skip(1).find_map(|word| program.find_subcommand(word));
    let mut options = subcommand.into_iter().chain([program]).flat_map(Command::get_arguments);
    options.any(|option| option.get_long() == Some("db"))
}

fn pointer(word: &str) -> Option<String> {
    let is_habit = |habits: &str| habits.split(' ').any(|habit| habit.eq_ignore_ascii_case(word));
    POINTERS.iter().find(|(habits, _)| is_habit(habits)).map(|(_, tip)| (*tip).to_owned())
}

fn tip(error: &clap::Error, program: &Command, words: &[OsString]) -> Option<String> {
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
    if let Some(tip) = pointer(word)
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
    (is_surplus && is_put).then(|| {
        "`put` takes a key and a value; name the store with --db DIR, and quote a value with spaces"
            .to_owned()
    })
}

/// Returns the tip for `beach-crash shop` and `beach-crash run shop`.
fn crash_tip(error: &clap::Error, words: &[OsString]) -> Option<String> {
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
