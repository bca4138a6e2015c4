//! The files of other engines.

mod browser_storage;
mod detection;
mod leveldb;
mod logs;
mod rocksdb;
mod tables;
