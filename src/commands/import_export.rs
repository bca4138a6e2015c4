//! The commands that move data into and out of a store in bulk: `load`, `dump`, `apply` and `changes`.

pub(super) mod apply;
pub(super) mod changes;
mod commit_thread;
pub(super) mod export;
pub(super) mod load;
pub(super) mod loaded_file;
