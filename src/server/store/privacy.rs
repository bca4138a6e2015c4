//! Keeps the data of a server with a login from the other users of its machine, who could otherwise read
//! the files without a password.
//!
//! Only directories are changed. Their files, including the Raft log, cannot be reached without them, and new
//! checkpoints and backups take their permissions from the store's directory.
#![allow(
    clippy::disallowed_methods,
    reason = "the file system of a store cannot change permissions"
)]

use std::fs::{self, DirBuilder, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use super::checkpoint::SavePaths;
use crate::backup;
use crate::format::filename::CLUSTER_LOG;
use crate::vfs::Vfs as _;
use crate::vfs::os::OsVfs;
use crate::{Error, Result};

const GROUP: u32 = 0o070;
const OTHERS: u32 = 0o007;

const ACTION: &str = "remove the access of other users from";

/// Makes the directory of a store that is about to be created, or takes an existing one, for its owner
/// alone. This comes before the first file, which another user could otherwise open and keep reading.
pub(crate) fn prepare_new_store(dir: &Path) -> Result<()> {
    match DirBuilder::new().mode(0o700).create(dir) {
        Ok(()) => {
            OsVfs::give_to_owner_of_parent(dir);
            OsVfs.sync_dir(dir.parent().unwrap_or(dir))
        }
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            remove_access(dir, GROUP | OTHERS).map(drop)
        }
        Err(error) => Err(Error::io("create", dir, error)),
    }
}

/// Removes the access of other users from a store, and from its earlier checkpoints and backups. Returns the
/// directories that it has changed. The group keeps its access.
pub(crate) fn protect(store: &Path, backup_dir: Option<&str>) -> Result<Vec<PathBuf>> {
    let SavePaths { checkpoint, replaced, unfinished } = SavePaths::of(store);
    let mut dirs = vec![store.to_owned(), checkpoint, replaced, unfinished];
    // A link may lead to another disk, where the store's directory does not protect the Raft log.
    if store.join(CLUSTER_LOG).is_symlink() {
        dirs.push(store.join(CLUSTER_LOG));
    }
    if let Some(backup_dir) = backup_dir {
        dirs.extend(backup::backups_of(store, Path::new(backup_dir)));
    }

    let mut changed = Vec::new();
    for dir in dirs {
        if dir.is_dir() && remove_access(&dir, OTHERS)? {
            tracing::info!(dir = %dir.display(), "removed the access of other users");
            changed.push(dir);
        }
    }
    Ok(changed)
}

/// Fails if [`protect`] could not change the directory of a store, because another user owns it.
pub(crate) fn check_protectable(store: &Path) -> Result<()> {
    match fs::metadata(store) {
        // Only the owner may set the permissions, even to their present value.
        Ok(found) if found.mode() & OTHERS != 0 => fs::set_permissions(store, found.permissions())
            .map_err(|error| Error::io(ACTION, store, error)),
        _ => Ok(()),
    }
}

/// Clears permission bits of a directory, and returns whether any was set.
fn remove_access(dir: &Path, bits: u32) -> Result<bool> {
    let remove = || {
        let mode = fs::metadata(dir)?.mode();
        if mode & bits == 0 {
            return Ok(false);
        }
        fs::set_permissions(dir, Permissions::from_mode(mode & !bits))?;
        if fs::metadata(dir)?.mode() & bits != 0 {
            return Err(io::Error::other("its file system ignores permissions"));
        }
        Ok(true)
    };
    remove().map_err(|error| Error::io(ACTION, dir, error))
}
