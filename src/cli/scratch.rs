//! Temporary directories for the stores that a command creates for its own use.
#![allow(clippy::disallowed_methods, reason = "looks for an empty place, not into a store")]

use std::fs;
use std::path::{Path, PathBuf};

use crate::cli::{CliResult, CommandError};

/// A temporary directory that is removed on drop. It remains if the process is killed.
#[derive(Debug)]
pub(crate) struct ScratchDir(pub(crate) PathBuf);

impl ScratchDir {
    /// Creates the directory. Fails if it already exists, so that it is never shared with another
    /// process.
    pub(crate) fn create(verb: &str) -> CliResult<ScratchDir> {
        let dir = std::env::temp_dir().join(format!("beach-{verb}-{}", std::process::id()));
        fs::create_dir(&dir).map_err(CommandError::file("create", &dir))?;
        Ok(ScratchDir(dir))
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        // Files that cannot be removed are left to the system's cleanup of temporary files.
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Whether the directory exists and is not empty.
pub(crate) fn is_non_empty(dir: &Path) -> bool {
    fs::read_dir(dir).is_ok() && !super::exit::is_vacant(dir)
}
