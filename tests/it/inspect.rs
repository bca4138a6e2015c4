//! The library functions of `beachdb::inspect`, which the dump programs and the commands call.
#![allow(clippy::disallowed_methods, reason = "these tests prepare files for the tools")]

pub(crate) mod check;
mod live;
mod rewind;
pub(crate) mod table;
mod wal;
