//! Tests of the inspection tools: their findings, their output, and that they change no file.
#![allow(clippy::disallowed_methods, reason = "these tests prepare files for the tools")]

#[cfg(all(feature = "server", unix))]
mod browser;
#[cfg(unix)]
mod check;
#[cfg(unix)]
mod coverage;
#[cfg(unix)]
mod diff;
#[cfg(unix)]
mod du;
mod dumps;
#[cfg(unix)]
mod explain;
#[cfg(unix)]
mod find;
#[cfg(unix)]
mod foreign;
#[cfg(unix)]
mod histories;
#[cfg(feature = "fuzz")]
mod hostile;
#[cfg(unix)]
mod live;
#[cfg(unix)]
mod manifest;
#[cfg(unix)]
mod outdated;
#[cfg(unix)]
mod ranges;
#[cfg(unix)]
mod repair;
#[cfg(unix)]
mod rewind;
#[cfg(unix)]
mod salvage;
#[cfg(unix)]
pub(crate) mod schema;
#[cfg_attr(windows, allow(dead_code, reason = "only the dumps are tested there"))]
mod stores;
#[cfg(unix)]
mod table;
#[cfg(unix)]
mod truncated;
#[cfg(unix)]
mod wal;
