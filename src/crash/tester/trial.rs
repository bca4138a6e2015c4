//! The steps that all four tests share: claim a directory, create the starting contents, and keep what
//! a failure leaves.
//!
//! Invariant: the setup, the program and the check run only in a directory that the test owns.
#![allow(clippy::disallowed_methods, reason = "manages the files of another program")]

mod check_control;
#[cfg(target_os = "linux")]
mod recording;
mod store;

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use super::commands::{CommandRunner, UserCommand};
use super::contents::ContentSource;
use super::criterion::{Criterion, Method};
use super::kept_states::{KeptStates, REPLAY_DIR, START_STATE};
use super::kill::replay::SavedStart;
use super::printed::PrintedFile;
use super::saved_test::{self, Invocation, Origin, SavedTest, Word};
use super::scripts::ScriptFinder;
use super::server::ServerCommands;
use super::snapshot::Snapshot;
use super::tree;
use super::workspace::{Workspace, sibling};
use crate::lab::error::{Interrupt, TestError, TestResult};
use crate::sys::scratch::ScratchDir;
pub(super) use check_control::{FinishedRun, have_same_contents};
#[cfg(target_os = "linux")]
pub(crate) use recording::RunLimits;
pub(crate) use store::DEFAULT_STORE;

/// The settings of a trial.
#[derive(Clone)]
pub(crate) struct TrialOptions<'a> {
    pub(crate) invocation: Invocation<'a>,
    /// The value of `--dir`.
    pub(crate) dir: Option<&'a Path>,
    pub(crate) setup: Option<&'a str>,
    pub(crate) criterion: Criterion<'a>,
    pub(crate) server: Option<ServerCommands>,
    pub(crate) wants_tracing: bool,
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
    /// The directory's path for messages.
    #[cfg(target_os = "linux")]
    pub(crate) shown_dir: PathBuf,
    /// The directory in which `beach-crash` was started.
    start_dir: PathBuf,
    pub(super) method: Rc<Method>,
    /// The program and its arguments, with the path of its script.
    pub(super) words: Vec<OsString>,
    pub(super) starting: Rc<Snapshot>,
    /// The lines that the setup has written to `BEACH_PRINTED`.
    pub(super) starting_lines: Vec<u8>,
    pub(super) kept: KeptStates,
    /// When the setup ended, in milliseconds since 1970.
    pub(super) began_ms: u64,
    /// Without `--dir`, the parent of the directory and of the kept states. It is dropped last.
    home: Option<ScratchDir>,
}

