//! Stores that the tests of several subjects use.

#[cfg(unix)]
pub(crate) mod random;
#[cfg_attr(windows, allow(dead_code, reason = "only the dumps are tested there"))]
pub(crate) mod samples;
