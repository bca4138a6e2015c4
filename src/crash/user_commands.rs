//! Runs the user's server and parses the user's dump, for all tests of a program.

use std::io::Cursor;
use std::process::Command;

use crate::bulk::args::SheetArgs;
use crate::bulk::{DumpReader, Record};
use crate::cli::{CliResult, CommandError};
use crate::crash::args::{ServerArgs, WithServerArgs};
use crate::crash::tester::server::{ServerCommands, run_with_server};
use crate::sys::processes::{exit_code, shell_command};

impl ServerArgs {
    pub(super) fn commands(&self) -> Option<ServerCommands> {
        Some(ServerCommands { start: self.server.clone()?, ready: self.ready.clone()? })
    }
}

/// Starts the user's server, runs a command, and exits with the status of that command.
pub(super) fn with_server(args: &WithServerArgs) -> CliResult {
    let then = match &args.shell {
        Some(text) => shell_command(text),
        None => {
            let mut command = Command::new(&args.program[0]);
            command.args(&args.program[1..]);
            command
        }
    };
    let failed = CommandError::trying(format!("run {}", then.get_program().display()));
    let commands = ServerCommands { start: args.server.clone(), ready: args.ready.clone() };
    let status = run_with_server(&commands, &args.dir, then).map_err(failed)?;
    std::process::exit(exit_code(status))
}

/// Runs the program, waits for its descendants, and exits with the status of the program.
#[cfg(target_os = "linux")]
pub(super) fn with_children(words: &[std::ffi::OsString]) -> CliResult {
    let mut program = Command::new(&words[0]);
    program.args(&words[1..]);
    let status = crate::crash::tester::server::run_with_children(program)
        .map_err(CommandError::trying(format!("run {}", words[0].display())))?;
    std::process::exit(exit_code(status))
}

/// Parses the output of `--dump` as `beach load` would.
pub(super) fn parse_dump(printed: Vec<u8>, add: &mut dyn FnMut(Record)) -> Result<(), String> {
    let reader = DumpReader::open(Box::new(Cursor::new(printed)), None, SheetArgs::default());
    for input in reader.map_err(|error| error.to_string())? {
        add(input.map_err(|error| error.to_string())?.record);
    }
    Ok(())
}
