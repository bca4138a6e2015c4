//! Directories for the stores that a command makes itself.
#![allow(clippy::disallowed_methods, reason = "looks for an empty place, not into a store")]

use std::fs;
use std::path::{Path, PathBuf};

use crate::cli::{CommandError, Outcome};

/// A temporary directory; it goes when the command ends, unless that is killed.
#[derive(Debug)]
pub(crate) struct ScratchDir(pub(crate) PathBuf);

impl ScratchDir {
    /// Makes one. Nobody else's: a directory that is there already is refused, not shared.
    pub(crate) fn create(verb: &str) -> Outcome<ScratchDir> {
        let dir = std::env::temp_dir().join(format!("beach-{verb}-{}", std::process::id()));
        fs::create_dir(&dir).map_err(CommandError::file("make", &dir))?;
        Ok(ScratchDir(dir))
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        // What cannot be removed is left to whoever cleans the temporary directory.
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Whether there is something in a directory.
pub(crate) fn is_taken(dir: &Path) -> bool {
    fs::read_dir(dir).is_ok() && !super::exit::is_vacant(dir)
}
