//! Kills processes and process groups on Unix.

use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus};

use rustix::process::{Pid, Signal, kill_process_group};

/// A process and those of its descendants that stay in its group.
pub(crate) struct ProcessGroup(Pid);

impl ProcessGroup {
    /// Spawns the command as the first member of a new group.
    pub(crate) fn spawn(command: &mut Command) -> io::Result<(Child, ProcessGroup)> {
        let child = command.process_group(0).spawn()?;
        let group = ProcessGroup(Pid::from_child(&child));
        Ok((child, group))
    }

    /// Kills all members, and returns whether there were any.
    pub(crate) fn kill(&self) -> bool {
        kill_process_group(self.0, Signal::KILL).is_ok()
    }
}

/// Kills a child, unless it has exited.
pub(super) fn kill(child: &mut Child) -> io::Result<()> {
    child.kill()
}

/// Whether a process ended because it was killed.
#[must_use]
pub fn was_killed(status: ExitStatus) -> bool {
    status.signal() == Some(libc::SIGKILL)
}

/// Returns the command that runs `text` in the system's shell.
#[must_use]
pub fn shell_command(text: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", text]);
    command
}
