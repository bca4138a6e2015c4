//! Reaches the store on a command line: in this process, through a server, or as another engine's
//! files.

mod closing;
#[cfg(all(feature = "server", unix))]
pub(crate) mod connection;
mod creation;
pub(crate) mod executor;
pub(crate) mod foreign;
mod keyspaces;
pub(crate) mod listed_keys;
pub(crate) mod pairs;
#[cfg(not(target_family = "wasm"))]
pub(crate) mod pause;
mod reading;
mod recovery;
#[cfg(all(feature = "server", unix))]
pub(crate) mod remote;
mod session;
#[cfg(all(feature = "server", unix))]
pub(crate) mod staleness;

pub(crate) use creation::*;
pub(crate) use keyspaces::*;
pub(crate) use reading::*;
pub(crate) use recovery::*;
pub(crate) use session::*;
#[cfg(all(feature = "server", unix))]
pub(crate) use staleness::catch_up;

/// Without the server, no store belongs to a running cluster.
#[cfg(not(all(feature = "server", unix)))]
pub(crate) fn catch_up(
    _: &crate::cli::Args,
    _: &std::path::Path,
    _: &mut crate::cli::Output,
) -> crate::cli::CliResult<()> {
    Ok(())
}
