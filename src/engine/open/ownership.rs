//! Refuses to open a store for writing if a directory of backups or a cluster owns it.
//!
//! A write would change a backup unnoticed, and would give one member of a cluster other data than the
//! rest. A cluster opens its stores with [`Clock::Written`].

use std::path::Path;

use crate::engine::options::{Clock, Options};
use crate::error::{Error, Result};
use crate::format::backup_name::BackupName;
use crate::format::filename::{CLUSTER_LOG, CURRENT, LOCK};
use crate::vfs::Vfs;

/// Fails if the store in `dir` is a backup in its directory of backups, or a member's Raft log.
///
/// This check comes before the lock, because the file `LOCK` of a backup records its source.
pub(super) fn check_parent(dir: &Path, options: &Options) -> Result<()> {
    // A directory of backups and a member's store both have this file, and other parents seldom do.
    // If the parent cannot be searched, the store's name decides.
    let parent = dir.join("..");
    if let Ok(false) = options.vfs.exists(&parent.join(LOCK)) {
        return Ok(());
    }

    // `dir` may be a symbolic link, or `.`.
    let real = dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
    let name = real.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    if BackupName::parse(name).is_some() {
        return Err(Error::Backup { path: dir.to_owned() });
    }
    if name == CLUSTER_LOG && options.vfs.exists(&parent.join(CURRENT))? {
        return expect_cluster(dir, options);
    }
    Ok(())
}

/// Fails if the store in `dir` belongs to a member of a cluster.
///
/// This check comes after the lock, so that a running member is reported as the lock's holder.
pub(super) fn check_member(vfs: &dyn Vfs, dir: &Path, options: &Options) -> Result<()> {
    if vfs.exists(&dir.join(CLUSTER_LOG))? { expect_cluster(dir, options) } else { Ok(()) }
}

fn expect_cluster(dir: &Path, options: &Options) -> Result<()> {
    if options.clock == Clock::Written {
        return Ok(());
    }
    Err(Error::ClusterMember { path: dir.to_owned() })
}
