//! Passes the commands that need the server to the program `beach-server`.
//!
//! The system relocates all of a program before it starts. A `beach` that contained the server, Raft,
//! TLS and Lua would spend a quarter of each `get` on that. The linker leaves them out of `beach` for
//! as long as [`super::run`] cannot reach them.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use signal_hook::consts::SIGINT;

use crate::cli::{
    CliResult, CommandError, ShutdownGuard, Status, server_process, signals, waiting,
};
use crate::sys::processes::{ChildProcess, ProcessSignal, exit_code, own_executable};

/// How often a script looks whether `beach-server` has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Builds the command for a command line of `beach`. It keeps the first word, so that messages and `ps`
/// show what the user has typed.
fn command(program: &Path, words: &[OsString]) -> Command {
    let mut command = Command::new(program);
    command.arg0(&words[0]).args(&words[1..]);
    command
}

/// Replaces this process, which keeps its id, its descriptors and its environment. Returns only on failure.
pub(super) fn replace_this_process(words: &[OsString]) -> CliResult {
    let program = server_process::program()?;
    let target = program.canonicalize().map_err(CommandError::file("find", &program))?;
    if own_executable().and_then(|own| own.canonicalize()).is_ok_and(|own| own == target) {
        let why = "it is a copy of `beach`, or a link to it; install the real program";
        return Err(CommandError::file("run", &program)(io::Error::other(why)));
    }
    Err(CommandError::file("run", &program)(command(&program, words).exec()))
}

/// Runs one line of a script on the store in `dir`, and waits for it.
pub(super) fn run_for_script(words: &[OsString], dir: &Path) -> CliResult {
    let program = server_process::program()?;
    let failed = CommandError::file("run", &program);
    let mut command = command(&program, words);
    // With the store in its environment too, a command that needs no store does not warn.
    command.env("BEACH_DB", dir).stdin(Stdio::null());

    let shutdown = ShutdownGuard::begin();
    let mut child = ChildProcess::from(command.spawn().map_err(&failed)?);
    while child.is_running() && signals::caught().is_none() {
        waiting::pause(POLL_INTERVAL);
    }
    // A terminal sends Ctrl-C to both processes.
    if child.is_running() && signals::caught() != Some(SIGINT) {
        child.signal(ProcessSignal::End);
    }
    let code = exit_code(child.wait().map_err(&failed)?);
    shutdown.check()?;

    match Status::from_code(code).unwrap_or(Status::Failure) {
        status @ (Status::Done | Status::Negative | Status::Losses) => Ok(status),
        status => Err(CommandError::Passed(status)),
    }
}
