//! Kill tests: a controller kills worker processes, and then checks that every acknowledged write
//! has survived.
//!
//! A *worker* process runs several streams of operations in parallel, and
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
//! during recovery.

pub(crate) mod bank;
pub(crate) mod controller;
pub(crate) mod expected_state;
pub(super) mod failpoints;
pub(super) mod protocol;
pub(crate) mod snapshots;
mod store_origin;
pub(crate) mod test_dir;
pub(super) mod worker;
mod worker_process;
pub(super) mod workload;
