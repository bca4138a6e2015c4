//! The commands of `beach-crash` that test BeachDB itself, and their reports. The tests are in `lab`.

pub(super) mod artifacts;
pub(super) mod campaign;
#[cfg(all(feature = "server", unix))]
pub(crate) mod cluster;
pub(super) mod damage;
#[cfg(unix)]
pub(super) mod mutants;
pub(super) mod power;
pub(super) mod run;

#[cfg(test)]
#[cfg(unix)]
mod tests;
