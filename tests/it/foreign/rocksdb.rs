//! The tools on stores that RocksDB and Pebble wrote.
