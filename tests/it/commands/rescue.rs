//! The commands that guard against a loss, or recover from one.

pub(crate) mod accidents;
mod check;
mod checkpoint;
mod coverage;
mod erasure;
mod failed_commands;
mod lost_writes;
mod privacy;
mod repair;
mod repair_with_backups;
mod rewind;
mod space;
mod truncated_tables;
mod undo;
