//! Finds the program `beach-server`, and stops a server that runs in this process. The commands of `beach`
//! and the campaigns of `beach-crash` both start servers.

use std::io;
use std::path::PathBuf;

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::cli::{CliResult, CommandError, Common, Output};
use crate::server::ServerControl;
use crate::sys::processes::own_executable;

/// Returns the path of the `beach-server` beside this program. One in `PATH` could have another version.
pub(crate) fn program() -> CliResult<PathBuf> {
    let own = own_executable().map_err(CommandError::trying("find this program"))?;
    // On macOS, the path may be that of a user's symbolic link.
    let path = own.canonicalize().unwrap_or(own).with_file_name("beach-server");
    if !path.exists() {
        let why = "this command needs that program; install it beside `beach`";
        return Err(CommandError::file("find", &path)(io::Error::other(why)));
    }
    Ok(path)
}

/// Starts a thread that stops the server on SIGTERM and SIGINT, and reloads logins and certificates on SIGHUP.
pub(crate) fn spawn_signal_handler(control: ServerControl) -> io::Result<()> {
    let mut signals = Signals::new([SIGTERM, SIGINT, SIGHUP])?;
    let wait = move || {
        for signal in signals.forever() {
            if signal != SIGHUP {
                return control.stop();
            }
            match control.reload() {
                Ok(()) => tracing::info!("reloaded users, password, certificate and key"),
                Err(error) if tracing::dispatcher::has_been_set() => {
                    tracing::error!(%error, "could not reload; kept the previous files");
                }
                Err(error) => Output::standard(&Common::default())
                    .warn(format_args!("could not reload, and kept the previous files: {error}")),
            }
        }
    };
    std::thread::Builder::new().name("beach signals".to_owned()).spawn(wait).map(drop)
}

/// Stops the server when standard input ends, which happens when the process that writes to it
/// exits.
pub(crate) fn stop_on_stdin_eof(control: ServerControl) -> io::Result<()> {
    let wait = move || {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        control.stop();
    };
    std::thread::Builder::new().name("beach input".to_owned()).spawn(wait).map(drop)
}
