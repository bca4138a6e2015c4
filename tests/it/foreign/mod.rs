//! The files of other engines.

mod leveldb;
mod logs;
mod mistaken;
mod rocksdb;
mod tables;
