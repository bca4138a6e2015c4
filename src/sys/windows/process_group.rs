//! Kills processes. A job object takes the place of a Unix process group.

use std::os::windows::io::{AsRawHandle, HandleOrInvalid, HandleOrNull, OwnedHandle};
use std::os::windows::process::CommandExt;
use std::process::{Child, Command, ExitStatus};
use std::{io, ptr};

use windows_sys::Win32::System::Diagnostics::ToolHelp::{
    CreateToolhelp32Snapshot, TH32CS_SNAPTHREAD, THREADENTRY32, Thread32First, Thread32Next,
};
use windows_sys::Win32::System::JobObjects::{
    AssignProcessToJobObject, CreateJobObjectW, JOBOBJECT_BASIC_ACCOUNTING_INFORMATION,
    JobObjectBasicAccountingInformation, QueryInformationJobObject, TerminateJobObject,
};
use windows_sys::Win32::System::Threading::{
    CREATE_NEW_PROCESS_GROUP, CREATE_SUSPENDED, OpenThread, ResumeThread, THREAD_SUSPEND_RESUME,
    TerminateProcess,
};

use crate::runtime::KILLED;

/// A process and all its descendants.
pub(crate) struct ProcessGroup(OwnedHandle);

impl ProcessGroup {
    /// Spawns the command as the first member of a new group.
    pub(crate) fn spawn(command: &mut Command) -> io::Result<(Child, ProcessGroup)> {
        // SAFETY: both arguments may be null, and nothing else owns the new handle.
        let job = owned(unsafe {
            HandleOrNull::from_raw_handle(CreateJobObjectW(ptr::null(), ptr::null()))
        })?;

        // The child must not run before it is in the job, or its own children would stay outside.
        let mut child =
            command.creation_flags(CREATE_SUSPENDED | CREATE_NEW_PROCESS_GROUP).spawn()?;
        // SAFETY: both handles are open.
        let started =
            match unsafe { AssignProcessToJobObject(job.as_raw_handle(), child.as_raw_handle()) } {
                0 => Err(io::Error::last_os_error()),
                _ => resume(child.id()),
            };
        if let Err(error) = started {
            let _ = child.kill();
            return Err(error);
        }
        Ok((child, ProcessGroup(job)))
    }

    /// Kills all members, and returns whether there were any.
    pub(crate) fn kill(&self) -> bool {
        let mut found = JOBOBJECT_BASIC_ACCOUNTING_INFORMATION::default();
        let job = self.0.as_raw_handle();
        let size = size_of_val(&found) as u32;
        let class = JobObjectBasicAccountingInformation;
        // SAFETY: the handle is open, and the query writes at most `size` bytes.
        unsafe {
            QueryInformationJobObject(job, class, (&raw mut found).cast(), size, ptr::null_mut());
            TerminateJobObject(job, KILLED);
        }
        found.ActiveProcesses > 0
    }
}

fn owned(handle: impl TryInto<OwnedHandle>) -> io::Result<OwnedHandle> {
    handle.try_into().map_err(|_| io::Error::last_os_error())
}

/// Resumes the only thread of a process that was created suspended.
fn resume(process: u32) -> io::Result<()> {
    let mut entry =
        THREADENTRY32 { dwSize: size_of::<THREADENTRY32>() as u32, ..Default::default() };
    // SAFETY: nothing else owns the new handles, and `entry` states its own size.
    unsafe {
        let snapshot = CreateToolhelp32Snapshot(TH32CS_SNAPTHREAD, 0);
        let all = owned(HandleOrInvalid::from_raw_handle(snapshot))?;
        let mut is_found = Thread32First(all.as_raw_handle(), &raw mut entry) != 0;
        while is_found && entry.th32OwnerProcessID != process {
            is_found = Thread32Next(all.as_raw_handle(), &raw mut entry) != 0;
        }
        if !is_found {
            return Err(io::Error::last_os_error());
        }

        let thread = OpenThread(THREAD_SUSPEND_RESUME, 0, entry.th32ThreadID);
        match ResumeThread(owned(HandleOrNull::from_raw_handle(thread))?.as_raw_handle()) {
            u32::MAX => Err(io::Error::last_os_error()),
            _ => Ok(()),
        }
    }
}

/// Kills a child, unless it has exited.
pub(crate) fn kill(child: &mut Child) -> io::Result<()> {
    // `Child::kill` gives the status 1, which a child may also return by itself.
    // SAFETY: the handle is open.
    match unsafe { TerminateProcess(child.as_raw_handle(), KILLED) } {
        0 => child.kill(),
        _ => Ok(()),
    }
}

/// Whether a process ended because it was killed.
#[must_use]
pub fn was_killed(status: ExitStatus) -> bool {
    status.code() == Some(KILLED.cast_signed())
}

/// Returns the command that runs `text` in the system's shell.
#[must_use]
pub fn shell_command(text: &str) -> Command {
    let mut command = Command::new(std::env::var_os("COMSPEC").unwrap_or("cmd.exe".into()));
    // With `/s`, the shell removes the outer quotes and leaves the rest of the text unchanged.
    command.raw_arg(format!("/d /s /c \"{text}\""));
    command
}
