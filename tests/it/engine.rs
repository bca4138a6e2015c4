//! Tests the engine through its Rust API.

mod api;
mod busy;
mod by_hand;
mod changes;
mod checkpoint;
mod closing;
mod compaction;
mod concurrent;
mod corners;
mod corruption;
mod cpu_contention;
mod creation;
mod disguised_vfs;
#[cfg(unix)]
mod environment;
pub(crate) mod every_operation;
mod expiry;
mod faults;
mod format_compatibility;
#[cfg(target_os = "linux")]
mod full_disk;
pub(crate) mod history;
pub(crate) mod ingest;
pub(crate) mod iterators;
mod keyspaces;
mod library;
pub(crate) mod model;
pub(crate) mod movable_clock;
#[cfg(feature = "full-tests")]
#[cfg(unix)] // Wine cannot unwind the stacks of loom's coroutines.
mod orderings;
mod range_deletes;
mod recovery_in_place;
mod schedules;
mod scripts;
mod settings;
mod transactions;
mod waiting;
mod wal_history;
pub(crate) mod zstd;
