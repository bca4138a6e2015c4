//! `beach wal`, `beach sst` and `beach manifest`, which run the dump programs in this process.

use std::ffi::OsString;

use super::{
    Args, ClapResult, Color, Common, ManifestArgs, Parsed, TableArgs, Verb, WalArgs, ignored, parse,
};

/// The part of the command line that `beach` passes on to a dump program.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ForwardedArgs {
    /// The arguments of the dump program
    #[arg(value_name = "ARGUMENT", trailing_var_arg = true, allow_hyphen_values = true)]
    words: Vec<OsString>,
}

/// A dump program with its parsed arguments.
#[derive(Clone, Debug)]
pub(crate) enum DumpProgram {
    Wal(Box<WalArgs>),
    Table(Box<TableArgs>),
    Manifest(Box<ManifestArgs>),
}

impl DumpProgram {
    /// Parses the words after `beach NAME`. Returns `None` if NAME is not a dump program.
    fn parse(name: &str, words: &[OsString]) -> ClapResult<Option<Parsed<DumpProgram>>> {
        let words = [&[OsString::from(format!("beach {name}"))][..], words].concat();
        Ok(Some(match name {
            "wal" => parse(words)?.map(|args| DumpProgram::Wal(Box::new(args))),
            "sst" => parse(words)?.map(|args| DumpProgram::Table(Box::new(args))),
            "manifest" => parse(words)?.map(|args| DumpProgram::Manifest(Box::new(args))),
            _ => return Ok(None),
        }))
    }
}

impl<A> Parsed<A> {
    fn map<B>(self, convert: impl FnOnce(A) -> B) -> Parsed<B> {
        Parsed { args: convert(self.args), path: self.path }
    }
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
    let Some(Parsed { args: mut program, path }) = parsed else { return Ok(()) };

    let (common, store, select) = match &mut program {
        DumpProgram::Wal(it) => (&mut it.common, &mut it.store, &mut it.select),
        DumpProgram::Table(it) => (&mut it.common, &mut it.store, &mut it.select),
        DumpProgram::Manifest(it) => (&mut it.common, &mut it.store, &mut it.select),
    };
    store.fallback = args.store.dir_if_given().map(ToOwned::to_owned);
    select.keyspace = select.keyspace.take().or(args.store.keyspace.clone());
    args.common = merge(&args.common, common);
    common.clone_from(&args.common);
    args.ignored.extend(ignored::of_program(&path, &args.common));
    args.dump_program = Some(Parsed { args: program, path });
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
