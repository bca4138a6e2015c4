//! SIGINT, SIGTERM and SIGHUP end a command.
//!
//! By default they end it immediately: a store survives a kill at any moment, and the missing
//! summary shows that output was truncated. A command that has to clean up (a temporary store, child
//! processes) holds an [`Orderly`] and checks it between steps; a second signal ends even such a
//! command immediately.
//!
//! The command is ended by the signal itself, which a shell reports as status 128 + signal: only then
//! does Ctrl-C end the script or the loop that the command is in, too.

use std::io;
use std::process::ExitCode;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use crate::cli::{CommandError, Outcome};

static AT_ONCE: AtomicBool = AtomicBool::new(true);
static CAUGHT: AtomicUsize = AtomicUsize::new(0);
static TOO_LARGE: AtomicBool = AtomicBool::new(false);

/// Installs the signal handlers; called once, when a binary starts.
#[cfg(unix)]
pub(crate) fn install() -> io::Result<()> {
    use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM, SIGXFSZ};
    use signal_hook::flag;

    use crate::runtime::signals::is_ignored;

    // What was ignored when this process started stays ignored.
    for signal in [SIGINT, SIGTERM, SIGHUP].into_iter().filter(|signal| !is_ignored(*signal)) {
        // In this order: the first signal under an `Orderly` finds `AT_ONCE` false, is remembered,
        // and sets it for the second.
        flag::register_conditional_default(signal, &AT_ONCE)?;
        flag::register_usize(signal, &CAUGHT, signal as usize)?;
        // A server reloads its files on SIGHUP, however often.
        if signal != SIGHUP {
            flag::register(signal, &AT_ONCE)?;
        }
    }
    // Under a handler, a write that makes a file larger than allowed fails as if the disk were full, and does not end the process.
    flag::register(SIGXFSZ, &TOO_LARGE).map(drop)
}

#[cfg(not(unix))]
pub(crate) fn install() -> io::Result<()> {
    Ok(())
}

/// Ends the process with this status; one above 128 stands for a signal, after which the command has cleaned up.
pub(crate) fn end(code: u8) -> ExitCode {
    #[cfg(unix)]
    if let Some(signal) = code.checked_sub(128) {
        // Without such a signal, the status has to do.
        let _ = signal_hook::low_level::emulate_default_handler(signal.into());
    }
    code.into()
}

/// While it exists, the first signal does not end the process.
#[derive(Debug)]
pub(crate) struct Orderly(());

impl Orderly {
    /// Defers the first signal; call [`Orderly::check`] often from here on.
    pub(crate) fn begin() -> Orderly {
        AT_ONCE.store(false, SeqCst);
        Orderly(())
    }

    /// Fails with [`CommandError::Signal`] if a signal has arrived.
    pub(crate) fn check(&self) -> Outcome<()> {
        check()
    }
}

/// Fails with [`CommandError::Signal`] if an [`Orderly`] has deferred a signal.
pub(crate) fn check() -> Outcome<()> {
    match CAUGHT.load(SeqCst) {
        0 => Ok(()),
        signal => Err(CommandError::Signal(signal as i32)),
    }
}

impl Drop for Orderly {
    fn drop(&mut self) {
        AT_ONCE.store(true, SeqCst);
    }
}
