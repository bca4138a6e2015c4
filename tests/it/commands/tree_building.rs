//! The commands that build a tree by hand.

mod compact;
mod config;
mod single_job;
#[cfg(feature = "zstd")]
mod zstd;
