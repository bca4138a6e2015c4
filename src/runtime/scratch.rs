//! Temporary directories for the files that a program creates for its own use.
#![allow(clippy::disallowed_methods, reason = "the directory is not part of a store")]

use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

use crate::error::{Error, Result};

/// A temporary directory that is removed on drop. It remains if the process is killed.
#[derive(Debug)]
pub(crate) struct ScratchDir(pub(crate) PathBuf);

impl ScratchDir {
    /// Creates a new directory, whose name begins with `beach-` and `purpose`. An existing directory
    /// is never used, because it may belong to another process.
    pub(crate) fn create(purpose: &str) -> Result<ScratchDir> {
        let name = format!("beach-{purpose}-{}", std::process::id());
        let mut dir = std::env::temp_dir().join(&name);
        let mut attempt = 1;
        loop {
            match fs::create_dir(&dir) {
                Ok(()) => return Ok(ScratchDir(dir)),
                Err(error) if error.kind() == ErrorKind::AlreadyExists => attempt += 1,
                Err(error) => return Err(Error::io("create", &dir, error)),
            }
            dir.set_file_name(format!("{name}-{attempt}"));
        }
    }

    /// Leaves the directory in place for the user.
    #[cfg(all(feature = "cli", not(target_family = "wasm")))]
    pub(crate) fn keep(self) {
        std::mem::forget(self);
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        // Files that cannot be removed are left to the system's cleanup of temporary files.
        let _ = fs::remove_dir_all(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A killed process with the same id, as in a restarted container, leaves such a directory.
    #[test]
    fn an_existing_directory_is_neither_used_nor_an_error() -> Result<()> {
        let leftover = ScratchDir::create("leftover")?;
        let fresh = ScratchDir::create("leftover")?;
        assert!(fresh.0 != leftover.0 && fresh.0.is_dir());
        Ok(())
    }
}
