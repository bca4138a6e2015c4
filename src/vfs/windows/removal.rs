//! Removes files that may still be open.
//!
//! Unless the file system has POSIX semantics for deletes, a deleted file keeps its name until its
//! last handle is closed, and every use of that name fails. An open file is therefore renamed
//! before it is deleted. Listings leave out such names.

use std::fs::{self, OpenOptions};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::io::{self, ErrorKind};
use std::os::windows::fs::OpenOptionsExt;
use std::path::Path;

use windows_sys::Win32::Storage::FileSystem::{
    DELETE, FILE_FLAG_DELETE_ON_CLOSE, FILE_FLAG_OPEN_REPARSE_POINT,
};

use super::retry;

/// The start of the name that an open file gets before it is deleted.
const PREFIX: &str = ".beachdb-removed-";

/// Removes a file. Its name is free when this function returns.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    // This open succeeds only if the file has no other handle.
    let flags = FILE_FLAG_DELETE_ON_CLOSE | FILE_FLAG_OPEN_REPARSE_POINT;
    if OpenOptions::new().access_mode(DELETE).share_mode(0).custom_flags(flags).open(path).is_ok() {
        return Ok(());
    }
    if retry(|| fs::symlink_metadata(path))?.is_dir() {
        return Err(ErrorKind::IsADirectory.into());
    }
    let random = RandomState::new().build_hasher().finish();
    let aside = path.with_file_name(format!("{PREFIX}{random:016x}"));
    retry(|| fs::rename(path, &aside))?;
    // If this call fails, or the process is killed before it, `sweep` deletes the file later.
    let _ = fs::remove_file(&aside);
    Ok(())
}

/// Whether this name belongs to a file that has been removed.
pub(super) fn is_removed(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// Deletes the files that [`remove`] has renamed but not deleted. A failure only wastes space.
pub(super) fn sweep(dir: &Path) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        if entry.file_name().to_str().is_some_and(is_removed) {
            let _ = fs::remove_file(entry.path());
        }
    }
}
