//! The command lines of all programs, and the options that they share.
//!
//! Global options work before and after the subcommand. Arguments are bytes: keys and values need
//! not be UTF-8, and are taken literally unless `--enc` is given. Each help text ends with
//! examples, and a test runs every example.

mod appearance;
mod bulk;
pub(crate) mod command_table;
pub(crate) mod compression;
mod data;
mod dump_options;
mod dump_programs;
mod groups;
pub(crate) mod help;
mod hyphens;
pub(crate) mod ignored;
mod manifest_dump;
mod selectors;
mod short_commands;
mod single_job;
mod spellings;
mod suggestions;
mod table_dump;
mod verbs;
mod wal_dump;

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

use clap::builder::{OsStringValueParser, PossibleValuesParser, TypedValueParser};
use clap::error::ErrorKind;
use clap::{ArgMatches, CommandFactory, FromArgMatches as _, Parser, ValueEnum as _};
use strum::VariantNames as _;

use crate::cli::output::terminal::preferred_width;
use crate::cli::{CliResult, CommandError, Decoder, Encoding};
use crate::foreign::store::merge::MergeKind;
use crate::text::{parse_duration, parse_size};
use crate::vfs::Vfs as _;
use crate::vfs::os::OsVfs;
use crate::{BASE_VERSION, DEFAULT_NAME, FORMAT_VERSION, Keyspace};

pub(crate) use appearance::{Color, ViewArgs};
pub(crate) use bulk::{Format, SheetArgs};
pub(crate) use compression::CompressionArgs;
pub(crate) use data::*;
pub(crate) use dump_options::{SelectArgs, StoreOption};
pub(crate) use dump_programs::DumpProgram;
pub(crate) use manifest_dump::{ManifestArgs, ManifestVerb};
pub(crate) use selectors::{KeyFilterArgs, RangeArgs, TimeArgs};
pub(crate) use single_job::SingleJobArgs;
pub(crate) use table_dump::{TableArgs, TableVerb};
pub(crate) use verbs::*;
pub(crate) use wal_dump::{OpKind, WalArgs, WalVerb, WalWindow};

cfg_select! {
    all(feature = "server", unix) => {
        mod address;
        mod cluster;
        pub(crate) mod config;
        mod demo;
        mod server;

        pub(crate) use address::parse_address;
        pub(crate) use cluster::{ClusterArgs, ClusterVerb};
        pub(crate) use demo::{DemoServerArgs, PlayArgs};
        pub(crate) use server::{CertArgs, LogFormat, ServeArgs, ServeDurability, ServePage, UserArgs};
    }
    _ => {}
}

type ClapResult<A> = Result<A, clap::Error>;

/// The default of `--wait`.
const DEFAULT_WAIT: Duration = Duration::from_secs(5);

/// An LSM key-value store you can see inside.
#[derive(Clone, Debug, Parser)]
#[command(name = "beach")]
#[command(mut_subcommands = spellings::with_store_argument)]
pub(crate) struct Args {
    #[command(flatten)]
    pub store: StoreArgs,
    #[command(flatten)]
    pub common: Common,
    /// The command to run. If there is none, commands are read from a prompt or from standard
    /// input.
    #[command(subcommand)]
    pub verb: Option<Verb>,
    /// The dump program that `wal`, `sst` or `manifest` runs.
    #[arg(skip)]
    pub dump_program: Option<Parsed<DumpProgram>>,
    /// The global options that have no effect on the command.
    #[arg(skip)]
    pub ignored: Vec<ignored::IgnoredOption>,
    /// The command-line arguments that were parsed, including those from a configuration file.
    #[arg(skip)]
    pub words: Vec<OsString>,
}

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

