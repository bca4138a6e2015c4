//! `beach wal`, `beach sst` and `beach manifest`, which run the dump programs in this process.

use std::ffi::OsString;

use super::{Args, Verb};
use crate::cli::args::{ClapResult, Color, Common};
use crate::dump::args::DumpProgram;

/// The part of the command line that `beach` passes on to a dump program.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ForwardedArgs {
    /// The arguments of the dump program
    #[arg(value_name = "ARGUMENT", trailing_var_arg = true, allow_hyphen_values = true)]
    words: Vec<OsString>,
}

/// Parses the arguments of the dump program, if the command is one. The global options of `beach`
/// apply to the program too, and `--db` names the store to dump if no path is given.
pub(super) fn parse_forwarded(args: &mut Args) -> ClapResult<()> {
    let (name, forwarded) = match &args.verb {
        Some(Verb::Wal(forwarded)) => ("wal", forwarded),
        Some(Verb::Sst(forwarded)) => ("sst", forwarded),
        Some(Verb::Manifest(forwarded)) => ("manifest", forwarded),
        _ => return Ok(()),
    };
    // Clap has removed a leading `--`, which the dump program needs too.
    let (before, _) = args.words.split_at(args.words.len() - forwarded.words.len());
    let mut start = before.len();
    if before.last().is_some_and(|word| word == "--") {
        start -= 1;
    }
    let parsed = DumpProgram::parse(name, &args.words[start..])?;
    let Some(mut program) = parsed else { return Ok(()) };

    let (common, store, select) = match &mut program.args {
        DumpProgram::Wal(it) => (&mut it.common, &mut it.store, &mut it.select),
        DumpProgram::Table(it) => (&mut it.common, &mut it.store, &mut it.select),
        DumpProgram::Manifest(it) => (&mut it.common, &mut it.store, &mut it.select),
    };
    store.fallback = args.store.dir_if_given().map(ToOwned::to_owned);
    select.keyspace = select.keyspace.take().or(args.store.keyspace.clone());
    args.common = merge(&args.common, common);
    common.clone_from(&args.common);
    args.ignored.extend(program.ignored(&args.common));
    args.dump_program = Some(program);
    Ok(())
}

/// Returns the dump program's own help for a command line like `beach help wal`.
pub(super) fn forwarded_help(words: &[OsString]) -> Option<clap::Error> {
    let help = words.iter().position(|word| word == "help")?;
    let (name, rest) = words[help + 1..].split_first()?;
    DumpProgram::parse(name.to_str()?, &[rest, &[OsString::from("--help")][..]].concat()).err()
}

/// Combines the options that `beach` has parsed with the later ones that the dump program has parsed.
fn merge(earlier: &Common, later: &Common) -> Common {
    Common {
        enc: later.enc.or(earlier.enc),
        decode: later.decode.or(earlier.decode),
        decode_keys: later.decode_keys.or(earlier.decode_keys),
        json: later.json || earlier.json,
        quiet: later.quiet || earlier.quiet,
        color: if later.color == Color::Auto { earlier.color } else { later.color },
    }
}
