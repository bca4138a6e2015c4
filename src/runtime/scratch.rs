//! Temporary directories for the files that a program creates for its own use.

use std::path::Path;

use tempfile::TempDir;

use crate::error::{Error, Result};

/// A temporary directory that is removed on drop. It remains if the process is killed.
#[derive(Debug)]
pub(crate) struct ScratchDir(TempDir);

impl ScratchDir {
    /// Creates a new directory, whose name begins with `beach-` and `purpose`. An existing directory
    /// is never used, because it may belong to another process.
    pub(crate) fn create(purpose: &str) -> Result<ScratchDir> {
        match TempDir::with_prefix(format!("beach-{purpose}-")) {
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
