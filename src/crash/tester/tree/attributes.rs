//! Reads and sets the permissions, the owner and the modification time of an entry.

use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::Path;

use crate::crash::states::Attributes;
use crate::sys::inodes::set_times;

const PERMISSION_BITS: u32 = 0o7777;

pub(crate) fn of(metadata: &Metadata) -> Attributes {
    Attributes {
        mode: metadata.mode() & PERMISSION_BITS,
        owner: metadata.uid(),
        group: metadata.gid(),
        modified_ns: metadata
            .mtime()
            .saturating_mul(1_000_000_000)
            .saturating_add(metadata.mtime_nsec()),
    }
}

/// Gives an entry these attributes. It does not follow a symbolic link.
pub(crate) fn set(path: &Path, wanted: Attributes) -> io::Result<()> {
    let metadata = fs::symlink_metadata(path)?;
    let found = of(&metadata);

    // A new owner clears the set-user-ID bit, so the permissions come second.
    let mut has_new_owner = false;
    if (found.owner, found.group) != (wanted.owner, wanted.group) {
        match lchown(path, Some(wanted.owner), Some(wanted.group)) {
            Ok(()) => has_new_owner = true,
            // Only root can give a file away.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
            Err(error) => return Err(error),
        }
    }
    if (has_new_owner || found.mode != wanted.mode) && !metadata.is_symlink() {
        fs::set_permissions(path, Permissions::from_mode(wanted.mode))?;
    }
    // Only the owner may set a time, and `--dir` itself can belong to another user.
    let timed = set_times(path, wanted.modified_ns);
    if metadata.is_dir() { Ok(()) } else { timed }
}
