//! Keeps named pipes (FIFOs) from blocking the process. A plain `open` of a pipe waits until another
//! process opens it for writing.

use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;

use rustix::fs::{AtFlags, Dir, DirEntry, FileType, OFlags, statat};
use rustix::io::Errno;

/// Whether a directory entry is a pipe or a socket, or a symbolic link to either.
pub(super) fn is_pipe_or_socket(dir: &Dir, entry: &DirEntry) -> bool {
    let kind = match entry.file_type() {
        FileType::Symlink => dir
            .fd()
            .and_then(|dir| statat(dir, entry.file_name(), AtFlags::empty()))
            .map_or(FileType::Symlink, |target| FileType::from_raw_mode(target.st_mode)),
        kind => kind,
    };
    matches!(kind, FileType::Fifo | FileType::Socket)
}

/// Calls `open` with `O_NONBLOCK`, which does not affect the reads and writes of a regular file.
pub(super) fn open_without_waiting(
    flags: OFlags,
    open: impl Fn(OFlags) -> rustix::io::Result<OwnedFd>,
) -> io::Result<OwnedFd> {
    Ok(match open(flags | OFlags::NONBLOCK) {
        // Another process holds a lease, so this is a regular file. Wait for the lease to end.
        Err(Errno::WOULDBLOCK) => open(flags),
        opened => opened,
    }?)
}

/// Replaces the "illegal seek" that a read from a pipe returns with a clearer message.
pub(super) fn explain(error: io::Error) -> io::Error {
    match error.kind() {
        kind @ ErrorKind::NotSeekable => io::Error::new(kind, "it is a pipe, not a regular file"),
        _ => error,
    }
}
