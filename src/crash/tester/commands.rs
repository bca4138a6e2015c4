//! Runs the user's shell commands, and starts the user's program.
#![allow(clippy::disallowed_methods, reason = "creates the directories of another program")]

use std::cell::{Cell, RefCell};
use std::ffi::{OsStr, OsString};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use super::environment::{caches, program_variables};
use super::excerpt::Excerpt;
use super::pipes::CommandPipes;
use super::printed::PrintedFile;
use super::server::{ServerCommands, TestServer};
use super::tree;
use super::trial::TrialOptions;
use crate::crash::tracer::Supervisor;
use crate::crash::tracer::boundary::Boundary;
use crate::crash::tracer::guard::Guard;
use crate::lab::error::{Interrupt, TestError, TestResult};
use crate::runtime::waiting;
use crate::sys::processes::{own_executable, shell_command};
use crate::sys::scratch::ScratchDir;

/// The pause after a wait that brought no output. It prevents a busy loop on a closed pipe.
const IDLE_PAUSE: Duration = Duration::from_micros(50);

/// Why a test has no verdict if it had to kill a descendant of a program that had exited.
pub(crate) const LEFT_PROCESS: &str = "the program exited, but a process that it had started did not \
    end within --wait; let the program end that process, raise --wait, or start a server with --server";

/// A shell command of the user's.
pub(crate) struct UserCommand {
    /// The option that gave the command, such as `--check`.
    option: &'static str,
    pub(crate) text: String,
    /// Whether the command has succeeded before.
    has_passed: Cell<bool>,
    /// Whether the command itself has failed before. A server that is down does not count.
    has_rejected: Cell<bool>,
}

impl UserCommand {
    pub(crate) fn new(option: &'static str, text: &str) -> UserCommand {
        UserCommand {
            option,
            text: text.to_owned(),
            has_passed: Cell::new(false),
            has_rejected: Cell::new(false),
        }
    }

    pub(super) fn has_passed(&self) -> bool {
        self.has_passed.get()
    }

    pub(super) fn has_rejected(&self) -> bool {
        self.has_rejected.get()
    }
}

/// How a shell command ended.
pub(super) enum Ending {
    Passed,
    /// `how` is a sentence, such as "--dump failed (exit status: 1)".
    Failed {
        how: String,
        has_hung: bool,
        pipes: CommandPipes,
    },
    /// The command did not run, because the server did not come up. The text ends with its log.
    ServerDown(String),
}

