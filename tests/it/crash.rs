//! Tests the engine under crashes and faults, and tests `beach-crash` itself.

#[cfg(unix)]
mod campaigns;
pub(crate) mod every_operation;
mod faults;
#[cfg(unix)]
mod kills;
#[cfg(unix)]
mod mutants;
#[cfg(target_os = "linux")]
mod power_loss;
#[cfg(unix)]
mod programs;
#[cfg(unix)]
mod shell;
