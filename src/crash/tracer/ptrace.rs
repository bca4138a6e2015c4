//! The `ptrace` requests.
//!
//! Most of these functions ignore errors. A request to a stopped thread fails only if the thread
//! has been killed, and the tracer's next wait reports that.
#![expect(unsafe_code, reason = "ptrace has no safe wrapper in the crates that we use")]

use std::collections::BTreeMap;
use std::ffi::{CString, OsString, c_int, c_long, c_ulong};
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::thread::{CapabilitySet, capabilities};

use super::calls::RawCall;
use super::seccomp;
use super::tracee::Tracee;

/// `PTRACE_GET_SYSCALL_INFO`, since Linux 5.3.
const GET_CALL: c_long = 0x420e;

/// The general registers of AArch64. The first six hold the arguments, and the first holds the result.
const NT_PRSTATUS: usize = 1;

/// Where in a system call a thread has stopped.
pub(super) enum CallStop {
    Entry(RawCall),
    /// Holds the result of the call.
    Exit(i64),
}

/// The system calls at which a traced thread stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stops {
    All,
    /// Only those that the `seccomp` filter selects.
    Filtered,
}

/// Whether a set-user-ID program gains its privileges while this process traces it.
pub(super) fn preserves_privileges() -> bool {
    capabilities(None).is_ok_and(|sets| sets.effective.contains(CapabilitySet::SYS_PTRACE))
}

/// Makes the command's process stop before its first instruction, traced by the thread that spawns
/// it. If the program cannot be run, the process exits with the error number instead.
///
/// The process calls `exec` here, and not in the standard library. That would report a failed `exec`
/// with a write, which the filter cannot let through before the tracer has attached.
pub(super) fn prepare(command: &mut Command, stops: Stops) -> io::Result<()> {
    let filter = match stops {
        Stops::All => None,
        Stops::Filtered => Some(seccomp::filter().ok_or(io::ErrorKind::Unsupported)?),
    };
    // Without `CAP_SYS_ADMIN`, a process must give up gaining privileges before it can install a filter.
    // That is acceptable only if tracing prevents the gain anyway.
    let gives_up_privileges = filter.is_some() && !preserves_privileges();

    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let words = StringArray::of(words.map(OsString::from))?;
    let mut variables: BTreeMap<_, _> = std::env::vars_os().collect();
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => variables.insert(name.to_owned(), value.to_owned()),
            None => variables.remove(name),
        };
    }
    let variables = variables.into_iter().map(|(name, value)| [name, value].join("=".as_ref()));
    let variables = StringArray::of(variables)?;

    let start = move || {
        if gives_up_privileges {
            rustix::thread::set_no_new_privs(true)?;
        }
        // SAFETY: `PTRACE_TRACEME` takes no pointer. The kernel only reads the filter, whose length is
        // right. Both arrays end with a null pointer, and own their strings.
        unsafe {
            request(libc::PTRACE_TRACEME as c_long, Tracee(0), 0, 0)?;
            let is_ready = filter.as_ref().is_none_or(|filter| {
                let len = filter.len() as u16;
                let program = libc::sock_fprog { len, filter: filter.as_ptr().cast_mut() };
                let mode = c_ulong::from(libc::SECCOMP_MODE_FILTER);
                libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const program) == 0
            });
            if is_ready {
                libc::execvpe(words.strings[0].as_ptr(), words.as_ptr(), variables.as_ptr());
            }
            libc::_exit(*libc::__errno_location())
        }
    };
    // SAFETY: between fork and exec, the closure allocates nothing and takes no lock.
    unsafe { command.pre_exec(start) };
    Ok(())
}

/// An array of C strings that ends with a null pointer.
struct StringArray {
    strings: Vec<CString>,
    addresses: Vec<usize>,
}

impl StringArray {
    fn of(texts: impl Iterator<Item = OsString>) -> io::Result<StringArray> {
        let strings = texts.map(|text| CString::new(text.into_vec()));
        let strings = strings.collect::<Result<Vec<CString>, _>>()?;
        let addresses = strings.iter().map(|it| it.as_ptr().expose_provenance()).chain([0]);
        Ok(StringArray { addresses: addresses.collect(), strings })
    }

    fn as_ptr(&self) -> *const *const libc::c_char {
        self.addresses.as_ptr().cast()
    }
}

/// Stops tracing a thread, and replaces the signal that it is about to receive with SIGSTOP.
pub(super) fn detach_stopped(thread: Tracee) {
    let _ = request_with_int(libc::PTRACE_DETACH as c_long, thread, libc::SIGSTOP);
}

/// Starts tracing a thread and all its future descendants.
pub(super) fn seize(thread: Tracee) -> io::Result<()> {
    const OPTIONS: c_int = libc::PTRACE_O_TRACESYSGOOD
        | libc::PTRACE_O_TRACEFORK
        | libc::PTRACE_O_TRACEVFORK
        | libc::PTRACE_O_TRACECLONE
        | libc::PTRACE_O_TRACEEXEC
        | libc::PTRACE_O_TRACESECCOMP
        | libc::PTRACE_O_EXITKILL;
    request_with_int(libc::PTRACE_SEIZE as c_long, thread, OPTIONS)
}

/// Lets a thread run until its next stop, and delivers `signal` unless it is 0.
pub(super) fn resume(thread: Tracee, signal: c_int, stops: Stops) {
    let what = match stops {
        Stops::All => libc::PTRACE_SYSCALL,
        Stops::Filtered => libc::PTRACE_CONT,
    };
    let _ = request_with_int(what as c_long, thread, signal);
}

