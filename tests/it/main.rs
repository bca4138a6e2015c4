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
mod crash;
mod damage;
mod dumps;
mod expiry;
mod faults;
mod foreign;
mod history;
mod hostile;
mod ingest;
mod inspect;
mod kept;
mod keyspaces;
mod kills;
mod lab;
mod model;
mod mutants;
mod neighbours;
mod orderings;
mod outside;
mod past;
mod programs;
mod ranges;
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
