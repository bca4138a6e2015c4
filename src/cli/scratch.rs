//! Temporary directories for the stores that a command creates for its own use.
#![allow(clippy::disallowed_methods, reason = "looks for an empty place, not into a store")]

use std::fs;
use std::path::Path;

pub(crate) use crate::sys::scratch::ScratchDir;

/// Whether the directory exists and is not empty.
pub(crate) fn is_non_empty(dir: &Path) -> bool {
    fs::read_dir(dir).is_ok() && !super::exit::is_vacant(dir)
}
