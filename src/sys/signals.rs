//! Whether this process was started with a signal ignored.
#![expect(unsafe_code, reason = "no safe wrapper only asks for the action of a signal")]

use std::mem::MaybeUninit;
use std::ptr;

/// Whether a signal is ignored, as happens when a script or `nohup` starts this process in the
/// background.
#[must_use]
pub fn is_ignored(signal: i32) -> bool {
    let mut found = MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: the new action is null, so the call only writes the current action into `found`. A
    // zeroed `sigaction` is valid, so `found` is always initialized.
    unsafe {
        libc::sigaction(signal, ptr::null(), found.as_mut_ptr()) == 0
            && found.assume_init().sa_sigaction == libc::SIG_IGN
    }
}
