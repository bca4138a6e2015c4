//! Starts the user's server before the program, and before each check.
//!
//! The hidden subcommand `with-server` starts the server, waits for it, and then runs the program or
//! the check. All of them are thus descendants of one process, which the test traces and kills as it
//! would a script of the user's. The hidden subcommand `with-children` lies between that process and the
//! program. It waits for the program's descendants, which the test cannot tell from those of the server.
#![allow(clippy::disallowed_methods, reason = "the server's log is not part of a store")]

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use super::excerpt::Excerpt;
use crate::lab::error::{TestError, TestResult};
use crate::runtime::waiting;
use crate::sys::processes::{own_executable, shell_command};

/// The start of the message for a server that did not come up.
pub(crate) const SERVER_DOWN: &str = "the server did not come up";

/// The file for the server's standard output and standard error.
const LOG_NAME: &str = "log";
/// This file exists until `--ready` has succeeded.
const STARTING_NAME: &str = "starting";

/// The pause between two runs of `--ready`.
const READY_INTERVAL: Duration = Duration::from_millis(20);

/// The shell commands of `--server` and `--ready`.
#[derive(Clone, Debug)]
pub(crate) struct ServerCommands {
    pub(crate) start: String,
    pub(crate) ready: String,
}

/// The test's side of a server.
pub(super) struct TestServer {
    commands: ServerCommands,
    /// The absolute path of the directory with the log.
    dir: PathBuf,
}

/// A log that later starts of the server do not replace.
pub(super) struct SavedLog {
    path: PathBuf,
    original: PathBuf,
}

impl SavedLog {
    /// Makes this the server's log again.
    pub(super) fn restore(self) -> TestResult {
        fs::rename(&self.path, &self.original).map_err(TestError::file("rename", &self.path))
    }
}

impl TestServer {
    pub(super) fn new(commands: ServerCommands, dir: PathBuf) -> TestServer {
        TestServer { commands, dir }
    }

    /// Begins a new log, and returns the command that starts the server and then runs `words`.
    /// `option` is `--` for a program, and `--shell` for a shell command.
    pub(super) fn before(&self, option: &str, words: &[OsString]) -> TestResult<Command> {
        for path in [LOG_NAME, STARTING_NAME].map(|name| self.dir.join(name)) {
            File::create(&path).map_err(TestError::file("create", &path))?;
        }

        let this = own_executable().map_err(TestError::trying("find this program"))?;
        let mut command = Command::new(&this);
        command.args([
            "with-server",
            "--server",
            &self.commands.start,
            "--ready",
            &self.commands.ready,
        ]);
        command.arg("--dir").arg(&self.dir).arg(option);
        if option == "--" && cfg!(target_os = "linux") {
            command.arg(this).args(["with-children", "--"]);
        }
        command.args(words);
        Ok(command)
    }

    pub(super) fn log_path(&self) -> PathBuf {
        self.dir.join(LOG_NAME)
    }

    pub(super) fn set_log_aside(&self) -> TestResult<SavedLog> {
        let original = self.log_path();
        let path = original.with_extension("saved");
        fs::rename(&original, &path).map_err(TestError::file("rename", &original))?;
        Ok(SavedLog { path, original })
    }

    /// Returns a message that quotes the log, unless the server came up at its last start.
    pub(super) fn failure(&self) -> Option<String> {
        if !self.dir.join(STARTING_NAME).exists() {
            return None;
        }

        let log = read_log(&self.log_path()).unwrap_or_default();
        let end = log.last_lines();
        if end.is_empty() {
            return Some(format!("{SERVER_DOWN} within --wait, and it printed nothing"));
        }
        Some(match log.earlier_error() {
            Some(error) => {
                format!("{SERVER_DOWN}; its log says: {error}\nthe end of its log:\n{end}")
            }
            None => format!("{SERVER_DOWN}; the end of its log:\n{end}"),
        })
    }
}

fn read_log(path: &Path) -> io::Result<Excerpt> {
    let mut file = File::open(path)?;
    let mut excerpt = Excerpt::default();
    let mut buffer = [0; 8192];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(excerpt),
            size => excerpt.push(&buffer[..size]),
        }
    }
}

/// Does the work of `with-server`, and returns the status of `then`, or of the server if it has
/// failed first. The test ends this process if the server never becomes ready.
pub(crate) fn run_with_server(
    commands: &ServerCommands,
    dir: &Path,
    mut then: Command,
) -> io::Result<ExitStatus> {
    let mut log = File::options().append(true).open(dir.join(LOG_NAME))?;
    let mut server = shell_command(&commands.start)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log.try_clone()?)
        .spawn()?;

    let mut ready = shell_command(&commands.ready);
    ready.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    while !ready.status()?.success() {
        // A server that puts itself in the background exits with 0.
        if let Some(status) = server.try_wait()?
            && !status.success()
        {
            writeln!(log, "\n--server failed ({status})")?;
            return Ok(status);
        }
        waiting::pause(READY_INTERVAL);
    }

    fs::remove_file(dir.join(STARTING_NAME))?;
    then.status()
}

/// Does the work of `with-children`: runs the program, and waits for its descendants if it succeeds.
#[cfg(target_os = "linux")]
pub(crate) fn run_with_children(mut program: Command) -> io::Result<ExitStatus> {
    crate::crash::tracer::adopt_orphans();
    let status = program.status()?;
    if status.success() {
        crate::crash::tracer::await_children();
    }
    Ok(status)
}
