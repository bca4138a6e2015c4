//! Tests the engine through its Rust API. This test program needs neither the server nor the
//! programs, so `cargo test-engine` builds it without them.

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
mod every_operation;
mod expiry;
mod faults;
#[cfg(target_os = "linux")]
mod full_disk;
mod ingest;
mod iterators;
mod keyspaces;
mod library;
mod model;
#[cfg(feature = "full-tests")]
#[cfg(unix)] // Wine cannot unwind the stacks of loom's coroutines.
mod orderings;
mod range_deletes;
mod recovery_in_place;
mod schedules;
mod scripts;
mod settings;
#[path = "../support/stores/mod.rs"]
mod stores;
#[path = "../support/mod.rs"]
mod support;
mod transactions;
mod waiting;
mod wal_history;
mod zstd;