/// Runs shell commands with a time limit, and kills whatever they leave running.
pub(crate) struct CommandRunner {
    pub(crate) supervisor: Supervisor,
    pub(crate) interrupt: Interrupt,
    /// The time limit of one command.
    pub(crate) wait: Duration,
    pub(crate) guard: Guard,
    /// The environment variables that every command and the program get.
    variables: Vec<(&'static str, OsString)>,
    /// The further variables of the program.
    pub(super) program_variables: Vec<(&'static str, OsString)>,
    /// The server that is started before every command, and before the program.
    pub(super) server: Option<TestServer>,
    /// The whole output of the latest command, if that has failed.
    pub(super) failure_output: RefCell<Vec<u8>>,
    /// Holds the guard's temporary and exempt directories.
    _scratch: ScratchDir,
}

impl CommandRunner {
    /// Returns a runner for commands in `dir`, which get the path `store` in `BEACH_DB`.
    ///
    /// # Errors
    /// [`TestError::NoVerdict`] if the options want tracing, but the system does not allow it.
    pub(super) fn new(
        options: &TrialOptions<'_>,
        dir: &Path,
        start_dir: &Path,
        store: &Path,
    ) -> TestResult<CommandRunner> {
        let scratch = ScratchDir::create("program")?;
        let create = |name: &str| {
            let path = scratch.path().join(name);
            let created = fs::create_dir(&path).and_then(|()| tree::canonical(&path));
            created.map_err(TestError::file("create", &path))
        };
        // A project that lies in a cache is not disposable.
        let caches = caches().into_iter().map(|cache| resolve(&cache));
        let boundary = Boundary {
            dir: dir.to_owned(),
            temporary_dir: create("tmp")?,
            exempt_dir: create("logs")?,
            caches: caches.filter(|cache| !start_dir.starts_with(cache)).collect(),
            patterns: options.ignore.to_vec(),
            absolute_patterns: options
                .ignore
                .iter()
                .map(|it| resolve(&start_dir.join(it)))
                .collect(),
        };
        let guard = Guard { boundary, log: options.invocation.guard_log.clone() };

        let mut supervisor = Supervisor::new();
        if options.wants_tracing {
            let this = own_executable().map_err(TestError::trying("find this program"))?;
            let probe = || {
                let mut probe = Command::new(&this);
                probe.arg("--version").stdout(Stdio::piped());
                probe
            };
            supervisor.try_tracing(probe, &guard);
            if !supervisor.is_tracing {
                return Err(TestError::NoVerdict(super::CANNOT_TRACE.to_owned()));
            }
        }

        let Boundary { temporary_dir, exempt_dir, .. } = &guard.boundary;
        Ok(CommandRunner {
            supervisor,
            interrupt: options.interrupt,
            wait: options.wait,
            variables: vec![
                ("PWD", dir.into()),
                ("BEACH_START_DIR", start_dir.into()),
                ("BEACH_DB", store.into()),
            ],
            program_variables: program_variables(temporary_dir, exempt_dir),
            guard,
            server: None,
            failure_output: RefCell::default(),
            _scratch: scratch,
        })
    }

    /// Empties the program's `TMPDIR`, and returns its path.
    pub(super) fn empty_temporary_dir(&self) -> TestResult<&Path> {
        let dir = &self.guard.boundary.temporary_dir;
        if tree::find(dir)?.is_some() {
            tree::remove(dir)?;
        }
        fs::create_dir(dir).map_err(TestError::file("create", dir))?;
        Ok(dir)
    }

    /// Starts this server for all later commands.
    ///
    /// # Errors
    /// [`TestError::Usage`] if `--ready` succeeds already. The test would then write to some other
    /// server, which may hold real data.
    pub(super) fn add_server(&mut self, commands: ServerCommands) -> TestResult {
        let ready = UserCommand::new("--ready", &commands.ready);
        if let Ending::Passed = self.run(&ready, &[], |_| ())? {
            let why = "--ready succeeds although the server has not been started; stop the other server, or give a command that fails until this one answers";
            return Err(TestError::Usage(why.to_owned()));
        }
        self.server = Some(TestServer::new(commands, self.guard.boundary.exempt_dir.clone()));
        // The server outlives the program, so `with-server` waits for the program's descendants instead.
        self.supervisor.awaits_children = false;
        Ok(())
    }

    /// Returns the command that runs the user's program with this `BEACH_SEED`.
    pub(super) fn program(&self, words: &[OsString], seed: u64) -> TestResult<Command> {
        let mut command = match &self.server {
            Some(server) => server.before("--", words)?,
            None => {
                let mut command = Command::new(&words[0]);
                command.args(&words[1..]);
                command
            }
        };

        self.set_up(&mut command);
        command.envs(self.program_variables.iter().cloned()).env("BEACH_SEED", seed.to_string());
        Ok(command)
    }

    /// Returns the message for a server that did not come up for the last command or program.
    pub(super) fn server_failure(&self) -> Option<String> {
        self.server.as_ref()?.failure()
    }

    /// Runs `--check` on the present contents of the directory, and returns its rejection. `exit_code` is
    /// that of the program, if the check is to get it.
    pub(super) fn check(
        &self,
        check: &UserCommand,
        printed: &[u8],
        exit_code: Option<i32>,
    ) -> TestResult<Option<String>> {
        let file = PrintedFile::create(printed)?;
        let status = exit_code.map(|code| code.to_string());
        let mut variables = vec![file.variable()];
        if let Some(status) = &status {
            variables.push(("BEACH_STATUS", OsStr::new(status)));
        }
        self.rejection(check, &variables)
    }

    /// Runs a command with these further variables, and returns `None` if it succeeds. Otherwise
    /// returns the end of its output, or a sentence that says how it ended.
    pub(super) fn rejection(
        &self,
        command: &UserCommand,
        variables: &[(&str, &OsStr)],
    ) -> TestResult<Option<String>> {
        let mut output = Excerpt::default();
        let ending = self.run(command, variables, |bytes| output.push(bytes))?;
        let (how, has_hung, pipes) = match ending {
            Ending::Passed => return Ok(None),
            Ending::ServerDown(why) => return Ok(Some(why)),
            Ending::Failed { how, has_hung, pipes } => (how, has_hung, pipes),
        };

        let printed = format!("{}\n{}", output.text(), pipes.error_tail());
        Ok(Some(match printed.trim() {
            "" => how,
            printed if has_hung => format!("{printed}\n{how}"),
            printed => printed.to_owned(),
        }))
    }

    /// Runs a command and passes its standard output to `consume`.
    ///
    /// # Errors
    /// [`TestError::Usage`] if the shell cannot start a command, unless a crash explains that.
    pub(super) fn run(
        &self,
        user: &UserCommand,
        variables: &[(&str, &OsStr)],
        mut consume: impl FnMut(&[u8]),
    ) -> TestResult<Ending> {
        let option = user.option;
        let failed = TestError::trying(format!("run {option}"));
        let mut command = match &self.server {
            Some(server) => server.before("--shell", &[user.text.clone().into()])?,
            None => shell_command(&user.text),
        };
        self.set_up(&mut command);
        command.envs(variables.iter().copied());
        let mut pipes = CommandPipes::of(&mut command).map_err(&failed)?;
        // The pipes now close when the command exits, which ends the wait below at once.
        pipes.close_writers();
        pipes.begin_log();
        self.failure_output.take();

        let began = waiting::now();
        let mut is_late = false;
        let listen = || {
            pipes.wait(Duration::MAX);
            let size = pipes.take(|bytes| {
                consume(bytes);
                bytes.len()
            });
            if size == 0 {
                waiting::pause(IDLE_PAUSE);
            }
            is_late = began.elapsed() >= self.wait;
            !is_late && self.interrupt.check().is_ok()
        };
        let status = self.supervisor.run_unguarded(command, listen).map_err(&failed)?.status;
        self.interrupt.check()?;
        pipes.take(consume);

        if let Some(why) = self.server_failure() {
            return Ok(Ending::ServerDown(why));
        }
        if status.success() {
            user.has_passed.set(true);
            return Ok(Ending::Passed);
        }

        user.has_rejected.set(true);
        let could_not_start = matches!(status.code(), Some(126 | 127));
        if could_not_start && !(user.has_passed() && blames_a_file(status, &pipes.error_tail())) {
            return Err(TestError::Usage(format!(
                "{option} names a command that was not found or is not executable ({status}){}",
                pipes.errors()
            )));
        }

        self.failure_output.replace(pipes.take_log());
        let has_hung = is_late && status.code().is_none();
        let how = if has_hung {
            format!("{option} did not finish within {} s (see --wait)", self.wait.as_secs_f64())
        } else {
            format!("{option} failed ({status})")
        };
        Ok(Ending::Failed { how, has_hung, pipes })
    }

    fn set_up(&self, command: &mut Command) {
        command.envs(self.variables.iter().cloned()).current_dir(&self.guard.boundary.dir);
    }
}

/// Returns an absolute path with the links in its existing part resolved.
fn resolve(path: &Path) -> PathBuf {
    for existing in path.ancestors() {
        if let (Ok(real), Ok(rest)) = (tree::canonical(existing), path.strip_prefix(existing)) {
            return real.components().chain(rest.components()).collect();
        }
    }
    path.to_owned()
}

/// Whether a shell could not start a command because of a particular file, which a crash may have
/// removed or damaged. A plain name that was not found is more likely a typo in a rare branch.
fn blames_a_file(status: ExitStatus, errors: &str) -> bool {
    // A shell ends its message with the command and the reason, as in `sh: 1: ./app: not found`.
    let names_path = |line: &str| line.rsplit(": ").nth(1).is_some_and(|name| name.contains('/'));
    status.code() == Some(126)
        || errors.contains("shared libraries")
        || errors.lines().any(names_path)
}
