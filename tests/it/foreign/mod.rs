//! The files of other engines.

mod browser_storage;
#[cfg(feature = "server")]
mod chromium_profile;
mod detection;
mod leveldb;
mod logs;
mod rocksdb;
mod tables;
