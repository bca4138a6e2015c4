//! `SAVE` and `BGSAVE`: a checkpoint next to the store, which replaces the previous one.
//!
//! Invariants:
//! - A checkpoint is replaced only if a save of this store has made it, and nobody has opened it for
//!   writing since. A save marks it in its `LOCK` file, which every writer overwrites.
//! - Until the new checkpoint is complete, the previous one exists, under its own name or with the
//!   extension `replaced`.
//! - A directory is built and removed under the extension `unfinished`.
#![allow(clippy::disallowed_methods, reason = "a checkpoint that is replaced is no open store")]

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use crate::backup::{check_removable, remove};
use crate::format::filename::LOCK;
use crate::server::request_error::RequestError;
use crate::server::state::ServerState;
use crate::vfs::os::OsVfs;
use crate::vfs::{Access, Vfs as _, read_all};
use crate::{Error, Result};

/// The directories of a store's saves.
pub(super) struct SavePaths {
    /// `shop.checkpoint`, next to `shop`.
    pub(super) checkpoint: PathBuf,
    pub(super) replaced: PathBuf,
    pub(super) unfinished: PathBuf,
}

impl SavePaths {
    pub(super) fn of(store: &Path) -> SavePaths {
        let checkpoint = store.with_added_extension("checkpoint");
        SavePaths {
            replaced: checkpoint.with_added_extension("replaced"),
            unfinished: checkpoint.with_added_extension("unfinished"),
            checkpoint,
        }
    }
}

/// Makes a checkpoint and records the result for `INFO` and `LASTSAVE`.
///
/// # Errors
/// If the checkpoint fails. The previous checkpoint then still exists.
pub(crate) fn save(server: &ServerState) -> std::result::Result<(), RequestError> {
    let result = server.catch_up().and_then(|()| Ok(replace(server)?));
    if result.is_ok() {
        server.saved_s.store(server.now_s(), Ordering::Release);
    }
    server.has_save_failed.store(result.is_err(), Ordering::Release);
    server.is_saving.store(false, Ordering::Release);
    result
}

/// Fails if a save would remove a directory that is not its own.
pub(crate) fn check_replaceable(server: &ServerState) -> Result<()> {
    let paths = SavePaths::of(&server.dir);
    for dir in [paths.checkpoint, paths.replaced] {
        check_removable(&dir)?;
        let is_empty = OsVfs.list(&dir).map_or(!dir.exists(), |names| names.is_empty());
        if !is_empty && !has_mark(server, &dir) {
            return Err(Error::InvalidArgument(format!(
                "{} was not made by a SAVE of this store, or has been opened for writing since; move it elsewhere",
                dir.display()
            )));
        }
    }
    Ok(())
}

fn replace(server: &ServerState) -> Result<()> {
    let SavePaths { checkpoint, replaced, unfinished } = &SavePaths::of(&server.dir);
    check_replaceable(server)?;
    // If `checkpoint` is missing, `replaced` is the only checkpoint and must be kept for now.
    if checkpoint.exists() {
        discard(replaced, unfinished)?;
    }

    remove(unfinished)?;
    server.db.checkpoint(unfinished)?;
    write_mark(server, unfinished)?;

    // The checkpoint may have taken long, so check again.
    check_replaceable(server)?;
    if checkpoint.exists() {
        rename(checkpoint, replaced)?;
    }
    rename(unfinished, checkpoint)?;
    OsVfs.sync_dir(checkpoint.parent().unwrap_or(checkpoint))?;
    discard(replaced, unfinished)
}

/// Removes `dir` under the name `unfinished`, so that a crash leaves no half of it without its mark.
fn discard(dir: &Path, unfinished: &Path) -> Result<()> {
    if dir.exists() {
        remove(unfinished)?;
        rename(dir, unfinished)?;
    }
    remove(unfinished)
}

fn rename(from: &Path, to: &Path) -> Result<()> {
    fs::rename(from, to).map_err(|error| Error::io("replace", to, error))
}

/// The second line of a checkpoint's `LOCK` file. The first holds a process id.
fn mark(server: &ServerState) -> String {
    format!("\nsaved from {}\n", server.db.store_id())
}

fn write_mark(server: &ServerState, dir: &Path) -> Result<()> {
    let file = OsVfs.open(&dir.join(LOCK), Access::ReadWrite)?;
    file.write_at(format!("{}{}", std::process::id(), mark(server)).as_bytes(), 0)?;
    file.sync()
}

fn has_mark(server: &ServerState, dir: &Path) -> bool {
    let text = OsVfs.open(&dir.join(LOCK), Access::Read).and_then(|file| read_all(&*file, 1 << 10));
    text.is_ok_and(|text| text.ends_with(mark(server).as_bytes()))
}
