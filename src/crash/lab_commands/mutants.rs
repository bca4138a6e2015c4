//! `beach-crash mutants`: runs the campaigns against the engine with one deliberate bug at a time.
//!
//! The command copies the sources to `target/mutants`, inserts all the bugs, and builds
//! `beach-crash` from that copy.
#![allow(
    clippy::disallowed_methods,
    reason = "the campaign's scratch files and clock are not part of a store"
)]

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use serde_json::Value;

use super::campaign;
use crate::cli::scratch::ScratchDir;
use crate::cli::{
    CliResult, CommandError, Output, ShutdownGuard, Status, TextTable, fields, plural, waiting,
};
use crate::crash::args::{MutantsArgs, Profile};
use crate::lab::model::oracle::NO_PANIC;
use crate::lab::mutants::{CAMPAIGNS, Campaign, MUTANTS, Mutant, SIMULATION, insert_mutants};
use crate::shell_command::BEFORE_COMMAND;
use crate::sys::processes::ChildProcess;

/// With a mutant, a campaign may take this many times as long as it took without one. The limit is
/// relative, because the same campaign takes longer on a slow machine.
const SLOWDOWN_MAX: u32 = 10;

/// The shortest time limit for a campaign with a mutant.
const TIME_LIMIT_MIN: Duration = Duration::from_secs(60);

/// The programs that a campaign runs. With the mutants, they are built under other names, so that they
/// do not replace the ordinary programs.
const PROGRAMS: [&str; 2] = ["beach-crash", "beach-server"];

/// The directory of the crate's source code. `None` in a normal release build.
const SOURCES: Option<&str> = if cfg!(any(feature = "mutants", debug_assertions)) {
    Some(env!("CARGO_MANIFEST_DIR"))
} else {
    None
};

/// The code that enables one bug at run time. It is appended to `lib.rs` in the copy of the
/// sources.
const SWITCH: &str = r#"
/// Whether this deliberate bug is switched on.
pub(crate) fn mutant(name: &str) -> bool {
    static ON: std::sync::OnceLock<Option<String>> = std::sync::OnceLock::new();
    ON.get_or_init(|| std::env::var("BEACH_MUTANT").ok()).as_deref() == Some(name)
}
"#;

/// How often to check whether a campaign has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The result for a mutant.
struct MutantResult {
    mutant: &'static Mutant,
    /// The campaigns that detected the mutant, and how each failed.
    caught: Vec<(&'static Campaign, CampaignFailure)>,
    /// The time until the first campaign detected the mutant.
    took: Duration,
}

impl MutantResult {
    /// The names of the campaigns that detected the mutant, or `nobody`.
    fn caught_by(&self) -> String {
        let names: Vec<_> = self.caught.iter().map(|(campaign, _)| campaign.name).collect();
        if names.is_empty() { "nobody".to_owned() } else { names.join(", ") }
    }
}

/// How a campaign failed.
struct CampaignFailure {
    status: u64,
    message: String,
}

impl CampaignFailure {
    /// Returns the kind of failure: `violation`, `panic` or `failure`.
    fn kind(&self) -> &'static str {
        match self.status {
            _ if self.message.contains(NO_PANIC) => "panic",
            7 => "violation",
            101 => "panic",
            _ => "failure",
        }
    }
}

/// Runs the campaigns without a mutant, then with each mutant.
pub(crate) fn mutants(args: &MutantsArgs, out: &mut Output) -> CliResult {
    let chosen = chosen(args)?;
    if args.list {
        return list(&chosen, out);
    }

    let sources = require_sources(SOURCES)?;
    out.hint("building beach-crash with the mutants inserted");
    let is_quick = args.profile == Profile::Ci && args.only.is_empty();
    let is_wanted = |it: &&Campaign| {
        !(is_quick && it.is_long) && chosen.iter().any(|mutant| it.concerns(mutant))
    };
    let campaigns: Vec<&'static Campaign> = CAMPAIGNS.iter().filter(is_wanted).collect();
    let (program, tests) = build(sources, &campaigns)?;
    let runner = MutantRunner {
        program,
        tests,
        scratch: ScratchDir::create("mutants")?,
        shutdown: ShutdownGuard::begin(),
    };

    let mut progress = out.count_bar("mutants", Some(chosen.len() as u64));
    let mut limits = Vec::new();
    for campaign in campaigns {
        let began = waiting::now();
        // No time limit: without a mutant, a campaign must run to its end.
        if let Some(failure) = runner.run(campaign, "", None)? {
            out.error(format_args!(
                "even without a mutant, campaign {} exits with status {}, so mutants prove nothing: {}",
                campaign.name, failure.status, failure.message
            ));
            return Ok(Status::Violated);
        }
        limits.push((campaign, time_limit(began.elapsed())));
    }

    let mut results = Vec::new();
    for mutant in chosen {
        let result = runner.test_mutant(mutant, &limits, args.all)?;
        if out.is_json() {
            report_one(&result, out)?;
            out.flush_stdout()?;
        }
        results.push(result);
        progress.set(results.len() as u64);
    }
    drop(progress);
    report(&results, args.markdown, out)
}

