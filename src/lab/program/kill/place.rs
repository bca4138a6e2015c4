//! Prepares the place in which the program runs: the current directory, or the directory of `--dir`.
//!
//! The test owns the second, so it can keep the data from before a failing kill.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use super::KillOptions;
use crate::lab::error::{TestError, TestResult};
use crate::lab::program::commands::{CommandRunner, UserCommand};
use crate::lab::program::contents::ContentSource;
use crate::lab::program::criterion::{Criterion, Method};

/// A place in which the setup has run.
pub(super) struct Place {
    pub(super) runner: CommandRunner,
    pub(super) method: Method,
    /// The program and its arguments.
    pub(super) words: Vec<OsString>,
    pub(super) dir: Option<Box<dyn OwnDir>>,
}

/// The directories with the data from before the suspected kills, and from after them.
pub(crate) struct KeptData {
    pub(crate) before: PathBuf,
    pub(crate) after: PathBuf,
    /// Whether the program had printed lines before the kills. They are kept beside `before`.
    pub(crate) has_earlier_lines: bool,
}

/// The directory of `--dir`. Dropping it empties the directory.
pub(super) trait OwnDir {
    /// Restores the contents that the setup has left.
    fn restore_start(&mut self) -> TestResult;

    /// Whether the directory has exactly the contents that the setup has left.
    fn is_unchanged(&self) -> TestResult<bool>;

    /// Runs `work` on the starting contents, and then puts the present contents back.
    fn with_start(&mut self, work: &mut dyn FnMut() -> TestResult<bool>) -> TestResult<bool>;

    /// Remembers the present contents.
    fn remember(&mut self) -> TestResult;

    /// Notes that the program has worked on the remembered contents.
    fn mark_working(&mut self);

    /// Remembers the contents again on which the program last worked.
    fn go_back_to_working(&mut self);

    /// Remembers the starting contents again.
    fn go_back_to_start(&mut self);

    /// Returns advice about paths, for a program that has failed in its first run with these errors.
    fn advice(&self, errors: &str, program: &[OsString]) -> String;

    /// Keeps the remembered contents with `earlier_lines`, and the present contents with `lines` and
    /// the log of the user's server.
    fn keep(
        &mut self,
        earlier_lines: &[u8],
        lines: &[u8],
        server_log: Option<&Path>,
    ) -> TestResult<KeptData>;
}

impl Place {
    pub(super) fn prepare(
        options: &KillOptions<'_>,
        setup_variables: &[(&str, &OsStr)],
    ) -> TestResult<Place> {
        if let Some(dir) = options.dir {
            return in_own_dir(options, dir, setup_variables);
        }

        let mut runner =
            CommandRunner::new(options.wants_tracing, options.command_wait(), options.interrupt)?;
        let method = match options.criterion {
            Criterion::Check(text) => Method::Check(UserCommand::new("--check", text)),
            Criterion::Dump(text, parser) => Method::Compare(ContentSource::dump(text, parser)),
            Criterion::Db(db) => {
                runner.variables.push(("BEACH_DB", db.into()));
                Method::Compare(ContentSource::Store(db.to_owned()))
            }
        };
        if let Some(setup) = options.setup
            && let Some(rejection) =
                runner.rejection(&UserCommand::new("--setup", setup), setup_variables)?
        {
            let rejection = rejection.replace('\n', "\n  ");
            return Err(TestError::NoVerdict(format!("--setup failed: {rejection}")));
        }
        if let Some(server) = options.server.clone() {
            runner.add_server(server)?;
        }
        Ok(Place { runner, method, words: options.program.to_vec(), dir: None })
    }
}

#[cfg(not(target_os = "linux"))]
fn in_own_dir(_: &KillOptions<'_>, _: &Path, _: &[(&str, &OsStr)]) -> TestResult<Place> {
    let why =
        "--dir with a program needs Linux; without it, the program runs in the current directory";
    Err(TestError::Usage(why.to_owned()))
}

#[cfg(target_os = "linux")]
fn in_own_dir(
    options: &KillOptions<'_>,
    dir: &Path,
    setup_variables: &[(&str, &OsStr)],
) -> TestResult<Place> {
    use crate::lab::program::trial::{Trial, TrialOptions};

    let Trial { mut runner, workspace, method, kept, words, start_dir, .. } =
        Trial::begin(TrialOptions {
            dir,
            setup: options.setup,
            setup_variables,
            criterion: options.criterion,
            server: options.server.clone(),
            wait: options.command_wait(),
            ignore: &[],
            program: options.program,
            interrupt: options.interrupt,
        })?;
    if !options.wants_tracing {
        runner.supervisor = runner.supervisor.untraced();
    }
    let dir = linux::ClaimedDir::new(workspace, kept, start_dir)?;
    Ok(Place { runner, method, words, dir: Some(Box::new(dir)) })
}

