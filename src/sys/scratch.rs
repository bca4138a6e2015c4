//! The temporary directories and files that a program creates for its own use.
//!
//! tempfile does the work, and this module adds the names, the permissions and the errors.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use tempfile::{Builder, TempDir};

use crate::error::{Error, Result};

/// A temporary directory that is removed on drop. It remains if the process is killed.
#[derive(Debug)]
pub(crate) struct ScratchDir(TempDir);

impl ScratchDir {
    /// Creates a new directory, whose name begins with `beach-` and `purpose`. An existing directory
    /// is never used, because it may belong to another process.
    ///
    /// Only its owner can enter the directory, because it may get a copy of a private store.
    pub(crate) fn create(purpose: &str) -> Result<ScratchDir> {
        let builder = &mut Builder::new();
        #[cfg(unix)]
        builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
        match builder.prefix(&format!("beach-{purpose}-")).tempdir() {
            Ok(dir) => Ok(ScratchDir(dir)),
            Err(error) => Err(Error::io("create a directory in", std::env::temp_dir(), error)),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    /// Leaves the directory in place for the user.
    #[cfg(all(feature = "cli", not(target_family = "wasm")))]
    pub(crate) fn keep(mut self) {
        self.0.disable_cleanup(true);
    }
}

/// Takes all access to a file or directory away from other users. Windows leaves that to the parent directory.
#[cfg(not(target_family = "wasm"))]
#[cfg_attr(not(unix), allow(unused_variables, reason = "only Unix has permission bits"))]
pub(crate) fn make_private(path: &Path) -> io::Result<()> {
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt;
        let mode = std::fs::metadata(path)?.permissions().mode();
        std::fs::set_permissions(path, PermissionsExt::from_mode(mode & !0o077))?;
    }
    Ok(())
}

/// A private temporary file, which the operating system removes even if the process is killed. The
/// first use creates it.
#[derive(Debug, Default)]
pub(crate) struct ScratchFile {
    /// The file's directory, or `None` for the system's temporary directory.
    dir: Option<PathBuf>,
    file: Mutex<Option<File>>,
}

impl ScratchFile {
    #[cfg(feature = "cli")]
    pub(crate) fn in_dir(dir: &Path) -> ScratchFile {
        ScratchFile { dir: Some(dir.to_owned()), file: Mutex::default() }
    }

    /// Appends bytes, and returns their offset.
    pub(crate) fn append(&self, bytes: &[u8]) -> Result<u64> {
        self.with_file(|file| {
            let offset = file.seek(SeekFrom::End(0))?;
            file.write_all(bytes)?;
            Ok(offset)
        })
    }

    pub(crate) fn read(&self, offset: u64, size: usize) -> Result<Vec<u8>> {
        self.with_file(|file| {
            let mut bytes = vec![0; size];
            file.seek(SeekFrom::Start(offset))?;
            file.read_exact(&mut bytes)?;
            Ok(bytes)
        })
    }

    /// Returns the error for bytes that differ from those that were appended.
    pub(crate) fn changed() -> Error {
        ScratchFile::default().error(io::ErrorKind::InvalidData.into())
    }

    fn with_file<T>(&self, action: impl FnOnce(&mut File) -> io::Result<T>) -> Result<T> {
        let mut slot = self.file.lock();
        let file = match &mut *slot {
            Some(file) => file,
            None => slot.insert(tempfile::tempfile_in(self.dir()).map_err(|it| self.error(it))?),
        };
        action(file).map_err(|it| self.error(it))
    }

    fn dir(&self) -> PathBuf {
        self.dir.clone().unwrap_or_else(std::env::temp_dir)
    }

    fn error(&self, cause: io::Error) -> Error {
        Error::io("use a temporary file in", self.dir(), cause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A killed process leaves its directory behind.
    #[test]
    fn an_existing_directory_is_neither_used_nor_an_error() -> Result<()> {
        let leftover = ScratchDir::create("leftover")?;
        let fresh = ScratchDir::create("leftover")?;
        assert!(fresh.path() != leftover.path() && fresh.path().is_dir());
        Ok(())
    }
}
