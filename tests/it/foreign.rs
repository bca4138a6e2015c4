//! The files of other engines.
#![allow(clippy::disallowed_methods, reason = "these tests look at files as their owner does")]

mod browser_storage;
#[cfg(all(feature = "server", unix))]
mod chromium_profile;
mod columnar;
mod detection;
mod layouts;
mod leveldb;
mod lookalikes;
mod merge;
mod migration;
mod mistaken_paths;
mod replay;
mod rocksdb;
mod running_writer;
mod switched_timestamps;
mod tables;
mod ttl;
mod unverified;
mod verdicts;
mod wal_passes;
mod wals;
mod wide_columns;