/// Lets a thread that has stopped at the entry to a call run until the exit from that call.
pub(super) fn run_call(thread: Tracee) {
    resume(thread, 0, Stops::All);
}

/// Leaves a thread in its group-stop. The thread reports another stop when a SIGCONT arrives.
pub(super) fn listen(thread: Tracee) {
    let _ = request_with_int(libc::PTRACE_LISTEN as c_long, thread, 0);
}

/// Returns the new thread after a `fork` or `clone`, and the caller's former id after an `exec`.
pub(super) fn event_thread(thread: Tracee) -> Option<Tracee> {
    let mut id: c_ulong = 0;
    let address = (&raw mut id).expose_provenance();
    // SAFETY: the kernel writes one `c_ulong` to `id`.
    unsafe { request(libc::PTRACE_GETEVENTMSG as c_long, thread, 0, address) }.ok()?;
    i32::try_from(id).ok().map(Tracee)
}

/// Describes a stop at a system call. Returns `None` if the kernel is too old to do so.
pub(super) fn call_stop(thread: Tracee) -> Option<CallStop> {
    /// The kernel's `ptrace_syscall_info`.
    #[repr(C)]
    #[derive(Default)]
    struct Info {
        stage: u8,
        unused: [u8; 3],
        architecture: u32,
        pointers: [u64; 2],
        number_or_result: u64,
        arguments: [u64; 6],
    }

    let mut info = Info::default();
    let address = (&raw mut info).expose_provenance();
    // SAFETY: the kernel writes at most the given number of bytes to `info`, and any bytes are a
    // valid `Info`.
    unsafe { request(GET_CALL, thread, size_of::<Info>(), address) }.ok()?;

    let Info { architecture, number_or_result: number, arguments, .. } = info;
    match info.stage {
        // The stage is 3 if a seccomp filter has stopped the thread.
        1 | 3 => Some(CallStop::Entry(RawCall { thread, architecture, number, arguments })),
        2 => Some(CallStop::Exit(info.number_or_result.cast_signed())),
        _ => None,
    }
}

/// Replaces the call that a thread is entering with `getpid`, which has no effect. An invalid
/// number would also skip the call, but a seccomp filter might kill the thread for it.
pub(super) fn skip_call(thread: Tracee) {
    /// The offset of `orig_rax` in `user_regs_struct`.
    const ORIG_RAX: usize = 15 * 8;
    const NT_ARM_SYSTEM_CALL: usize = 0x404;
    if cfg!(target_arch = "x86_64") {
        set_register(thread, ORIG_RAX, libc::SYS_getpid as usize);
    } else if cfg!(target_arch = "aarch64") {
        set_register_set(thread, NT_ARM_SYSTEM_CALL, &(libc::SYS_getpid as u32).to_ne_bytes());
    }
}

/// Sets the result of the call that a thread is leaving.
pub(super) fn set_result(thread: Tracee, result: i64) {
    /// The offset of `rax` in `user_regs_struct`.
    const RAX: usize = 10 * 8;
    if cfg!(target_arch = "x86_64") {
        set_register(thread, RAX, result as usize);
    } else if cfg!(target_arch = "aarch64") {
        set_register_set(thread, NT_PRSTATUS, &result.to_ne_bytes());
    }
}

/// Sets one argument of a thread's call. On AArch64, the earlier arguments are set too, and the
/// first of them also holds the result once the call has returned.
pub(super) fn set_argument(thread: Tracee, index: usize, arguments: [u64; 6]) {
    /// The offsets of `rdi`, `rsi`, `rdx`, `r10`, `r8` and `r9` in `user_regs_struct`.
    const OFFSETS: [usize; 6] = [14 * 8, 13 * 8, 12 * 8, 7 * 8, 9 * 8, 8 * 8];
    if cfg!(target_arch = "x86_64") {
        set_register(thread, OFFSETS[index], arguments[index] as usize);
    } else if cfg!(target_arch = "aarch64") {
        let registers = arguments.map(u64::to_ne_bytes);
        set_register_set(thread, NT_PRSTATUS, registers[..=index].as_flattened());
    }
}

fn set_register(thread: Tracee, offset: usize, value: usize) {
    // SAFETY: this request takes no pointer.
    let _ = unsafe { request(libc::PTRACE_POKEUSER as c_long, thread, offset, value) };
}

/// Overwrites the start of a register set, and leaves its other registers unchanged.
fn set_register_set(thread: Tracee, set: usize, bytes: &[u8]) {
    let mut vector =
        libc::iovec { iov_base: bytes.as_ptr().cast_mut().cast(), iov_len: bytes.len() };
    let address = (&raw mut vector).expose_provenance();
    // SAFETY: the kernel only reads `bytes`, and writes only the length in `vector`.
    let _ = unsafe { request(libc::PTRACE_SETREGSET as c_long, thread, set, address) };
}

/// Makes a `ptrace` request whose data argument is an integer.
fn request_with_int(what: c_long, thread: Tracee, data: c_int) -> io::Result<()> {
    // SAFETY: this function is only called with requests that take no pointer.
    unsafe { request(what, thread, 0, data as usize) }
}

/// Calls `ptrace`.
///
/// # Safety
/// If the request treats `data` as a pointer, that pointer must be valid for all bytes that the
/// request reads or writes.
unsafe fn request(what: c_long, thread: Tracee, address: usize, data: usize) -> io::Result<()> {
    // SAFETY: guaranteed by the caller.
    match unsafe { libc::syscall(libc::SYS_ptrace, what, c_long::from(thread.0), address, data) } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}
