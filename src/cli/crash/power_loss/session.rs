//! The steps of one power-loss test: run the setup, record the program, search, and report.

use std::ffi::{OsStr, OsString};
use std::path::{Component, Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use super::judge::{Judge, Method, START_DIR_VARIABLE};
use super::kept_states::KeptStates;
use super::recorder::{self, Recorded};
use super::report::Report;
use super::scripts::ScriptFinder;
use super::workspace::Workspace;
use super::{PowerLossArgs, cannot_trace, no_verdict};
use crate::cli::crash::program::checks::{self, CommandRunner, ContentSource};
use crate::cli::{CliResult, CommandError, Output, ProgressBar, ShutdownGuard, waiting};
use crate::lab::power_loss::{Cause, Checker, DiskModel, DiskState, NoVerdict, ROOT, search};
use crate::shell;
use crate::text::glob;

/// Runs the test. `duration` limits the time for checking states.
pub(super) fn run(args: &PowerLossArgs, duration: Duration, out: &mut Output) -> CliResult {
    let named = required_options(args)?;
    let supervisor = checks::supervisor(true)?;
    if !supervisor.is_tracing {
        return Err(cannot_trace());
    }
    let start_dir =
        std::env::current_dir().map_err(CommandError::trying("find the current directory"))?;
    // The guard is declared first, so that it still defers a signal while the workspace is dropped.
    let shutdown = ShutdownGuard::begin();
    let mut workspace = Workspace::claim(named, &start_dir)?;
    let dir = workspace.path().to_owned();
    let db = args.db.as_deref().map(|db| store_path(db, &dir)).transpose()?;
    let kept = KeptStates::prepare(&dir, named, &start_dir)?;

    let runner = CommandRunner {
        supervisor,
        shutdown: &shutdown,
        wait: args.wait,
        dir: Some(dir.as_path()),
    };
    let scripts = ScriptFinder { start_dir: &start_dir, dir: &dir };
    let mut variables = vec![(START_DIR_VARIABLE, start_dir.as_os_str())];
    variables.extend(db.as_deref().map(|db| ("BEACH_DB", db.as_os_str())));
    if let Some(setup) = &args.setup {
        run_setup(&runner, &scripts.in_shell(setup), &variables, &dir)?;
    }
    // The setup may have created a link on the way to the store, and scripts in the directory.
    let method = match &db {
        Some(db) => Method::Compare(ContentSource::Store(store_path(db, &dir)?)),
        None => shell_method(args, &scripts),
    };

    let words = scripts.in_words(&args.program);
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]).current_dir(&dir).envs(variables.iter().copied());
    command.env("PWD", &dir).env("BEACH_SEED", "1");
    let is_left_out = |path: &Path| is_ignored(&args.ignore, path);
    let recorded = recorder::record(supervisor, &shutdown, command, &dir, &is_left_out, args.wait);
    shutdown.check()?;
    let Recorded { record, status, errors, notices } = recorded.map_err(|error| match error {
        CommandError::Vacuous(reason) => no_verdict(reason),
        other => other,
    })?;
    notices.iter().for_each(|notice| out.warn(notice));

    let model = if args.model == "posix" { DiskModel::Posix } else { DiskModel::Ext4 };
    let report = Report { record: &record, model, dir: named, has_own_check: args.check.is_some() };
    if args.calls {
        report.print_calls(out)?;
    }
    if !status.success() {
        return Err(no_verdict(format_args!("the program failed ({status}){errors}")));
    }
    if record.calls.iter().all(|call| call.effect.sync_target().is_none()) {
        return Err(no_verdict(format_args!(
            "the program changed nothing in {}; it runs in that directory, and must write its files there",
            named.display()
        )));
    }

    if record.printed.is_empty() && args.check.is_some() {
        out.hint(
            "the program printed no line to standard output, so BEACH_PRINTED is always empty",
        );
    }

    let began = waiting::now();
    let checking = Checking {
        judge: Judge::new(&runner, &mut workspace, &method, &start_dir, &record)?,
        kept,
        report: &report,
        shutdown: &shutdown,
        progress: None,
        began,
        duration,
        has_begun_selected: false,
        violation_count: 0,
    };
    checking.run(out)
}

/// Checks the options that every test needs, and returns `--dir`.
fn required_options(args: &PowerLossArgs) -> CliResult<&Path> {
    let has_method = args.check.is_some() || args.dump.is_some() || args.db.is_some();
    let message = match &args.dir {
        Some(dir) if has_method => return Ok(dir.as_path()),
        Some(_) => {
            "no check named; give --check COMMAND, or --db DIR or --dump COMMAND for a program that prints its operations"
        }
        None => "no directory named; give --dir DIR, an absent or empty directory for the program",
    };
    Err(CommandError::Usage(message.to_owned()))
}