/// Options of commands on a store.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct StoreArgs {
    /// The store's directory
    #[arg(
        long,
        global = true,
        env = "BEACH_DB",
        value_name = "DIR",
        // Accept an empty `BEACH_DB` here, so that `dir` can report it as a missing store.
        value_parser = OsStringValueParser::new().map(PathBuf::from)
    )]
    db: Option<PathBuf>,
    /// Use the keys of this keyspace [default: default]
    ///
    /// The first write to a keyspace creates it. `#7` selects a keyspace that has lost its name,
    /// whereas `7` is a name. For a RocksDB store, this option selects a column family.
    #[arg(long, global = true, value_name = "NAME", value_parser = parse_keyspace)]
    #[arg(visible_alias = "in", alias = "cf")]
    pub keyspace: Option<String>,
    /// Fail if the store does not exist, instead of creating it
    #[arg(long, global = true)]
    pub no_create: bool,
    /// Wait up to this long for another process to release the store, like 5 or 2m
    ///
    /// A command also waits this long for a server's first answer. On a cluster member, a listing
    /// waits this long for the member to catch up.
    #[arg(
        long,
        global = true,
        value_name = "SECS",
        default_value = "5",
        value_parser = parse_duration
    )]
    pub wait: Duration,
    /// Read a cluster member that may lack acknowledged writes, to rescue its data
    #[arg(long, global = true)]
    pub allow_stale: bool,
    /// Retain up to SIZE of flushed WALs, for point-in-time recovery and the change feed; 0 retains
    /// none [default: 64M]
    #[arg(long, global = true, env = "BEACH_OLD_LOGS", value_name = "SIZE", value_parser = parse_size)]
    pub old_logs: Option<u64>,
    /// Merge the operands in a RocksDB or Pebble store with this operator
    ///
    /// NAME is stringappend, uint64add, concatenate or none. It applies to every column family that
    /// the command reads. The default is the operator in the store's OPTIONS file.
    #[arg(long, global = true, value_name = "NAME", hide_possible_values = true)]
    #[arg(value_parser = PossibleValuesParser::new(MergeKind::VARIANTS).try_map(|it| it.parse::<MergeKind>()))]
    #[arg(help_heading = help::FOREIGN_HEADING)]
    pub merge_operator: Option<MergeKind>,
    /// Set the delimiter of RocksDB's stringappend merge operator
    #[arg(long, global = true, value_name = "TEXT")]
    #[arg(help_heading = help::FOREIGN_HEADING)]
    pub merge_delimiter: Option<OsString>,
    /// Declare that the store's custom comparator treats only identical keys as equal
    #[arg(long, global = true, help_heading = help::FOREIGN_HEADING)]
    pub trust_comparator: bool,
}

impl StoreArgs {
    /// Returns the store's directory, or a usage error with a hint if none was given.
    pub(crate) fn dir(&self) -> CliResult<&Path> {
        self.dir_if_given().ok_or_else(|| {
            CommandError::Usage("no store named; give --db DIR or set BEACH_DB=DIR".to_owned())
        })
    }

    /// Returns the engine options for opening the store for writing.
    pub(crate) fn options(&self) -> crate::Options {
        let options = crate::Options::new();
        match self.old_logs {
            Some(size) => options.old_logs_size(size),
            None => options,
        }
    }

    /// The name of the keyspace of `--in`, or of the default keyspace.
    pub(crate) fn keyspace_name(&self) -> &str {
        self.keyspace.as_deref().unwrap_or(DEFAULT_NAME)
    }

    /// The store's directory, if one was given.
    pub(crate) fn dir_if_given(&self) -> Option<&Path> {
        self.db.as_deref().filter(|dir| !dir.as_os_str().is_empty())
    }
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
pub(crate) fn parse<A: Parser>(
    words: impl IntoIterator<Item = impl Into<OsString> + Clone>,
) -> ClapResult<Parsed<A>> {
    let words: Vec<OsString> = words.into_iter().map(Into::into).collect();
    apply_color(&words);
    let matches = parse_matches(definition::<A>, &words)?;
    let path = ignored::path_of(A::command().get_name(), &matches);
    Ok(Parsed { args: A::from_arg_matches(&matches)?, path })
}

/// The command line of a program other than `beach`.
#[derive(Clone, Debug)]
pub(crate) struct Parsed<A> {
    pub args: A,
    /// The program's name followed by its command.
    pub path: String,
}

/// Applies `--color` early, because clap prints help and errors before parsing has finished.
fn apply_color(words: &[OsString]) {
    let after = |word: &OsString| words.iter().skip_while(|it| *it != word).nth(1);
    let color = words.iter().find_map(|word| match word.to_str()? {
        "--color" => Color::from_str(after(word)?.to_str()?, true).ok(),
        word => Color::from_str(word.strip_prefix("--color=")?, true).ok(),
    });
    color.unwrap_or_default().apply();
}

/// Matches a command line against a definition, to which it adds the command `help`.
fn parse_matches(define: fn() -> clap::Command, words: &[OsString]) -> ClapResult<ArgMatches> {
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
        return help::with_layout(program(), is_long).try_get_matches_from(words);
    }

