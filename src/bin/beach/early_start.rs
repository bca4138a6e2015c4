//! Runs `get`, `put` and `scan` before `main`, because scripts start these commands in loops.
//!
//! Rust's runtime prepares its message for a stack overflow before it calls `main`. With glibc, it
//! parses `/proc/self/maps` for that purpose, which takes about 7 % of a short command's time.
//! Every other command keeps that message.
#![expect(unsafe_code, reason = "only a constructor runs before Rust's runtime")]

use std::process::ExitCode;

/// The status with which Rust's runtime exits after a panic.
const PANIC_STATUS: u8 = 101;

// SAFETY: glibc calls each entry of this section as a C function. The standard library's own
// entry, which saves the arguments, has a higher priority and has run by then.
#[unsafe(link_section = ".init_array")]
#[used]
static CONSTRUCTOR: extern "C" fn() = run_short_command;

extern "C" fn run_short_command() {
    // The runtime replaces a closed standard stream, so that no file of the store takes its place.
    if !is_short_command() || !(0..3).all(is_open) {
        // A server could have run out of file descriptors by the time that it needs the library.
        #[cfg(not(target_feature = "crt-static"))]
        crate::lazy_math::load();
        return;
    }
    // SAFETY: the process has one thread, and no handler is installed. The runtime does the same.
    unsafe { libc::signal(libc::SIGPIPE, libc::SIG_IGN) };
    let code = std::panic::catch_unwind(crate::main).ok();
    let status = (0..=u8::MAX).find(|status| code == Some(ExitCode::from(*status)));
    std::process::exit(status.unwrap_or(PANIC_STATUS).into());
}

fn is_short_command() -> bool {
    let mut words = std::env::args_os().skip(1);
    let verb = words.next().and_then(|it| if it == "--db" { words.nth(1) } else { Some(it) });
    verb.is_some_and(|verb| verb == "get" || verb == "put" || verb == "scan")
}

fn is_open(descriptor: i32) -> bool {
    // SAFETY: this call takes no pointer and changes nothing.
    unsafe { libc::fcntl(descriptor, libc::F_GETFD) != -1 }
}
