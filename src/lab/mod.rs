//! Crash tests: killed processes, and power failures and faults on a simulated disk.
//!
//! In a kill test, a *worker* process runs several streams of operations in parallel, and
//! acknowledges each operation to the *controller*. The controller kills the worker at a random
//! time or at a failpoint. It then opens a copy of the store, and checks that:
//! - every acknowledged operation of each stream is present (a kill also keeps buffered writes),
//!   plus at most the one operation in flight;
//! - the content is exactly the result of these operations: no torn batch, no unexpected or
//!   duplicate key, and scans in both directions agree with gets;
//! - sequence numbers have no gap;
//! - checkpoints hold what the store held when they were made.
//!
//! The store itself stays as the kill left it. The next worker recovers it, and may be killed
//! during recovery. `power`, `faults` and `metamorphic` run similar checks on a simulated disk, one
//! history at a time.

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
pub use dice::SeededRng;
pub use failpoints::{FAILPOINTS, with_failpoint};
pub use site::tiny_options;
pub use worker::{WorkerConfig, work};
pub use workload::StreamKind;

// These earlier names keep existing programs compiling.
#[doc(hidden)]
pub use self::{SeededRng as SeededDice, WorkerConfig as Duty, with_failpoint as armed};
