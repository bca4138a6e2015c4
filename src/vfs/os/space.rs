//! Measures the disk space that this process may take.

use std::os::fd::AsFd;

/// Returns the free and the total bytes of the file system that holds a directory.
pub(super) fn of(dir: impl AsFd) -> Option<(u64, u64)> {
    let space = rustix::fs::fstatvfs(&dir).ok()?;
    // ramfs and some FUSE file systems report no capacity.
    if space.f_blocks == 0 {
        return None;
    }

    let mut free_blocks = space.f_bavail;
    if may_take_reserved_blocks(dir) {
        // Not even root gets the blocks that ext4 keeps for itself: a fiftieth of all, and at most 4,096.
        // The reported capacity lacks the metadata, so the share is rounded up.
        let own_blocks = (space.f_blocks / 40).min(4096);
        free_blocks = free_blocks.max(space.f_bfree.saturating_sub(own_blocks));
    }
    Some((free_blocks * space.f_frsize, space.f_blocks * space.f_frsize))
}

/// Whether this process is root on ext4, which reserves some blocks for that user.
#[cfg(target_os = "linux")]
fn may_take_reserved_blocks(dir: impl AsFd) -> bool {
    const EXT4_MAGIC: u32 = 0xef53;

    // The root of a container without privileges is another user, who does not own /proc.
    rustix::process::geteuid().is_root()
        && rustix::fs::fstatfs(dir).is_ok_and(|found| found.f_type as u32 == EXT4_MAGIC)
        && rustix::fs::stat("/proc").is_ok_and(|found| found.st_uid == 0)
}

#[cfg(not(target_os = "linux"))]
fn may_take_reserved_blocks(_: impl AsFd) -> bool {
    false
}
