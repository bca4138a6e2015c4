//! The steps that the tests which record a program share: claim the directory, run the setup, and
//! record the program.

use std::ffi::{OsStr, OsString};
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use super::CANNOT_TRACE;
use super::commands::{CommandRunner, UserCommand};
use super::contents::ContentSource;
use super::criterion::{Criterion, Method};
use super::kept_states::KeptStates;
use super::recorder::{self, Disk, Recorded, RunLimits};
use super::scripts::ScriptFinder;
use super::server::ServerCommands;
use super::workspace::Workspace;
use crate::lab::error::{Interrupt, TestError, TestResult};
use crate::lab::power_loss::Record;
use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;
use crate::text::glob;

/// The settings of a trial.
pub(crate) struct TrialOptions<'a> {
    /// The working directory, as the user named it.
    pub(crate) dir: &'a Path,
    pub(crate) setup: Option<&'a str>,
    /// The environment variables that only the setup gets.
    pub(crate) setup_variables: &'a [(&'a str, &'a OsStr)],
    pub(crate) criterion: Criterion<'a>,
    pub(crate) server: Option<ServerCommands>,
    /// The time limit of a command, and of the wait for the program's next call.
    pub(crate) wait: Duration,
    /// The patterns of the files that are left out.
    pub(crate) ignore: &'a [OsString],
    /// The program and its arguments.
    pub(crate) program: &'a [OsString],
    pub(crate) interrupt: Interrupt,
}

/// A claimed directory in which the setup has run.
pub(crate) struct Trial<'a> {
    pub(crate) options: TrialOptions<'a>,
    pub(super) runner: CommandRunner,
    pub(super) workspace: Workspace,
    pub(super) method: Method,
    /// The directory in which `beach-crash` was started.
    pub(super) start_dir: PathBuf,
    pub(super) kept: KeptStates,
    /// When the setup ended, in milliseconds since 1970.
    pub(super) began_ms: u64,
    /// The program and its arguments, with the path of its script.
    pub(super) words: Vec<OsString>,
}

