//! Alternative spellings of command lines, and their conversion to the form that commands read.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, FromArgMatches as _, value_parser};

use super::{Args, Verb};
use crate::cli::args::{ClapResult, definition};

/// The id of the argument that names the store in place of `--db`.
pub(super) const STORE_DIR: &str = "store_dir";

/// The commands that work on a store and have no other positional argument. The last three are
/// subcommands of `cluster`.
const TAKE_STORE_DIR: &str =
    "dump changes keyspaces flush compact lsm stats check du repair serve init status add recover";

/// Lets a command take its store as an argument, as in `beach check shop`. The store of `restore` is
/// its destination, so that command takes it as `-o DIR`.
pub(super) fn with_store_argument(command: Command) -> Command {
    let store = || Arg::new(STORE_DIR).value_name("DIR").value_parser(value_parser!(PathBuf));
    match command.get_name() {
        "cluster" => command.mut_subcommands(with_store_argument),
        "restore" => command.arg(
            store().short('o').long("out").help("The new store's directory, in place of --db"),
        ),
        name if TAKE_STORE_DIR.split(' ').any(|it| it == name) => {
            command.arg(store().help("The store's directory, in place of --db"))
        }
        _ => command,
    }
}

/// Decides which store the command works on. An argument takes precedence over `$BEACH_DB`.
pub(super) fn choose_store(args: &mut Args, matches: &ArgMatches) -> ClapResult<()> {
    let is_db_explicit = matches.value_source("db") == Some(ValueSource::CommandLine);
    let mut innermost = matches;
    while let Some((_, inner)) = innermost.subcommand() {
        innermost = inner;
    }
    if let Ok(Some(dir)) = innermost.try_get_one::<PathBuf>(STORE_DIR) {
        if is_db_explicit && args.store.db.as_ref() != Some(dir) {
            let what = format!("both --db and {} name a store; give only one\n", dir.display());
            return Err(clap::Error::raw(ErrorKind::ArgumentConflict, what));
        }
        args.store.db = Some(dir.clone());
    }
    // `$BEACH_DB` names the user's real store, which a benchmark must not fill with scratch data.
    #[cfg(not(target_family = "wasm"))]
    if let Some(Verb::Bench(bench)) = &args.verb
        && !bench.settings.use_existing
        && !is_db_explicit
    {
        args.store.db = None;
    }
    Ok(())
}

/// Converts `scan PREFIX` to `scan --prefix PREFIX`, and `keys PATTERN` to
/// `scan --match PATTERN --keys-only`.
pub(super) fn convert_selector(verb: Verb) -> Verb {
    match verb {
        Verb::Scan(mut scan) => {
            scan.keys.prefix = scan.selector.take().or(scan.keys.prefix);
            Verb::Scan(scan)
        }
        Verb::Keys(mut scan) => {
            scan.keys_only |= !scan.values_only && !scan.count;
            scan.keys.pattern = scan.selector.take().or(scan.keys.pattern);
            Verb::Scan(scan)
        }
        other => other,
    }
}

/// Parses `find --prefix=KEY` and `find --match=KEY`. Both options take a value in `scan`, but are
/// switches in `find`. Returns `None` for any other command line.
pub(super) fn parse_find_value(words: &[OsString]) -> Option<Args> {
    let (index, option, key) = words.iter().enumerate().find_map(|(index, word)| {
        let (option, key) = word.to_str()?.split_once('=')?;
        matches!(option, "--prefix" | "--match").then_some((index, option, key))
    })?;

    let mut tried = words.to_vec();
    tried[index] = option.into();
    tried.extend(["--", key].map(OsString::from));
    let matches = definition::<Args>().try_get_matches_from(tried).ok()?;
    Args::from_arg_matches(&matches).ok().filter(|args| matches!(args.verb, Some(Verb::Find(_))))
}
