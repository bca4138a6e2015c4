//! Finds the global options that have no effect on a command, so that it can warn about them.

use std::env;

use clap::ArgMatches;
use strum::VariantArray as _;

use super::{Args, Common, DEFAULT_WAIT, ExplainArgs, StoreArgs, Verb, groups};
use crate::cli::args::command_table::{Access, Command, GlobalOption, Route};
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

    /// Returns the option through which `option` takes effect on keys. `--decode chromium`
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

impl StoreArgs {
    /// Whether the command line gives an option a value that differs from the default, and from the
    /// value in the environment.
    pub(crate) fn gives(&self, option: GlobalOption) -> bool {
        match option {
            GlobalOption::Db => self
                .db
                .as_ref()
                .is_some_and(|dir| env::var_os("BEACH_DB").is_none_or(|it| it != *dir)),
            GlobalOption::OldLogs => self.old_logs.is_some_and(|size| {
                env::var("BEACH_OLD_LOGS").ok().is_none_or(|it| parse_size(&it) != Ok(size))
            }),
            GlobalOption::Keyspace => self.keyspace.is_some(),
            GlobalOption::NoCreate => self.no_create,
            GlobalOption::AllowStale => self.allow_stale,
            GlobalOption::Wait => self.wait != DEFAULT_WAIT,
            GlobalOption::MergeOperator => self.merge_operator.is_some(),
            GlobalOption::MergeDelimiter => self.merge_delimiter.is_some(),
            GlobalOption::TrustComparator => self.trust_comparator,
            GlobalOption::Enc | GlobalOption::Decode | GlobalOption::DecodeKeys => false,
        }
    }
}

/// Returns the options that a command of `beach` ignores, whatever its store.
pub(super) fn of_command(args: &Args) -> Vec<IgnoredOption> {
    let Some(verb) = &args.verb else { return Vec::new() };
    let given = GlobalOption::VARIANTS
        .iter()
        .copied()
        .filter(|it| args.store.gives(*it) || args.common.gives(*it));
    let ignored = given.filter(|option| is_ignored(*option, verb, &args.common));
    ignored.map(|option| IgnoredOption::new(option, context(option, verb))).collect()
}

/// Whether an option deserves a warning. The command's row decides that, unless it depends on the
/// command's other arguments.
fn is_ignored(option: GlobalOption, verb: &Verb, common: &Common) -> bool {
    // `explain tide` fails, and its error suggests `explain get`, which does use the options.
    if let Verb::Explain(ExplainArgs { code: Some(code), .. }) = verb
        && code.parse::<Code>().is_err()
    {
        return false;
    }

    let decodes_keys = common.for_keys(option) == GlobalOption::DecodeKeys;
    match (verb, option) {
        // These commands refuse the option.
        (Verb::Load(_) | Verb::Apply(_), GlobalOption::Enc) => false,
        (Verb::Config { .. }, GlobalOption::OldLogs) => true,
        (Verb::Get(_), GlobalOption::DecodeKeys) if !common.json => true,
        (Verb::Scan(scan), GlobalOption::Decode) if scan.keys_only && !decodes_keys => true,

        // These commands use the option only to select keys.
        (Verb::Dump(dump), GlobalOption::Enc) => !dump.keys.is_given(),
        (Verb::Dump(dump), _) if dump.keys.is_given() && decodes_keys => false,
        (Verb::Exists(_), GlobalOption::Decode) if decodes_keys => false,

        _ => is_ignored_by_row(option, verb, common),
    }
}

fn is_ignored_by_row(option: GlobalOption, verb: &Verb, common: &Common) -> bool {
    let row = Command::of(verb).row();
    if row.uses(option) || row.uses(common.for_keys(option)) {
        return false;
    }

    let has_store = row.route != Route::NoStore;
    match option {
        // A command refuses to run with a keyspace that it cannot use.
        GlobalOption::Keyspace => false,
        // These two options are limits. A command that never waits or creates a store keeps them.
        GlobalOption::Wait => !has_store,
        GlobalOption::NoCreate => !has_store || row.access == Access::Creates,
        _ => true,
    }
}

/// Returns the end of the warning about an ignored option.
fn context(option: GlobalOption, verb: &Verb) -> String {
    let name = Command::of(verb).row().name;
    match (verb, option) {
        (Verb::Dump(_), GlobalOption::Enc) => {
            "on the output of `dump`, whose format defines how bytes are written".to_owned()
        }
        (Verb::Config { .. }, GlobalOption::OldLogs) => {
            "on the saved settings; to save it, use `config old-logs=SIZE`".to_owned()
        }
        (Verb::Get(_), GlobalOption::DecodeKeys) => {
            "on `get` without --json; to give a binary key, use --enc hex".to_owned()
        }
        (Verb::Scan(_), GlobalOption::Decode) => {
            "on a listing without values; for keys, use --decode-keys".to_owned()
        }
        _ => format!("on `{name}`"),
    }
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
