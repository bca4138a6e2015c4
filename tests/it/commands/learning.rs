//! The commands that teach BeachDB.

mod bench;
mod tour;
