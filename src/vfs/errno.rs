//! The errors of the simulated disk on systems that have no errno values.

use std::io::{self, ErrorKind};

pub(super) struct Errno;

impl Errno {
    pub(super) const BADF: ErrorKind = ErrorKind::PermissionDenied;
    pub(super) const EXIST: ErrorKind = ErrorKind::AlreadyExists;
    pub(super) const FBIG: ErrorKind = ErrorKind::FileTooLarge;
    pub(super) const IO: InputOutput = InputOutput;
    pub(super) const ISDIR: ErrorKind = ErrorKind::IsADirectory;
    pub(super) const NOENT: ErrorKind = ErrorKind::NotFound;
    pub(super) const NOSPC: ErrorKind = ErrorKind::StorageFull;
    pub(super) const NOTDIR: ErrorKind = ErrorKind::NotADirectory;
    pub(super) const WOULDBLOCK: ErrorKind = ErrorKind::WouldBlock;
}

/// An I/O error of the device, for which there is no `ErrorKind`.
pub(super) struct InputOutput;

impl From<InputOutput> for io::Error {
    fn from(_: InputOutput) -> io::Error {
        io::Error::other("input/output error")
    }
}
