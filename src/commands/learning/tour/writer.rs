//! Runs a process that writes until it is killed, and checks which writes survived.

use std::path::Path;
use std::process::Command;

use crate::Db;
use crate::cli::{CliResult, CommandError, ShutdownGuard};
use crate::sys::processes::{ChildProcess, own_executable};

/// Sends writes to a second process one at a time, and kills the process once it has acknowledged
/// `count` writes.
pub(super) fn write_and_kill(dir: &Path, count: u64, shutdown: &ShutdownGuard) -> CliResult<()> {
    let failed = CommandError::trying("write through a second process");
    let mut command = Command::new(own_executable().map_err(&failed)?);
    command.arg("--db").arg(dir).args(["--quiet", "apply", "--batch", "1", "--ack", "-"]);
    let mut child = ChildProcess::start(&mut command).map_err(&failed)?;
    let put = |key: &str, value: &str| {
        format!("{{\"op\":\"put\",\"key\":\"{key}\",\"value\":\"{value}\"}}\n")
    };
    for number in 0..count {
        shutdown.check()?;
        child.send(&put(&crash_key(number), &number.to_string())).map_err(&failed)?;
        child.line().map_err(&failed)?;
    }
    // Send one more write, which is in flight when the process is killed.
    child.send(&put("crash:last", "maybe")).map_err(&failed)?;
    child.kill().map_err(&failed)?;
    Ok(())
}

/// Whether the other process's first `count` writes are there, in order and without gaps.
///
/// The write in flight may be there too; that differs from run to run.
pub(super) fn has_first(db: &Db, count: u64) -> CliResult<bool> {
    for (number, pair) in (0..count).zip(db.prefix("crash:")) {
        let (key, value) = pair?;
        if key != crash_key(number).as_bytes() || *value != *number.to_string().as_bytes() {
            return Ok(false);
        }
    }
    Ok(db.prefix("crash:").count() as u64 >= count)
}

/// The key of the other process's write number `number`.
fn crash_key(number: u64) -> String {
    format!("crash:{number:04}")
}
