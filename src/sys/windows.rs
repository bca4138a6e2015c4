//! The processes and the standard streams of Windows.
#![expect(unsafe_code, reason = "these calls have no safe wrappers")]

#[cfg_attr(not(feature = "cli"), allow(dead_code, reason = "only the tracer starts a group"))]
pub(super) mod process_group;
pub mod streams;
