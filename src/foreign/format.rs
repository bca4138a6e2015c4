//! Decodes the bytes of LevelDB, RocksDB and Pebble. This module does no I/O, and decoding never panics.

pub mod batch;
pub mod content;
pub mod dialect;
pub mod edit;
pub(crate) mod partial;
pub(crate) mod pebble_blob;
pub mod record;
pub mod table;
pub mod value;
