//! Retries a call while another program holds the file.
//!
//! Virus scanners, indexers and backup programs briefly open new files without sharing them.
//! SQLite retries in the same way.

use std::io;
use std::time::Duration;

use windows_sys::Win32::Foundation::{
    ERROR_ACCESS_DENIED, ERROR_DELETE_PENDING, ERROR_DIR_NOT_EMPTY, ERROR_LOCK_VIOLATION,
    ERROR_SHARING_VIOLATION,
};

use super::has_code;

/// Each pause is one millisecond longer than the previous pause, so all pauses take two seconds.
const RETRIES: u64 = 63;

/// Runs `call` until it succeeds, fails for another reason, or has been retried often enough.
/// Windows reports a rename over an open file as "access denied", so that error is retried too.
/// A directory is "not empty" until the last handle of a deleted file in it is closed.
pub(super) fn retry<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let transient = [
        ERROR_SHARING_VIOLATION,
        ERROR_LOCK_VIOLATION,
        ERROR_ACCESS_DENIED,
        ERROR_DELETE_PENDING,
        ERROR_DIR_NOT_EMPTY,
    ];
    for pause_ms in 1..=RETRIES {
        match call() {
            Err(error) if has_code(&error, &transient) => {
                std::thread::sleep(Duration::from_millis(pause_ms));
            }
            done => return done,
        }
    }
    call()
}
