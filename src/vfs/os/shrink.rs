//! Frees the space of a large file in small steps.
//!
//! The last close of a removed file frees all of its blocks at once. If the file system reports
//! freed blocks to the disk (the `discard` mount option, common on cloud machines), that takes tens
//! of milliseconds for a WAL of 64 MiB, and blocks every sync.
#![expect(unsafe_code, reason = "rustix does not know leases")]

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

/// From Linux's `fcntl.h`. The `libc` crate defines this constant for only a few targets.
const F_SETSIG: libc::c_int = 10;

/// Truncates a removed file by up to `size` bytes, and returns its new size.
///
/// # Errors
/// If the file is open elsewhere, and may still be read.
pub(super) fn shrink(file: &File, size: u64) -> io::Result<u64> {
    let left = file.metadata()?.len().saturating_sub(size);
    truncate_unshared(file, left, 0)?;
    Ok(left)
}

/// Truncates a file that has at most `links_max` hard links and is not open elsewhere. A write
/// lease ensures the latter: the kernel grants it only if there is no other open descriptor, and
/// blocks new opens while it is held.
pub(super) fn truncate_unshared(file: &File, size: u64, links_max: u64) -> io::Result<()> {
    if std::os::unix::fs::MetadataExt::nlink(&file.metadata()?) > links_max {
        return Err(io::ErrorKind::ResourceBusy.into());
    }
    let control = |command, argument: libc::c_int| {
        // SAFETY: these commands take a number, and the descriptor is open.
        match unsafe { libc::fcntl(file.as_raw_fd(), command, argument) } {
            -1 => Err(io::Error::last_os_error()),
            _ => Ok(()),
        }
    };
    // Breaking the lease sends a signal, which must not kill this process. `SIGURG` is ignored by
    // default.
    control(F_SETSIG, libc::SIGURG)?;
    control(libc::F_SETLEASE, libc::F_WRLCK)?;
    let truncated = file.set_len(size);
    let released = control(libc::F_SETLEASE, libc::F_UNLCK);
    truncated.and(released)
}
