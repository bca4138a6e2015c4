//! The integration tests of the programs. The modules that need a Unix shell, signals or the server
//! do not run on Windows; `.ci/wine` tests the programs there.

#[cfg(unix)]
mod cli;
#[cfg(unix)]
mod commands;
#[cfg(unix)]
mod crash;
mod dump;
#[cfg(unix)]
mod explanations;
#[cfg(unix)]
mod foreign;
mod format_compatibility;
#[cfg(unix)]
mod inspect;
#[cfg(unix)]
mod lab;
#[cfg(unix)]
mod procedures;
#[cfg(unix)]
mod repo;
#[cfg(all(feature = "server", unix))]
mod server;
#[cfg(unix)]
mod session;
#[path = "../support/stores/mod.rs"]
mod stores;
#[path = "../support/mod.rs"]
mod support;
#[cfg(unix)]
mod tiny_lsm;
