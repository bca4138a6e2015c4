//! Tests the repository itself: its rules, its manual and its test helpers.

mod children;
#[cfg(all(feature = "server", target_os = "linux"))]
mod command_reference;
mod course;
mod examples;
mod package;
mod readme;
pub(crate) mod tidy;