impl<'a> Trial<'a> {
    pub(crate) fn begin(options: TrialOptions<'a>) -> TestResult<Trial<'a>> {
        let mut runner =
            CommandRunner::new(/* wants_tracing */ true, options.wait, options.interrupt)?;
        if !runner.supervisor.is_tracing {
            return Err(TestError::NoVerdict(CANNOT_TRACE.to_owned()));
        }

        let start_dir =
            std::env::current_dir().map_err(TestError::trying("find the current directory"))?;
        let workspace = Workspace::claim(options.dir, &start_dir)?;
        let dir = workspace.path();
        runner.dir = Some(dir.to_owned());
        runner.variables.push(("BEACH_START_DIR", start_dir.clone().into()));
        if let Criterion::Db(db) = options.criterion {
            runner.variables.push(("BEACH_DB", store_path(db, dir)?.into()));
        }
        let kept = KeptStates::prepare(dir, options.dir, &start_dir)?;

        let scripts = ScriptFinder { start_dir: &start_dir, dir };
        if let Some(setup) = options.setup {
            run_setup(&runner, &scripts, setup, options.setup_variables)?;
        }

        // The setup may have created a link on the way to the store, and scripts in the directory.
        let method = match options.criterion {
            Criterion::Check(text) => {
                Method::Check(UserCommand::new("--check", &scripts.in_shell(text)))
            }
            Criterion::Dump(text, parser) => {
                Method::Compare(ContentSource::dump(&scripts.in_shell(text), parser))
            }
            Criterion::Db(db) => Method::Compare(ContentSource::Store(store_path(db, dir)?)),
        };
        if let Some(ServerCommands { start, ready }) = &options.server {
            runner.add_server(ServerCommands {
                start: scripts.in_shell(start),
                ready: scripts.in_shell(ready),
            })?;
        }
        let words = scripts.in_words(options.program);
        let began_ms = ThreadRuntime::default().now_ms();
        Ok(Trial { options, runner, workspace, method, start_dir, kept, began_ms, words })
    }

    /// Runs the program on the present contents of the directory, with plenty of space.
    pub(crate) fn record(&self, while_running: &mut dyn FnMut()) -> TestResult<Recorded> {
        self.record_on(Disk::Unlimited, RunLimits::NONE, while_running)
    }

    pub(super) fn record_on(
        &self,
        disk: Disk,
        limits: RunLimits,
        while_running: &mut dyn FnMut(),
    ) -> TestResult<Recorded> {
        let command = self.runner.program(&self.words, 1)?;
        let patterns = self.options.ignore;
        recorder::record(
            &self.runner,
            command,
            self.workspace.path(),
            &|path| is_ignored(patterns, path),
            disk,
            limits,
            while_running,
        )
    }

    /// Fails with [`TestError::NoVerdict`] unless the last run, which met no fault, has succeeded.
    pub(crate) fn expect_success(&self, run: &Recorded) -> TestResult {
        let Recorded { status, errors, .. } = run;
        let reason = if let Some(why) = self.runner.server_failure() {
            indented(&why)
        } else if run.has_hung {
            let wait = self.options.wait.as_secs_f64();
            format!(
                "the program was killed because it changed no file and printed no line for {wait} s; if it needs longer, raise --wait{errors}"
            )
        } else if !status.success() {
            let advice = self.scripts().program_advice(errors, self.options.program);
            return Err(TestError::NoVerdict(format!(
                "the program failed ({status}){errors}{advice}"
            )));
        } else {
            return Ok(());
        };
        Err(self.no_verdict(reason))
    }

    /// Fails with [`TestError::NoVerdict`] unless a run has changed a file.
    pub(crate) fn expect_change(&self, record: &Record) -> TestResult {
        if record.calls.iter().any(|call| call.effect.sync_target().is_some()) {
            return Ok(());
        }
        let dir = self.options.dir.display();
        Err(self.no_verdict(format!(
            "the program changed nothing in {dir}; it runs in that directory, and must write its files there"
        )))
    }

    /// Returns the error for a check that did `what`, with this rejection, and so cannot be trusted.
    pub(crate) fn faulty_check(&self, what: &str, rejection: &str) -> TestError {
        self.no_verdict(format!("the check {what}: {}", indented(rejection)))
    }

    fn scripts(&self) -> ScriptFinder<'_> {
        ScriptFinder { start_dir: &self.start_dir, dir: self.workspace.path() }
    }

    fn no_verdict(&self, reason: String) -> TestError {
        let advice = self.scripts().advice(&reason);
        TestError::NoVerdict(reason + &advice)
    }
}

/// Returns the absolute path of `--db`, which must lie inside `dir`.
fn store_path(db: &Path, dir: &Path) -> TestResult<PathBuf> {
    let path: PathBuf = dir.join(db).components().collect();
    let existing = path.ancestors().find_map(|part| part.canonicalize().ok());
    let has_parent_step = path.components().any(|part| part == Component::ParentDir);
    let is_inside = existing.is_some_and(|existing| existing.starts_with(dir));
    if has_parent_step || !is_inside {
        return Err(TestError::Usage(format!(
            "--db {} must lie inside --dir; give a path relative to that directory",
            db.display()
        )));
    }
    Ok(path)
}

fn run_setup(
    runner: &CommandRunner,
    scripts: &ScriptFinder<'_>,
    text: &str,
    variables: &[(&str, &OsStr)],
) -> TestResult {
    let setup = UserCommand::new("--setup", &scripts.in_shell(text));
    if let Some(rejection) = runner.rejection(&setup, variables)? {
        let reason =
            format!("--setup failed: {}{}", indented(&rejection), scripts.advice(&rejection));
        return Err(TestError::NoVerdict(reason));
    }

    let dir = scripts.dir;
    let still_exists = dir.is_dir() && dir.canonicalize().is_ok_and(|found| found == dir);
    if !still_exists {
        let reason = "--setup removed the directory that --dir names";
        return Err(TestError::NoVerdict(reason.to_owned()));
    }
    Ok(())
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
