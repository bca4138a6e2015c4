//! Crash tests: killed processes, and power failures and faults on a simulated disk.
//!
//! Kills: a *worker* process runs several streams of operations in parallel, as the *controller*
//! tells it, and acknowledges each one. The controller kills it, at a random moment or at a
//! failpoint of the engine, examines a copy of what is left, and checks that
//! - every acknowledged operation of each stream is there (a kill keeps buffered ones too), and at
//!   most the one in progress besides,
//! - the content is exactly the result of these operations: no torn batch, nothing foreign, no
//!   duplicate key, and scans in both directions agree with gets,
//! - sequence numbers have no gap,
//! - checkpoints hold what the store held when they were made.
//!
//! The store itself stays as the kill left it. The next worker recovers it, and may be killed while
//! doing so. `power`, `faults` and `metamorphic` do the same on a simulated disk, one history at a time.

pub mod artifact;
mod bank;
mod campaign;
#[cfg(feature = "cli")]
pub mod cli;
mod controller;
mod copies;
mod counts;
pub mod crowd;
pub mod damage;
mod dice;
mod failpoints;
pub mod faults;
pub mod history;
pub mod hostile;
#[cfg(feature = "server")]
pub mod linear;
pub mod metamorphic;
pub mod minimize;
pub mod mixed;
pub mod mutants;
pub mod oracle;
pub mod player;
pub mod power;
mod protocol;
pub mod repair;
mod replay;
mod site;
mod snapshots;
mod together;
mod tools;
mod victim;
mod worker;
mod workload;

pub use controller::{Config, Cycle, EarlyEnd, Report, run, verify_kept};
pub use dice::SeededDice;
pub use failpoints::{FAILPOINTS, armed};
pub use site::tiny_options;
pub use worker::{Duty, work};
pub use workload::StreamKind;
