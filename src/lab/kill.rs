//! Kill tests: a controller kills worker processes, and then checks that every acknowledged write
//! has survived.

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
