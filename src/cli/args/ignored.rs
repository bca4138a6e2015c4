//! Finds the global options that have no effect on a command, so that it can warn about them.

use std::env;

use clap::ArgMatches;
use strum::VariantArray as _;

use super::{Args, Common, DEFAULT_WAIT, ExplainArgs, Verb, groups};
use crate::cli::command_table::{Access, Command, GlobalOption, Route};
use crate::cli::{Decoder, ValueDecoder};
use crate::inspect::Code;
use crate::text::parse_size;

/// An option that was given, but has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct IgnoredOption {
    pub option: GlobalOption,
    /// The command or the circumstance, like `on flush`.
    context: String,
}

impl IgnoredOption {
    pub(crate) fn new(option: GlobalOption, context: impl Into<String>) -> IgnoredOption {
        IgnoredOption { option, context: context.into() }
    }
}

impl std::fmt::Display for IgnoredOption {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = <&str>::from(self.option).replace('_', "-");
        write!(f, "--{name} has no effect {}", self.context)
    }
}

impl Common {
    fn gives(&self, option: GlobalOption) -> bool {
        match option {
            GlobalOption::Enc => self.enc.is_some(),
            GlobalOption::Decode => self.decode.is_some(),
            GlobalOption::DecodeKeys => self.decode_keys.is_some(),
            _ => false,
        }
    }

    /// Returns the option through which `option` takes effect on keys. Without a kind, `--decode`
    /// applies to keys too.
    fn for_keys(&self, option: GlobalOption) -> GlobalOption {
        let decodes_keys = self.decode == Some(Decoder::Value(ValueDecoder::Chromium));
        if option == GlobalOption::Decode && decodes_keys {
            GlobalOption::DecodeKeys
        } else {
            option
        }
    }
}

impl Args {
    /// Whether the command line gives an option a value that differs from the default, and from the
    /// value in the environment.
    pub(crate) fn gives(&self, option: GlobalOption) -> bool {
        let store = &self.store;
        match option {
            GlobalOption::Db => store
                .db
                .as_ref()
                .is_some_and(|dir| env::var_os("BEACH_DB").is_none_or(|it| it != *dir)),
            GlobalOption::OldLogs => store.old_logs.is_some_and(|size| {
                env::var("BEACH_OLD_LOGS").ok().is_none_or(|it| parse_size(&it) != Ok(size))
            }),
            GlobalOption::Keyspace => store.keyspace.is_some(),
            GlobalOption::NoCreate => store.no_create,
            GlobalOption::Wait => store.wait != DEFAULT_WAIT,
            GlobalOption::MergeOperator => store.merge_operator.is_some(),
            GlobalOption::MergeDelimiter => store.merge_delimiter.is_some(),
            GlobalOption::DecodeTtl => store.decode_ttl.is_some(),
            GlobalOption::Enc | GlobalOption::Decode | GlobalOption::DecodeKeys => {
                self.common.gives(option)
            }
        }
    }
}

/// Returns the options that a command of `beach` ignores, whatever its store.
pub(super) fn of_command(args: &Args) -> Vec<IgnoredOption> {
    let Some(verb) = &args.verb else { return Vec::new() };
    let row = Command::of(verb).row();
    let name = row.name;
    let has_store = row.route != Route::NoStore;
    let context = |option: GlobalOption| match (option, verb) {
        // `explain tide` fails, and its error suggests `explain get`, which does use the options.
        (_, Verb::Explain(ExplainArgs { code: Some(code), .. }))
            if code.parse::<Code>().is_err() =>
        {
            None
        }
        (GlobalOption::Enc, Verb::Load(_) | Verb::Apply(_)) => {
            Some(format!("on the input of `{name}`, whose format defines how bytes are written"))
        }
        (GlobalOption::Enc, Verb::Dump(dump)) => {
            let context = "on the output of `dump`, whose format defines how bytes are written";
            (!dump.keys.is_given()).then(|| context.to_owned())
        }
        (_, Verb::Dump(dump))
            if dump.keys.pattern.is_some()
                && args.common.for_keys(option) == GlobalOption::DecodeKeys =>
        {
            None
        }
        (GlobalOption::OldLogs, Verb::Config { .. }) => {
            Some("on the saved settings; to save it, use `config old-logs=SIZE`".to_owned())
        }
        (GlobalOption::DecodeKeys, Verb::Get(_)) if !args.common.json => {
            Some("on `get` without --json; to give a binary key, use --enc hex".to_owned())
        }
        (GlobalOption::Decode, Verb::Scan(scan))
            if scan.keys_only && args.common.for_keys(option) == option =>
        {
            Some("on a listing without values; for keys, use --decode-keys".to_owned())
        }
        // In a browser's storage, `exists --decode` accepts a key as it is listed.
        (GlobalOption::Decode, Verb::Exists(_)) if args.common.for_keys(option) != option => None,
        _ if row.uses(option) || row.uses(args.common.for_keys(option)) => None,
        // A command refuses to run with a keyspace that it cannot use.
        (GlobalOption::Keyspace, _) => None,
        // These two options are limits. A command that never waits or creates a store keeps them.
        (GlobalOption::Wait, _) if has_store => None,
        (GlobalOption::NoCreate, _) if has_store && row.access != Access::Creates => None,
        _ => Some(format!("on `{name}`")),
    };

    let given = GlobalOption::VARIANTS.iter().copied().filter(|option| args.gives(*option));
    given.filter_map(|option| Some(IgnoredOption::new(option, context(option)?))).collect()
}

/// Returns the merge options that were given, for a command that reads only BeachDB stores.
pub(crate) fn of_native_store(args: &Args) -> impl Iterator<Item = IgnoredOption> {
    let options =
        [GlobalOption::MergeOperator, GlobalOption::MergeDelimiter, GlobalOption::DecodeTtl];
    let given = options.into_iter().filter(|option| args.gives(*option));
    given.map(|option| IgnoredOption::new(option, "on a BeachDB store"))
}

/// Returns the options that the command at `path` of another program ignores.
pub(crate) fn of_program(path: &str, common: &Common) -> Vec<IgnoredOption> {
    let is_used = |option: GlobalOption| groups::is_relevant(option.into(), path);
    let given = GlobalOption::VARIANTS.iter().copied().filter(|option| common.gives(*option));
    let ignored = given.filter(|option| !is_used(*option) && !is_used(common.for_keys(*option)));
    ignored.map(|option| IgnoredOption::new(option, format!("on `{path}`"))).collect()
}

/// Returns the program's name followed by its command, like `beach-walDump salvage`.
pub(super) fn path_of(program: &str, matches: &ArgMatches) -> String {
    matches.subcommand_name().map_or_else(|| program.to_owned(), |it| format!("{program} {it}"))
}
