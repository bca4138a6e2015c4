//! The files of other engines.

mod detection;
mod layouts;
mod leveldb;
mod logs;
mod merge;
mod replay;
mod rocksdb;
mod tables;
