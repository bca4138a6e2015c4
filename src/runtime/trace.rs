//! Traces the system calls of a process and all its descendants with Linux's `ptrace`.
//!
//! Invariants: the thread that starts the process also traces it, and has no other children. Only
//! processes that have not been reaped are signalled, so their ids cannot have been reused. If the
//! tracing thread exits for any reason, the kernel kills all traced processes.
#![expect(unsafe_code, reason = "ptrace has no safe wrapper in the crates that we use")]
#![allow(clippy::disallowed_methods, reason = "these files are the system's answers, on no disk")]

use std::collections::BTreeSet;
use std::ffi::{OsStr, c_int, c_long};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::{fs, io};

use rustix::process::{self, Pid, Signal, WaitOptions};

use super::processes::SystemCall;

/// `PTRACE_GET_SYSCALL_INFO`, since Linux 5.3.
const GET_CALL: c_long = 0x420e;

/// How a system call identifies its file.
#[derive(Clone, Copy)]
enum FileArgument {
    /// The argument with this index is a descriptor.
    Descriptor(usize),
    /// The first argument is a path.
    #[cfg(target_arch = "x86_64")]
    Path,
    /// The first two arguments are a directory's descriptor and a path.
    PathAt,
    /// The arguments identify no file.
    Nothing,
}

/// The system calls that change a file or a directory, or send output. Crash tests kill a process
/// only at these calls, because other calls have no visible effect. Writes to a memory-mapped file
/// are visible too, but involve no system call.
const CALLS: &[(c_long, &str, FileArgument)] = &[
    (libc::SYS_write, "write", FileArgument::Descriptor(0)),
    (libc::SYS_writev, "writev", FileArgument::Descriptor(0)),
    (libc::SYS_pwrite64, "pwrite64", FileArgument::Descriptor(0)),
    (libc::SYS_pwritev, "pwritev", FileArgument::Descriptor(0)),
    (libc::SYS_pwritev2, "pwritev2", FileArgument::Descriptor(0)),
    (libc::SYS_sendto, "sendto", FileArgument::Descriptor(0)),
    (libc::SYS_sendmsg, "sendmsg", FileArgument::Descriptor(0)),
    (libc::SYS_fsync, "fsync", FileArgument::Descriptor(0)),
    (libc::SYS_fdatasync, "fdatasync", FileArgument::Descriptor(0)),
    (libc::SYS_fallocate, "fallocate", FileArgument::Descriptor(0)),
    (libc::SYS_ftruncate, "ftruncate", FileArgument::Descriptor(0)),
    (libc::SYS_copy_file_range, "copy_file_range", FileArgument::Descriptor(2)),
    (libc::SYS_msync, "msync", FileArgument::Nothing),
    (libc::SYS_io_uring_enter, "io_uring_enter", FileArgument::Nothing),
    (libc::SYS_openat, "openat", FileArgument::PathAt),
    (libc::SYS_mkdirat, "mkdirat", FileArgument::PathAt),
    (libc::SYS_linkat, "linkat", FileArgument::PathAt),
    (libc::SYS_unlinkat, "unlinkat", FileArgument::PathAt),
    (libc::SYS_renameat2, "renameat2", FileArgument::PathAt),
    #[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
    (libc::SYS_renameat, "renameat", FileArgument::PathAt),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_open, "open", FileArgument::Path),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_mkdir, "mkdir", FileArgument::Path),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_link, "link", FileArgument::Path),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_unlink, "unlink", FileArgument::Path),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_rename, "rename", FileArgument::Path),
];

/// The names of the calls that [`follow`] reports.
pub(super) fn call_names() -> impl Iterator<Item = &'static str> {
    CALLS.iter().map(|(_, name, _)| *name)
}

/// Makes the command's process stop before its first instruction, traced by the thread that spawns
/// it.
pub(super) fn prepare(command: &mut Command) {
    // SAFETY: between fork and exec the closure makes one system call, which takes no pointer, and allocates nothing.
    unsafe { command.pre_exec(|| request(libc::PTRACE_TRACEME as c_long, 0, 0, 0)) };
}

/// Traces the prepared process and its descendants until that process exits or `should_continue`
/// returns false, and then kills them all.
///
/// `should_continue` is called before each call in [`CALLS`], and returning false prevents the
/// call. It is also called with `None` after every system call.
pub(super) fn follow(
    root: Pid,
    mut should_continue: impl FnMut(Option<SystemCall>) -> bool,
) -> io::Result<ExitStatus> {
    const OPTIONS: c_int = libc::PTRACE_O_TRACESYSGOOD
        | libc::PTRACE_O_TRACEFORK
        | libc::PTRACE_O_TRACEVFORK
        | libc::PTRACE_O_TRACECLONE
        | libc::PTRACE_O_TRACEEXEC
        | libc::PTRACE_O_EXITKILL;
    let all = WaitOptions::from_bits_retain((libc::__WALL | libc::__WNOTHREAD).cast_unsigned());
    let (mut threads, mut ended, mut is_over) = (BTreeSet::new(), None, false);
    loop {
        let (thread, status) = match process::wait(all) {
            Ok(Some(found)) => found,
            Ok(None) | Err(rustix::io::Errno::INTR) => continue,
            Err(error) => return ended.ok_or(error.into()),
        };
        let (id, was_over) = (thread.as_raw_pid(), is_over);
        let mut signal = 0;
        match status.stopping_signal() {
            None => {
                threads.remove(&id);
                ended = ended.or((thread == root).then(|| ExitStatus::from_raw(status.as_raw())));
                is_over |= ended.is_some();
            }
            // A thread's first stop comes from the start of tracing. Use it to set the ptrace
            // options, which the thread's descendants inherit.
            Some(_) if threads.insert(id) => {
                drop(request_with_int(libc::PTRACE_SETOPTIONS as c_long, id, OPTIONS))
            }
            Some(stop) if stop == libc::SIGTRAP | 0x80 => match call_of(id) {
                CallStop::Other => {}
                CallStop::Before(call) => is_over = is_over || !should_continue(Some(call)),
                CallStop::After => is_over = is_over || !should_continue(None),
            },
            Some(_) if status.as_raw() >> 16 == libc::PTRACE_EVENT_EXEC => {
                // A thread that calls `exec` takes over the process id. Its old thread id
                // disappears without an exit event.
                threads.retain(|other| {
                    *other == id || fs::exists(format!("/proc/{other}")).unwrap_or(true)
                });
            }
            Some(_) if status.as_raw() >> 16 != 0 => {}
            Some(stop) => signal = stop,
        }
        // Kill or resume the threads. Errors are ignored: they occur only for a thread that has
        // already been killed.
        match (was_over, is_over) {
            (false, true) => threads.iter().for_each(|id| kill(*id)),
            _ if !status.stopped() => {}
            (true, _) => kill(id),
            (false, false) => drop(request_with_int(libc::PTRACE_SYSCALL as c_long, id, signal)),
        }
    }
}

