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
            // The server may reach a volume only through its group, and then cannot change it.
            remove_access(dir, GROUP | OTHERS).or_else(|_| remove_access(dir, OTHERS)).map(drop)
        }
        Err(error) => Err(Error::io("create", dir, error)),
    }
}

/// Removes the access of other users from a store, and from those of its earlier checkpoints and backups
/// that allow it. Returns the directories that it has changed. The group keeps its access.
pub(crate) fn protect(store: &Path, backup_dir: Option<&str>) -> Result<Vec<PathBuf>> {
    let mut changed = Vec::new();
    for dir in own_dirs(store) {
        if remove_access(&dir, OTHERS)? {
            changed.push(dir);
        }
    }

    // A copy may belong to another user, or lie on a share. Refusing to serve would not protect it.
    let SavePaths { checkpoint, replaced, unfinished } = SavePaths::of(store);
    let mut copies = vec![checkpoint, replaced, unfinished];
    if let Some(backup_dir) = backup_dir {
        copies.extend(backup::backups_of(store, Path::new(backup_dir)));
    }
    for dir in copies {
        if dir.is_dir() && remove_access(&dir, OTHERS).unwrap_or(false) {
            changed.push(dir);
        }
    }

    for dir in &changed {
        tracing::info!(dir = %dir.display(), "removed the access of other users");
    }
    Ok(changed)
}

/// Returns the directories that hold a store's own files.
fn own_dirs(store: &Path) -> Vec<PathBuf> {
    let log = store.join(CLUSTER_LOG);
    // A link may lead to another disk, where the store's directory does not protect the Raft log.
    let linked_log = (log.is_symlink() && log.is_dir()).then_some(log);
    [store.to_owned()].into_iter().chain(linked_log).collect()
}

/// Fails if [`protect`] would fail for a store, which need not exist yet. It leaves no change behind.
pub(crate) fn check_protectable(store: &Path) -> Result<()> {
    for dir in own_dirs(store) {
        let checked = match fs::metadata(&dir) {
            Ok(found) if found.mode() & OTHERS == 0 => Ok(()),
            // Only the owner may set the permissions, even to their present value.
            Ok(found) => fs::set_permissions(&dir, found.permissions())
                .and_then(|()| check_keeps_permissions(&dir)),
            Err(_) => check_keeps_permissions(dir.parent().unwrap_or(&dir)),
        };
        checked.map_err(|error| Error::io(ACTION, &dir, error))?;
    }
    Ok(())
}

/// Fails if the file system of `dir` cannot keep other users out of a new directory.
fn check_keeps_permissions(dir: &Path) -> io::Result<()> {
    let probe = dir.join(format!("permissions-{}.tmp", std::process::id()));
    DirBuilder::new().mode(0o700).create(&probe)?;
    let removed = try_remove_access(&probe, OTHERS);
    fs::remove_dir(&probe)?;
    removed.map(drop)
}

/// Clears permission bits of a directory, and returns whether any was set.
fn remove_access(dir: &Path, bits: u32) -> Result<bool> {
    try_remove_access(dir, bits).map_err(|error| Error::io(ACTION, dir, error))
}

fn try_remove_access(dir: &Path, bits: u32) -> io::Result<bool> {
    let mode = fs::metadata(dir)?.mode();
    if mode & bits == 0 {
        return Ok(false);
    }
    fs::set_permissions(dir, Permissions::from_mode(mode & !bits))?;
    if fs::metadata(dir)?.mode() & bits != 0 {
        return Err(io::Error::other("its file system ignores permissions"));
    }
    Ok(true)
}
