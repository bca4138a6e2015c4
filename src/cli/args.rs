//! The options that all programs share, and the parsing of their command lines.
//!
//! Global options work before and after the subcommand. Arguments are bytes: keys and values need
//! not be UTF-8, and are taken literally unless `--enc` is given. Each help text ends with
//! examples, and a test runs every example.

mod appearance;
mod global_options;
pub(crate) mod help;
pub(crate) mod hyphens;
mod program;
mod selectors;
pub(crate) mod suggestions;

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::sync::LazyLock;

use clap::error::ErrorKind;
use clap::{ArgMatches, CommandFactory, ValueEnum as _};
use strum::VariantArray as _;

use crate::cli::output::IfClosed;
use crate::cli::output::terminal::preferred_width;
use crate::cli::{CliResult, CommandError, Decoder, Encoding};
use crate::vfs::Vfs as _;
use crate::vfs::os::OsVfs;
use crate::{BASE_VERSION, FORMAT_VERSION, Keyspace};

pub(crate) use appearance::{Color, ViewArgs};
pub(crate) use global_options::{GlobalOption, IgnoredOption};
pub(crate) use program::{CommandGroup, Program, ProgramArgs};
pub(crate) use selectors::{KeyFilterArgs, RangeArgs, TimeArgs};

pub(crate) type ClapResult<A> = Result<A, clap::Error>;

/// Options of every binary.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Common {
    /// Set the encoding of keys and values, in arguments and in output
    ///
    /// By default, arguments are taken literally and output is escaped. The exception is `get`,
    /// which does not escape values in a pipe or file.
    #[arg(long, global = true, value_name = "ENCODING")]
    pub enc: Option<Encoding>,
    /// Decode values: numbers, times, UUIDs, JSON, MessagePack or a browser's storage
    ///
    /// KIND is uint-be, uint-le, int-be, int-le, time, time-le, uuid, json, msgpack, text (embedded
    /// in other bytes), tuple (a typed key of the Rust library) or chromium. The last one decodes the keys and
    /// values of local storage, session storage and IndexedDB. A value that is not of this KIND is
    /// shown as usual. With --json, `get`, `scan` and `find` still print the original bytes, and add
    /// the fields `decoded` and `decoded_key`.
    #[arg(long, global = true, value_name = "KIND", hide_possible_values = true)]
    pub decode: Option<Decoder>,
    /// Decode keys, with the same kinds as --decode. --match then also matches the decoded text
    #[arg(long, global = true, value_name = "KIND", hide_possible_values = true)]
    pub decode_keys: Option<Decoder>,
    /// Print NDJSON: one object per line, ending with a summary
    #[arg(long, global = true)]
    pub json: bool,
    /// Do not print hints or progress bars
    #[arg(short, long, global = true)]
    pub quiet: bool,
    /// When to color output
    #[arg(long, global = true, value_name = "WHEN", default_value = "auto")]
    pub color: Color,
}

impl Common {
    /// Decodes an argument into bytes according to `--enc`. Fails with a usage error if the
    /// encoding is invalid. `name` is the argument's name in the help text.
    pub(crate) fn decode(&self, name: &str, argument: &OsStr) -> CliResult<Vec<u8>> {
        match self.enc {
            None => Ok(argument.as_encoded_bytes().to_vec()),
            Some(encoding) => encoding
                .decode(argument.as_encoded_bytes())
                .map_err(|why| CommandError::Usage(format!("{name}: {why}"))),
        }
    }
}

/// Validates a keyspace name, so that an invalid name is rejected before a store is opened or
/// created.
pub(crate) fn parse_keyspace(name: &str) -> Result<String, String> {
    Keyspace::check_name(name).map(|()| name.to_owned())
}

/// Builds a binary's clap definition, which parses its command line. Help, completions and man
/// pages are generated from it.
pub(crate) fn definition<A: CommandFactory>() -> clap::Command {
    let mut command = A::command().version(version()).disable_help_subcommand(true);
    if let Some(width) = preferred_width() {
        command = command.term_width(width);
    }
    command
}

