//! The background workers, and the conditions that start their jobs.

pub(super) mod clock_sync;
mod compaction;
pub(super) mod flush;
mod garbage_scan;
mod own_records;
pub(super) mod range_delete_flush;
pub(super) mod warm_up;
