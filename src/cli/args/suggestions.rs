//! Improves the tips in usage errors.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgMatches, Command};

use super::Program;
use super::hyphens::has_option_form;

/// Options of other programs that all of ours spell differently, with their tips.
const OPTION_TIPS: &[(&str, &str)] = &[
    ("--hex --key_hex --value_hex", "`--enc hex` reads and prints keys and values in hexadecimal"),
    ("--ks", "`--keyspace NAME` selects a keyspace"),
];

/// The options with which other programs name a store.
const STORE_OPTIONS: [&str; 4] = ["--database", "--dir", "--path", "--store"];

/// Removes destructive commands and weak matches from an error's suggestions, and adds a tip for a known habit.
/// `understood` has the arguments before the error.
pub(super) fn improve(
    mut error: clap::Error,
    program: &Command,
    traits: &Program,
    understood: &ArgMatches,
    words: &[OsString],
) -> clap::Error {
    if cfg!(windows)
        && let Some(ContextValue::String(name)) = error.get(ContextKind::InvalidSubcommand)
        && (traits.is_unix_only)(name)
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
            !(traits.is_destructive)(command) && is_close(&typed, name)
        });
        if !names.is_empty() {
            error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(names));
        }
    }

    let is_conflict = error.kind() == ErrorKind::ArgumentConflict;
    let tip =
        if !is_conflict && STORE_OPTIONS.contains(&typed.as_str()) && has_db_option(program, words)
        {
            Some("`--db DIR` names the store".to_owned())
        } else {
            (traits.tip)(&error, &typed, program, words)
        };
    if let Some(tip) = tip {
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::SuggestedArg);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    if error.kind() == ErrorKind::UnknownArgument
        && let Some(options) = own_options(program, understood)
    {
        let mut tips = match error.remove(ContextKind::Suggested) {
            Some(ContextValue::StyledStrs(tips)) => tips,
            _ => Vec::new(),
        };
        tips.push(options.into());
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
    }
    // Clap puts its suggestion into the usage line as well.
    if is_usage_guessed && error.get(ContextKind::SuggestedArg).is_none() {
        error.remove(ContextKind::Usage);
    }
    error
}

/// Lists the options of the command that `understood` names, apart from the global ones.
fn own_options(command: &Command, understood: &ArgMatches) -> Option<String> {
    if let Some((name, understood)) = understood.subcommand() {
        return own_options(command.find_subcommand(name)?, understood);
    }
    let own = command.get_arguments().filter(|it| !it.is_global_set() && !it.is_hide_set());
    let names: Vec<&str> = own.filter_map(Arg::get_long).collect();
    let name = command.get_name();
    (!names.is_empty()).then(|| format!("the options of `{name}` are --{}", names.join(", --")))
}

/// Whether a typed word is probably a typo of a name, or a shorter form of it.
fn is_close(typed: &str, name: &str) -> bool {
    let typed = typed.trim_start_matches('-').to_lowercase();
    let name = name.trim_start_matches('-');
    let typos_max = ((typed.len().max(name.len()) + 1) / 4).min(2);
    // `all` is no short form of `allow-stale`.
    let is_short_form = |rest: &str| rest.starts_with('-') || rest.len() <= 2 * typed.len();
    name.strip_prefix(&typed).is_some_and(is_short_form)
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
    let lacks_key = id != "selector" && !understood.try_contains_id(id).unwrap_or(false);
    !has_option_form(typed.as_ref()) || (!typed.starts_with("--") && lacks_key)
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

/// Returns the tip for a word from a table of habits. Each row has some words and their tip.
pub(crate) fn habit_tip(table: &[(&str, &str)], word: &str) -> Option<String> {
    let is_habit = |habits: &str| habits.split(' ').any(|habit| habit.eq_ignore_ascii_case(word));
    table.iter().find(|(habits, _)| is_habit(habits)).map(|(_, tip)| (*tip).to_owned())
}

/// Returns the tip for an option that other programs spell in this way.
pub(crate) fn option_tip(word: &str) -> Option<String> {
    habit_tip(OPTION_TIPS, word)
}
