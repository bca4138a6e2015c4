//! The commands that read and write keys.

mod delete;
mod folders;
mod keyspaces;
mod kv;
mod listing_hints;
pub(crate) mod scan;
mod scripting;
