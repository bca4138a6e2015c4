//! Runs the user's shell commands, and starts the user's program.

use std::cell::Cell;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use super::excerpt::Excerpt;
use super::pipes::CommandPipes;
use super::server::{ServerCommands, TestServer};
use crate::lab::error::{Interrupt, TestError, TestResult};
use crate::lab::tracer::{Reply, Supervisor};
use crate::runtime::processes::{own_executable, shell_command};
use crate::runtime::waiting;

/// The pause after a wait that brought no output. It prevents a busy loop on a closed pipe.
const IDLE_PAUSE: Duration = Duration::from_micros(50);

/// A shell command of the user's.
pub(crate) struct UserCommand {
    /// The option that gave the command, such as `--check`.
    option: &'static str,
    pub(crate) text: String,
    /// Whether the command has succeeded before.
    has_passed: Cell<bool>,
}

impl UserCommand {
    pub(crate) fn new(option: &'static str, text: &str) -> UserCommand {
        UserCommand { option, text: text.to_owned(), has_passed: Cell::new(false) }
    }

    pub(super) fn has_passed(&self) -> bool {
        self.has_passed.get()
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
    pub(super) interrupt: Interrupt,
    /// The time limit of one command.
    pub(super) wait: Duration,
    /// The working directory of the commands, if it is not the current directory.
    pub(super) dir: Option<PathBuf>,
    /// The environment variables that every command and the program get.
    pub(super) variables: Vec<(&'static str, OsString)>,
    /// The server that is started before every command, and before the program.
    pub(super) server: Option<TestServer>,
}

impl CommandRunner {
    /// Returns a runner that traces system calls if `wants_tracing` is set and the system allows it.
    pub(super) fn new(
        wants_tracing: bool,
        wait: Duration,
        interrupt: Interrupt,
    ) -> TestResult<CommandRunner> {
        let this = own_executable().map_err(TestError::trying("find this program"))?;
        let mut probe = Command::new(this);
        probe.arg("--version").stdout(Stdio::piped());
        let supervisor = Supervisor::new(wants_tracing.then_some(probe));
        Ok(CommandRunner {
            supervisor,
            interrupt,
            wait,
            dir: None,
            variables: Vec::new(),
            server: None,
        })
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
        self.server = Some(TestServer::new(commands)?);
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

        // A confirmation that stays in a buffer would hide the loss of its write.
        command.env("PYTHONUNBUFFERED", "1").env("BEACH_SEED", seed.to_string());
        self.set_up(&mut command);
        Ok(command)
    }

    /// Returns the message for a server that did not come up for the last command or program.
    pub(super) fn server_failure(&self) -> Option<String> {
        self.server.as_ref()?.failure()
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
        self.set_up(command.envs(variables.iter().copied()));
        let mut pipes = CommandPipes::of(&mut command).map_err(&failed)?;
        // The pipes now close when the command exits, which ends the wait below at once.
        pipes.close_writers();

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
        let status = self
            .supervisor
            .untraced()
            .run(command, |_| (), |_| Reply::Continue, listen)
            .map_err(&failed)?;
        self.interrupt.check()?;
        pipes.take(consume);

        if let Some(why) = self.server_failure() {
            return Ok(Ending::ServerDown(why));
        }
        if status.success() {
            user.has_passed.set(true);
            return Ok(Ending::Passed);
        }

        let could_not_start = matches!(status.code(), Some(126 | 127));
        if could_not_start && !(user.has_passed() && blames_a_file(status, &pipes.error_tail())) {
            return Err(TestError::Usage(format!(
                "{option} names a command that was not found or is not executable ({status}){}",
                pipes.errors()
            )));
        }

        let has_hung = is_late && status.code().is_none();
        let how = if has_hung {
            format!("{option} did not finish within {} s (see --wait)", self.wait.as_secs_f64())
        } else {
            format!("{option} failed ({status})")
        };
        Ok(Ending::Failed { how, has_hung, pipes })
    }

    fn set_up(&self, command: &mut Command) {
        command.envs(self.variables.iter().cloned());
        if let Some(dir) = &self.dir {
            command.current_dir(dir).env("PWD", dir);
        }
    }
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
