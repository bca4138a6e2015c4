//! The files of other engines.

mod detection;
mod leveldb;
mod logs;
mod mistaken_paths;
mod rocksdb;
mod running_writer;
mod switched_timestamps;
mod tables;
mod unverified;
