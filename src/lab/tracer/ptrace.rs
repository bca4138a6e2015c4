//! The `ptrace` requests.
//!
//! Most of these functions ignore errors. A request to a stopped thread fails only if the thread
//! has been killed, and the tracer's next wait reports that.
#![expect(unsafe_code, reason = "ptrace has no safe wrapper in the crates that we use")]

use std::ffi::{c_int, c_long, c_ulong};
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use super::calls::RawCall;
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

/// Makes the command's process stop before its first instruction, traced by the thread that spawns
/// it.
pub(super) fn prepare(command: &mut Command) {
    // SAFETY: between fork and exec the closure makes one system call, which takes no pointer, and
    // allocates nothing.
    unsafe { command.pre_exec(|| request(libc::PTRACE_TRACEME as c_long, Tracee(0), 0, 0)) };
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
        | libc::PTRACE_O_EXITKILL;
    request_with_int(libc::PTRACE_SEIZE as c_long, thread, OPTIONS)
}

/// Lets a thread run until its next stop, and delivers `signal` unless it is 0.
pub(super) fn resume(thread: Tracee, signal: c_int) {
    let _ = request_with_int(libc::PTRACE_SYSCALL as c_long, thread, signal);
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
        1 => Some(CallStop::Entry(RawCall { thread, architecture, number, arguments })),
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
