//! Crash tests of the user's own program.
//!
//! Each test begins a `trial`, which owns a `workspace`, creates the starting contents, and keeps the
//! `kept_states` and the `saved_test` of a failure. On Linux, the `recorder` records the program. The
//! `judge` checks each state. `kill` restarts the program on the states of the record, and also kills it for
//! real, which works on every system. The power-loss test gets its states from `states`. `disk_full`
//! and `fsync_fails` get them from a `rerun` of the program in which a call fails.
//!
//! All tests run the user's shell commands through `commands`, with the user's `server` if there is
//! one. `contents` reads a database, and `transcript` compares it with the printed operations.
//!
//! Three rules hold for all four tests:
//!
//! 1. A test runs in a directory that it owns, and stops the program before it changes a file outside.
//!    It removes nothing outside.
//! 2. A test that has left out a part of the program's work gives no verdict.
//! 3. A failure is saved as a file that can be replayed.

pub(crate) mod commands;
pub(crate) mod contents;
pub(crate) mod criterion;
#[cfg(target_os = "linux")]
pub(crate) mod disk_full;
mod environment;
mod excerpt;
#[cfg(target_os = "linux")]
pub(crate) mod fsync_fails;
pub(crate) mod judge;
pub(crate) mod kept_states;
pub(crate) mod kill;
pub(crate) mod output_pattern;
pub(crate) mod pipes;
mod printed;
#[cfg(target_os = "linux")]
pub(crate) mod rerun;
pub(crate) mod saved_test;
mod scripts;
pub(crate) mod server;
mod snapshot;
pub(crate) mod transcript;
pub(crate) mod tree;
pub(crate) mod trial;
mod workspace;

/// Why a system cannot trace a program.
pub(crate) const CANNOT_TRACE: &str = "tracing a program needs ptrace on Linux 5.3 or later, which is \
    not available here; `beach-crash run --no-trace` works without it, and kills only at random moments";

/// The file that marks a directory of failing states, which a test has kept.
pub(crate) const KEPT_STATES_INDEX: &str = ".beach-crash-index";
