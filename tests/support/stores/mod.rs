//! Stores and histories that the test programs `engine` and `it` share.
//!
//! The unit tests cannot use them, because they name the library as another crate.
#![allow(dead_code, unused_imports, reason = "each test program uses a part of them")]

pub(crate) mod extreme_keys;
pub(crate) mod history;
pub(crate) mod movable_clock;
pub(crate) mod orders;
#[cfg(all(feature = "cli", unix))]
pub(crate) mod random;
pub(crate) mod samples;
#[cfg(target_os = "linux")]
pub(crate) mod small_disk;