#[cfg(target_os = "linux")]
mod linux {
    use std::ffi::OsString;
    use std::os::unix::fs::{FileTypeExt, MetadataExt};
    use std::path::{Path, PathBuf};

    use super::KeptData;
    use crate::lab::error::{TestError, TestResult};
    use crate::lab::power_loss::DiskState;
    use crate::lab::program::kept_states::KeptStates;
    use crate::lab::program::recorder::read_contents;
    use crate::lab::program::scripts::ScriptFinder;
    use crate::lab::program::tree;
    use crate::lab::program::workspace::Workspace;
    use crate::runtime::inodes::create_fifo;

    pub(super) struct ClaimedDir {
        workspace: Workspace,
        kept: KeptStates,
        /// The directory in which `beach-crash` was started.
        start_dir: PathBuf,
        starting: DiskState,
        /// The path and mode of each FIFO that the setup has made. A disk state leaves them out.
        fifos: Vec<(PathBuf, u32)>,
        remembered: DiskState,
        working: DiskState,
    }

    impl ClaimedDir {
        pub(super) fn new(
            workspace: Workspace,
            kept: KeptStates,
            start_dir: PathBuf,
        ) -> TestResult<ClaimedDir> {
            let mut fifos = Vec::new();
            tree::walk(workspace.path(), &mut |path, entry| {
                if entry.file_type().is_fifo() {
                    fifos.push((path.to_owned(), entry.mode()));
                }
            })?;

            Ok(ClaimedDir {
                fifos,
                starting: read_contents(workspace.path())?,
                workspace,
                kept,
                start_dir,
                remembered: DiskState::default(),
                working: DiskState::default(),
            })
        }

        fn restore_fifos(&self) -> TestResult {
            for (path, mode) in &self.fifos {
                // The program may have replaced the FIFO, or its directory.
                let dir = path.parent().unwrap_or(path);
                if dir.canonicalize().is_ok_and(|real| real == dir) && tree::find(path)?.is_none() {
                    create_fifo(path, *mode).map_err(TestError::file("create", path))?;
                }
            }
            Ok(())
        }
    }

    impl super::OwnDir for ClaimedDir {
        fn restore_start(&mut self) -> TestResult {
            self.workspace.build(&self.starting)?;
            self.restore_fifos()
        }

        fn is_unchanged(&self) -> TestResult<bool> {
            Ok(read_contents(self.workspace.path())?.hash == self.starting.hash)
        }

        fn with_start(&mut self, work: &mut dyn FnMut() -> TestResult<bool>) -> TestResult<bool> {
            let present = read_contents(self.workspace.path())?;
            self.restore_start()?;
            let answer = work()?;
            self.workspace.build(&present)?;
            self.restore_fifos()?;
            Ok(answer)
        }

        fn remember(&mut self) -> TestResult {
            self.remembered = read_contents(self.workspace.path())?;
            Ok(())
        }

        fn mark_working(&mut self) {
            self.working.clone_from(&self.remembered);
        }

        fn go_back_to_working(&mut self) {
            self.remembered.clone_from(&self.working);
        }

        fn go_back_to_start(&mut self) {
            self.remembered.clone_from(&self.starting);
        }

        fn advice(&self, errors: &str, program: &[OsString]) -> String {
            let scripts = ScriptFinder { start_dir: &self.start_dir, dir: self.workspace.path() };
            scripts.program_advice(errors, program)
        }

        fn keep(
            &mut self,
            earlier_lines: &[u8],
            lines: &[u8],
            server_log: Option<&Path>,
        ) -> TestResult<KeptData> {
            let present = read_contents(self.workspace.path())?;
            let before = self.kept.keep(1, &self.remembered, earlier_lines)?;
            let after = self.kept.keep(2, &present, lines)?;
            if let Some(log) = server_log {
                self.kept.keep_log(2, log)?;
            }
            Ok(KeptData { before, after, has_earlier_lines: !earlier_lines.is_empty() })
        }
    }
}
