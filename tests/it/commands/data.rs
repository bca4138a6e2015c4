//! The commands that read and write keys.

mod delete;
mod folders;
mod keyspaces;
mod kv;
pub(crate) mod scan;
mod scripting;
