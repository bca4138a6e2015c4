//! Tests the repository itself: its rules, its manual and its test helpers.

mod children;
mod readme;
pub(crate) mod tidy;
