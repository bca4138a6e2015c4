//! Removes an unfinished copy of a store, which a checkpoint or a repair has left.

use std::path::Path;

use crate::error::Result;
use crate::format::filename::{self, FileName};
use crate::vfs::Vfs;

pub(crate) fn remove_store_files(vfs: &dyn Vfs, dir: &Path) -> Result<()> {
    for name in vfs.list(dir)? {
        match filename::parse(&name) {
            FileName::Table(_)
            | FileName::TableAside(_)
            | FileName::Log(_)
            | FileName::OldWal(_)
            | FileName::Manifest(_)
            | FileName::CurrentTemp => vfs.remove(&dir.join(name))?,
            FileName::Other if filename::is_settings(&name) => vfs.remove(&dir.join(name))?,
            FileName::Current | FileName::CheckpointTemp | FileName::Lock | FileName::Other => {}
        }
    }
    Ok(())
}

/// Removes the files of a failed attempt. CURRENT is removed first, durably, so that after a crash
/// it never refers to missing files. The marker file is removed last.
pub(crate) fn clean_up_failed(vfs: &dyn Vfs, dir: &Path) -> Result<()> {
    let current = dir.join(filename::CURRENT);
    if vfs.exists(&current)? {
        vfs.remove(&current)?;
        vfs.sync_dir(dir)?;
    }
    remove_store_files(vfs, dir)?;
    vfs.sync_dir(dir)?;
    vfs.remove(&dir.join(filename::CHECKPOINT_TEMP))
}
