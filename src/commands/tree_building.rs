//! The commands that build a tree by hand: `flush`, `compact` and `config`.

pub(super) mod compact;
pub(super) mod config;
mod entry_counts;
pub(super) mod flush;
pub(super) mod single_job;