    // The error may only be a consequence: in `del --from --to z`, the key `z` conflicts with a range.
    let understood = program().ignore_errors(true).try_get_matches_from(words).unwrap_or_default();
    hyphens::check(&command, &understood, words)?;
    Err(suggestions::improve(error, &program(), &understood, words))
}

/// Parses the command line of `beach`, where keys and values may look like options.
pub(crate) fn parse_beach(words: impl IntoIterator<Item = OsString>) -> ClapResult<Args> {
    let words: Vec<OsString> = words.into_iter().collect();

    // The browser build lacks the commands that write, which only the complete definition reflects.
    let short = if cfg!(target_family = "wasm") { None } else { short_commands::parse(&words) };
    let args = match short {
        Some(args) => args,
        None => parse_any_command(&words)?,
    };

    let mut args = Args { words, verb: args.verb.map(spellings::convert_selector), ..args };
    args.ignored = ignored::of_command(&args);
    dump_programs::parse_forwarded(&mut args)?;
    Ok(args)
}

/// Whether a command line names a command that only `beach-server` contains. The rest of the line is
/// not checked, because it may depend on a configuration file, which can be a pipe that is read once.
#[cfg(all(feature = "server", unix))]
pub(crate) fn needs_server_program(words: &[OsString]) -> bool {
    const COMMANDS: [&str; 5] = ["serve", "cluster", "play", "user", "cert"];

    // A key may have such a name too. The complete definition would make its command much slower.
    let has_name = words.iter().any(|word| COMMANDS.iter().any(|name| word == name));
    if !has_name || short_commands::parse(words).is_some() {
        return false;
    }
    let matches = definition::<Args>().ignore_errors(true).try_get_matches_from(words);
    matches.is_ok_and(|it| it.subcommand_name().is_some_and(|name| COMMANDS.contains(&name)))
}

