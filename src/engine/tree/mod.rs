//! The files of an open store, and which of them make up the LSM tree at any time. This module
//! depends on neither the read path nor the write path.

mod budget;
pub(super) mod files;
pub(super) mod log_history;
pub(super) mod obsolete;
pub(crate) mod old_logs;
mod on_demand;
pub(super) mod superversion;
pub(super) mod tables;
pub(super) mod version;