/// Returns the absolute path of `--db`, which must lie inside `dir`.
fn store_path(db: &Path, dir: &Path) -> CliResult<PathBuf> {
    let path: PathBuf = dir.join(db).components().collect();
    let existing = path.ancestors().find_map(|part| part.canonicalize().ok());
    if path.components().any(|part| part == Component::ParentDir)
        || !existing.is_some_and(|existing| existing.starts_with(dir))
    {
        return Err(CommandError::Usage(format!(
            "--db {} must lie inside --dir; give a path relative to that directory",
            db.display()
        )));
    }
    Ok(path)
}

fn run_setup(
    runner: &CommandRunner<'_>,
    command: &str,
    variables: &[(&str, &OsStr)],
    dir: &Path,
) -> CliResult<()> {
    if let Some(complaint) = runner.run_shell("--setup", command, variables)? {
        return Err(no_verdict(format_args!("--setup failed: {}", indented(&complaint))));
    }
    match dir.canonicalize() {
        Ok(found) if found == dir && dir.is_dir() => Ok(()),
        _ => Err(no_verdict("--setup removed the directory that --dir names")),
    }
}

/// Returns the method for `--check` or `--dump`.
fn shell_method(args: &PowerLossArgs, scripts: &ScriptFinder<'_>) -> Method {
    let Some(dump) = &args.dump else {
        return Method::Check(scripts.in_shell(args.check.as_deref().unwrap_or_default()));
    };
    let start_dir = shell::quote(scripts.start_dir.as_os_str());
    let command = format!("export {START_DIR_VARIABLE}={start_dir}; {}", scripts.in_shell(dump));
    Method::Compare(ContentSource::Command(command))
}

/// Whether a pattern matches the path or the name of this entry, or of a directory above it.
fn is_ignored(patterns: &[OsString], path: &Path) -> bool {
    let matches = |text: &OsStr| {
        patterns.iter().any(|it| glob::matches(it.as_encoded_bytes(), text.as_encoded_bytes()))
    };
    path.ancestors().any(|entry| {
        entry.file_name().is_some_and(|name| matches(name) || matches(entry.as_os_str()))
    })
}

/// Indents the continuation lines of a text, as an error message requires.
fn indented(text: &str) -> String {
    text.trim().replace('\n', "\n  ")
}

/// The state of the search for causes.
struct Checking<'a> {
    judge: Judge<'a>,
    kept: KeptStates,
    report: &'a Report<'a>,
    shutdown: &'a ShutdownGuard,
    /// The bar is removed while a cause is printed.
    progress: Option<ProgressBar>,
    began: Instant,
    duration: Duration,
    /// Whether there was time to check any of the selected states.
    has_begun_selected: bool,
    violation_count: usize,
}

impl Checking<'_> {
    fn run(mut self, out: &mut Output) -> CliResult {
        let (report, shutdown) = (self.report, self.shutdown);
        let searched = search(report.record, &mut SearchObserver { checking: &mut self, out });
        self.progress = None;
        shutdown.check()?;
        let found = searched?.map_err(|reason| {
            let (what, complaint) = match reason {
                NoVerdict::RejectsFirstState(complaint) => {
                    ("rejects the starting contents, before the program has run", complaint)
                }
                NoVerdict::RejectsLastState(complaint) => {
                    ("rejects the final contents, although nothing was lost", complaint)
                }
                NoVerdict::Unstable(complaint) => {
                    ("rejected a state, and then accepted the same state", complaint)
                }
            };
            no_verdict(format_args!("the check {what}: {}", indented(&complaint)))
        })?;
        if !self.has_begun_selected {
            return Err(no_verdict(
                "time ran out before any selected state was checked; raise --duration",
            ));
        }
        report.conclude(&found, self.began.elapsed(), out)
    }
}

/// Connects the search to the judge and to the output.
struct SearchObserver<'s, 'a> {
    checking: &'s mut Checking<'a>,
    out: &'s mut Output,
}

impl Checker for SearchObserver<'_, '_> {
    type Error = CommandError;

    fn check(&mut self, disk: &DiskState, printed: &[u8]) -> CliResult<Option<String>> {
        self.checking.shutdown.check()?;
        self.checking.judge.complaint(disk, printed)
    }

    fn may_continue(&mut self, checked: u64, left: u64) -> CliResult<bool> {
        let (checking, out) = (&mut *self.checking, &*self.out);
        checking.shutdown.check()?;
        let progress = checking.progress.get_or_insert_with(|| out.count_bar("states", None));
        progress.reach(checked, Some(checked + left));
        let has_time = checking.began.elapsed() < checking.duration;
        checking.has_begun_selected |= has_time;
        Ok(has_time)
    }

    fn found(&mut self, cause: &Cause, disk: &DiskState, printed: &[u8]) -> CliResult<()> {
        let checking = &mut *self.checking;
        let report = checking.report;
        checking.progress = None;
        if !report.is_violation(cause) {
            return report.print_object(cause, None, self.out);
        }
        checking.violation_count += 1;
        let (number, root_mode) = (checking.violation_count, report.record.nodes[ROOT].mode);
        let kept = checking.kept.keep(number, disk, root_mode, printed)?;
        report.print_violation(number, cause, &kept, self.out)
    }
}
