//! Two operations on Linux files that the standard library lacks.

use std::io;
use std::ops::Range;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use rustix::fs::{Mode, OFlags, SeekFrom, open, seek};
use rustix::io::Errno;

/// Opens anything that has a name with `O_PATH`, and does not follow a final symbolic link. This
/// needs no permission on the file itself, and never blocks.
pub(crate) fn open_inode(path: &Path) -> io::Result<OwnedFd> {
    Ok(open(path, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?)
}

/// Returns the first range at or after `offset` that is not a hole, or `None` if only holes follow.
/// If the file system cannot tell, the range has no end. This moves the position of the descriptor.
pub(crate) fn next_data(file: &impl AsFd, offset: u64) -> Option<Range<u64>> {
    match seek(file, SeekFrom::Data(offset)) {
        Ok(start) => Some(start..seek(file, SeekFrom::Hole(start)).unwrap_or(u64::MAX)),
        Err(Errno::NXIO) => None,
        Err(_) => Some(offset..u64::MAX),
    }
}
