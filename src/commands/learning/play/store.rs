//! The process that runs the practice store: an ordinary server, but with only a few entries per
//! SSTable.

use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Instant;

use crate::Options;
use crate::cli::server_process::stop_on_stdin_eof;
use crate::cli::{CliResult, CommandError, Output, Status, fields};
use crate::server::{Server, ServerOptions};
use crate::sys::processes::{ChildProcess, own_executable, was_killed};
use crate::web_ui::live::practice::{ENTRIES, InitialContent, practice_options};

/// Serves the store until it is killed or the process that started it exits.
#[allow(clippy::disallowed_methods, reason = "measures how long opening took")]
pub(super) fn serve(dir: &Path, out: &mut Output) -> CliResult {
    let free = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let mut options = ServerOptions::new(free);
    options.http = Some(free);
    options.memtable_entries = Some(ENTRIES);

    let began = Instant::now();
    let store = Options::new().create(false).listener(Arc::clone(&options.feed) as _);
    let db = practice_options(store).open(dir)?;
    let opened_us = began.elapsed().as_micros();

    let server = Server::bind(db, dir, &options)?;
    server.delete_absent_keys();
    let port = server.http_address().map_or(0, |it| it.port());
    stop_on_stdin_eof(server.control()).map_err(CommandError::trying("start a thread"))?;
    out.line(format_args!("{port} {opened_us}"))?;
    out.flush_stdout()?;
    server.run()?;
    out.end(Status::Done, fields!(port))
}

/// A handle on the process that runs the practice store.
#[derive(Debug)]
pub(super) struct StoreProcess {
    child: ChildProcess,
    /// The process's HTTP port.
    pub(super) port: u16,
    /// How long the store took to open.
    pub(super) opened_us: u64,
}

impl StoreProcess {
    /// Starts a process, and first creates the store if its content is given.
    pub(super) fn start(dir: &Path, content: Option<InitialContent>) -> CliResult<StoreProcess> {
        if let Some(content) = content {
            content.create(Options::new(), dir)?;
        }

        let failed = CommandError::trying("start a second process");
        let program = own_executable().map_err(&failed)?;
        let mut command = Command::new(program);
        // Ctrl-C must not reach the process, or it would be started again while this one stops.
        command.process_group(0);
        let mut child =
            ChildProcess::start(command.args(["play", "--store"]).arg(dir)).map_err(&failed)?;

        // The process prints its port and the time that it took to open the store.
        let line = child.line().map_err(&failed)?;
        let parsed = line.trim().split_once(' ');
        let parsed = parsed.and_then(|(port, us)| port.parse().ok().zip(us.parse().ok()));
        let (port, opened_us) =
            parsed.ok_or_else(|| failed(std::io::ErrorKind::UnexpectedEof.into()))?;
        Ok(StoreProcess { child, port, opened_us })
    }

    pub(super) fn is_running(&mut self) -> bool {
        self.child.is_running()
    }

    /// Kills the process with SIGKILL, unless it has ended. Returns whether SIGKILL was the cause of its end.
    pub(super) fn kill(&mut self) -> bool {
        // If the kill fails, the next process finds the store locked.
        self.child.kill().is_ok_and(was_killed)
    }
}