/// Makes this process the parent of its orphaned descendants (a subreaper), and returns whether
/// that succeeded. Does nothing if the process already has children, because `end_orphans` must not
/// kill those.
pub(super) fn adopt_orphans() -> bool {
    children().is_some_and(|children| children.is_empty())
        && process::set_child_subreaper(Some(process::getpid())).is_ok()
}

/// Kills and reaps the children of this process. Repeats until none is left, because this process
/// adopts the children of each killed process.
pub(super) fn end_orphans() {
    while let Some(children) = children().filter(|children| !children.is_empty()) {
        for child in children {
            kill(child);
            // If the wait is interrupted, the child is still listed in the next round.
            let _ = process::waitpid(Pid::from_raw(child), WaitOptions::empty());
        }
    }
}

/// The children of the main thread, which is the thread that adopts orphans.
fn children() -> Option<Vec<i32>> {
    let text = fs::read_to_string(format!("/proc/self/task/{}/children", std::process::id()));
    Some(text.ok()?.split_whitespace().filter_map(|id| id.parse().ok()).collect())
}

fn kill(id: i32) {
    // This fails if the process has exited.
    let _ = Pid::from_raw(id).map(|process| process::kill_process(process, Signal::KILL));
}

/// Where a thread has stopped.
enum CallStop {
    Before(SystemCall),
    After,
    /// Before a call that changes nothing.
    Other,
}

fn call_of(thread: i32) -> CallStop {
    /// The kernel's `ptrace_syscall_info`, in its layout for the entry to a system call.
    #[repr(C)]
    #[derive(Default)]
    struct Info {
        stage: u8,
        unused: [u8; 23],
        number: u64,
        arguments: [u64; 6],
    }
    let mut info = Info::default();
    // SAFETY: the kernel writes at most the given number of bytes to `info`, and any bytes are a
    // valid `Info`.
    let result = unsafe {
        request(GET_CALL, thread, size_of::<Info>(), (&raw mut info).expose_provenance())
    };
    if result.is_err() || info.stage != 1 {
        return CallStop::After;
    }
    let Some((_, name, file_argument)) = CALLS.iter().find(|call| call.0 as u64 == info.number)
    else {
        return CallStop::Other;
    };
    let changes = |flags: u64| flags as c_int & (libc::O_CREAT | libc::O_TRUNC) != 0;
    let [first, second, third, ..] = info.arguments;
    if (*name == "open" && !changes(second)) || (*name == "openat" && !changes(third)) {
        return CallStop::Other;
    }
    let target =
        |descriptor: u64| fs::read_link(format!("/proc/{thread}/fd/{}", descriptor as c_int)).ok();
    let file = match file_argument {
        FileArgument::Descriptor(index) => target(info.arguments[*index]),
        #[cfg(target_arch = "x86_64")]
        FileArgument::Path => path_at(thread, first),
        FileArgument::PathAt => {
            path_at(thread, second).map(|path| target(first).unwrap_or_default().join(path))
        }
        FileArgument::Nothing => None,
    };
    // Ignore writes to `/dev/null` and to event descriptors, which threads use to wake each other.
    let is_idle = |file: &str| file == "/dev/null" || file.starts_with("anon_inode:[event");
    match file.as_ref().and_then(|file| file.to_str()).is_some_and(is_idle) {
        true => CallStop::Other,
        false => CallStop::Before(SystemCall { name, file }),
    }
}

/// Reads the path at this address in a stopped thread's memory.
fn path_at(thread: i32, address: u64) -> Option<PathBuf> {
    let mut bytes = [0; libc::PATH_MAX as usize];
    fs::File::open(format!("/proc/{thread}/mem")).ok()?.read_at(&mut bytes, address).ok()?;
    bytes.split(|byte| *byte == 0).next().map(|path| OsStr::from_bytes(path).into())
}

/// Makes a `ptrace` request whose data argument is an integer.
fn request_with_int(what: c_long, thread: i32, data: c_int) -> io::Result<()> {
    // SAFETY: this function is only called with requests that take no pointer.
    unsafe { request(what, thread, 0, data as usize) }
}

/// Calls `ptrace`.
///
/// # Safety
/// If the request treats `data` as a pointer, that pointer must be valid for all bytes that the
/// request writes.
unsafe fn request(what: c_long, thread: i32, address: usize, data: usize) -> io::Result<()> {
    // SAFETY: guaranteed by the caller.
    match unsafe { libc::syscall(libc::SYS_ptrace, what, c_long::from(thread), address, data) } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}
