//! The integration tests: one binary. The modules that need a Unix shell, signals or the server do
//! not run on Windows; `.ci/wine` tests the programs there.

#[cfg(unix)]
mod cli;
mod crash;
mod engine;
mod inspect;
#[cfg(unix)]
mod procedures;
#[cfg(unix)]
mod repo;
#[cfg(all(feature = "server", unix))]
mod server;
#[path = "../support/mod.rs"]
mod support;
#[cfg(unix)]
mod tiny_lsm;
