//! The commands that guard against a loss, or recover from one: `backup`, `restore`, `checkpoint`, `rewind`,
//! `check` and `repair`.

pub(super) mod backup;
pub(super) mod check;
pub(super) mod checkpoint;
pub(super) mod repair;
pub(super) mod rewind;
pub(super) mod undo_file;
mod unknown_keys;
