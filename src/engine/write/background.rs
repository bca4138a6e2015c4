//! The background workers, and the conditions that start their jobs.

pub(super) mod clock_sync;
pub(super) mod compaction;
pub(super) mod flush;
mod garbage_check;
mod next_job;
mod own_records;
pub(super) mod requests;
mod table_facts;
pub(super) mod warm_up;
