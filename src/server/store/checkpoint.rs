//! `SAVE` and `BGSAVE`: a checkpoint next to the store, which replaces the previous one.
#![allow(clippy::disallowed_methods, reason = "a checkpoint that is replaced is no open store")]

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use crate::backup::{check_removable, remove};
use crate::server::state::ServerState;
use crate::vfs::Vfs as _;
use crate::vfs::os::OsVfs;
use crate::{Error, Result};

/// Returns the path of a store's checkpoint: `shop.checkpoint` next to `shop`.
pub(crate) fn path_for(store: &Path) -> PathBuf {
    let mut name = store.as_os_str().to_owned();
    name.push(".checkpoint");
    name.into()
}

/// Makes a checkpoint and records the result for `INFO` and `LASTSAVE`.
///
/// # Errors
/// Returns the error message if the checkpoint fails. The previous checkpoint then still exists.
pub(crate) fn save(server: &ServerState) -> std::result::Result<(), String> {
    let result = replace(server, &path_for(&server.dir)).map_err(|error| error.to_string());
    if result.is_ok() {
        server.saved_s.store(server.now_s(), Ordering::Release);
    }
    *server.save_failure.lock() = result.as_ref().err().cloned();
    server.is_saving.store(false, Ordering::Release);
    result
}

/// Replaces the checkpoint at `target`. Until the new checkpoint is complete, the previous one is
/// kept, at `target` or with the extension `.old`.
fn replace(server: &ServerState, target: &Path) -> Result<()> {
    let new = target.with_added_extension("new");
    let old = target.with_added_extension("old");
    check_removable(target)?;
    remove(&new)?;
    server.db.checkpoint(&new)?;

    let failed = |error| Error::io("replace", target, error);
    // If `target` is missing, `old` is the only checkpoint and must be kept.
    if target.exists() {
        remove(&old)?;
        fs::rename(target, &old).map_err(failed)?;
    }
    fs::rename(&new, target).map_err(failed)?;
    OsVfs.sync_dir(target.parent().unwrap_or(target))?;
    remove(&old)
}