/// Returns how long a campaign may run with a mutant, given how long it ran without one.
fn time_limit(without_mutant: Duration) -> Duration {
    TIME_LIMIT_MIN.max(without_mutant * SLOWDOWN_MAX)
}

/// Returns the source directory, or an error that explains how to build with mutants.
fn require_sources(sources: Option<&str>) -> CliResult<&Path> {
    let remedy = "this build has no mutants; rebuild with: \
                  cargo build --release --features mutants,failpoints";
    sources.map(Path::new).ok_or_else(|| CommandError::Usage(remedy.to_owned()))
}

fn chosen(args: &MutantsArgs) -> CliResult<Vec<&'static Mutant>> {
    if args.only.is_empty() {
        let all = MUTANTS.iter();
        return Ok(all.filter(|one| one.quick || args.profile == Profile::Full).collect());
    }
    let named = |name: &String| {
        Mutant::named(name)
            .ok_or_else(|| CommandError::Usage(format!("there is no mutant \"{name}\"")))
    };
    args.only.iter().map(named).collect()
}

fn list(chosen: &[&Mutant], out: &mut Output) -> CliResult {
    let mut table = TextTable::new("mutant\trule\twhat");
    for Mutant { name, rule, what, source, .. } in chosen {
        out.report(fields!("mutant", name, rule, what, source))?;
        table.row(format_args!("{name}\t{rule}\t{what}"));
    }
    out.table(&table)?;
    out.end(Status::Done, fields!(mutants: chosen.len()))
}

fn report_one(result: &MutantResult, out: &mut Output) -> CliResult<()> {
    let Mutant { name, rule, what, source, .. } = result.mutant;
    let failure = result.caught.first().map(|(_, failure)| failure);
    out.report(fields!(
        "mutant",
        name,
        rule,
        what,
        source,
        ms: result.took.as_millis() as u64,
        caught_by: failure.map(|_| result.caught_by()),
        how: failure.map(CampaignFailure::kind),
        status: failure.map(|failure| failure.status),
        said: failure.map(|failure| &failure.message),
    ))
}

fn report(results: &[MutantResult], markdown: bool, out: &mut Output) -> CliResult {
    let survivors = results.iter().filter(|result| result.caught.is_empty());
    let survivors: Vec<&str> = survivors.map(|result| result.mutant.name).collect();

    if markdown {
        out.line("| rule | mutant | what it does | caught by |")?;
        out.line("|---|---|---|---|")?;
        for result in results {
            let Mutant { name, rule, what, source, .. } = result.mutant;
            let source = if source.is_empty() { String::new() } else { format!(" ({source})") };
            let by = result.caught_by();
            out.line(format_args!("| {rule} | `{name}` | {what}{source} | {by} |"))?;
        }
    } else if !out.is_json() {
        let mut table = TextTable::new("mutant\trule\tcaught by\thow\tseconds");
        for result in results {
            let how = result.caught.first().map_or("-", |(_, failure)| failure.kind());
            let Mutant { name, rule, .. } = result.mutant;
            let by = result.caught_by();
            let seconds = result.took.as_secs_f64();
            table.row(format_args!("{name}\t{rule}\t{by}\t{how}\t{seconds:.1}"));
        }
        out.table(&table)?;
        out.line(format_args!(
            "{}, {} caught",
            plural(results.len() as u64, "mutant"),
            results.len() - survivors.len()
        ))?;
    }

    let slowest = results.iter().map(|result| result.took.as_millis() as u64).max();
    out.summary(fields!(
        mutants: results.len(),
        caught: results.len() - survivors.len(),
        survivors: survivors.len(),
        slowest_ms: slowest.unwrap_or(0),
    ))?;
    let unnoticed = || format!("no campaign detected these mutants: {}", survivors.join(", "));
    let violation = (!survivors.is_empty()).then(unnoticed);
    if markdown {
        // A sentence directly below the table would become one of its rows.
        return campaign::verdict(violation, out);
    }
    let held = "no mutant survived: the campaigns detected every deliberate bug";
    campaign::finish(violation, results.len() as u64, held, out)
}

