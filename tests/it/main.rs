//! The integration tests: one binary.

mod api;
#[cfg(feature = "server")]
mod browser;
mod busy;
mod changes;
mod checkpoint;
mod cluster;
mod compaction;
mod concurrent;
mod corners;
mod corruption;
mod cpu_contention;
mod crash;
mod dumps;
mod environment;
mod expiry;
mod faults;
mod foreign;
mod format_compatibility;
mod history;
mod hostile;
mod ingest;
mod inspect;
mod keyspaces;
mod kills;
mod lab;
mod library;
mod log_history;
mod model;
mod mutants;
mod orderings;
#[cfg(target_os = "linux")]
mod power_loss;
mod programs;
mod range_deletes;
mod readme;
mod schedules;
mod scripts;
#[cfg(feature = "server")]
mod server;
#[path = "../support/mod.rs"]
mod support;
mod tidy;
mod tools;
mod transactions;
mod walk;
mod zstd;