/// Parses with the complete definition. If that fails, tries the spellings that clap cannot express.
fn parse_any_command(words: &[OsString]) -> ClapResult<Args> {
    apply_color(words);
    let error = match parse_matches(definition::<Args>, words) {
        Ok(matches) => {
            let mut args = Args::from_arg_matches(&matches)?;
            spellings::choose_store(&mut args, &matches)?;
            return Ok(args);
        }
        Err(error) => error,
    };
    if let Some(error) = hyphens::missing_put_value(words) {
        return Err(error);
    }
    match error.kind() {
        ErrorKind::TooManyValues => spellings::parse_find_value(words).ok_or(error),
        ErrorKind::DisplayHelp | ErrorKind::InvalidSubcommand => {
            Err(dump_programs::forwarded_help(words).unwrap_or(error))
        }
        _ => Err(error),
    }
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
    use crate::support::child;

    fn words(line: &[&str]) -> Vec<OsString> {
        std::iter::once("beach").chain(line.iter().copied()).map(OsString::from).collect()
    }

    fn parsed(line: &[&str]) -> Args {
        parse_beach(words(line)).unwrap_or_else(|error| panic!("{line:?}: {error}"))
    }

    fn error_code(line: &[&str]) -> i32 {
        parse_beach(words(line)).unwrap_err().exit_code()
    }

    /// Runs clap's own checks on each binary's definition: no conflicts and no invalid defaults.
    #[test]
    fn clap_definitions_are_valid() {
        definition::<Args>().debug_assert();
        definition::<WalArgs>().debug_assert();
        definition::<TableArgs>().debug_assert();
        definition::<ManifestArgs>().debug_assert();
        definition::<crate::crash::args::CrashArgs>().debug_assert();
    }

    /// Tries each global option before the subcommand, and before and after its arguments.
    #[test]
    fn global_options_work_before_and_after_the_subcommand() {
        for line in [
            &["--db", "d", "--enc", "hex", "--json", "-q", "--wait", "1.5", "put", "6b", "76"][..],
            &["put", "--db", "d", "--enc", "hex", "--json", "-q", "--wait", "1.5", "6b", "76"],
            &["put", "6b", "76", "--db", "d", "--enc", "hex", "--json", "-q", "--wait", "1.5"],
        ] {
            let args = parsed(line);
            assert_eq!(args.store.dir().unwrap(), Path::new("d"));
            assert_eq!(args.store.wait, Duration::from_millis(1500));
            assert_eq!(args.common.enc, Some(Encoding::Hex));
            assert!(args.common.json && args.common.quiet);
            let Some(Verb::Put(put)) = args.verb else { panic!("not put") };
            assert_eq!(args.common.decode("KEY", &put.key).unwrap(), b"k");
        }
    }

    /// Values with hyphens that do not have the form of an option, and bytes that are not UTF-8.
    #[test]
    #[cfg(unix)]
    fn values_are_any_bytes() {
        use std::os::unix::ffi::OsStringExt;

        for value in ["-", "-5", "- item", "-1x", "--2", "---", ""] {
            let Some(Verb::Put(put)) = parsed(&["put", "k", value]).verb else { panic!("not put") };
            assert_eq!(put.value.unwrap(), value);
            let Some(Verb::Scan(scan)) = parsed(&["scan", "--from", value]).verb else { panic!() };
            assert_eq!(scan.keys.range.from.unwrap(), value);
        }

        let raw = OsString::from_vec(vec![0xff, b'\\', 0x80]);
        let line = [words(&["put"]), vec![raw.clone(), raw]].concat();
        let args = parse_beach(line).unwrap();
        let Some(Verb::Put(put)) = args.verb else { panic!("not put") };
        assert_eq!(args.common.decode("KEY", &put.key).unwrap(), [0xff, b'\\', 0x80]);
    }

    /// A word in the form of an option is a value only after `--` or `=`, wherever the other options are
    /// placed.
    #[test]
    fn an_option_is_a_value_only_after_two_hyphens_or_an_equals_sign() {
        for value in ["-q", "-h", "--help", "--json", "--db", "-x", "--flag=1"] {
            for line in [
                &["put", "k", value][..],
                &["--db", "d", "put", "k", value],
                &["put", "k", value, "--db", "d"],
                &["put", "-q", "k", value],
                &["scan", "--from", value],
            ] {
                assert_eq!(error_code(line), 2, "{line:?}");
            }
            let Some(Verb::Put(put)) = parsed(&["put", "--", "k", value]).verb else { panic!() };
            assert_eq!(put.value.unwrap(), value);
            let from = format!("--from={value}");
            let Some(Verb::Scan(scan)) = parsed(&["scan", &from]).verb else { panic!() };
            assert_eq!(scan.keys.range.from.unwrap(), value);
        }

        assert_eq!(error_code(&["put", "--help", "k"]), 0);
        assert_eq!(error_code(&["put", "k", "v", "--help"]), 0);
        assert_eq!(error_code(&["put", "-q", "k"]), 2);
        assert_eq!(error_code(&["put", "k", "--db", "d"]), 2);
    }

    /// Checks the exit statuses that a script gets. The parser reads variables such as `BEACH_DB`,
    /// so the test runs in a child, which has none of them.
    #[test]
    fn wrong_usage_is_2_and_help_is_0() {
        if !child::run_again() {
            return;
        }
        for line in [
            &["nonsense"][..],
            &["get"],
            &["get", "--jsno", "k"],
            &["put", "k"],
            &["put", "k", "v", "w"],
            &["put", "k", "v", "--value-file", "f"],
            &["put", "--no-snyc", "k", "v"],
            &["scan", "--limit", "-1"],
            &["scan", "--limit", "many"],
            &["scan", "--from"],
            &["--wait", "-1", "get", "k"],
            &["--wait", "nan", "get", "k"],
            &["--enc", "rot13", "get", "k"],
            &["dump", "--format", "xml"],
        ] {
            assert_eq!(error_code(line), 2, "{line:?}");
        }

        for line in [&["--help"][..], &["-h"], &["--version"], &["put", "--help"]] {
            assert_eq!(error_code(line), 0, "{line:?}");
        }
        assert!(parse_beach(words(&["--version"])).unwrap_err().to_string().contains("writes 3"));
    }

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

    /// If no store is given, the error explains how to give one. An empty `BEACH_DB` is treated as
    /// unset.
    #[test]
    fn a_store_must_be_named() {
        for db in [None, Some(PathBuf::new())] {
            let args = StoreArgs { db, ..StoreArgs::default() };
            let failure = args.dir().unwrap_err();
            assert_eq!(failure.code(), 2);
            assert!(failure.to_string().contains("--db DIR"));
        }
    }
}
