//! Operations on Linux files that the standard library lacks.

use std::io;
use std::ops::Range;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use rustix::fs::{
    AtFlags, CWD, FileType, Mode, OFlags, SeekFrom, Timespec, Timestamps, XattrFlags, lgetxattr,
    llistxattr, lsetxattr, mknodat, open, seek, utimensat,
};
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

/// Sets the modification and access times, in nanoseconds since 1970. Does not follow a final
/// symbolic link.
pub(crate) fn set_times(path: &Path, time_ns: i64) -> io::Result<()> {
    const SECOND_NS: i64 = 1_000_000_000;
    let time = Timespec {
        tv_sec: time_ns.div_euclid(SECOND_NS),
        tv_nsec: time_ns.rem_euclid(SECOND_NS) as _,
    };
    let times = Timestamps { last_access: time, last_modification: time };
    Ok(utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}

/// Creates a FIFO for its owner alone.
pub(crate) fn create_fifo(path: &Path) -> io::Result<()> {
    Ok(mknodat(CWD, path, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0)?)
}

/// Creates the file of a socket on which no process listens.
pub(crate) fn create_stale_socket(path: &Path) -> io::Result<()> {
    Ok(mknodat(CWD, path, FileType::Socket, Mode::RUSR | Mode::WUSR, 0)?)
}

/// Copies the extended attributes of an entry, as far as the file systems and the user's rights allow.
pub(crate) fn copy_extended_attributes(from: &Path, to: &Path) {
    /// Linux limits a value, and the list of names, to this size.
    const SIZE_MAX: usize = 64 << 10;

    let Ok(size @ 1..) = llistxattr(from, &mut [0_u8; 0]) else { return };
    let mut names = vec![0; size];
    let mut value = vec![0; SIZE_MAX];
    let size = llistxattr(from, &mut names[..]).unwrap_or(0);
    for name in names[..size].split(|byte| *byte == 0) {
        if let Ok(size) = lgetxattr(from, name, &mut value[..]) {
            let _ = lsetxattr(to, name, &value[..size], XattrFlags::empty());
        }
    }
}
