//! System limits of a process.

pub use crate::runtime::processors;

/// Maximum number of open files of this process. Windows allows 2²⁴ handles.
#[must_use]
pub fn open_files_max() -> u64 {
    1 << 24
}

/// Does nothing, because the limit on open files is fixed.
pub fn raise_open_files() {}