/// Builds this program with all mutants inserted. Also builds the crate's tests if a campaign needs
/// them. Returns the paths of both binaries.
fn build(root: &Path, campaigns: &[&Campaign]) -> CliResult<(PathBuf, PathBuf)> {
    let target = std::env::var_os("CARGO_TARGET_DIR");
    let target = target.map_or_else(|| root.join("target"), |dir| root.join(dir));
    let copy = target.join("mutants");
    copy_sources(root, &copy).map_err(CommandError::trying("copy the sources"))?;

    let cargo = |words: &[&str]| {
        let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        cargo.args(words).args(["--quiet", "--locked", "--message-format=json", "--manifest-path"]);
        cargo.arg(copy.join("Cargo.toml")).arg("--target-dir").arg(&target);
        // Without optimisation, the campaigns would take many hours.
        if cfg!(debug_assertions) {
            cargo.arg("--config").arg(root.join("tests/optimized.toml"));
        } else {
            cargo.arg("--release");
        }

        // Capture cargo's output, because warnings about the mutants are of no interest.
        let output = cargo.output().map_err(CommandError::trying("run cargo"))?;
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        let failed = || CommandError::trying("build the mutants")(io::Error::other(stderr));

        // The last executable in cargo's JSON messages is the requested binary.
        let messages = String::from_utf8_lossy(&output.stdout).into_owned();
        let messages = messages.lines().filter_map(|it| serde_json::from_str::<Value>(it).ok());
        let mut programs = messages.filter_map(|it| it["executable"].as_str().map(PathBuf::from));
        match programs.next_back() {
            Some(program) if output.status.success() => Ok(program),
            _ => Err(failed()),
        }
    };

    // `beach-crash` looks for `beach-server` beside itself.
    let programs_dir = target.join("mutants-bin");
    fs::create_dir_all(&programs_dir).map_err(CommandError::file("create", &programs_dir))?;
    for name in PROGRAMS {
        let built = cargo(&["build", "--bin", &format!("{name}-mutants")])?;
        fs::copy(&built, programs_dir.join(name)).map_err(CommandError::file("copy", &built))?;
    }

    let program = programs_dir.join(PROGRAMS[0]);
    let needs_tests = campaigns.iter().any(|campaign| campaign.name == SIMULATION);
    // Some mutants are detected only by tests that the quick tier leaves out.
    let build_tests = ["test", "--no-run", "--lib", "--features", "full-tests"];
    let tests = if needs_tests { cargo(&build_tests)? } else { PathBuf::new() };
    Ok((program, tests))
}

/// Copies the package at `root` to `copy`, and inserts the mutants. Unchanged files are not
/// rewritten, so that cargo need not rebuild them.
fn copy_sources(root: &Path, copy: &Path) -> io::Result<()> {
    fs::create_dir_all(copy)?;
    for entry in fs::read_dir(root)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default();
        let is_ours = ["Cargo.toml", "src", "target"].iter().any(|ours| name == *ours);
        if !is_ours && !name.as_encoded_bytes().starts_with(b".") && !copy.join(name).exists() {
            std::os::unix::fs::symlink(&path, copy.join(name))?;
        }
    }
    let mut manifest = fs::read_to_string(root.join("Cargo.toml"))?;
    for name in PROGRAMS {
        manifest = manifest.replace(&format!("\"{name}\""), &format!("\"{name}-mutants\""));
    }
    write_changed(&copy.join("Cargo.toml"), manifest.as_bytes())?;
    copy_with_mutants(&root.join("src"), Path::new(""), &copy.join("src"))
}

fn copy_with_mutants(from: &Path, within: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to.join(within))?;
    for entry in fs::read_dir(from.join(within))? {
        let path = within.join(entry?.file_name());
        let source = from.join(&path);
        if source.is_dir() {
            copy_with_mutants(from, &path, to)?;
            continue;
        }
        let mut bytes = fs::read(source)?;
        if let Ok(text) = str::from_utf8(&bytes) {
            let infected =
                insert_mutants(&path.to_string_lossy(), text).map_err(io::Error::other)?;
            let switch = if path == Path::new("lib.rs") { SWITCH } else { "" };
            bytes = (infected + switch).into_bytes();
        }
        write_changed(&to.join(path), &bytes)?;
    }
    Ok(())
}

