//! Crash tests of the user's own program.
//!
//! `kill` kills the program again and again. The other tests need Linux, and share a `trial`: a
//! `workspace` in which the `recorder` records the program, and in which the `judge` checks a state.
//! The power-loss test gets its states from `lab::power_loss`. `disk_full` and `fsync_fails` get
//! them from a `rerun` of the program in which a call fails.
//!
//! All tests run the user's shell commands through `commands`, with the user's `server` if there is
//! one. `contents` reads a database, and `transcript` compares it with the printed operations.
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

pub(crate) mod commands;
pub(crate) mod contents;
pub(crate) mod criterion;
#[cfg(target_os = "linux")]
pub(crate) mod disk_full;
mod excerpt;
#[cfg(target_os = "linux")]
pub(crate) mod fsync_fails;
#[cfg(target_os = "linux")]
pub(crate) mod judge;
#[cfg(target_os = "linux")]
mod kept_states;
pub(crate) mod kill;
mod pipes;
mod printed;
#[cfg(target_os = "linux")]
pub(crate) mod recorder;
#[cfg(target_os = "linux")]
pub(crate) mod rerun;
#[cfg(target_os = "linux")]
mod scripts;
pub(crate) mod server;
pub(crate) mod transcript;
#[cfg(target_os = "linux")]
mod tree;
#[cfg(target_os = "linux")]
pub(crate) mod trial;
#[cfg(target_os = "linux")]
mod workspace;

/// Why a system cannot run the tests that record a program.
pub(crate) const CANNOT_TRACE: &str =
    "recording a program needs ptrace on Linux 5.3 or later, which is not available here";

/// The file that marks a directory of failing states, which a test has kept.
pub(crate) const KEPT_STATES_INDEX: &str = ".beach-crash-index";
