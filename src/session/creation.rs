//! Recognises a store that does not exist yet, and removes one that a failed command has created.

use std::path::Path;

use crate::Db;
use crate::vfs::os::OsVfs;
use crate::vfs::{Vfs as _, is_desktop_metadata};

/// Whether a directory in which the engine found no store is waiting for its first write. It is
/// absent or empty, or it holds only the files that a new store gets before its CURRENT.
pub(crate) fn awaits_creation(dir: &Path) -> bool {
    let is_expected = |name: &String| {
        name != "CURRENT"
            && (is_file_of_new_store(name) || name == "CURRENT.tmp" || is_desktop_metadata(name))
    };
    match OsVfs.list(dir) {
        Ok(names) => names.iter().all(is_expected),
        // A dangling symbolic link may point to a disk that is not mounted.
        Err(error) => error.is_not_found() && !dir.is_symlink(),
    }
}

/// Whether a store without SSTables has a file of this name.
fn is_file_of_new_store(name: &str) -> bool {
    name.trim_end_matches(".old").ends_with(".wal")
        || name.starts_with("MANIFEST-")
        || ["CURRENT", "LOCK"].contains(&name)
}

/// Removes a store that this process has created but has not written to.
///
/// The store stays locked until it is gone, so no other process can have started to use it. If
/// `dir_existed`, the directory is kept with its owner and permissions.
#[allow(clippy::disallowed_methods, reason = "nothing is in the store")]
pub(super) fn remove_new_store(db: Db, dir: &Path, dir_existed: bool) -> std::io::Result<()> {
    remove_files_of_new_store(dir)?;
    if cfg!(windows) {
        // Windows refuses to remove the lock file while this or any other process holds it.
        drop(db);
        let _ = std::fs::remove_file(dir.join("LOCK"));
    }
    if dir_existed { Ok(()) } else { std::fs::remove_dir(dir) }
}

/// Removes only the files of a new store, because another process may have added a file meanwhile.
#[allow(clippy::disallowed_methods, reason = "nothing is in the store")]
fn remove_files_of_new_store(dir: &Path) -> std::io::Result<()> {
    let files = std::fs::read_dir(dir)?.flatten();
    let ours = files.filter(|file| file.file_name().to_str().is_some_and(is_file_of_new_store));
    let mut paths: Vec<_> = ours.map(|file| file.path()).collect();

    // Remove the WAL files first; they sort before the other names. If CURRENT went first, another
    // process could find a WAL without CURRENT, and report corruption instead of waiting for the
    // lock.
    paths.sort();
    for path in paths {
        let _ = std::fs::remove_file(path);
    }
    Ok(())
}
