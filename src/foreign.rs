//! Reads the files of other engines: LevelDB, RocksDB and Pebble.
//!
//! `format` decodes their bytes, `store` reads their files and directories, and `chromium` decodes the
//! data that a browser keeps in LevelDB. The reports have the types of [`crate::inspect`].

pub(crate) mod chromium;
pub mod format;
pub mod store;
