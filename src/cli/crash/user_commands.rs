//! The options for the user's server, and the parser for the user's dump, which all tests of a
//! program share.

use std::ffi::OsString;
use std::io::Cursor;
use std::path::PathBuf;
use std::process::Command;

use crate::cli::bulk::{DumpReader, Record, SheetArgs};
use crate::cli::{CliResult, CommandError};
use crate::lab::program::server::{ServerCommands, run_with_server};
use crate::runtime::processes::{exit_code, shell_command};

/// The options that describe the user's server.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ServerArgs {
    /// A shell command that runs a server. The server is started before the program, and again
    /// before each check. A server that does not come up after a crash fails the test
    #[arg(
        long,
        value_name = "COMMAND",
        requires = "ready",
        requires = "program",
        allow_hyphen_values = true
    )]
    server: Option<String>,
    /// A shell command that exits with 0 once that server answers
    #[arg(long, value_name = "COMMAND", requires = "server", allow_hyphen_values = true)]
    ready: Option<String>,
}

impl ServerArgs {
    pub(super) fn commands(&self) -> Option<ServerCommands> {
        Some(ServerCommands { start: self.server.clone()?, ready: self.ready.clone()? })
    }
}

/// The arguments of the hidden subcommand `with-server`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct WithServerArgs {
    /// The shell command that runs the server
    #[arg(long, allow_hyphen_values = true)]
    server: String,
    /// The shell command that exits with 0 once the server answers
    #[arg(long, allow_hyphen_values = true)]
    ready: String,
    /// The directory of the server's log
    #[arg(long)]
    dir: PathBuf,
    /// The shell command to run then
    #[arg(long, allow_hyphen_values = true, required_unless_present = "program")]
    shell: Option<String>,
    /// The program to run then, and its arguments
    #[arg(last = true)]
    program: Vec<OsString>,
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

/// Parses the output of `--dump` as `beach load` would.
pub(super) fn parse_dump(printed: Vec<u8>, add: &mut dyn FnMut(Record)) -> Result<(), String> {
    let reader = DumpReader::open(Box::new(Cursor::new(printed)), None, SheetArgs::default());
    let parsed = reader.and_then(|mut reader| reader.try_for_each(|record| record.map(&mut *add)));
    parsed.map_err(|error| error.to_string())
}
