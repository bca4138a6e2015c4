//! The integration tests: one binary. The modules that need a Unix shell, signals or the server do
//! not run on Windows; `.ci/wine` tests the programs there.

mod api;
#[cfg(all(feature = "server", unix))]
mod browser;
mod busy;
mod changes;
mod checkpoint;
#[cfg(unix)]
mod children;
#[cfg(unix)]
mod cluster;
mod compaction;
mod concurrent;
mod corners;
mod corruption;
mod cpu_contention;
mod crash;
mod dumps;
#[cfg(unix)]
mod environment;
mod expiry;
mod faults;
#[cfg(unix)]
mod foreign;
mod format_compatibility;
mod history;
mod hostile;
mod ingest;
#[cfg(unix)]
mod inspect;
mod keyspaces;
#[cfg(unix)]
mod kills;
#[cfg(unix)]
mod lab;
mod library;
mod log_history;
mod model;
#[cfg(unix)]
mod mutants;
#[cfg(unix)] // Wine cannot unwind the stacks of loom's coroutines.
mod orderings;
#[cfg(target_os = "linux")]
mod power_loss;
#[cfg(unix)]
mod programs;
mod range_deletes;
#[cfg(unix)]
mod readme;
mod schedules;
mod scripts;
#[cfg(all(feature = "server", unix))]
mod server;
#[path = "../support/mod.rs"]
mod support;
#[cfg(unix)]
mod tidy;
#[cfg(unix)]
mod tools;
mod transactions;
mod walk;
mod zstd;
