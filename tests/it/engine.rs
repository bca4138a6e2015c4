//! Tests the engine through its Rust API.

mod api;
mod busy;
mod changes;
mod checkpoint;
mod closing;
mod compaction;
mod concurrent;
mod corners;
mod corruption;
mod cpu_contention;
#[cfg(unix)]
mod environment;
mod expiry;
mod format_compatibility;
pub(crate) mod history;
pub(crate) mod ingest;
pub(crate) mod iterators;
mod keyspaces;
mod library;
mod log_history;
mod model;
#[cfg(feature = "full-tests")]
#[cfg(unix)] // Wine cannot unwind the stacks of loom's coroutines.
mod orderings;
mod range_deletes;
mod schedules;
mod scripts;
mod transactions;
pub(crate) mod zstd;
