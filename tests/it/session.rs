//! How a command reaches its store: which store it uses, its lock, and the disk below it.
#![allow(clippy::disallowed_methods, reason = "these tests look at files as their owner does")]

mod file_systems;
#[cfg(target_os = "linux")]
mod full_disk;
mod locks;
mod open_files;
#[cfg(feature = "server")]
pub(crate) mod server_changes;
mod store_choice;
