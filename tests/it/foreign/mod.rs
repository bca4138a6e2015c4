//! The files of other engines.

mod detection;
mod leveldb;
mod logs;
mod rocksdb;
mod tables;
