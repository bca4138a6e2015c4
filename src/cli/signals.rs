//! Handles SIGINT, SIGTERM and SIGHUP, which end a command.
//!
//! By default they end the process immediately: a store survives a kill at any moment, and the
//! missing summary shows that output was truncated. A command that has to clean up (a temporary
//! store, child processes) holds a [`ShutdownGuard`] and checks it between steps. A second signal
//! ends even such a command immediately.
//!
//! After cleanup the process raises the signal again, and a shell reports status 128 + signal.
//! Without this, Ctrl-C would not stop the script or loop that runs the command. The kernel
//! ignores such a signal in process 1 of a container, which therefore exits with that status itself.

use std::io;
use std::process::ExitCode;
use std::sync::Once;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use crate::cli::{CliResult, CommandError};

static EXIT_IMMEDIATELY: AtomicBool = AtomicBool::new(true);
static CAUGHT: AtomicUsize = AtomicUsize::new(0);
#[cfg(unix)]
static TOO_LARGE: AtomicBool = AtomicBool::new(false);

/// Installs the handlers that every command needs; called once, when a binary starts.
#[cfg(unix)]
pub(crate) fn install() -> io::Result<()> {
    // Process 1 has no default action for the signals that end a command.
    if is_process_one() {
        handle_ending_signals();
    }
    // With a handler for SIGXFSZ, a write beyond the file size limit fails as on a full disk,
    // instead of killing the process.
    signal_hook::flag::register(signal_hook::consts::SIGXFSZ, &TOO_LARGE).map(drop)
}

/// Ends the process on Ctrl-C, with the exit status that a shell on Unix would report.
#[cfg(not(unix))]
pub(crate) fn install() -> io::Result<()> {
    handle_ending_signals();
    Ok(())
}

/// Installs the handlers for the signals that end a command, unless they are installed already.
/// Most commands never need them, because the default action of these signals is right.
fn handle_ending_signals() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| register_handlers().expect("these signals may have handlers"));
}

#[cfg(unix)]
fn register_handlers() -> io::Result<()> {
    use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
    use signal_hook::flag;

    use crate::sys::signals::is_ignored;

    // A signal that was ignored when this process started stays ignored.
    for signal in [SIGINT, SIGTERM, SIGHUP].into_iter().filter(|signal| !is_ignored(*signal)) {
        // The order of registration matters. Under a `ShutdownGuard`, `EXIT_IMMEDIATELY` is false
        // when the first signal arrives. The handlers record that signal and only then set the
        // flag, so that a second signal ends the process.
        if is_process_one() {
            flag::register_conditional_shutdown(signal, 128 + signal, &EXIT_IMMEDIATELY)?;
        } else {
            flag::register_conditional_default(signal, &EXIT_IMMEDIATELY)?;
        }
        flag::register_usize(signal, &CAUGHT, signal as usize)?;
        // A server reloads its files on SIGHUP, so repeated SIGHUPs must not end it.
        if signal != SIGHUP {
            flag::register(signal, &EXIT_IMMEDIATELY)?;
        }
    }
    Ok(())
}

/// Whether this is the first process of its PID namespace, which cannot die from its own signal.
#[cfg(unix)]
fn is_process_one() -> bool {
    static IS_ONE: std::sync::LazyLock<bool> = std::sync::LazyLock::new(|| std::process::id() == 1);
    *IS_ONE
}

/// Installs the handler for Ctrl-C, in the same order as on Unix.
#[cfg(windows)]
fn register_handlers() -> io::Result<()> {
    use signal_hook::consts::SIGINT;
    use signal_hook::flag;

    flag::register_conditional_shutdown(SIGINT, 128 + SIGINT, &EXIT_IMMEDIATELY)?;
    flag::register_usize(SIGINT, &CAUGHT, SIGINT as usize)?;
    flag::register(SIGINT, &EXIT_IMMEDIATELY).map(drop)
}

#[cfg(target_family = "wasm")]
fn register_handlers() -> io::Result<()> {
    Ok(())
}

/// Converts a status into the process's exit code. If the command has cleaned up after a signal,
/// that signal is now raised again.
pub(crate) fn end(code: u8) -> ExitCode {
    #[cfg(unix)]
    if let Some(signal) = code.checked_sub(128)
        && code != super::exit::CLOSED_PIPE
        && !is_process_one()
    {
        // If the signal cannot be raised, exit with the status instead.
        let _ = signal_hook::low_level::emulate_default_handler(signal.into());
    }
    code.into()
}

/// Defers the first signal for as long as this guard exists, so that the command can clean up.
#[derive(Debug)]
pub(crate) struct ShutdownGuard(());

impl ShutdownGuard {
    /// Defers the first signal. Call [`ShutdownGuard::check`] often from here on.
    pub(crate) fn begin() -> ShutdownGuard {
        handle_ending_signals();
        EXIT_IMMEDIATELY.store(false, SeqCst);
        ShutdownGuard(())
    }

    /// Fails with [`CommandError::Signal`] if a signal has arrived.
    pub(crate) fn check(&self) -> CliResult<()> {
        check()
    }
}

/// Fails with [`CommandError::Signal`] if a [`ShutdownGuard`] has deferred a signal.
pub(crate) fn check() -> CliResult<()> {
    match caught() {
        Some(signal) => Err(CommandError::Signal(signal)),
        None => Ok(()),
    }
}

/// Returns the signal that a [`ShutdownGuard`] has deferred, if there is one.
pub(crate) fn caught() -> Option<i32> {
    Some(CAUGHT.load(SeqCst) as i32).filter(|signal| *signal != 0)
}

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        EXIT_IMMEDIATELY.store(true, SeqCst);
    }
}
