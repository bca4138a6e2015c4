//! Reaches the store on a command line: in this process, through a server, or as another engine's
//! files.

#[cfg(all(feature = "server", unix))]
pub(crate) mod connection;
mod creation;
pub(crate) mod executor;
pub(crate) mod foreign;
mod keyspaces;
pub(crate) mod kind;
pub(crate) mod listed_keys;
pub(crate) mod pairs;
#[cfg(not(target_family = "wasm"))]
pub(crate) mod pause;
mod reading;
#[cfg(all(feature = "server", unix))]
pub(crate) mod remote;
mod script;
#[cfg(all(feature = "server", unix))]
pub(crate) mod staleness;
mod writing;

pub(crate) use creation::*;
pub(crate) use keyspaces::*;
pub(crate) use reading::*;
pub(crate) use script::*;
#[cfg(all(feature = "server", unix))]
pub(crate) use staleness::catch_up;
pub(crate) use writing::*;

/// Without the server, no store belongs to a running cluster.
#[cfg(not(all(feature = "server", unix)))]
pub(crate) fn catch_up(
    _: &crate::cli::Args,
    _: &std::path::Path,
    _: &mut crate::cli::Output,
) -> crate::cli::CliResult<()> {
    Ok(())
}
