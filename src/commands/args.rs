//! The command line of `beach`.

pub(super) mod compression;
mod data;
mod dump_programs;
mod ignored;
mod program;
mod put_value;
mod short_commands;
mod single_job;
mod spellings;
mod verbs;

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{FromArgMatches as _, Parser};

use super::command_table::Command;
use crate::cli::args::{
    ClapResult, Common, IgnoredOption, Parsed, ProgramArgs as _, apply_color, definition,
    parse_matches,
};
use crate::cli::output::IfClosed;
use crate::dump::args::DumpProgram;
use crate::session::StoreArgs;

pub(crate) use compression::CompressionArgs;
pub(crate) use data::*;
#[cfg(not(target_family = "wasm"))]
pub(crate) use program::FIRST_SCREEN;
pub(crate) use single_job::SingleJobArgs;
pub(crate) use verbs::*;

cfg_select! {
    all(feature = "server", unix) => {
        mod address;
        mod cluster;
        pub(crate) mod config;
        mod demo;
        mod server;
        pub(crate) mod server_program;

        pub(crate) use address::parse_address;
        pub(crate) use cluster::{ClusterArgs, ClusterVerb};
        pub(crate) use demo::{DemoServerArgs, PlayArgs};
        pub(crate) use server::{CertArgs, LogFormat, ServeArgs, ServeDurability, ServePage, UserArgs};
    }
    _ => {}
}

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
    pub ignored: Vec<IgnoredOption>,
    /// The command-line arguments that were parsed, including those from a configuration file.
    #[arg(skip)]
    pub words: Vec<OsString>,
}

impl Args {
    /// Says what the command does if its output is a closed pipe. Without a command, `beach` runs a script.
    pub(crate) fn if_closed(&self) -> IfClosed {
        match (&self.verb, &self.dump_program) {
            (_, Some(program)) => program.if_closed,
            (Some(verb), None) => Command::of(verb).row().if_closed,
            (None, None) => IfClosed::Stops,
        }
    }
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

/// Parses with the complete definition. If that fails, tries the spellings that clap cannot express.
fn parse_any_command(words: &[OsString]) -> ClapResult<Args> {
    apply_color(words);
    let error = match parse_matches(definition::<Args>, &Args::PROGRAM, words) {
        Ok(matches) => {
            let mut args = Args::from_arg_matches(&matches)?;
            spellings::choose_store(&mut args, &matches)?;
            return Ok(args);
        }
        Err(error) => error,
    };
    if let Some(error) = put_value::missing_put_value(words) {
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;
    use std::time::Duration;

    use crate::cli::Encoding;
    use crate::dump::args::{ManifestArgs, TableArgs, WalArgs};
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
}