impl<'a> Trial<'a> {
    pub(crate) fn begin(options: TrialOptions<'a>) -> TestResult<Trial<'a>> {
        let origin = options.invocation.origin;
        let start_dir = match origin {
            Origin::Typed(_) => {
                std::env::current_dir().map_err(TestError::trying("find the current directory"))?
            }
            Origin::Replayed(replayed) => replayed.start_dir.to_owned(),
        };

        // A replay prefers the original path, because the data may contain it.
        let claim = |dir: PathBuf| Workspace::claim(&dir, &start_dir).map(|claimed| (dir, claimed));
        let claimed = match origin {
            Origin::Typed(_) => options.dir.map(|dir| claim(dir.to_owned())).transpose()?,
            Origin::Replayed(replayed) => claim(replayed.test.dir.get().into()).ok(),
        };
        let mut home = None;
        let (shown_dir, mut workspace) = match claimed {
            Some(claimed) => claimed,
            None => claim(home.insert(ScratchDir::create("crash")?).path().join("work"))?,
        };

        let dir = workspace.path().to_owned();
        let store = store::place(options.criterion, &dir)?;
        let mut runner = CommandRunner::new(&options, &dir, &start_dir, &store)?;
        let scripts = ScriptFinder { start_dir: &start_dir, dir: &dir };

        let kept;
        let starting_lines;
        if let Origin::Replayed(replayed) = origin {
            let results = replayed.beside(REPLAY_DIR);
            kept = KeptStates::prepare(results.clone(), results, &start_dir)?;
            workspace.restore(&replayed.beside(START_STATE))?;
            let lines = replayed.beside(&format!("{START_STATE}.printed"));
            starting_lines = fs::read(&lines).map_err(TestError::file("read", &lines))?;
        } else {
            let shown = sibling(&shown_dir, ".failed");
            kept = KeptStates::prepare(sibling(&dir, ".failed"), shown, &start_dir)?;
            if let Criterion::Db(db) = options.criterion {
                store::copy_existing(&start_dir.join(db), &store, &dir)?;
            }
            starting_lines = run_setup(&runner, &scripts, options.setup)?;
        }

        // The copy ends any hard link that the setup has made to a file outside.
        let starting = Rc::new(Snapshot::of(&dir)?);
        workspace.restore(&starting.path())?;

        // The setup may have created a link on the way to the store, and scripts in the directory.
        let method = match options.criterion {
            Criterion::Check(text) => {
                Method::Check(UserCommand::new("--check", &scripts.in_shell(text)))
            }
            Criterion::Dump(text, parser) => {
                Method::Compare(ContentSource::dump(&scripts.in_shell(text), parser))
            }
            Criterion::Db(_) => {
                Method::Compare(ContentSource::Store(store::place(options.criterion, &dir)?))
            }
        };
        if let Some(ServerCommands { start, ready }) = &options.server {
            runner.add_server(ServerCommands {
                start: scripts.in_shell(start),
                ready: scripts.in_shell(ready),
            })?;
        }
        Ok(Trial {
            words: scripts.in_words(options.program),
            options,
            runner,
            workspace,
            #[cfg(target_os = "linux")]
            shown_dir,
            start_dir,
            method: Rc::new(method),
            starting,
            starting_lines,
            kept,
            began_ms: super::contents::empty_contents().now_ms,
            home,
        })
    }

    pub(super) fn restore_start(&mut self) -> TestResult {
        self.workspace.restore(&self.starting.path())
    }

    /// Saves the test beside its kept states, and returns the absolute path of the file that repeats it.
    pub(crate) fn save(
        &mut self,
        seed: Option<u64>,
        starts: Vec<SavedStart>,
    ) -> TestResult<PathBuf> {
        let words = match self.options.invocation.origin {
            Origin::Typed(words) => words,
            Origin::Replayed(replayed) => return Ok(replayed.file.to_owned()),
        };
        let file = self.kept.new_test_path();
        let test = SavedTest {
            kind: saved_test::KIND.to_owned(),
            words: words.iter().map(Word::new).collect(),
            start_dir: Word::new(&self.start_dir),
            dir: Word::new(self.workspace.path()),
            file: Word::new(&file),
            scripts: self.scripts().named_in(&words[1..]).into_iter().map(Word::new).collect(),
            variables: saved_test::variable_names(),
            seed,
            starts,
        };
        self.kept.keep_copy(START_STATE, &self.starting.path(), &self.starting_lines)?;
        self.kept.keep_test(&file, &test)?;
        Ok(file)
    }

    pub(super) fn scripts(&self) -> ScriptFinder<'_> {
        ScriptFinder { start_dir: &self.start_dir, dir: self.workspace.path() }
    }
}

impl Drop for Trial<'_> {
    fn drop(&mut self) {
        // A replay keeps its results beside the saved test.
        if self.kept.has_results()
            && let Origin::Typed(_) = self.options.invocation.origin
            && let Some(home) = self.home.take()
        {
            home.keep();
        }
    }
}

/// Runs the setup, if there is one, and returns the lines that it has written to `BEACH_PRINTED`.
fn run_setup(
    runner: &CommandRunner,
    scripts: &ScriptFinder<'_>,
    text: Option<&str>,
) -> TestResult<Vec<u8>> {
    let Some(text) = text else { return Ok(Vec::new()) };
    let printed = PrintedFile::create(&[])?;
    let setup = UserCommand::new("--setup", &scripts.in_shell(text));
    if let Some(rejection) = runner.rejection(&setup, &[printed.variable()])? {
        let reason =
            format!("--setup failed: {}{}", indented(&rejection), scripts.advice(&rejection));
        return Err(TestError::NoVerdict(reason));
    }

    let dir = scripts.dir;
    let still_exists = dir.is_dir() && tree::canonical(dir).is_ok_and(|found| found == dir);
    if !still_exists {
        let reason = "--setup removed the test's directory; let it create its files in there";
        return Err(TestError::NoVerdict(reason.to_owned()));
    }
    printed.read()
}

/// Indents the continuation lines of a text, as an error message requires.
fn indented(text: &str) -> String {
    text.trim().replace('\n', "\n  ")
}
