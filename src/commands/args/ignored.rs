//! Finds the global options that have no effect on a command, so that it can warn about them.

use strum::VariantArray as _;

use super::{Args, ExplainArgs, Verb};
use crate::cli::Common;
use crate::cli::args::{GlobalOption, IgnoredOption};
use crate::commands::command_table::{Access, Command};
use crate::inspect::Code;
use crate::session::Route;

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
