//! Model-based testing: generated histories, the reference model, and the checks that compare a
//! store with it.

mod concurrent;
pub(super) mod copies;
pub(crate) mod counts;
mod dense;
mod held_read;
pub mod history;
#[cfg(all(feature = "server", unix))]
pub mod linearizability;
pub mod oracle;
mod planned_reads;
mod read_routes;
pub(super) mod rng;
pub mod runner;
mod saved_settings;
pub(crate) mod series;
mod space;
pub(crate) mod tool_checks;
mod write_routes;
