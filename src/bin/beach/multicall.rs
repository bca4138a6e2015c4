//! Lets `beach` serve as the three dump programs, under hard links. It contains them anyway, so this
//! makes a release much smaller.

use std::env::{self, ArgsOs};
use std::path::Path;
use std::process::ExitCode;

use beachdb::{commands, dump};

type Program = fn(ArgsOs) -> ExitCode;

/// Returns the program that this process was started as, or `None` if no name of it is known.
pub(crate) fn named_program() -> Option<Program> {
    // A user's symbolic link can have any name, and then the name of its target decides.
    program_at(env::args_os().next()?.as_ref()).or_else(|| program_at(&env::current_exe().ok()?))
}

fn program_at(path: &Path) -> Option<Program> {
    // The file system of macOS finds `beach-walDump` under the name `beach-waldump` too.
    match path.file_name()?.to_str()?.to_ascii_lowercase().as_str() {
        "beach" => Some(commands::run),
        "beach-manifest" => Some(dump::manifest),
        "beach-sstdump" => Some(dump::table),
        "beach-waldump" => Some(dump::wal),
        _ => None,
    }
}
