//! Tests of the inspection tools: their findings, their output, and that they change no file.
#![allow(clippy::disallowed_methods, reason = "these tests prepare files for the tools")]

mod check;
mod coverage;
mod diff;
mod du;
mod explain;
mod find;
mod histories;
mod live;
mod manifest;
mod outdated;
mod ranges;
mod repair;
mod rewind;
mod salvage;
pub(crate) mod schema;
mod stores;
mod table;
mod truncated;
mod wal;
