//! The files of an open store, and which of them make up the LSM tree at any time. This module
//! depends on neither the read path nor the write path.

mod eviction;
pub(super) mod files;
mod memory_budget;
pub(super) mod obsolete;
pub(crate) mod retained_wals;
pub(crate) mod shape;
pub(super) mod superversion;
pub(super) mod table_cache;
pub(super) mod version;
pub(super) mod wal_history;
