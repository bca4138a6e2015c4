//! Writes a file outside a store, so that its name never refers to partial content.
//!
//! tempfile does the work, and this module adds the fsyncs and the permissions.
#![allow(clippy::disallowed_methods, reason = "the user's files are not part of a store")]

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use tempfile::TempPath;

use crate::vfs::Vfs as _;
use crate::vfs::os::{OsVfs, sync_file};

/// The permissions of a file that does not exist yet. An existing file keeps its own.
#[derive(Clone, Copy, Debug)]
pub(crate) enum NewPermissions<'a> {
    /// Only the owner can read the file.
    #[cfg(all(feature = "server", unix))]
    Secret,
    /// The file is as private as the store in this directory.
    OfStore(&'a Path),
}

/// A temporary file that [`AtomicFile::commit`] renames to its target. Dropping it without a commit
/// leaves the target unchanged.
///
/// A device or a named pipe cannot be replaced, so it is written directly.
#[derive(Debug)]
pub(crate) struct AtomicFile {
    file: File,
    target: PathBuf,
    /// The file's name until the commit, or `None` if the target is written directly. Dropping it
    /// removes the file.
    temporary: Option<TempPath>,
}

impl AtomicFile {
    /// Starts to write `target`. If that is a symbolic link, the file behind it is replaced.
    pub(crate) fn create(target: &Path, permissions: NewPermissions<'_>) -> io::Result<AtomicFile> {
        let old = match fs::metadata(target) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            found => Some(found?),
        };
        if let Some(old) = &old {
            // A rename could replace a read-only file, so check the permission to write it first.
            let file = OpenOptions::new().write(true).open(target)?;
            if !old.is_file() {
                return Ok(AtomicFile { file, target: target.to_owned(), temporary: None });
            }
        }

        // A rename works only within one file system, so the file is created beside its target.
        let target = fs::canonicalize(target).or_else(|_| std::path::absolute(target))?;
        let dir = target.parent().unwrap_or(&target);
        let create = |path: &Path| match permissions {
            NewPermissions::OfStore(store) if old.is_none() => create_like_store(path, store),
            _ => create_private(path),
        };
        let named =
            tempfile::Builder::new().prefix(".beach-").suffix(".tmp").make_in(dir, create)?;
        let (file, temporary) = named.into_parts();
        let created = AtomicFile { file, target, temporary: Some(temporary) };

        if let Some(old) = old {
            // Only root can change the owner. For other users, only the permissions are kept.
            #[cfg(unix)]
            {
                use std::os::unix::fs::{MetadataExt as _, fchown};
                let _ = fchown(&created.file, Some(old.uid()), Some(old.gid()));
            }
            created.file.set_permissions(old.permissions())?;
        }
        Ok(created)
    }

    /// Makes the content durable under the target's name.
    pub(crate) fn commit(mut self) -> io::Result<()> {
        let Some(temporary) = &mut self.temporary else { return Ok(()) };
        sync_file(&self.file)?;
        OsVfs.rename(temporary, &self.target).map_err(io::Error::other)?;
        temporary.disable_cleanup(true);
        OsVfs.sync_dir(self.target.parent().unwrap_or(&self.target)).map_err(io::Error::other)
    }
}

impl Write for AtomicFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

fn create_private(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.write(true).create_new(true).open(path)
}

fn create_like_store(path: &Path, store: &Path) -> io::Result<File> {
    let vfs = OsVfs.with_permissions_of(&store.join("CURRENT"));
    match vfs.map(|vfs| vfs.create(path)) {
        Some(Ok(_)) => OpenOptions::new().write(true).open(path),
        // After a failure, this call fails too, and returns the system's own error.
        _ => create_private(path),
    }
}