/// Parses a binary's command line, which starts with the program name. The error can print itself
/// and carries the exit status: 2 for a usage error, 0 for help and version.
pub(crate) fn parse<A: ProgramArgs>(
    words: impl IntoIterator<Item = impl Into<OsString> + Clone>,
) -> ClapResult<Parsed<A>> {
    let words: Vec<OsString> = words.into_iter().map(Into::into).collect();
    apply_color(&words);
    let matches = parse_matches(definition::<A>, &A::PROGRAM, &words)?;
    let args = A::from_arg_matches(&matches)?;

    let command = matches.subcommand_name().unwrap_or_default();
    let path = format!("{} {command}", A::command().get_name()).trim_end().to_owned();
    let is_used = |option| (A::PROGRAM.uses)(command, option);
    let unused = GlobalOption::VARIANTS.iter().copied().filter(|it| !is_used(*it)).collect();
    Ok(Parsed { args, if_closed: (A::PROGRAM.if_closed)(command), path, unused })
}

/// The command line of a program other than `beach`.
#[derive(Clone, Debug)]
pub(crate) struct Parsed<A> {
    pub args: A,
    pub if_closed: IfClosed,
    /// The program's name followed by its command, like `beach-walDump salvage`.
    path: String,
    /// The global options that have no effect on that command.
    unused: Vec<GlobalOption>,
}

impl<A> Parsed<A> {
    pub(crate) fn map<B>(self, convert: impl FnOnce(A) -> B) -> Parsed<B> {
        let Parsed { args, if_closed, path, unused } = self;
        Parsed { args: convert(args), if_closed, path, unused }
    }

    /// Returns the options in `common` that the command ignores.
    pub(crate) fn ignored(&self, common: &Common) -> Vec<IgnoredOption> {
        let is_ignored =
            |it: &GlobalOption| common.gives(*it) && self.unused.contains(&common.for_keys(*it));
        let ignored = self.unused.iter().copied().filter(is_ignored);
        ignored.map(|option| IgnoredOption::new(option, format!("on `{}`", self.path))).collect()
    }
}

/// Applies `--color` early, because clap prints help and errors before parsing has finished.
pub(crate) fn apply_color(words: &[OsString]) {
    let after = |word: &OsString| words.iter().skip_while(|it| *it != word).nth(1);
    let color = words.iter().find_map(|word| match word.to_str()? {
        "--color" => Color::from_str(after(word)?.to_str()?, true).ok(),
        word => Color::from_str(word.strip_prefix("--color=")?, true).ok(),
    });
    color.unwrap_or_default().apply();
}

/// Matches a command line against a definition, to which it adds the command `help`.
pub(crate) fn parse_matches(
    define: fn() -> clap::Command,
    traits: &Program,
    words: &[OsString],
) -> ClapResult<ArgMatches> {
    let program = || {
        let program = define();
        // For a dump program, an existing file named `help` takes precedence over the command.
        let names_a_file = program.get_positionals().next().is_some()
            && words.iter().any(|word| word == "help")
            && OsVfs.exists(Path::new("help")).unwrap_or(false);
        program.disable_help_subcommand(names_a_file)
    };
    let mut command = program();
    let error = match command.try_get_matches_from_mut(words) {
        Ok(matches) => return hyphens::check(&command, &matches, words).map(|()| matches),
        Err(error) => error,
    };
    if let kind @ (ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand) =
        error.kind()
    {
        let is_long = kind == ErrorKind::DisplayHelp && words.iter().all(|word| word != "-h");
        return help::with_layout(program(), traits, is_long).try_get_matches_from(words);
    }

    // The error may only be a consequence: in `del --from --to z`, the key `z` conflicts with a range.
    let understood = program().ignore_errors(true).try_get_matches_from(words).unwrap_or_default();
    hyphens::check(&command, &understood, words)?;
    Err(suggestions::improve(error, &program(), traits, &understood, words))
}

/// The version of the program and the format versions it supports.
pub(crate) fn version() -> &'static str {
    static TEXT: LazyLock<String> = LazyLock::new(|| {
        let program = env!("CARGO_PKG_VERSION");
        let written = format!("{BASE_VERSION}, or {FORMAT_VERSION} with Zstandard");
        format!("{program} (store format: writes {written}; reads 1 to {FORMAT_VERSION})")
    });
    &TEXT
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The error names the argument and the position of the invalid byte.
    #[test]
    fn a_badly_encoded_argument_is_wrong_usage() {
        let common = Common { enc: Some(Encoding::Hex), ..Common::default() };
        let failure = common.decode("KEY", OsStr::new("0g")).unwrap_err();
        assert_eq!(failure.code(), 2);
        assert_eq!(failure.to_string(), "KEY: bad hex: byte g at 1 is not a hexadecimal digit");
        let literal = Common::default().decode("KEY", OsStr::new(r"C:\temp")).unwrap();
        assert_eq!(literal, br"C:\temp");
    }
}
