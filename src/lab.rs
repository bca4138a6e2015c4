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
//! during recovery. The `power`, `faults` and `metamorphic` campaigns run similar checks on a
//! simulated disk, for one history (a generated list of steps) at a time.
//!
//! `server_kill` and `cluster` kill real servers. `program` tests the user's own program, and
//! `power_loss` is its model of a disk.

#[cfg(all(feature = "server", unix))]
pub(crate) mod cluster;
#[cfg(feature = "cli")]
pub(crate) mod error;
pub mod fuzz;
pub mod kill;
pub mod model;
pub mod mutants;
#[cfg(feature = "cli")]
pub(crate) mod name_mask;
#[cfg(all(feature = "cli", target_os = "linux"))]
pub(crate) mod power_loss;
#[cfg(feature = "cli")]
pub(crate) mod program;
#[cfg(all(feature = "server", unix))]
pub(crate) mod server_kill;
pub mod sim;

pub use kill::controller::{Config, Cycle, EarlyEnd, Report, run, verify_kept};
pub use kill::failpoints::{FAILPOINTS, with_failpoint};
pub use kill::test_dir::tiny_options;
pub use kill::worker::{WorkerConfig, work};
pub use kill::workload::StreamKind;
pub use model::rng::SeededRng;

// These earlier names keep existing programs compiling.
#[doc(hidden)]
pub use self::{SeededRng as SeededDice, WorkerConfig as Duty, with_failpoint as armed};
#[cfg(feature = "cli")]
#[doc(hidden)]
pub use crate::cli::crash as cli;
#[doc(hidden)]
pub use fuzz as hostile;
#[doc(hidden)]
pub use kill::concurrent_faults as crowd;
#[doc(hidden)]
pub use model::history;
#[cfg(all(feature = "server", unix))]
#[doc(hidden)]
pub use model::linearizability as linear;
#[doc(hidden)]
pub use model::oracle;
#[doc(hidden)]
pub use model::runner as player;
#[doc(hidden)]
pub use sim::artifact;
#[doc(hidden)]
pub use sim::damage;
#[doc(hidden)]
pub use sim::faults;
#[doc(hidden)]
pub use sim::metamorphic;
#[doc(hidden)]
pub use sim::minimize;
#[doc(hidden)]
pub use sim::mixed;
#[doc(hidden)]
pub use sim::power;
#[doc(hidden)]
pub use sim::repair;