fn write_changed(path: &Path, bytes: &[u8]) -> io::Result<()> {
    if fs::read(path).is_ok_and(|old| old == bytes) { Ok(()) } else { fs::write(path, bytes) }
}

/// The binaries with the mutants, and a scratch directory for their campaigns.
struct MutantRunner {
    program: PathBuf,
    /// The crate's test binary, also built with the mutants.
    tests: PathBuf,
    scratch: ScratchDir,
    shutdown: ShutdownGuard,
}

impl MutantRunner {
    /// Runs the campaigns in turn until one detects the mutant. With `all`, also runs the remaining
    /// short campaigns. Each campaign has its own time limit.
    fn test_mutant(
        &self,
        mutant: &'static Mutant,
        campaigns: &[(&'static Campaign, Duration)],
        all: bool,
    ) -> CliResult<MutantResult> {
        let began = waiting::now();
        let mut caught = Vec::new();
        let mut took = None;
        for &(campaign, limit) in campaigns.iter().filter(|(it, _)| it.concerns(mutant)) {
            if !caught.is_empty() && (!all || campaign.is_long) {
                break;
            }
            if let Some(failure) = self.run(campaign, mutant.name, Some(limit))? {
                caught.push((campaign, failure));
                took.get_or_insert(began.elapsed());
            }
        }
        Ok(MutantResult { mutant, caught, took: took.unwrap_or_else(|| began.elapsed()) })
    }

    /// Runs one campaign, and returns its failure. Returns `None` if it succeeded or timed out.
    fn run(
        &self,
        campaign: &Campaign,
        mutant: &str,
        limit: Option<Duration>,
    ) -> CliResult<Option<CampaignFailure>> {
        let prepared = self.prepare_command(campaign);
        let (mut command, stderr_path) =
            prepared.map_err(CommandError::trying("create a directory"))?;
        command.env("BEACH_MUTANT", mutant).env_remove("BEACH_FAILPOINT");
        if !mutant.is_empty() && campaign.is_long {
            // Simulate as many clusters as the time limit allows.
            command.env("SEEDS", "1000");
        }

        let began = waiting::now();
        let child = command.spawn().map_err(CommandError::trying("run this program"))?;
        let mut child = ChildProcess::from(child);
        while child.is_running() {
            self.shutdown.check()?;
            if limit.is_some_and(|limit| began.elapsed() >= limit) {
                return Ok(None);
            }
            waiting::pause(POLL_INTERVAL);
        }
        let status = child.wait().map_err(CommandError::trying("wait for the campaign"))?;
        if status.success() {
            return Ok(None);
        }
        Ok(Some(CampaignFailure { status: exit_code(status), message: last_line(&stderr_path) }))
    }

    /// Returns the campaign's command, set to run in a fresh directory, and the file that receives
    /// its standard error.
    fn prepare_command(&self, campaign: &Campaign) -> io::Result<(Command, PathBuf)> {
        let dir = self.scratch.path().join("campaign");
        let _ = fs::remove_dir_all(&dir);
        fs::create_dir(&dir)?;
        let stderr_path = dir.join("said");
        let program = if campaign.name == SIMULATION { &self.tests } else { &self.program };
        let mut command = Command::new(program);
        command.args(campaign.words).arg("-q").current_dir(&dir);
        if matches!(campaign.words.first(), Some(&("run" | "bank"))) {
            command.arg("--dir").arg(dir.join("store"));
        }
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(&stderr_path)?);
        Ok((command, stderr_path))
    }
}

/// The exit status; for a killed process, 128 plus the signal.
fn exit_code(status: ExitStatus) -> u64 {
    use std::os::unix::process::ExitStatusExt;
    let signal = status.signal().map(|signal| 128 + signal);
    status.code().or(signal).map_or(1, |code| u64::from(code.unsigned_abs()))
}

/// Returns the last error message in a file, without the advice on how to replay the failure.
fn last_line(path: &Path) -> String {
    let text = fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let line = text.lines().rfind(|line| line.starts_with("error: "));
    let line = line.or_else(|| text.lines().rfind(|line| !line.is_empty())).unwrap_or_default();
    let line = line.trim_start_matches("error: ");
    line.split(BEFORE_COMMAND).next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Test builds always have the sources, so this passes `None` to simulate a release build.
    #[test]
    fn a_build_without_mutants_explains_how_to_build_them() {
        let Err(CommandError::Usage(message)) = require_sources(None) else {
            panic!("expected a usage error");
        };
        assert!(message.ends_with("cargo build --release --features mutants,failpoints"));
    }
}
