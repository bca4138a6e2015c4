//! Reaches the store on a command line: in this process, through a server, or as another engine's
//! files.

pub(crate) mod batches;
mod creation;
pub(crate) mod foreign;
pub(crate) mod key_writer;
mod keyspaces;
pub(crate) mod kind;
pub(crate) mod pairs;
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
pub(crate) use writing::*;
