//! Inspects and removes directory trees.
//!
//! Invariants: no symbolic link is followed, and no mount point is removed.
//!
//! No other process changes the directory meanwhile, because the supervisor ends every process that
//! a command has started.
#![allow(clippy::disallowed_methods, reason = "builds the files of another program")]

#[cfg(target_os = "linux")]
pub(crate) mod attributes;
#[cfg(target_os = "linux")]
pub(super) mod writer;

use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, ErrorKind, Write};
#[cfg(unix)]
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use crate::lab::error::{TestError, TestResult};

/// Two numbers that distinguish a file or directory from any other: the device and the inode number.
/// Windows does not reveal those, so the birth time serves there.
pub(super) fn identity(metadata: &Metadata) -> (u64, u64) {
    cfg_select! {
        unix => (metadata.dev(), metadata.ino()),
        _ => (0, since_1970(metadata.created()).as_nanos() as u64),
    }
}

/// When an entry was last changed in any way, as the time since 1970.
pub(super) fn change_time(metadata: &Metadata) -> Duration {
    cfg_select! {
        unix => Duration::new(metadata.ctime().max(0) as u64, metadata.ctime_nsec() as u32),
        _ => since_1970(metadata.modified()),
    }
}

/// Returns zero for a time that the system does not keep.
pub(super) fn since_1970(time: io::Result<SystemTime>) -> Duration {
    time.ok().and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok()).unwrap_or_default()
}

#[cfg_attr(not(unix), allow(unused_variables, reason = "Windows does not count a file's names"))]
pub(super) fn has_several_names(file: &Metadata) -> bool {
    cfg_select! {
        unix => file.nlink() > 1,
        _ => false,
    }
}

/// Returns the absolute path of an existing entry. On Unix, it has no symbolic links. The canonical
/// paths of Windows begin with `\\?\`, which `cmd.exe` and many programs refuse.
pub(super) fn canonical(path: &Path) -> io::Result<PathBuf> {
    let resolved = fs::canonicalize(path)?;
    if cfg!(windows) { std::path::absolute(path) } else { Ok(resolved) }
}

/// The metadata that shows whether an entry was replaced or a file was changed.
#[cfg(target_os = "linux")]
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Stamp {
    Directory((u64, u64)),
    Other { identity: (u64, u64), size: u64, mode: u32, link_count: u64, times: [i64; 4] },
}

#[cfg(target_os = "linux")]
impl Stamp {
    pub(super) fn of(metadata: &Metadata) -> Stamp {
        if metadata.is_dir() {
            return Stamp::Directory(identity(metadata));
        }
        Stamp::Other {
            identity: identity(metadata),
            size: metadata.len(),
            mode: metadata.mode(),
            link_count: metadata.nlink(),
            times: [
                metadata.mtime(),
                metadata.mtime_nsec(),
                metadata.ctime(),
                metadata.ctime_nsec(),
            ],
        }
    }
}

/// Removes an entry with everything below it. Fails at a mount point.
pub(super) fn remove(path: &Path) -> TestResult {
    let failed = TestError::file("remove", path);
    if !inspect(path)?.is_dir() {
        return fs::remove_file(path).map_err(failed);
    }

    // Linux reports a mount point as busy before it tests whether the directory is empty. Unlike a
    // comparison of devices, this also detects a bind mount.
    match fs::remove_dir(path) {
        Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => {
            empty(path)?;
            fs::remove_dir(path).map_err(failed)
        }
        Err(error) if error.kind() == ErrorKind::ResourceBusy => {
            Err(TestError::file("remove the mount point", path)(error))
        }
        removed => removed.map_err(failed),
    }
}

/// Removes everything below a directory.
pub(super) fn empty(dir: &Path) -> TestResult {
    grant_access(dir)?;
    for child in children(dir)? {
        remove(&child)?;
    }
    Ok(())
}

/// Calls `visit` for an entry and for everything below it, in the order of their names.
pub(super) fn walk(path: &Path, visit: &mut dyn FnMut(&Path, &Metadata)) -> TestResult {
    let metadata = inspect(path)?;
    visit(path, &metadata);
    if metadata.is_dir() {
        for child in children(path)? {
            walk(&child, visit)?;
        }
    }
    Ok(())
}

/// Returns the sorted paths of a directory's entries.
pub(super) fn children(dir: &Path) -> TestResult<Vec<PathBuf>> {
    let list = || -> io::Result<Vec<PathBuf>> {
        fs::read_dir(dir)?.map(|entry| entry.map(|entry| entry.path())).collect()
    };
    let mut paths = list().map_err(TestError::file("list", dir))?;
    paths.sort_unstable();
    Ok(paths)
}

/// Returns the metadata of an entry, without following a symbolic link.
pub(super) fn inspect(path: &Path) -> TestResult<Metadata> {
    fs::symlink_metadata(path).map_err(TestError::file("inspect", path))
}

/// Like [`inspect`], but returns `None` if the entry does not exist.
pub(super) fn find(path: &Path) -> TestResult<Option<Metadata>> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        found => found.map(Some).map_err(TestError::file("inspect", path)),
    }
}

/// Creates a file with these bytes. Fails if the name exists.
pub(super) fn create_file(path: &Path, bytes: &[u8]) -> TestResult<File> {
    let create = || -> io::Result<File> {
        let mut file = File::create_new(path)?;
        file.write_all(bytes)?;
        Ok(file)
    };
    create().map_err(TestError::file("create", path))
}

/// Lets the owner of a directory list it, enter it and change it.
pub(super) fn grant_access(dir: &Path) -> TestResult {
    add_permissions(dir, &inspect(dir)?, 0o700).map(drop)
}

/// Runs `read` while the owner may read this file or directory, whatever its permissions are.
pub(super) fn with_access(
    path: &Path,
    metadata: &Metadata,
    read: impl FnOnce() -> TestResult,
) -> TestResult {
    let has_changed =
        add_permissions(path, metadata, if metadata.is_dir() { 0o500 } else { 0o400 })?;
    read()?;
    if has_changed {
        set_permissions(path, metadata.permissions())?;
    }
    Ok(())
}

/// Adds these permission bits of Unix to an entry, and returns whether it lacked any.
#[cfg_attr(not(unix), allow(unused_variables, reason = "Windows has no such bits"))]
fn add_permissions(path: &Path, metadata: &Metadata, bits: u32) -> TestResult<bool> {
    #[cfg(unix)]
    if metadata.mode() & bits != bits {
        set_permissions(path, Permissions::from_mode(metadata.mode() | bits))?;
        return Ok(true);
    }
    Ok(false)
}

/// Inverts each permission of a file except the owner's right to read it.
pub(super) fn invert_permissions(path: &Path, file: &Metadata) -> TestResult {
    let mut permissions = file.permissions();
    cfg_select! {
        unix => permissions.set_mode(file.mode() ^ 0o377),
        _ => permissions.set_readonly(!permissions.readonly()),
    }
    set_permissions(path, permissions)
}

fn set_permissions(path: &Path, permissions: Permissions) -> TestResult {
    fs::set_permissions(path, permissions)
        .map_err(TestError::file("change the permissions of", path))
}
